//! Runs a node from its settings until it stops, and restarts it inside the process after a full
//! disk or detected damage. One pass through these steps is a *run*:
//!
//! ```text
//! check settings ─► lock and open the directory ─► bind ─► found or join a cluster ─► serve ─► stop
//! ```

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::committed::CommittedFile;
use super::config::Polling;
use super::context::{NodeContext, RunOutcome};
use super::error::NodeError;
use super::formation::{Admission, find_cluster, second_cluster};
use super::health::Health;
use super::ready::Announcement;
use super::serving::RunningNode;
use super::{copy, disk_full, http, known_peers, quarantine};
use crate::core::consensus::Member;
use crate::core::storage::{self, Identity, Opened, Owner, StorageError};
use crate::support::env::{BusyPoll, Runtime};
use crate::support::log::{error, info, warn};
use crate::transport::Listener;
use crate::types::NodeId;

/// How long the last run waits for its remaining tasks to release the data directory.
const RELEASE_MAX: Duration = Duration::from_secs(10);
/// Pause before the restart after damage. Reopening may not find the damage, and the restarts must
/// not spin then.
const DAMAGED_PAUSE: Duration = Duration::from_secs(1);

/// Runs a node until it is asked to stop or has left its cluster.
pub async fn supervise(
    context: NodeContext,
    announce: impl Fn(Announcement),
) -> Result<(), NodeError> {
    let supervisor = Supervisor {
        busy_poll: busy_poll(context.settings.config.busy_poll).map(Arc::new),
        context,
    };
    let mut polling = JoinSet::new();
    if let Some(poll) = supervisor.busy_poll.clone() {
        polling.spawn(async move { tokio::join!(poll.poll_sockets(), poll.watch_host()) });
    }
    // Boxed, because the nesting of this future would otherwise exceed the compiler's depth limit.
    Box::pin(supervisor.run(announce)).await
}

/// The poller for this setting. Always `None` with fewer than two processors, where polling would
/// use up the CPU quota of a container.
fn busy_poll(polling: Polling) -> Option<BusyPoll> {
    std::thread::available_parallelism().ok().filter(|processors| processors.get() > 1)?;
    match polling {
        Polling::Auto => Some(BusyPoll::default()),
        Polling::Always => Some(BusyPoll::always()),
        Polling::Never => None,
    }
}

/// The restart loop of a node.
struct Supervisor {
    context: NodeContext,
    busy_poll: Option<Arc<BusyPoll>>,
}

impl Supervisor {
    async fn run(mut self, announce: impl Fn(Announcement)) -> Result<(), NodeError> {
        loop {
            let ended = match self.run_once(&announce).await {
                Err(NodeError::Damaged(error)) => {
                    error!(%error, "damage was found in the data directory; reopening it");
                    self.context.env.sleep(DAMAGED_PAUSE).await;
                    RunOutcome::Restart
                }
                Err(error) => {
                    let Some(full) = error.full() else { return Err(error) };
                    self.context.restarted = true;
                    disk_full::serve(&mut self.context, full, &announce).await?
                }
                Ok(ended) => ended,
            };
            match ended {
                RunOutcome::Stopped => return Ok(()),
                RunOutcome::Restart => self.context.restarted = true,
            }
        }
    }

    /// One run of the node, from opening its data directory to releasing it.
    async fn run_once(
        &mut self,
        announce: &impl Fn(Announcement),
    ) -> Result<RunOutcome, NodeError> {
        let config = self.context.settings.config.clone();
        let prepared = self.context.env.blocking(move || {
            storage::finish_clearing(&config.data_dir)?;
            Ok((second_cluster::stored(&config)?, copy::mark::stored(&config.data_dir)?))
        });
        let (second_cluster, known_copy) = prepared.await.unwrap_or(Err(StorageError::Closed))?;
        let stays_out = second_cluster.is_some() || known_copy.is_some();
        let existing = if stays_out { None } else { self.reopen().await? };
        let identity = existing.as_ref().and_then(|opened| match opened {
            Opened::Healthy(storage) => Some(storage.identity),
            Opened::Quarantined { identity, .. } => *identity,
        });
        if let Some(identity) = identity.map(|stored| self.context.presented(stored))
            && let Some(evidence) = copy::check_advertised(&self.context, identity).await
        {
            return copy::mark::store(&self.context, &evidence).await;
        }
        let (listeners, http) = self.context.bind().await?;
        let unassigned = listeners.member(&self.context.settings.config, NodeId(0));
        let http_addr = Listener::local_addr(&http);
        let health = Health::starting(self.context.ports.clone());
        health.set_http_addr(http.local_addr().ok());
        // Dropping the set aborts its tasks on every return path.
        let mut background = JoinSet::new();
        background.spawn(http::serve(http, self.context.ports.clone(), Arc::new(health.clone())));

        if let Some(reason) = known_copy {
            health.set_unavailable(format!("quarantined: {reason}"));
            return copy::mark::serve(&self.context, reason, listeners, http_addr, announce).await;
        }
        if let Some(reason) = second_cluster {
            health.set_unavailable(format!("quarantined: {reason}"));
            quarantine::serve(&self.context, &reason, None, listeners, &http_addr, announce)
                .await?;
            return Ok(RunOutcome::Stopped);
        }
        let (opened, seed_peers) = match existing {
            Some(opened) => (opened, Vec::new()),
            None => {
                let mut stopping = self.context.stopping.clone();
                let found = tokio::select! { biased;
                    _ = stopping.wait_for(|stop| *stop) => return Ok(RunOutcome::Stopped),
                    found = find_cluster(&self.context, &unassigned, &listeners, &health) => found?,
                };
                let Some(Admission { owner, seed_peers }) = found else {
                    return Ok(RunOutcome::Restart);
                };
                (self.open(Some(owner)).await?, seed_peers)
            }
        };
        let storage = match opened {
            Opened::Healthy(storage) => storage,
            Opened::Quarantined { reason, identity, lock } => {
                health.set_unavailable(format!("quarantined: {reason}"));
                let identity = identity.map(|stored| self.context.presented(stored));
                let ended = quarantine::serve(
                    &self.context,
                    &reason,
                    identity,
                    listeners,
                    &http_addr,
                    announce,
                );
                let ended = match (ended.await?, identity) {
                    (quarantine::End::Copy(evidence), _) => {
                        copy::mark::store(&self.context, &evidence).await?
                    }
                    (quarantine::End::Removed(members), Some(identity)) => {
                        quarantine::clear_data_dir(&self.context, identity.node, members, announce)
                            .await?;
                        RunOutcome::Restart
                    }
                    _ => RunOutcome::Stopped,
                };
                background.shutdown().await;
                drop(lock);
                return Ok(ended);
            }
        };
        let member = Member { id: storage.identity.node, ..unassigned };
        let (disk, released) = (storage.disk.clone(), storage.released.clone());
        let committed = CommittedFile {
            disk: disk.clone(),
            cluster: storage.identity.cluster,
            env: self.context.env.clone(),
        };
        let key_entries = committed.read().await;
        let ended = async {
            let serving =
                RunningNode::start(&self.context, storage, member, seed_peers, health).await?;
            serving.replica().restore_key_entries(&key_entries);
            if let Some(ended) = serving.rule_out_copy(&self.context, &listeners).await.transpose()
            {
                serving.replica().shutdown().await;
                return ended;
            }
            background.spawn(known_peers::save_periodically(
                serving.replica(),
                disk,
                self.context.env.clone(),
            ));
            background.spawn(serving.run_system());
            background.spawn(serving.run_bridges(&self.context));
            background.spawn(serving.run_webhooks(&self.context));
            background.spawn(serving.run_handover(&self.context));
            background.spawn(serving.run_hosts(&self.context));
            background.spawn(serving.run_last_hour());
            background.spawn(serving.run_move_tasks());
            background.spawn(serving.run_clock_watch());
            background.spawn(serving.run_comparison(&self.context));
            background.spawn(serving.run_api(&self.context));
            background.spawn(serving.follow_access(&self.context));
            let saving = committed.save_until_stopped(serving.replica());
            tokio::join!(serving.run(&self.context, listeners, http_addr, announce), saving).0
        };
        let ended = Box::pin(ended).await;
        background.shutdown().await;
        let restarts =
            |error: &NodeError| matches!(error, NodeError::Damaged(_)) || error.full().is_some();
        if ended.as_ref().is_err_and(restarts) {
            // A restart follows. Wait without a time limit, because the next run must not overlap
            // with disk work that this one started.
            tokio::select! { biased;
                () = released.wait() => {}
                _ = self.context.stopping.wait_for(|stop| *stop) => {}
            }
        } else if tokio::time::timeout(RELEASE_MAX, released.wait()).await.is_err() {
            warn!("the node has stopped, but some of its tasks still hold the data directory");
        }
        ended
    }

    /// Opens the data directory if it already belongs to a node; `None` if it does not.
    async fn reopen(&self) -> Result<Option<Opened>, NodeError> {
        let dir = self.context.settings.config.data_dir.clone();
        let peeked = self.context.env.blocking(move || storage::peek(&dir)).await;
        match peeked.unwrap_or(Err(StorageError::Closed)) {
            Ok(None) => Ok(None),
            Ok(Some(identity)) => {
                let Identity { cluster, node, .. } = identity;
                info!(%cluster, %node, "opening an existing data directory");
                self.open(None).await.map(Some)
            }
            // `open` decides whether the damage means quarantine.
            Err(error) if error.is_corruption() => self.open(None).await.map(Some),
            Err(error) => Err(error.into()),
        }
    }

    async fn open(&self, owner: Option<Owner>) -> Result<Opened, NodeError> {
        let options = storage::Options {
            tail_bytes: self.context.settings.config.log_tail_bytes.0 as usize,
            ..storage::Options::default()
        };
        let dir = self.context.settings.config.data_dir.clone();
        let opened = self.context.env.blocking(move || storage::open(&dir, owner, options)).await;
        let opened = opened.unwrap_or(Err(StorageError::Closed))?;
        if let (Opened::Healthy(storage), Some(poll)) = (&opened, &self.busy_poll) {
            storage.log.poll_by(poll.clone());
        }
        Ok(opened)
    }
}
