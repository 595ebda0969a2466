//! Asks nodes for `/readyz`, as an orchestrator does: at their IP address, and in plain HTTP.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::network::Host;
use super::testbed::{READY_WITHIN, Testbed};

const ANSWER_WITHIN: Duration = Duration::from_secs(2);
const ASK_EVERY: Duration = Duration::from_millis(50);

impl Testbed {
    /// Waits until the nodes at these hosts all pass in one round of probes.
    pub async fn until_ready(&self, hosts: &[Host]) -> Result<()> {
        let deadline = Instant::now() + READY_WITHIN;
        'round: loop {
            for node in self.nodes().iter().filter(|node| hosts.contains(&node.host)) {
                let Err(why) = probe(&node.http_addr).await else { continue };
                if !node.state.is_running() || Instant::now() > deadline {
                    let (host, state) = (node.host.0, &node.state);
                    bail!("/readyz fails at host {host}, whose process {state}: {why:#}");
                }
                tokio::time::sleep(ASK_EVERY).await;
                continue 'round;
            }
            return Ok(());
        }
    }
}

/// The error has the node's reason.
pub(super) async fn probe(addr: &str) -> Result<()> {
    tokio::time::timeout(ANSWER_WITHIN, ask(addr)).await.context("no answer")?
}

async fn ask(addr: &str) -> Result<()> {
    let (mut stream, mut answer) = (TcpStream::connect(addr).await?, String::new());
    stream.write_all(b"GET /readyz HTTP/1.0\r\n\r\n").await?;
    stream.read_to_string(&mut answer).await?;
    ensure!(answer.split(' ').nth(1) == Some("200"), "{}", answer.lines().last().unwrap_or(""));
    Ok(())
}
