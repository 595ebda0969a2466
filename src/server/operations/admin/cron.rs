//! Admin operations on schedules.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde_json::json;

use super::context::{AdminContext, after_change};
use super::cron_report::{Observed, report};
use super::qos::find_channel;
use super::scan::off_runtime;
use crate::core::access::{Need, Principal};
use crate::core::cron::{self, Clashes, Destination, Times};
use crate::core::delivery::Blocked;
use crate::core::machine::{Command, Overdue, Schedule, unknown_schedule};
use crate::core::system::{Announcer, Kind};
use crate::types::{ChannelId, CloudDefaults, Name, Rejection, Right, Seq, Timestamp};
use crate::wire::admin::{ScheduleList, ScheduleReport, ScheduleSpec};

/// How long a change waits for the firing of a time that has come, and how often it looks.
const FIRING_WAIT_MAX: Duration = Duration::from_secs(2);
const FIRING_CHECK: Duration = Duration::from_millis(10);

impl AdminContext {
    pub(crate) async fn set_schedule(
        &self,
        channel: &Name,
        name: &Name,
        spec: ScheduleSpec,
    ) -> Result<ScheduleReport, Rejection> {
        let warnings = cron::warnings(&cron::definition(&spec)?);
        // Every worker may set it at its start, so an equal schedule is answered without a log entry.
        self.linearize().await?;
        let is_new = self.find_schedule(channel, name).is_err();
        let same_time = self.time_change().read().await;
        let command = self.schedule_command(channel, name, spec).await?;
        let changed = command.is_some();
        if let Some(command) = command {
            self.execute(command).await?;
        }
        drop(same_time);
        let mut report = self.schedule_report(channel, name).await.map_err(after_change)?;
        report.created = is_new;
        report.changed = changed;
        report.warnings = warnings;
        Ok(report)
    }

    /// The command that sets a schedule, unless it is so already. The caller holds `time_change`.
    pub(super) async fn schedule_command(
        &self,
        channel: &Name,
        name: &Name,
        spec: ScheduleSpec,
    ) -> Result<Option<Command>, Rejection> {
        let definition = cron::definition(&spec)?;
        if self
            .find_schedule(channel, name)
            .is_ok_and(|(_, old)| old.is_set_to(&definition, spec.deadline_ms))
        {
            return Ok(None);
        }
        let target = self.destination(channel)?;
        let now = self.date();
        let overdue = self.overdue_times(channel, name, now).await?;
        let name = name.clone();
        let bytes_max = self.deployment().event_bytes_max.unwrap_or(usize::MAX);
        let command = off_runtime(move || {
            target.admit(&cron::event(&name, &definition, now, "")?)?.check_size(bytes_max)?;
            cron::set_command(target.channel, name, &spec, now, overdue)
        });
        command.await?.map(Some)
    }

    pub(super) fn schedule_removal(
        &self,
        channel: &Name,
        name: &Name,
    ) -> Result<Command, Rejection> {
        let (channel, _) = self.find_schedule(channel, name)?;
        Ok(Command::RemoveSchedule { channel, name: name.clone() })
    }

    pub(crate) async fn pause_schedule(
        &self,
        channel: &Name,
        name: &Name,
        paused: bool,
    ) -> Result<ScheduleReport, Rejection> {
        let (id, schedule) = self.find_schedule(channel, name)?;
        let _same_time = self.time_change().read().await;
        let command = if paused {
            let overdue = self.overdue_times(channel, name, self.date()).await?;
            Command::PauseSchedule { channel: id, name: name.clone(), overdue }
        } else {
            let times = Times::of(&schedule.definition)?;
            let now = self.date();
            let next = off_runtime(move || times.after(now)).await?;
            Command::ResumeSchedule {
                channel: id,
                name: name.clone(),
                revision: schedule.revision,
                next,
            }
        };
        self.execute(command).await?;
        let mut report = self.schedule_report(channel, name).await.map_err(after_change)?;
        report.changed = schedule.paused != paused;
        Ok(report)
    }

    pub(crate) async fn run_schedule(
        &self,
        channel: &Name,
        name: &Name,
    ) -> Result<ScheduleReport, Rejection> {
        // Runs take turns, so that each gets the next number and reports its own event.
        let _alone = self.time_change().write().await;
        let (_, schedule) = self.find_schedule(channel, name)?;
        let target = self.destination(channel)?;
        let now = self.date();
        let own_name = name.clone();
        let command = off_runtime(move || cron::run_command(&target, own_name, &schedule, now));
        self.submit(command.await??).await?;
        self.schedule_report(channel, name).await.map_err(after_change)
    }

    pub(crate) async fn remove_schedule(
        &self,
        channel: &Name,
        name: &Name,
    ) -> Result<ScheduleReport, Rejection> {
        let (_, schedule) = self.find_schedule(channel, name)?;
        self.execute(self.schedule_removal(channel, name)?).await?;
        let mut report =
            report(channel.clone(), name.clone(), &Schedule { next: None, ..schedule });
        report.changed = true;
        Ok(report)
    }

    /// Reports one schedule, with its event if the caller may read events.
    pub(crate) async fn schedule(
        &self,
        principal: &Principal,
        channel: &Name,
        name: &Name,
    ) -> Result<ScheduleReport, Rejection> {
        let mut report = self.schedule_report(channel, name).await?;
        if principal.meets(Need::AnyOf(&[Right::Consume], channel)) {
            let (_, schedule) = self.find_schedule(channel, name)?;
            let origin = self
                .replica()
                .read(|machine| find_channel(machine, channel).map(|found| self.origin(found)))?;
            let time = schedule.next.unwrap_or_else(|| self.date());
            let clashes = self.replica().read(|machine| Clashes::of_one(machine, name, &schedule));
            let id_suffix = clashes.id_suffix(channel, &schedule);
            let event = cron::event(name, &schedule.definition, time, &id_suffix)?;
            let defaults = CloudDefaults::in_channel(&event, 0, origin.source(Seq::MAX));
            report.cloud_event = Some(event.to_cloud_event_json(defaults));
        }
        Ok(report)
    }

    /// Lists the schedules of one channel, or of all that the caller may see.
    pub(crate) async fn schedules(
        &self,
        principal: &Principal,
        only: Option<&Name>,
    ) -> Result<ScheduleList, Rejection> {
        if let Some(only) = only {
            self.replica().read(|machine| find_channel(machine, only).map(drop))?;
        }
        let mut found =
            self.observe_schedules(|channel, _| only.is_none_or(|only| only == channel));
        found.retain(|observed| principal.meets(Need::View(&observed.channel)));
        off_runtime(move || {
            let mut list = ScheduleList::default();
            list.schedules = found.into_iter().map(Observed::report).collect();
            list.schedules.sort_by(|one, other| one.channel.cmp(&other.channel));
            list
        })
        .await
    }

    /// Announces the blocked schedules whose revisions are not in `announced`, and updates that.
    pub(crate) fn announce_blocked_schedules(
        &self,
        announced: &mut BTreeSet<u64>,
        announcer: &Announcer,
    ) {
        let blocked = self.delivery().blocked_schedules();
        announced.retain(|revision| blocked.contains_key(revision));
        if announced.len() == blocked.len() {
            return;
        }
        self.replica().read(|machine| {
            for (channel, name, schedule) in machine.schedules() {
                if let Some(Blocked { reason, .. }) = Blocked::find(&blocked, schedule)
                    && announced.insert(schedule.revision)
                {
                    let channel = channel.name();
                    let data = || json!({ "channel": channel, "schedule": name, "reason": reason });
                    announcer.announce_with(Kind::ScheduleBlocked, channel.as_str(), &data);
                }
            }
        });
    }

    /// Lets a schedule fire for the times that have come by `now`, which a change would otherwise drop.
    /// Returns those that it could not publish.
    async fn overdue_times(
        &self,
        channel: &Name,
        name: &Name,
        now: Timestamp,
    ) -> Result<Option<Overdue>, Rejection> {
        let began = Instant::now();
        while let Ok((_, schedule)) = self.find_schedule(channel, name)
            && schedule.next.is_some_and(|due| due <= now)
        {
            let is_blocked =
                Blocked::find(&self.delivery().blocked_schedules(), &schedule).is_some();
            if is_blocked || began.elapsed() >= FIRING_WAIT_MAX {
                return off_runtime(move || cron::overdue(&schedule, now)).await;
            }
            tokio::time::sleep(FIRING_CHECK).await;
        }
        Ok(None)
    }

    async fn schedule_report(
        &self,
        channel: &Name,
        name: &Name,
    ) -> Result<ScheduleReport, Rejection> {
        let observed = self.observe_schedule(channel, name)?;
        off_runtime(move || observed.report()).await
    }

    fn destination(&self, channel: &Name) -> Result<Destination, Rejection> {
        self.replica().read(|machine| {
            find_channel(machine, channel).map(|found| Destination::of(found, self.cluster()))
        })
    }

    fn find_schedule(
        &self,
        channel: &Name,
        name: &Name,
    ) -> Result<(ChannelId, Schedule), Rejection> {
        self.replica().read(|machine| {
            let id = find_channel(machine, channel)?.id();
            Ok((id, machine.schedule(id, name).ok_or_else(|| unknown_schedule(name))?.clone()))
        })
    }
}
