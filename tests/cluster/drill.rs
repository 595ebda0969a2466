//! `drill`: it passes on a sound cluster, fails on a loss, and always heals and cleans up.

use std::process::{Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::agent::process::until;
use crate::support::{Cluster, binary, both, cluster, json_lines, tls_cluster};

/// A command that sends a signal to the node of the drill's variables.
fn signal(cluster: &Cluster, name: &str) -> String {
    let arm = |node: &aqueduct::unstable::cli::local::LocalNode| {
        let ready = &node.ready;
        format!("'{} 127.0.0.1 {}') kill -{name} {};;", ready.node_id, ready.client_addr, ready.pid)
    };
    let arms: String = cluster.local.nodes.iter().map(arm).collect();
    format!("case \"$DRILL_NODE_ID $DRILL_NODE_HOST $DRILL_NODE_ADDR\" in {arms} esac")
}

/// Checks the exit code and that no channel is left, and returns the report.
async fn ended(cluster: &Cluster, output: Output, code: i32) -> Value {
    assert_eq!(output.status.code(), Some(code), "{}", both(&output));
    let channels = cluster.lines(&["channel", "ls"]).await.remove(0);
    assert!(!channels.to_string().contains("drill-"), "{channels}");
    json_lines(&output).remove(0)
}

async fn drill(cluster: &Cluster, flags: &[&str], code: i32) -> Value {
    ended(cluster, cluster.run(&[&["drill", "-o", "jsonl"], flags].concat()).await, code).await
}

#[tokio::test]
async fn a_drill_passes_handovers_and_hangs_under_tls() {
    let cluster = tls_cluster(3, "").await;
    let (stop, resume) = (signal(&cluster, "STOP"), signal(&cluster, "CONT"));
    for flags in [&[][..], &["--fault", &stop, "--heal", &resume]] {
        let report = drill(&cluster, &[&["--rounds", "2"], flags].concat(), 0).await;
        assert_eq!((&report["lost"], &report["audit_equal"]), (&json!(0), &json!(true)));
        let rounds = report["rounds"].as_array().unwrap();
        assert_eq!(rounds.len(), 2);
        assert!(
            rounds
                .iter()
                .all(|round| round["gap_ms"].as_u64() > Some(0)
                    && round["successor"] != round["node"])
        );
    }
}

#[tokio::test]
async fn a_drill_fails_when_acknowledged_events_are_lost() {
    let cluster = cluster(3, &[]).await;
    let aqueduct = format!("'{}' --servers {}", binary().display(), cluster.servers());
    // The consumer's events are dropped while it gets none.
    let lose = format!(
        "channel=$({aqueduct} channel ls | grep -o 'drill-[0-9a-f]*' | head -1)
        {aqueduct} proxy suspend $channel billing
        until {aqueduct} proxy purge $channel billing -o jsonl | grep -q '\"skipped\":[1-9]'; do :; done
        {aqueduct} proxy resume $channel billing && {aqueduct} cluster transfer"
    );
    let report = drill(&cluster, &["--rounds", "1", "--wait", "15", "--fault", &lose], 1).await;
    assert!(report["lost"].as_u64() > Some(0), "{report}");
}

#[tokio::test]
async fn a_fault_without_effect_is_no_pass_and_no_round_begins_without_a_spare_node() {
    let mut cluster = cluster(3, &[]).await;
    let healed = cluster.path("healed");
    let heal = format!("touch '{}'", healed.display());
    let report =
        drill(&cluster, &["--wait", "5", "--fault", "exec tail -f /dev/null", "--heal", &heal], 2)
            .await;
    assert!(healed.exists() && report["rounds"][0]["successor"].is_null(), "{report}");

    let report = drill(&cluster, &["--wait", "10", "--fault", &signal(&cluster, "KILL")], 2).await;
    assert!(report["problem"].as_str().unwrap().contains("not healthy again"), "{report}");
    assert_eq!(drill(&cluster, &[], 3).await["error"]["code"], "no_spare_node");
    assert_eq!(
        cluster.local.nodes.iter_mut().filter_map(|node| node.running().then_some(())).count(),
        2
    );
}

#[tokio::test]
async fn an_interrupted_drill_heals_the_node_and_removes_its_channel() {
    let cluster = cluster(3, &[]).await;
    let stopped = cluster.path("stopped");
    let fault = format!("{}; touch '{}'", signal(&cluster, "STOP"), stopped.display());
    let words = ["drill", "-o", "jsonl", "--fault", &fault, "--heal", &signal(&cluster, "CONT")];
    let mut command = cluster.command(&words);
    let child = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    until("the leader is stopped", async || stopped.exists(), |exists| *exists).await;
    kill_process(Pid::from_raw(child.id().unwrap() as i32).unwrap(), Signal::INT).unwrap();
    let report = ended(&cluster, child.wait_with_output().await.unwrap(), 2).await;
    assert_eq!(report["problem"], "the drill was interrupted");
    cluster.audit().await;
}

#[tokio::test]
async fn a_round_waits_for_a_follower_that_hangs_for_a_while() {
    let cluster = cluster(3, &[]).await;
    let status = cluster.lines(&["status"]).await.remove(0);
    let leader = status["leader"].as_u64().unwrap();
    let follower = cluster.local.nodes.iter().find(|node| node.ready.node_id != leader).unwrap();
    let follower = Pid::from_raw(follower.ready.pid as i32).unwrap();
    let mut command = cluster.command(&["drill", "-o", "jsonl", "--rounds", "1"]);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().unwrap();
    let mut progress = BufReader::new(child.stderr.take().unwrap()).lines();
    while !progress.next_line().await.unwrap().unwrap().starts_with("publishing") {}
    kill_process(follower, Signal::STOP).unwrap();
    let next = progress.next_line().await.unwrap();
    kill_process(follower, Signal::CONT).unwrap();
    let report = ended(&cluster, child.wait_with_output().await.unwrap(), 0).await;
    assert_eq!(next.as_deref(), Some("waiting until the cluster can spare a node"));
    assert_eq!((&report["lost"], report["rounds"].as_array().unwrap().len()), (&json!(0), 1));
}
