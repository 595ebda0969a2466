//! Replication over narrow links.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::transport::{Listener, MemNet, MemStream, Net};

use super::super::Timing;
use super::rig::{Rig, Supplier, check_payloads};

/// A link in front of each node, with one queue for all connections to that node.
#[derive(Default)]
pub struct NarrowLinks {
    /// The rate for connections that are made from now on; 0: no limit.
    pub bytes_per_s: AtomicU32,
    /// When the queue for each address will be empty.
    free_at: Mutex<BTreeMap<String, Instant>>,
    /// The longest time that any bytes spent in a queue.
    longest_wait: Mutex<Duration>,
}

impl NarrowLinks {
    /// Returns a stream whose writes reach `onward` through the link to `addr`.
    pub async fn carry(self: Arc<Self>, addr: &str, onward: MemStream) -> io::Result<MemStream> {
        let bytes_per_s = self.bytes_per_s.load(Ordering::Relaxed);
        if bytes_per_s == 0 {
            return Ok(onward);
        }
        let net = MemNet::new("link");
        let mut listener = net.listen("link:1").await?;
        let dialled = net.dial("link:1").await?;
        let (mut from_caller, mut to_caller) = tokio::io::split(listener.accept().await?.0);
        let (mut from_node, mut to_node) = tokio::io::split(onward);
        let (queue, mut queued) = mpsc::unbounded_channel();
        let addr = addr.to_string();
        tokio::spawn(async move {
            let mut packet = [0; 1500];
            while let Ok(len @ 1..) = from_caller.read(&mut packet).await {
                let at = self.enqueue(&addr, Duration::from_secs(len as u64) / bytes_per_s);
                let _ = queue.send((at, packet[..len].to_vec()));
            }
        });
        tokio::spawn(async move {
            while let Some((at, packet)) = queued.recv().await {
                tokio::time::sleep_until(at).await;
                to_node.write_all(&packet).await?;
            }
            to_node.shutdown().await
        });
        tokio::spawn(async move {
            let _ = tokio::io::copy(&mut from_node, &mut to_caller).await;
            to_caller.shutdown().await
        });
        Ok(dialled)
    }

    /// Returns the arrival time of a packet that occupies the link for `takes`.
    fn enqueue(&self, addr: &str, takes: Duration) -> Instant {
        let (now, mut free_at) = (Instant::now(), self.free_at.lock());
        let free_at = free_at.entry(addr.to_string()).or_insert(now);
        *free_at = now.max(*free_at) + takes;
        let mut longest = self.longest_wait.lock();
        *longest = longest.max(*free_at - now);
        *free_at
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entry_that_takes_seconds_leaves_room_for_heartbeats() {
    // No election disturbs a busy machine: the test looks at the cause of one, the queue.
    let timing = Timing { election_min_ms: 60_000, election_max_ms: 90_000, ..Timing::default() };
    let mut rig = Rig::with_timing(1, 64 << 20, timing).await;
    rig.links.bytes_per_s.store(400_000, Ordering::Relaxed);
    rig.join(2).await;
    rig.join(3).await;
    let leader = rig.leader().await;
    let mut supplier = Supplier::open(&leader).await;
    supplier.wait_for_all(&leader).await;
    supplier.send(&leader, 1, 900_000).await.unwrap();
    rig.agree().await;
    for node in rig.nodes.values() {
        assert_eq!(check_payloads(node, supplier.channel).await, 1);
    }
    let lease = Duration::from_millis(Timing::default().election_max_ms);
    let waited = *rig.links.longest_wait.lock();
    assert!(waited < lease, "a heartbeat would have waited for {waited:?}");
    rig.stop().await;
}
