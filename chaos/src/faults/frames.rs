//! Sends malformed, oversized and incomplete frames.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::target::Target;
use super::{FaultContext, FaultState, Inject};

/// Timeout for a node to close the connection.
const PATIENCE: Duration = Duration::from_secs(5);
/// Most bytes of one message.
const BYTES_MAX: usize = 1 << 20;
/// Between two messages to one port.
const PAUSE: Duration = Duration::from_millis(10);

/// Sends garbage to all ports of the targets until the fault ends.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Frames {
    pub whom: Target,
}

impl Inject for Frames {
    fn name(&self) -> String {
        format!("frames({})", self.whom)
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = self.whom.choose(scene).await?;
        let mut begun = scene.announce(self.name(), &targets, "");
        for id in targets {
            let node = scene.testbed.node(id)?;
            for addr in [node.client_addr, node.peer_addr, node.admin_addr, node.http_addr] {
                begun.background.spawn(send_garbage(addr, scene.rng.fork(), begun.count.clone()));
            }
        }
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        begun.background.shutdown().await;
        let ended = scene.restart_ended(&begun.targets).await?;
        let sent = begun.count.load(Ordering::Relaxed);
        Ok(format!("{sent} messages were sent; nodes {ended:?} had ended"))
    }
}

async fn send_garbage(addr: String, mut rng: fastrand::Rng, sent: Arc<AtomicU64>) {
    loop {
        if let Ok(mut stream) = TcpStream::connect(&addr).await {
            // It may be cut off at any byte, which is the point.
            let _ = stream.write_all(&garbage(&mut rng)).await;
            sent.fetch_add(1, Ordering::Relaxed);
            let mut answer = Vec::new();
            let mut bounded = stream.take(BYTES_MAX as u64);
            let _ = tokio::time::timeout(PATIENCE, bounded.read_to_end(&mut answer)).await;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// A frame of the protocol; see docs/reference/protocol.md.
fn frame(kind: u8, body: &[u8]) -> Vec<u8> {
    let checked = [&[kind, 0, 0, 0], body].concat();
    let (len, crc) = (body.len() as u32, crc32fast::hash(&checked));
    [&len.to_le_bytes()[..], &crc.to_le_bytes(), &checked].concat()
}

/// A random message that no valid peer or client would send.
fn garbage(rng: &mut fastrand::Rng) -> Vec<u8> {
    let some = |rng: &mut fastrand::Rng, max: usize| -> Vec<u8> {
        let len = rng.usize(..max);
        std::iter::repeat_with(|| rng.u8(..)).take(len).collect()
    };
    match rng.u8(..6) {
        // Random bytes, few or many.
        0 => some(rng, 64),
        1 => some(rng, BYTES_MAX),
        // A length that is huge, in either byte order, and little behind it.
        2 => [&rng.u32(1 << 24..).to_le_bytes()[..], &some(rng, 4096)].concat(),
        3 => [&rng.u32(1 << 24..).to_be_bytes()[..], &some(rng, 4096)].concat(),
        // A well-formed frame of any kind with a random body.
        4 => frame(rng.u8(..), &some(rng, 4096)),
        // Another protocol.
        _ => b"GET / HTTP/1.1\r\nHost: somewhere\r\n\r\n".repeat(rng.usize(1..100)),
    }
}
