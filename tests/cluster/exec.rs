//! `sub --exec` ends its command at a cancellation and at a timeout, and lets it finish at a stop.

use std::process::{Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::time::timeout;

use crate::support::{Cluster, SOON, both, cluster};

/// The output is complete only when no child of a command holds the pipes open.
async fn run_to_end(cluster: &Cluster, words: &[&str]) -> Output {
    timeout(SOON, cluster.run(words)).await.expect("all processes end in time")
}

#[tokio::test]
async fn a_timeout_kills_a_child_that_ignores_sigterm_and_fails_the_attempt() {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["proxy", "create", "default", "w", "--qos", "max_deliveries=1"]).await;
    cluster.lines(&["pub", "default", "job"]).await;
    let script = "trap 'exit 0' TERM; (trap '' TERM; sleep 100) & wait";
    let sub = ["sub", "default", "--name", "w", "--max", "1", "--job-timeout", "500ms"];
    let output = run_to_end(&cluster, &[&sub[..], &["--exec", script]].concat()).await;
    assert!(output.status.success(), "{}", both(&output));
    cluster.until("it is dead", |s| s["channels"][0]["proxies"][0]["dead_lettered"] == 1).await;
    let dead = cluster.lines(&["dead", "ls", "default"]).await;
    assert!(dead[0].to_string().contains("timed out after 500ms"), "{dead:?}");
}

#[tokio::test]
async fn a_stop_lets_the_running_job_finish_and_begins_no_other() {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["proxy", "create", "default", "w"]).await;
    cluster.lines(&["pub", "default", "job", "--count", "2"]).await;
    let go_on = cluster.path("go-on");
    let script = format!("echo begun >&2; until [ -e '{}' ]; do sleep 0.05; done", go_on.display());
    let mut command = cluster.command(&["sub", "default", "--name", "w", "--exec", &script]);
    let mut sub = command.stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut said = BufReader::new(sub.stderr.take().unwrap()).lines();
    let mut until_it_says = async |word: &str| {
        while !timeout(SOON, said.next_line()).await.unwrap().unwrap().unwrap().contains(word) {}
    };
    until_it_says("begun").await;
    kill_process(Pid::from_raw(sub.id().unwrap() as i32).unwrap(), Signal::TERM).unwrap();
    until_it_says("has 25 s to end").await;
    std::fs::write(&go_on, "").unwrap();
    assert!(timeout(SOON, sub.wait()).await.unwrap().unwrap().success());
    let proxy = cluster.lines(&["proxy", "show", "default", "w"]).await.remove(0);
    assert_eq!([&proxy["acked"], &proxy["pending"]], [1, 1]);
}

#[tokio::test]
async fn a_thawed_worker_starts_no_job_that_another_has_taken() {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["proxy", "create", "default", "w", "--qos", "ack_wait=2s"]).await;
    cluster.lines(&["pub", "default", "job", "--count", "2"]).await;
    let go_on = cluster.path("go-on");
    let script = format!("echo begun >&2; until [ -e '{}' ]; do sleep 0.05; done", go_on.display());
    let words = ["sub", "default", "--name", "w", "--prefetch", "2", "--max", "2"];
    let mut command = cluster.command(&words);
    command.args(["--exec", &script]).stderr(Stdio::piped()).kill_on_drop(true);
    let mut sub = command.spawn().unwrap();
    let pid = Pid::from_raw(sub.id().unwrap() as i32).unwrap();
    let mut said = BufReader::new(sub.stderr.take().unwrap()).lines();
    let mut next_line = async || timeout(SOON, said.next_line()).await.unwrap().unwrap().unwrap();
    while next_line().await != "begun" {}
    kill_process(pid, Signal::STOP).unwrap();
    assert_eq!(cluster.lines(&["sub", "default", "--name", "w", "--max", "2"]).await.len(), 2);
    std::fs::write(&go_on, "").unwrap();
    kill_process(pid, Signal::CONT).unwrap();
    loop {
        let line = next_line().await;
        assert_ne!(line, "begun");
        if line.contains("event 2 was cancelled or lost its lease") {
            break;
        }
    }
    // That job has not counted towards --max.
    cluster.lines(&["pub", "default", "job"]).await;
    while next_line().await != "begun" {}
    timeout(SOON, sub.wait()).await.unwrap().unwrap();
}

#[tokio::test]
async fn limits_that_cannot_apply_are_refused() {
    let cluster = cluster(1, &[]).await;
    for (flags, named) in
        [("--job-timeout 5m", "--exec"), ("--exec true --job-timeout 0", "--job-timeout 0")]
    {
        let words: Vec<&str> = ["sub", "default"].into_iter().chain(flags.split(' ')).collect();
        let output = run_to_end(&cluster, &words).await;
        assert!(!output.status.success() && both(&output).contains(named), "{}", both(&output));
    }
}

#[tokio::test]
async fn a_cancellation_ends_the_command_after_a_kill_and_a_hang_of_the_leader() {
    let mut cluster = cluster(3, &[]).await;
    cluster.lines(&["proxy", "create", "default", "w"]).await;
    cluster.lines(&["pub", "default", "job", "--count", "2"]).await;
    let script = r#"echo "$EVENT_SEQ"; sleep 300"#;
    let words = ["sub", "default", "--name", "w", "--max", "2", "--exec", script];
    let mut command = cluster.command(&words);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut sub = command.spawn().unwrap();
    let mut started = BufReader::new(sub.stdout.take().unwrap()).lines();

    let first = timeout(SOON, started.next_line()).await.unwrap().unwrap();
    assert_eq!(first.as_deref(), Some("1"));
    cluster.replace_leader().await;
    cluster.lines(&["jobs", "cancel", "default", "w", "1"]).await;

    let second = timeout(SOON, started.next_line()).await.unwrap().unwrap();
    assert_eq!(second.as_deref(), Some("2"));
    let hung = cluster.leader().await;
    cluster.local.node(hung).unwrap().signal(Signal::STOP).unwrap();
    cluster.until("another leads", |s| s["leader"] != hung && s["leader"].is_u64()).await;
    cluster.lines(&["jobs", "cancel", "default", "w", "2"]).await;

    let output = timeout(SOON, sub.wait_with_output()).await.unwrap().unwrap();
    cluster.local.node(hung).unwrap().signal(Signal::CONT).unwrap();
    let said = both(&output);
    assert!(output.status.success() && !said.contains("the command failed"), "{said}");
    for seq in [1, 2] {
        assert!(said.contains(&format!("event {seq} was cancelled")), "{said}");
    }
}

#[tokio::test]
async fn a_job_keeps_its_lease_when_its_worker_gives_up_on_a_leader_that_then_goes_on() {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["proxy", "create", "default", "w", "--qos", "max_deliveries=1"]).await;
    cluster.lines(&["pub", "default", "job"]).await;
    let go_on = cluster.path("go-on");
    let script = format!("echo begun >&2; until [ -e '{}' ]; do sleep 0.05; done", go_on.display());
    let mut command = cluster.command(&["sub", "default", "--name", "w", "--exec", &script]);
    let mut sub = command.stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut said = BufReader::new(sub.stderr.take().unwrap()).lines();
    let mut until_it_says = async |word: &str| {
        while !timeout(SOON, said.next_line()).await.unwrap().unwrap().unwrap().contains(word) {}
    };
    until_it_says("begun").await;
    cluster.local.nodes[0].signal(Signal::STOP).unwrap();
    until_it_says("connection lost").await;
    cluster.local.nodes[0].signal(Signal::CONT).unwrap();
    until_it_says("connected again").await;
    std::fs::write(&go_on, "").unwrap();
    let status =
        cluster.until("it has ended", |s| s["channels"][0]["proxies"][0]["pending"] == 0).await;
    let proxy = &status["channels"][0]["proxies"][0];
    assert_eq!([&proxy["acked"], &proxy["dead_lettered"]], [1, 0]);
}
