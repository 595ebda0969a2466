//! The hold on a restored or recovered cluster, and its release.

use serde_json::{Value, json};

use super::copies::{back_up, restore_held};
use crate::bridge::{caught_up, until_bridge};
use crate::http::client::Http;
use crate::support::{Cluster, both, cluster, cluster_beside, finish, secured_cluster};
use crate::webhooks::receiver::Receiver;

const HELD: &str = "the cluster is held";

fn http(cluster: &Cluster) -> Http {
    Http::new(&cluster.local.nodes[0].ready.http_addr)
}

async fn is_metric(cluster: &Cluster, line: &str) -> bool {
    let page = http(cluster).get("/metrics").await.body;
    String::from_utf8_lossy(&page).lines().any(|found| found == line)
}

#[tokio::test]
async fn no_webhook_schedule_or_bridge_runs_until_the_release() {
    let mut cluster = cluster(1, &["--webhook-allow", "127.0.0.1"]).await;
    let hub = cluster_beside(1).await;
    let receiver = Receiver::accepting().await;
    let origin = format!("http://127.0.0.1:{}", receiver.port);
    let url = format!("{origin}/secret");
    cluster.lines(&["proxy", "create", "default", "hook", "--webhook", &url]).await;
    cluster.lines(&["bridge", "add", "hq", "--to", &hub.servers(), "--export", "default"]).await;
    cluster.lines(&["channel", "create", "ticks"]).await;
    cluster.lines(&["cron", "set", "ticks", "tick", "@every 1s"]).await;
    let file = back_up(&cluster).await;
    let old = cluster.local.nodes[0].data_dir.display().to_string();
    let report = restore_held(&mut cluster, &file, &[]).await;
    let webhook = json!({"channel": "default", "proxy": "hook", "url": origin, "pending": 0, "paused": false});
    assert_eq!(report["webhooks"], json!([webhook]));
    let line = format!("default hook to {origin}, 0 pending: posts from the release on");
    for words in [["recover", &old, "--dry-run"], ["cluster", "release", "--dry-run"]] {
        let text = both(&cluster.run(&words).await);
        assert!(text.contains(&line) && text.contains("schedule  ticks tick"), "{text}");
    }

    // Each of them has come to the point at which it would begin.
    cluster.lines(&["pub", "default", "trial"]).await;
    cluster.lines(&["bridge", "reseed", "hq"]).await;
    let says_held = |value: &Value| value.to_string().contains(HELD);
    until_bridge(&cluster, "it waits", |bridge| says_held(&bridge["last_error"])).await;
    cluster.until("the schedule waits", |status| says_held(&status["stalled_schedules"])).await;
    assert!(says_held(&cluster.lines(&["webhook", "ls", "default"]).await[0]));
    let ticks = cluster.lines(&["channel", "show", "ticks"]).await[0]["accepted"].as_u64().unwrap();
    assert_eq!(json!(ticks + 1), report["next_sequences"]["ticks"]);
    assert_eq!(receiver.posts().len(), 0);
    assert_eq!(hub.lines(&["channel", "show", "default"]).await[0]["accepted"], 0);
    assert!(both(&cluster.run(&["status"]).await).contains("cluster release"));
    assert!(is_metric(&cluster, "aqueduct_cluster_held 1.0").await);

    let released = http(&cluster).json("POST", "/v1/cluster/release", json!({})).await.json(200);
    assert_eq!((&released["released"], &released["bridges"]), (&json!(true), &report["bridges"]));
    receiver.after(1).await;
    until_bridge(&cluster, "it exports", |b| caught_up(b) && b["settled"] == 1).await;
    let next = (ticks + 1).to_string();
    cluster.lines(&["sub", "ticks", "--from", &next, "--max", "1"]).await;
    assert!(is_metric(&cluster, "aqueduct_cluster_held 0.0").await);

    // The release is in the log, and a repeat changes nothing.
    cluster.local.nodes[0].kill().await.expect("kill");
    cluster.local.nodes[0].restart().await.expect("start");
    let again = cluster.lines(&["cluster", "release"]).await.remove(0);
    assert_eq!((&again["was_held"], &again["released"]), (&json!(false), &json!(false)));
    let records =
        cluster.lines(&["events", "ls", "@system", "--max", "999", "--cloud-events"]).await;
    assert_eq!(records.iter().filter(|event| event["data"]["object"] == "hold").count(), 1);
}

#[tokio::test]
async fn only_root_is_accepted_until_the_release_and_a_user_that_waits_then_gets_through() {
    let mut cluster = secured_cluster(1, "").await;
    let former = cluster.add_user("former", &["--consume", "default"]).await;
    let shop = cluster.add_user("shop", &["--publish", "default"]).await;
    let watcher = cluster.add_user("watcher", &["--role", "monitor"]).await;
    let member = cluster.lines(&["clusters", "add", "eu"]).await.remove(0);
    let file = back_up(&cluster).await;
    restore_held(&mut cluster, &file, &[]).await;
    let token_file = cluster.path("shop.held").display().to_string();
    std::fs::write(&token_file, &shop).expect("write the token");

    let list = async |cluster: &Cluster| {
        http(cluster).token(&former).get("/v1/channels/default/events").await
    };
    assert_eq!(list(&cluster).await.json(503)["error"]["cause"]["kind"], "held");
    for words in [&["pub", "default", "early"][..], &["user", "whoami"], &["cluster", "release"]] {
        let words = [words, &["--token-file", &token_file, "--timeout", "1"]].concat();
        let refused = cluster.run(&words).await;
        let said = both(&refused);
        assert!(!refused.status.success() && said.contains(HELD), "{said}");
        assert!(said.contains("the nodes' client token"), "{said}");
        assert!(!said.contains("no leader was") && !said.contains("no server answered"), "{said}");
    }

    let token = member["token"].as_str().expect("a token");
    let mut asking = cluster.command_as(token, &["user", "whoami", "--timeout", "1"]);
    let refused = both(&asking.output().await.expect("run the program"));
    assert!(refused.contains(HELD), "{refused}");
    let monitor = http(&cluster).token(&watcher);
    monitor.get("/v1/status").await.json(503);
    let page = monitor.get("/metrics").await.body;
    assert!(String::from_utf8_lossy(&page).contains("\naqueduct_cluster_held 1.0\n"));

    let words = ["pub", "default", "late", "--token-file", &token_file, "--timeout", "60"];
    let waiting = cluster.spawn(&words);
    cluster.lines(&["user", "rm", "former", "--yes"]).await;
    let released = cluster.lines(&["cluster", "release", "--yes"]).await.remove(0);
    assert_eq!(released["users"], json!(["shop", "watcher"]));
    finish(waiting).await;
    list(&cluster).await.json(401);
}
