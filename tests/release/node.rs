//! One node of the build under test, started and asked only through the released command line.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

/// A deadline, not an expectation.
pub const SOON: Duration = Duration::from_secs(60);

/// A running node; killed when dropped.
pub struct Node {
    /// Its client address.
    pub addr: String,
    _process: Child,
}

/// The program under test.
pub fn aqueduct() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_aqueduct"));
    command.stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Runs a command that must succeed, and returns its JSON lines.
pub async fn json_lines(command: &mut Command) -> Vec<Value> {
    let output = command.args(["--output", "jsonl"]).output().await.unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?} failed:\n{stdout}{stderr}");
    stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

impl Node {
    /// Starts a node on free loopback ports and waits until it is ready.
    pub async fn start(data_dir: &Path, flags: &[&str]) -> Node {
        let mut command = aqueduct();
        command.args(["node", "--log", "error", "--data-dir"]).arg(data_dir).args(flags);
        for flag in ["--listen", "--peer", "--admin", "--http"] {
            command.args([flag, "127.0.0.1:0"]);
        }
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let line = tokio::time::timeout(SOON, lines.next_line()).await.unwrap().unwrap();
        let ready: Value = serde_json::from_str(&line.expect("the node has ended")).unwrap();
        assert_eq!(ready["event"], "ready", "{ready}");
        Node { addr: ready["client_addr"].as_str().unwrap().into(), _process: process }
    }
}
