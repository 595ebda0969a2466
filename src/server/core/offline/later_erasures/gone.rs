//! Judges the restored events that the cluster has dropped since their moment, because an erasure may have come
//! only after that.

use std::collections::{BTreeMap, BTreeSet};

use aqueduct_client::unstable::results;

use super::{LaterErasures, ReadPayload};
use crate::core::attempts::job_of_note;
use crate::core::erasure::{
    Destinations, Judge, KeptJobs, Links, Pass, Place, Role, Selection, is_copy,
};
use crate::core::filter::{Names, Origin, Subject};
use crate::core::listing::as_listed;
use crate::core::machine::{Channel, ErasureNote, Machine, Page, Slot};
use crate::core::offline::OfflineError;
use crate::types::unstable::{read_job, read_key};
use crate::types::{ChannelId, EventBytes, Name, OrderKey, PayloadKey, Route, Seq, SeqRanges};

/// What becomes of them.
#[derive(Default)]
pub(super) struct Gone {
    pub erased: BTreeMap<ChannelId, SeqRanges>,
    /// An erasure may mean these.
    pub unseen: BTreeMap<ChannelId, SeqRanges>,
    /// The attempts that an erasure took because their jobs had left, and whose jobs are restored.
    pub spared: BTreeMap<ChannelId, SeqRanges>,
    payloads: ErasedPayloads,
}

/// The payloads of erased events, which their copies share. An erased copy does not take its original with it.
#[derive(Default)]
pub(super) struct ErasedPayloads {
    /// By the channel in which, or in whose dead letters, they were erased.
    by_channel: BTreeMap<Name, BTreeSet<PayloadKey>>,
    /// Those that were erased where they had been published.
    originals: BTreeSet<PayloadKey>,
}

impl ErasedPayloads {
    pub fn add(&mut self, channel: &Channel, slot: &Slot) {
        self.by_channel.entry(channel.name().without_dead_letter()).or_default().insert(slot.key());
        if !slot.mark.again && !channel.is_dead_letters() {
            self.originals.insert(slot.key());
        }
    }

    /// Whether an event is one of them, or has come from one.
    fn covers(&self, machine: &Machine, channel: &Channel, (seq, slot): (Seq, &Slot)) -> bool {
        let has_it = self.by_channel.iter().filter(|(_, keys)| keys.contains(&slot.key()));
        let queues = has_it.map(|(name, _)| name);
        self.originals.contains(&slot.key())
            || queues.clone().any(|name| *name == channel.name().without_dead_letter())
            || is_copy(machine, queues, channel, seq) == Some(true)
    }
}

/// The erasures in one channel, either all by key or all by filter. One search serves them all.
#[derive(Default)]
pub(super) struct Repeated {
    /// By their text.
    selections: BTreeMap<String, Selection>,
    /// Empty for filters.
    key_hashes: BTreeSet<OrderKey>,
    forwarded: BTreeSet<Name>,
    results: BTreeSet<Name>,
    barred: BTreeSet<Name>,
}

impl Repeated {
    /// Returns false if this build cannot read the erasure's filter.
    pub fn add(&mut self, note: &ErasureNote) -> bool {
        let selection = if note.is_by_key {
            self.key_hashes.insert(OrderKey::of(&note.text));
            Selection::Key(note.text.clone())
        } else {
            let Ok(filter) = note.text.trim().parse() else { return false };
            Selection::Filter(filter)
        };
        self.selections.insert(note.text.clone(), selection);
        self.forwarded.extend(note.forwarded.iter().cloned());
        self.barred.extend(note.barred.iter().cloned());
        // The channel of results may have been removed before the erasure.
        self.results.extend(note.results.iter().cloned().chain(results::channel_of(&note.channel)));
        true
    }

    fn is_barred(&self, name: &Name) -> bool {
        self.barred.contains(&name.without_dead_letter())
    }

    /// The erasure's channel, and then those that can have its copies. The moment may have some that the erasure
    /// did not know of.
    fn queues(&self, queue: &Name, destinations: &Destinations) -> Vec<Name> {
        let mut queues = Vec::from_iter([queue].into_iter().chain(&self.forwarded).cloned());
        let mut index = 0;
        while let Some(name) = queues.get(index).cloned() {
            index += 1;
            for target in [name.dead_letter(), name].iter().flat_map(|it| destinations.from(it)) {
                if !queues.contains(target.name()) && !self.is_barred(target.name()) {
                    queues.push(target.name().clone());
                }
            }
        }
        queues
    }

    /// In the order of an erasure, in which the jobs lead to their results.
    fn searches(&self, queues: &[Name]) -> Vec<(Place, Pass)> {
        let roles = [Role::Own].into_iter().chain(std::iter::repeat(Role::Forwarded));
        let of_jobs = queues.iter().zip(roles).flat_map(|(name, role)| Place::both(name, role));
        let mut searches = Vec::from_iter(of_jobs.map(|place| (place, Pass::Selected)));
        for pass in [Pass::Tasks, Pass::Results, Pass::Records] {
            let places = self.results.iter().flat_map(|name| Place::both(name, Role::Results));
            let places = places.filter(|place| pass == Pass::Results || place.has_records());
            searches.extend(places.map(|place| (place, pass)));
        }
        searches
    }

    /// Those that can mean the event.
    fn selections_for(&self, event: &EventBytes, pass: Pass) -> Vec<(&String, &Selection)> {
        let all = self.selections.iter();
        if self.key_hashes.is_empty() && matches!(pass, Pass::Selected | Pass::Tasks) {
            return all.collect();
        }
        // Any of them finds a result through its job.
        let own = read_key(event.as_bytes()).and_then(|key| self.selections.get_key_value(&*key));
        own.into_iter().chain(all).take(1).collect()
    }
}

impl LaterErasures {
    pub(super) fn judge_gone(&self, read: &ReadPayload) -> Result<Gone, OfflineError> {
        let mut gone = Gone::default();
        let destinations = Destinations::of(&self.moment);
        for ((queue, _), repeated) in &self.repeated {
            self.repeat(&repeated.queues(queue, &destinations), repeated, read, &mut gone)?;
        }
        self.follow_links(read, &mut gone)?;
        self.follow_attempts(read, &mut gone)?;
        Ok(gone)
    }

    /// Judges them as the leader would have.
    fn repeat(
        &self,
        queues: &[Name],
        repeated: &Repeated,
        read: &ReadPayload,
        gone: &mut Gone,
    ) -> Result<(), OfflineError> {
        let (moment, queue) = (&self.moment, &queues[0]);
        let origin = match moment.channel_by_name(queue) {
            Some(own) => own.event_origin(self.cluster),
            None => Origin::new(self.cluster, queue, ChannelId::SYSTEM),
        };
        let mistyped = self.mistyped(queue, repeated, &origin, read)?;
        let mut links = Links::default();
        for (place, pass) in repeated.searches(queues) {
            let Some(channel) = moment.channel_by_name(&place.name) else { continue };
            let listed_origin = channel.event_origin(self.cluster);
            self.visit_gone(channel, read, &mut |seq, slot| {
                let hashes = &repeated.key_hashes;
                let has_other_key = !hashes.is_empty() && !hashes.contains(&slot.order_key);
                if slot.is_erased() || (has_other_key && place.role != Role::Results) {
                    return Ok(());
                }
                let is_copy = (place.role == Role::Forwarded)
                    .then(|| is_copy(moment, queues.iter(), channel, seq));
                let of_unknown_origin = match is_copy {
                    Some(Some(false)) => return Ok(()),
                    Some(None) => &BTreeSet::from([seq]),
                    Some(Some(true)) | None => &BTreeSet::new(),
                };
                let event = (seq, slot, read(slot.key())?);
                let events = [(as_listed(moment, channel, &listed_origin, event), slot.key())];
                for (text, selection) in repeated.selections_for(&events[0].0.event, pass) {
                    let (origin, place) = (&origin, &place);
                    let (links_so_far, of_gone_jobs) = (&links, &BTreeSet::new());
                    let judge = Judge {
                        selection,
                        links: links_so_far,
                        queue,
                        origin,
                        place,
                        of_unknown_origin,
                        of_gone_jobs,
                    };
                    let found = judge.judge(pass, &events);
                    let (is_meant, is_trusted) =
                        (found.events.contains(seq), !mistyped.contains(text));
                    if is_trusted {
                        links.add(found.links);
                    }
                    if is_meant && is_trusted {
                        gone.erased.entry(channel.id()).or_default().insert(seq);
                        gone.payloads.add(channel, &slot);
                    } else if is_meant || found.has_doubtful || found.errors.count > 0 {
                        gone.unseen.entry(channel.id()).or_default().insert(seq);
                    }
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// The filters that read a name which none of these events has. An erasure refuses such a filter, but not in a
    /// channel that is empty by then.
    fn mistyped<'a>(
        &self,
        queue: &Name,
        repeated: &'a Repeated,
        origin: &Origin,
        read: &ReadPayload,
    ) -> Result<BTreeSet<&'a String>, OfflineError> {
        let mut open = Vec::new();
        for (text, selection) in &repeated.selections {
            if let Selection::Filter(filter) = selection {
                open.push((text, Names::read_by(filter)));
            }
        }
        for place in Place::both(queue, Role::Own) {
            let Some(channel) = self.moment.channel_by_name(&place.name) else { continue };
            self.visit_gone(channel, read, &mut |seq, slot| {
                if !open.is_empty() && !slot.is_erased() {
                    let event = read(slot.key())?.event;
                    let subject = Subject::new(&event, origin, seq);
                    open.retain(|(_, names)| {
                        names.search(&subject);
                        !names.are_found()
                    });
                }
                Ok(())
            })?;
        }
        // Without any such event, a filter is judged on copies and on Django's records alone.
        open.retain(|(_, names)| names.searched() > 0);
        Ok(open.into_iter().map(|(text, _)| text).collect())
    }

    /// Finds the copies of erased events and the results of erased jobs, which needs no key or filter.
    fn follow_links(&self, read: &ReadPayload, gone: &mut Gone) -> Result<(), OfflineError> {
        // A result is found through its job, so the jobs come first.
        let (with_last, others): (Vec<_>, Vec<_>) =
            self.moment.channels().partition(|channel| channel.keeps_last());
        for channel in others.into_iter().chain(with_last) {
            let (id, start) = (channel.id(), self.searched.get(&channel.id()));
            let may_have_results =
                channel.keeps_last() && !(self.events.is_empty() && gone.erased.is_empty());
            let is_barred = self.repeated.values().any(|it| it.is_barred(channel.name()));
            let has_payloads = |erased: &ErasedPayloads| !erased.by_channel.is_empty();
            let may_have_copies = (start.is_some() || !is_barred)
                && [&self.payloads, &gone.payloads].into_iter().any(has_payloads);
            if start.is_none() && !may_have_copies && !may_have_results {
                continue;
            }
            self.visit_gone(channel, read, &mut |seq, slot| {
                let is_erased = |id: ChannelId, seq: Seq| {
                    let found = [self.events.get(&id), gone.erased.get(&id)];
                    found.into_iter().flatten().any(|seqs| seqs.contains(seq))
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
                let covers =
                    |erased: &ErasedPayloads| erased.covers(&self.moment, channel, (seq, &slot));
                if (may_have_copies && (covers(&self.payloads) || covers(&gone.payloads)))
                    || (may_have_results && is_of_erased_job(read(slot.key())?.event.as_bytes()))
                {
                    gone.erased.entry(id).or_default().insert(seq);
                } else if start.is_some_and(|start| seq < *start) {
                    gone.unseen.entry(id).or_default().insert(seq);
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// In the channels that were searched, a restored job keeps its attempts, and all other attempts go.
    fn follow_attempts(&self, read: &ReadPayload, gone: &mut Gone) -> Result<(), OfflineError> {
        let moment = &self.moment;
        for queue in self.searched.keys().filter_map(|id| moment.channel(*id)) {
            let Some(attempts) = moment.attempts_of(queue.name()) else { continue };
            let is_erased = |channel: &Channel, seq: Seq| {
                let found = [self.events.get(&channel.id()), gone.erased.get(&channel.id())];
                found.into_iter().flatten().any(|seqs| seqs.contains(seq))
            };
            let kept = KeptJobs::of(moment, queue, is_erased);
            let kept_job = |slot: &Slot| {
                let is_kept = |first: &Seq| kept.has(queue, *first) && !is_erased(queue, *first);
                Ok::<_, OfflineError>(job_of_note(&read(slot.key())?.event).filter(is_kept))
            };
            let (mut notes, mut spared) = (SeqRanges::new(), SeqRanges::new());
            self.visit_gone(attempts, read, &mut |seq, slot| {
                if !slot.is_erased() && kept_job(&slot)?.is_none() {
                    notes.insert(seq);
                }
                Ok(())
            })?;
            if let Some(taken) = self.events.get(&attempts.id()) {
                let is_judged =
                    |job| !gone.unseen.get(&queue.id()).is_some_and(|seqs| seqs.contains(job));
                let has_taken = |page: &Page| taken.overlap(page.range).next().is_some();
                visit_slots(attempts, read, has_taken, |(seq, slot)| {
                    if taken.contains(seq)
                        && !slot.is_erased()
                        && kept_job(&slot)?.is_some_and(is_judged)
                    {
                        spared.insert(seq);
                    }
                    Ok(())
                })?;
            }
            gone.erased.entry(attempts.id()).or_default().insert_all(&notes);
            gone.spared.insert(attempts.id(), spared);
        }
        Ok(())
    }

    /// Visits the moment's events of a channel that the newest state lacks.
    fn visit_gone(
        &self,
        channel: &Channel,
        read: &ReadPayload,
        visit: &mut dyn FnMut(Seq, Slot) -> Result<(), OfflineError>,
    ) -> Result<(), OfflineError> {
        let now = self.newest.channel(channel.id());
        let is_trimmed = |page: &Page| now.is_none_or(|now| page.range.first < now.history_start());
        visit_slots(channel, read, is_trimmed, |(seq, slot)| {
            let is_gone = channel.retains(seq) && !now.is_some_and(|now| now.retains(seq));
            if is_gone { visit(seq, slot) } else { Ok(()) }
        })
    }
}

/// Visits the records that a channel has in memory, and then those of the wanted sealed pages.
fn visit_slots(
    channel: &Channel,
    read: &ReadPayload,
    is_wanted: impl Fn(&Page) -> bool,
    mut visit: impl FnMut((Seq, Slot)) -> Result<(), OfflineError>,
) -> Result<(), OfflineError> {
    channel.slots_from(0).try_for_each(&mut visit)?;
    for page in channel.sealed_from(0).map(|sealed| &sealed.page).filter(|page| is_wanted(page)) {
        let records = page.decode(&read(page.id)?.event.body()).ok_or_else(|| {
            OfflineError::Unsound(format!("the records under {} do not parse", page.id))
        })?;
        records.iter().try_for_each(&mut visit)?;
    }
    Ok(())
}
