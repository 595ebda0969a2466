//! Finds the erasures in an archive's log after a restored moment, and what they mean in that moment.
//!
//! The log has neither their keys nor their filters, but only the sequences that they have found. Channels are
//! compared by their ids, which are never used again.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::OfflineError;
use super::archive::ArchivedEntry;
use crate::core::machine::{Batch, Channel, Command, Machine, Page, Reply, Slot, events};
use crate::types::unstable::read_job;
use crate::types::{
    ChannelId, EventBytes, Name, Payload, PayloadKey, Rejection, Route, Seq, SeqRanges, Timestamp,
    limits,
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
    /// The most restored events of each channel that an erasure has not seen, because they had left the cluster.
    pub unseen: BTreeMap<Name, u64>,
    /// The first and the last index of each later part of the log that could not be read.
    pub unread: Vec<(u64, u64)>,
}

/// Reads one payload of the restored moment.
pub(super) type ReadPayload<'a> = dyn Fn(PayloadKey) -> Result<Payload, OfflineError> + 'a;

/// What the log after a moment has erased.
pub struct LaterErasures {
    moment: Machine,
    /// The latest state that is known.
    newest: Machine,
    /// Only what the moment has.
    events: BTreeMap<ChannelId, SeqRanges>,
    payloads: BTreeSet<PayloadKey>,
    /// The channels that an erasure has searched, each with the start of its history at the last one.
    searched: BTreeMap<ChannelId, Seq>,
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
    pub(super) fn after(moment: &Machine) -> LaterErasures {
        LaterErasures {
            moment: moment.clone(),
            newest: moment.clone(),
            events: BTreeMap::new(),
            payloads: BTreeSet::new(),
            searched: BTreeMap::new(),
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
        for (at, command) in batch.commands.iter().enumerate() {
            let reply = replies.as_ref().and_then(|replies| replies.get(at));
            match command {
                _ if matches!(reply, Some(Reply::Rejected(_))) => {}
                Command::EraseEvents { channel, sequences, .. } => {
                    self.note_search(before, *channel);
                    self.note_events([before, after.as_ref()], *channel, sequences);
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

    /// An erasure is about a name. So it also concerns a channel that had the name in the restored moment.
    fn note_search(&mut self, before: Option<&Machine>, id: ChannelId) {
        let Some(named) = before.unwrap_or(&self.moment).channel(id) else { return };
        let name = named.name().as_str();
        let Ok(base) = Name::new(name.strip_suffix(limits::DEAD_LETTER_SUFFIX).unwrap_or(name))
        else {
            return;
        };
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
            let slot = states.iter().flatten().find_map(|state| state.channel(id)?.slot(seq));
            self.payloads.extend(slot.map(|slot| slot.key()).filter(|key| key.index <= index));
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
        for (id, seqs) in self.among_gone(read, &mut report.unseen)? {
            self.events.entry(id).or_default().insert_all(&seqs);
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
        Ok(!(self.events.is_empty() && self.schedules.is_empty()))
    }

    /// Goes through the events that the cluster has dropped since the moment, which an erasure may have missed.
    /// Returns the copies of erased events and the results of erased jobs, and counts the others.
    fn among_gone(
        &self,
        read: &ReadPayload,
        unseen: &mut BTreeMap<Name, u64>,
    ) -> Result<BTreeMap<ChannelId, SeqRanges>, OfflineError> {
        let mut linked = BTreeMap::<ChannelId, SeqRanges>::new();
        // A result is found through its job, so the jobs come first.
        let (with_last, others): (Vec<_>, Vec<_>) =
            self.moment.channels().partition(|channel| channel.keeps_last());
        for channel in others.into_iter().chain(with_last) {
            let (id, start) = (channel.id(), self.searched.get(&channel.id()));
            let may_have_results =
                channel.keeps_last() && !(self.events.is_empty() && linked.is_empty());
            if start.is_none() && !may_have_results {
                continue;
            }
            self.visit_gone(channel, read, &mut |seq, slot| {
                let is_erased = |id: ChannelId, seq: Seq| {
                    let mut found = [self.events.get(&id), linked.get(&id)].into_iter().flatten();
                    found.any(|seqs| seqs.contains(seq))
                };
                let is_of_erased_job = |event: &[u8]| {
                    let job = read_job(event).filter(|_| Route::read(event).is_none());
                    job.is_some_and(|(queue, seq)| {
                        let queue = Name::new(queue).ok();
                        let queue = queue.and_then(|name| self.moment.channel_by_name(&name));
                        queue.is_some_and(|queue| is_erased(queue.id(), seq))
                    })
                };
                if slot.is_erased() || is_erased(id, seq) {
                    return Ok(());
                }
                if (start.is_some() && self.payloads.contains(&slot.key()))
                    || (may_have_results && is_of_erased_job(read(slot.key())?.event.as_bytes()))
                {
                    linked.entry(id).or_default().insert(seq);
                } else if start.is_some_and(|start| seq < *start) {
                    *unseen.entry(channel.name().clone()).or_default() += 1;
                }
                Ok(())
            })?;
        }
        Ok(linked)
    }

    /// Visits the moment's events of a channel that the newest state lacks.
    fn visit_gone(
        &self,
        channel: &Channel,
        read: &ReadPayload,
        visit: &mut dyn FnMut(Seq, Slot) -> Result<(), OfflineError>,
    ) -> Result<(), OfflineError> {
        let now = self.newest.channel(channel.id());
        let mut visit_if_gone = |(seq, slot): (Seq, Slot)| {
            let is_gone = channel.retains(seq) && !now.is_some_and(|now| now.retains(seq));
            if is_gone { visit(seq, slot) } else { Ok(()) }
        };
        channel.slots_from(0).try_for_each(&mut visit_if_gone)?;
        let is_trimmed =
            |page: &&Page| now.is_none_or(|now| page.range.first < now.history_start());
        for page in channel.sealed_from(0).map(|sealed| &sealed.page).take_while(is_trimmed) {
            let records = page.decode(&read(page.id)?.event.body()).ok_or_else(|| {
                OfflineError::Unsound(format!("the records under {} do not parse", page.id))
            })?;
            records.iter().try_for_each(&mut visit_if_gone)?;
        }
        Ok(())
    }
}

fn record_of_erasure(event: Bytes) -> Option<Record> {
    let event = EventBytes::check(event, limits::EVENT_BYTES_CEILING).ok()?;
    serde_json::from_slice(&event.body()).ok().filter(|record: &Record| record.change == "erased")
}
