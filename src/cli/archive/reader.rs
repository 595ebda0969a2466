//! Finds the moments that an archive can give, and says why it cannot give another.

use futures::TryStreamExt;
use serde::Serialize;

use super::encryption::{Keys, WRONG_KEY};
use super::inventory::{Base, Inventory};
use super::object::{Object, Piece};
use super::progress::Progress;
use super::store::{Fault, Folder, Store};
use super::url::Url;
use super::{date_text, failure};
use crate::server::machine::Calendar;
use crate::server::offline::{ArchiveReplay, ArchivedLog, LogTime, OfflineError, ReplayError};
use crate::server::storage::is_snapshot;
use crate::support::exit::Failure;
use crate::types::{ClusterId, Timestamp, advice};

/// A message names at most this many objects.
const NAMED_MAX: usize = 10;

/// The moment to restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Until {
    Newest,
    Index(u64),
    /// A date of the cluster, in milliseconds.
    Date(u64),
}

/// Consecutive moments that can all be restored.
#[derive(Debug, Clone, Serialize)]
pub struct Period {
    pub first_index: u64,
    pub last_index: u64,
    pub from_ms: u64,
    pub until_ms: u64,
}

/// The archive of one cluster.
pub struct Reader {
    pub(super) folder: Folder,
    pub(super) inventory: Inventory,
    /// Oldest first.
    pub periods: Vec<Period>,
    /// The newest one that the archive has. It corrects the dates of a time in which the clock was wrong.
    pub(super) calendar: Calendar,
    /// Whether the periods include what can be restored only with `--give-up-lost`.
    pub(super) accepts_loss: bool,
}

impl Reader {
    pub async fn open(
        url: &Url,
        cluster: Option<ClusterId>,
        uses_cloud_credentials: bool,
        keys: Keys,
    ) -> Result<Reader, Failure> {
        Reader::of(Store::open(url, uses_cloud_credentials)?.with_keys(keys).choose(cluster).await?)
            .await
    }

    pub(super) async fn of(folder: Folder) -> Result<Reader, Failure> {
        let inventory = Inventory::read(&folder).await?;
        let mut reader = Reader {
            folder,
            inventory,
            periods: Vec::new(),
            calendar: Calendar::default(),
            accepts_loss: false,
        };
        reader.find_periods().await?;
        Ok(reader)
    }

    pub fn url(&self) -> &Url {
        &self.folder.store.url
    }

    pub fn cluster(&self) -> ClusterId {
        self.folder.cluster
    }

    /// The number of whole bases, and the size of all objects.
    pub fn size(&self) -> (usize, u64) {
        (self.inventory.whole_bases().count(), self.inventory.bytes())
    }

    /// The number of bases that can be restored only with `--give-up-lost`.
    pub fn damaged_base_count(&self) -> usize {
        self.damaged_bases().count()
    }

    pub(super) async fn set_accepts_loss(&mut self, accepts_loss: bool) -> Result<(), Failure> {
        self.accepts_loss = accepts_loss;
        self.find_periods().await
    }

    async fn find_periods(&mut self) -> Result<(), Failure> {
        let spans = loop {
            match self.spans().await {
                Ok(spans) => break spans,
                Err(Fault::Damaged(object, why)) => {
                    self.inventory.exclude(&self.folder, object, why).await?
                }
                Err(Fault::Failed(failure)) => {
                    if failure.code != WRONG_KEY || !self.leave_out_locked_log().await? {
                        return Err(failure);
                    }
                }
            }
        };
        self.calendar = spans.last().map(|(.., end)| end.calendar()).unwrap_or_default();
        let period = |(base, last_index, end): (Base, u64, LogTime)| Period {
            first_index: base.id.index,
            last_index,
            from_ms: self.date_ms(base.taken.time),
            until_ms: self.date_ms(end.time),
        };
        self.periods = spans.into_iter().map(period).collect();
        Ok(())
    }

    /// The first base, the last index and the end of each period.
    async fn spans(&self) -> Result<Vec<(Base, u64, LogTime)>, Fault> {
        let mut spans = Vec::new();
        let with_loss = self.accepts_loss.then(|| self.inventory_with_loss());
        let inventory = with_loss.as_ref().unwrap_or(&self.inventory);
        for (base, last) in inventory.periods() {
            let bases = inventory.whole_bases().filter(|base| base.id.index == last);
            let mut ends = Vec::from_iter(bases.map(|base| base.taken.clone()));
            if let Some(piece) = self.inventory.pieces_after(base.id.index, last).pop() {
                ends.push(self.folder.get_log(piece).await?.until);
            }
            spans.push((
                base.clone(),
                last,
                ends.into_iter().max_by_key(|end| end.time).unwrap_or_default(),
            ));
        }
        Ok(spans)
    }

    pub(super) fn date_ms(&self, time: Timestamp) -> u64 {
        self.calendar.date(time).0 / 1000
    }

    /// Runs `work`, and again without each object that turns out to be damaged. Another base, or the pieces of
    /// a second archiver, may lead to the same moment.
    pub(super) async fn despite_damage<T>(
        &mut self,
        mut work: impl AsyncFnMut(&Reader) -> Result<T, Fault>,
    ) -> Result<T, Failure> {
        loop {
            match work(self).await {
                Err(Fault::Damaged(..)) if self.read_again_if_pruned().await? => {}
                Err(Fault::Damaged(object, why))
                    if !self.inventory.damaged.contains_key(&object) =>
                {
                    self.inventory.exclude(&self.folder, object, why).await?;
                    self.find_periods().await?;
                }
                result => return Ok(result?),
            }
        }
    }

    /// Pruning begins with the oldest base. What it has deleted since the listing is no damage.
    pub(super) async fn read_again_if_pruned(&mut self) -> Result<bool, Failure> {
        let Some(oldest) = self.inventory.bases.first() else { return Ok(false) };
        if self.folder.has(&Object::Base(oldest.id)).await? {
            return Ok(false);
        }
        self.inventory = Inventory::read(&self.folder).await?;
        self.find_periods().await?;
        Ok(true)
    }

    /// The last entry of a moment.
    pub(super) async fn index_of(&self, until: Until) -> Result<u64, Fault> {
        let ms = match until {
            Until::Index(index) => return Ok(index),
            Until::Newest => {
                return self.inventory.newest_index().ok_or_else(|| self.refusal(until).into());
            }
            Until::Date(ms) => ms,
        };
        let covers = |period: &&Period| (period.from_ms..=period.until_ms).contains(&ms);
        let period = self.periods.iter().rfind(covers).ok_or_else(|| self.refusal(until))?;
        let mut pieces = &self.inventory.pieces_after(period.first_index, period.last_index)[..];
        let mut index = period.last_index;
        // A binary search for the first piece that ends later.
        while let Some(piece) = pieces.get(pieces.len() / 2) {
            let log = self.folder.get_log(*piece).await?;
            if self.date_ms(log.until.time) <= ms {
                pieces = &pieces[pieces.len() / 2 + 1..];
                continue;
            }
            let later = log
                .entries
                .iter()
                .find(|entry| entry.stamp().is_some_and(|stamp| self.date_ms(stamp) > ms));
            index = later.map_or(piece.last, |entry| entry.id.index - 1);
            pieces = &pieces[..pieces.len() / 2];
        }
        Ok(index.max(period.first_index))
    }

    /// Says why a moment cannot be restored, and which is the last one before it that can.
    pub(super) fn refusal(&self, until: Until) -> Failure {
        let is_before = |period: &Period| match until {
            Until::Newest => true,
            Until::Index(index) => period.last_index < index,
            Until::Date(ms) => period.until_ms < ms,
        };
        let (earlier, later) = self.periods.split_at(self.periods.partition_point(is_before));
        let mut causes = self.defects();
        let hole = earlier.last().and_then(|period| self.inventory.hole_after(period.last_index));
        let hole = hole.filter(|hole| !self.inventory.is_locked(*hole.start()));
        causes.extend(hole.map(|hole| self.missing_log(*hole.start(), *hole.end())));
        if causes.is_empty() {
            causes.push(match (earlier.last(), later.first()) {
                (Some(_), _) => "the archive ends before that".into(),
                (None, Some(_)) => "the archive begins after that".into(),
                (None, None) => "the archive has no complete base yet".into(),
            });
        }
        let more = causes.len().saturating_sub(NAMED_MAX);
        causes.drain(..more);
        causes.extend((more > 0).then(|| format!("{more} more objects are missing or damaged")));
        let moment = match until {
            Until::Newest => "the newest moment".into(),
            Until::Index(index) => format!("log entry {index}"),
            Until::Date(ms) => date_text(ms),
        };
        let message =
            format!("{moment} cannot be restored from {}: {}", self.url(), causes.join("; "));
        let mut hints = Vec::new();
        hints.extend(earlier.last().map(|period| {
            let (date, index) = (date_text(period.until_ms), period.last_index);
            format!(
                "the last moment before it that can be restored is {date}: --until index:{index}"
            )
        }));
        hints.extend(later.first().map(|period| {
            let (date, index) = (date_text(period.from_ms), period.first_index);
            format!("the first moment after it is {date}: --until index:{index}")
        }));
        if hints.is_empty() || self.has_damaged_file() {
            hints.push(self.repair_hint());
        }
        let leads_further = |base: &Base| {
            let is_in_time = match until {
                Until::Newest => true,
                Until::Index(index) => base.id.index <= index,
                Until::Date(ms) => self.date_ms(base.taken.time) <= ms,
            };
            let reached = earlier.last().map(|period| period.last_index);
            is_in_time && Some(self.inventory.reach(base.id.index)) > reached
        };
        if !self.accepts_loss && self.damaged_bases().any(leads_further) {
            hints.push(
                "if the cluster is gone, restore with --give-up-lost, which loses only what those files held"
                    .into(),
            );
        }
        let wanted = match until {
            Until::Newest => self.inventory.newest_index(),
            Until::Index(index) => Some(index),
            Until::Date(_) => earlier.last().map(|period| period.last_index.saturating_add(1)),
        };
        if wanted.is_some_and(|index| self.needs_missing_key(index)) {
            hints.insert(0, "add that key to the key file, which may list several".into());
            return Failure::usage(message).code(WRONG_KEY).hint(hints.join("\n"));
        }
        failure(message, hints.join("\n"))
    }

    fn has_damaged_file(&self) -> bool {
        self.inventory.damaged.keys().any(|object| matches!(object, Object::File { .. }))
    }

    /// An archiver takes a file of the right length for whole.
    pub fn repair_hint(&self) -> String {
        let first =
            if self.has_damaged_file() { "delete the damaged files, and then " } else { "" };
        format!(
            "while the cluster runs, {first}take a new base with {}",
            advice!(archive_once, self.url())
        )
    }

    /// What the key file does not open, and the damage.
    pub fn defects(&self) -> Vec<String> {
        [self.locks(), self.damage()].concat()
    }

    /// The objects that are known to be damaged, and the files that bases lack.
    pub(super) fn damage(&self) -> Vec<String> {
        let lacking = self.inventory.bases.iter().filter_map(|base| {
            let (file, count) = base.lacks.as_ref()?;
            let state =
                if self.inventory.files.contains_key(file) { "is cut short" } else { "is missing" };
            let more = if *count > 1 {
                format!(", and {} more of its files", count - 1)
            } else {
                String::new()
            };
            let is_named = *count == 1 && self.inventory.damaged.contains_key(file);
            (!is_named).then(|| {
                format!(
                    "{} of the base at log entry {} {state}{more}",
                    self.folder.name(file),
                    base.id.index
                )
            })
        });
        self.inventory.damaged.values().cloned().chain(lacking).collect()
    }

    pub(super) fn missing_log(&self, first: u64, last: u64) -> String {
        let name = self.folder.name(&Object::Log(Piece { first, last }));
        format!("log entries {first} to {last} are missing ({name})")
    }

    pub(super) fn bytes_of(&self, pieces: &[Piece]) -> u64 {
        pieces.iter().filter_map(|piece| self.inventory.log.get(piece)).sum()
    }

    /// The state of a base, for which only its snapshot is read.
    pub(super) async fn state_of(&self, base: &Base) -> Result<ArchiveReplay, Fault> {
        let record = Object::Base(base.id);
        let stored = self.folder.get_base(&record).await?;
        let Some(file) = stored.head.files.iter().find(|file| is_snapshot(&file.name)) else {
            let why = format!("{} lists no snapshot", self.folder.name(&record));
            return Err(Fault::Damaged(record, why));
        };
        Ok(ArchiveReplay::of_snapshot(
            &file.name,
            self.folder.get(&self.folder.file(&stored, file)).await?,
        )?)
    }

    /// Passes these pieces to `apply`, in their order.
    pub(super) async fn replay(
        &self,
        pieces: &[Piece],
        progress: &mut Progress,
        apply: &mut dyn FnMut(&ArchivedLog) -> Result<(), ReplayError>,
    ) -> Result<(), Fault> {
        let mut fetched = self.folder.get_all(pieces.iter().copied().map(Object::Log).collect());
        while let Some((object, bytes)) = fetched.try_next().await? {
            apply(&self.folder.log_of(&object, &bytes).await?)
                .map_err(|error| self.explain(&object, error))?;
            progress.add(bytes.len());
        }
        Ok(())
    }

    fn explain(&self, object: &Object, error: ReplayError) -> Failure {
        let (why, confirmed, release) = match error {
            ReplayError::Diverged { why, confirmed, release } => (why, confirmed, release),
            ReplayError::Offline(error) => return OfflineError::into(error),
        };
        let last_good =
            format!("the last index that is known to be right: --until index:{confirmed}");
        let hint = match release {
            Some(release) => format!("use release {release}, which wrote it, or {last_good}"),
            None => format!("the cluster's disks were probably set back; use {last_good}"),
        };
        failure(format!("{}: {why}", self.folder.name(object)), hint)
    }
}
