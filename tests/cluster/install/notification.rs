//! What nodes and agents tell systemd, heard on a socket of the test's own.

use std::ffi::OsString;
use std::path::Path;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::{TcpListener, UnixDatagram};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::support::{CLUSTER_TOKEN, SOON, binary};

const ANY_PORT: &str = "127.0.0.1:0";
const STOPPING: &str = "STOPPING=1\nSTATUS=stopping\n";

/// A process with a notification socket of its own.
struct Service {
    process: Child,
    socket: UnixDatagram,
    _dir: tempfile::TempDir,
}

impl Service {
    fn start(command: &mut Command) -> Service {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        Service { process: spawn(command, path.into()), socket, _dir: dir }
    }

    async fn message(&self) -> String {
        receive(&self.socket).await
    }

    /// Waits for a `READY` whose status begins like this.
    async fn ready(&self, status: &str) {
        let message = self.message().await;
        assert!(message.starts_with(&format!("READY=1\nSTATUS={status}")), "{message}");
    }

    /// Like [`Service::ready`] for a new node, which on a busy machine is `joining` first.
    async fn joined(&self, status: &str) {
        while !self.message().await.starts_with(&format!("READY=1\nSTATUS={status}")) {}
    }

    async fn stop(mut self) {
        let pid = Pid::from_raw(self.process.id().unwrap() as i32).unwrap();
        kill_process(pid, Signal::TERM).unwrap();
        assert_eq!(self.message().await, STOPPING);
        assert!(timeout(SOON, self.process.wait()).await.unwrap().unwrap().success());
    }
}

fn spawn(command: &mut Command, socket: OsString) -> Child {
    command.env("NOTIFY_SOCKET", socket).stdout(Stdio::piped()).stderr(Stdio::null());
    command.kill_on_drop(true).spawn().unwrap()
}

async fn receive(socket: &UnixDatagram) -> String {
    let mut buffer = [0; 4096];
    let length = timeout(SOON, socket.recv(&mut buffer)).await.expect("a message").unwrap();
    String::from_utf8(buffer[..length].to_vec()).unwrap()
}

async fn first_line(process: &mut Child) -> Value {
    let mut lines = BufReader::new(process.stdout.as_mut().unwrap()).lines();
    let line = timeout(SOON, lines.next_line()).await.expect("a line").unwrap();
    serde_json::from_str(&line.unwrap()).unwrap()
}

fn node(dir: &Path, flags: &[&str]) -> Command {
    let mut command = Command::new(binary());
    command.arg("node").arg("--data-dir").arg(dir).args(flags).env("AQUEDUCT_BALLAST", "0");
    for flag in ["--listen", "--peer", "--admin", "--http"] {
        command.args([flag, ANY_PORT]);
    }
    command
}

#[tokio::test]
async fn a_member_is_ready_without_a_majority_and_in_quarantine() {
    let dir = tempfile::tempdir().unwrap();
    let (one, two) = (dir.path().join("1"), dir.path().join("2"));
    let member = |dir: &Path, flags: &[&str], token: &str| {
        let file = dir.with_extension("token");
        std::fs::write(&file, token).unwrap();
        Service::start(node(dir, flags).arg("--cluster-token-file").arg(file))
    };
    let mut first = member(&one, &["--bootstrap"], CLUSTER_TOKEN);
    first.joined("node 1 of cluster ").await;
    let line = first_line(&mut first.process).await;
    let join = ["--join", line["peer_addr"].as_str().unwrap()];

    // A node that is refused never reports readiness, so its start fails.
    let mut refused = member(&dir.path().join("3"), &join, "the-token-of-another-cluster");
    assert!(!timeout(SOON, refused.process.wait()).await.unwrap().unwrap().success());
    assert!(refused.socket.try_recv(&mut [0; 64]).is_err());

    let second = member(&two, &join, CLUSTER_TOKEN);
    second.joined("node 2 of cluster ").await;
    second.stop().await;
    first.stop().await;

    let alone = Service::start(&mut node(&one, &[]));
    alone.ready("node 1 of cluster ").await;
    alone.stop().await;

    for slot in ["vote.a", "vote.b"] {
        std::fs::remove_file(one.join(slot)).unwrap();
    }
    let damaged = Service::start(&mut node(&one, &[]));
    damaged.ready("quarantined: ").await;
    damaged.stop().await;
}

#[tokio::test]
async fn a_joining_node_and_an_agent_are_ready_although_no_member_answers() {
    let dir = tempfile::tempdir().unwrap();
    let silent = TcpListener::bind(ANY_PORT).await.unwrap();
    let addr = silent.local_addr().unwrap().to_string();
    let joining = Service::start(&mut node(dir.path(), &["--join", &addr]));
    let flags = ["agent", "--name", "web1", "--listen", ANY_PORT, "--servers", &addr];
    let agent = Service::start(Command::new(binary()).args(flags));
    agent.ready("listening on 127.0.0.1:").await;
    joining.ready("joining").await;
    tokio::join!(agent.stop(), joining.stop());
}

#[tokio::test]
#[cfg(target_os = "linux")]
async fn the_socket_may_be_abstract_or_missing() {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net;

    let dir = tempfile::tempdir().unwrap();
    let name = dir.path().to_str().unwrap();
    let addr = net::SocketAddr::from_abstract_name(name).unwrap();
    let socket = net::UnixDatagram::bind_addr(&addr).unwrap();
    socket.set_nonblocking(true).unwrap();
    let socket = UnixDatagram::from_std(socket).unwrap();
    let _heard =
        spawn(&mut node(&dir.path().join("1"), &["--bootstrap"]), format!("@{name}").into());
    let missing = dir.path().join("missing").into();
    let mut unheard = spawn(&mut node(&dir.path().join("2"), &["--bootstrap"]), missing);
    assert!(receive(&socket).await.starts_with("READY=1\n"));
    let line = first_line(&mut unheard).await;
    let servers = line["client_addr"].as_str().unwrap();
    super::stdout(&mut crate::support::command(servers, &["status"])).await;
}
