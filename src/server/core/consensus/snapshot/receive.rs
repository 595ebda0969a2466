//! Receives a snapshot from the leader. [`super::send`] describes the exchange.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use tokio::sync::{Mutex, MutexGuard};

use crate::core::storage::{EventStore, FileInfo, Staging, StorageError};
use crate::support::log::{info, warn};

use super::build::{RaftSnapshot, ReceivedSnapshot, SnapshotData};
use super::transfers::Transfers;
use crate::core::consensus::divergence::LeaderLog;
use crate::core::consensus::peer::rpc::{FileRequest, Response};
use crate::core::consensus::raft::config::{RaftRuntime, RaftVote, SnapshotMeta};
use crate::core::consensus::replica::Replica;

const NOT_RECEIVING: &str = "no snapshot is being received on this connection";
/// The most page files that are asked for at once.
const PAGE_FILES_ASKED: usize = 256;

/// The one snapshot being received. A new offer replaces it.
#[derive(Default)]
pub(crate) struct Inbox {
    current: Mutex<Option<IncomingSnapshot>>,
    offers: AtomicU64,
}

struct IncomingSnapshot {
    /// Numbers the offer, so that data on the connection of an earlier offer is refused.
    offer: u64,
    vote: RaftVote,
    meta: SnapshotMeta,
    staging: Staging,
}

/// Handles the snapshot requests of one peer connection.
pub(crate) struct SnapshotReceiver<'a, E: RaftRuntime> {
    replica: &'a Replica<E>,
    offer: Option<u64>,
}

impl<'a, E: RaftRuntime> SnapshotReceiver<'a, E> {
    pub fn new(replica: &'a Replica<E>) -> SnapshotReceiver<'a, E> {
        SnapshotReceiver { replica, offer: None }
    }

    /// Starts receiving; says which files are wanted.
    pub async fn offered(
        &mut self,
        vote: RaftVote,
        meta: SnapshotMeta,
        files: Vec<FileInfo>,
    ) -> Result<Response, String> {
        let shown = LeaderLog { committed: meta.last_log_id, ..LeaderLog::default() };
        self.replica.check_leader(&vote, shown)?;
        let mine = self.replica.raft().with_raft_state(|state| *state.vote_ref());
        let mine = mine.await.map_err(|e| e.to_string())?;
        if vote < mine {
            return Ok(Response::Installed { vote: mine });
        }
        let inbox = self.replica.inbox();
        let mut current = inbox.current.lock().await;
        self.keep_partial(current.take()).await;
        let store = self.store();
        let (staging, files) = self
            .blocking(move || {
                let staging = store.stage(files)?;
                let image = staging.image().name.clone();
                let wanted = staging.missing().into_iter().filter(|file| file.name == image);
                let wanted =
                    wanted.map(|f| FileRequest { arrived: staging.arrived(&f.name), name: f.name });
                let wanted: Vec<_> = wanted.collect();
                Ok((staging, wanted))
            })
            .await?;
        info!(snapshot = staging.image().name, "receiving a snapshot");
        let offer = inbox.offers.fetch_add(1, Ordering::Relaxed);
        self.offer = Some(offer);
        self.transfers().progress(&staging);
        *current = Some(IncomingSnapshot { offer, vote, meta, staging });
        Ok(Response::Wanted { files })
    }

    /// Stores a piece of a file.
    pub async fn piece(
        &self,
        file: String,
        offset: u64,
        crc: u32,
        piece: Bytes,
    ) -> Result<Response, String> {
        if crc32fast::hash(&piece) != crc {
            return Err(format!("the piece of {file} at {offset} was damaged on the way"));
        }
        let bytes = piece.len() as u64;
        self.work(move |staging| staging.write_chunk(&file, offset, &piece)).await?;
        self.transfers().received_bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(Response::Stored)
    }

    /// Says which page files are to be sent next.
    pub async fn pages(&self) -> Result<Response, String> {
        let wanted = |staging: &mut Staging| {
            let missing = staging.missing_pages().take(PAGE_FILES_ASKED);
            Ok(missing.map(|file| FileRequest { name: file.name.clone(), arrived: 0 }).collect())
        };
        Ok(Response::Wanted { files: self.work(wanted).await? })
    }

    /// Stores events; says which are missing.
    pub async fn events(&self, records: Bytes) -> Result<Response, String> {
        let bytes = records.len() as u64;
        let work = move |staging: &mut Staging| {
            if !records.is_empty() {
                staging.put(records)?;
            }
            Ok(staging.wanted().cloned().unwrap_or_default())
        };
        let keys = self.work(work).await?;
        self.transfers().received_bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(Response::Missing { keys })
    }

    /// Installs the received snapshot and answers with this node's vote. The snapshot is verified
    /// first, because openraft would stop the node on a bad one.
    pub async fn install(&self) -> Result<Response, String> {
        // Held to the end: the next offer would take the snapshot's file away.
        let mut current = self.mine().await?;
        let IncomingSnapshot { vote, meta, staging, .. } = current.take().ok_or(NOT_RECEIVING)?;
        let (store, announced) = (self.store(), meta.last_log_id);
        let arrived = self.blocking(move || {
            let received = staging.complete()?;
            let name = received.info().name.clone();
            let unsound = |e: std::io::Error| {
                StorageError::corrupt(format!("snapshot {name}"), e.to_string())
            };
            let arrived = ReceivedSnapshot::decode(received, store).map_err(unsound)?;
            arrived.check(announced).map_err(unsound)?;
            Ok(arrived)
        });
        let arrived = arrived.await;
        self.transfers().clear_progress();
        let snapshot = SnapshotData::Received(Box::new(arrived?));
        let snapshot = RaftSnapshot { meta, snapshot };
        let installed = self.replica.raft().install_full_snapshot(vote, snapshot).await;
        let vote = installed.map_err(|e| e.to_string())?.vote;
        self.transfers().received.fetch_add(1, Ordering::Relaxed);
        info!(index = announced.map(|last| last.index), "a snapshot has arrived");
        Ok(Response::Installed { vote })
    }

    /// Called when the connection ends: keeps the received data for the next sender.
    pub async fn close(self) {
        if self.offer.is_some()
            && let Ok(mut mine) = self.mine().await
        {
            self.keep_partial(mine.take()).await;
        }
    }

    /// Syncs the data received so far, so that a later transfer can resume.
    async fn keep_partial(&self, incoming: Option<IncomingSnapshot>) {
        let Some(IncomingSnapshot { mut staging, .. }) = incoming else { return };
        self.transfers().clear_progress();
        if let Err(error) = self.blocking(move || staging.keep()).await {
            warn!(error, "cannot keep a partial snapshot; it will be sent again");
        }
    }

    /// The inbox, if it holds what was offered on this connection.
    async fn mine(&self) -> Result<MutexGuard<'_, Option<IncomingSnapshot>>, String> {
        let current = self.replica.inbox().current.lock().await;
        let mine = current.as_ref().is_some_and(|incoming| Some(incoming.offer) == self.offer);
        if mine { Ok(current) } else { Err(NOT_RECEIVING.to_string()) }
    }

    /// Runs `work` on the staged snapshot. On failure the transfer ends and its intact part is
    /// kept.
    async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Staging) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, String> {
        let mut current = self.mine().await?;
        let Some(IncomingSnapshot { offer, vote, meta, mut staging }) = current.take() else {
            return Err(NOT_RECEIVING.to_string());
        };
        let done = self.blocking(move || {
            let done = work(&mut staging);
            Ok((staging, done))
        });
        let (staging, done) = done.await?;
        let incoming = IncomingSnapshot { offer, vote, meta, staging };
        match done {
            Ok(done) => {
                self.transfers().progress(&incoming.staging);
                *current = Some(incoming);
                Ok(done)
            }
            Err(error) => {
                warn!(%error, "receiving a snapshot failed; it will be offered again");
                self.keep_partial(Some(incoming)).await;
                Err(error.to_string())
            }
        }
    }

    fn store(&self) -> EventStore {
        self.replica.shared().payloads.store.clone()
    }

    fn transfers(&self) -> &Transfers {
        &self.replica.shared().transfers
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, String> {
        let done = self.replica.env().blocking(work).await;
        done.unwrap_or(Err(StorageError::Closed)).map_err(|e| e.to_string())
    }
}
