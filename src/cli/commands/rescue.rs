//! The rescue of events from a diverged node or a restored copy: `events ls --for-rescue` saves them, and
//! `pub --rescued` publishes them without reverting a subject's last value.
//!
//! A saved event with a subject carries the time at which it was first accepted. It keeps that field
//! in the live cluster, so that it is also compared rightly with the events that are rescued later.

use std::collections::HashSet;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aqueduct_pure::filter::Origin;
use tokio::runtime::Handle;
use xxhash_rust::xxh3::xxh3_64;

use super::events::pages::Pages;
use super::publish::records::Record;
use super::publish::saved::Mark;
use super::receive::{rfc3339, say};
use crate::args::{Common, Publish};
use crate::client::AdminError;
use crate::server::event_times::now_ms;
use crate::support::connect::{self, Admin};
use crate::support::exit::Failure;
use crate::support::output;
use crate::types::unstable::FIRST_ACCEPTED;
use crate::types::{CloudDefaults, Code, Event, Name, QosKey, Value, advice};
use crate::wire::admin::{EventQuery, Target};

fn first_accepted(event: &Event) -> Option<u64> {
    event.header.fields.iter().find_map(|(name, value)| match value {
        Value::Text(text) if name == FIRST_ACCEPTED => text.parse().ok(),
        _ => None,
    })
}

/// Prints the events of all pages as CloudEvents, for `pub --rescued`. The replays of dead letters would be
/// published as second events, so they are left out, unless the query is for a proxy's pending events.
pub async fn save(common: &Common, channel: &Name, query: EventQuery) -> Result<(), Failure> {
    let (are_pending, selection) = (query.proxy.is_some(), output::to_json(&query, false));
    // This comes first, because an erasure that begins later may miss what is saved.
    let erasures =
        connect::admin(common)?.channel(channel).await?.value.erasure_checksum.unwrap_or(0);
    let mut pages = Pages::new(common, channel, query)?;
    let (mut saved, mut replays) = (0, 0);
    while let Some(page) = pages.next().await? {
        let origin =
            Origin::restored(page.cluster_id, channel, page.channel_id, &page.predecessors);
        // Each copy of the same moment gives the same rescue, although it has another cluster id.
        let moment = origin.source(page.end.saturating_sub(1));
        let rescue = xxh3_64(format!("{moment} {} {selection}", page.end).as_bytes());
        let mut lines = String::new();
        for retained in &page.events {
            if retained.replay_of.is_some() && !are_pending {
                replays += 1;
                continue;
            }
            let mut event = retained.event.decode().map_err(anyhow::Error::from)?;
            if !event.header.name.is_empty() && first_accepted(&event).is_none() {
                let accepted = Value::Text(retained.accepted_us.to_string());
                event.header.fields.push((FIRST_ACCEPTED.into(), accepted));
            }
            Mark { rescue, seq: retained.seq, channel: channel.clone(), erasures }.put(&mut event);
            let source = origin.source(retained.seq);
            lines +=
                &event.to_cloud_event_json(CloudDefaults::in_channel(&event, retained.seq, source));
            lines.push('\n');
            saved += 1;
        }
        let mut stdout = std::io::stdout();
        if !output::is_still_read(stdout.write_all(lines.as_bytes()).and_then(|()| stdout.flush()))?
        {
            return Ok(());
        }
    }
    say(format_args!("note: saved {}", output::events(saved)));
    if replays > 0 {
        say(format_args!(
            "note: replays of dead letters are left out ({replays}); --proxy saves those that are pending"
        ));
    }
    Ok(())
}

/// Whether a record's stop time has passed, in which case it says so. The refusal of its event would end the run.
pub fn has_expired(record: &Record) -> bool {
    let event = Event::from_cloud_event(&record.bytes);
    let has_expired = event.is_ok_and(|event| (1..=now_ms()).contains(&event.stop_ms));
    if has_expired {
        say(format_args!(
            "note: {} is left out, because its stop time has passed",
            record.position
        ));
    }
    has_expired
}

fn warn_unchecked(why: &str) {
    say(format_args!("warning: rescued events can replace newer last values, because {why}"));
}

/// Keeps rescued events from replacing the newer last values of a channel with `keep_last`.
pub struct LastValues {
    admin: Admin,
    channel: Name,
    runtime: Handle,
    /// False once the cluster has refused to show a last value.
    may_read: bool,
    /// The subjects that had no value when an event without a time was published for them. The
    /// channel's `max_subjects` bounds their number.
    begun: HashSet<String>,
    /// Counts the events that were left out.
    pub left_out: Arc<AtomicU64>,
}

impl LastValues {
    /// `None` unless these are rescued events that can replace last values.
    pub async fn of(common: &Common, flags: &Publish) -> Result<Option<LastValues>, Failure> {
        if !flags.rescued {
            return Ok(None);
        }
        let admin = connect::admin(common)?;
        let channel = flags.channel.clone();
        let qos = match admin.qos_values(&Target::Channel { channel: channel.clone() }).await {
            Ok(answer) => answer.value.qos,
            Err(AdminError::Refused(refusal)) if refusal.code == Code::NotAllowed => {
                warn_unchecked(&refusal.message);
                return Ok(None);
            }
            Err(error) => return Err(error.into()),
        };
        if let Some(proxy) = &flags.only_proxy {
            if [QosKey::KEEP_LAST, QosKey::ON_SAME_SUBJECT]
                .iter()
                .any(|key| key.resolve(&[&qos]) != 0)
            {
                say(format_args!(
                    "warning: proxy '{proxy}' gets these events even after newer ones of their subjects, and no \
                     later event or `subjects cancel` takes them back"
                ));
            }
            return Ok(None);
        }
        if QosKey::KEEP_LAST.resolve(&[&qos]) == 0 {
            if QosKey::ON_SAME_SUBJECT.resolve(&[&qos]) != 0 {
                say(format_args!(
                    "warning: channel '{channel}' has on_same_subject, and takes rescued events for \
                     the newest of their subjects: they can replace newer ones, or be duplicates"
                ));
            }
            return Ok(None);
        }
        if flags.sequence.is_some() || flags.count.is_some() {
            warn_unchecked("no event can be left out with --sequence or --count");
            return Ok(None);
        }
        let runtime = Handle::current();
        Ok(Some(LastValues {
            admin,
            channel,
            runtime,
            may_read: true,
            begun: HashSet::new(),
            left_out: Arc::default(),
        }))
    }

    /// Passes a record on, or says why it is left out. It blocks, so call it outside the runtime.
    pub fn check(&mut self, record: Record) -> Result<Option<Record>, Failure> {
        // An invalid record is reported when it is encoded.
        let Ok(event) = Event::from_cloud_event(&record.bytes) else { return Ok(Some(record)) };
        let Some(why) = self.objection(&event)? else { return Ok(Some(record)) };
        let subject = output::escape(&event.header.name);
        say(format_args!(
            "note: {} is left out, because subject '{subject}' {why}",
            record.position
        ));
        self.left_out.fetch_add(1, Ordering::Relaxed);
        Ok(None)
    }

    fn objection(&mut self, event: &Event) -> Result<Option<String>, Failure> {
        let subject = &event.header.name;
        let accepted = first_accepted(event);
        if !self.may_read
            || subject.is_empty()
            || (accepted.is_none() && self.begun.contains(subject))
        {
            return Ok(None);
        }
        let last = match self.runtime.block_on(self.admin.last_event(&self.channel, subject)) {
            Err(AdminError::Refused(refusal)) if refusal.code == Code::NotAllowed => {
                warn_unchecked(&refusal.message);
                self.may_read = false;
                return Ok(None);
            }
            last => last?,
        };
        Ok(match (last, accepted) {
            (Some(last), Some(accepted)) => {
                let value = last.event.decode().map_err(anyhow::Error::from)?;
                let since = first_accepted(&value).unwrap_or(last.accepted_us);
                (since > accepted)
                    .then(|| format!("has a newer value: event {} of {}", last.seq, rfc3339(since)))
            }
            (Some(last), None) => Some(format!(
                "has a value that may be newer: event {}; to compare their times, save the \
                 events with {}",
                last.seq,
                advice!(events_for_rescue)
            )),
            (None, Some(_)) => None,
            (None, None) => {
                self.begun.insert(subject.clone());
                None
            }
        })
    }
}
