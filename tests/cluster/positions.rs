//! Where `sub` starts and ends.

use crate::support::{Cluster, both, cluster, seqs};

async fn run(cluster: &Cluster, line: &str) -> Vec<serde_json::Value> {
    cluster.lines(&line.split(' ').collect::<Vec<_>>()).await
}

#[tokio::test]
async fn sub_reads_from_a_position_until_another() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "channel create c").await;
    assert!(run(&cluster, "sub c --from all --until now").await.is_empty());
    for kind in ["a", "a", "a", "b"] {
        run(&cluster, &format!("pub c body --type {kind}")).await;
    }
    for (flags, expected) in [
        ("--from last:2 --until now", vec![3, 4]),
        ("--from -1h --until 2", vec![1, 2]),
        ("--from all --until -1h", vec![]),
        ("--until now", vec![]),
        ("--from all --until now --type a", vec![1, 2, 3]),
        ("--from all --until now --filter type='c'", vec![]),
        // The second run gets what the first has left beyond its end.
        ("--name d --from all --until 2", vec![1, 2]),
        ("--name d --until now", vec![3, 4]),
        ("--name d --until now", vec![]),
        ("--name e --from last:3 --until now --type a --ack none", vec![2, 3]),
    ] {
        let lines = run(&cluster, &format!("sub c {flags}")).await;
        assert_eq!(Vec::from_iter(seqs(&lines)), expected, "{flags}");
    }
}

#[tokio::test]
async fn sub_reaches_its_end_behind_more_urgent_events_than_fit_in_flight() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "channel create c").await;
    let proxies = [
        ("plain", ""),
        ("narrow", " --max-in-flight 1 --max-deliveries 1"),
        ("fair", " --qos fair_by_key=true"),
        ("ordered", " --qos order_by_key=true"),
    ];
    for (name, flags) in proxies {
        run(&cluster, &format!("proxy create c {name}{flags}")).await;
    }
    run(&cluster, "pub c early --key k --count 2 --quiet").await;
    run(&cluster, "pub c sooner --key k --priority 1").await;
    run(&cluster, "pub c urgent --key k --priority 5 --count 40000 --quiet").await;
    for (name, _) in proxies {
        let lines = run(&cluster, &format!("sub c --name {name} --until 3")).await;
        assert_eq!(Vec::from_iter(seqs(&lines)), [1, 2, 3], "{name}");
        let next = run(&cluster, &format!("pull c --name {name} --batch 1 --wait 20")).await;
        assert_eq!(Vec::from_iter(seqs(&next)), [4], "{name}");
    }
    let has_rest = |proxy: &serde_json::Value| proxy["acked"] == 4 && proxy["pending"] == 39_999;
    let shown = run(&cluster, "channel show c").await;
    assert!(shown[0]["proxies"].as_array().unwrap().iter().all(has_rest), "{shown:?}");
}

#[tokio::test]
async fn commands_say_what_a_position_or_a_retention_means() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "channel create c --retention 7d").await;
    run(&cluster, "pub c body").await;
    for (line, code, text) in [
        ("sub c --from 2 --until 1", 0, "--from is later than --until"),
        ("sub c --until now", 0, "add --from all"),
        ("sub c --from all --until 1798772400 --max 1", 0, "write time:1798772400000"),
        ("channel create x retention=7d", 64, "write --retention 7d"),
        ("channel create x --retention 3600", 64, "write the unit"),
        ("qos set c retention=7", 64, "write the unit"),
        ("qos set c retention=86400", 64, "write the unit"),
        ("qos validate c retention=86400", 64, "write the unit"),
        ("channel show c", 0, "history      every event for 7d\n"),
        ("qos set c history_events=500", 0, "history_events"),
        ("channel show c", 0, "history      500 events, and nothing older than 7d\n"),
    ] {
        let output = cluster.run(&line.split(' ').collect::<Vec<_>>()).await;
        let said = both(&output);
        assert!(output.status.code() == Some(code) && said.contains(text), "{line}: {said}");
    }
}

#[tokio::test]
async fn a_closed_stderr_does_not_change_the_exit_code() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = crate::support::command("127.0.0.1:1", &["sub", "c", "--from", "oldest"]);
    assert_eq!(command.stderr(writer).status().await.unwrap().code(), Some(64));
}
