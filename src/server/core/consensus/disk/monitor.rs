//! Monitors free space on this node's disk and, on the leader, on the disks of all voters.
//!
//! Every node measures its own disk, classifies it ([`super::space`]) and creates its ballast file
//! when space allows. The leader also polls the voters. It blocks publishes if no majority has
//! enough space, and hands leadership over if only its own disk is short.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use openraft::LogIdOptionExt;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;

use crate::core::storage::{Ballast, StorageError};
use crate::support::env::WatchSender;
use crate::support::env::disk::Disk;
use crate::support::log::{debug, info, warn};
use crate::support::planted::{Bug, planted};
use crate::transport::Net;

use crate::types::limits;

use super::space::{
    ClusterSpace, DiskSpace, HandoverAttempts, SpaceNeeds, VoterSpace, shortage, successor,
};
use crate::core::consensus::election::membership::TRANSFER_MAX;
use crate::core::consensus::election::preparation::Preparation;
use crate::core::consensus::member::Member;
use crate::core::consensus::peer::dial::Dialer;
use crate::core::consensus::peer::link::Link;
use crate::core::consensus::peer::rpc::{Request, Response};
use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::consensus::raft::instance::Raft;
use crate::core::consensus::shared_state::SharedState;

/// Interval between checks of the local disk, and between polls of the voters.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// Longest wait for a voter's answer.
const ASK_MAX: Duration = Duration::from_millis(400);
/// How long a voter's report stays valid.
const REPORT_AGE_MAX: Duration = Duration::from_secs(3);
/// A voter that lags by more entries is not chosen as successor: it would take over too slowly.
const LAG_MAX: u64 = 256;

/// How much disk space a node keeps free.
#[derive(Debug, Clone, Copy)]
pub struct SpaceOptions {
    /// Minimum free bytes, whatever the log holds.
    pub floor: u64,
    /// Size of the ballast file in bytes; 0 disables it.
    pub ballast: u64,
    /// Bytes reserved for the log's own writes.
    pub reserve: u64,
}

/// The task that monitors free space.
pub(crate) struct DiskMonitor<N, E: RaftRuntime> {
    pub raft: Raft<E>,
    pub shared: Arc<SharedState>,
    pub dialer: Dialer<N>,
    pub disk: Arc<dyn Disk>,
    pub options: SpaceOptions,
    pub space: WatchSender<DiskSpace>,
    /// The reason why publishes are blocked, if they are.
    pub write_block: WatchSender<Option<String>>,
    pub preparation: Preparation,
    pub env: E,
}

/// Pause after a failure to create the ballast: each attempt takes space from other writers.
const BALLAST_RETRY_PAUSE: Duration = Duration::from_secs(60);

/// The leader's connections to the other voters, by node id.
type VoterLinks<E> = BTreeMap<u64, (Member, Link<E>)>;

/// State that the monitor keeps between checks.
struct MonitorState<E> {
    links: VoterLinks<E>,
    /// Each voter's latest report, and when it arrived.
    latest: BTreeMap<u64, (VoterSpace, Duration)>,
    handover: HandoverAttempts,
    /// Set after a failure, so that it is logged only once.
    ballast_failed: bool,
    /// The earliest time for the next attempt to create the ballast.
    ballast_after: Duration,
}

impl<N: Net, E: RaftRuntime> DiskMonitor<N, E> {
    /// Runs until dropped.
    pub async fn run(self) {
        let mut state = MonitorState {
            links: BTreeMap::new(),
            latest: BTreeMap::new(),
            handover: HandoverAttempts::default(),
            ballast_failed: false,
            ballast_after: Duration::ZERO,
        };
        loop {
            self.check_disk(&mut state).await;
            let leads = self.leads();
            if leads {
                self.check_cluster(&mut state).await;
            } else {
                state.links.clear();
                state.latest.clear();
                self.write_block.set(None);
            }
            // A new leader checks at once, or it would accept publishes that its predecessor refused.
            tokio::select! {
                biased;
                () = self.env.sleep(CHECK_EVERY) => {}
                () = self.until_leading(), if !leads => {}
            }
        }
    }

    async fn until_leading(&self) {
        let mut metrics = self.raft.server_metrics();
        while !self.leads() {
            if metrics.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    fn leads(&self) -> bool {
        let server = self.raft.server_metrics();
        server.borrow_watched().current_leader == Some(self.me())
    }

    fn me(&self) -> u64 {
        self.dialer.identity.node.0
    }

    /// Measures the local disk, publishes the result, and creates or releases the ballast.
    async fn check_disk(&self, state: &mut MonitorState<E>) {
        let (disk, shared, options) = (self.disk.clone(), self.shared.clone(), self.options);
        let ballast = Ballast::new(disk.clone(), options.ballast);
        let measured = self.env.blocking(move || {
            let free = disk.free_bytes().map_err(StorageError::io("asking for free space"))?;
            // Only snapshots free space, so release the ballast for one even if the log still fits.
            if shared.snapshot_lacks_space() && ballast.give_up()? {
                info!("released the ballast file to make space for a snapshot");
            }
            let lacks = ballast.lacks()?;
            let needs = SpaceNeeds {
                setting: options.floor,
                unrelocated: shared.unrelocated_bytes(),
                machine: shared.payloads.store.current().map_or(0, |s| s.machine_bytes),
                reserve: options.reserve,
                ballast: lacks,
            };
            Ok((free, needs.floor(), lacks))
        });
        let (free, floor, lacks) = match measured.await.unwrap_or(Err(StorageError::Closed)) {
            Ok(measured) => measured,
            Err(error) => return debug!(%error, "free space is not known"),
        };
        let before = self.space.get();
        let mut space = before.updated(free, floor);
        if planted(Bug::FloorIgnored) {
            space.short = false;
        }
        self.space.set(space);
        self.shared.spare_bytes.store(free.saturating_sub(floor), Ordering::Relaxed);
        if space.short != before.short {
            match space.short {
                true => warn!(free, floor, "the disk is nearly full"),
                false => info!(free, floor, "the disk has room again"),
            }
            self.shared.set_disk_short(space.short);
        }
        // Under a quota the file system reports free space that cannot be used.
        if lacks > 0 && space.is_plenty() && !self.shared.snapshot_lacks_space() {
            self.make_ballast(state).await;
        }
    }

    async fn make_ballast(&self, state: &mut MonitorState<E>) {
        let ballast = Ballast::new(self.disk.clone(), self.options.ballast);
        let now = self.env.monotonic();
        if now < state.ballast_after {
            return;
        }
        let make = move || {
            ballast.make()?;
            if ballast.is_room_for(limits::ROOM_TO_OPEN_BYTES) {
                return Ok(());
            }
            // Possibly a quota, which the file system's free space does not show.
            ballast.give_up()?;
            Err(StorageError::Full { what: "making the ballast".into() })
        };
        let made = self.env.blocking(make).await.unwrap_or(Err(StorageError::Closed));
        if made.is_err() {
            state.ballast_after = now + BALLAST_RETRY_PAUSE;
        }
        match made {
            Err(error) if !state.ballast_failed => {
                state.ballast_failed = true;
                warn!(%error, "cannot create the ballast file, the reserve for a full disk");
            }
            Err(_) => {}
            Ok(()) => {
                state.ballast_failed = false;
                debug!(bytes = self.options.ballast, "created the ballast file");
            }
        }
    }

    /// On the leader: polls the voters, then blocks publishes or hands over as needed.
    async fn check_cluster(&self, state: &mut MonitorState<E>) {
        self.poll_voters(state).await;
        let (now, mine) = (self.env.monotonic(), self.space.get());
        let fresh = state.latest.iter().filter(|(_, (_, at))| now < *at + REPORT_AGE_MAX);
        let mut reports: ClusterSpace = fresh.map(|(id, (known, _))| (*id, *known)).collect();
        reports.insert(self.me(), VoterSpace::Reported(mine));
        let server = self.raft.server_metrics().borrow_watched().clone();
        let voters = server.membership_config.membership().get_joint_config().clone();
        let mut lack = shortage(&voters, &reports);
        let mut hand_over = mine.short && lack.is_none();
        if planted(Bug::ShortLeaderStays) {
            hand_over = false;
        }
        if hand_over {
            // A majority has space without this node: let one of them lead, to spare this disk.
            if let Some(to) = successor(self.me(), &reports, &self.lags())
                && state.handover.try_begin(now)
            {
                info!(to, "low on disk space: handing leadership to another voter");
                self.hand_over(to);
            }
            if !state.handover.is_in_progress(now) {
                let alone = [[self.me()].into()];
                lack = super::space::shortage(&alone, &reports);
            }
        }
        if let (Some(lack), None) = (&lack, self.write_block.get()) {
            warn!(lack, "publishes are refused for want of disk space");
        }
        self.write_block.set(lack);
    }

    /// Hands over in a task of its own, so that the checks go on.
    fn hand_over(&self, to: u64) {
        let (raft, preparation, env) =
            (self.raft.clone(), self.preparation.clone(), self.env.clone());
        self.env.spawn(async move {
            let _prepared = preparation.run(&env).await;
            let _ends_with_openraft = raft.trigger().transfer_leader(to).await;
            let mut metrics = raft.server_metrics();
            let deposed = async {
                while metrics.borrow_watched().state == ServerState::Leader {
                    let Ok(()) = metrics.changed().await else { return };
                }
            };
            tokio::select! { biased; () = deposed => {}, () = env.sleep(TRANSFER_MAX) => {} }
        });
    }

    /// The lag in entries of each voter that is close enough to take over.
    fn lags(&self) -> BTreeMap<u64, u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last = metrics.last_log_index.unwrap_or(0);
        let voters = metrics.membership_config.membership().voter_ids();
        let matched = |id: u64| metrics.replication.as_ref()?.get(&id)?.index();
        let lag = |id: u64| Some((id, last.saturating_sub(matched(id)?)));
        voters.filter_map(lag).filter(|(_, lag)| *lag <= LAG_MAX).collect()
    }

    /// Polls the other voters concurrently.
    async fn poll_voters(&self, state: &mut MonitorState<E>) {
        let server = self.raft.server_metrics().borrow_watched().clone();
        let membership = server.membership_config.membership();
        let others = membership.voter_ids().filter(|id| *id != self.me());
        let others: BTreeMap<u64, Member> =
            others.filter_map(|id| Some((id, membership.get_node(&id)?.clone()))).collect();
        state.links.retain(|id, (known, _)| others.get(id) == Some(known));
        state.latest.retain(|id, _| others.contains_key(id));
        for (id, member) in others {
            let link = || Link::new(member.clone(), self.dialer.clone(), self.env.clone());
            state.links.entry(id).or_insert_with(|| (member.clone(), link()));
        }
        let ttl = self.dialer.timeouts.current().scale(ASK_MAX);
        let ask = async |(id, (_, link)): (&u64, &(Member, Link<E>))| match link
            .call(&Request::Room, Vec::new(), ttl)
            .await
        {
            Ok((Response::Room(space), _)) => Some((*id, VoterSpace::Reported(space))),
            _ => None,
        };
        let answers = join_all(state.links.iter().map(ask)).await;
        let now = self.env.monotonic();
        let latest = answers.into_iter().flatten().map(|(id, known)| (id, (known, now)));
        state.latest.extend(latest);
    }
}
