//! How far the archive reaches, which all tasks of an archiver share.

use crate::archive::inventory::Base;
use crate::server::offline::{ArchivedLog, LogTime};
use crate::types::{EntryId, NodeId, Timestamp};
use crate::wire::admin::{ArchiveProgress, EntryMark};

/// The last entry that is stored.
#[derive(Debug, Clone, Copy)]
pub struct Position {
    pub index: u64,
    term: u64,
    /// A base does not say which node has proposed it.
    node: Option<NodeId>,
    /// The last entry with commands up to it. A base does not have that either.
    mark: Option<EntryMark>,
    /// No entry up to it is later than this.
    until: Option<Timestamp>,
}

impl Position {
    pub fn of_base(base: &Base) -> Position {
        let until = Some(base.taken.time);
        Position { index: base.id.index, term: base.term, node: None, mark: None, until }
    }

    /// The end of a piece. `follows` is the mark before it.
    pub fn after(log: &ArchivedLog, follows: Option<EntryMark>) -> Position {
        let EntryId { index, term, node } = log.last();
        let mark = log.entries.iter().rev().find_map(|entry| entry.mark()).or(follows);
        Position { index, term, node: Some(node), mark, until: log.hash.map(|_| log.until.time) }
    }

    /// Whether a piece that was asked for from here is of another history. It begins after `after` and `follows`.
    pub fn is_contradicted_by(&self, after: EntryId, follows: Option<EntryMark>) -> bool {
        if self.index != after.index {
            return self.index > after.index;
        }
        let has_other_content = follows.is_some_and(|theirs| match self.mark {
            Some(ours) => ours != theirs,
            None => self.until.is_some_and(|until| theirs.stamp > until),
        });
        has_other_content
            || self.term != after.term
            || self.node.is_some_and(|node| node != after.node)
    }
}

#[derive(Default)]
pub struct Reached {
    /// `None` while the archive is empty.
    pub last: Option<Position>,
    /// The log is stored without a gap from the entry after this index up to `last`.
    pub log_after: u64,
    /// The cluster had acknowledged nothing more at this time. `None` until the cluster has answered.
    pub until: Option<LogTime>,
    /// The log that was stored since the last report.
    pub unreported_bytes: usize,
    /// The newest whole base.
    pub base: Option<Base>,
    /// How pruning has last ended.
    pub pruning: Option<Result<(), String>>,
}

impl Reached {
    /// The base from which the newest moment can be restored.
    pub fn usable_base(&self) -> Option<&Base> {
        self.base.as_ref().filter(|base| base.id.index >= self.log_after)
    }

    /// Whether a restore would give the log up to `index`.
    pub fn can_restore(&self, index: u64) -> bool {
        self.until.is_some()
            && self.usable_base().is_some()
            && self.last.is_some_and(|last| last.index >= index)
    }

    pub fn progress(&self) -> Option<ArchiveProgress> {
        let time = self.until.as_ref()?.time;
        Some(ArchiveProgress {
            index: self.last?.index,
            time,
            restorable: self.usable_base().map(|_| time),
            lacks_objects: false,
            pruning: self.pruning.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_with_the_same_id_is_told_apart_by_its_content_or_else_by_its_time() {
        let id = EntryId { term: 2, node: NodeId(1), index: 9 };
        let mark = |stamp, crc| Some(EntryMark { index: 9, stamp: Timestamp(stamp), crc });
        let until = Some(Timestamp(60));
        let of_base = Position { index: 9, term: 2, node: None, mark: None, until };
        let of_log = Position { mark: mark(50, 1), ..of_base };
        for (theirs, expected) in [
            (mark(50, 1), [false, false]),
            (mark(50, 2), [true, false]),
            (mark(70, 2), [true, true]),
            (None, [false, false]),
        ] {
            let found = [of_log, of_base].map(|ours| ours.is_contradicted_by(id, theirs));
            assert_eq!(found, expected, "{theirs:?}");
        }
        assert!(of_log.is_contradicted_by(EntryId { index: 8, ..id }, None));
        assert!(of_log.is_contradicted_by(EntryId { term: 3, ..id }, None));
    }
}
