//! One node of the build under test, started and asked only through the released command line and HTTP.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

/// A deadline, not an expectation.
pub const SOON: Duration = Duration::from_secs(60);

/// A running node; killed when dropped.
pub struct Node {
    /// Its client address.
    pub addr: String,
    /// Its HTTP address.
    pub http: String,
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
    let output = tokio::time::timeout(SOON, command.args(["--output", "jsonl"]).output()).await;
    let output = output.unwrap_or_else(|_| panic!("{command:?} does not end")).unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?} failed:\n{stdout}{stderr}");
    stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

impl Node {
    /// Starts a node and waits until it is ready. The ports that `flags` does not name are free ones on loopback.
    pub async fn start(data_dir: &Path, flags: &[&str]) -> Node {
        let mut command = aqueduct();
        command.args(["node", "--log", "error", "--data-dir"]).arg(data_dir).args(flags);
        let ports = ["--listen", "--peer", "--admin", "--http"];
        for flag in ports.into_iter().filter(|flag| !flags.contains(flag)) {
            command.args([flag, "127.0.0.1:0"]);
        }
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let line = tokio::time::timeout(SOON, lines.next_line()).await.unwrap().unwrap();
        let ready: Value = serde_json::from_str(&line.expect("the node has ended")).unwrap();
        assert_eq!(ready["event"], "ready", "{ready}");
        let address = |key: &str| ready[key].as_str().unwrap().to_string();
        Node { addr: address("client_addr"), http: address("http_addr"), _process: process }
    }

    /// Sends a request of Amazon SQS that must succeed, and returns its answer.
    pub async fn sqs(&self, action: &str, json: &str) -> Value {
        let headers =
            format!("Content-Type: application/x-amz-json-1.0\r\nX-Amz-Target: AmazonSQS.{action}");
        serde_json::from_str(&self.request("POST /", &headers, json).await).unwrap()
    }

    /// Sends a transaction that must succeed, and returns its answer.
    pub async fn transact(&self, json: &str) -> Value {
        self.call("POST /v1/transactions", json).await
    }

    /// Calls a route such as `GET /v1/channels`, which must succeed, and returns its answer.
    pub async fn call(&self, route: &str, json: &str) -> Value {
        let answer = self.request(route, "Content-Type: application/json", json).await;
        serde_json::from_str(&answer).unwrap()
    }

    /// Like [`Node::call`], with other headers, and with the answer as text.
    pub async fn request(&self, route: &str, headers: &str, json: &str) -> String {
        let request = format!(
            "{route} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}\r\n\
             Content-Length: {}\r\n\r\n{json}",
            json.len()
        );
        let mut stream = TcpStream::connect(&self.http).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        tokio::time::timeout(SOON, stream.read_to_string(&mut answer)).await.unwrap().unwrap();
        assert!(answer.starts_with("HTTP/1.1 200"), "{request}: {answer}");
        answer.split_once("\r\n\r\n").unwrap().1.to_string()
    }
}
