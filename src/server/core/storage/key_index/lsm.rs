//! The index of keys in the directory `keys`, on `lsm-tree`.
//!
//! An entry is a key of the tree without a value: the channel, the hash and the sequence, big endian. The marks
//! are the value of one further key, after the byte [`FORMAT`].

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, io};

use lsm_tree::compaction::filter::Context;
use lsm_tree::compaction::{CompactionFilter, Factory, ItemAccessor, Leveled, Verdict};
use lsm_tree::config::{FilterPolicy, PinningPolicy};
use lsm_tree::{
    AbstractTree, AnyTree, Cache, Config, DescriptorTable, Guard, SeqNo, SequenceNumberCounter,
};
use parking_lot::{Mutex, RwLock};

use super::verify::{self, damaged};
use super::{Entries, KeyIndex, MERGE_BYTES_MAX, Marks, Query, Usage};
use crate::support::env::private;
use crate::types::{ChannelId, OrderKey, Seq};

/// An index of another format is built again.
const FORMAT: u8 = 1;
/// It sorts after all entries, and is shorter than one.
const MARKS_KEY: [u8; 9] = [u8::MAX; 9];
const CACHE_BYTES: u64 = 8 << 20;
const OPEN_FILES_MAX: usize = 64;
/// Their entries take 4 MiB of memory, and about as much on disk.
const EVENTS_PER_WRITE: u64 = 1 << 18;
const TABLE_BYTES: u64 = 8 << 20;
/// Each write adds a run of files, and a lookup reads from each. They are merged from the first number on, and
/// writes wait at the second.
const RUNS_TO_MERGE: u8 = 8;
const RUNS_MAX: usize = 32;

/// The first sequence that each channel still needs.
type Floors = BTreeMap<ChannelId, Seq>;

pub(crate) struct LsmIndex {
    dir: PathBuf,
    /// `None` until there is something to write.
    tree: RwLock<Option<AnyTree>>,
    /// Numbers the tree's versions.
    versions: SequenceNumberCounter,
    cache: Mutex<Option<Arc<Cache>>>,
    floors: Arc<Mutex<Floors>>,
    /// Whether files may hold nothing but removed channels.
    is_to_drop: AtomicBool,
    /// Whether files may hold removed channels beside others.
    is_to_rewrite: AtomicBool,
    usage: Mutex<Usage>,
    /// A merge may outlast its node, and must end before the directory is opened again.
    _directory_lock: Box<dyn Send + Sync>,
}

impl LsmIndex {
    pub fn new(dir: PathBuf, directory_lock: Box<dyn Send + Sync>) -> LsmIndex {
        LsmIndex {
            dir,
            tree: RwLock::default(),
            versions: SequenceNumberCounter::default(),
            cache: Mutex::default(),
            floors: Arc::default(),
            is_to_drop: AtomicBool::new(false),
            is_to_rewrite: AtomicBool::new(false),
            usage: Mutex::default(),
            _directory_lock: directory_lock,
        }
    }

    fn was_created(&self) -> io::Result<bool> {
        self.dir.join(verify::CURRENT).try_exists()
    }

    fn open_tree(&self) -> io::Result<AnyTree> {
        private::create_dir(&self.dir)?;
        if self.was_created()? {
            verify::prepare(&self.dir)?;
        }
        let cache = Arc::new(Cache::with_capacity_bytes(CACHE_BYTES));
        *self.cache.lock() = Some(cache.clone());
        let filter = Arc::new(DropUnneeded(AssertUnwindSafe(self.floors.clone())));
        // Lookups are by range, for which Bloom filters do nothing. Only the cache may hold blocks.
        let config =
            Config::new(&self.dir, self.versions.clone(), SequenceNumberCounter::default())
                .use_cache(cache)
                .use_descriptor_table(Some(Arc::new(DescriptorTable::new(OPEN_FILES_MAX))))
                .filter_policy(FilterPolicy::disabled())
                .index_block_pinning_policy(PinningPolicy::disabled())
                .index_block_partitioning_policy(PinningPolicy::all(true))
                .with_compaction_filter_factory(Some(filter));
        let tree = config.open().map_err(as_io)?;
        self.versions.fetch_max(tree.get_highest_seqno().map_or(0, |last| last + 1));
        Ok(tree)
    }

    fn measure(&self, tree: &AnyTree) {
        let mut usage = self.usage.lock();
        usage.disk_bytes = tree.disk_space();
        usage.is_congested = tree.l0_run_count() >= RUNS_MAX;
    }

    fn close(&self, tree: &mut Option<AnyTree>) {
        *tree = None;
        *self.cache.lock() = None;
        *self.usage.lock() = Usage::default();
    }

    fn remove_files(&self) -> io::Result<()> {
        let removed = if self.dir.is_file() {
            fs::remove_file(&self.dir)
        } else {
            fs::remove_dir_all(&self.dir)
        };
        match removed {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Takes the files that hold only removed channels out of the tree. Returns whether those had any entry.
    fn unlist_removed(&self) -> io::Result<bool> {
        let open = self.tree.read();
        let Some(tree) = &*open else { return Ok(false) };
        // While this is locked, no write begins a channel.
        let floors = self.floors.lock();
        let mut has_any = false;
        for gap in gaps(&floors) {
            if has_entries(tree, gap.clone())? {
                tree.drop_range(gap).map_err(as_io)?;
                has_any = true;
            }
        }
        Ok(has_any)
    }

    /// Merges all files, if some hold removed channels and it is no larger than other merges.
    fn rewrite_without_removed(&self, tree: &AnyTree) -> io::Result<()> {
        if tree.disk_space() > MERGE_BYTES_MAX || !self.is_to_rewrite.swap(false, Ordering::SeqCst)
        {
            return Ok(());
        }
        let gaps = gaps(&self.floors.lock());
        for gap in gaps {
            if has_entries(tree, gap)? {
                return tree.major_compact(TABLE_BYTES, SeqNo::MAX).map_err(as_io);
            }
        }
        Ok(())
    }
}

impl KeyIndex for LsmIndex {
    fn open(&self) -> io::Result<Option<Marks>> {
        let mut open = self.tree.write();
        self.close(&mut open);
        let tree = self.was_created()?.then(|| self.open_tree()).transpose()?;
        let Some(tree) = tree.filter(|tree| tree.table_count() > 0) else {
            // A crash or a full disk may have ended the first write.
            self.close(&mut open);
            return self.remove_files().map(|()| None);
        };
        let stored = tree.get(MARKS_KEY, SeqNo::MAX).map_err(as_io)?;
        let marks = match stored.as_deref() {
            Some([FORMAT, rest @ ..]) => postcard::from_bytes::<Marks>(rest).ok(),
            _ => None,
        };
        let marks = marks.ok_or_else(|| damaged("it has no marks of this format"))?;
        *self.floors.lock() = floors_of(&marks);
        self.is_to_drop.store(true, Ordering::SeqCst);
        self.measure(&tree);
        *open = Some(tree);
        Ok(Some(marks))
    }

    fn write(&self, entries: &Entries, marks: &Marks) -> io::Result<()> {
        if self.tree.read().is_none() {
            *self.tree.write() = Some(self.open_tree()?);
        }
        let open = self.tree.read();
        let tree = open.as_ref().ok_or_else(|| io::Error::other("the index was closed"))?;
        // A merge must keep a new channel's entries at once, and a removed one's until these marks are stored.
        self.floors.lock().extend(floors_of(marks));
        let mut ingestion = tree.ingestion().map_err(as_io)?;
        for (channel, entries) in &entries.0 {
            for (key, seq) in entries.sorted() {
                ingestion.write(&encode(*channel, key, seq)[..], &[][..]).map_err(as_io)?;
            }
        }
        let value = postcard::to_extend(marks, vec![FORMAT]).map_err(io::Error::other)?;
        ingestion.write(&MARKS_KEY[..], value).map_err(as_io)?;
        ingestion.finish().map_err(as_io)?;
        let earlier = std::mem::replace(&mut *self.floors.lock(), floors_of(marks));
        if earlier.keys().any(|channel| !marks.channels.contains_key(channel)) {
            self.is_to_drop.store(true, Ordering::SeqCst);
        }
        self.measure(tree);
        Ok(())
    }

    fn find(&self, query: &Query) -> io::Result<Vec<Seq>> {
        let open = self.tree.read();
        let Some(tree) = &*open else { return Ok(Vec::new()) };
        let bound = |seq| encode(query.channel, query.key, seq);
        let found = tree.range(bound(query.range.start)..bound(query.range.end), SeqNo::MAX, None);
        let seq = |entry: lsm_tree::Result<lsm_tree::UserKey>| {
            let entry = decode(&entry.map_err(as_io)?);
            entry.map(|(_, seq)| seq).ok_or_else(|| damaged("an entry is malformed"))
        };
        query.take(found.map(Guard::key).map(seq)).into_iter().collect()
    }

    fn drop_removed(&self) -> io::Result<()> {
        if !self.is_to_drop.swap(false, Ordering::SeqCst) || !self.unlist_removed()? {
            return Ok(());
        }
        self.is_to_rewrite.store(true, Ordering::SeqCst);
        // Earlier versions of the tree keep the files, until a merge or until it is opened again. The old tree
        // answers on if that fails.
        if let Some(tree) = &mut *self.tree.write() {
            *tree = self.open_tree()?;
            self.measure(tree);
        }
        Ok(())
    }

    fn compact(&self) -> io::Result<bool> {
        let open = self.tree.read();
        let Some(tree) = &*open else { return Ok(false) };
        let strategy =
            Leveled::default().with_l0_threshold(RUNS_TO_MERGE).with_table_target_size(TABLE_BYTES);
        let before = self.versions.get();
        // No reader asks for an earlier version. A lower threshold would keep the merged files until the next merge.
        tree.compact(Arc::new(strategy), SeqNo::MAX).map_err(as_io)?;
        if self.versions.get() == before {
            self.rewrite_without_removed(tree)?;
        }
        self.measure(tree);
        Ok(self.versions.get() > before)
    }

    fn delete(&self) -> io::Result<()> {
        let mut open = self.tree.write();
        self.close(&mut open);
        self.floors.lock().clear();
        self.remove_files()
    }

    fn usage(&self) -> Usage {
        let memory_bytes = self.cache.lock().as_ref().map_or(0, |cache| cache.size());
        Usage { memory_bytes, ..*self.usage.lock() }
    }

    fn events_per_write(&self) -> u64 {
        EVENTS_PER_WRITE
    }
}

/// The ranges of keys before, between and after the channels that are needed.
fn gaps(floors: &Floors) -> Vec<Range<[u8; 20]>> {
    let first_key = |channel| encode(ChannelId(channel), OrderKey(0), 0);
    let starts = std::iter::once(0).chain(floors.keys().map(|id| id.0.saturating_add(1)));
    let ends = floors.keys().map(|id| id.0).chain([u64::MAX]);
    let gaps = starts.zip(ends).filter(|(start, end)| start < end);
    gaps.map(|(start, end)| first_key(start)..first_key(end)).collect()
}

fn has_entries(tree: &AnyTree, range: Range<[u8; 20]>) -> io::Result<bool> {
    let first = tree.range(range, SeqNo::MAX, None).next();
    Ok(first.map(Guard::key).transpose().map_err(as_io)?.is_some())
}

fn encode(channel: ChannelId, key: OrderKey, seq: Seq) -> [u8; 20] {
    let mut bytes = [0; 20];
    bytes[..8].copy_from_slice(&channel.0.to_be_bytes());
    bytes[8..12].copy_from_slice(&key.0.to_be_bytes());
    bytes[12..].copy_from_slice(&seq.to_be_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<(ChannelId, Seq)> {
    let bytes: &[u8; 20] = bytes.try_into().ok()?;
    let channel = ChannelId(u64::from_be_bytes(*bytes.first_chunk()?));
    Some((channel, u64::from_be_bytes(*bytes.last_chunk()?)))
}

fn floors_of(marks: &Marks) -> Floors {
    marks.channels.iter().map(|(channel, range)| (*channel, range.start)).collect()
}

fn as_io(error: lsm_tree::Error) -> io::Error {
    match error {
        lsm_tree::Error::Io(error) => error,
        lsm_tree::Error::Unrecoverable => damaged("one of its files is missing or not whole"),
        other => damaged(&format!("{other:?}")),
    }
}

/// Gives each merge the floors of its time.
struct DropUnneeded(AssertUnwindSafe<Arc<Mutex<Floors>>>);

impl Factory for DropUnneeded {
    fn name(&self) -> &str {
        "drop-unneeded"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(Needed(self.0.lock().clone()))
    }
}

struct Needed(Floors);

impl CompactionFilter for Needed {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        let is_needed = decode(item.key())
            .is_none_or(|(channel, seq)| self.0.get(&channel).is_some_and(|floor| *floor <= seq));
        Ok(if is_needed { Verdict::Keep } else { Verdict::Destroy })
    }
}
