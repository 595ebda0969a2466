//! Reads the next events of a channel that an erasure searches, and the events of its schedules.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use super::places::Reach;
use crate::core::attempts::key_of_notes;
use crate::core::cron;
use crate::core::erasure::{Pass, Role, Selection, is_copy};
use crate::core::filter::{Names, Subject};
use crate::core::listing::as_listed;
use crate::operations::admin::context::AdminContext;
use crate::operations::admin::qos::find_channel;
use crate::operations::admin::scan::{Candidates, Criteria, off_runtime};
use crate::types::unstable::read_key;
use crate::types::{ChannelId, Name, OrderKey, PayloadKey, Rejection, Seq};
use crate::wire::admin::{RetainedEvent, UnreadableEvent};

/// Some events of a channel.
#[derive(Default)]
pub(super) struct Page {
    pub events: Vec<(RetainedEvent, PayloadKey)>,
    pub unreadable: Vec<UnreadableEvent>,
    /// Those of the events that may be copies from any channel.
    pub of_unknown_origin: BTreeSet<Seq>,
    /// Where the search goes on.
    pub next: Seq,
}

/// What an erasure makes of a channel's schedules.
#[derive(Default)]
pub(super) struct Schedules {
    pub selected: Vec<Name>,
    /// Those for whose events the filter fails.
    pub undecided: Vec<Name>,
    /// The names in the filter that none of their events has, unless there is no schedule.
    pub unseen_names: Option<Vec<String>>,
}

impl AdminContext {
    /// The first events in a range that an erasure may mean.
    pub(super) async fn read_erasable(
        &self,
        (selection, reach): (&Selection, &Reach),
        (role, pass): (Role, Pass),
        id: ChannelId,
        range: Range<Seq>,
    ) -> Result<Page, Rejection> {
        if let (Selection::Key(key), Role::Own | Role::Letters) = (selection, role) {
            return self.read_with_key(id, key, range).await;
        }
        if let (Selection::Key(key), Role::Attempts) = (selection, role) {
            return self.read_with_key(id, &key_of_notes(OrderKey::of(key)), range).await;
        }
        let is_of_copies = role == Role::Forwarded && pass == Pass::Selected;
        let mut of_unknown_origin = BTreeSet::new();
        let found = self.replica().read(|machine| {
            let channel = machine.channel(id)?;
            let page = Candidates::new(machine, channel, self.origin(channel), None, range.clone());
            let last = page.passed_from(range.start).last;
            let slots = channel.slots_from(range.start).take_while(|(seq, _)| *seq <= last);
            let slots = slots.filter(|(seq, _)| {
                !is_of_copies
                    || is_copy(machine, reach.queues(), channel, *seq).unwrap_or_else(|| {
                        of_unknown_origin.insert(*seq);
                        true
                    })
            });
            Some((page, BTreeMap::from_iter(slots.map(|(seq, slot)| (seq, slot.key())))))
        });
        let Some((candidates, payloads)) = found else {
            return Ok(Page { next: range.end, ..Page::default() });
        };
        let read = self.scan(candidates, Criteria::default()).await?;
        let with_payload = |event: RetainedEvent| payloads.get(&event.seq).map(|key| (event, *key));
        let events = read.events.into_iter().filter_map(with_payload).collect();
        Ok(Page { events, unreadable: read.unreadable, of_unknown_origin, next: read.next })
    }

    async fn read_with_key(
        &self,
        id: ChannelId,
        key: &str,
        range: Range<Seq>,
    ) -> Result<Page, Rejection> {
        let found = self.replica().keys().events(id, key, range, usize::MAX).await?;
        let unreadable = found.unreadable.into_iter();
        let unreadable = unreadable.map(|(seq, why)| UnreadableEvent::new(seq, why)).collect();
        let events = self.replica().read(|machine| {
            let Some(channel) = machine.channel(id) else { return Vec::new() };
            let origin = self.origin(channel);
            let listed = found.events.into_iter().map(|event| {
                let payload = event.1.key();
                (as_listed(machine, channel, &origin, event), payload)
            });
            listed.collect()
        });
        Ok(Page { events, unreadable, next: found.next, ..Page::default() })
    }

    /// Judges the event that each schedule of a channel would publish.
    pub(super) async fn judge_schedules(
        &self,
        name: &Name,
        selection: Arc<Selection>,
    ) -> Result<Schedules, Rejection> {
        let (origin, schedules) = self.replica().read(|machine| {
            let channel = find_channel(machine, name)?;
            let own = machine.schedules().filter(|(of, ..)| of.id() == channel.id());
            let own = own.map(|(_, name, schedule)| (name.clone(), schedule.definition.clone()));
            Ok::<_, Rejection>((self.origin(channel), Vec::from_iter(own)))
        })?;
        let now = self.date();
        off_runtime(move || {
            let mut found = Schedules::default();
            let names = match &*selection {
                Selection::Key(_) => Names::default(),
                Selection::Filter(filter) => Names::read_by(filter),
            };
            for (name, definition) in schedules {
                let event = cron::event(&name, &definition, now, "").ok().and_then(|mut event| {
                    // A filter on the time chooses some events of a schedule, and not the schedule.
                    event.header.variable.retain(|(attribute, _)| attribute != "time");
                    event.encode().ok()
                });
                let verdict = event.and_then(|event| match &*selection {
                    Selection::Key(key) => {
                        Some(read_key(event.as_bytes()).as_deref() == Some(key.as_str()))
                    }
                    Selection::Filter(filter) => {
                        let subject = Subject::new(&event, &origin, 0);
                        names.search(&subject);
                        let evaluation = filter.evaluate(&subject);
                        let passes = evaluation.passes();
                        let is_clear = evaluation.error.is_none_or(|error| error.is_unknown());
                        (passes || is_clear).then_some(passes)
                    }
                });
                match verdict {
                    Some(true) => found.selected.push(name),
                    Some(false) => {}
                    None => found.undecided.push(name),
                }
            }
            if names.searched() > 0 {
                found.unseen_names = Some(names.unseen().map(String::from).collect());
            }
            found
        })
        .await
    }
}
