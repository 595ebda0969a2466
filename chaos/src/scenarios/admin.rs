//! Implements `OnceAdmin`, `CancelAdmin` and `KeysAdmin` for real nodes, through their admin service.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use aqueduct::types::{EventBytes, Name, Qos, Seq, SeqRanges};
use aqueduct::wire::admin::{CancelledJob, Erasure, KeyQuery, ScheduleSpec};
use tokio::time::timeout;

use super::probe::AdminProbe;
use crate::history::ScheduleCounts;
use crate::testbed::Admin;
use crate::workloads::Probe;
use crate::workloads::cancellations::CancelAdmin;
use crate::workloads::histories::{HistoryAdmin, JobHistory};
use crate::workloads::once::{OnceAdmin, unix_seconds};
use crate::workloads::versions::KeysAdmin;

/// How long a request may take.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

impl AdminProbe {
    fn next_member(&self) -> Result<Arc<Admin>> {
        let nodes = self.nodes();
        let via = nodes.get(self.turn() % nodes.len().max(1));
        via.and_then(|via| self.admin(*via, ANSWER_WITHIN)).context("there is no member")
    }
}

impl CancelAdmin for AdminProbe {
    async fn cancel_job(&self, name: &Name, seq: Seq) -> Result<CancelledJob> {
        let admin = self.next_member()?;
        let answer = timeout(ANSWER_WITHIN, admin.cancel_jobs(name, name, vec![seq])).await??;
        answer.value.jobs.first().copied().context("the answer has no job")
    }
}

impl HistoryAdmin for AdminProbe {
    async fn job_history(&self, name: &Name, id: &str) -> Result<JobHistory> {
        let (admin, job) = (self.next_member()?, id.into());
        let asked = admin.job_status(name, name, &job, None, Duration::ZERO);
        let answer = timeout(ANSWER_WITHIN, asked).await??;
        let (tenure, status) = (answer.tenure, answer.value);
        ensure!(status.history_error.is_none(), "the index is being built");
        Ok(JobHistory { tenure, seq: status.seq, attempts: status.history.unwrap_or_default() })
    }
}

impl KeysAdmin for AdminProbe {
    async fn key_events(&self, channel: &Name, key: &str) -> Result<(Seq, Vec<Seq>)> {
        let admin = self.next_member()?;
        let answer =
            timeout(ANSWER_WITHIN, admin.key_events(channel, &KeyQuery::new(key))).await??.value;
        ensure!(answer.page.next == answer.page.end, "the answer has only some events");
        Ok((answer.version, answer.page.events.iter().map(|event| event.seq).collect()))
    }

    async fn erase_key(&self, channel: &Name, key: &str) -> Result<()> {
        let (admin, erasure) = (self.next_member()?, Erasure::Key(key.into()));
        Ok(timeout(ANSWER_WITHIN, admin.erase_events(channel, &erasure, false))
            .await??
            .value
            .check()?)
    }

    async fn first_letter(&self, channel: &Name) -> Result<Option<(Seq, Seq)>> {
        let admin = self.next_member()?;
        let list = timeout(ANSWER_WITHIN, admin.dead_letters(channel, 0, 1)).await??.value;
        Ok(list.letters.first().map(|letter| (letter.seq, letter.origin_seq)))
    }

    async fn replay_letter(&self, channel: &Name, letter: Seq, to_all: bool) -> Result<bool> {
        let (admin, letters) = (self.next_member()?, SeqRanges::from_iter([letter]));
        let dead = channel.dead_letter();
        let answer =
            timeout(ANSWER_WITHIN, admin.replay_letters(&dead, &letters, to_all)).await??;
        Ok(answer.value.replayed > 0)
    }
}

impl OnceAdmin for AdminProbe {
    async fn create_channel(&self, name: &Name, qos: Qos) -> Result<()> {
        timeout(ANSWER_WITHIN, self.next_member()?.create_channel_with(name, &qos)).await??;
        Ok(())
    }

    async fn set_schedule(&self, name: &Name, spec: &ScheduleSpec) -> Result<()> {
        timeout(ANSWER_WITHIN, self.next_member()?.set_schedule(name, name, spec)).await??;
        Ok(())
    }

    async fn pause_schedule(&self, name: &Name) -> Result<()> {
        timeout(ANSWER_WITHIN, self.next_member()?.pause_schedule(name, name, true)).await??;
        Ok(())
    }

    async fn schedule_counts(&self, name: &Name) -> Result<ScheduleCounts> {
        let answer = timeout(ANSWER_WITHIN, self.next_member()?.schedule(name, name)).await??;
        ensure!(answer.linearizable, "the answer may be outdated");
        let report = answer.value;
        let next = report.next.first().map(|time| unix_seconds(time)).transpose()?;
        Ok(ScheduleCounts { fired: report.fired, missed: report.missed, next })
    }

    async fn last_event(
        &self,
        via: u64,
        channel: &Name,
        subject: &str,
    ) -> Result<Option<(u64, EventBytes)>> {
        let admin = self.admin(via, ANSWER_WITHIN).context("the node is no member")?;
        let last = timeout(ANSWER_WITHIN, admin.last_event(channel, subject)).await??;
        Ok(last.map(|last| (last.seq, last.event)))
    }
}
