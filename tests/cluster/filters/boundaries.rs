//! Filters where events enter or leave a cluster.

use serde_json::{Value, json};

use super::steps::{fails, ledger, orders, publish, receive_all, run, until};
use crate::support::{Cluster, cluster, clusters};

#[tokio::test]
async fn a_supplier_admin_refuses_what_does_not_pass_and_says_why() {
    let mut cluster = cluster(3, &[]).await;
    run(&cluster, r#"admin create default shops --supplier --filter "region = 'eu'""#).await;
    run(&cluster, "proxy create default all").await;
    let publish = "pub default x --admin shops --lane shop";
    for kill in [true, false] {
        run(&cluster, &format!("{publish} --field region=eu")).await;
        fails(&cluster, &format!("{publish} --field region=us"), 3, "'us'").await;
        fails(&cluster, publish, 3, "region").await;
        if kill {
            cluster.replace_leader().await;
        }
    }
    run(&cluster, "pub default x --field region=us").await;
    run(&cluster, r#"filter set default "region = 'us'" --admin shops --supplier"#).await;
    run(&cluster, &format!("{publish} --field region=us")).await;
    fails(&cluster, &format!("{publish} --field region=eu"), 3, "'eu'").await;
    run(&cluster, "filter clear default --admin shops --supplier").await;
    run(&cluster, publish).await;
    assert_eq!(receive_all(&cluster, "default", "all").await, (1..=5).collect());
    cluster.audit().await;
}

/// The `data.total` of each event in a channel, once it has accepted `count`.
async fn totals(cluster: &Cluster, channel: &str, count: usize) -> Vec<f64> {
    until(cluster, &format!("channel show {channel}"), json!({"accepted": count})).await;
    let events = run(cluster, &format!("events ls {channel} --cloud-events")).await;
    events.iter().filter_map(|event| event["data"]["total"].as_f64()).collect()
}

#[tokio::test]
async fn a_bridge_filters_exports_and_imports_before_they_cross() {
    let [here, there] = clusters([1; 2]).await;
    for cluster in [&here, &there] {
        run(cluster, "channel create out").await;
        run(cluster, "channel create in").await;
    }
    let legs =
        r#"--export out --import in --filter "out:region = 'eu'" --filter "in:data.total > 9""#;
    run(&here, &format!("bridge add hq --to {} {legs}", there.servers())).await;
    let source = until(&there, "channel show in", json!({"proxies": [{"clients": 1}]})).await;
    publish(&here, "out", orders(12)).await;
    publish(&there, "in", orders(12)).await;

    // Each source has settled the others as filtered, so they never left it.
    let settled = json!({"acked": 3, "filtered": 9, "pending": 0});
    ledger(&here, "out", "bridge.hq", settled.clone()).await;
    let importer = source["proxies"][0]["name"].as_str().expect("a name");
    ledger(&there, "in", importer, settled).await;
    assert_eq!(totals(&there, "out", 3).await, [0.5, 4.5, 8.5]);
    assert_eq!(totals(&here, "in", 3).await, [9.5, 10.5, 11.5]);
}

/// Waits until the bridge `hq` reports that its filter reads this name in vain.
async fn refused_for(cluster: &Cluster, name: &str) {
    let reads = format!("the filter reads {name}");
    let reported = |status: &Value| status["bridges"].to_string().contains(&reads);
    cluster.until("the bridge reports the name", reported).await;
}

#[tokio::test]
async fn the_other_cluster_refuses_a_mistyped_filter_of_an_import_and_its_events_wait() {
    let [here, there] = clusters([1; 2]).await;
    for cluster in [&here, &there] {
        run(cluster, "channel create in").await;
    }
    publish(&there, "in", orders(12)).await;
    let to = there.servers();
    run(&here, &format!("bridge add hq --to {to} --import in --filter data.totl>9")).await;
    refused_for(&here, "data.totl").await;
    run(&here, "bridge set hq --import-filter data.total>9 --yes").await;
    assert_eq!(totals(&here, "in", 3).await, [9.5, 10.5, 11.5]);

    run(&here, "bridge set hq --import-filter data.ttoal>9 --yes").await;
    refused_for(&here, "data.ttoal").await;
    publish(&there, "in", orders(12)).await;
    assert_eq!(totals(&here, "in", 6).await.len(), 6);
}
