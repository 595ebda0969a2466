//! `explain` names each outcome of an event and each reason to wait, under any leader.

use std::time::Instant;

use aqueduct::client::{AdminClient, AdminOptions};
use aqueduct::unstable::types::Name;
use aqueduct::unstable::wire::admin::EventQuery;
use serde_json::{Value, json};

use crate::filters::steps::{fails, ledger, run, until, words};
use crate::support::{Cluster, SOON, both, cluster};

/// A proxy, the sequence to ask about (or none), and the expected state and cause.
type Case = (&'static str, &'static str, &'static str, &'static str);

/// Waits until `explain` gives the expected answer. Returns the proxy's part of it.
async fn explained(cluster: &Cluster, (proxy, seq, state, cause): Case) -> Value {
    let expected = json!({"proxies": [{"name": proxy, "state": state, "cause": cause}]});
    let mut answer =
        until(cluster, &format!("explain default {seq} --proxy {proxy}"), expected).await;
    let explanation = answer["proxies"][0].take();
    let reason = explanation["reason"].as_str().expect("a reason");
    assert!(reason.split(' ').count() > 3, "not a sentence: {reason}");
    explanation
}

/// Creates proxies, and then publishes events 1 and 2 with one key, and event 3 with a start time.
async fn prepare(cluster: &Cluster, proxies: &[&str]) {
    for proxy in proxies {
        run(cluster, &format!("proxy create default {proxy}")).await;
    }
    for event in ["region=us --key a", "region=eu --key a", "region=eu --start-time +1h"] {
        run(cluster, &format!("pub default x --type order --field tier=gold --field {event}"))
            .await;
    }
}

/// Pulls event 1 and rejects it with these flags.
async fn reject(cluster: &Cluster, proxy: &str, flags: &str) {
    let pulled = run(cluster, &format!("pull default --name {proxy} --ack manual --wait 60")).await;
    let token = pulled[0]["token"].as_str().expect("a token");
    run(cluster, &format!("nack default {proxy} {token} {flags}")).await;
}

const OUTCOMES: [Case; 15] = [
    ("done", "1", "acked", "acked"),
    ("picky", "1", "filtered", "filter"),
    ("picky", "2", "acked", "acked"),
    ("grouped", "1", "filtered", "filter"),
    ("typed", "1", "filtered", "type"),
    ("broken", "1", "filtered", "filter_error"),
    ("unknown", "1", "filtered", "filter"),
    ("edited", "1", "filtered", "earlier_subscription"),
    ("impatient", "1", "expired", "timeout"),
    ("small", "1", "discarded", "discarded"),
    ("failing", "1", "dead_lettered", "dead_lettered"),
    ("purged", "1", "skipped", "skipped"),
    ("purged", "2", "acked", "acked"),
    ("late", "1", "unknown", "before_start"),
    ("done", "99", "unknown", "not_published"),
];

async fn check_outcomes(cluster: &Cluster) {
    let mut answers = Vec::new();
    for case in OUTCOMES {
        answers.push(explained(cluster, case).await);
    }
    let of = |name: &str| answers.iter().find(|answer| answer["name"] == name).expect("a case");
    let mismatch = &of("picky")["mismatch"];
    assert_eq!(mismatch["part"], "region = 'eu'", "{mismatch:#}");
    assert_eq!(mismatch["values"], json!({"region": "us"}));
    assert_eq!(of("grouped")["mismatch"]["admin"], "europe");
    assert_eq!(of("broken")["mismatch"]["error"], "cast");
    assert_eq!(of("unknown")["mismatch"]["values"], json!({"weight": null}));
    assert_eq!(of("failing")["dead_letter"]["reason"], "terminated by consumer: no such customer");

    let text = both(&cluster.run(&words("explain default 1")).await);
    for part in ["picky: filtered", "region = 'eu'", "'us'", "done: acked", "no such customer"] {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}

#[tokio::test]
async fn each_outcome_is_explained_after_a_failover_too() {
    let mut cluster = cluster(3, &[]).await;
    run(&cluster, r#"admin create default europe --filter "region = 'eu'""#).await;
    let proxies = [
        "done",
        r#"picky --filter "tier = 'gold' AND region = 'eu'""#,
        "grouped --admin europe",
        "typed --type refund",
        r#"broken --filter "region > 1" --qos on_filter_error=skip"#,
        r#"unknown --filter "weight > 1""#,
        r#"edited --filter "region = 'eu'""#,
        "impatient --qos timeout=1ms",
        "small --qos max_events_per_consumer=2",
        "failing",
        "purged",
    ];
    prepare(&cluster, &proxies).await;
    run(&cluster, "proxy create default late").await;
    run(&cluster, r#"proxy purge default purged --yes --filter "region = 'us'""#).await;
    for name in ["done", "picky", "purged"] {
        run(&cluster, &format!("pull default --name {name} --wait 60")).await;
    }
    reject(&cluster, "failing", r#"--give-up "no such customer""#).await;
    ledger(&cluster, "default", "edited", json!({"filtered": 1})).await;
    run(&cluster, "filter clear default --proxy edited").await;

    check_outcomes(&cluster).await;
    cluster.replace_leader().await;
    check_outcomes(&cluster).await;
    fails(&cluster, "explain default 1 --proxy nobody", 3, "nobody").await;
    fails(&cluster, "explain nowhere 1", 3, "nowhere").await;
}

const WAITS: [Case; 15] = [
    ("absent", "1", "waiting", "no_consumer"),
    ("absent", "", "waiting", "no_consumer"),
    ("paused", "1", "waiting", "suspended"),
    ("paused", "", "waiting", "suspended"),
    ("grouped", "1", "waiting", "suspended"),
    ("keyed", "1", "in_flight", "in_flight"),
    ("keyed", "2", "waiting", "key"),
    ("keyed", "3", "waiting", "start_time"),
    ("narrow", "2", "waiting", "in_flight_limit"),
    ("narrow", "", "waiting", "in_flight_limit"),
    ("delayed", "1", "waiting", "delay"),
    ("delayed", "", "waiting", "delay"),
    ("early", "", "waiting", "start_time"),
    ("busy", "", "in_flight", "in_flight"),
    ("idle", "", "waiting", "no_events"),
];

async fn check_waits(cluster: &Cluster) {
    for case in WAITS {
        let answer = explained(cluster, case).await;
        match case {
            ("keyed", "1", ..) => {
                let consumer = answer["consumer"].as_str().unwrap_or_default();
                assert!(consumer.starts_with("cli "), "{answer:#}");
                assert!(answer["in_flight_ms"].is_u64(), "{answer:#}");
            }
            ("keyed", "2", ..) => assert_eq!(answer["waits_for"], 1, "{answer:#}"),
            (_, "3", ..) | ("delayed", "1", ..) => {
                assert!(answer["until_us"].is_u64(), "{answer:#}")
            }
            ("absent", "", ..) => assert_eq!(answer["pending"], 3, "{answer:#}"),
            _ => {}
        }
    }
}

#[tokio::test]
async fn each_reason_to_wait_is_explained_after_a_failover_too() {
    let mut cluster = cluster(3, &[]).await;
    run(&cluster, "qos set default ack_wait=1h").await;
    run(&cluster, "admin create default group").await;
    let proxies = [
        "absent",
        "paused",
        "grouped --admin group",
        "keyed --qos order_by_key=true",
        "narrow --max-in-flight 1",
        r#"delayed --filter "region = 'us'""#,
        "early",
        r#"busy --filter "region = 'us'""#,
    ];
    prepare(&cluster, &proxies).await;
    run(&cluster, "proxy create default idle").await;
    run(&cluster, "proxy suspend default paused").await;
    run(&cluster, "admin suspend default group").await;
    reject(&cluster, "delayed", "--delay 1h").await;
    let attach = |flags: &str| cluster.spawn(&words(&format!("sub default --name {flags}")));
    let _consumers = [
        "keyed --ack none",
        "narrow --ack none",
        "busy --ack none",
        "delayed --ack auto",
        "early --ack auto",
        "idle --ack auto",
    ]
    .map(attach);

    check_waits(&cluster).await;
    cluster.replace_leader().await;
    check_waits(&cluster).await;
    run(&cluster, "proxy resume default paused").await;
    explained(&cluster, ("paused", "1", "waiting", "no_consumer")).await;
}

#[tokio::test]
async fn an_id_among_many_events_is_found_in_one_page() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "proxy create default workers").await;
    let event = |n: u64| {
        let id = if n % 4000 == 7 { "again".into() } else { format!("e{n}") };
        json!({"specversion": "1.0", "source": format!("/{n}"), "type": "order", "id": id})
            .to_string()
    };
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, Vec::from_iter((1..=9000).map(event)).join("\n")).unwrap();
    run(&cluster, &format!("pub default --cloud-event --file \"{}\"", file.path().display())).await;

    let mut query = EventQuery::default();
    query.filter = Some("id = 'again'".into());
    let admin = AdminClient::new(AdminOptions::new(cluster.local.servers()));
    // On a busy machine, the index may need several requests to read all events.
    let deadline = Instant::now() + SOON;
    let page = loop {
        let page = admin.events(&Name::default_channel(), &query).await.unwrap().value;
        if query.after(&page).is_none() {
            break page;
        }
        assert!(Instant::now() < deadline, "a page ends at {}", page.next);
    };
    assert_eq!(Vec::from_iter(page.events.iter().map(|event| event.seq)), [7, 4007, 8007]);

    let answer = run(&cluster, "explain default --id again").await.remove(0);
    let summary = answer["summary"].as_str().unwrap();
    assert!(summary.ends_with("Later events with this id: 4007, 8007."), "{summary}");
    let output = cluster.run(&words("explain default --id never")).await;
    assert!(both(&output).contains("retains no event with the id"), "{}", both(&output));
}
