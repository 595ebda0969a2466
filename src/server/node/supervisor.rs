//! Runs a node from its settings until it stops, and restarts it inside the process after a full
//! disk or detected damage. One pass through these steps is a *run*:
//!
//! ```text
//! check settings ─► lock and open the directory ─► bind ─► found or join a cluster ─► serve ─► stop
//! ```

mod run;

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use self::run::Run;
use super::config::Polling;
use super::context::{NodeContext, RunOutcome};
use super::error::NodeError;
use super::formation::Admission;
use super::mark::{self, Mark};
use super::ready::Announcement;
use super::{copy, disk_full};
use crate::core::storage::{self, Identity, Opened, Owner, StorageError};
use crate::support::env::{BusyPoll, Runtime};
use crate::support::log::{error, info};

/// Pause before the restart after damage. Reopening may not find the damage, and the restarts must
/// not spin then.
const DAMAGED_PAUSE: Duration = Duration::from_secs(1);

/// Runs a node until it is asked to stop or has left its cluster.
pub async fn supervise(
    context: NodeContext,
    announce: impl Fn(Announcement),
) -> Result<(), NodeError> {
    let supervisor =
        Supervisor { busy_poll: busy_poll(context.settings.busy_poll).map(Arc::new), context };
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

/// What a run finds in its data directory.
enum Directory {
    Empty,
    Opened(Box<Opened>),
    /// It has this mark, for this reason.
    Marked((Mark, String)),
}

impl Directory {
    fn is_damaged(&self) -> bool {
        matches!(self, Directory::Opened(opened) if matches!(**opened, Opened::Quarantined { .. }))
    }

    fn identity(&self) -> Option<Identity> {
        let Directory::Opened(opened) = self else { return None };
        match &**opened {
            Opened::Healthy(storage) => Some(storage.identity),
            Opened::Quarantined { identity, .. } => *identity,
        }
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
        let directory = self.inspect_directory().await?;
        let identity = directory.identity().map(|stored| self.context.presented(stored));
        let checking = async {
            copy::check_advertised(&self.context, identity?, directory.is_damaged()).await
        };
        let mut stopping = self.context.stopping.clone();
        let evidence = tokio::select! { biased;
            _ = stopping.wait_for(|stop| *stop) => return Ok(RunOutcome::Stopped),
            evidence = checking => evidence,
        };
        if let Some(evidence) = evidence {
            return Mark::Copy.store(&self.context, &evidence).await;
        }
        let run = Run::bind(&mut self.context).await?;
        match directory {
            Directory::Marked(marked) => run.serve_as_marked(&self.context, marked, announce).await,
            Directory::Opened(opened) => {
                run.serve(&self.context, *opened, Vec::new(), announce).await
            }
            Directory::Empty => {
                let found = tokio::select! { biased;
                    _ = stopping.wait_for(|stop| *stop) => return Ok(RunOutcome::Stopped),
                    found = run.find_cluster(&self.context) => found?,
                };
                let Some(Admission { owner, seed_peers }) = found else {
                    return Ok(RunOutcome::Restart);
                };
                let opened = self.open(Some(owner)).await?;
                run.serve(&self.context, opened, seed_peers, announce).await
            }
        }
    }

    /// Opens the data directory, unless a mark in it keeps the node out of its cluster.
    async fn inspect_directory(&self) -> Result<Directory, NodeError> {
        let config = self.context.settings.clone();
        let marks = self.context.env.blocking(move || {
            storage::finish_clearing(&config.data_dir)?;
            mark::stored(&config)
        });
        Ok(match marks.await.unwrap_or(Err(StorageError::Closed))? {
            Some(marked) => Directory::Marked(marked),
            None => self.reopen().await?.map(Box::new).map_or(Directory::Empty, Directory::Opened),
        })
    }

    /// Opens the data directory if it already belongs to a node; `None` if it does not.
    async fn reopen(&self) -> Result<Option<Opened>, NodeError> {
        let dir = self.context.settings.data_dir.clone();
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
            tail_bytes: self.context.settings.log_tail_bytes.0 as usize,
            ..storage::Options::default()
        };
        let dir = self.context.settings.data_dir.clone();
        let opened = self.context.env.blocking(move || storage::open(&dir, owner, options)).await;
        let opened = opened.unwrap_or(Err(StorageError::Closed))?;
        if let (Opened::Healthy(storage), Some(poll)) = (&opened, &self.busy_poll) {
            storage.log.poll_by(poll.clone());
        }
        Ok(opened)
    }
}
