//! `cron`: sets, lists, runs, pauses and removes schedules.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::args::{Common, Cron, CronSet, ScheduleName};
use crate::client::AdminError;
use crate::support::connect::Admin;
use crate::support::exit::{Exit, Failure};
use crate::support::{confirm, connect, output};
use crate::types::limits::SCHEDULE_EVENT_BYTES_MAX;
use crate::types::{CloudDefaults, Event, advice, parse};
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
        Cron::Set(set) => set_schedule(&admin, set).await?,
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

/// Sets a schedule. Scripts rely on a replacement of the whole, so what it drops is named and not kept.
async fn set_schedule(admin: &Admin, flags: &CronSet) -> Result<Answer<ScheduleReport>, Failure> {
    let ScheduleName { channel, name } = &flags.of;
    let event = event(flags)?;
    let spec = spec(flags, &event)?;
    let dropped = match admin.schedule(channel, name).await {
        Ok(old) => left_out(&old.value, flags, &event).join(", "),
        // It is new, or the change will be refused too.
        Err(AdminError::Refused(_)) => String::new(),
        Err(error) => return Err(error.into()),
    };
    let asks = !dropped.is_empty() && confirm::is_wanted(flags.yes);
    if asks {
        let question = format!(
            "schedule '{name}' of channel '{channel}' loses what you have not given again: {}. Replace it?",
            output::escape(&dropped)
        );
        confirm::ask(&question, "the schedule was not changed").await?;
    }
    let answer = admin.set_schedule(channel, name, &spec).await?;
    if !dropped.is_empty() && !asks && answer.value.changed {
        let message = format!(
            "schedule '{name}' has lost what you have not given again: {}",
            output::escape(&dropped)
        );
        output::warn(&message, "to keep these, set it again with its body and all its flags");
    }
    Ok(answer)
}

/// Names what `old` has, and the flags with their `event` do not give.
fn left_out(old: &ScheduleReport, flags: &CronSet, event: &Event) -> Vec<String> {
    let attributes = old.cloud_event.as_ref().and_then(|json| serde_json::from_str(json).ok());
    let mut names = match attributes {
        Some(old) => attributes_left_out(old, event, flags.body.is_some() || flags.file.is_some()),
        None => vec!["any data and attributes of its event, which you cannot read".into()],
    };
    let has_zone = flags.zone.is_some() || flags.schedule.to_uppercase().contains("TZ=");
    names.extend((old.zone != "UTC" && !has_zone).then(|| format!("--zone {}", old.zone)));
    names.extend((old.no_overlap && !flags.no_overlap).then(|| "--no-overlap".into()));
    let deadline_ms = old.deadline_ms.filter(|_| flags.deadline.is_none());
    names.extend(deadline_ms.map(|ms| format!("--deadline {ms}ms")));
    names
}

/// The members of the CloudEvent `old` that `new` leaves at their defaults.
fn attributes_left_out(old: Map<String, Value>, new: &Event, has_body: bool) -> Vec<String> {
    let members = |event: &Event| event.to_cloud_event(CloudDefaults::in_channel(event, 0, ""));
    let (new, bare) = (members(new), members(&Event::of_body("")));
    let is_left_out = |(name, value): &(String, Value)| match name.as_str() {
        // The cluster sets the first two, and the third follows from the data.
        "id" | "time" | "datacontenttype" => false,
        "data" | "data_base64" if has_body => false,
        // This is the channel's source.
        "source" if value.as_str().is_some_and(|s| s.ends_with(CloudDefaults::OWN_ID_SUFFIX)) => {
            false
        }
        _ => Some(value) != bare.get(name) && new.get(name) == bare.get(name),
    };
    let left_out = old.into_iter().filter(is_left_out);
    left_out.map(|(name, _)| format!("its {}", name.trim_end_matches("_base64"))).collect()
}

fn event(flags: &CronSet) -> Result<Event, Failure> {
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
    Ok(event)
}

fn spec(flags: &CronSet, event: &Event) -> Result<ScheduleSpec, Failure> {
    let mut spec =
        ScheduleSpec::new(&flags.schedule, event).map_err(|why| Failure::usage(why.to_string()))?;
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
    let deadline = report.deadline_ms.map(Duration::from_millis).map(parse::format_duration);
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
