//! Consumers of every kind get exactly the events that pass, also when leaders die.

use std::collections::BTreeSet;

use serde_json::json;

use super::steps::{
    fails, ledger, order, orders, publish, receive_all, region, run, those, until, words,
};
use crate::support::{both, cluster, finish, seqs};

#[tokio::test]
async fn durable_consumers_get_what_passes_their_own_and_their_admins_filter() {
    let mut cluster = cluster(3, &[]).await;
    for line in [
        r#"admin create default europe --filter "region IN ('eu', 'uk')""#,
        r#"proxy create default large --filter "data.total > 899.5""#,
        r#"proxy create default inherits --admin europe"#,
        r#"proxy create default both --admin europe --filter "data.total > 899.5""#,
        r#"proxy create default typed --type refund --filter "region = 'eu'""#,
    ] {
        run(&cluster, line).await;
    }
    let attached = cluster.spawn(&words("sub default --name large --idle-exit 3"));
    ledger(&cluster, "default", "large", json!({"clients": 1})).await;
    let mut published = publish(&cluster, "default", orders(1000)).await;
    cluster.replace_leader().await;
    published.extend(publish(&cluster, "default", orders(1000)).await);

    let europe = those(&published, |n| n % 4 < 2);
    let large = those(&published, |n| n % 1000 >= 900);
    let mut early = seqs(&finish(attached).await);
    for (name, expected) in [
        ("large", &large),
        ("inherits", &europe),
        ("both", &(&europe & &large)),
        ("typed", &BTreeSet::new()),
    ] {
        let received = &receive_all(&cluster, "default", name).await | &std::mem::take(&mut early);
        assert_eq!(&received, expected, "what '{name}' received");
        let (acked, filtered) = (expected.len(), 2000 - expected.len());
        let counts = json!({"offered": 2000, "acked": acked, "filtered": filtered});
        ledger(&cluster, "default", name, counts).await;
    }
    let filters = json!({"filter": "data.total > 899.5", "admin_filter": "region IN ('eu', 'uk')"});
    ledger(&cluster, "default", "both", filters).await;
    cluster.audit().await;
}

#[tokio::test]
async fn sub_and_pull_filter_a_backlog() {
    let cluster = cluster(1, &[]).await;
    let published = publish(&cluster, "default", orders(6000)).await;

    let plain = r#"sub default --from all --max 1500 --idle-exit 60 --filter "region = 'uk'""#;
    let expected = Vec::from_iter(those(&published, |n| region(n) == "uk"));
    assert_eq!(order(&run(&cluster, plain).await), expected);

    // An empty answer would say that nothing matches, so it waits for the evaluation.
    let last = r#"pull default --name last --wait 0 --batch 9 --filter "data.total > 5999""#;
    assert_eq!(order(&run(&cluster, last).await), [6000]);
    assert_eq!(order(&run(&cluster, last).await), [0; 0]);
    ledger(&cluster, "default", "last", json!({"acked": 1, "filtered": 5999})).await;
    let none = r#"pull default --name none --wait 0 --filter "region = 'moon'""#;
    assert_eq!(order(&run(&cluster, none).await), [0; 0]);

    fails(&cluster, r#"pull default --name last --filter "region = 'eu'""#, 3, "filter").await;
    fails(&cluster, r#"sub default --filter "region == 'eu'""#, 64, "^").await;
}

#[tokio::test]
async fn an_edit_holds_when_the_leader_dies_right_after_it() {
    let mut cluster = cluster(3, &[]).await;
    run(&cluster, r#"proxy create default p --filter "region IN ('eu', 'uk')""#).await;
    let settled = publish(&cluster, "default", orders(400)).await;
    ledger(&cluster, "default", "p", json!({"filtered": 200})).await;
    let leader = cluster.leader().await;

    let racing = publish(&cluster, "default", orders(2000)).await;
    run(&cluster, r#"filter set default "region IN ('uk', 'us')" --proxy p --yes"#).await;
    cluster.local.node(leader).expect("a node of ours").kill().await.expect("kill the leader");
    let after = publish(&cluster, "default", orders(400)).await;

    let received = receive_all(&cluster, "default", "p").await;
    // The old filter may or may not have settled these before the edit.
    let either = those(&racing, |n| region(n) == "us");
    let mut expected = those(&after, |n| region(n) == "us");
    expected.extend(those(&[settled, racing, after].concat(), |n| region(n) == "uk"));
    assert_eq!(&received - &either, expected);
    let counts = json!({"acked": received.len(), "filtered": 2800 - received.len()});
    ledger(&cluster, "default", "p", counts).await;

    cluster.restart(leader).await;
    run(&cluster, "filter clear default --proxy p").await;
    cluster.replace_leader().await;
    let unfiltered = publish(&cluster, "default", orders(8)).await;
    assert_eq!(receive_all(&cluster, "default", "p").await, those(&unfiltered, |_| true));
    cluster.audit().await;
}

#[tokio::test]
async fn a_best_effort_channel_is_filtered_by_each_leader() {
    let mut cluster = cluster(3, &[]).await;
    run(&cluster, "channel create ticks --qos event_reliability=best_effort").await;
    run(&cluster, r#"proxy create ticks p --filter "region = 'jp'""#).await;
    for kill in [true, false] {
        let published = publish(&cluster, "ticks", orders(200)).await;
        let expected = those(&published, |n| region(n) == "jp");
        assert_eq!(receive_all(&cluster, "ticks", "p").await, expected);
        ledger(&cluster, "ticks", "p", json!({"acked": 50, "filtered": 150})).await;
        let plain = r#"sub ticks --from all --max 2 --idle-exit 60 --filter "data.total > 198""#;
        assert_eq!(order(&run(&cluster, plain).await), published[198..]);
        if kill {
            cluster.replace_leader().await;
        }
    }
}

#[tokio::test]
async fn a_corrected_filter_names_the_seek_and_show_says_what_a_missing_value_does() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "proxy create default p --filter sise>1").await;
    run(&cluster, "pub default x --field size=5 --count 3").await;
    ledger(&cluster, "default", "p", json!({"filtered": 3})).await;
    let text = both(&cluster.run(&["filter", "set", "default", "size>1", "--proxy", "p"]).await);
    assert!(text.contains("proxy seek default p --from seq:1`"), "{text}");
    run(&cluster, "proxy seek default p --from seq:1").await;
    assert_eq!(receive_all(&cluster, "default", "p").await, [1, 2, 3].into());

    let show = ["proxy", "show", "default", "p"];
    assert!(both(&cluster.run(&show).await).contains("lacks a value is filtered out"));
    run(&cluster, "qos set default on_filter_error=dead_letter").await;
    assert!(both(&cluster.run(&show).await).contains("lacks a value is an error too"));
}

#[tokio::test]
async fn a_mistyped_type_is_reported_until_its_proxy_has_worked_on_an_event() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "proxy create default rare --type order.refunded").await;
    run(&cluster, "pub default x --type order.placed").await;
    let create = ["proxy", "create", "default", "typo", "--type", "order.plcaed", "--from", "all"];
    let said = both(&cluster.run(&create).await);
    assert!(said.contains("type 'order.plcaed', but some have 'order.placed'"), "{said}");

    ledger(&cluster, "default", "rare", json!({"filtered": 1})).await;
    let typo = json!({"proxy": "typo", "condition": "failing", "lacks_type": true});
    until(&cluster, "status", json!({"troubled_proxies": [typo], "troubled_proxy_count": 1})).await;
    let text = both(&cluster.run(&["explain", "default", "--proxy", "typo"]).await);
    assert!(text.contains("'order.plcaed'") && text.contains("seek default typo"), "{text}");

    run(&cluster, "proxy subscribe default typo other").await;
    run(&cluster, "pub default x --type other").await;
    assert_eq!(receive_all(&cluster, "default", "typo").await, [2].into());
    until(&cluster, "status", json!({"troubled_proxy_count": 0})).await;
}
