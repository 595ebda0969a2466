//! Runs `aqueduct agent`, and asks about hosts.

use std::process::Stdio;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use crate::support::{Cluster, SOON};

/// A running agent; killed when dropped.
pub struct Agent {
    pub child: Child,
    pub client_addr: String,
    pub agent_check_addr: String,
}

/// The words of `agent` on free ports.
pub const AGENT: [&str; 5] = ["agent", "--listen", "127.0.0.1:0", "--agent-check", "127.0.0.1:0"];

impl Agent {
    /// Starts a command that begins with [`AGENT`], with more flags, and waits for its ready line.
    pub async fn start(mut command: Command, flags: &str) -> Agent {
        command.args(flags.split(' ')).args(["--log", "error"]);
        let mut child = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let line = tokio::time::timeout(SOON, lines.next_line()).await.expect("a line in time");
        let ready: Value = serde_json::from_str(&line.unwrap().expect("a ready line")).unwrap();
        assert_eq!((&ready["event"], &ready["pid"]), (&"ready".into(), &child.id().into()));
        let addr = |key: &str| ready[key].as_str().unwrap().to_string();
        Agent {
            child,
            client_addr: addr("client_addr"),
            agent_check_addr: addr("agent_check_addr"),
        }
    }

    /// Makes an agent check that sends `request`, and returns the answer.
    pub async fn ask(&self, request: &str) -> String {
        let mut socket = TcpStream::connect(&self.agent_check_addr).await.unwrap();
        socket.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        socket.read_to_string(&mut answer).await.unwrap();
        answer
    }

    /// Sends SIGTERM, and returns the exit code.
    pub async fn terminate(&mut self) -> Option<i32> {
        let pid = Pid::from_raw(self.child.id().unwrap() as i32).unwrap();
        kill_process(pid, Signal::TERM).unwrap();
        self.child.wait().await.unwrap().code()
    }
}

/// The entry of a host in `hosts ls`; null if there is none.
pub async fn host(cluster: &Cluster, name: &str) -> Value {
    let listed = cluster.lines(&["hosts", "ls"]).await.remove(0);
    let mut hosts = listed["hosts"].as_array().expect("a list").iter();
    hosts.find(|host| host["name"] == name).cloned().unwrap_or_default()
}

/// Waits until what `look` returns is `wanted`, and returns it.
pub async fn until<T: std::fmt::Debug>(
    what: &str,
    look: impl AsyncFn() -> T,
    wanted: impl Fn(&T) -> bool,
) -> T {
    let deadline = Instant::now() + SOON;
    loop {
        let found = look().await;
        if wanted(&found) {
            return found;
        }
        assert!(Instant::now() < deadline, "not within {SOON:?}: {what}; last {found:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
