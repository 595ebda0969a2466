//! Forecasts of losses, `apply` in one step, `loss_protection`, and the right `read`.

use std::fs;
use std::process::Stdio;

use serde_json::{Value, json};

use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, both, cluster, secured_cluster};

/// Runs a command line without a terminal, checks its exit code, and returns all its output.
async fn run_as(cluster: &Cluster, token: &str, line: &str, code: i32) -> String {
    let mut command = cluster.command_as(token, &Vec::from_iter(line.split(' ')));
    let output = command.current_dir(cluster.path("")).stdin(Stdio::null()).output().await.unwrap();
    assert_eq!(output.status.code(), Some(code), "{line}: {}", both(&output));
    both(&output)
}

async fn run(cluster: &Cluster, line: &str, code: i32) -> String {
    run_as(cluster, CLIENT_TOKEN, line, code).await
}

async fn json(cluster: &Cluster, line: &str) -> Value {
    cluster.lines(&Vec::from_iter(line.split(' '))).await.pop().unwrap_or_default()
}

/// The kind, the channel and the events of each loss.
fn losses(answer: &Value) -> Value {
    let all = answer["losses"].as_array().unwrap_or_else(|| panic!("{answer}"));
    all.iter().map(|loss| json!([loss["kind"], loss["channel"], loss["events"]])).collect()
}

async fn pending(cluster: &Cluster, channel: &str) -> Value {
    let report = json(cluster, &format!("channel show {channel}")).await;
    report["proxies"].as_array().unwrap().iter().map(|proxy| proxy["pending"].clone()).collect()
}

#[tokio::test]
async fn dry_runs_say_what_would_be_lost_and_change_nothing() {
    let cluster = cluster(1, &[]).await;
    for line in [
        "channel create c --qos history_events=50",
        "pub c x --count 30",
        "proxy create c p --qos max_events_per_consumer=0",
        "pub c x --count 20",
        "qos set c max_events_per_consumer=5",
        "channel create fast --qos event_reliability=best_effort",
        "proxy create fast p",
        "pub fast x --count 3",
    ] {
        json(&cluster, line).await;
    }
    for (line, expected) in [
        ("qos set c history_events=40", json!([["history", "c", 10]])),
        ("qos set c history_events=50 ack_wait=1m", json!([])),
        ("qos unset c --proxy p max_events_per_consumer", json!([["pending", "c", 15]])),
        ("filter set c n=1 --proxy p", json!([["pending", "c", 20]])),
        ("proxy seek c p --from 41", json!([["pending", "c", 10]])),
        ("proxy rm c p", json!([["pending", "c", 20]])),
        ("proxy rm fast p", json!([["pending", "fast", 3]])),
        ("channel rm c", json!([["pending", "c", 20], ["history", "c", 30]])),
        (
            "quota set q --channels c --max-bytes 1",
            json!([["history", "c", 30], ["history", "c", 20]]),
        ),
    ] {
        assert_eq!(losses(&json(&cluster, &format!("{line} --dry-run")).await), expected, "{line}");
    }
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    let answer = http.json("DELETE", "/v1/channels/c/proxies/p", json!({"dry_run": true})).await;
    assert!(format!("{answer:?}").contains("drops 20 events pending"), "{answer:?}");
    assert_eq!(pending(&cluster, "c").await, json!([20]));
    assert_eq!(json(&cluster, "channel show c").await["retained"], 50);

    let created = both(&cluster.run(&["proxy", "create", "c", "late", "--from", "all"]).await);
    assert!(created.contains("max_events_per_consumer discards 45"), "{created}");
    let lowered = both(&cluster.run(&["qos", "set", "c", "history_events=40"]).await);
    assert!(lowered.contains("warning: this deletes 10 of the 50 events"), "{lowered}");
    let read = both(&cluster.run(&["sub", "c", "--from", "2", "--max", "1"]).await);
    assert!(read.contains("no longer retains event 2"), "{read}");
}

#[tokio::test]
async fn apply_keeps_an_exempt_backlog_and_deletes_no_history_unasked_also_on_an_older_cluster() {
    for settings in ["", "protocol_version_max = 16\n"] {
        let cluster = secured_cluster(1, settings).await;
        let own = "[channels.c.proxies.p]\nqos = { max_events_per_consumer = 0 }\n";
        let limit = "[channels.c]\nqos = { max_events_per_consumer = 2 }\n";
        fs::write(cluster.path("plain.toml"), "[channels.c]\n[channels.c.proxies.p]\n").unwrap();
        fs::write(cluster.path("limit.toml"), format!("{limit}{own}")).unwrap();
        fs::write(cluster.path("short.toml"), "[channels.c]\nqos = { history_events = 1 }\n")
            .unwrap();
        run(&cluster, "apply plain.toml", 0).await;
        run(&cluster, "pub c x --count 9", 0).await;
        // Only an estimate takes each request by itself.
        let yes = if settings.is_empty() { "" } else { " --yes" };
        for file in ["limit.toml", "plain.toml"] {
            run(&cluster, &format!("apply {file}{yes}"), 0).await;
        }
        let delivered = cluster.drain("c", "p", "1").await;
        assert_eq!(delivered.len(), 9, "{settings}");
        let refused = run(&cluster, "apply short.toml", 1).await;
        assert!(refused.contains("9 events in the history of channel 'c'"), "{refused}");
        assert_eq!(json(&cluster, "channel show c").await["retained"], 9);
    }
}

#[tokio::test]
async fn a_leader_that_dies_during_apply_leaves_all_changes_or_none() {
    const CHANNELS: usize = 60;
    let mut cluster = cluster(3, &[]).await;
    let path = cluster.path("all.toml");
    let write = |wait: usize| {
        let table = |n| format!("[channels.c{n}.proxies.p]\nqos = {{ ack_wait = \"{wait}s\" }}\n");
        fs::write(&path, (0..CHANNELS).map(table).collect::<String>()).unwrap();
    };
    let apply = ["apply", path.to_str().unwrap()];
    write(1);
    cluster.lines(&apply).await;
    write(2);
    let before = cluster.log_index().await;
    let running = cluster.spawn(&apply);
    let is_changed = |status: &Value| {
        let channels = status["channels"].as_array().unwrap();
        let changed =
            channels.iter().filter(|channel| channel["proxies"][0]["ack_wait_ms"] == 2000).count();
        assert!(changed == 0 || changed == CHANNELS, "{changed} channels have changed");
        changed > 0
    };
    while cluster.log_index().await == before
        && !cluster.status().await.is_some_and(|status| is_changed(&status))
    {}
    cluster.replace_leader().await;
    drop(running);
    cluster
        .until("there is a status", |status| is_changed(status) || status["channels"].is_array())
        .await;
    cluster.lines(&apply).await;
    cluster.until("all have changed", is_changed).await;
    cluster.audit().await;
}

#[tokio::test]
async fn a_monitor_checks_a_file_and_sees_no_secret_url() {
    let cluster =
        secured_cluster(1, "webhook_allow = [\"127.0.0.1\"]\ncluster_name = \"staging\"\n").await;
    let receiver = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/hidden-path", receiver.local_addr().unwrap());
    let file = "[channels.c.proxies.p]\nqos = { redelivery_delay = \"1s/6d\" }\nwebhook.url_file = \"p.url\"\n";
    fs::write(cluster.path("p.url"), url).unwrap();
    fs::write(cluster.path("team.toml"), file).unwrap();
    let monitor = cluster.add_user("watch", &["--role", "monitor"]).await;
    let owner = cluster.add_user("ci", &["--manage", "c", "--consume", "c"]).await;

    let differs = run_as(&cluster, &monitor, "apply team.toml --check", 1).await;
    let applied = run_as(&cluster, &owner, "apply team.toml", 0).await;
    fs::write(cluster.path("own.toml"), "[users.watch]\nrole = 'monitor'\nread = 'c'\n").unwrap();
    let own = run_as(&cluster, &monitor, "apply own.toml --check", 1).await;
    assert!(own.contains("+ read"), "{own}");
    let matches = run_as(&cluster, &monitor, "apply team.toml --check", 0).await;
    assert!(differs.contains("cluster staging") && differs.contains("\"1s/6d\""), "{differs}");
    assert!(matches.contains("is not compared") && !matches.contains("matches"), "{matches}");
    assert!(![differs, applied, matches].concat().contains("hidden-path"));
    let stopped = json(&cluster, "user set ci --consume none --dry-run").await;
    assert_eq!(stopped["losses"][0]["kind"], "webhook", "{stopped}");
}

#[tokio::test]
async fn loss_protection_refuses_every_way_to_lose_events() {
    let cluster = secured_cluster(1, "").await;
    for line in
        ["channel create c --qos loss_protection=true", "proxy create c p", "pub c x --count 9"]
    {
        run(&cluster, line, 0).await;
    }
    fs::write(cluster.path("off.toml"), "[channels.c]\nqos = { history_events = 1 }\n").unwrap();
    for line in [
        "qos set c history_age=14",
        "qos set c history_age=14 --dry-run",
        "qos set c loss_protection=false history_age=14",
        "qos set c --proxy p timeout=1s",
        "filter set c n=1 --proxy p",
        "quota set q --channels c --max-bytes 1",
        "proxy rm c p",
        "proxy purge c p",
        "channel rm c",
        "apply off.toml --yes",
    ] {
        let refused = run(&cluster, line, 3).await;
        assert!(refused.contains("loss_protection=false"), "{line}: {refused}");
    }
    run(&cluster, "qos validate c history_age=14", 1).await;
    run(&cluster, "qos set c ack_wait=1m history_events=9", 0).await;
    assert_eq!(pending(&cluster, "c").await, json!([9]));
    run(&cluster, "qos unset c loss_protection", 0).await;
    run(&cluster, "channel rm c", 0).await;
}

#[tokio::test]
async fn a_reader_gets_events_and_last_values_but_nothing_of_a_proxy() {
    let cluster = secured_cluster(1, "").await;
    for line in [
        "channel create c --qos keep_last=true",
        "proxy create c billing",
        "pub c hello --subject s",
    ] {
        run(&cluster, line, 0).await;
    }
    let reader = cluster.add_user("screen", &["--read", "*"]).await;
    for line in [
        "sub c --from all --max 1",
        "events ls c",
        "events show c 1",
        "subjects ls c",
        "subjects get c s",
    ] {
        let text = run_as(&cluster, &reader, line, 0).await;
        assert!(text.contains("hello"), "{line}: {text}");
    }
    for line in [
        "pull c --name billing",
        "sub c --name billing --max 1",
        "sub c --name mine --max 1",
        "events ls c --proxy billing",
        "events ls c.dead",
        "events ls @system",
        "dead ls c",
        "proxy ls c",
        "channel show c",
        "explain c 1",
        "pub c x",
    ] {
        let text = run_as(&cluster, &reader, line, 3).await;
        assert!(text.contains("lacks the right"), "{line}: {text}");
    }
    assert_eq!(pending(&cluster, "c").await, json!([1]));
    assert!(run(&cluster, "export", 0).await.contains("read = [\"*\"]"));
    run(&cluster, "user set screen --read none", 0).await;
    run_as(&cluster, &reader, "events ls c", 3).await;
}
