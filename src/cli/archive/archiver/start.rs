//! Finds out where the archive ends, and whether it has what the cluster was told.

use std::cell::RefCell;

use tracing::{info, warn};

use super::reached::{Position, Reached};
use super::report::known_archive;
use super::{Archiver, LOG_TARGET, Process, read_log};
use crate::archive::inventory::Inventory;
use crate::archive::object::Object;
use crate::archive::store::{Fault, Store, refuse_foreign};
use crate::archive::{date_text, failure, key_use, now};
use crate::server::offline::LogTime;
use crate::support::connect::{self, Admin};
use crate::support::exit::Failure;
use crate::support::output::escape;
use crate::types::{Timestamp, advice};
use crate::wire::admin::{ArchiveProgress, ArchiveReport};

/// A greater difference between the cluster's clock and this machine's is logged.
const CLOCK_DIFFERENCE_MAX_MS: u64 = 10_000;

impl<'a> Archiver<'a> {
    /// Finds out where the archive of the cluster ends.
    pub(super) async fn start(
        process: &'a Process<'a>,
        store: &Store,
    ) -> Result<Archiver<'a>, Failure> {
        // A stray file must not stop an archiver that has been running.
        let check = |foreign: &[String]| {
            if process.has_written.get() { Ok(()) } else { refuse_foreign(&store.url, foreign) }
        };
        let top = store.top().await?;
        check(&top.foreign)?;
        let (leader, cluster) = connect::admin_at_leader(process.common).await?;
        warn_of_clock(&read_log(&leader, None).await?.log.until);
        // This comes before the listing, which must then show all that was reported.
        let known = known_archive(&leader, &store.url).await?;
        let folder = store.folder(cluster);
        let inventory = Inventory::read_recent(&folder).await?;
        check(&inventory.foreign)?;
        key_use::check_writer(&folder, &inventory, &top.clusters, process.settings.allows_clear)
            .await?;
        folder.make_private()?;
        if let Some(known) = known {
            compare_with_report(process, &leader, &inventory, known).await?;
        }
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
            reached.last = Some(Position::of_base(base));
            reached.log_after = base.id.index;
        }
        let newest = inventory.log.keys().max_by_key(|piece| piece.last);
        if let Some(piece) = newest.filter(|piece| piece.last >= reached.log_after) {
            reached.log_after = inventory.last_run_after().unwrap_or_default();
            reached.last = match folder.get_log(*piece).await {
                Ok(log) => Some(Position::after(&log, None)),
                Err(Fault::Damaged(_, why)) => {
                    warn!(target: LOG_TARGET, why, "the archive gets a new base");
                    None
                }
                Err(Fault::Failed(failure)) => return Err(failure),
            };
        }
        reached.base = base;
        info!(target: LOG_TARGET, url = %escape(&store.url.to_string()), %cluster, "archiving");
        Ok(Archiver { process, folder, reached: RefCell::new(reached) })
    }
}

/// Takes back a reported moment that the store cannot give. Fails if the whole archive is gone, because an empty
/// place is more often a wrong one, such as a volume that is not mounted.
async fn compare_with_report(
    process: &Process<'_>,
    leader: &Admin,
    inventory: &Inventory,
    known: ArchiveReport,
) -> Result<(), Failure> {
    let has_had_base = known.restorable_until_ms.is_some() || known.lacks_objects;
    let newest = inventory.bases.last().map_or(0, |base| base.id.index);
    if !has_had_base || inventory.route(known.index.max(newest)).is_some() {
        return Ok(());
    }
    let url = known.url;
    if !known.lacks_objects && !process.settings.is_once {
        let progress = ArchiveProgress { lacks_objects: true, ..ArchiveProgress::default() };
        leader.note_archive(url.clone(), progress).await?;
    }
    if inventory.records.keys().any(|record| matches!(record, Object::Base(_))) {
        warn!(target: LOG_TARGET, index = known.index, "the store lacks objects of the moment that was last reported");
        return Ok(());
    }
    Err(failure(
        format!(
            "the cluster knows an archive at {url} up to log entry {}, but that place has no base of it",
            known.index
        ),
        format!(
            "check that the volume is mounted, or that the store is the right one; to begin a new archive there, run {}",
            advice!(archive_forget, &url)
        ),
    ))
}

fn warn_of_clock(time: &LogTime) {
    let [cluster_ms, own_ms] =
        [time.calendar().date(time.time), now()].map(|time: Timestamp| time.0 / 1000);
    if cluster_ms.abs_diff(own_ms) > CLOCK_DIFFERENCE_MAX_MS {
        warn!(
            target: LOG_TARGET,
            cluster = date_text(cluster_ms),
            here = date_text(own_ms),
            "this machine's clock differs from the cluster's, whose times the archive has"
        );
    }
}
