//! The channel `@system` of real clusters.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::access::connections::{Wire, durable};
use crate::access::records::logged;
use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, SOON, both, cluster, clusters, secured_cluster};
use crate::webhooks::receiver::Receiver;

fn http(cluster: &Cluster, node: usize) -> Http {
    Http::new(&cluster.local.nodes[node].ready.http_addr)
}

/// Waits until the CloudEvents of a channel satisfy `wanted`, and returns them.
async fn until(http: &Http, channel: &str, wanted: impl Fn(&[Value]) -> bool) -> Vec<Value> {
    let deadline = Instant::now() + SOON;
    loop {
        let answer = http.get(&format!("/v1/channels/{channel}/events?from=all&max=1000")).await;
        let listed: Value = serde_json::from_slice(&answer.body).unwrap();
        let listed = listed["events"].as_array().into_iter().flatten();
        let events: Vec<Value> = listed.map(|one| one["event"].clone()).collect();
        if answer.status == 200 && wanted(&events) {
            return events;
        }
        assert!(Instant::now() < deadline, "not within {SOON:?}: {answer:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The events whose types begin with `aqueduct.` and `prefix`.
fn of<'a>(events: &'a [Value], prefix: &str) -> Vec<&'a Value> {
    let prefix = format!("aqueduct.{prefix}");
    events.iter().filter(|event| event["type"].as_str().unwrap().starts_with(&prefix)).collect()
}

/// Those events as `joined 2, left 2`.
fn story(events: &[Value], prefix: &str) -> String {
    let line = |event: &Value| {
        let last_word = event["type"].as_str().unwrap().rsplit('.').next().unwrap();
        format!("{last_word} {}", event["subject"].as_str().unwrap())
    };
    of(events, prefix).into_iter().map(line).collect::<Vec<_>>().join(", ")
}

async fn told(http: &Http, prefix: &str, wanted: &str) -> Vec<Value> {
    until(http, "@system", |events| story(events, prefix) == wanted).await
}

async fn refused(cluster: &Cluster, token: &str, words: &str, why: &str) {
    let output = cluster.run_as(token, &words.split(' ').collect::<Vec<_>>()).await;
    assert_eq!(output.status.code(), Some(3), "{words}: {}", both(&output));
    assert!(both(&output).contains(why), "{words}: {}", both(&output));
}

#[tokio::test]
async fn leaders_and_nodes_are_announced_once() {
    let mut cluster = cluster(3, &[]).await;
    let second = http(&cluster, 1);
    told(&second, "node", "joined 2, joined 3").await;
    cluster.lines(&["cluster", "transfer", "3"]).await;
    until(&second, "@system", |events| story(events, "leader").ends_with("elected 3")).await;
    cluster.replace_leader().await;
    let status = cluster.until("there is a leader", |s| s["leader"].is_u64()).await;
    let is_current = |event: &&Value| event["data"]["tenure"] == status["tenure"];
    let events = until(&second, "@system", |all| of(all, "leader").iter().any(is_current)).await;
    let elected = of(&events, "leader.elected");
    let tenures: Vec<_> = elected.iter().map(|event| event["data"]["tenure"].as_u64()).collect();
    assert!(tenures.len() >= 3 && tenures.is_sorted_by(|a, b| a < b), "{elected:#?}");
    assert!(elected.iter().any(|e| e["subject"] == "3" && e["data"]["handed_over"] == true));
    assert_eq!(
        events[0]["source"],
        format!("/clusters/{}", status["cluster_id"].as_str().unwrap())
    );

    let settings =
        cluster.local.write_private("short.toml", "free_space_floor = \"1000000GiB\"").unwrap();
    let node = cluster.local.node(3).unwrap();
    node.terminate().await.unwrap();
    node.extra.extend(["--config".into(), settings.display().to_string()]);
    node.restart().await.unwrap();
    told(&second, "node", "joined 2, joined 3, disk_short 3").await;

    node.terminate().await.unwrap();
    ["vote.a", "vote.b"].iter().for_each(|v| std::fs::remove_file(node.data_dir.join(v)).unwrap());
    let mut damaged = tokio::process::Command::new(crate::support::binary());
    damaged.arg("node").arg("--data-dir").arg(&node.data_dir).args(&node.extra);
    for flag in ["--listen", "--peer", "--admin", "--http"] {
        damaged.args([flag, "127.0.0.1:0"]);
    }
    let ended = damaged.env("AQUEDUCT_EXIT_IF_QUARANTINED", "true").output().await.unwrap();
    assert!(both(&ended).contains("Quarantine"), "{}", both(&ended));
    cluster.lines(&["cluster", "remove", "3"]).await;
    let wanted = "joined 2, joined 3, disk_short 3, quarantined 3, left 3";
    let events = told(&second, "node", wanted).await;
    assert!(of(&events, "node.quarantined")[0]["data"]["reason"].to_string().contains("vote"));
    cluster.audit().await;
}

#[tokio::test]
async fn only_the_cluster_writes_and_only_some_users_read() {
    let cluster = secured_cluster(2, "").await;
    let root = http(&cluster, 1).token(CLIENT_TOKEN);
    let everything = ["--publish", "*", "--consume", "*", "--manage", "*"];
    let wide = cluster.add_user("wide", &everything).await;
    let monitor = cluster.add_user("monitor", &["--role", "monitor"]).await;
    let reader = cluster.add_user("reader", &["--consume", "@system"]).await;
    for token in [&monitor, &reader] {
        let output =
            cluster.run_as(token, &["sub", "@system", "--from", "all", "--max", "1"]).await;
        assert!(output.status.success(), "{}", both(&output));
    }
    refused(&cluster, &wide, "sub @system --max 1", "lacks the right `consume`").await;
    refused(&cluster, &monitor, "qos set @system history_events=1 --yes", "`manage`").await;
    let listed = http(&cluster, 0).token(&wide).get("/v1/channels").await.json(200);
    assert_eq!(
        (listed["channels"].as_array().unwrap().len(), &listed["system"]),
        (1, &Value::Null)
    );

    for (words, why) in [
        ("pub @system forged", "only the cluster itself"),
        ("bridge add b --to 127.0.0.1:1 --import c --as @system", "only the cluster itself"),
        ("bridge add b --to 127.0.0.1:1 --export @system", "--export-as"),
        ("dead replay @system 1", "keeps no dead letters"),
        ("channel rm @system --yes", "cannot be deleted"),
        ("channel create @system", "reserved"),
        ("pub default x --lane @system", "reserved"),
        ("sub default --name @system --max 1", "reserved"),
    ] {
        refused(&cluster, CLIENT_TOKEN, words, why).await;
    }
    root.send("POST", "/v1/channels/@system/events", "forged").await.json(403);
    root.send("DELETE", "/v1/channels/%40system", "").await.json(403);

    // The follower refuses these by itself.
    let stranger = http(&cluster, 1).token("wrong");
    for _ in 0..60 {
        stranger.get("/v1/status").await.json(401);
    }
    let counted = |events: &[Value]| {
        let here = of(events, "access.denied").into_iter().filter(|event| event["reporter"] == 2);
        let counts = here.map(|event| event["data"]["omitted"].as_u64().unwrap_or(1));
        (counts.clone().count(), counts.sum::<u64>())
    };
    let events = until(&root, "@system", |events| counted(events).1 >= 60).await;
    assert!(counted(&events).0 < 30, "{events:#?}");
    let denied = of(&events, "access.denied");
    assert!(denied.iter().any(|e| e["subject"] == "wide" && e["data"]["action"] == "Attach"));
    assert_eq!(story(&events, "definition"), "changed wide, changed monitor, changed reader");
    let text = json!(events).to_string();
    assert!(["forged", &wide[4..], CLIENT_TOKEN].iter().all(|secret| !text.contains(secret)));
}

#[tokio::test]
async fn its_events_are_filtered_and_posted_and_the_oldest_go_when_it_is_full() {
    let cluster = cluster(1, &["--webhook-allow", "127.0.0.1"]).await;
    let (receiver, node) = (Receiver::accepting().await, http(&cluster, 0));
    let filter =
        "type = 'aqueduct.definition.changed' AND EXISTS data.change AND data.change = 'removed'";
    let hook =
        ["proxy", "create", "@system", "hook", "--webhook", &receiver.url, "--filter", filter];
    cluster.lines(&hook).await;
    let created = cluster.lines(&["channel", "create", "orders"]).await.remove(0);
    assert_eq!(created["id"], 3, "after `default` and the proxy");
    for _ in 0..2 {
        cluster.consumer("orders", "billing").await;
    }
    cluster.lines(&["channel", "rm", "orders", "--yes"]).await;
    let posted = receiver.after(1).await.remove(0).json();
    assert_eq!([&posted["subject"], &posted["data"]["user"]], ["orders", "root"]);
    told(&node, "definition", "changed @system, changed orders, changed orders, changed orders")
        .await;

    cluster
        .lines(&["qos", "set", "@system", "max_queue_length=5", "history_events=5", "--yes"])
        .await;
    // This record waits for its count of dropped events, so later ones could come first.
    let is_limit = |event: &Value| event["data"]["new"]["qos.max_queue_length"] == "5";
    until(&node, "@system", |events| events.iter().any(is_limit)).await;
    cluster.lines(&["proxy", "create", "@system", "stalled"]).await;
    for number in 1..=20 {
        node.json("PUT", &format!("/v1/channels/c{number}"), json!({})).await.json(201);
    }
    told(&node, "", "changed c16, changed c17, changed c18, changed c19, changed c20").await;
    let status = cluster.status().await.unwrap();
    let stalled = &status["system"]["proxies"][1];
    assert!(stalled["pending"] == 5 && stalled["discarded"].as_u64() >= Some(15), "{stalled}");
    assert!(!status["channels"].to_string().contains("@system"));
    assert!(both(&cluster.run(&["channel", "ls"]).await).contains("@system"));
    let metrics = String::from_utf8(node.get("/metrics").await.body.to_vec()).unwrap();
    let dropped = status["system"]["accepted"].as_u64().unwrap() - 5;
    assert!(metrics.contains(&format!("aqueduct_system_dropped_total {dropped}")), "{metrics}");
    assert!(!metrics.contains("aqueduct_accepted_total{channel=\"@system\"}"));
    cluster.audit().await;
}

#[tokio::test]
async fn it_is_bridged_and_tells_of_bridges() {
    let [site, mut hub] = clusters([2, 1]).await;
    let (at_site, at_hub) = (http(&site, 0), http(&hub, 0));
    hub.lines(&["channel", "create", "sites"]).await;
    let to = hub.servers();
    site.lines(&[
        "bridge",
        "add",
        "hq",
        "--to",
        &to,
        "--export",
        "@system",
        "--export-as",
        "sites",
    ])
    .await;
    let copied = until(&at_hub, "sites", |events| story(events, "bridge") == "up hq").await;
    let original = told(&at_site, "bridge", "up hq").await;
    assert_eq!(of(&copied, "bridge"), of(&original, "bridge"));

    // The next leader connects anew, which is no news.
    site.lines(&["cluster", "transfer", "2"]).await;
    until(&at_hub, "sites", |events| story(events, "leader").ends_with("elected 2")).await;
    hub.local.nodes[0].kill().await.unwrap();
    told(&at_site, "bridge", "up hq, down hq").await;
    hub.restart(1).await;
    until(&at_hub, "sites", |events| story(events, "bridge") == "up hq, down hq, up hq").await;
}

/// Waits for the record of a change after the first `seen` ones, and compares these fields of it.
async fn next_record(http: &Http, seen: &mut usize, wanted: Value) {
    let records = |events: &[Value]| -> Vec<Value> {
        events
            .iter()
            .map(|event| event["data"].clone())
            .filter(|data| data["user"] == "ann")
            .collect()
    };
    let events = until(http, "@system", |events| records(events).len() > *seen).await;
    let record = records(&events).remove(*seen);
    *seen += 1;
    for (field, value) in wanted.as_object().unwrap() {
        assert_eq!(&record[field], value, "{field} of {record}");
    }
}

#[tokio::test]
async fn a_change_is_recorded_with_its_user_its_values_and_the_events_that_it_dropped() {
    let cluster = secured_cluster(1, "").await;
    let ann = cluster.add_user("ann", &["--role", "operator"]).await;
    let node = http(&cluster, 0).token(&ann);
    cluster.lines(&["channel", "create", "orders"]).await;
    cluster.lines(&["proxy", "create", "orders", "billing"]).await;
    cluster.lines(&["pub", "orders", "job", "--count", "50"]).await;
    let limit = "qos.max_events_per_consumer";
    let mut seen = 0;
    for (words, wanted) in [
        (
            "qos set orders --proxy billing max_events_per_consumer=7 --yes",
            json!({"old": {limit: null}, "new": {limit: "7"}, "dropped": 43}),
        ),
        (
            "qos set orders --proxy billing max_events_per_consumer=99",
            json!({"old": {limit: "7"}, "new": {limit: "99"}, "dropped": 0}),
        ),
        ("jobs give-up orders billing 44 45", json!({"change": "given_up", "dropped": 2})),
        ("dead replay orders 1", json!({"change": "replayed", "events": 1, "dropped": 0})),
        ("dead drop orders 2", json!({"object": "dead_letters", "dropped": 1})),
        (
            "proxy seek orders billing --from 48 --yes",
            json!({"old": {"position": 46}, "dropped": 2}),
        ),
        ("proxy purge orders billing", json!({"change": "purged", "dropped": 4})),
        ("sub orders --name late --from 42 --max 1", json!({"change": "created", "old": null})),
        ("proxy rm orders late", json!({"change": "removed", "new": null, "dropped": 8})),
        ("qos set orders history_events=10 --yes", json!({"object": "channel", "dropped": 41})),
    ] {
        let output = cluster.run_as(&ann, &words.split(' ').collect::<Vec<_>>()).await;
        assert!(output.status.success(), "{words}: {}", both(&output));
        next_record(&node, &mut seen, wanted).await;
    }
    node.send("DELETE", "/v1/channels/orders", "").await.json(200);
    next_record(&node, &mut seen, json!({"old": {"qos.history_events": "10"}, "dropped": 10}))
        .await;
    logged(&cluster, &["dropped=43", limit, r#"user="ann""#]).await;

    let guide = include_str!("../../docs/operate/changes.md");
    let command = guide.lines().find_map(|line| line.strip_prefix("aqueduct events ")).unwrap();
    let (words, filter) = command.split_once(" --filter ").unwrap();
    let words: Vec<_> = ["events"]
        .into_iter()
        .chain(words.split(' '))
        .chain(["--filter", filter.trim_matches('"')])
        .collect();
    let found = both(&cluster.run(&words).await);
    assert!(found.contains(limit) && !found.contains("AddUser"), "{found}");
}

#[tokio::test]
async fn a_record_says_that_a_secret_has_changed_and_does_not_show_it() {
    let cluster = secured_cluster(1, "webhook_allow = [\"127.0.0.1\"]\n").await;
    let ann = cluster.add_user("ann", &[]).await;
    let url = "http://me:private-word@127.0.0.1:1/private-path?private-query";
    cluster.lines(&["proxy", "create", "default", "hook", "--webhook", url]).await;
    cluster.lines(&["user", "rotate", "ann"]).await;
    let node = http(&cluster, 0).token(CLIENT_TOKEN);
    let events = told(&node, "definition", "changed ann, changed default, changed ann").await;
    let records = of(&events, "definition");
    assert_eq!(records[1]["data"]["new"]["webhook.origin"], "http://127.0.0.1:1");
    assert_eq!(records[1]["data"]["new"]["webhook.secret"], "(hidden)");
    assert_eq!(records[2]["data"]["new"], json!({"token": "(hidden)"}));
    logged(&cluster, &["RotateUser"]).await;
    let text = format!("{}{}", json!(events), cluster.logs());
    for secret in ["private-word", "private-path", "private-query", "whsec_", &ann[4..]] {
        assert!(!text.contains(secret), "{secret} is in {text}");
    }
}

#[tokio::test]
async fn a_proxy_is_recorded_although_its_consumer_does_not_wait_for_it() {
    let cluster = secured_cluster(1, "").await;
    let ann = cluster.add_user("ann", &["--consume", "default"]).await;
    let mut wire = Wire::open(&cluster.local.servers()[0], &ann).await.unwrap();
    wire.send(durable("default", "brief")).await;
    drop(wire);
    let node = http(&cluster, 0).token(CLIENT_TOKEN);
    next_record(&node, &mut 0, json!({"change": "created", "name": "brief"})).await;
}

#[tokio::test]
async fn a_lowered_limit_records_the_dead_letters_and_last_values_beyond_it() {
    let cluster = secured_cluster(1, "").await;
    let ann = cluster.add_user("ann", &["--role", "operator"]).await;
    for words in [
        "channel create orders --qos keep_last=true",
        "proxy create orders billing",
        "pub orders job --count 3 --subject a",
        "pub orders job --count 3 --subject b",
        "jobs give-up orders billing 1 2 3 4 5 6",
    ] {
        cluster.lines(&words.split(' ').collect::<Vec<_>>()).await;
    }
    let node = http(&cluster, 0).token(&ann);
    let mut seen = 0;
    for (setting, dropped) in [
        ("max_dead_letters=4", 2),
        // The newest one always stays.
        ("max_dead_letter_bytes=1", 3),
        ("keep_last_age=1d", 0),
        ("keep_last_age=1ms", 2),
    ] {
        let output = cluster.run_as(&ann, &["qos", "set", "orders", setting, "--yes"]).await;
        assert!(output.status.success(), "{setting}: {}", both(&output));
        next_record(&node, &mut seen, json!({"dropped": dropped})).await;
    }
}
