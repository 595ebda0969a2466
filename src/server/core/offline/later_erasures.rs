//! Finds the erasures in an archive's log after a restored moment, and what they mean in that moment.
//!
//! The log has the sequences that they have found. Their channels are compared by their ids, which are never used
//! again. From level 19 on, it also has their keys and filters, by which `gone` judges the events that they have
//! not seen.

mod gone;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use self::gone::{ErasedPayloads, Repeated};
use super::OfflineError;
use super::archive::ArchivedEntry;
use crate::core::machine::{Batch, Channel, Command, ErasureNote, Machine, Reply, events};
use crate::types::{
    ChannelId, ClusterId, EventBytes, Name, Payload, PayloadKey, Rejection, Seq, SeqRanges,
    Timestamp, limits,
};

/// The longest time that is expected between the removal of a schedule and the record of its erasure.
const RECORD_DELAY_MS: u64 = 60_000;

/// What a restore has done about the erasures after its moment.
#[derive(Debug, Default, Serialize)]
pub struct ErasureReport {
    /// The number of erased events or dead letters in each channel.
    pub erased: BTreeMap<Name, u64>,
    /// The removed schedules of each channel.
    pub schedules: BTreeMap<Name, Vec<Name>>,
    /// The most restored events of each channel that had left the cluster before an erasure, and cannot be judged.
    pub unseen: BTreeMap<Name, u64>,
    /// The first and the last index of each later part of the log that could not be read.
    pub unread: Vec<(u64, u64)>,
}

/// Reads one payload of the restored moment.
pub(super) type ReadPayload<'a> = dyn Fn(PayloadKey) -> Result<Payload, OfflineError> + 'a;

/// What the log after a moment has erased.
pub struct LaterErasures {
    cluster: ClusterId,
    moment: Machine,
    /// The latest state that is known.
    newest: Machine,
    /// Only what the moment has.
    events: BTreeMap<ChannelId, SeqRanges>,
    payloads: ErasedPayloads,
    /// The channels that an erasure has searched, each with the start of its history at the last one whose key or
    /// filter is unknown.
    searched: BTreeMap<ChannelId, Seq>,
    /// The known keys and filters, by their channel and by whether they are keys.
    repeated: BTreeMap<(Name, bool), Repeated>,
    /// What those erasures add to the checksum of each channel.
    terms: BTreeMap<Name, u32>,
    /// The channels whose latest erasure is among them.
    explained: BTreeSet<Name>,
    /// `cron rm` uses the same command as an erasure, so only the record that follows tells them apart.
    removed_schedules: BTreeMap<(ChannelId, Name), Timestamp>,
    schedules: BTreeSet<(ChannelId, Name)>,
    unread: Vec<(u64, u64)>,
}

/// The fields of a record of changes that show an erasure.
#[derive(Deserialize)]
struct Record {
    change: String,
    channel: Name,
    old: serde_json::Value,
    #[serde(default)]
    truncated: bool,
}

impl LaterErasures {
    pub(super) fn after(moment: &Machine, cluster: ClusterId) -> LaterErasures {
        LaterErasures {
            cluster,
            moment: moment.clone(),
            newest: moment.clone(),
            events: BTreeMap::new(),
            payloads: ErasedPayloads::default(),
            searched: BTreeMap::new(),
            repeated: BTreeMap::new(),
            terms: BTreeMap::new(),
            explained: BTreeSet::new(),
            removed_schedules: BTreeMap::new(),
            schedules: BTreeSet::new(),
            unread: Vec::new(),
        }
    }

    /// The moment's last entry.
    pub fn index(&self) -> u64 {
        self.moment.applied()
    }

    /// Notes entries that cannot be read. They come in their order.
    pub fn note_unread(&mut self, first: u64, last: u64) {
        self.explained.clear();
        match self.unread.last_mut() {
            Some((_, end)) if *end + 1 >= first => *end = last,
            _ => self.unread.push((first, last)),
        }
    }

    /// Takes a later state, which may show erasures whose entries are missing.
    pub fn note_state(&mut self, state: &Machine) {
        for channel in state.channels() {
            let Some(then) = self.moment.channel(channel.id()) else { continue };
            let slots = channel.slots_from(0).take_while(|(seq, _)| *seq < then.next_seq());
            for (seq, _) in slots.filter(|(seq, slot)| slot.is_erased() && then.has_payload(*seq)) {
                self.events.entry(channel.id()).or_default().insert(seq);
            }
        }
        self.newest = state.clone();
    }

    /// Takes an entry, with the state before it if that is known. Without it, no command counts as refused.
    pub fn note_entry(&mut self, before: Option<&Machine>, entry: &ArchivedEntry) {
        let is_later = entry.id.index > self.index();
        let Some(batch) = is_later.then(|| entry.batch()).flatten() else { return };
        let erases = |command: &Command| matches!(command, Command::EraseEvents { .. });
        let mut after = before.filter(|_| batch.commands.iter().any(erases)).cloned();
        let replies = after.as_mut().map(|after| after.apply_batch(entry.id.index, &batch));
        let stamp = before.map_or(batch.stamp, |before| before.stamp().max(batch.stamp));
        for (at, command) in batch.commands.iter().enumerate() {
            let reply = replies.as_ref().and_then(|replies| replies.get(at));
            match command {
                _ if matches!(reply, Some(Reply::Rejected(_))) => {}
                Command::EraseEvents { channel, sequences, .. } => {
                    self.note_search(before, *channel);
                    self.note_events([before, after.as_ref()], *channel, sequences);
                }
                Command::NoteErasure(note) => {
                    self.note_beginning(before, note, ErasureNote::term(entry.id.index, stamp));
                }
                Command::RemoveSchedule { channel, name } => {
                    self.note_removal(before, (*channel, name.clone()), &batch);
                }
                Command::Announce(publish) if !self.removed_schedules.is_empty() => {
                    for record in events(publish).filter_map(record_of_erasure) {
                        self.note_record(&record, batch.stamp);
                    }
                }
                _ => {}
            }
        }
    }

    fn note_beginning(&mut self, before: Option<&Machine>, note: &ErasureNote, term: u32) {
        let [then, now] = [Some(&self.moment), before]
            .map(|state| state?.channel_by_name(&note.channel).map(Channel::id));
        // A filter on default ids or sequences means other events in an earlier channel of that name.
        let is_same = note.is_by_key || then.zip(now).is_none_or(|(then, now)| then == now);
        let repeated = self.repeated.entry((note.channel.clone(), note.is_by_key)).or_default();
        // Without a replay, nothing tells which events have gone.
        let is_repeated = is_same && before.is_some() && repeated.add(note);
        for name in note.channels().map(Name::without_dead_letter) {
            if is_repeated {
                let terms = self.terms.entry(name.clone()).or_default();
                *terms = terms.wrapping_add(term);
                self.explained.insert(name);
            } else {
                self.explained.remove(&name);
            }
        }
    }

    /// An erasure is about a name. So it also concerns a channel that had the name in the restored moment.
    fn note_search(&mut self, before: Option<&Machine>, id: ChannelId) {
        let Some(named) = before.unwrap_or(&self.moment).channel(id) else { return };
        if named.is_attempts() {
            return;
        }
        let base = named.name().without_dead_letter();
        let before = before.filter(|_| !self.explained.contains(&base));
        for name in [base.dead_letter(), base] {
            let Some(then) = self.moment.channel_by_name(&name) else { continue };
            let start = before.map_or(0, |before| {
                let now = before.channel(then.id()).filter(|now| !now.is_dead_letters());
                now.map_or(Seq::MAX, Channel::history_start)
            });
            let known = self.searched.entry(then.id()).or_default();
            *known = start.max(*known);
        }
    }

    /// An entry may load the page of an event that it erases, so its record is in one of the two `states`.
    fn note_events(&mut self, states: [Option<&Machine>; 2], id: ChannelId, named: &SeqRanges) {
        let (then, index) = (self.moment.channel(id), self.index());
        let seqs = named.iter().flat_map(|range| range.first..=range.last);
        for seq in seqs.take(limits::PAGE_EVENTS as usize) {
            if then.is_some_and(|then| then.has_payload(seq)) {
                self.events.entry(id).or_default().insert(seq);
            }
            let mut channels = states.iter().flatten().filter_map(|state| state.channel(id));
            let found = channels.find_map(|channel| Some((channel, channel.slot(seq)?)));
            if let Some((channel, slot)) = found.filter(|(_, slot)| slot.key().index <= index) {
                self.payloads.add(channel, &slot);
            }
        }
    }

    fn note_removal(&mut self, before: Option<&Machine>, key: (ChannelId, Name), batch: &Batch) {
        let Some(then) = self.moment.schedule(key.0, &key.1) else { return };
        // Another schedule may have taken the name since.
        let is_same = before.is_none_or(|before| {
            before.schedule(key.0, &key.1).is_some_and(|now| {
                now.lane == then.lane || now.definition.template == then.definition.template
            })
        });
        if is_same {
            self.removed_schedules.insert(key, batch.stamp);
        } else {
            self.removed_schedules.remove(&key);
        }
    }

    fn note_record(&mut self, record: &Record, now: Timestamp) {
        let Some(channel) = self.moment.channel_by_name(&record.channel) else { return };
        let listed = record.old["schedules"].as_array();
        for ((id, name), removed) in &self.removed_schedules {
            let is_meant = listed.map_or(record.truncated, |names| {
                names.iter().any(|listed| listed.as_str() == Some(name.as_str()))
            });
            if is_meant && *id == channel.id() && removed.plus_millis(RECORD_DELAY_MS) >= now {
                self.schedules.insert((*id, name.clone()));
            }
        }
    }

    /// Erases in the state of the moment. Returns whether there was any erasure for it.
    pub(super) fn apply(
        mut self,
        machine: &mut Machine,
        read: &ReadPayload,
        report: &mut ErasureReport,
    ) -> Result<bool, OfflineError> {
        let gone = self.judge_gone(read)?;
        for (id, seqs) in &gone.erased {
            self.events.entry(*id).or_default().insert_all(seqs);
        }
        for (id, seqs) in &gone.spared {
            self.events.entry(*id).and_modify(|erased| erased.remove_all(seqs));
        }
        for (id, mut seqs) in gone.unseen {
            seqs.remove_all(self.events.get(&id).unwrap_or(&SeqRanges::new()));
            let channel = self.moment.channel(id).filter(|_| !seqs.is_empty());
            report.unseen.extend(channel.map(|channel| (channel.name().clone(), seqs.count())));
        }
        // The texts of failures go even where no event does.
        for id in self.searched.keys() {
            self.events.entry(*id).or_default();
        }
        report.unread = self.unread;
        let unsound = |why: Rejection| OfflineError::Unsound(why.message);
        for (id, seqs) in &self.events {
            let Some(channel) = self.moment.channel(*id) else { continue };
            for page in channel.sealed_from(0).map(|sealed| &sealed.page) {
                if seqs.overlap(page.range).next().is_some() {
                    machine.end_page(*id, page.range.first, Some(&read(page.id)?.event.body()));
                }
            }
            let count = machine.erase_offline(*id, seqs).map_err(unsound)?;
            report.erased.extend((count > 0).then(|| (channel.name().clone(), count)));
        }
        for (id, name) in &self.schedules {
            let Some(channel) = self.moment.channel(*id) else { continue };
            machine.remove_schedule_offline(*id, name).map_err(unsound)?;
            report.schedules.entry(channel.name().clone()).or_default().push(name.clone());
        }
        // Another checksum than the cluster's stops a rescue, which is right where erased events may be left.
        for name in report.unseen.keys() {
            self.terms.remove(&name.without_dead_letter());
        }
        for (name, terms) in &self.terms {
            machine.add_erasures_offline(name, *terms).map_err(unsound)?;
        }
        Ok(!(self.events.is_empty() && self.schedules.is_empty()))
    }
}

fn record_of_erasure(event: Bytes) -> Option<Record> {
    let event = EventBytes::check(event, limits::EVENT_BYTES_CEILING).ok()?;
    serde_json::from_slice(&event.body()).ok().filter(|record: &Record| record.change == "erased")
}
