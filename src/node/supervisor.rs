//! From settings to a node that takes part, and to its end.
//!
//! ```text
//! check settings ─► lock and open the directory ─► bind ─► found or join ─► serve ─► stop
//! ```

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tracing::{error, info, warn};

use super::bind::{BoundListeners, Listeners};
use super::config::{Config, Level, Polling, check};
use super::context::{NodeContext, RunOutcome};
use super::error::NodeError;
use super::health::Health;
use super::join::{NodeIdentity, enter, same_cluster};
use super::ready::Announcement;
use super::serving::RunningNode;
use super::{disk_full, http, known_peers, quarantine};
use crate::consensus::Member;
use crate::env::{BusyPoll, Runtime, Watch, watch};
use crate::storage::{self, Identity, Opened, Owner, StorageError};
use crate::transport::Listener;
use crate::types::NodeId;

/// How long a life that ends waits for the last of its tasks to let go of the directory.
const RELEASE_MAX: Duration = Duration::from_secs(10);
/// A life that ended with damage is followed by the next after this pause: it may not show at once.
const DAMAGED_PAUSE: Duration = Duration::from_secs(1);

/// Runs a node until SIGTERM or SIGINT, announcing itself on standard output. A second signal ends
/// the process at once.
pub async fn run(config: Config) -> Result<(), NodeError> {
    let (stop, stopping) = watch(false);
    let signals = tokio::spawn(super::signals::relay(stop));
    let ended = run_until(config, stopping, |announcement| announcement.print()).await;
    signals.abort();
    ended
}

/// Runs a node until `stopping` turns true, or until it has left its cluster.
pub async fn run_until(
    config: Config,
    stopping: Watch<bool>,
    announce: impl Fn(Announcement),
) -> Result<(), NodeError> {
    judge(&config)?;
    let frame = Supervisor {
        busy_poll: busy_poll(config.busy_poll).map(Arc::new),
        context: NodeContext::new(config, stopping)?,
    };
    let mut polling = JoinSet::new();
    if let Some(poll) = frame.busy_poll.clone() {
        polling.spawn(async move { tokio::join!(poll.poll_sockets(), poll.watch_host()) });
    }
    frame.run(announce).await
}

/// None with less than two processors: polling would use up the quota of such a container.
fn busy_poll(polling: Polling) -> Option<BusyPoll> {
    std::thread::available_parallelism().ok().filter(|processors| processors.get() > 1)?;
    match polling {
        Polling::Auto => Some(BusyPoll::default()),
        Polling::Always => Some(BusyPoll::always()),
        Polling::Never => None,
    }
}

/// Refuses settings that cannot work.
fn judge(config: &Config) -> Result<(), NodeError> {
    let (errors, others): (Vec<_>, Vec<_>) =
        check(config).into_iter().partition(|finding| finding.level == Level::Error);
    for warning in others.iter().filter(|finding| finding.level == Level::Warn) {
        warn!("{warning}");
    }
    if errors.is_empty() { Ok(()) } else { Err(NodeError::Config(errors)) }
}

/// What is there before and whatever becomes of the node.
struct Supervisor {
    context: NodeContext,
    busy_poll: Option<Arc<BusyPoll>>,
}

impl Supervisor {
    async fn run(mut self, announce: impl Fn(Announcement)) -> Result<(), NodeError> {
        loop {
            let ended = match self.live(&announce).await {
                Err(NodeError::Damaged(error)) => {
                    error!(%error, "this node cannot go on with what it has: opening it again");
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

    async fn live(&mut self, announce: &impl Fn(Announcement)) -> Result<RunOutcome, NodeError> {
        let found = self.reopen().await?;
        let listeners = self.context.bind().await?;
        let nobody = listeners.member(&self.context.config, NodeId(0));
        let http_addr = Listener::local_addr(&listeners.http);
        let Listeners { client, peer, admin, http } = listeners;
        let entrances = BoundListeners { client, peer, admin };
        let health = Health::starting();
        // Ends with this call, whichever way.
        let mut background = JoinSet::new();
        background.spawn(http::serve(http, Arc::new(health.clone())));

        let (opened, helpers) = match found {
            Some(opened) => (opened, Vec::new()),
            None => {
                health.closed("joining");
                match self.settle(&nobody).await? {
                    Some(settled) => settled,
                    None => return Ok(RunOutcome::Stopped),
                }
            }
        };
        let storage = match opened {
            Opened::Healthy(storage) => storage,
            Opened::Quarantined { reason, identity, lock } => {
                health.closed(format!("quarantined: {reason}"));
                let ended = quarantine::serve(
                    &self.context,
                    &reason,
                    identity,
                    entrances,
                    &http_addr,
                    announce,
                );
                let let_go = ended.await?;
                let ended = match (let_go, identity) {
                    (Some(members), Some(identity)) => {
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
        let member = Member { id: storage.identity.node, ..nobody };
        let (disk, released) = (storage.disk.clone(), storage.released.clone());
        let ended = match RunningNode::start(&self.context, storage, member, helpers, health).await
        {
            Ok(serving) => {
                background.spawn(known_peers::keep(
                    serving.replica(),
                    disk,
                    self.context.env.clone(),
                ));
                let door = Listener::local_addr(&entrances.client);
                background.spawn(serving.bridges(&self.context, door));
                serving.run(&self.context, entrances, http_addr, announce).await
            }
            Err(error) => Err(error),
        };
        background.shutdown().await;
        let goes_on =
            |error: &NodeError| matches!(error, NodeError::Damaged(_)) || error.full().is_some();
        if ended.as_ref().is_err_and(goes_on) {
            // Work that this life began may take long to end; the next one must not meet it.
            tokio::select! { biased;
                () = released.wait() => {}
                _ = self.context.stopping.wait_for(|stop| *stop) => {}
            }
        } else if tokio::time::timeout(RELEASE_MAX, released.wait()).await.is_err() {
            warn!("what is left of this node still holds its data directory");
        }
        ended.map(|()| RunOutcome::Stopped)
    }

    /// Opens a directory that belongs to a node already.
    async fn reopen(&self) -> Result<Option<Opened>, NodeError> {
        let dir = self.context.config.data_dir.clone();
        let looked = self.context.env.blocking(move || {
            storage::finish_clearing(&dir)?;
            storage::peek(&dir)
        });
        let looked = looked.await;
        match looked.unwrap_or(Err(StorageError::Closed)) {
            Ok(None) => Ok(None),
            Ok(Some(identity)) => {
                let Identity { cluster, node, .. } = identity;
                info!(%cluster, %node, "this directory belongs to a node already");
                same_cluster(&self.context.config, &self.context.cluster_token, cluster).await?;
                self.open(None).await.map(Some)
            }
            // Opening says what to make of damage.
            Err(error) if error.is_corruption() => self.open(None).await.map(Some),
            Err(error) => Err(error.into()),
        }
    }

    /// Makes an empty directory that of a new node. `None`: told to stop before anybody answered.
    async fn settle(
        &mut self,
        nobody: &Member,
    ) -> Result<Option<(Opened, Vec<String>)>, NodeError> {
        // Never found a cluster in the place of a member of one.
        let members = known_peers::read(&self.context.config.data_dir);
        if !members.is_empty() {
            self.context.config.bootstrap = false;
            self.context.config.join.extend(members);
        }
        let entering =
            enter(&self.context.config, &self.context.cluster_token, nobody, &self.context.env);
        let entered = tokio::select! { biased;
            _ = self.context.stopping.wait_for(|stop| *stop) => return Ok(None),
            entered = entering => entered?,
        };
        let NodeIdentity { owner, helpers } = entered;
        Ok(Some((self.open(Some(owner)).await?, helpers)))
    }

    async fn open(&self, owner: Option<Owner>) -> Result<Opened, NodeError> {
        let options = storage::Options {
            tail_bytes: self.context.config.log_tail_bytes.0 as usize,
            ..storage::Options::default()
        };
        let dir = self.context.config.data_dir.clone();
        let opened = self.context.env.blocking(move || storage::open(&dir, owner, options)).await;
        let opened = opened.unwrap_or(Err(StorageError::Closed))?;
        if let (Opened::Healthy(storage), Some(poll)) = (&opened, &self.busy_poll) {
            storage.log.poll_by(poll.clone());
        }
        Ok(opened)
    }
}
