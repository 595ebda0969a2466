//! The archiver: copies the log each second, takes bases, and reports to the cluster how far it has come.
//!
//! These run beside each other, each on its own connection. A moment can be restored once a base and all
//! the log since are stored, and only then is it reported.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;
use tokio::time::{sleep, sleep_until, timeout};
use tracing::{info, warn};

use super::encryption::Keys;
use super::inventory::{Base, Inventory};
use super::object::{Object, Piece};
use super::reader::Reader;
use super::store::{Fault, Folder, Store, refuse_foreign};
use super::url::Url;
use super::{base, date_text, failure, key_use};
use crate::args::Common;
use crate::server::offline::{ArchivedLog, LogTime};
use crate::support::connect::{self, Admin};
use crate::support::exit::{Exit, Failure};
use crate::support::interrupt::Shutdown;
use crate::support::output::escape;
use crate::types::{ClusterId, Code, NodeId, Timestamp};
use crate::wire::admin::ArchiveProgress;

pub(super) const LOG_TARGET: &str = "aqueduct::archive";

const COPY_EVERY: Duration = Duration::from_secs(1);
const REPORT_EVERY: Duration = Duration::from_secs(10);
/// The nodes keep the log until it is reported, so a busy archiver reports sooner.
const REPORT_EVERY_BYTES: usize = 64 << 20;
/// The check of the store takes about a hundredth of the time, however large the archive is.
const WATCH_PAUSE_FACTOR: u32 = 100;
const WATCH_PAUSE_MAX: Duration = Duration::from_secs(600);
/// A base that is this late may come from a clock that has jumped ahead, by which everything would be old.
const CLOCK_JUMP_MS: u64 = 24 * 3_600_000;
const PRUNE_EVERY: Duration = Duration::from_secs(3600);
/// How often one task looks at what another has reached.
const CHECK_EVERY: Duration = Duration::from_millis(100);
/// The longest pause after a base has failed. Each attempt costs a node a snapshot.
const BASE_PAUSE_MAX: Duration = Duration::from_secs(120);
/// A failure that lasts is logged this often.
const WARN_EVERY: Duration = Duration::from_secs(60);
/// The time for the rest of the log after a signal.
const STOP_GRACE: Duration = Duration::from_secs(5);
/// A greater difference between the cluster's clock and this machine's is logged.
const CLOCK_DIFFERENCE_MAX_MS: u64 = 10_000;

pub struct Settings {
    pub url: Url,
    pub uses_cloud_credentials: bool,
    pub keys: Keys,
    /// Whether a new bucket may go without a key.
    pub allows_clear: bool,
    pub keep_ms: Option<u64>,
    pub base_every_ms: u64,
    /// Whether it ends after one base, and at the first failure.
    pub is_once: bool,
}

/// The base that a single run has taken.
#[derive(Debug, Serialize)]
pub struct Taken {
    pub cluster_id: ClusterId,
    pub node_id: NodeId,
    pub last_index: u64,
    pub bytes: u64,
    pub sent_bytes: u64,
}

/// Runs until a signal, or until it has taken its one base.
pub async fn run(
    common: &Common,
    settings: &Settings,
    shutdown: &mut Shutdown,
) -> Result<Option<Taken>, Failure> {
    let store = Store::create(&settings.url, settings.uses_cloud_credentials)?
        .with_keys(settings.keys.clone());
    let has_written = Cell::new(false);
    loop {
        let starting = async {
            let mut outage = Outage::new("the start", settings, &has_written);
            loop {
                match Archiver::start(common, settings, &store, &has_written).await {
                    Ok(archiver) => return Ok::<_, Failure>(archiver),
                    Err(failure) => outage.bear(failure)?,
                }
                sleep(COPY_EVERY).await;
            }
        };
        let Some(archiver) = shutdown.allow(Duration::ZERO, starting).await.transpose()? else {
            return Ok(None);
        };
        tokio::select! {
            () = shutdown.requested() => {}
            result = archiver.follow_log() => { result?; continue }
            () = archiver.report(), if !settings.is_once => continue,
            () = archiver.watch_store() => continue,
            taken = archiver.take_bases() => return taken.map(Some),
        }
        let _ = timeout(STOP_GRACE, async {
            let (leader, _) = connect::admin_at_leader(common).await?;
            archiver.catch_up(&leader).await
        })
        .await;
        return Ok(None);
    }
}

/// The last entry that is stored. A base does not say which node has proposed it.
#[derive(Debug, Clone, Copy)]
struct Position {
    index: u64,
    term: u64,
    node: Option<NodeId>,
}

#[derive(Default)]
struct Reached {
    /// `None` while the archive is empty.
    last: Option<Position>,
    /// The log is stored without a gap from the entry after this index up to `last`.
    log_after: u64,
    /// The cluster had acknowledged nothing more at this time. `None` until the cluster has answered.
    until: Option<LogTime>,
    /// The log that was stored since the last report.
    unreported_bytes: usize,
    /// The newest whole base.
    base: Option<Base>,
}

impl Reached {
    /// The base from which the newest moment can be restored.
    fn usable_base(&self) -> Option<&Base> {
        self.base.as_ref().filter(|base| base.id.index >= self.log_after)
    }

    fn progress(&self) -> Option<ArchiveProgress> {
        let time = self.until.as_ref()?.time;
        Some(ArchiveProgress {
            index: self.last?.index,
            time,
            restorable: self.usable_base().map(|_| time),
        })
    }
}

struct Archiver<'a> {
    common: &'a Common,
    settings: &'a Settings,
    folder: Folder,
    reached: RefCell<Reached>,
    has_written: &'a Cell<bool>,
}

/// Why the log cannot be followed.
enum Stop {
    Failed(Failure),
    /// The cluster has other entries than the archive.
    Diverged(Failure),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Stop {
        Stop::Failed(failure)
    }
}

impl<'a> Archiver<'a> {
    /// Finds out where the archive of the cluster ends.
    async fn start(
        common: &'a Common,
        settings: &'a Settings,
        store: &Store,
        has_written: &'a Cell<bool>,
    ) -> Result<Archiver<'a>, Failure> {
        // A stray file must not stop an archiver that has been running.
        let check = |foreign: &[String]| {
            if has_written.get() { Ok(()) } else { refuse_foreign(&store.url, foreign) }
        };
        let top = store.top().await?;
        check(&top.foreign)?;
        let (leader, cluster) = connect::admin_at_leader(common).await?;
        warn_of_clock(&read_log(&leader, None).await?.log.until);
        let folder = store.folder(cluster);
        let inventory = Inventory::read_recent(&folder).await?;
        check(&inventory.foreign)?;
        key_use::check_writer(&folder, &inventory, &top.clusters, settings.allows_clear).await?;
        folder.make_private()?;
        if top.clusters.iter().any(|other| *other != cluster) {
            warn!(target: LOG_TARGET, "the archive also has the folders of other clusters, which are never pruned");
        }
        // An older base may still lead to the newest moment, but its files are the next to go.
        let base = inventory.bases.last().filter(|base| base.lacks.is_none()).cloned();
        if let Some((file, _)) = inventory.bases.last().and_then(|base| base.lacks.as_ref()) {
            warn!(target: LOG_TARGET, %file, "the newest base lacks a file; only --keep may delete there, so remove any expiry rule");
        }
        let mut reached = Reached::default();
        if let Some(base) = &base {
            reached.last = Some(Position { index: base.id.index, term: base.term, node: None });
            reached.log_after = base.id.index;
        }
        let newest = inventory.log.keys().max_by_key(|piece| piece.last);
        if let Some(piece) = newest.filter(|piece| piece.last >= reached.log_after) {
            reached.log_after = inventory.last_run_after().unwrap_or_default();
            reached.last = match folder.get_log(*piece).await {
                Ok(log) => Some(Position::after(&log)),
                Err(Fault::Damaged(_, why)) => {
                    warn!(target: LOG_TARGET, why, "the archive gets a new base");
                    None
                }
                Err(Fault::Failed(failure)) => return Err(failure),
            };
        }
        reached.base = base;
        info!(target: LOG_TARGET, url = %escape(&store.url.to_string()), %cluster, "archiving");
        Ok(Archiver { common, settings, folder, reached: RefCell::new(reached), has_written })
    }

    fn outage(&self, task: &'static str) -> Outage<'a> {
        Outage::new(task, self.settings, self.has_written)
    }

    /// Returns when another cluster answers, as after a restore.
    async fn follow_log(&self) -> Result<(), Failure> {
        let mut outage = self.outage("copying the log");
        let mut connected: Option<(Admin, NodeId)> = None;
        loop {
            let next = tokio::time::Instant::now() + COPY_EVERY;
            let round = async {
                let (leader, known) = match connected.take() {
                    Some((leader, id)) => (leader, Some(id)),
                    None => match connect::admin_at_leader(self.common).await? {
                        (leader, cluster) if cluster == self.folder.cluster => (leader, None),
                        _ => return Ok(false),
                    },
                };
                let id = self.catch_up(&leader).await?;
                // A former leader would forward all of the log.
                connected = known.is_none_or(|known| known == id).then_some((leader, id));
                Ok(true)
            };
            match round.await {
                Ok(true) => outage.end(),
                Ok(false) => return Ok(()),
                Err(Stop::Failed(failure)) => outage.bear(failure)?,
                Err(Stop::Diverged(failure)) => return Err(failure),
            }
            sleep_until(next).await;
        }
    }

    /// Stores the log up to its end, and returns the leader's id.
    async fn catch_up(&self, leader: &Admin) -> Result<NodeId, Stop> {
        loop {
            let last = self.reached.borrow().last;
            let Read { log, bytes, leader } = read_log(leader, last.map(|last| last.index)).await?;
            let after = log.after;
            let differs = |last: &Position| {
                last.term != after.term || last.node.is_some_and(|node| node != after.node)
            };
            if let Some(last) = last.filter(|last| {
                last.index > after.index || (last.index == after.index && differs(last))
            }) {
                return Err(Stop::Diverged(failure(
                    format!(
                        "the cluster does not have log entry {}, which {} has from it",
                        last.index, self.settings.url
                    ),
                    "the nodes' disks were probably set back. This archive has the lost events, so keep it, \
                     and give the archiver a new URL",
                )));
            }
            if !log.entries.is_empty() {
                let piece = Piece { first: after.index + 1, last: log.last().index };
                let size = bytes.len();
                self.folder.put(&Object::Log(piece), bytes).await?;
                self.reached.borrow_mut().unreported_bytes += size;
                self.has_written.set(true);
            }
            let mut reached = self.reached.borrow_mut();
            if last.is_none_or(|last| last.index < after.index) {
                reached.log_after = after.index;
                if let Some(last) = last {
                    warn!(
                        target: LOG_TARGET,
                        after = last.index,
                        "the cluster no longer has the log that the archive lacks, so the archive has a gap up to its next base"
                    );
                }
            }
            reached.last = Some(Position::after(&log));
            reached.until = Some(log.until);
            if log.hash.is_some() {
                return Ok(leader);
            }
        }
    }

    /// Tells the cluster how far the archive reaches. Never returns.
    async fn report(&self) {
        let mut outage = self.outage("reporting to the cluster");
        let mut admin = None;
        let mut reported: Option<(Instant, bool)> = None;
        loop {
            sleep(CHECK_EVERY).await;
            let Some(progress) = self.reached.borrow().progress() else { continue };
            let is_restorable = progress.restorable.is_some();
            let is_recent =
                |(at, was): (Instant, bool)| at.elapsed() < REPORT_EVERY && was == is_restorable;
            if reported.is_some_and(is_recent)
                && self.reached.borrow().unreported_bytes < REPORT_EVERY_BYTES
            {
                continue;
            }
            reported = Some((Instant::now(), is_restorable));
            self.reached.borrow_mut().unreported_bytes = 0;
            let report = async {
                let client = match admin.take() {
                    Some(client) => client,
                    None => connect::admin_of_cluster(self.common, self.folder.cluster)?,
                };
                client.note_archive(self.settings.url.to_string(), progress).await?;
                admin = Some(client);
                Ok(())
            };
            match report.await {
                Ok(()) => outage.end(),
                Err(failure) => outage.warn(&failure),
            }
        }
    }

    /// Returns when the store has lost an object that the newest moment needs, so that no moment is reported that
    /// cannot be restored.
    async fn watch_store(&self) {
        let mut pause = REPORT_EVERY;
        loop {
            sleep(pause).await;
            let began = Instant::now();
            let base = self.reached.borrow().usable_base().map(|base| base.id);
            let Some((base, last)) = base.zip(self.reached.borrow().last) else { continue };
            // If the store is down, copying the log fails too, and says so.
            let Ok(inventory) = Inventory::read_from(&self.folder, base).await else { continue };
            if key_use::refuse_mixing(&self.folder, &inventory).is_err() {
                return;
            }
            if inventory.route(last.index.max(base.index)).is_none() {
                warn!(
                    target: LOG_TARGET,
                    "objects that the newest moment needs are gone from the store, and are sent again; only --keep \
                     may delete there, so remove any expiry rule"
                );
                return;
            }
            pause = (began.elapsed() * WATCH_PAUSE_FACTOR).clamp(REPORT_EVERY, WATCH_PAUSE_MAX);
        }
    }

    /// Returns only after the base of a single run.
    async fn take_bases(&self) -> Result<Taken, Failure> {
        let mut outage = self.outage("taking a base");
        let mut pause = COPY_EVERY;
        let mut has_failed = false;
        let mut pruned: Option<Instant> = None;
        loop {
            // This waits for no base, because a full store takes none.
            if pruned.is_none_or(|at| at.elapsed() >= PRUNE_EVERY) {
                pruned = Some(Instant::now());
                if let Err(failure) = self.prune().await {
                    self.outage("pruning").warn(&failure);
                }
            }
            sleep(CHECK_EVERY).await;
            if !self.is_base_due() {
                continue;
            }
            match self.take_base(has_failed).await {
                Ok(taken) if self.settings.is_once => return self.prune().await.map(|()| taken),
                Ok(_) => {
                    outage.end();
                    pause = COPY_EVERY;
                    has_failed = false;
                    pruned = None;
                }
                Err(failure) => {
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
            now.time.millis_since(base.taken.time) >= self.settings.base_every_ms
                || base.key != self.settings.keys.writing()
        };
        self.settings.is_once || reached.usable_base().is_none_or(is_old)
    }

    /// Nodes share only their page files, so the node of the last base is asked first. After a failure, which may
    /// be that node's own, any is.
    async fn take_base(&self, has_failed: bool) -> Result<Taken, Failure> {
        let previous = self.reached.borrow().base.clone();
        let node = previous.as_ref().map(|base| NodeId(base.id.node));
        let admin = connect::admin_at_member(self.common, self.folder.cluster, |members| {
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
        self.has_written.set(true);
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
        let Some(keep_ms) = self.settings.keep_ms else { return Ok(()) };
        let reader = Reader::of(self.folder.clone()).await?;
        let usual_ms = self.settings.base_every_ms.saturating_add(CLOCK_JUMP_MS);
        if !self.settings.is_once && reader.newest_interval_ms() > usual_ms {
            warn!(
                target: LOG_TARGET,
                "the archive's newest moment is long after the base before it, so pruning waits for the next base; \
                 check the cluster's clock"
            );
            return Ok(());
        }
        let pruned = reader.prune(keep_ms, false).await?;
        if pruned.bytes > 0 {
            info!(target: LOG_TARGET, bases = pruned.bases, bytes = pruned.bytes, "pruned");
        }
        Ok(())
    }
}

impl Position {
    fn after(log: &ArchivedLog) -> Position {
        let last = log.last();
        Position { index: last.index, term: last.term, node: Some(last.node) }
    }
}

/// A piece of the log as the leader has sent it.
pub(super) struct Read {
    pub log: ArchivedLog,
    bytes: Vec<u8>,
    leader: NodeId,
}

pub(super) async fn read_log(admin: &Admin, after: Option<u64>) -> Result<Read, Failure> {
    let answer = admin.backup_log(after).await?;
    let bytes = BASE64_STANDARD.decode(answer.value.base64).map_err(anyhow::Error::from)?;
    let log = ArchivedLog::decode("the leader's piece of the log", &bytes)?;
    Ok(Read { log, bytes, leader: answer.answered_by })
}

fn warn_of_clock(now: &LogTime) {
    let [cluster_ms, own_ms] =
        [now.calendar().date(now.time), super::now()].map(|time: Timestamp| time.0 / 1000);
    if cluster_ms.abs_diff(own_ms) > CLOCK_DIFFERENCE_MAX_MS {
        warn!(
            target: LOG_TARGET,
            cluster = date_text(cluster_ms),
            here = date_text(own_ms),
            "this machine's clock differs from the cluster's, whose times the archive has"
        );
    }
}

/// The failures of one task.
struct Outage<'a> {
    task: &'static str,
    is_once: bool,
    has_written: &'a Cell<bool>,
    warned: Option<Instant>,
}

impl<'a> Outage<'a> {
    fn new(task: &'static str, settings: &Settings, has_written: &'a Cell<bool>) -> Outage<'a> {
        Outage { task, is_once: settings.is_once, has_written, warned: None }
    }

    /// Fails if trying again is pointless. Once the settings have worked, anything may be an outage: a store
    /// that starts up can refuse valid keys.
    fn bear(&mut self, failure: Failure) -> Result<(), Failure> {
        let passes_by_itself = failure.retryable
            || matches!(failure.exit, Exit::Unreachable | Exit::Unknown)
            || [Code::VersionMismatch, Code::StorageFailed]
                .iter()
                .any(|code| code.as_str() == failure.code);
        if self.is_once || !(passes_by_itself || self.has_written.get()) {
            return Err(failure);
        }
        self.warn(&failure);
        Ok(())
    }

    fn warn(&mut self, failure: &Failure) {
        if self.warned.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            self.warned = Some(Instant::now());
            let (cause, hint) = (escape(&failure.message), escape(&failure.hint));
            warn!(target: LOG_TARGET, %cause, %hint, "{} has failed, and is tried again", self.task);
        }
    }

    fn end(&mut self) {
        if self.warned.take().is_some() {
            info!(target: LOG_TARGET, "{} works again", self.task);
        }
    }
}
