//! One event for each subject, over HTTP, on the command line and in the Rust client.

use std::time::Duration;

use aqueduct::client::{AdminClient, AdminOptions};
use aqueduct::types::Name;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::script::run;
use crate::http::client::Http;
use crate::support::{Cluster, SOON, both, cluster, finish, seqs};

fn http_of(cluster: &Cluster) -> Http {
    Http::new(&cluster.local.nodes[0].ready.http_addr)
}

async fn must(cluster: &Cluster, line: &str) -> Vec<Value> {
    cluster.lines(&line.split(' ').collect::<Vec<_>>()).await
}

/// Runs a script in which `C/` is the default channel.
async fn script(cluster: &Cluster, text: &str) {
    run(&http_of(cluster), &text.replace(" C/", " /channels/default/")).await;
}

#[tokio::test]
async fn jobs_are_unique_replaced_and_cancelled_by_subject() {
    let cluster = cluster(1, &[]).await;
    script(
        &cluster,
        r#"
        DELETE C/subjects/a -> 400 {"error":{"hint":"~on_same_subject"}}
        GET C/subjects/a?wait_ms=60000 -> 400 {"error":{"hint":"~keep_last=true"}}
        GET /channels/missing/subjects/a -> 404 {"error":{"code":"unknown_channel"}}
    "#,
    )
    .await;
    must(&cluster, "qos set default on_same_subject=keep_first").await;
    must(&cluster, "proxy create default w").await;
    script(
        &cluster,
        r#"
        POST C/events?subject=a one -> 200 {"accepted":[{"seq":1,"duplicate":false}]}
        POST C/events?subject=a two -> 200 {"accepted":[{"seq":1,"duplicate":true}]}
        DELETE C/subjects/a -> 200 {"cancelled":null,"forgotten":null,"pending":[1]}
    "#,
    )
    .await;
    must(&cluster, "qos set default on_same_subject=replace --yes").await;
    for subject in ["b", "b", "c"] {
        must(&cluster, &format!("pub default later --subject {subject} --start-time +1h")).await;
    }
    assert_eq!(must(&cluster, "subjects cancel default c").await[0]["cancelled"], 4);
    script(
        &cluster,
        r#"
        GET C/proxies/w/jobs -> 200 {"jobs":[{"seq":3}],"activity":{"delayed":1}}
        DELETE C/subjects/b -> 200 {"cancelled":3,"may_have_been_delivered":false}
        DELETE C/subjects/b -> 200 {"cancelled":null}
        GET C/explain?seq=2 -> 200 {"proxies":[{"state":"skipped","cause":"cancelled"}]}
    "#,
    )
    .await;
    assert_eq!(must(&cluster, "subjects cancel default a --pending").await[0]["cancelled"], 1);
    must(&cluster, "qos set default on_same_subject=keep_latest --yes").await;
    script(
        &cluster,
        r#"
        POST C/events?subject=d one -> 200
        POST C/events?subject=d two -> 200
        POST C/proxies/w/pull {"max":9,"wait_ms":20000} -> 200 {"deliveries":[{"seq":6}]}
        DELETE C/subjects/d {"pending":true} -> 200 {"cancelled":6,"pending":[6]}
    "#,
    )
    .await;
    cluster.audit().await;
}

#[tokio::test]
async fn a_batch_is_refused_from_the_first_subject_that_does_not_fit() {
    let cluster = cluster(1, &[]).await;
    must(&cluster, "qos set default keep_last=true max_subjects=1").await;
    let http = http_of(&cluster);
    let post = async |numbers: std::ops::Range<u32>| {
        let event = |n: u32| {
            let subject = (n % 100).to_string();
            json!({"specversion": "1.0", "source": "/t", "type": "t", "id": n.to_string(), "subject": subject})
        };
        let batch: Value = numbers.map(event).collect();
        http.json("POST", "/v1/channels/default/events/batch", batch).await
    };
    let partial = post(0..101).await.json(504);
    assert_eq!(partial["results"][0]["seq"], 1);
    assert_eq!(partial["results"][100]["error"]["code"], "channel_full");
    let (refused, update) = tokio::join!(post(1..101), post(200..201));
    assert_eq!(refused.json(429)["results"][99]["error"]["code"], "channel_full");
    assert_eq!(update.json(200)["accepted"][0]["seq"], 2);
}

#[tokio::test]
async fn last_events_are_read_listed_and_restored_from_a_backup() {
    let mut cluster = cluster(1, &[]).await;
    must(&cluster, "qos set default keep_last=true history_events=0 max_subjects=3").await;
    script(
        &cluster,
        r#"
        POST C/events?subject=hall%2F%C3%BC%20%25 one -> 200
        POST C/events?subject=b old -> 200
        POST C/events?subject=c gone -> 200
        POST C/events?subject=d over -> 429 {"error":{"message":"~max_subjects"}}
        POST C/events?subject=b new -> 200
        DELETE C/subjects/c -> 200 {"cancelled":null,"forgotten":3}
        GET C/subjects/b?wait_ms=60001 -> 400
        GET C/subjects/b?after=4&wait_ms=20 -> 404 {"error":{"code":"not_found"}}
        GET C/explain?seq=1 -> 200 {"summary":"~last of its subject"}
    "#,
    )
    .await;
    let file = cluster.path("backup").display().to_string();
    let dir = cluster.path("restored").display().to_string();
    cluster.lines(&["backup", &file]).await;
    cluster.lines(&["restore", &file, "--data-dir", &dir]).await;
    let node = &mut cluster.local.nodes[0];
    node.kill().await.expect("kill the node");
    node.data_dir = dir.into();
    node.restart().await.expect("start on the restored directory");
    script(&cluster, r#"
        GET C/subjects/hall%2F%C3%BC%20%25 -> 200 {"seq":1,"event":{"subject":"hall/ü %"},"body_base64":"b25l"}
        GET C/subjects?max=1 -> 200 {"events":[{"seq":1}],"next":4,"end":5}
        GET C/subjects?from=4 -> 200 {"events":[{"seq":4}],"next":5}
        GET C/subjects?filter=subject='b' -> 200 {"events":[{"seq":4}]}
    "#).await;
    assert_eq!(both(&cluster.run(&["subjects", "get", "default", "b", "--raw"]).await), "new");
    assert_eq!(cluster.run(&["subjects", "get", "default", "c"]).await.status.code(), Some(1));
    for line in [
        "subjects ls default",
        "sub default --from all --max 2",
        "sub default --name w --from all --max 2",
    ] {
        let lines = must(&cluster, line).await;
        assert_eq!((lines.len(), seqs(&lines)), (2, [1, 4].into()), "{line}");
    }
}

#[tokio::test]
async fn waits_for_a_subject_last_through_a_hung_and_a_killed_leader() {
    let mut cluster = cluster(3, &[]).await;
    must(&cluster, "qos set default keep_last=true").await;
    let admin = AdminClient::new(AdminOptions::new(cluster.local.servers()));
    let channel = Name::default_channel();
    assert_eq!(admin.last_event(&channel, "job").await.unwrap(), None);
    let waiting = cluster.spawn(&["subjects", "get", "default", "job", "--wait", "forever"]);
    let faults = async {
        let hung = cluster.leader().await;
        cluster.local.node(hung).expect("ours").signal(Signal::STOP).expect("pause the leader");
        cluster.until("another leads", |s| s["leader"] != hung && s["leader"].is_u64()).await;
        cluster.local.node(hung).expect("ours").signal(Signal::CONT).expect("resume the node");
        cluster.kill_leader().await;
        must(&cluster, "pub default done --subject job").await;
    };
    let (result, ()) = tokio::join!(admin.wait_for_subject(&channel, "job", 0, SOON), faults);
    assert_eq!(result.unwrap().unwrap().event.body(), "done");
    assert_eq!(finish(waiting).await[0]["seq"], 1);
    let change = admin.wait_for_subject(&channel, "job", 1, Duration::from_millis(20)).await;
    assert_eq!(change.unwrap(), None);
}
