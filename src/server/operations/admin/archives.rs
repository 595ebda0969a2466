//! Admin operations for archivers, and the one by which a proxy gets back what a restore has saved.

use std::time::{Duration, Instant};

use aqueduct_client::unstable::shorten;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::context::AdminContext;
use super::peers::context_until;
use super::qos::find_channel;
use super::rejections::find_proxy;
use crate::core::consensus::{Member, Replica};
use crate::core::machine::{ArchiveNote, ArchiveRecord, ArchiveTroubles, Command, Machine};
use crate::core::offline::ArchivedLog;
use crate::support::env::{Runtime, TokioRuntime};
use crate::types::{Code, LaneId, Name, Rejection, Timestamp, limits};
use crate::wire::admin::{ArchiveProgress, ArchiveReport, LogPiece};
use crate::wire::features::NODE_LOG;

/// The lag from which an archive is reported as late. The alert in `deploy/monitoring` has the same.
const LATE_MS: u64 = 300_000;
/// How long the leader waits for the log of another member. An archiver waits for 15 s by default.
const MEMBER_WAIT: Duration = Duration::from_secs(12);
/// The bytes that are kept of the cause for which pruning has failed.
const CAUSE_BYTES_MAX: usize = 400;

impl AdminContext {
    pub(crate) async fn backup_log(&self, after: Option<u64>) -> Result<LogPiece, Rejection> {
        let now = self.replica().now();
        // Everything that was acknowledged before `now` is applied after this.
        let applied = self.linearize().await?;
        let lacking = after.filter(|at| *at < applied && self.replica().log().id(*at).is_none());
        if let Some(after) = lacking
            && let Some(piece) = self.log_of_others(after).await
        {
            return Ok(piece);
        }
        self.read_log(move |replica| {
            Ok(piece_of(&ArchivedLog::read(replica, after, now)?, replica))
        })
        .await
    }

    /// The first piece that another member gives. A leader that has joined lately lacks the log that they kept.
    async fn log_of_others(&self, after: u64) -> Option<LogPiece> {
        let others = self.replica().members().into_iter().filter(|it| it.member.id != self.me());
        let ask = |member: Member| async move {
            let (service, version) = self.dial(&member, None).await.ok()?;
            if !NODE_LOG.is_in(version) {
                return None;
            }
            let context = context_until(Instant::now() + MEMBER_WAIT);
            service.node_log(context, after).await.ok()?.ok()?
        };
        let mut answers = FuturesUnordered::from_iter(others.map(|info| ask(info.member)));
        while let Some(answer) = answers.next().await {
            if answer.is_some() {
                return answer;
            }
        }
        None
    }

    pub(crate) async fn node_log(&self, after: u64) -> Result<Option<LogPiece>, Rejection> {
        self.read_log(move |replica| {
            let mut log = ArchivedLog::read(replica, Some(after), Timestamp::default())?;
            // A hash would say that the log ends here, which only the leader knows.
            log.hash = None;
            Ok((!log.entries.is_empty()).then(|| piece_of(&log, replica)))
        })
        .await
    }

    async fn read_log<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Replica<TokioRuntime>) -> Result<T, Rejection> + Send + 'static,
    ) -> Result<T, Rejection> {
        let replica = self.replica().clone();
        let stopping = || Err(Rejection::new(Code::ShuttingDown, "the node is stopping"));
        self.env().blocking(move || read(&replica)).await.unwrap_or_else(stopping)
    }

    pub(crate) async fn note_archive(
        &self,
        url: String,
        progress: ArchiveProgress,
    ) -> Result<(), Rejection> {
        let ArchiveProgress { index, time, restorable, lacks_objects, pruning } = progress;
        if url.len() > limits::ARCHIVE_URL_BYTES_MAX {
            let message = format!("a URL has at most {} bytes", limits::ARCHIVE_URL_BYTES_MAX);
            return Err(Rejection::new(Code::BadRequest, message));
        }
        let note = ArchiveNote { url: url.clone(), index, time, restorable };
        self.execute_unchecked(Command::NoteArchive(Box::new(note))).await?;

        let known = self.replica().read(|machine| machine.archive_troubles(&url));
        let troubles = ArchiveTroubles {
            lacks_objects: restorable.is_none() && (lacks_objects || known.lacks_objects),
            pruning_failure: match pruning {
                Some(ended) => ended.err().map(|why| shorten(&why, CAUSE_BYTES_MAX).into_owned()),
                None => known.pruning_failure.clone(),
            },
        };
        let has_changed = troubles != known;
        let command = Command::NoteArchiveTroubles { url, troubles: Box::new(troubles) };
        // Before an upgrade is finished, the command would end the way back.
        if has_changed && command.since() <= self.replica().cluster_protocol() {
            self.execute_unchecked(command).await?;
        }
        Ok(())
    }

    pub(crate) async fn forget_archive(&self, url: String) -> Result<(), Rejection> {
        self.execute(Command::ForgetArchive { url }).await.map(drop)
    }

    pub(crate) fn archives(&self) -> Vec<ArchiveReport> {
        let now = self.replica().now();
        let calendar = self.calendar();
        let report = |machine: &Machine, (url, record): (&String, &ArchiveRecord)| {
            let troubles = machine.archive_troubles(url);
            let record = record.despite(&troubles);
            let mut report = ArchiveReport::default();
            report.url = url.clone();
            report.index = record.index;
            report.restorable_until_ms = record.restorable.map(|time| calendar.date(time).0 / 1000);
            report.lag_ms = record.lag_ms(now);
            report.is_late = report.lag_ms >= LATE_MS;
            report.lacks_objects = troubles.lacks_objects;
            report.pruning_failure = troubles.pruning_failure;
            report
        };
        self.replica().read(|machine| machine.archives().map(|it| report(machine, it)).collect())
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

fn piece_of(log: &ArchivedLog, replica: &Replica<TokioRuntime>) -> LogPiece {
    LogPiece { base64: BASE64_STANDARD.encode(log.encode()), follows: log.follows(replica) }
}
