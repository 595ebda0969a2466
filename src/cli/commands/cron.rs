//! `cron`: sets, lists, pauses and removes schedules.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use serde::Serialize;
use serde_json::value::RawValue;

use crate::args::{Common, Cron, CronSet};
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, output};
use crate::types::Event;
use crate::types::limits::SCHEDULE_EVENT_BYTES_MAX;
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
        Cron::Set(set) => admin.set_schedule(&set.of.channel, &set.of.name, &spec(set)?).await?,
        Cron::Show(of) => admin.schedule(&of.channel, &of.name).await?,
        Cron::Pause(of) => admin.pause_schedule(&of.channel, &of.name, true).await?,
        Cron::Resume(of) => admin.pause_schedule(&of.channel, &of.name, false).await?,
    };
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

fn state(schedule: &ScheduleReport) -> &'static str {
    match schedule {
        ScheduleReport { paused: true, .. } => "paused",
        ScheduleReport { blocked: Some(_), .. } => "blocked",
        ScheduleReport { next, .. } if next.is_empty() => "ended",
        _ => "active",
    }
}

fn list_text(schedules: &[ScheduleReport]) -> String {
    if schedules.is_empty() {
        return "no schedules; `aqueduct cron set` creates one".into();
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
    let reasons: Vec<_> = schedules.iter().map(|schedule| schedule.blocked.as_deref()).collect();
    table.add_optional_column("reason", &reasons);
    table.to_string()
}

fn schedule_text(report: &ScheduleReport) -> String {
    let ScheduleReport { channel, name, schedule, zone, fired, missed, overlapped, .. } = report;
    let overlap = if report.no_overlap { ", without overlap" } else { "" };
    let mut lines = vec![format!(
        "schedule {name} of {channel} is {}: {schedule} in {zone}{overlap}",
        state(report)
    )];
    lines.extend(report.blocked.iter().map(|reason| format!("reason  {reason}")));
    lines.extend(report.next.iter().map(|time| format!("next    {time}")));
    if let (Some(time), Some(seq)) = (&report.last_time, report.last_seq) {
        lines.push(format!("last    {time}, event {seq}"));
    }
    lines.push(format!("times   {fired} fired, {missed} missed, {overlapped} overlapped"));
    lines.extend(report.cloud_event.iter().map(|event| format!("event   {event}")));
    lines.iter().map(|line| output::escape(line)).collect::<Vec<_>>().join("\n")
}
