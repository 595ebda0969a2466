//! Starts the background tasks of a replica.

use std::sync::Arc;

use super::{Inner, Replica};
use crate::core::consensus::catch_up;
use crate::core::consensus::disk::monitor::{DiskMonitor, SpaceOptions};
use crate::core::consensus::disk::space::DiskSpace;
use crate::core::consensus::election::failure_detector::DetectorTask;
use crate::core::consensus::election::leadership::LeadershipMonitor;
use crate::core::consensus::election::tenure::NewLeader;
use crate::core::consensus::member::Leadership;
use crate::core::consensus::payload::repair::Repairer;
use crate::core::consensus::peer::dial::Dialer;
use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::consensus::snapshot::erasure::Eraser;
use crate::core::consensus::snapshot::policy::SnapshotScheduler;
use crate::support::env::WatchSender;
use crate::support::env::disk::Disk;
use crate::transport::Net;

impl<E: RaftRuntime> Replica<E> {
    /// Spawns a task that ends when the replica stops.
    pub(crate) fn run_until_stopped(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut stopped = self.0.stopped.clone();
        self.0.env.spawn(async move {
            tokio::select! { biased;
                _ = stopped.wait_for(|stopped| *stopped) => {}
                () = task => {}
            }
        });
    }

    pub(super) fn detector_task<N: Net>(&self, dialer: Dialer<N>) -> DetectorTask<N, E> {
        let Inner { raft, detector, links, env, .. } = &*self.0;
        DetectorTask::new(raft.clone(), detector.clone(), dialer, links.clone(), env.clone())
    }

    /// Builds snapshots, lets lagging followers catch up, and repairs damaged events.
    pub(super) fn spawn_maintenance<N: Net>(&self, dialer: Dialer<N>, waste_max: u64) {
        let Inner { raft, shared, env, .. } = &*self.0;
        let snapshots = SnapshotScheduler {
            raft: raft.clone(),
            shared: shared.clone(),
            waste_max,
            env: env.clone(),
        };
        let repairer =
            Repairer { raft: raft.clone(), shared: shared.clone(), dialer, env: env.clone() };
        self.run_until_stopped(snapshots.run());
        self.run_until_stopped(catch_up::run(shared.clone(), env.clone()));
        self.run_until_stopped(repairer.run());
    }

    /// Removes deleted events from the node's files, unless `within` is zero.
    pub(super) fn spawn_eraser(&self, within: std::time::Duration) {
        if !within.is_zero() {
            self.run_until_stopped(Eraser { replica: self.clone(), within }.run());
        }
    }

    pub(super) fn spawn_disk_monitor<N: Net>(
        &self,
        dialer: Dialer<N>,
        disk: Arc<dyn Disk>,
        options: SpaceOptions,
        space: WatchSender<DiskSpace>,
        write_block: WatchSender<Option<String>>,
    ) {
        let monitor = DiskMonitor {
            raft: self.0.raft.clone(),
            shared: self.0.shared.clone(),
            dialer,
            disk,
            options,
            space,
            write_block,
            preparation: self.0.preparation.clone(),
            env: self.0.env.clone(),
        };
        self.run_until_stopped(monitor.run());
        self.run_until_stopped(self.clone().end_pages_while_short(self.0.space.clone()));
    }

    pub(super) fn stop_when_log_fails(&self) {
        let replica = self.clone();
        let mut failed = self.log().has_failed();
        self.run_until_stopped(async move {
            failed.wait_for(|failed| *failed).await;
            replica.stop_now();
        });
    }

    /// The monitor runs for as long as openraft does, and the replica stops with it.
    pub(super) fn spawn_leadership_monitor(
        &self,
        publisher: WatchSender<Leadership>,
        founders_version: u16,
    ) {
        let new_leader = NewLeader {
            me: self.me(),
            raft: self.0.raft.clone(),
            links: self.0.links.clone(),
            timeouts: self.0.timeouts.clone(),
            clock: self.0.clock.clone(),
            shared: self.0.shared.clone(),
            founders_version: founders_version.min(self.protocol_version()),
            env: self.0.env.clone(),
        };
        let monitor = LeadershipMonitor {
            me: self.me(),
            new_leader,
            publisher,
            raft: self.0.raft.clone(),
            proposer: self.0.proposer.clone(),
            addresses: self.0.addresses.clone(),
            detector: self.0.detector.clone(),
            handover: self.0.handover.clone(),
            contact: self.0.contact.clone(),
            log_activity: self.0.log_activity.clone(),
            timeouts: self.0.timeouts.clone(),
            env: self.0.env.clone(),
        };
        let replica = self.clone();
        self.0.env.spawn(async move {
            monitor.run().await;
            replica.stop_now();
        });
    }
}
