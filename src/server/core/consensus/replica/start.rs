//! Puts a replica together from its storage and its network.

use std::sync::Arc;

use super::{Inner, Options, Replica};
use crate::core::consensus::disk::space::DiskSpace;
use crate::core::consensus::election::failure_detector::FailureDetector;
use crate::core::consensus::election::leadership::Handover;
use crate::core::consensus::election::log_regression::Confirmed;
use crate::core::consensus::election::participation::LeaderContact;
use crate::core::consensus::election::preparation::Preparation;
use crate::core::consensus::election::timeouts::Timeouts;
use crate::core::consensus::election::timer::ElectionTimer;
use crate::core::consensus::error::StartError;
use crate::core::consensus::member::Leadership;
use crate::core::consensus::payload::lookup::Payloads;
use crate::core::consensus::payload::scrub::Scrubber;
use crate::core::consensus::peer::addresses::Addresses;
use crate::core::consensus::peer::dial::{Dialer, PeerIdentity};
use crate::core::consensus::peer::links::Links;
use crate::core::consensus::peer::network::Peers;
use crate::core::consensus::peer::token::SharedToken;
use crate::core::consensus::propose::clock::LogClock;
use crate::core::consensus::propose::proposer::Proposer;
use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::consensus::raft::instance::{Raft, RaftWriter};
use crate::core::consensus::raft::log_activity::LogActivity;
use crate::core::consensus::raft::log_store::RaftLog;
use crate::core::consensus::raft::state_machine::StateMachine;
use crate::core::consensus::shared_state::SharedState;
use crate::core::consensus::snapshot::receive::Inbox;
use crate::core::consensus::snapshot::send::SnapshotSender;
use crate::core::consensus::timings::TimingsRecorder;
use crate::core::keys::Index;
use crate::core::storage::{Identity, Storage, StorageError};
use crate::support::env::watch;
use crate::support::planted::{Bug, planted};
use crate::transport::Net;
use crate::types::NodeId;
use crate::wire::{PROTOCOL_VERSION, PROTOCOL_VERSION_MIN};

/// Starts the replica from its storage. A node with an empty disk waits for a configuration, from
/// [`Replica::bootstrap`] or from a leader that adds it.
///
/// It speaks no protocol version above `version_max`, or above the nearest one that this build has.
pub async fn start<N: Net, E: RaftRuntime>(
    options: Options,
    storage: Storage,
    net: N,
    env: E,
    version_max: u16,
) -> Result<Replica<E>, StartError> {
    let member = options.member.clone();
    let Identity { cluster, node, .. } = storage.identity;
    if member.id != node {
        return Err(StartError::Config(format!("the disk is that of node {node}, not {member}")));
    }
    let payloads =
        Payloads::new(options.payload_cache_bytes, storage.log.clone(), storage.events.clone());
    let shared = Arc::new(SharedState::new(payloads, options.snapshot_log_bytes));
    let clock = LogClock::new(env.clone());
    let dialer = dialer(&options, storage.identity, net, env.clone(), version_max);
    let timeouts = dialer.timeouts.clone();
    let links = Links::new(dialer.clone(), env.clone());
    let log_activity = LogActivity::new(timeouts.clone());
    let scrubber = Scrubber {
        shared: shared.clone(),
        registers: storage.registers(),
        pace: options.scrub,
        env: env.clone(),
    };
    if planted(Bug::ScrubBeforeStart) {
        let _ = scrubber.files().await;
    }
    let raft =
        start_raft(&options, &shared, &clock, &links, &timeouts, &log_activity, &env).await?;
    let writer = RaftWriter(raft.clone(), timeouts.clone());
    let proposer = Proposer::start(writer, shared.clone(), clock.clone(), env.clone());
    let (detector, alarms) = FailureDetector::new();
    let (set_leadership, leadership) = watch(no_leader(node));
    let (set_space, space) = watch(DiskSpace::default());
    let (set_write_block, write_block) = watch(None);
    let (stop, stopped) = watch(false);
    let disk = storage.disk.clone();
    let replica = Replica(Arc::new(Inner {
        cluster,
        member,
        raft,
        shared,
        addresses: dialer.addresses.clone(),
        version_max: dialer.version_max,
        token: dialer.identity.token.clone(),
        detector,
        proposer,
        clock,
        leadership,
        space,
        write_block,
        shortages: Default::default(),
        paging: super::pages::Paging::new(options.event_records_max),
        key_index: Arc::new(Index::new(storage.key_index())),
        stop,
        stopped,
        changing: Arc::default(),
        inbox: Inbox::default(),
        handover: Handover::default(),
        preparation: Preparation::default(),
        contact: LeaderContact::default(),
        stall_state: Default::default(),
        timings: TimingsRecorder::default(),
        links,
        timeouts,
        log_activity,
        storage: parking_lot::Mutex::new(Some(storage)),
        env,
    }));
    replica.run_until_stopped(ElectionTimer::new(replica.clone()).run());
    replica.run_until_stopped(replica.detector_task(dialer.clone()).run(alarms));
    replica.run_until_stopped(replica.clone().watch_for_stalls());
    // A simulated disk never hangs while it is idle.
    if disk.location().is_some() {
        replica.run_until_stopped(replica.clone().probe_disk(disk.clone()));
    }
    replica.spawn_maintenance(dialer.clone(), options.snapshot_log_bytes);
    replica.spawn_eraser(options.erase_within);
    replica.spawn_disk_monitor(dialer, disk, options.space, set_space, set_write_block);
    replica.run_until_stopped(scrubber.run());
    replica.run_until_stopped(replica.keys().follow());
    replica.run_until_stopped(replica.keys().compact());
    replica.stop_when_log_fails();
    replica.spawn_leadership_monitor(set_leadership, options.founders_version);
    Ok(replica)
}

fn dialer<N: Net>(
    options: &Options,
    Identity { cluster, node, incarnation }: Identity,
    net: N,
    env: impl RaftRuntime,
    version_max: u16,
) -> Dialer<N> {
    let token = SharedToken::from(options.token.as_str());
    Dialer {
        identity: PeerIdentity { node, cluster, token, incarnation },
        addresses: Addresses::default(),
        version_max: version_max.clamp(PROTOCOL_VERSION_MIN, PROTOCOL_VERSION),
        timeouts: Timeouts::new(options.timing, env),
        net,
    }
}

/// Starts openraft on this node's network, log and state machine.
async fn start_raft<E: RaftRuntime>(
    options: &Options,
    shared: &Arc<SharedState>,
    clock: &LogClock<E>,
    links: &Links<E>,
    timeouts: &Timeouts,
    log_activity: &LogActivity,
    env: &E,
) -> Result<Raft<E>, StartError> {
    let config = options.timing.raft_config().map_err(StartError::Config)?;
    let bytes_per_s = options.snapshot_bytes_per_s.max(1);
    let peers = Peers {
        links: links.clone(),
        timeouts: timeouts.clone(),
        log_activity: log_activity.clone(),
        confirmed: Confirmed::default(),
        sender: SnapshotSender { shared: Arc::downgrade(shared), bytes_per_s },
        env: env.clone(),
    };
    let log =
        RaftLog::new(shared.payloads.log.clone(), env.clone()).reporting_to(log_activity.clone());
    let machine = StateMachine::new(shared.clone(), clock.clone(), env.clone());
    let started = Raft::new(options.member.id.0, config, peers, log, machine).await;
    started.map_err(|error| match shared.failure().filter(StorageError::is_full) {
        Some(full) => StartError::Full(full),
        None => StartError::Storage(error.to_string()),
    })
}

fn no_leader(me: NodeId) -> Leadership {
    Leadership { me, leader: None, term: 0, tenure: None, handed_over: false, removed: false }
}
