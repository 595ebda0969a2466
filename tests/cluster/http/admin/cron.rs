//! Schedules on real nodes: the routes, the command line, failovers, refusals and copies.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};

use super::script::run;
use crate::backup::copies::{back_up, restore_into};
use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, SOON, both, cluster, secured_cluster};

const TICK: [&str; 6] = ["cron", "set", "default", "tick", "@every 1s", "tock"];

async fn must(cluster: &Cluster, line: &str) -> Value {
    cluster.lines(&line.split(' ').collect::<Vec<_>>()).await.pop().unwrap_or_default()
}

/// Waits until the report of the schedule `tick` satisfies `wanted`.
async fn until_tick(cluster: &Cluster, wanted: &dyn Fn(&Value) -> bool) -> Value {
    let deadline = Instant::now() + SOON;
    loop {
        let report = must(cluster, "cron show default tick").await;
        if wanted(&report) {
            return report;
        }
        assert!(Instant::now() < deadline, "{report}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn until_fired_again(cluster: &Cluster) {
    let before = must(cluster, "cron show default tick").await;
    until_tick(cluster, &|now| now["fired"] != before["fired"]).await;
}

#[tokio::test]
async fn schedules_are_set_read_paused_and_removed() {
    let cluster = secured_cluster(1, "event_bytes_max = \"4KiB\"").await;
    let anybody = Http::new(&cluster.local.nodes[0].ready.http_addr);
    let http = anybody.token(CLIENT_TOKEN);
    let script = r#"
        PUT S/a {"schedule":"0 0 30 2 *"} -> 400 {"error":{"message":"~never fires"}}
        PUT S/a {"schedule":"@daily","event":{"a":[]}} -> 400 {"error":{"message":"~CloudEvent"}}
        PUT /channels/@system/schedules/a {"schedule":"@daily"} -> 403
        PUT /channels/none/schedules/a {"schedule":"@daily"} -> 404
        PUT S/a {"schedule":"0 0 9 1 1 * 2200","zone":"asia/tokyo"} -> 201 {"zone":"Asia/Tokyo","next":["2200-01-01T09:00:00+09:00"]}
        GET S/a -> 200 {"event":{"id":"a@2200-01-01T00:00:00Z","time":"2200-01-01T00:00:00Z"}}
        PUT S/a {"schedule":"@yearly","event":{"id":"1"}} -> 200 {"changed":true,"next":["~Z","~Z","~Z"]}
        PUT S/a {"schedule":" @yearly","event":{"id":"2"}} -> 200 {"changed":false}
        POST S/a/pause -> 200 {"paused":true,"next":[]}
        POST S/a/run -> 200 {"paused":true,"fired":0,"runs":1,"last_run_seq":1}
        POST S/none/run -> 404
        PUT S/a {"schedule":"@yearly","deadline_ms":60} -> 400 {"error":{"message":"~60 ms"}}
        PUT S/a {"schedule":"@yearly","deadline_ms":60000} -> 200 {"changed":true,"deadline_ms":60000}
        PUT S/a {"schedule":"@yearly","zone":"EST"} -> 200 {"warnings":[{"hint":"~New_York"}]}
        PUT S/a {"schedule":"@yearly"} -> 200 {"deadline_ms":null}
        GET /channels/default/schedules -> 200 {"schedules":[{"name":"a","paused":true}]}
        POST S/a/resume -> 200 {"paused":false,"next":["~Z","~Z","~Z"]}
        DELETE S/a -> 200
        DELETE S/a -> 404 {"error":{"code":"unknown_schedule","cause":{"kind":"unknown_schedule","name":"a"}}}
        PUT S/b {"schedule":"@yearly","event":{"data":{"z": 1.50,"secret":1}}} -> 201"#;
    run(&http, &script.replace(" S/", " /channels/default/schedules/")).await;
    let shown = both(&cluster.run(&["cron", "show", "default", "b"]).await);
    assert!(shown.contains(r#"{"z": 1.50,"secret":1}"#), "{shown}");

    let quartz = ["cron", "set", "default", "q", "0 0 12 ? * 2", "--deadline", "90"];
    let shown = both(&cluster.run(&quartz).await);
    assert!(shown.contains("MON in Quartz") && shown.contains("deadline of 1m 30s"), "{shown}");

    let large = "x".repeat(4097);
    let refusal = both(&cluster.run(&["cron", "set", "default", "c", "@daily", &large]).await);
    assert!(refusal.contains("has 4097 bytes, and event_bytes_max is 4096"), "{refusal}");
    cluster.lines(&["cron", "set", "default", "c", "@daily", &large[1..]]).await;
    run(&http, r#"POST /channels/default/schedules/c/run -> 200 {"runs":1}"#).await;
    let refusal =
        both(&cluster.run(&["qos", "set", "default", "event_reliability=best_effort"]).await);
    assert!(refusal.contains("is in use"), "{refusal}");

    let manager = cluster.add_user("ann", &["--manage", "default"]).await;
    let hidden = run(&anybody.token(&manager), "GET /channels/default/schedules/b -> 200").await;
    assert!(!hidden.to_string().contains("secret"), "{hidden}");
    let stranger = cluster.add_user("bob", &["--manage", "other"]).await;
    assert!(both(&cluster.run_as(&stranger, &["cron", "ls"]).await).contains("no schedules"));

    cluster
        .lines(&["filter", "set", "default", "--admin", "default", "--supplier", "type = 'x'"])
        .await;
    let refusal = both(&cluster.run(&TICK).await);
    assert!(refusal.contains("does not pass the filter"), "{refusal}");
}

#[tokio::test]
async fn each_second_is_counted_once_through_a_killed_and_a_hung_leader() {
    let mut cluster = cluster(3, &[]).await;
    cluster.consumer("default", "w").await;
    let set = cluster.lines(&TICK).await.remove(0);
    until_fired_again(&cluster).await;
    cluster.replace_leader().await;
    until_fired_again(&cluster).await;
    let hung = cluster.leader().await;
    cluster.local.node(hung).unwrap().signal(Signal::STOP).unwrap();
    cluster.until("another leads", |s| s["leader"].is_u64() && s["leader"] != hung).await;
    cluster.local.node(hung).unwrap().signal(Signal::CONT).unwrap();
    until_fired_again(&cluster).await;

    let end = must(&cluster, "cron pause default tick").await;
    let time = |text: &Value| humantime::parse_rfc3339(text.as_str().unwrap()).unwrap();
    let counted = |schedule: &Value| {
        schedule["fired"].as_u64().unwrap() + schedule["missed"].as_u64().unwrap()
    };
    let span = time(&end["last_time"]).duration_since(time(&set["next"][0])).unwrap();
    assert_eq!(counted(&end) - counted(&set), span.as_secs() + 1, "{end}");
    assert_eq!(end["last_seq"], end["fired"]);
    let max = end["fired"].to_string();
    let events =
        cluster.lines(&["sub", "default", "--name", "w", "--cloud-events", "--max", &max]).await;
    assert!(events.is_sorted_by(|a, b| time(&a["time"]) < time(&b["time"])), "{events:?}");
    assert_eq!(
        events.last().unwrap()["id"],
        format!("tick@{}", end["last_time"].as_str().unwrap())
    );
    cluster.audit().await;
}

#[tokio::test]
async fn a_full_channel_blocks_a_schedule_and_a_copy_pauses_it() {
    let mut cluster = cluster(1, &[]).await;
    cluster.consumer("default", "w").await;
    must(&cluster, "qos set default max_queue_length=1").await;
    cluster.lines(&TICK).await;
    let announced = must(
        &cluster,
        "sub @system --from all --max 1 --cloud-events --type aqueduct.schedule.blocked",
    )
    .await;
    assert_eq!(announced["data"]["schedule"], "tick");
    let summary = must(&cluster, "explain default").await["summary"].to_string();
    assert!(summary.contains("is blocked: channel 'default' is full"), "{summary}");
    let status = both(&cluster.run(&["status"]).await);
    assert!(status.contains("is blocked: channel 'default' is full"), "{status}");
    must(&cluster, "qos set default max_queue_length=1000").await;
    let report = until_tick(&cluster, &|report| report["fired"] != 1).await;
    assert!(report["missed"] != 0 && report["blocked"].is_null(), "{report}");

    let file = back_up(&cluster).await;
    let restored = restore_into(&mut cluster, &file, &[]).await;
    assert_eq!(
        restored["schedules"],
        json!([{"channel": "default", "name": "tick", "paused": false}])
    );
    must(&cluster, "cron pause default tick").await;
    assert_eq!(cluster.lines(&TICK).await[0]["paused"], true);
    let summary = must(&cluster, "explain default 1").await["summary"].to_string();
    assert!(summary.contains("Schedule 'tick' published it"), "{summary}");
    must(&cluster, "cron resume default tick").await;
    until_fired_again(&cluster).await;

    must(&cluster, "qos set default max_queue_length=1").await;
    let blocked = until_tick(&cluster, &|report| report["blocked"].is_string()).await;
    let paused = must(&cluster, "cron pause default tick").await;
    assert!(paused["missed"].as_u64() > blocked["missed"].as_u64(), "{paused}");

    // A changed definition clears `blocked` until the timer's next try, which the pause overtakes.
    must(&cluster, "cron resume default tick").await;
    let blocked = until_tick(&cluster, &|report| report["blocked"].is_string()).await;
    cluster.lines(&["cron", "set", "default", "tick", "@every 1s", "other"]).await;
    let paused = must(&cluster, "cron pause default tick").await;
    assert!(paused["missed"].as_u64() > blocked["missed"].as_u64(), "{paused}");
}

#[tokio::test]
async fn a_schedule_that_skips_its_times_names_the_proxy_until_that_is_gone() {
    let cluster = cluster(1, &[]).await;
    cluster.consumer("default", "w").await;
    cluster.lines(&[&TICK[..], &["--no-overlap"]].concat()).await;
    let cause = "is overlapping: it skips its times while proxy 'w' has event 1 pending";
    until_tick(&cluster, &|report| report["stall"].is_object() && cluster.logs().contains(cause))
        .await;
    let status = both(&cluster.run(&["status"]).await);
    assert!(status.contains(cause), "{status}");
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    let metrics = String::from_utf8(http.get("/metrics").await.body.to_vec()).unwrap();
    assert!(metrics.contains(r#"cause="overlapping""#), "{metrics}");
    run(&http, "DELETE /channels/default/proxies/w -> 200").await;
    until_tick(&cluster, &|report| report["stall"].is_null() && report["fired"] != 1).await;
}

#[tokio::test]
async fn no_two_events_of_schedules_share_source_and_id() {
    let cluster = cluster(1, &[]).await;
    let schedules =
        [("a", "aqueduct-client"), ("b", "aqueduct-client"), ("c", "app"), ("d", "app")];
    for (channel, _) in schedules {
        cluster.lines(&["channel", "create", channel]).await;
        cluster.consumer(channel, "w").await;
    }
    // All exist before the first one fires.
    for expression in ["0 0 0 1 1 * 2200", "@every 1s"] {
        for (channel, source) in schedules {
            let source = format!("source={source}");
            cluster.lines(&["cron", "set", channel, "tick", expression, "--header", &source]).await;
        }
    }
    let mut sources = BTreeSet::new();
    let mut runs = BTreeSet::new();
    for (channel, source) in schedules {
        let event =
            must(&cluster, &format!("sub {channel} --from all --max 1 --cloud-events")).await;
        let suffix = if source == "app" { format!("@{channel}") } else { String::new() };
        assert_eq!(event["id"], format!("tick@{}{suffix}", event["time"].as_str().unwrap()));
        assert!(sources.insert((event["source"].to_string(), suffix)), "{event}");
        for _ in 0..2 {
            let seq =
                must(&cluster, &format!("cron run {channel} tick")).await["last_run_seq"].take();
            let read = format!("sub {channel} --from all --max {seq} --cloud-events");
            let id = must(&cluster, &read).await["id"].to_string();
            assert!(id.contains("@run-") && runs.insert(id.clone()), "{id}");
        }
    }
}
