//! Tells the cluster what can be restored, and checks that this stays true.

use std::time::{Duration, Instant};

use tokio::time::sleep;
use tracing::warn;

use super::outage::Outage;
use super::{Archiver, CHECK_EVERY, LOG_TARGET};
use crate::archive::inventory::Inventory;
use crate::archive::key_use;
use crate::archive::url::Url;
use crate::support::connect::{self, Admin};
use crate::support::exit::Failure;
use crate::wire::admin::{ArchiveReport, OverviewQuery};

const REPORT_EVERY: Duration = Duration::from_secs(10);
/// The nodes keep the log until it is reported, so a busy archiver reports sooner.
const REPORT_EVERY_BYTES: usize = 64 << 20;
/// The check of the store takes about a hundredth of the time, however large the archive is.
const WATCH_PAUSE_FACTOR: u32 = 100;
const WATCH_PAUSE_MAX: Duration = Duration::from_secs(600);
/// The pauses between checks double up to this, because stores charge for each listing.
const WATCH_PAUSE_USUAL: Duration = Duration::from_secs(60);

/// What the cluster was told of the archive at `url`.
pub async fn known_archive(admin: &Admin, url: &Url) -> Result<Option<ArchiveReport>, Failure> {
    let mut query = OverviewQuery::default();
    query.max = 0;
    let (archives, url) = (admin.overview(&query).await?.value.archives, url.to_string());
    Ok(archives.into_iter().find(|archive| archive.url == url))
}

impl Archiver<'_> {
    /// Tells the cluster how far the archive reaches. Never returns.
    pub(super) async fn report(&self) {
        let mut outage = Outage::new("reporting to the cluster", self.process);
        let mut admin = None;
        let mut reported: Option<(Instant, _)> = None;
        loop {
            sleep(CHECK_EVERY).await;
            let Some(progress) = self.reached.borrow().progress() else { continue };
            let state =
                (progress.restorable.is_some(), progress.pruning.as_ref().map(Result::is_ok));
            if reported.is_some_and(|(at, was)| at.elapsed() < REPORT_EVERY && was == state)
                && self.reached.borrow().unreported_bytes < REPORT_EVERY_BYTES
            {
                continue;
            }
            reported = Some((Instant::now(), state));
            self.reached.borrow_mut().unreported_bytes = 0;
            let report = async {
                let client = match admin.take() {
                    Some(client) => client,
                    None => connect::admin_of_cluster(self.process.common, self.folder.cluster)?,
                };
                client.note_archive(self.process.settings.url.to_string(), progress).await?;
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
    pub(super) async fn watch_store(&self) {
        let mut outage = Outage::new("checking the store", self.process);
        let mut pause = REPORT_EVERY;
        loop {
            sleep(pause).await;
            let began = Instant::now();
            match self.has_lost_objects().await {
                Ok(true) => return,
                Ok(false) => outage.end(),
                // The time that a failure has taken says nothing about the archive's size.
                Err(failure) => {
                    outage.warn(&failure);
                    continue;
                }
            }
            let least = WATCH_PAUSE_USUAL.min(pause * 2);
            pause = (began.elapsed() * WATCH_PAUSE_FACTOR).clamp(least, WATCH_PAUSE_MAX);
        }
    }

    /// Whether the store no longer gives the moment that the archiver has reached.
    pub(super) async fn has_lost_objects(&self) -> Result<bool, Failure> {
        let base = self.reached.borrow().usable_base().map(|base| base.id);
        let Some((base, last)) = base.zip(self.reached.borrow().last) else { return Ok(false) };
        let inventory = Inventory::read_from(&self.folder, base, last.index).await?;
        if key_use::refuse_mixing(&self.folder, &inventory).is_err() {
            return Ok(true);
        }
        let has_lost = inventory.route(last.index.max(base.index)).is_none();
        if has_lost {
            warn!(
                target: LOG_TARGET,
                "objects that the newest moment needs are gone from the store; only --keep may delete there, so \
                 remove any expiry rule"
            );
        }
        Ok(has_lost)
    }
}
