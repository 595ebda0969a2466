//! Takes the bases when they are due, and deletes what only old moments need.

use std::time::{Duration, Instant};

use tokio::time::sleep;
use tracing::info;

use super::outage::Outage;
use super::{Archiver, CHECK_EVERY, COPY_EVERY, LOG_TARGET, Taken};
use crate::archive::inventory::Base;
use crate::archive::reader::Reader;
use crate::archive::{base, failure};
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::NodeId;

/// A base that is this late may come from a clock that has jumped ahead, by which everything would be old.
const CLOCK_JUMP_MS: u64 = 24 * 3_600_000;
const PRUNE_EVERY: Duration = Duration::from_secs(3600);
/// The first pause after pruning has failed. It doubles.
const PRUNE_AGAIN: Duration = Duration::from_secs(5);
/// The longest pause after a base has failed. Each attempt costs a node a snapshot.
const BASE_PAUSE_MAX: Duration = Duration::from_secs(120);

impl Archiver<'_> {
    /// Returns only after the base of a single run.
    pub(super) async fn take_bases(&self) -> Result<Taken, Failure> {
        let settings = self.process.settings;
        let mut outage = Outage::new("taking a base", self.process);
        let mut pruning_outage = Outage::new("pruning", self.process);
        let (mut pause, mut pruning_pause) = (COPY_EVERY, PRUNE_AGAIN);
        let mut prune_at = Instant::now();
        let mut has_failed = false;
        loop {
            // This waits for no base, because a full store takes none.
            if Instant::now() >= prune_at {
                let pruned = self.prune().await;
                match &pruned {
                    Ok(()) => {
                        pruning_outage.end();
                        (prune_at, pruning_pause) = (Instant::now() + PRUNE_EVERY, PRUNE_AGAIN);
                    }
                    Err(failure) => {
                        pruning_outage.warn(failure);
                        prune_at = Instant::now() + pruning_pause;
                        pruning_pause = PRUNE_EVERY.min(pruning_pause * 2);
                    }
                }
                if pruned.is_err() || !has_failed {
                    self.reached.borrow_mut().pruning = Some(pruned.map_err(|it| it.message));
                }
            }
            sleep(CHECK_EVERY).await;
            if !self.is_base_due() {
                continue;
            }
            match self.take_base(has_failed).await {
                Ok(taken) if settings.is_once => return self.prune().await.map(|()| taken),
                Ok(_) => {
                    outage.end();
                    pause = COPY_EVERY;
                    has_failed = false;
                    prune_at = Instant::now();
                }
                Err(failure) => {
                    // Only a newer base makes an older one needless.
                    if settings.keep_ms.is_some() {
                        let cause = format!("taking a base has failed: {}", failure.message);
                        self.reached.borrow_mut().pruning = Some(Err(cause));
                    }
                    outage.bear(failure)?;
                    sleep(pause).await;
                    pause = BASE_PAUSE_MAX.min(pause * 2);
                    has_failed = true;
                }
            }
        }
    }

    /// None is due until the log is followed. An earlier base could be older than the first stored entry.
    fn is_base_due(&self) -> bool {
        let reached = self.reached.borrow();
        let Some(now) = &reached.until else { return false };
        let is_old = |base: &Base| {
            now.time.millis_since(base.taken.time) >= self.process.settings.base_every_ms
                || base.key != self.folder.store.keys.writing()
        };
        self.process.settings.is_once || reached.usable_base().is_none_or(is_old)
    }

    /// Nodes share only their page files, so the node of the last base is asked first. After a failure, which may
    /// be that node's own, any is.
    async fn take_base(&self, has_failed: bool) -> Result<Taken, Failure> {
        let previous = self.reached.borrow().base.clone();
        let node = previous.as_ref().map(|base| NodeId(base.id.node));
        let admin = connect::admin_at_member(self.process.common, self.folder.cluster, |members| {
            if has_failed { fastrand::choice(members).copied() } else { node }
        })
        .await?;
        let base::Sent { mut base, bytes } =
            base::send(&admin, &self.folder, previous.as_ref()).await?;
        while self.reached.borrow().until.as_ref().is_none_or(|until| until.time < base.taken.time)
        {
            sleep(CHECK_EVERY).await;
        }
        base.log_after = self.reached.borrow().log_after;
        base::complete(&self.folder, &base).await?;
        self.process.has_written.set(true);
        self.reached.borrow_mut().base = Some(Base::of(&base));
        let head = &base.head;
        info!(target: LOG_TARGET, index = head.last_index, bytes = head.bytes(), sent_bytes = bytes, "a base is complete");
        Ok(Taken {
            cluster_id: head.cluster_id,
            node_id: head.node_id,
            last_index: head.last_index,
            bytes: head.bytes(),
            sent_bytes: bytes,
        })
    }

    async fn prune(&self) -> Result<(), Failure> {
        let Some(keep_ms) = self.process.settings.keep_ms else { return Ok(()) };
        let reader = Reader::of(self.folder.clone()).await?;
        let usual_ms = self.process.settings.base_every_ms.saturating_add(CLOCK_JUMP_MS);
        if !self.process.settings.is_once && reader.newest_interval_ms() > usual_ms {
            return Err(failure(
                "the archive's newest moment is long after the base before it, so pruning waits for the next base".into(),
                "check the cluster's clock",
            ));
        }
        let pruned = reader.prune(keep_ms, false).await?;
        if pruned.bytes > 0 {
            info!(target: LOG_TARGET, bases = pruned.bases, bytes = pruned.bytes, "pruned");
        }
        Ok(())
    }
}
