//! One key's events, and expected versions.

use std::fs;

use futures::future::join_all;
use serde_json::{Value, json};

use crate::access::connections::Admin;
use crate::filters::steps::{fails, ledger, order, publish, run, until};
use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, SOON, both, secured_cluster};
use crate::webhooks::receiver::{Receiver, Reply, status};

/// The first two have the same CRC-32.
const KEYS: [&str; 3] = ["plumless", "buckeroo", "a/b ü"];
const COUNT: u64 = 2700;

fn http(cluster: &Cluster) -> Http {
    Http::new(cluster.local.nodes[0].ready.http_addr.clone()).token(CLIENT_TOKEN)
}

/// A history of two sealed pages and some more events, whose keys take turns.
async fn sealed_history(nodes: usize) -> Cluster {
    let cluster = secured_cluster(nodes, "event_records_max = 1000\n").await;
    run(&cluster, "qos set default retention=forever").await;
    let event = |n: u64| json!({"partitionkey": KEYS[n as usize % 3], "data": {"n": n}});
    publish(&cluster, "default", (0..COUNT).map(event)).await;
    until(&cluster, "channel show default", json!({"records": {"on_disk": 2048}})).await;
    cluster
}

async fn listed(cluster: &Cluster, key: &str) -> Vec<u64> {
    order(&run(cluster, &format!("keys get default \"{key}\"")).await)
}

fn every_third(first: u64) -> Vec<u64> {
    (first..=COUNT).step_by(3).collect()
}

#[tokio::test]
async fn an_existing_history_is_indexed_and_each_key_has_only_its_own_events() {
    let cluster = sealed_history(1).await;
    fails(&cluster, "keys get default plumless", 3, "index_keys=true").await;
    run(&cluster, "qos set default index_keys=true").await;
    for (first, key) in (1..).zip(KEYS) {
        assert_eq!(listed(&cluster, key).await, every_third(first), "{key}");
    }
    assert_eq!(listed(&cluster, "none").await, [0; 0]);
    assert_eq!(order(&run(&cluster, "keys get default plumless --from 5 --max 2").await), [7, 10]);
    let page = http(&cluster).get("/v1/channels/default/keys/a%2Fb%20%C3%BC?max=2").await.json(200);
    assert_eq!(
        (order(page["events"].as_array().unwrap()), &page["version"]),
        (vec![3, 6], &json!(COUNT))
    );
}

#[tokio::test]
async fn an_index_that_is_deleted_or_damaged_is_built_again() {
    let mut cluster = secured_cluster(1, "").await;
    let dir = cluster.local.nodes[0].data_dir.join("keys");
    run(&cluster, "qos set default retention=forever index_keys=true").await;
    run(&cluster, "pub default first --key rare").await;
    run(&cluster, "pub default x --key common --count 300000 --quiet").await;
    run(&cluster, "pub default second --key rare").await;
    let tables =
        || Vec::from_iter(fs::read_dir(dir.join("tables")).into_iter().flatten().flatten());
    for is_deleted in [false, true] {
        cluster
            .until("the index is stored", |status| {
                status["key_index_builds"] == json!([]) && !tables().is_empty()
            })
            .await;
        cluster.local.nodes[0].kill().await.unwrap();
        if is_deleted {
            fs::remove_dir_all(&dir).unwrap();
        }
        for table in tables() {
            let mut bytes = fs::read(table.path()).unwrap();
            bytes.iter_mut().step_by(1000).for_each(|byte| *byte ^= 1);
            fs::write(table.path(), bytes).unwrap();
        }
        cluster.restart(1).await;
        assert_eq!(listed(&cluster, "rare").await, [1, 300_002]);
    }
    run(&cluster, "qos set default index_keys=false").await;
    cluster.until("the index is gone", |_| !dir.exists()).await;
}

#[tokio::test]
async fn an_index_without_disk_space_is_named_as_the_cause_and_goes_on_later() {
    let mut cluster = secured_cluster(1, "").await;
    run(&cluster, "qos set default retention=forever").await;
    run(&cluster, "pub default x --key common --count 400000 --quiet").await;
    run(&cluster, "pub default last --key rare").await;
    let settings = cluster.path("node.toml");
    let usual = fs::read_to_string(&settings).unwrap();
    fs::write(&settings, format!("free_space_floor = \"100TiB\"\n{usual}")).unwrap();
    cluster.local.nodes[0].kill().await.unwrap();
    cluster.restart(1).await;
    run(&cluster, "qos set default index_keys=true").await;
    cluster.until("the index waits", |status| status.to_string().contains("free disk space")).await;

    fails(&cluster, "keys get default rare --timeout 7", 3, "index of keys is being built").await;
    let refused = http(&cluster).get("/v1/channels/default/keys/rare").await.json(503);
    assert_eq!(refused["error"]["code"], "overloaded");
    fs::write(&settings, usual).unwrap();
    cluster.local.nodes[0].kill().await.unwrap();
    cluster.restart(1).await;
    assert_eq!(listed(&cluster, "rare").await, [400_001]);
}

#[tokio::test]
async fn one_of_the_writers_that_race_wins_also_at_a_new_leader() {
    let mut cluster = sealed_history(3).await;
    run(&cluster, "qos set default index_keys=true").await;
    let mut version = COUNT - 2;
    for seq in [COUNT + 1, COUNT + 2] {
        let expected = version.to_string();
        let words = ["pub", "default", "x", "--key", KEYS[0], "--expect", &expected];
        let outputs = join_all((0..4).map(|_| cluster.run(&words))).await;
        let mut codes = Vec::from_iter(outputs.iter().map(|output| output.status.code().unwrap()));
        codes.sort_unstable();
        assert_eq!(codes, [0, 3, 3, 3], "{:?}", Vec::from_iter(outputs.iter().map(both)));
        assert!(outputs.iter().all(|output| both(output).contains(&seq.to_string())));
        version = seq;
        cluster.replace_leader().await;
    }
    cluster.audit().await;
}

#[tokio::test]
async fn a_repeat_is_no_conflict_and_a_conflict_publishes_nothing() {
    let cluster = secured_cluster(1, "").await;
    let http = http(&cluster);
    let path = "/v1/channels/default/events?key=k&expect=0";
    assert_eq!(http.json("POST", path, json!(1)).await.json(400)["error"]["code"], "bad_request");
    run(&cluster, "qos set default index_keys=true").await;
    let refused = http.json("POST", path, json!(1)).await.json(400);
    assert!(refused["error"]["hint"].to_string().contains("retention=forever"), "{refused}");
    run(&cluster, "qos set default retention=30d").await;
    let once = http.header("Idempotency-Key", "opened");
    let first = once.json("POST", path, json!(1)).await.json(200);
    assert!(first["warnings"].to_string().contains("retention=forever"), "{first}");
    assert_eq!(once.json("POST", path, json!(1)).await.json(200)["accepted"][0]["duplicate"], true);
    let conflict = http.json("POST", path, json!(2)).await.json(409);
    assert_eq!(
        (&conflict["error"]["code"], &conflict["error"]["version"]),
        (&json!("version_conflict"), &json!(1))
    );

    let item = |key: &str, expect: u64| {
        let event = json!({"specversion": "1.0", "id": key, "source": "/", "type": "t", "partitionkey": key});
        json!({"channel": "default", "event": event, "expect": expect})
    };
    let transact = async |items: [Value; 2]| {
        http.json("POST", "/v1/transactions", json!({"publish": items})).await
    };
    assert_eq!(
        transact([item("other", 0), item("k", 0)]).await.json(409)["at"],
        json!({"publish": 1})
    );
    assert_eq!(listed(&cluster, "other").await, [0; 0]);
    transact([item("other", 0), item("k", 1)]).await.json(200);
    assert_eq!(listed(&cluster, "k").await, [1, 3]);
    run(&cluster, "qos set default retention=forever history_events=0 --yes").await;
    fails(&cluster, "pub default x --key k --expect 0", 0, "unset history_events").await;
    fails(&cluster, "pub default x --expect 0", 64, "--key").await;
}

#[tokio::test]
async fn a_repeat_is_known_by_the_history_when_its_id_is_forgotten() {
    let mut cluster = secured_cluster(3, "").await;
    run(&cluster, "qos set default retention=forever index_keys=true dedup_window=0").await;
    let open = "pub default open --key k --expect 0 --id opened";
    assert_eq!(run(&cluster, open).await[0], json!({"seq": 1, "duplicate": false}));
    run(&cluster, "pub default pay --key k --expect 1 --id paid").await;
    cluster.replace_leader().await;
    assert_eq!(run(&cluster, open).await[0], json!({"seq": 1, "duplicate": true}));
    for other in ["open --id other", "other --id opened", "open"] {
        fails(&cluster, &format!("pub default {other} --key k --expect 0"), 3, "version 2").await;
    }
    assert_eq!(listed(&cluster, "k").await, [1, 2]);
}

#[tokio::test]
async fn a_transaction_is_known_by_the_history_and_expects_each_version_once() {
    let cluster = secured_cluster(1, "").await;
    run(&cluster, "qos set default retention=forever index_keys=true dedup_window=0").await;
    run(&cluster, "channel create mails --qos dedup_window=0").await;
    let item = |channel: &str, id: &str, key: &str, expect: Option<u64>| {
        let event =
            json!({"specversion": "1.0", "id": id, "source": "/", "type": id, "partitionkey": key});
        json!({"channel": channel, "event": event, "expect": expect})
    };
    let http = http(&cluster);
    let transact =
        async |items: Value| http.json("POST", "/v1/transactions", json!({"publish": items})).await;
    let from = item("default", "from", "a", Some(0));
    let rival = item("default", "rival", "a", Some(0));
    assert_eq!(transact(json!([from, rival])).await.json(400)["at"], json!({"publish": 1}));
    let transfer =
        json!([from, item("default", "fee", "a", None), item("default", "to", "b", Some(0))]);
    for duplicate in [false, true] {
        let answer = transact(transfer.clone()).await.json(200);
        let placed = [1, 2, 3].map(|seq| json!({"seq": seq, "duplicate": duplicate}));
        assert_eq!(answer["accepted"], json!(placed));
    }
    transact(json!([from, item("default", "rival", "b", Some(0))])).await.json(409);

    let mailed = json!([item("default", "open", "c", Some(0)), item("mails", "mail", "c", None)]);
    transact(mailed.clone()).await.json(200);
    let refused = transact(mailed).await.json(400);
    assert!(refused.to_string().contains("has stored this event as 4"), "{refused}");
}

#[tokio::test]
async fn an_event_that_would_be_left_out_is_not_accepted_at_a_version() {
    let cluster = secured_cluster(1, "").await;
    run(&cluster, "qos set default retention=forever index_keys=true on_same_subject=keep_first")
        .await;
    run(&cluster, "proxy create default worker").await;
    let first = "pub default ann --key k --expect 0 --id after-0 --event-name report";
    for duplicate in [false, true] {
        assert_eq!(run(&cluster, first).await[0], json!({"seq": 1, "duplicate": duplicate}));
    }
    fails(&cluster, "pub default joe --key k --expect 0 --id after-0", 3, "has version 1").await;
    fails(&cluster, "pub default joe --key k --expect 1 --id after-0", 3, "other content").await;
    let same_subject = "pub default joe --key k --expect 1 --event-name report";
    fails(&cluster, same_subject, 3, "same subject is pending").await;
    let path = "/v1/channels/default/events?key=h&expect=0&id_header=X-Delivery";
    let hook = http(&cluster).header("X-Delivery", "7");
    hook.json("POST", path, json!(1)).await.json(200);
    assert_eq!(hook.json("POST", path, json!(1)).await.json(200)["accepted"][0]["duplicate"], true);
    hook.json("POST", path, json!(2)).await.json(409);

    // A cancellation frees the id, but the event stays in the history.
    run(&cluster, "jobs cancel default worker --id after-0").await;
    assert_eq!(run(&cluster, first).await[0], json!({"seq": 1, "duplicate": true}));
    assert_eq!(listed(&cluster, "k").await, [1]);
}

#[tokio::test]
async fn a_key_with_the_hash_of_a_long_key_is_read_and_written() {
    let cluster = secured_cluster(1, "event_records_max = 1000\n").await;
    run(&cluster, "qos set default retention=forever index_keys=true").await;
    let mut versions = vec![0];
    for _ in 0..2 {
        run(&cluster, "pub default x --key plumless --count 70000 --quiet").await;
        let append = format!("pub default x --key buckeroo --expect {}", versions.last().unwrap());
        versions.push(run(&cluster, &append).await[0]["seq"].as_u64().unwrap());
    }
    assert_eq!(listed(&cluster, "buckeroo").await, [70_001, 140_002]);
    assert_eq!(order(&run(&cluster, "keys get default plumless --from 140001").await), [140_001]);
}

#[tokio::test]
async fn a_late_repeat_does_not_bring_an_erased_event_back() {
    let cluster = secured_cluster(1, "").await;
    run(&cluster, "qos set default retention=forever index_keys=true").await;
    let first = "pub default x --key k --id a --expect 0";
    run(&cluster, first).await;
    run(&cluster, "events erase default --key k --yes").await;
    assert_eq!(run(&cluster, first).await[0], json!({"seq": 1, "duplicate": true}));
    let other = "pub default y --key k --id a --expect 0";
    fails(&cluster, other, 3, "event 1, which was accepted with other content").await;
    assert_eq!(listed(&cluster, "k").await, [0; 0]);
    run(&cluster, "pub default y --key k --id b --expect 0").await;
    assert_eq!(listed(&cluster, "k").await, [2]);
}

#[tokio::test]
async fn a_page_of_a_key_shows_that_the_history_was_trimmed_since_the_one_before() {
    let cluster = secured_cluster(1, "").await;
    run(&cluster, "qos set default retention=forever index_keys=true").await;
    run(&cluster, "pub default x --key k --count 5 --quiet").await;
    let page = async |query: &str| {
        http(&cluster).get(&format!("/v1/channels/default/keys/k?{query}")).await.json(200)
    };
    let first = page("max=1").await;
    assert_eq!([&first["history_start"], &first["next"]], [1, 2]);
    run(&cluster, "qos set default history_events=2 --yes").await;
    run(&cluster, "proxy create default reader --from new").await;
    until(&cluster, "channel show default", json!({"first_retained": 4})).await;
    let second = page("from=2").await;
    assert_eq!(second["history_start"], 4);
    assert!(second["warnings"].to_string().contains("no longer retains"), "{second}");
    fails(&cluster, "keys get default k --from 2", 1, "missing events 2 to 3").await;
    assert_eq!(order(&run(&cluster, "keys get default k --from 4").await), [4, 5]);
    assert_eq!(listed(&cluster, "k").await, [4, 5]);
}

#[tokio::test]
async fn readers_filters_audits_and_restores_pass_erased_events_of_sealed_pages() {
    let mut cluster = sealed_history(1).await;
    run(&cluster, "proxy create default waiting --from all").await;
    let erased = |answer: Vec<Value>| answer[0]["erased"].clone();
    assert_eq!(
        erased(run(&cluster, "events erase default --key plumless --dry-run").await),
        COUNT / 3
    );
    assert_eq!(erased(run(&cluster, "events erase default --key plumless").await), COUNT / 3);
    assert_eq!(erased(run(&cluster, "events erase default --key plumless").await), 0);
    let body = json!({"filter": "partitionkey = 'buckeroo'"});
    let answer =
        http(&cluster).json("POST", "/v1/channels/default/events/erase", body).await.json(200);
    assert_eq!(answer["erased"], COUNT / 3, "{answer}");
    ledger(&cluster, "default", "waiting", json!({"skipped": 2 * COUNT / 3, "pending": COUNT / 3}))
        .await;
    run(&cluster, "qos set default index_keys=true").await;
    until(&cluster, "channel show default", json!({"records": {"on_disk": 2048}})).await;
    cluster.local.nodes[0].kill().await.unwrap();
    cluster.restart(1).await;

    run(&cluster, "proxy create default late --from all").await;
    run(&cluster, "proxy create default filtered --from all --filter \"data.n >= 0\"").await;
    for line in [
        "events ls default --max 5000",
        "events ls default --max 5000 --filter \"data.n >= 0\"",
        "sub default --from all --until now",
        "sub default --from all --until now --filter \"data.n >= 0\"",
        "sub default --name waiting --until now",
        "sub default --name late --until now",
        "sub default --name filtered --until now",
    ] {
        assert_eq!(order(&run(&cluster, line).await), every_third(3), "{line}");
    }
    for proxy in ["late", "filtered"] {
        ledger(&cluster, "default", proxy, json!({"acked": COUNT / 3, "pending": 0})).await;
    }
    assert_eq!(listed(&cluster, KEYS[0]).await, [0; 0]);
    run(&cluster, "pub default x --key plumless --expect 0").await;
    cluster.audit().await;
    let [backup, dir] = ["backup", "restored"].map(|name| cluster.path(name).display().to_string());
    run(&cluster, &format!("backup {backup}")).await;
    run(&cluster, &format!("restore {backup} --data-dir {dir}")).await;
}

#[tokio::test]
async fn browsing_passes_more_erased_pages_than_stay_in_memory() {
    let cluster = secured_cluster(1, "event_records_max = 0\n").await;
    run(&cluster, "qos set default retention=forever index_keys=true").await;
    run(&cluster, "pub default x --key gone --count 10240 --quiet").await;
    run(&cluster, "pub default x --key kept").await;
    run(&cluster, "events erase default --key gone").await;
    until(&cluster, "channel show default", json!({"records": {"on_disk": 10_240}})).await;
    assert_eq!(order(&run(&cluster, "events ls default --max 1").await), [10_241]);
    run(&cluster, "pub default x --key gone --expect 0").await;
}

#[tokio::test]
async fn an_erasure_reaches_a_dead_letter_that_is_replayed_meanwhile() {
    let cluster = secured_cluster(1, "").await;
    run(&cluster, "proxy create default worker").await;
    run(&cluster, "pub default x --key gone").await;
    run(&cluster, "jobs give-up default worker 1").await;
    run(&cluster, "dead replay default --all").await;
    // The erasure has begun before the replay, and goes on with its search of the channel.
    let cursor = json!({"channel": 1, "from": 1, "end": 2, "searches": 0, "previous_end": 0});
    let request = json!({"channel": "default", "erasure": {"key": "gone"}, "dry_run": false, "cursor": cursor});
    let admin = Admin::open(&cluster.local.servers()[0], CLIENT_TOKEN).await.unwrap();
    let answer = admin.call("EraseEvents", &request).await.unwrap();
    assert_eq!(answer["erased"], 2, "{answer}");
}

#[tokio::test]
async fn an_erasure_deletes_what_a_webhook_has_answered() {
    let cluster = secured_cluster(1, "webhook_allow = [\"127.0.0.1\"]\n").await;
    let receiver = Receiver::start(|_, _| Reply { body: "no customer c-17", ..status(500) }).await;
    run(
        &cluster,
        &format!("proxy create default hook --webhook {} --qos redelivery_delay=1h", receiver.url),
    )
    .await;
    run(&cluster, "pub default x --key c-17").await;
    let is_quoted =
        async || both(&cluster.run(&["proxy", "show", "default", "hook"]).await).contains("c-17");
    let quoted = async { while !is_quoted().await {} };
    tokio::time::timeout(SOON, quoted).await.unwrap();
    run(&cluster, "events erase default --key c-17").await;
    assert!(!is_quoted().await);
}

#[tokio::test]
async fn the_right_to_read_suffices_for_a_key_and_an_export_can_be_applied() {
    let cluster = secured_cluster(1, "").await;
    run(&cluster, "qos set default retention=forever index_keys=true").await;
    run(&cluster, "pub default first --key -5").await;
    let reader = cluster.add_user("screen", &["--read", "default"]).await;
    let listed = cluster.run_as(&reader, &["keys", "get", "default", "-5"]).await;
    assert!(listed.status.success() && both(&listed).contains("first"), "{}", both(&listed));
    let file = cluster.path("definitions.toml");
    let exported = cluster.run(&["export"]).await;
    assert!(both(&exported).contains("retention = \"forever\""), "{}", both(&exported));
    fs::write(&file, exported.stdout).unwrap();
    run(&cluster, &format!("apply {} --dry-run", file.display())).await;
}
