//! The thresholds that the invariants use.

use std::time::Duration;

/// Thresholds of the invariants. The defaults suit real processes on a busy machine. A simulation
/// has no unplanned delays and may set the lags close to zero.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rules {
    /// After healing, a consumer with events waiting and a client attached gets one at least this
    /// often.
    pub stuck_after: Duration,
    /// What slow disks and long links add to a commit. A proxy with a shorter `timeout` can deliver
    /// nothing.
    pub commit_delay: Duration,
    /// The `start_delay` of the load's channel.
    pub start_delay: Duration,
    /// How far the nodes' clocks are from the recorder's, unless a fault makes one jump.
    pub clock_error: Duration,
    /// Each fault is wholly undone at its end, so `stuck_after` applies between faults too.
    pub heals_between_faults: bool,
    /// The longest delay between sending a delivery and its client recording it. Unread deliveries
    /// wait in buffers while leases expire and leaders change.
    pub delivery_lag: Duration,
    /// The longest delay between a change and an observer recording it.
    pub observe_lag: Duration,
    /// The longest delay between the cluster attaching a client and the client recording it.
    pub attach_lag: Duration,
    /// How long a delivery sent before an ack committed may stay unread. A later one always counts
    /// as sent after the commit.
    pub settled_grace: Duration,
    /// How long a node with damaged data may look like a follower after it was started.
    pub damage_grace: Duration,
    /// Most memory a node's process may use, in bytes.
    pub rss_bytes_max: u64,
    /// Most files and sockets a node's process may have open.
    pub descriptors_max: u64,
    /// How many more descriptors a node may have at the end than any node had at the start.
    pub descriptors_growth: u64,
    /// Most bytes of disk a node may use.
    pub disk_bytes_max: u64,
    /// The disk limit that applies within a minute after everything is settled.
    pub drained_disk_bytes_max: Option<u64>,
    /// Memory, descriptors and disk usage must not grow once the nodes are warm.
    pub resources_flat: bool,
    /// A filled disk stays below its node's free-space floor until the fault ends, but has space
    /// for settlements.
    pub filled_is_short: bool,
    /// The faults make the cluster lose committed entries, so it uses sequences and terms again.
    pub loses_commits: bool,
    /// An archiver runs from the start, and the run ends with a restore. The load has only one channel.
    pub is_archived: bool,
    /// No fault of the run is a reason for an election.
    pub leader_stays: bool,
    /// There is no election while no fault is active. Faults must not overlap.
    pub leader_stays_between_faults: bool,
    /// Longest median time without an acknowledgement for each kind of fault, in milliseconds.
    pub failover_ms_max: Option<u64>,
    /// The corresponding limit for deliveries to each consumer. All consumers must have a backlog
    /// and consume steadily.
    pub delivery_ms_max: Option<u64>,
    /// Longest time from the start of a node that was killed until it serves, in milliseconds.
    pub restart_ms_max: Option<u64>,
    /// Longest time that an admin client with all addresses waits for a status, in milliseconds.
    pub status_ms_max: Option<u64>,
    /// The first fault overloads the leader, and publishes must be fast again within this time.
    pub relieved_within: Option<Duration>,
}

impl Default for Rules {
    fn default() -> Rules {
        Rules {
            stuck_after: Duration::from_secs(3),
            commit_delay: Duration::ZERO,
            start_delay: Duration::ZERO,
            clock_error: Duration::ZERO,
            heals_between_faults: false,
            delivery_lag: Duration::from_secs(15),
            observe_lag: Duration::from_secs(2),
            attach_lag: Duration::from_secs(2),
            settled_grace: Duration::from_secs(60),
            damage_grace: Duration::from_secs(1),
            rss_bytes_max: 1 << 30,
            descriptors_max: 8192,
            descriptors_growth: 256,
            disk_bytes_max: 8 << 30,
            drained_disk_bytes_max: None,
            resources_flat: false,
            filled_is_short: false,
            loses_commits: false,
            is_archived: false,
            leader_stays: false,
            leader_stays_between_faults: false,
            failover_ms_max: None,
            delivery_ms_max: None,
            restart_ms_max: None,
            status_ms_max: None,
            relieved_within: None,
        }
    }
}

/// A duration in the unit of [`crate::history::Record::at`].
pub(super) fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
