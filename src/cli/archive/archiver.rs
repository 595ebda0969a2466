//! The archiver: copies the log each second, takes bases, and reports to the cluster how far it has come.
//!
//! These run beside each other, each on its own connection. A moment can be restored once a base and all
//! the log since are stored, and only then is it reported.

mod bases;
mod key_file;
mod log;
mod outage;
mod reached;
mod report;
mod start;

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;
use tokio::signal::unix::SignalKind;
use tokio::time::sleep;
use tracing::info;

pub(super) use self::log::read_log;
use self::outage::Outage;
use self::reached::Reached;
use super::encryption::Keys;
use super::failure;
use super::store::{Folder, Store};
use super::url::Url;
use crate::args::Common;
use crate::support::connect;
use crate::support::exit::Failure;
use crate::support::interrupt::{Interrupts, Shutdown};
use crate::types::{ClusterId, NodeId};

pub(super) const LOG_TARGET: &str = "aqueduct::archive";

/// The time for the rest of the log after a signal. systemd, Compose and Kubernetes wait for 30 s.
pub const STOP_GRACE: Duration = Duration::from_secs(25);
const COPY_EVERY: Duration = Duration::from_secs(1);
/// How often one task looks at what another has reached.
const CHECK_EVERY: Duration = Duration::from_millis(100);

pub struct Settings {
    pub url: Url,
    pub uses_cloud_credentials: bool,
    pub key_file: Option<PathBuf>,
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

/// Runs until it has taken its one base, or until what was acknowledged before a signal can be restored.
pub async fn run(
    common: &Common,
    settings: &Settings,
    shutdown: &mut Shutdown,
) -> Result<Option<Taken>, Failure> {
    let keys = Keys::read(settings.key_file.as_deref())?;
    let store = Store::create(&settings.url, settings.uses_cloud_credentials)?.with_keys(keys);
    let store = if settings.is_once { store } else { store.impatient() };
    let process =
        Process { common, settings, has_written: Cell::new(false), is_stopping: Cell::new(false) };
    let out_of_time = async {
        shutdown.requested().await;
        if settings.is_once {
            return Ok(None);
        }
        process.is_stopping.set(true);
        // Programs such as `timeout` send SIGTERM twice, so only Ctrl-C cuts the last copy short.
        let mut ctrl_c = Interrupts::of(&[SignalKind::interrupt()])?;
        info!(target: LOG_TARGET, "told to stop; the rest of the log is stored first, unless SIGINT follows");
        let cause = tokio::select! {
            () = sleep(STOP_GRACE) => "its time ran out",
            () = ctrl_c.any() => "Ctrl-C or SIGINT has cut the last copy short",
        };
        Err::<Option<Taken>, Failure>(unfinished(cause))
    };
    tokio::select! {
        ended = process.archive(store) => ended,
        ended = out_of_time => ended,
    }
}

/// The failure of an archiver that has to stop too early.
fn unfinished(cause: &str) -> Failure {
    failure(
        format!("the archiver has stopped, and the archive may lack acknowledged events: {cause}"),
        "start it again soon, because the nodes keep the log for it only for a while",
    )
}

/// What lasts when the archiver starts over.
struct Process<'a> {
    common: &'a Common,
    settings: &'a Settings,
    has_written: Cell<bool>,
    is_stopping: Cell<bool>,
}

impl Process<'_> {
    async fn archive(&self, mut store: Store) -> Result<Option<Taken>, Failure> {
        loop {
            let archiver = self.start(&store).await?;
            tokio::select! {
                is_finished = archiver.finish() => if is_finished? { return Ok(None) },
                result = archiver.follow_log() => result?,
                () = archiver.report(), if !self.settings.is_once => {}
                () = archiver.watch_store() => {}
                keys = archiver.new_keys() => store = store.with_keys(keys),
                taken = archiver.take_bases() => return taken.map(Some),
            }
        }
    }

    async fn start(&self, store: &Store) -> Result<Archiver<'_>, Failure> {
        let mut outage = Outage::new("the start", self);
        loop {
            match Archiver::start(self, store).await {
                Ok(archiver) => return Ok(archiver),
                Err(failure) if self.is_stopping.get() => return Err(unfinished(&failure.message)),
                Err(failure) => outage.bear_for_a_while(failure)?,
            }
            sleep(COPY_EVERY).await;
        }
    }
}

/// The archiver of one cluster.
struct Archiver<'a> {
    process: &'a Process<'a>,
    folder: Folder,
    reached: RefCell<Reached>,
}

impl Archiver<'_> {
    /// Returns after a signal, once the other tasks have stored all that was acknowledged before it. `false`
    /// if the store has lost some of that, so that the archiver has to start over.
    async fn finish(&self) -> Result<bool, Failure> {
        while !self.process.is_stopping.get() {
            sleep(CHECK_EVERY).await;
        }
        let end = async {
            let admin = connect::admin_of_cluster(self.process.common, self.folder.cluster)?;
            read_log(&admin, None).await
        };
        let end = end.await.map_err(|failure| unfinished(&failure.message))?.log.last().index;
        while !self.reached.borrow().can_restore(end) {
            sleep(CHECK_EVERY).await;
        }
        let mut outage = Outage::new("checking the store", self.process);
        loop {
            match self.has_lost_objects().await {
                Ok(has_lost) => return Ok(!has_lost),
                Err(failure) => outage.warn(&failure),
            }
            sleep(COPY_EVERY).await;
        }
    }
}
