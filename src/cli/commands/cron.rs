//! `cron`: sets, lists, runs, pauses and removes schedules.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use serde::Serialize;
use serde_json::value::RawValue;

use crate::args::{Common, Cron, CronSet};
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, output};
use crate::types::limits::SCHEDULE_EVENT_BYTES_MAX;
use crate::types::{Event, advice};
use crate::wire::admin::{Answer, ScheduleReport, ScheduleSpec};

/// One schedule, as the HTTP API shows it.
#[derive(Serialize)]
struct Shown {
    #[serde(flatten)]
    answer: Answer<ScheduleReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    event: Option<Box<RawValue>>,
}

/// Runs a `cron` command.
pub async fn run(common: &Common, command: &Cron) -> Result<Exit, Failure> {
    let admin = connect::admin(common)?;
    let mut answer = match command {
        Cron::Ls { channel } => {
            let answer = admin.schedules(channel.clone()).await?;
            output::result(common.output, &answer, |answer| list_text(&answer.value.schedules));
            return Ok(Exit::Ok);
        }
        Cron::Rm(of) => {
            let answer = admin.remove_schedule(&of.channel, &of.name).await?;
            let text = format!("removed schedule {} of {}", of.name, of.channel);
            output::result(common.output, &answer, |_| text);
            return Ok(Exit::Ok);
        }
        Cron::Run(of) => {
            let answer = admin.run_schedule(&of.channel, &of.name).await?;
            let seq = answer.value.last_run_seq.unwrap_or_default();
            let text = format!("schedule {} of {} published event {seq}", of.name, of.channel);
            output::result(common.output, &answer, |_| text);
            return Ok(Exit::Ok);
        }
        Cron::Set(set) => admin.set_schedule(&set.of.channel, &set.of.name, &spec(set)?).await?,
        Cron::Show(of) => admin.schedule(&of.channel, &of.name).await?,
        Cron::Pause(of) => admin.pause_schedule(&of.channel, &of.name, true).await?,
        Cron::Resume(of) => admin.pause_schedule(&of.channel, &of.name, false).await?,
    };
    answer.value.warnings.iter().for_each(|warning| output::warn(&warning.message, &warning.hint));
    let text = schedule_text(&answer.value);
    let event = answer.value.cloud_event.take().and_then(|json| RawValue::from_string(json).ok());
    output::result(common.output, &Shown { answer, event }, |_| text);
    Ok(Exit::Ok)
}

fn spec(flags: &CronSet) -> Result<ScheduleSpec, Failure> {
    let mut event = match &flags.file {
        Some(path) => Event::of_body(read_body(path)?),
        None => Event::of_body(flags.body.clone().unwrap_or_default()),
    };
    event.priority = flags.priority.unwrap_or(0);
    event.timeout_ms = flags.event_timeout.unwrap_or(0);
    event.header.kind = flags.kind.clone().unwrap_or_default();
    event.header.name = flags.subject.clone().unwrap_or_default();
    event.header.variable = flags.header.clone();
    event.header.fields = flags.field.clone();
    if let Some(key) = &flags.key {
        event = event.with_key(key);
    }
    let mut spec = ScheduleSpec::new(&flags.schedule, &event)
        .map_err(|why| Failure::usage(why.to_string()))?;
    spec.zone = flags.zone.clone().unwrap_or_default();
    spec.no_overlap = flags.no_overlap;
    spec.deadline_ms = flags.deadline.map(|seconds| (seconds * 1000.0).round() as u64);
    Ok(spec)
}

fn read_body(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut body = Vec::new();
    let max = SCHEDULE_EVENT_BYTES_MAX;
    File::open(path)
        .and_then(|file| file.take(max as u64 + 1).read_to_end(&mut body))
        .map_err(|why| Failure::usage(format!("cannot read {}: {why}", path.display())))?;
    if body.len() > max {
        return Err(Failure::usage(format!("{} has more than {max} bytes", path.display()))
            .hint("keep the data elsewhere, and name it in the event"));
    }
    Ok(body)
}

fn state(schedule: &ScheduleReport) -> &str {
    match schedule {
        ScheduleReport { paused: true, .. } => "paused",
        ScheduleReport { blocked: Some(_), .. } => "blocked",
        ScheduleReport { stall: Some(stall), .. } => stall.cause.as_str(),
        ScheduleReport { next, .. } if next.is_empty() => "ended",
        _ => "active",
    }
}

fn reason(schedule: &ScheduleReport) -> Option<&str> {
    schedule.blocked.as_deref().or(schedule.stall.as_ref().map(|stall| stall.reason.as_str()))
}

fn list_text(schedules: &[ScheduleReport]) -> String {
    if schedules.is_empty() {
        return concat!("no schedules; ", advice!(cron_set), " creates one").into();
    }
    let mut table = output::table(&[
        "channel",
        "name",
        "schedule",
        "zone",
        "state",
        "next",
        "fired",
        "missed",
        "overlapped",
    ]);
    for schedule in schedules {
        table.add_row([
            schedule.channel.as_str(),
            schedule.name.as_str(),
            &schedule.schedule,
            &schedule.zone,
            state(schedule),
            schedule.next.first().map_or("-", String::as_str),
            &output::count(schedule.fired),
            &output::count(schedule.missed),
            &output::count(schedule.overlapped),
        ]);
    }
    let reasons: Vec<_> = schedules.iter().map(reason).collect();
    table.add_optional_column("reason", &reasons);
    table.to_string()
}

fn schedule_text(report: &ScheduleReport) -> String {
    let ScheduleReport { channel, name, schedule, zone, fired, missed, overlapped, .. } = report;
    let overlap = if report.no_overlap { ", without overlap" } else { "" };
    let deadline = report.deadline_ms.map(Duration::from_millis).map(humantime::format_duration);
    let deadline = deadline.map(|late| format!(", with a deadline of {late}")).unwrap_or_default();
    let mut lines = vec![format!(
        "schedule {name} of {channel} is {}: {schedule} in {zone}{overlap}{deadline}",
        state(report)
    )];
    lines.extend(reason(report).map(|reason| format!("reason  {reason}")));
    lines.extend(report.stall.iter().map(|stall| format!("hint    {}", stall.hint)));
    lines.extend(report.next.iter().map(|time| format!("next    {time}")));
    if let (Some(time), Some(seq)) = (&report.last_time, report.last_seq) {
        lines.push(format!("last    {time}, event {seq}"));
    }
    lines.push(format!("times   {fired} fired, {missed} missed, {overlapped} overlapped"));
    if let Some(seq) = report.last_run_seq {
        lines.push(format!("runs    {} on request, the last as event {seq}", report.runs));
    }
    lines.extend(report.cloud_event.iter().map(|event| format!("event   {event}")));
    lines.iter().map(|line| output::escape(line)).collect::<Vec<_>>().join("\n")
}
