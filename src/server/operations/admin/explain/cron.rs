//! The sentences about schedules in the summary of a report.

use super::count;
use crate::core::access::Principal;
use crate::core::delivery::Cluster;
use crate::operations::admin::context::AdminContext;
use crate::types::{Name, Rejection, Seq, advice};
use crate::wire::admin::ScheduleReport;

/// How many schedules a summary describes.
const DESCRIBED_MAX: usize = 3;

impl AdminContext {
    /// Sentences, each after a space, about the schedule of event `seq`, or about those of the channel.
    pub(super) async fn explain_schedules(
        &self,
        principal: &Principal,
        channel: &Name,
        seq: Option<Seq>,
    ) -> Result<String, Rejection> {
        if !self
            .replica()
            .read(|machine| machine.schedules().any(|(owner, ..)| owner.name() == channel))
        {
            return Ok(String::new());
        }
        if let Some(seq) = seq {
            let name = self.schedule_of_event(channel, seq).await;
            return Ok(name
                .map(|name| format!(" Schedule '{name}' published it."))
                .unwrap_or_default());
        }
        let mut schedules = self.schedules(principal, Some(channel)).await?.schedules;
        schedules.sort_by_key(|schedule| {
            (schedule.blocked.is_none(), schedule.stall.is_none(), !schedule.paused)
        });
        let mut text: String = schedules.iter().take(DESCRIBED_MAX).map(describe).collect();
        if schedules.len() > DESCRIBED_MAX {
            text += &format!(
                " {} lists all {} schedules.",
                advice!(cron_ls_of, channel),
                schedules.len()
            );
        }
        Ok(text)
    }

    async fn schedule_of_event(&self, channel: &Name, seq: Seq) -> Option<Name> {
        let slot = self.replica().read(|machine| machine.channel_by_name(channel)?.slot(seq));
        let slot = slot.filter(|slot| !slot.is_erased())?;
        let lane = self.events_cluster().payloads(vec![slot.key()]).await.pop()?.ok()?.lane;
        self.replica().read(|machine| {
            let mut own = machine.schedules().filter(|(owner, ..)| owner.name() == channel);
            own.find(|(.., schedule)| [schedule.lane, schedule.run_lane()].contains(&lane))
                .map(|(_, name, _)| name.clone())
        })
    }
}

fn describe(schedule: &ScheduleReport) -> String {
    let ScheduleReport { channel, name, missed, overlapped, .. } = schedule;
    let state = match (&schedule.blocked, schedule.next.first()) {
        (Some(reason), _) => format!("is blocked: {reason}"),
        (None, Some(next)) => match &schedule.stall {
            Some(stall) => format!("is {}: {}", stall.cause, stall.reason),
            None => format!("fires next at {next}"),
        },
        _ if schedule.paused => format!("is paused until {}", advice!(cron_resume, channel, name)),
        _ => "has no more times".into(),
    };
    let fired = count(schedule.fired, "time");
    format!(" Schedule '{name}' ({fired} fired, {missed} missed, {overlapped} overlapped) {state}.")
}
