//! What has become of the datagrams: received = published + dropped + waiting.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::support::log::warn;

/// The log has at most one warning in this time for each reason.
const WARN_EVERY: Duration = Duration::from_secs(10);

/// Why a datagram was not published.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DropReason {
    /// Its sender is not in `udp_allow`.
    Sender,
    /// The queue had no room.
    QueueFull,
    /// Its event is larger than `event_bytes_max` or the channel.
    TooLarge,
    /// The cluster refused it: for example, the channel is missing.
    Refused,
    /// Its lane ended before the answer. It may have been published.
    Unanswered,
    /// The node was out of service, or stopped before the cluster answered.
    OutOfService,
}

impl DropReason {
    /// Every reason.
    pub const ALL: [DropReason; 6] = [
        DropReason::Sender,
        DropReason::QueueFull,
        DropReason::TooLarge,
        DropReason::Refused,
        DropReason::Unanswered,
        DropReason::OutOfService,
    ];

    /// The name in metrics and logs.
    pub fn as_str(self) -> &'static str {
        match self {
            DropReason::Sender => "sender",
            DropReason::QueueFull => "queue_full",
            DropReason::TooLarge => "too_large",
            DropReason::Refused => "refused",
            DropReason::Unanswered => "unanswered",
            DropReason::OutOfService => "out_of_service",
        }
    }
}

/// The counts of a node's datagram listener.
#[derive(Debug, Default)]
pub struct Counts {
    received: AtomicU64,
    published: AtomicU64,
    dropped: [AtomicU64; DropReason::ALL.len()],
    warned: Mutex<[Option<Instant>; DropReason::ALL.len()]>,
    /// The inode of the socket; 0 until one is bound.
    pub(super) inode: AtomicU64,
}

impl Counts {
    /// The datagrams that were read from the socket.
    pub fn received(&self) -> u64 {
        self.received.load(Relaxed)
    }

    /// The datagrams that the cluster has accepted.
    pub fn published(&self) -> u64 {
        self.published.load(Relaxed)
    }

    /// The datagrams that were dropped for this reason.
    pub fn dropped(&self, reason: DropReason) -> u64 {
        self.dropped[reason as usize].load(Relaxed)
    }

    /// The datagrams that are queued, or wait for the cluster's answer.
    pub fn waiting(&self) -> u64 {
        let dropped: u64 = DropReason::ALL.map(|reason| self.dropped(reason)).iter().sum();
        let done = self.published() + dropped;
        self.received().saturating_sub(done)
    }

    /// The datagrams that the kernel has dropped because the socket's buffer was full. They are not
    /// among those received. `None` without Linux's `/proc`.
    pub fn dropped_by_kernel(&self) -> Option<u64> {
        let inode = self.inode.load(Relaxed);
        let tables = ["/proc/self/net/udp", "/proc/self/net/udp6"];
        tables.iter().find_map(|path| drops_in(&std::fs::read_to_string(path).ok()?, inode))
    }

    pub(super) fn add_received(&self) {
        self.received.fetch_add(1, Relaxed);
    }

    pub(super) fn add_published(&self) {
        self.published.fetch_add(1, Relaxed);
    }

    pub(super) fn add_dropped(&self, reason: DropReason, count: u64) {
        self.dropped[reason as usize].fetch_add(count, Relaxed);
    }

    /// Counts one dropped datagram, and logs `why` unless the reason was logged recently.
    pub(super) fn drop_one(&self, reason: DropReason, why: &dyn std::fmt::Display) {
        self.add_dropped(reason, 1);
        let warned = &mut self.warned.lock()[reason as usize];
        if warned.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            *warned = Some(Instant::now());
            let total = self.dropped(reason);
            warn!(reason = reason.as_str(), total, "a datagram was dropped: {why}");
        }
    }
}

/// The column `drops` of the socket with this inode, in a table like `/proc/net/udp`.
fn drops_in(table: &str, inode: u64) -> Option<u64> {
    table.lines().find_map(|line| {
        let mut fields = line.split_whitespace();
        (fields.nth(9)?.parse() == Ok(inode)).then(|| fields.nth(2)?.parse().ok())?
    })
}
