//! Reads the archive after a restored moment, so that the erasures since then are not undone.

use futures::StreamExt;

use super::encryption::WRONG_KEY;
use super::object::{Object, Piece};
use super::progress::Progress;
use super::reader::Reader;
use super::store::Fault;
use crate::server::offline::{ArchivedLog, ErasureReport, LaterErasures, Restoring};
use crate::support::exit::Failure;
use crate::support::output;

impl Reader {
    /// Applies the later erasures to a restore that has reached its moment.
    pub async fn erase_later(&mut self, restoring: &mut Restoring) -> Result<(), Failure> {
        let find = async |reader: &Reader| reader.find_erasures(restoring.later_erasures()).await;
        let erasures = self.despite_damage(find).await?;
        Ok(restoring.erase(erasures)?)
    }

    async fn find_erasures(&self, mut found: LaterErasures) -> Result<LaterErasures, Fault> {
        let inventory = &self.inventory;
        let (mut seen, newest) = (found.index(), inventory.newest_index().unwrap_or(0));
        // The index up to which the newest state was taken.
        let mut replayed = seen;
        while seen < newest || replayed < seen {
            let route = self.route(seen).map(|(base, _)| (base, inventory.reach(base.id.index)));
            if let Some((base, last)) = route.filter(|(_, last)| *last > replayed) {
                // Only a replay tells which commands the cluster has refused.
                let mut state = self.state_of(base).await?;
                if base.id.index > replayed {
                    found.note_state(state.machine());
                }
                let pieces = inventory.pieces_after(base.id.index, last);
                let mut apply = |log: &ArchivedLog| {
                    let applied = state.apply(log, last, &mut |before, entry| {
                        found.note_entry(Some(before), entry)
                    });
                    applied.is_ok()
                };
                if !self.read_pieces(&pieces, &mut apply).await? {
                    // In another history, the same sequences mean other events.
                    found.note_unread(state.last().index.min(newest - 1).max(seen) + 1, newest);
                    break;
                }
                found.note_state(state.machine());
                (seen, replayed) = (last, last);
                continue;
            }
            if seen >= newest {
                break;
            }
            let mut bases = inventory.whole_bases().map(|base| base.id.index);
            let end = bases.find(|index| *index > seen).unwrap_or(newest);
            let pieces = inventory.pieces_after(seen, end);
            let Some(piece) = pieces.last() else {
                let last = inventory.hole_after(seen).map_or(end, |hole| end.min(*hole.end()));
                found.note_unread(seen + 1, last);
                seen = last;
                continue;
            };
            let wanted = seen + 1..=end.min(piece.last);
            let mut note = |log: &ArchivedLog| {
                let entries = log.entries.iter().filter(|entry| wanted.contains(&entry.id.index));
                entries.for_each(|entry| found.note_entry(None, entry));
                true
            };
            if !self.read_pieces(&pieces, &mut note).await? {
                found.note_unread(seen + 1, *wanted.end());
            }
            seen = *wanted.end();
        }
        Ok(found)
    }

    /// Passes these pieces to `take` while it returns true and the keys open them, and returns whether it has taken all.
    async fn read_pieces(
        &self,
        pieces: &[Piece],
        take: &mut dyn FnMut(&ArchivedLog) -> bool,
    ) -> Result<bool, Fault> {
        let mut progress = Progress::new(self.bytes_of(pieces));
        let mut fetched = self.folder.get_all(pieces.iter().copied().map(Object::Log).collect());
        while let Some(read) = fetched.next().await {
            let (object, bytes) = match read {
                Err(Fault::Failed(failure)) if failure.code == WRONG_KEY => return Ok(false),
                read => read?,
            };
            if !take(&self.folder.log_of(&object, &bytes).await?) {
                return Ok(false);
            }
            progress.add(bytes.len());
        }
        Ok(true)
    }
}

/// The lines of a restore's report about them.
pub fn lines(report: &ErasureReport) -> Vec<String> {
    let erased = report.erased.iter().map(|(channel, count)| {
        format!("erased    {} of {channel}, as a later erasure did", output::events(*count))
    });
    let schedules = report.schedules.iter().flat_map(|(channel, names)| {
        names.iter().map(move |name| {
            format!("erased    the schedule {name} of {channel}, as a later erasure did")
        })
    });
    let unseen = report.unseen.iter().map(|(channel, count)| {
        format!(
            "unseen    up to {} of {channel} had left the cluster before a later erasure there, and \
             cannot be judged; repeat that erasure",
            output::events(*count)
        )
    });
    let unread = report.unread.iter().map(|(first, last)| {
        format!(
            "unread    the later log entries {first} to {last} are missing or damaged, need \
             another key, or cannot be replayed; repeat the erasures of that time"
        )
    });
    erased.chain(schedules).chain(unseen).chain(unread).collect()
}
