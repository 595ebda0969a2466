//! `channel`: creates, lists, shows and removes channels.

use std::collections::BTreeMap;
use std::time::Duration;

use super::admins;
use super::existing::{self, Existing};
use super::filter::report::own_filters;
use super::losses::Review;
use super::qos::brief;

use crate::args::{Channel, ChannelCreate, Common};
use crate::server::actions;
use crate::server::reports::other_qos;
use crate::support::exit::{Exit, Failure};
use crate::support::output::Extended;
use crate::support::{connect, output, values};
use crate::types::unstable::is_attempts;
use crate::types::{Code, EventType, Level, QosKey, QosSetting, advice, parse};
use crate::wire::admin::{
    Answer, ChannelFilters, ChannelListing, ChannelReport, LabelChanges, OfferedType, OfferedTypes,
    RecordsReport,
};

/// Runs a `channel` command.
pub async fn run(common: &Common, command: &Channel) -> Result<Exit, Failure> {
    let admin = connect::admin(common)?;
    match command {
        Channel::Create(flags) => {
            let qos = values::qos(Level::Channel, &changes(flags))?;
            let outcome = admin.create_channel_with(&flags.name, &qos).await;
            if flags.if_missing && existing::is_refused(&outcome, Code::ChannelExists) {
                let found = admin.channel(&flags.name).await?;
                let existing = Existing {
                    what: format!("channel '{}'", flags.name),
                    report: serde_json::json!(found),
                    difference: other_qos(&qos, &[&found.value.qos]),
                    code: Code::ChannelExists,
                    changed_by: advice!(qos_set),
                };
                return existing.accept(common.output).map(|()| Exit::Ok);
            }
            let answer = outcome?;
            output::result(common.output, &answer, |a| format!("created channel {}", a.value.name));
        }
        Channel::Ls => output::result(common.output, &admin.channel_listing().await?, list),
        Channel::Show { name } => {
            let (answer, filters) = (admin.channel(name).await?, admin.filters(name).await?.value);
            let ids = super::dedup::line(&admin, name).await?;
            let records = admin.records(name).await?.value;
            let labels = admin.labels(name).await?.value.labels;
            let ids = records_line(&records) + &ids;
            let ids = label_lines(&labels)
                .fold(ids, |text, label| format!("{text}label        {label}\n"));
            let report = Extended { report: &answer, added: BTreeMap::from([("labels", labels)]) };
            let shown = Extended { report, added: BTreeMap::from([("records", records)]) };
            output::result(common.output, &shown, |_| show(&answer.value, &filters, &ids));
        }
        Channel::Label { name, set, remove } => {
            let mut changes: LabelChanges = remove.iter().map(|key| (key.clone(), None)).collect();
            if let Some((key, _)) = set.iter().find(|(key, _)| changes.contains_key(key)) {
                let key = key.escape_debug();
                return Err(Failure::usage(format!("the label '{key}' is both set and removed")));
            }
            changes.extend(set.iter().map(|(key, value)| (key.clone(), Some(value.clone()))));
            let answer = match changes.is_empty() {
                true => admin.labels(name).await?,
                false => admin.change_labels(name, &changes).await?,
            };
            output::result(common.output, &answer, |answer| match &answer.value.labels {
                labels if labels.is_empty() => format!("channel {name} has no labels"),
                labels => label_lines(labels).collect::<Vec<_>>().join("\n"),
            });
        }
        Channel::Types { name } => {
            output::result(common.output, &admin.offered_types(name).await?, types);
        }
        Channel::Rm { name, yes, dry_run } => {
            let action = actions::remove_channel(&admin, name).await?;
            let Some(answer) =
                (Review { common, yes: *yes, dry_run: *dry_run }).run(action).await?
            else {
                return Ok(Exit::Ok);
            };
            output::result(common.output, &answer, |a| format!("removed channel {}", a.value.name));
        }
    }
    Ok(Exit::Ok)
}

fn label_lines(labels: &BTreeMap<String, String>) -> impl Iterator<Item = String> {
    labels.iter().map(|(key, value)| output::escape(&format!("{key}={value}")).into_owned())
}

/// The properties from `--qos` and from the shorthand flags.
fn changes(flags: &ChannelCreate) -> Vec<QosSetting> {
    let own = [
        (QosKey::MAX_QUEUE_BYTES, flags.max_bytes.map(|size| size.0)),
        (QosKey::HISTORY_EVENTS, flags.history_events),
        (QosKey::HISTORY_BYTES, flags.history_bytes.map(|size| size.0)),
        (QosKey::HISTORY_AGE, flags.history_age),
        (QosKey::RETENTION, flags.retention),
    ];
    values::with_flags(&flags.qos, own)
}

fn list(answer: &Answer<ChannelListing>) -> String {
    let mut table = output::table(&["channel", "last seq", "retained", "consumers", "reliability"]);
    for channel in answer.value.channels.iter().chain(&answer.value.system) {
        table.add_row(vec![
            channel.name.to_string(),
            output::count(channel.last_seq),
            output::count(channel.retained),
            if channel.proxies_hidden { "-".into() } else { output::count(channel.proxies) },
            if channel.best_effort { "best effort" } else { "persistent" }.to_string(),
        ]);
    }
    table.to_string()
}

fn types(answer: &Answer<OfferedTypes>) -> String {
    let mut table = output::table(&["domain", "type", "events"]);
    for OfferedType { event_type, events } in &answer.value.types {
        let EventType { domain, kind } = event_type.clone();
        table.add_row(vec![domain, kind, output::count(*events)]);
    }
    table.to_string()
}

/// The limits of the history, without those that another one has lifted.
fn history_text(channel: &ChannelReport) -> String {
    let applies = |key: QosKey| {
        let limit = if key == QosKey::HISTORY_EVENTS {
            channel.history_events
        } else {
            channel.history_bytes
        };
        channel.qos.value(key).is_some() || limit == key.definition().default.unsigned_abs()
    };
    let (events, bytes) =
        (output::count(channel.history_events), output::bytes(channel.history_bytes));
    let age = parse::format_duration(Duration::from_millis(channel.history_age_ms));
    let size = match (applies(QosKey::HISTORY_EVENTS), applies(QosKey::HISTORY_BYTES)) {
        (true, true) => format!("{events} events or {bytes}, whichever is less"),
        (true, false) => format!("{events} events"),
        (false, true) => bytes,
        (false, false) if channel.history_age_ms == 0 => return "every event for ever".into(),
        (false, false) => return format!("every event for {age}"),
    };
    if channel.history_age_ms == 0 { size } else { format!("{size}, and nothing older than {age}") }
}

/// The line about the channel's dead letters; empty if it never had any.
fn dead_letters_text(channel: &ChannelReport) -> String {
    let Some(ledger) = &channel.dead_letters else { return String::new() };
    let mut text = format!(
        "dead         {} letters in {}, {}; {} replayed, {} dropped",
        output::count(ledger.kept),
        ledger.dead_channel,
        output::bytes(ledger.kept_bytes),
        output::count(ledger.replayed),
        output::count(ledger.dropped),
    );
    for (count, what) in [(ledger.pushed_out, "pushed out by later ones"), (ledger.lost, "lost")] {
        if count > 0 {
            text.push_str(&format!(", {} {what}", output::count(count)));
        }
    }
    text.push('\n');
    text
}

fn records_line(records: &RecordsReport) -> String {
    let on_disk = match (output::count(records.on_disk), records.pages) {
        (_, 0) => String::new(),
        (events, 1) => format!("; {events} only on disk, in 1 page"),
        (events, pages) => format!("; {events} only on disk, in {} pages", output::count(pages)),
    };
    format!("records      {} in memory{on_disk}\n", output::count(records.in_memory))
}

/// The bytes that are pending, or wait for the first proxy. Both count towards `max_queue_bytes`.
pub(super) fn queued_bytes(channel: &ChannelReport) -> u64 {
    channel.pending_bytes.max(channel.waiting_for_proxy.map_or(0, |waiting| waiting.bytes))
}

fn show(channel: &ChannelReport, filters: &ChannelFilters, ids: &str) -> String {
    let when_full = if channel.name.is_system() {
        "the oldest are discarded"
    } else if channel.pending_bytes > channel.max_queue_bytes {
        "publishes are refused; replayed history does not count"
    } else {
        "publishes are refused"
    };
    let mut text = format!(
        "channel      {}\nreliability  {}\naccepted     {} events, the last with sequence {}\n\
         retained     {} events from sequence {}, {}\npending      {} of at most {} (then {when_full})\n\
         no consumer  {} events were accepted while there was no durable consumer\n\
         history      {}\n\
         {ids}QoS          {}\nsubscribers  {} without a name\n",
        channel.name,
        match channel.best_effort {
            true =>
                "best effort: events are only in the leader's memory; counts restart with each leader",
            false => "persistent",
        },
        output::count(channel.accepted),
        channel.last_seq,
        output::count(channel.retained),
        channel.first_retained,
        output::bytes(channel.retained_bytes),
        output::bytes(queued_bytes(channel)),
        output::bytes(channel.max_queue_bytes),
        output::count(channel.no_interest),
        history_text(channel),
        brief(&channel.qos),
        output::count(channel.subscribers),
    );
    if let Some(waiting) = channel.waiting_for_proxy.filter(|waiting| waiting.events > 0) {
        let (events, bytes) = (output::events(waiting.events), output::bytes(waiting.bytes));
        text.push_str(&format!("waiting      {events} for the first proxy, {bytes}\n"));
    }
    text.push_str(&dead_letters_text(channel));
    let is_changed = channel.admins.iter().any(|a| a.suspended || !a.qos.is_empty())
        || filters.admins.iter().any(|admin| admin.filter.is_some());
    if channel.admins.len() > 2 || is_changed {
        text.push_str(&format!("\n{}\n", admins::table(&channel.admins, filters)));
    }
    let mut table = output::table(&[
        "consumer",
        "admin",
        "offered",
        "acked",
        "dead",
        "pending",
        "in flight",
        "clients",
        "ack wait",
        "max deliveries",
    ]);
    for proxy in &channel.proxies {
        let limit = proxy.max_deliveries;
        table.add_row(vec![
            proxy.name.to_string(),
            proxy.admin.to_string(),
            output::count(proxy.offered),
            output::count(proxy.acked),
            output::count(proxy.dead_lettered),
            output::count(proxy.pending),
            output::count(proxy.in_flight),
            output::count(proxy.clients),
            format!("{} ms", proxy.ack_wait_ms),
            if limit == 0 { "no limit".into() } else { limit.to_string() },
        ]);
    }
    table.add_optional_column("filter", &own_filters(filters, &channel.proxies));
    if is_attempts(&channel.name, &channel.qos) {
        text.push_str("consumers    none: it has the attempts that job_history keeps\n");
    } else if channel.proxies.is_empty() {
        text.push_str(concat!(
            "consumers    no durable ones; ",
            advice!(proxy_create),
            " creates one\n"
        ));
    } else {
        text.push_str(&format!("\n{table}"));
    }
    text
}
