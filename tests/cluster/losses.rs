//! Forecasts of losses, `apply` in one step, `loss_protection`, and the rights `read` and `append`.

use std::fs;
use std::process::Stdio;

use aqueduct::client::{AdminClient, AdminError, AdminOptions};
use aqueduct::types::{Cause, Name, Start};
use serde_json::{Value, json};

use crate::access::connections::Admin;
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
        "proxy create c p --from new --qos max_events_per_consumer=0",
        "pub c x --count 20 --field n=0",
        "qos set c max_events_per_consumer=5",
        "channel create fast --qos event_reliability=best_effort",
        "proxy create fast p",
        "pub fast x --count 3",
        "pub default x --count 4",
        "proxy create default p --from new",
    ] {
        json(&cluster, line).await;
    }
    for (line, expected) in [
        ("qos set c history_events=40", json!([["history", "c", 10]])),
        ("qos set c history_events=50 ack_wait=1m", json!([])),
        ("qos unset c --proxy p max_events_per_consumer", json!([["pending", "c", 15]])),
        ("filter set c n=1 --proxy p", json!([["pending", "c", 20]])),
        ("proxy seek c p --from 41", json!([["pending", "c", 10]])),
        ("proxy purge c p", json!([["pending", "c", 20]])),
        ("proxy purge c p --through 35", json!([["pending", "c", 5]])),
        ("proxy purge c p --filter n=0 --through 37", json!([["pending", "c", 7]])),
        ("proxy purge fast p", json!([["pending", "fast", 3]])),
        ("proxy purge fast p --filter n=1", json!([])),
        ("proxy rm c p", json!([["pending", "c", 20]])),
        ("proxy rm fast p", json!([["pending", "fast", 3]])),
        ("channel rm c", json!([["pending", "c", 20], ["history", "c", 30]])),
        ("quota set q --channels c --max-bytes 1", json!([])),
        ("quota set q --channels default --max-bytes 1", json!([["history", "default", 4]])),
    ] {
        assert_eq!(losses(&json(&cluster, &format!("{line} --dry-run")).await), expected, "{line}");
    }
    let seek = json(&cluster, "proxy seek c p --from all --dry-run").await;
    let repeats = seek["warnings"][0]["message"].as_str().unwrap();
    assert!(repeats.contains("adds 30 earlier events") && repeats.contains("run again"), "{seek}");
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    let purge = http.json("POST", "/v1/channels/c/proxies/p/purge", json!({"dry_run": true})).await;
    assert_eq!(losses(&purge.json(200)), json!([["pending", "c", 20]]));
    let answer = http.json("DELETE", "/v1/channels/c/proxies/p", json!({"dry_run": true})).await;
    assert!(format!("{answer:?}").contains("drops 20 events pending"), "{answer:?}");
    assert_eq!(pending(&cluster, "c").await, json!([20]));
    assert_eq!(json(&cluster, "channel show c").await["retained"], 50);

    let created = both(&cluster.run(&["proxy", "create", "c", "late", "--from", "all"]).await);
    assert!(created.contains("max_events_per_consumer discards 45"), "{created}");
    let lowered = both(&cluster.run(&["qos", "set", "c", "history_events=40", "--yes"]).await);
    assert!(lowered.contains("warning: this deletes 10 of the 50 events"), "{lowered}");
    let read = both(&cluster.run(&["sub", "c", "--from", "2", "--max", "1"]).await);
    assert!(read.contains("no longer retains event 2"), "{read}");
}

#[tokio::test]
async fn the_forecast_of_a_filter_counts_the_events_that_it_rejects_or_cannot_judge() {
    let cluster = cluster(1, &[]).await;
    for line in [
        "channel create c",
        "proxy create c p",
        "proxy create c lenient --qos on_filter_error=deliver",
        "pub c x --count 5 --field m=1",
        "pub c x --count 3 --field n=0",
        "pub c x --count 2 --field n=1",
    ] {
        json(&cluster, line).await;
    }
    for (proxy, events) in [("p", 8), ("lenient", 3)] {
        let answer = json(&cluster, &format!("filter set c n=1 --proxy {proxy} --dry-run")).await;
        assert_eq!(losses(&answer), json!([["pending", "c", events]]), "{proxy}");
        assert_eq!(answer["losses"][0]["exact"], true, "{proxy}");
    }
    // A filter that drops nothing needs no consent.
    run(&cluster, "filter set c n>=0 --proxy lenient", 0).await;
    assert_eq!(pending(&cluster, "c").await, json!([10, 10]));
}

#[tokio::test]
async fn a_change_that_loses_events_needs_consent_on_every_way_in() {
    let cluster = secured_cluster(3, "").await;
    for line in ["channel create c", "proxy create c p", "pub c x --count 9 --field n=0"] {
        run(&cluster, line, 0).await;
    }
    for line in [
        "qos set c --proxy p max_events_per_consumer=5",
        "qos set c history_events=1",
        "filter set c n=1 --proxy p",
        "proxy subscribe c p other",
        "proxy seek c p --from new",
        "quota set q --channels c --max-bytes 1",
    ] {
        let refused = run(&cluster, line, 3).await;
        assert!(
            refused.contains("needs consent") && refused.contains("--yes"),
            "{line}: {refused}"
        );
    }
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr).token(CLIENT_TOKEN);
    for (method, path, body) in [
        ("PATCH", "channels/c/proxies/p/qos?accept_losses=false", json!({"timeout": "1ms"})),
        ("PUT", "channels/c/proxies/p/filter", json!({"filter": "n = 1"})),
        ("PATCH", "channels/c/proxies/p/types", json!({"add": ["other"]})),
        ("POST", "channels/c/proxies/p/seek", json!({"from": "new"})),
        ("PUT", "quotas/q", json!({"channels": ["c"], "max_bytes": 1})),
    ] {
        let refused = http.json(method, &format!("/v1/{path}"), body).await.json(409);
        assert_eq!(refused["error"]["cause"]["kind"], "needs_consent", "{path}");
    }
    let (channel, proxy) = (Name::new("c").unwrap(), Name::new("p").unwrap());
    // The leader decides, also for a request that a follower forwards.
    let admins = cluster.local.servers().into_iter().map(|server| {
        AdminClient::new(AdminOptions { token: CLIENT_TOKEN.into(), ..AdminOptions::new([server]) })
    });
    let admins = Vec::from_iter(admins);
    for admin in &admins {
        let Err(AdminError::Refused(why)) = admin.seek(&channel, &proxy, Start::New).await else {
            panic!("the seek was not refused");
        };
        assert_eq!(why.cause(), Some(&Cause::NeedsConsent));
    }
    // Release 0.6.0 sends no argument `accepted`.
    let older = Admin::open(&cluster.local.nodes[0].ready.client_addr, CLIENT_TOKEN).await.unwrap();
    let seek = json!({"channel": "c", "proxy": "p", "start": Start::New});
    let why = older.call("Seek", &seek).await.unwrap_err();
    assert_eq!(why.cause(), Some(&Cause::NeedsConsent));
    assert!(why.hint.contains("an upgraded node"), "{}", why.hint);
    let harmless = json!({"channel": "c", "proxy": "p", "start": Start::All});
    older.call("Seek", &harmless).await.unwrap();
    assert_eq!(pending(&cluster, "c").await, json!([9]));

    run(&cluster, "proxy seek c p --from 2 --yes", 0).await;
    let seek = "/v1/channels/c/proxies/p/seek?accept_losses=true";
    http.json("POST", seek, json!({"from": 3})).await.json(200);
    admins[0].accepting_losses().seek(&channel, &proxy, Start::Seq(4)).await.unwrap();
    assert!(run(&cluster, "proxy purge c p", 0).await.contains("drops 6 events"));
}

#[tokio::test]
async fn apply_keeps_an_exempt_backlog_and_deletes_no_history_unasked() {
    let cluster = secured_cluster(1, "").await;
    let own = "[channels.c.proxies.p]\nqos = { max_events_per_consumer = 0 }\n";
    let limit = "[channels.c]\nqos = { max_events_per_consumer = 2 }\n";
    fs::write(cluster.path("plain.toml"), "[channels.c]\n[channels.c.proxies.p]\n").unwrap();
    fs::write(cluster.path("limit.toml"), format!("{limit}{own}")).unwrap();
    fs::write(cluster.path("short.toml"), "[channels.c]\nqos = { history_events = 1 }\n").unwrap();
    run(&cluster, "apply plain.toml", 0).await;
    run(&cluster, "pub c x --count 9", 0).await;
    for file in ["limit.toml", "plain.toml"] {
        run(&cluster, &format!("apply {file}"), 0).await;
    }
    let delivered = cluster.drain("c", "p", "1").await;
    assert_eq!(delivered.len(), 9);
    let refused = run(&cluster, "apply short.toml", 1).await;
    assert!(refused.contains("9 events in the history of channel 'c'"), "{refused}");
    assert_eq!(json(&cluster, "channel show c").await["retained"], 9);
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
    for line in [
        "channel create c --qos loss_protection=true",
        "proxy create c p",
        "pub c x --count 9 --field n=0",
    ] {
        run(&cluster, line, 0).await;
    }
    // Nobody knows how many events wait for an import.
    run(&cluster, "bridge add in --to 127.0.0.1:9 --import c --timeout 5", 0).await;
    fs::write(cluster.path("off.toml"), "[channels.c]\nqos = { history_events = 1 }\n").unwrap();
    for line in [
        "qos set c history_age=14ms",
        "qos set c history_age=14ms --dry-run",
        "qos set c loss_protection=false history_age=14ms",
        "qos set c --proxy p timeout=1s",
        "filter set c n=1 --proxy p",
        "quota set q --channels c --max-bytes 1",
        "proxy rm c p",
        "proxy purge c p",
        "proxy purge c p --dry-run",
        "qos set c history_events=9",
        "bridge rm in",
        "channel rm c",
        "apply off.toml --yes",
    ] {
        let refused = run(&cluster, line, 3).await;
        assert!(refused.contains("loss_protection=false"), "{line}: {refused}");
    }
    run(&cluster, "qos validate c history_age=14ms", 1).await;
    run(&cluster, "qos set c history_events=20000", 0).await;
    assert_eq!(pending(&cluster, "c").await, json!([9]));
    fs::write(cluster.path("lift.toml"), "[channels.c]\nqos = { history_events = 20000 }\n")
        .unwrap();
    let stopped = run(&cluster, "apply lift.toml", 1).await;
    assert!(stopped.contains("lifts the loss_protection of channel 'c'"), "{stopped}");
    run(&cluster, "apply lift.toml --yes", 0).await;
    run(&cluster, "proxy purge c p", 0).await;
}

#[tokio::test]
async fn one_file_creates_a_protected_channel_with_its_quota() {
    let cluster = secured_cluster(1, "").await;
    let file = "[channels.c]\nqos = { loss_protection = true }\n[quotas.q]\nchannels = ['c']\nmax_bytes = '1MiB'\n";
    fs::write(cluster.path("new.toml"), file).unwrap();
    run(&cluster, "apply new.toml", 0).await;
    run(&cluster, "apply new.toml --check", 0).await;
}

#[tokio::test]
async fn a_dry_run_names_no_channel_that_its_caller_may_not_see() {
    let cluster = secured_cluster(1, "").await;
    for line in ["channel create mine", "proxy create mine p", "channel create secret"] {
        run(&cluster, line, 0).await;
    }
    let user = cluster.add_user("u", &["--manage", "mine", "--consume", "mine"]).await;
    for check in ["qos set mine --dry-run", "qos validate mine"] {
        let answer = async |target| {
            let line = format!("{check} --proxy p dead_letter_channel={target}");
            run_as(&cluster, &user, &line, 3).await.replace(target, "")
        };
        assert_eq!(answer("secret").await, answer("absent").await, "{check}");
    }
}

#[tokio::test]
async fn an_appender_adds_events_and_takes_none_away() {
    let cluster = secured_cluster(1, "").await;
    for line in [
        "channel create c",
        "channel create last --qos keep_last=true",
        "channel create latest --qos on_same_subject=keep_latest",
        "channel create ring --qos max_queue_length=1,reject_new_events=false",
        "channel create lossy",
        "proxy create lossy p --qos max_events_per_consumer=1",
        "proxy create c p",
        "pub c x --id first",
        "pub last x --subject s",
    ] {
        run(&cluster, line, 0).await;
    }
    // The node keeps the connection from before the new right.
    let partner = cluster.add_user("partner", &["--publish", "default"]).await;
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr).token(&partner);
    assert!(http.json("POST", "/v1/channels/default/events", json!(1)).await.status < 300);
    run(&cluster, "user set partner --append *", 0).await;
    for line in ["pub c y --subject s", "pub last y"] {
        run_as(&cluster, &partner, line, 0).await;
    }
    let event =
        json!({"specversion": "1.0", "source": "/", "type": "t", "id": "1", "subject": "s"});
    for (channel, is_taken) in
        [("c", true), ("last", false), ("latest", false), ("ring", false), ("lossy", false)]
    {
        let batch = http
            .json("POST", &format!("/v1/channels/{channel}/events/batch"), json!([event]))
            .await;
        let transaction = json!({"publish": [{"channel": channel, "event": event}]});
        for answer in [batch, http.json("POST", "/v1/transactions", transaction).await] {
            let is_refused = format!("{answer:?}").contains("`append` is not enough");
            assert_eq!((answer.status < 300, is_refused), (is_taken, !is_taken), "{answer:?}");
        }
    }
    for line in [
        "pub last y --subject s",
        "jobs cancel c p 1",
        "jobs cancel c p --id first",
        "subjects cancel last s",
        "cron set c nightly @daily",
        "events ls c",
    ] {
        run_as(&cluster, &partner, line, 3).await;
    }
    assert_eq!(json(&cluster, "proxy show c p").await["skipped"], 0);
    assert!(run(&cluster, "export", 0).await.contains("append = [\"*\"]"));
    run(&cluster, "user set partner --publish last", 0).await;
    run_as(&cluster, &partner, "pub last y --subject s", 0).await;
    run(&cluster, "user set partner --append none", 0).await;
    run_as(&cluster, &partner, "pub c y", 3).await;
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
    let listed = run_as(&cluster, &reader, "channel ls -o json", 0).await;
    let first = &serde_json::from_str::<Value>(&listed).unwrap()["channels"][0];
    assert_eq!((&first["name"], &first["proxies_hidden"]), (&json!("c"), &json!(true)), "{listed}");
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
