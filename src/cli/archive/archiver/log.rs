//! Copies the log, unless the cluster has another history than the archive.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tokio::time::{sleep, sleep_until};
use tracing::warn;

use super::outage::Outage;
use super::reached::Position;
use super::report::known_archive;
use super::{Archiver, COPY_EVERY, LOG_TARGET};
use crate::archive::failure;
use crate::archive::inventory::Inventory;
use crate::archive::object::{Object, Piece};
use crate::archive::store::Fault;
use crate::server::machine::Command;
use crate::server::offline::ArchivedLog;
use crate::support::connect::{self, Admin};
use crate::support::exit::Failure;
use crate::types::NodeId;
use crate::wire::admin::EntryMark;

/// How often missing entries are asked for again. The member that has them may have been busy or restarting.
const GAP_RETRIES: u32 = 4;
/// How many of the newest pieces are searched for a report. There is one in about 16.
const SEARCHED_MAX: usize = 64;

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

impl Archiver<'_> {
    /// Returns when another cluster answers, as after a restore.
    pub(super) async fn follow_log(&self) -> Result<(), Failure> {
        let mut outage = Outage::new("copying the log", self.process);
        let mut connected: Option<(Admin, NodeId)> = None;
        loop {
            let next = tokio::time::Instant::now() + COPY_EVERY;
            let round = async {
                let (leader, known) = match connected.take() {
                    Some((leader, id)) => (leader, Some(id)),
                    None => match connect::admin_at_leader(self.process.common).await? {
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
                Err(Stop::Failed(failure)) => outage.bear_for_a_while(failure)?,
                Err(Stop::Diverged(failure)) => return Err(failure),
            }
            sleep_until(next).await;
        }
    }

    /// Stores the log up to its end, and returns the leader's id.
    async fn catch_up(&self, leader: &Admin) -> Result<NodeId, Stop> {
        let mut retries = 0;
        loop {
            let last = self.reached.borrow().last;
            let Read { log, bytes, follows, answered_by } =
                read_log(leader, last.map(|last| last.index)).await?;
            let after = log.after;
            let gap_after = last.map(|last| last.index).filter(|index| *index < after.index);
            if gap_after.is_some() && retries < GAP_RETRIES {
                retries += 1;
                sleep(COPY_EVERY).await;
                continue;
            }
            retries = 0;
            if let Some(last) = last
                && (last.is_contradicted_by(after, follows)
                    || (gap_after.is_some() && self.has_unknown_report(leader).await?))
            {
                return Err(Stop::Diverged(failure(
                    format!(
                        "the cluster has another history up to log entry {} than {} has from it",
                        last.index, self.process.settings.url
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
                self.process.has_written.set(true);
            }
            let mut reached = self.reached.borrow_mut();
            if last.is_none_or(|last| last.index < after.index) {
                reached.log_after = after.index;
                if let Some(after) = gap_after {
                    warn!(
                        target: LOG_TARGET,
                        after,
                        "the cluster no longer has the log that the archive lacks, so the archive has a gap up to its next base"
                    );
                }
            }
            reached.last = Some(Position::after(&log, follows));
            reached.until = Some(log.until);
            if log.hash.is_some() {
                return Ok(answered_by);
            }
        }
    }

    /// Whether the archive's log has a report that the cluster does not know. That shows another history even
    /// where no node has an entry left to compare.
    async fn has_unknown_report(&self, leader: &Admin) -> Result<bool, Failure> {
        let inventory = Inventory::read_recent(&self.folder).await?;
        let Some(known) = known_archive(leader, &self.process.settings.url).await? else {
            return Ok(false);
        };
        let is_unknown = |command: &Command| matches!(command, Command::NoteArchive(note) if note.url == known.url && note.index > known.index);
        let later = inventory.log.keys().rev().filter(|piece| piece.last > known.index);
        for piece in later.take(SEARCHED_MAX) {
            let entries = match self.folder.get_log(*piece).await {
                Ok(log) => log.entries,
                Err(Fault::Damaged(..)) => continue,
                Err(Fault::Failed(failure)) => return Err(failure),
            };
            let mut batches = entries.iter().filter_map(|entry| entry.batch());
            if batches.any(|batch| batch.commands.iter().any(is_unknown)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// A piece of the log as the leader has sent it.
pub struct Read {
    pub log: ArchivedLog,
    bytes: Vec<u8>,
    follows: Option<EntryMark>,
    answered_by: NodeId,
}

pub async fn read_log(admin: &Admin, after: Option<u64>) -> Result<Read, Failure> {
    let answer = admin.backup_log(after).await?;
    let bytes = BASE64_STANDARD.decode(answer.value.base64).map_err(anyhow::Error::from)?;
    let log = ArchivedLog::decode("the leader's piece of the log", &bytes)?;
    Ok(Read { log, bytes, follows: answer.value.follows, answered_by: answer.answered_by })
}
