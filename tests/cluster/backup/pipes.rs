//! Backups through stdout, stdin and named pipes.

use std::process::{Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};

use crate::real_clients::tools;
use crate::support::{Cluster, SOON, binary, both, cluster, json_lines, nothing_lost};

/// A node whose backup has several pieces, and does not fit into a pipe. Also its acknowledgements.
async fn loaded() -> (Cluster, Vec<Value>) {
    let cluster = cluster(1, &[]).await;
    cluster.consumer("default", "all").await;
    let acks = cluster.lines(&["pub", "default", "--count", "40", "--size", "60000"]).await;
    (cluster, acks)
}

/// Runs a script in the cluster's directory, with the program as `$AQ`.
async fn bash(cluster: &Cluster, script: &str) -> Output {
    let mut command = Command::new("bash");
    command.args(["-o", "pipefail", "-c", script]).current_dir(cluster.path(""));
    command.env("AQ", binary()).env("AQUEDUCT_SERVERS", cluster.servers());
    let running = command.stdin(Stdio::null()).kill_on_drop(true).output();
    tokio::time::timeout(SOON, running).await.expect("it ends").expect("run bash")
}

/// Starts `backup -`, and reads only its first bytes.
async fn stalled_backup(cluster: &Cluster) -> Child {
    let mut command = cluster.command(&["backup", "-", "-o", "json", "--timeout", "3"]);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().expect("start");
    let stdout = child.stdout.as_mut().expect("a pipe");
    stdout.read_exact(&mut [0; 10_000]).await.expect("the backup begins");
    child
}

/// Waits for the failure of a backup without reading its stdout, and returns its stderr.
async fn failure(mut child: Child) -> String {
    let status = tokio::time::timeout(SOON, child.wait()).await.expect("it ends").expect("wait");
    let output = child.wait_with_output().await.expect("read");
    assert!(!status.success() && !String::from_utf8_lossy(&output.stdout).contains("\"error\""));
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[tokio::test]
async fn a_backup_passes_through_every_kind_of_pipe() {
    let (mut cluster, acks) = loaded().await;
    let restore = "$AQ restore -o jsonl --data-dir new";
    for script in [
        format!("$AQ backup - -o json | {restore} -"),
        format!("$AQ backup /dev/stdout | {restore} /dev/stdin"),
        format!("$AQ backup /dev/stdout >saved && {restore} - <saved"),
        format!("$AQ backup /dev/fd/3 3>saved >&2 && {restore} saved"),
        format!("$AQ backup - | gzip >saved.gz && {restore} saved.gz"),
        format!("$AQ backup - | gzip | {restore} -"),
        format!("{restore} <($AQ backup -)"),
        format!("exec 3>&1; $AQ backup >({restore} - >&3) >&2"),
        format!("mkfifo pipe; $AQ backup pipe >&2 & {restore} pipe && wait $!"),
    ] {
        let output = bash(&cluster, &format!("rm -rf new; {script}")).await;
        assert!(output.status.success(), "{script}: {}", both(&output));
        let restored = json_lines(&output).remove(0);
        assert_eq!(restored["channels"][0]["pending"], 40, "{script}");
        assert_eq!(restored["users"], json!([]));
        let report = String::from_utf8_lossy(&output.stderr);
        assert!(report.contains(&cluster.local.nodes[0].ready.cluster_id), "{script}: {report}");
    }
    assert!(!cluster.path("-").exists());
    cluster.local.nodes[0].kill().await.expect("kill");
    cluster.local.nodes[0].data_dir = cluster.path("new");
    cluster.local.nodes[0].restart().await.expect("start on the restored directory");
    nothing_lost(&acks, &cluster.drain("default", "all", "2").await);
}

#[tokio::test]
async fn a_restore_names_the_users_whose_tokens_work_again() {
    let cluster = crate::support::secured_cluster(1, "").await;
    for name in ["shop", "billing"] {
        cluster.add_user(name, &["--publish", "default"]).await;
    }
    let path = |name| cluster.path(name).display().to_string();
    cluster.lines(&["backup", &path("saved")]).await;
    let restored = cluster.lines(&["restore", &path("saved"), "--data-dir", &path("a")]).await;
    assert_eq!(restored[0]["users"], json!(["billing", "shop"]));
    let text = both(&cluster.run(&["restore", &path("saved"), "--data-dir", &path("b")]).await);
    assert!(text.contains("users     billing, shop\n") && text.contains("work again"), "{text}");
}

#[tokio::test]
async fn a_broken_stream_fails_clearly_and_leaves_nothing() {
    let (mut cluster, _) = loaded().await;
    assert!(bash(&cluster, "$AQ backup saved").await.status.success());
    let restore = "$AQ restore - --data-dir new";
    let mut cases = vec![
        (format!("{restore} </dev/null"), "0 bytes are too few"),
        (format!("head -c 30 saved | {restore}"), "cut short"),
        (format!("head -c 2000000 saved | {restore}"), "cut short"),
        (format!("head -c $(($(wc -c <saved) - 1)) saved | {restore}"), "cut short"),
        (format!("gzip <saved >z; head -c $(($(wc -c <z) - 1)) z | {restore}"), "cut short"),
        (format!("cat saved saved | {restore}"), "more bytes follow"),
    ];
    // More of them than a node allows at a time: each must release its snapshot.
    let closed = ("$AQ backup - -o json | head -c 9 >/dev/null".to_owned(), "reader has closed it");
    cases.extend(vec![closed; aqueduct::unstable::types::limits::BACKUPS_MAX + 1]);
    if tools::script().is_some() {
        let in_terminal = |line| format!("script -qec \"{line}\" /dev/null");
        cases.push((in_terminal("$AQ backup -"), "stdout is a terminal"));
        cases.push((in_terminal(restore), "stdin is a terminal"));
    }
    for (script, message) in cases {
        let output = bash(&cluster, &script).await;
        assert!(!output.status.success(), "{script}");
        assert!(both(&output).contains(message), "{script}: {}", both(&output));
        assert!(!cluster.path("new").exists(), "{script}");
    }

    let stalled = stalled_backup(&cluster).await;
    let pid = Pid::from_raw(stalled.id().expect("it runs") as i32).expect("a process id");
    kill_process(pid, Signal::TERM).expect("send a signal");
    assert!(failure(stalled).await.contains("interrupted"));
    // A backup that waits for its reader keeps asking the node, and so notices that it is gone.
    let stalled = stalled_backup(&cluster).await;
    cluster.local.nodes[0].kill().await.expect("kill");
    assert!(failure(stalled).await.contains("unreachable"));
}
