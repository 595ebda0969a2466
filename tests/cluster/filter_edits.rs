//! What the command line takes and reports once a filter exists or has been changed.

use serde_json::json;

use crate::filters::steps::{fails, ledger, publish, run, until};
use crate::support::{both, cluster, clusters};

#[tokio::test]
async fn a_filter_may_be_spelled_differently_and_its_outcomes_outlast_it() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, r#"proxy create default u --from 1 --filter "data.n % 2 = 0 AND TRUE""#).await;
    run(&cluster, r#"proxy create default u --filter "data.n%2=0 and true""#).await;
    fails(&cluster, r#"proxy create default u --filter "data.n%2=1 and true""#, 3, "another").await;
    publish(&cluster, "default", (1..=1000).map(event)).await;
    let same = r#"sub default --name u --max 500 --filter "(data.n%2=0) and true""#;
    assert_eq!(run(&cluster, same).await.len(), 500);
    ledger(&cluster, "default", "u", json!({"acked": 500, "filtered": 500})).await;

    run(&cluster, "filter set default data.n>0 --proxy u").await;
    for (seq, state) in [(3, "filtered"), (4, "acked")] {
        let found = run(&cluster, &format!("explain default {seq}")).await;
        assert_eq!(found[0]["proxies"][0]["state"], state, "{found:?}");
    }
}

#[tokio::test]
async fn a_bridge_shows_the_filter_in_effect_and_its_errors() {
    let [here, there] = clusters([1; 2]).await;
    for cluster in [&here, &there] {
        run(cluster, "channel create in").await;
    }
    let legs = "--export default --import in --filter data.n>0";
    run(&here, &format!("bridge add hq --to {} {legs}", there.servers())).await;
    run(&here, "filter set default data.n/0>0 --proxy bridge.hq").await;
    publish(&here, "default", (1..=2).map(event)).await;
    let export =
        json!({"filter": "data.n/0>0", "filter_errors": 2, "last_filter_error": {"seq": 2}});
    let import = json!({"filter": "data.n>0", "filter_errors": null});
    until(&here, "bridge show hq", json!({"legs": [export, import]})).await;

    run(&here, "filter clear default --proxy bridge.hq").await;
    let text = both(&here.run(&["bridge", "show", "hq", "--output", "table"]).await);
    assert!(!text.contains("data.n/0>0"), "{text}");
    for part in ["export 'default': 2 events; the latest at event 2", "`aqueduct filter ls in`"] {
        assert!(text.contains(part), "{text}");
    }
}

fn event(n: u64) -> serde_json::Value {
    json!({"data": {"n": n}})
}
