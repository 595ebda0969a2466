//! Consumers that are slow, blocked or interrupted, `--exec` and `--raw`, starts, and identifiers that
//! must not be reused.

use std::process::Stdio;

use aqueduct::client::{Client, DeliveryToken, Options, SubscribeOptions, Verdict};
use aqueduct::types::{Code, Name, Start};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Child;

use crate::support::{Cluster, SOON, both, cluster, json_lines, seqs};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

async fn ask(cluster: &Cluster, line: &str) -> Vec<Value> {
    cluster.lines(&words(line)).await
}

/// Runs the command with one more word, which may have spaces; it must succeed. Returns its stdout.
async fn text(cluster: &Cluster, line: &str, last: &str) -> String {
    let output = cluster.run(&[words(line), vec![last]].concat()).await;
    assert!(output.status.success(), "{line}: {}", both(&output));
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// Acknowledged, dead-lettered and pending events of a proxy of the default channel.
async fn ledger(cluster: &Cluster, name: &str) -> [u64; 3] {
    let channel = ask(cluster, "channel show default").await.remove(0);
    let mut proxies = channel["proxies"].as_array().expect("proxies").iter();
    let proxy = proxies.find(|proxy| proxy["name"] == name).expect("the proxy");
    ["acked", "dead_lettered", "pending"].map(|key| proxy[key].as_u64().expect("a count"))
}

/// Returns when a lease of one second, begun now, has ended twice.
async fn outlast_leases(cluster: &Cluster) {
    ask(
        cluster,
        "sub default --name clock --from all --ack-wait 1 --max-in-flight 1 --qos redelivery_delay=0 --ack none --max 3",
    )
    .await;
}

/// Starts the command with a pipe for its stdout, and returns when it has written the first line.
async fn started(cluster: &Cluster, words: &[&str]) -> Child {
    let mut command = cluster.command(words);
    command.stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
    let mut child = command.spawn().expect("start");
    let mut stdout = BufReader::with_capacity(1, child.stdout.as_mut().expect("piped"));
    let first = tokio::time::timeout(SOON, stdout.read_line(&mut String::new())).await;
    assert!(first.expect("a line in time").expect("read") > 0, "{words:?} printed nothing");
    child
}

/// Repeats the signal, because a command of `--exec` may run on after the first.
async fn stop(mut child: Child, signal: Signal) -> Option<i32> {
    let pid = child.id().and_then(|pid| Pid::from_raw(pid as i32)).expect("it runs");
    let mut ticks = tokio::time::interval(std::time::Duration::from_millis(200));
    let ended = async {
        loop {
            tokio::select! { biased;
                status = child.wait() => break status,
                _ = ticks.tick() => kill_process(pid, signal).expect("send the signal"),
            }
        }
    };
    tokio::time::timeout(SOON, ended).await.expect("it ends in time").expect("wait").code()
}

async fn client(cluster: &Cluster) -> Client {
    Client::connect(Options::new(cluster.local.servers())).await.expect("connect")
}

#[tokio::test]
async fn a_blocked_consumer_keeps_its_leases_and_gives_them_back_at_a_signal() {
    let cluster = cluster(1, &[]).await;
    ask(&cluster, "pub default --count 60 --size 4000").await;
    let runs = [
        ("sub", "sub default --ack auto -o jsonl", Signal::TERM, 0),
        ("pull", "pull default --batch 60 -o jsonl", Signal::INT, 1),
        ("exec", "sub default --exec echo;sleep\t600", Signal::HUP, 0),
        ("batch", "pull default --batch 60 --exec echo;sleep\t600", Signal::TERM, 1),
    ];
    let mut children = Vec::new();
    for (name, line, ..) in runs {
        let line = format!("{line} --name {name} --from all --ack-wait 1 --max-deliveries 1");
        children.push(started(&cluster, &words(&line)).await);
    }
    outlast_leases(&cluster).await;
    for (child, (name, _, signal, code)) in children.into_iter().zip(runs) {
        assert_eq!(stop(child, signal).await, Some(code), "{name}");
        let [acked, dead, pending] = ledger(&cluster, name).await;
        assert!(dead == 0 && pending > 0, "{name}: {dead} dead letters, {pending} pending");
        let rest = ask(&cluster, &format!("pull default --name {name} --batch 60 --wait 5")).await;
        assert_eq!(seqs(&rest), (acked + 1..=60).collect(), "{name}");
    }
}

#[tokio::test]
async fn a_consumer_under_nohup_outlasts_a_hangup() {
    let cluster = cluster(1, &[]).await;
    ask(&cluster, "pub default --count 1").await;
    let plain = cluster.command(&words("sub default --from all --max 2 -o jsonl"));
    let plain = plain.as_std();
    let mut command = tokio::process::Command::new("nohup");
    command.arg(plain.get_program()).args(plain.get_args()).stdin(Stdio::null());
    command.envs(plain.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let mut child = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("start");
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    let mut next = async || {
        tokio::time::timeout(SOON, lines.next_line()).await.expect("a line in time").expect("read")
    };
    assert!(next().await.is_some());
    let pid = child.id().and_then(|pid| Pid::from_raw(pid as i32)).expect("it runs");
    kill_process(pid, Signal::HUP).expect("send the signal");
    ask(&cluster, "pub default --count 1").await;
    assert!(next().await.is_some(), "the signal has stopped it");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn events_that_could_not_be_written_cost_no_attempt() {
    let cluster = cluster(1, &[]).await;
    ask(&cluster, "proxy create default w --max-deliveries 1").await;
    ask(&cluster, "pub default --count 20").await;
    for line in ["sub", "sub --ack manual", "pull --batch 20"] {
        let full = std::fs::File::options().write(true).open("/dev/full").expect("open");
        let mut command = cluster.command(&words(&format!("{line} default --name w")));
        let status = command.stdout(full).stderr(Stdio::null()).status().await.expect("run");
        assert_eq!(status.code(), Some(1), "{line}");
    }
    assert_eq!(ask(&cluster, "pull default --name w --batch 20 --wait 5").await.len(), 20);
}

#[tokio::test]
async fn the_library_renews_waiting_and_guarded_events() {
    let cluster = cluster(1, &[]).await;
    ask(&cluster, "proxy create default w --ack-wait-ms 1000 --max-deliveries 1").await;
    ask(&cluster, "pub default --count 3").await;
    let options = SubscribeOptions::durable(Name::new("w").expect("a name"));
    let client = client(&cluster).await;
    let mut subscriber = client.subscribe(Name::default_channel(), options).await.expect("attach");
    let first = subscriber.next().await.expect("an event");
    let _guard = subscriber.keep_leased(&[first.seq]);
    subscriber.for_each(|_| false).await.expect("the second is put back");
    outlast_leases(&cluster).await;
    assert_eq!(ledger(&cluster, "w").await, [0, 0, 3]);
}

#[tokio::test]
async fn exec_settles_by_exit_status_and_raw_prints_bodies() {
    let cluster = cluster(1, &[]).await;
    text(&cluster, "pub default good --field order-id=7 --type", "$(exit 9)'").await;
    ask(&cluster, "pub default bad").await;
    let script = r#"b=$(cat); echo "$EVENT_SEQ.$EVENT_DELIVERY $b $EVENT_TYPE$EVENT_FIELD_ORDER_ID"; [ $b = good ]"#;
    let sub = "sub default --name w --from all --max-deliveries 2 --max 3 --exec";
    assert_eq!(text(&cluster, sub, script).await, "1.1 good $(exit 9)'7\n2.1 bad \n2.2 bad \n");
    cluster.until("one is dead", |s| s["channels"][0]["proxies"][0]["dead_lettered"] == 1).await;
    assert_eq!(ledger(&cluster, "w").await, [1, 1, 0]);

    assert_eq!(text(&cluster, "sub default --from all --max 2", "--raw").await, "good\nbad\n");
    assert_eq!(text(&cluster, "pull default --name first", "--raw").await, "good");

    // More than a pipe holds, for a command that does not read it.
    ask(&cluster, "pub default --count 1 --size 500000").await;
    text(&cluster, "pull default --name w --wait 5 --exec", "true").await;
    assert_eq!(ledger(&cluster, "w").await, [2, 1, 0]);

    for line in [
        "sub default --exec true --ack none",
        "sub default --ack manual",
        "pull default",
        "pull default --name w --raw --ack manual",
        "pull default --name w --exec true --cloud-events",
    ] {
        assert_eq!(cluster.run(&words(line)).await.status.code(), Some(64), "{line}");
    }
}

#[tokio::test]
async fn tokens_of_sub_outlive_it_and_letters_have_all_attempts() {
    let cluster = cluster(1, &[]).await;
    ask(&cluster, "proxy create default w --qos redelivery_delay=0").await;
    ask(&cluster, "pub default poison").await;
    for (failures, limit) in [(3, 1), (2, 3)] {
        ask(&cluster, "qos set default --proxy w max_deliveries=0").await;
        for _ in 0..failures {
            let event = ask(&cluster, "sub default --name w --ack manual --max 1").await.remove(0);
            text(&cluster, "nack default w", event["token"].as_str().expect("a token")).await;
        }
        ask(&cluster, &format!("qos set default --proxy w max_deliveries={limit}")).await;
        ask(&cluster, "sub default --name w --ack nack --idle-exit 0.3").await;
        let letter = ask(&cluster, "sub default.dead --from all --max 1").await.remove(0);
        assert_eq!(letter["dead_letter"]["attempts"], 3, "{failures} failures, then {limit}");
        ask(&cluster, "dead replay default --all").await;
    }
}

#[tokio::test]
async fn control_characters_of_events_and_reasons_are_escaped() {
    let cluster = cluster(1, &[]).await;
    let nasty = "\u{1b}[31m\u{9b}x";
    cluster.lines(&["pub", "default", "one\ntwo\u{1b}\n", "--event-name", nasty]).await;
    let event = ask(&cluster, "pull default --name w --ack manual").await.remove(0);
    let token = event["token"].as_str().expect("a token");
    text(&cluster, &format!("nack default w {token} --give-up"), nasty).await;
    for (line, last, shows) in [
        ("sub default.dead --from all --max", "1", r"one\ntwo\u{1b}\n"),
        ("dead ls", "default", r"\u{1b}[31m\u{9b}x"),
        ("dead show default", "1", "one\ntwo"),
    ] {
        let shown = text(&cluster, line, last).await;
        assert!(shown.contains(shows) && !shown.contains(['\u{1b}', '\u{9b}']), "{shown:?}");
    }
}

#[tokio::test]
async fn a_start_beyond_the_end_is_refused_or_waited_for() {
    let cluster = cluster(1, &[]).await;
    ask(&cluster, "pub default --count 3").await;
    for command in ["sub default --idle-exit 1", "pull default --name w", "proxy create default w"]
    {
        for (start, says) in [("seq:5", "next event is 4"), ("time:+1h", "in the future")] {
            let output = cluster.run(&words(&format!("{command} --from {start}"))).await;
            assert_eq!(output.status.code(), Some(3), "{command} {start}: {}", both(&output));
            assert!(both(&output).contains(says), "{}", both(&output));
        }
    }
    ask(&cluster, "proxy create default w --from seq:4").await;
    ask(&cluster, "pull default --name w --from seq:99 --wait 0").await;

    let now_ms = || std::time::UNIX_EPOCH.elapsed().expect("after 1970").as_millis() as u64;
    let (client, soon) = (client(&cluster).await, now_ms() + 1000);
    let options = SubscribeOptions::default().from(Start::Time(soon));
    client.subscribe(Name::default_channel(), options).await.expect("it waits");
    assert!(now_ms() + 100 >= soon, "it attached before its start");
}

#[tokio::test]
async fn tokens_and_sources_are_not_reused_by_a_restore_or_a_new_channel() {
    let mut cluster = cluster(1, &[]).await;
    ask(&cluster, "proxy create default w").await;
    ask(&cluster, "pub default dead").await;
    let event = ask(&cluster, "pull default --name w --ack manual").await.remove(0);
    text(&cluster, "nack default w --give-up torn", event["token"].as_str().expect("token")).await;
    let backup = cluster.local.dir.join("backup").display().to_string();
    text(&cluster, "backup", &backup).await;

    let (mut tokens, mut sources) =
        (Vec::<DeliveryToken>::new(), std::collections::BTreeSet::new());
    for round in 0..3 {
        if round > 0 {
            let dir = cluster.local.dir.join(format!("restored{round}"));
            cluster.lines(&["restore", &backup, "--data-dir", &dir.display().to_string()]).await;
            let node = &mut cluster.local.nodes[0];
            node.kill().await.expect("kill");
            node.data_dir = dir;
            node.restart().await.expect("start on the restored directory");
        }
        ask(&cluster, "pub default new").await;
        let client = client(&cluster).await;
        for token in &tokens {
            let output = cluster.run(&["ack", "default", "w", &token.to_string()]).await;
            assert_eq!(output.status.code(), Some(3), "{}", both(&output));
            for token in [*token, DeliveryToken { lease: None, ..*token }] {
                let refused = client.settle_token(token, Verdict::Ack).await.expect_err("stale");
                assert_eq!(refused.code, Code::UnknownProxy);
            }
        }
        let event = ask(&cluster, "pull default --name w --ack manual --wait 5").await.remove(0);
        tokens.push(event["token"].as_str().expect("a token").parse().expect("it parses"));
        client.settle_token(tokens[round], Verdict::Ack).await.expect("it is of this cluster");
        assert_eq!(ask(&cluster, "dead replay default 1").await[0]["replayed"], 1);
        assert_eq!(ledger(&cluster, "w").await, [1, 1, 1], "the letter still belongs to its proxy");

        for _ in 0..2 {
            ask(&cluster, "channel create c").await;
            ask(&cluster, "pub c x").await;
            let plain = ask(&cluster, "sub c --from all --max 1 --cloud-events").await.remove(0);
            let pulled = cluster.run(&words("pull c --name p --cloud-events")).await;
            assert_eq!(json_lines(&pulled), std::slice::from_ref(&plain));
            assert!(sources.insert(plain["source"].to_string()), "{plain}");
            ask(&cluster, "channel rm c").await;
        }
    }
    cluster.audit().await;
}
