//! Quotas on real nodes: the routes, the command line, a failover and a restore.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::script::run;
use crate::backup::copies::{back_up, restore_into};
use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, SOON, both, cluster, secured_cluster};

async fn must(cluster: &Cluster, line: &str) -> Vec<Value> {
    cluster.lines(&line.split(' ').collect::<Vec<_>>()).await
}

#[tokio::test]
async fn a_quota_refuses_by_name_and_its_team_can_see_it_and_drain() {
    let cluster = secured_cluster(1, "").await;
    let anybody = Http::new(&cluster.local.nodes[0].ready.http_addr);
    let http = anybody.token(CLIENT_TOKEN);
    let script = r#"
        PUT /quotas/shop {"channels":[]} -> 400
        PUT /quotas/shop {"channels":["shop.*"],"max_byte":1} -> 400
        PUT /quotas/shop {"channels":["shop.*"],"max_bytes":1,"max_channels":1,"max_schedules":1} -> 201
        PUT /quotas/slow {"channels":["default"],"max_events_per_s":0} -> 201
        POST /channels/default/events {} -> 429 {"error":{"code":"overloaded","message":"~quota 'slow'","cause":{"kind":"quota","name":"slow","resource":"events_per_s","max":0}}}
        PUT /quotas/slow {"channels":["default"],"max_events_per_s":1} -> 200
    "#;
    run(&http, script).await;
    let event =
        |id: u32| json!({"specversion": "1.0", "id": id.to_string(), "source": "s", "type": "t"});
    let batch: Value = (0..50).map(event).collect();
    let batches = http.header("content-type", "application/cloudevents-batch+json");
    batches.send("POST", "/v1/channels/default/events", batch.to_string()).await.json(200);

    let rights = ["--manage", "shop.*", "--publish", "shop.*", "--consume", "shop.*"];
    let team = anybody.token(&cluster.add_user("ann", &rights).await);
    let script = r#"
        GET /quotas -> 200 {"quotas":[{"name":"shop","max_bytes":1,"used":{"channels":0}}]}
        DELETE /quotas/shop -> 403
        PUT /channels/shop.a {} -> 201
        PUT /channels/shop.b {} -> 403 {"error":{"message":"~quota 'shop'","cause":{"kind":"quota","name":"shop","resource":"channels","max":1}}}
        PUT /channels/shop.a/proxies/w {} -> 201
        PUT /channels/shop.a/schedules/a {"schedule":"0 0 9 1 1 * 2200"} -> 201
        PUT /channels/shop.a/schedules/b {"schedule":"0 0 9 1 1 * 2200"} -> 403
        POST /channels/shop.a/events {} -> 200
        POST /channels/shop.a/events {} -> 429 {"error":{"code":"channel_full","message":"~quota 'shop'"}}
        POST /channels/shop.a/schedules/a/run -> 429
    "#;
    run(&team, script).await;
    let explained = both(&cluster.run(&["explain", "shop.a"]).await);
    assert!(explained.contains("That quota is full"), "{explained}");
    must(&cluster, "sub shop.a --name w --max 1").await;
    run(&team, "POST /channels/shop.a/events {} -> 200").await;
    run(&http, "DELETE /quotas/shop -> 200\nDELETE /quotas/shop -> 404").await;
    run(&team, "POST /channels/shop.a/events {} -> 200").await;
}

#[tokio::test]
async fn a_rate_refuses_a_transaction_and_holds_back_a_schedule() {
    let cluster = cluster(1, &[]).await;
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    let script = r#"
        PUT /quotas/q {"channels":["default"],"max_events_per_s":0} -> 201
        POST /transactions {"id":"1","publish":[{"channel":"default","event":{"specversion":"1.0","id":"1","source":"s","type":"t"}}]} -> 429 {"error":{"message":"~quota 'q'","cause":{"kind":"quota","name":"q"}}}
        PUT /channels/default/schedules/a {"schedule":"* * * * * *"} -> 201
        POST /channels/default/schedules/a/run -> 429 {"error":{"message":"~quota 'q'"}}
    "#;
    run(&http, script).await;
    let deadline = Instant::now() + SOON;
    loop {
        let report = run(&http, r#"GET /channels/default/schedules/a -> 200 {"fired":0}"#).await;
        if report["blocked"].as_str().is_some_and(|why| why.contains("quota 'q'")) {
            break;
        }
        assert!(Instant::now() < deadline, "{report}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    must(&cluster, "quota set q --max-events-per-s 1").await;
    cluster.until("it fires", |s| s["channels"][0]["accepted"].as_u64() > Some(0)).await;
}

#[tokio::test]
async fn a_quota_holds_after_a_failover() {
    let mut cluster = cluster(3, &[]).await;
    cluster.consumer("default", "w").await;
    must(&cluster, "quota set q --channels default --max-events-per-s 40").await;
    let acks = must(&cluster, "pub default --count 60 --size 64").await;
    assert!(acks.iter().filter_map(|ack| ack["seq"].as_u64()).eq(1..=60), "{acks:?}");
    let set = must(&cluster, "quota set q --max-bytes 1KiB --yes").await.remove(0);
    assert_eq!(set["max_events_per_s"], 40);

    cluster.replace_leader().await;
    cluster.audit().await;
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    run(&http, r#"POST /channels/default/events {} -> 429 {"error":{"message":"~quota 'q'"}}"#)
        .await;
}

#[tokio::test]
async fn a_restore_keeps_a_quota_and_its_use() {
    let mut cluster = cluster(1, &[]).await;
    cluster.consumer("default", "w").await;
    must(&cluster, "pub default hello").await;
    let set = must(&cluster, "quota set q --channels default --max-bytes 1KiB").await.remove(0);
    assert_ne!(set["used"]["bytes"], 0);
    let file = back_up(&cluster).await;
    restore_into(&mut cluster, &file, &[]).await;
    let listed = must(&cluster, "quota ls").await.remove(0);
    assert_eq!(listed["quotas"][0]["max_bytes"], 1024);
    assert_eq!(listed["quotas"][0]["used"]["bytes"], set["used"]["bytes"]);
}
