//! Admin operations for archivers, and the one by which a proxy gets back what a restore has saved.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::context::AdminContext;
use super::qos::find_channel;
use super::rejections::find_proxy;
use crate::core::machine::{ArchiveNote, ArchiveRecord, Command};
use crate::core::offline::ArchivedLog;
use crate::support::env::Runtime;
use crate::types::{Code, LaneId, Name, Rejection, limits};
use crate::wire::admin::{ArchiveProgress, ArchiveReport, BackupPiece};

/// The lag from which an archive is reported as late. The alert in `deploy/monitoring` has the same.
const LATE_MS: u64 = 300_000;

impl AdminContext {
    pub(crate) async fn backup_log(&self, after: Option<u64>) -> Result<BackupPiece, Rejection> {
        let replica = self.replica().clone();
        let now = replica.now();
        // Everything that was acknowledged before `now` is applied after this.
        self.linearize().await?;
        let read = move || {
            let piece = ArchivedLog::read(&replica, after, now)?;
            Ok(BackupPiece { base64: BASE64_STANDARD.encode(piece.encode()) })
        };
        let stopping = || Err(Rejection::new(Code::ShuttingDown, "the node is stopping"));
        self.env().blocking(read).await.unwrap_or_else(stopping)
    }

    pub(crate) async fn note_archive(
        &self,
        url: String,
        ArchiveProgress { index, time, restorable }: ArchiveProgress,
    ) -> Result<(), Rejection> {
        if url.len() > limits::ARCHIVE_URL_BYTES_MAX {
            let message = format!("a URL has at most {} bytes", limits::ARCHIVE_URL_BYTES_MAX);
            return Err(Rejection::new(Code::BadRequest, message));
        }
        let note = ArchiveNote { url, index, time, restorable };
        self.execute_unchecked(Command::NoteArchive(Box::new(note))).await.map(drop)
    }

    pub(crate) async fn forget_archive(&self, url: String) -> Result<(), Rejection> {
        self.execute(Command::ForgetArchive { url }).await.map(drop)
    }

    pub(crate) fn archives(&self) -> Vec<ArchiveReport> {
        let now = self.replica().now();
        let calendar = self.calendar();
        let report = |(url, record): (&String, &ArchiveRecord)| {
            let mut report = ArchiveReport::default();
            report.url = url.clone();
            report.index = record.index;
            report.restorable_until_ms = record.restorable.map(|time| calendar.date(time).0 / 1000);
            report.lag_ms = record.lag_ms(now);
            report.is_late = report.lag_ms >= LATE_MS;
            report
        };
        self.replica().read(|machine| machine.archives().map(report).collect())
    }

    pub(crate) async fn restrict_lane(
        &self,
        channel: &Name,
        proxy: &Name,
        lane: LaneId,
    ) -> Result<(), Rejection> {
        self.linearize().await?;
        let proxy = self.replica().read(|machine| {
            find_proxy(machine, find_channel(machine, channel)?, proxy).map(|proxy| proxy.id())
        })?;
        self.execute(Command::RestrictLane { lane, proxy }).await.map(drop)
    }
}
