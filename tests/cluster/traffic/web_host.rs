//! A host for the tests: a small web server, and an agent that reads a made-up `/proc`, since the
//! processors of the real one are the same for all hosts.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::agent::process::{AGENT, Agent};
use crate::support::Cluster;

pub struct WebHost {
    pub addr: String,
    /// The processor load, in percent.
    pub cpu: Arc<AtomicU64>,
    /// Whether `/health` succeeds. Other paths are always answered with the host's name.
    pub is_healthy: Arc<AtomicBool>,
    pub agent: Agent,
    flags: String,
    _tasks: JoinSet<()>,
}

impl WebHost {
    pub async fn start(cluster: &Cluster, name: &'static str) -> WebHost {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let (cpu, is_healthy) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(true)));
        let (dir, mut tasks) = (cluster.path(name), JoinSet::new());
        std::fs::create_dir(&dir).unwrap();
        std::fs::write(dir.join("stat"), "cpu  0 0 0 0 0 0 0 0\n").unwrap();
        // `/proc` has no blocks, so a full disk on the test machine lowers no weight.
        let flags = format!(
            "--name {name} --pool web --service {addr} --check http://{addr}/health \
             --disk /proc --proc-dir {}",
            dir.display()
        );
        tasks.spawn(count_ticks(dir, cpu.clone()));
        let health = is_healthy.clone();
        tasks.spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(answer(socket, name, health.load(Relaxed)));
            }
        });
        let agent = Agent::start(cluster.command(&AGENT), &flags).await;
        WebHost { addr, cpu, is_healthy, agent, flags, _tasks: tasks }
    }

    pub async fn restart_agent(&mut self, cluster: &Cluster) {
        self.agent = Agent::start(cluster.command(&AGENT), &self.flags).await;
    }

    /// Replaces the agent by one with this token.
    pub async fn use_token(&mut self, cluster: &Cluster, token: &str) {
        self.agent.terminate().await;
        self.agent = Agent::start(cluster.command_as(token, &AGENT), &self.flags).await;
    }
}

async fn count_ticks(dir: PathBuf, cpu: Arc<AtomicU64>) {
    let (mut busy, mut all) = (0, 0);
    let mut ticks = tokio::time::interval(Duration::from_millis(100));
    loop {
        ticks.tick().await;
        (busy, all) = (busy + cpu.load(Relaxed), all + 100);
        let stat = format!("cpu  {busy} 0 0 {} 0 0 0 0\n", all - busy);
        std::fs::write(dir.join("next"), stat).unwrap();
        std::fs::rename(dir.join("next"), dir.join("stat")).unwrap();
    }
}

async fn answer(mut socket: TcpStream, name: &str, is_healthy: bool) {
    let (mut lines, mut status) = (BufReader::new(&mut socket).lines(), "200 OK");
    while let Some(line) = lines.next_line().await.ok().flatten().filter(|line| !line.is_empty()) {
        if line.starts_with("GET /health ") && !is_healthy {
            status = "503 Service Unavailable";
        }
    }
    let head = format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}", name.len());
    let _ = socket.write_all(format!("{head}\r\n\r\n{name}").as_bytes()).await;
}
