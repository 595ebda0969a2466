//! The filters of one channel: plans their jobs, and keeps the results until their owners take them.
//!
//! Filters that keep up share one watermark, so a job costs nothing for a filter that no event of it
//! passes. A filter that is new, costly, blocked or stalled is *behind*, and has a watermark of its
//! own until it has reached the end of the channel.
//!
//! A plain subscriber at the end of the channel is *idle*: it gets no turn for the events that do not pass its
//! filter. Those may leave the history meanwhile, so it is told how far they were all judged, and reports no gap there.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use super::job::{FilterJob, FilterJobResult, JobEvent, JobKind, take_events};
use crate::dispatch::StateView;
use crate::dispatch::owner::Owner;
use crate::filter::{Matches, Members, Selector, SelectorSet};
use crate::planted::{Bug, planted};
use crate::types::{ChannelId, FilterErrors, ProxyId, Seq, SeqRange, Timestamp, limits};

/// Idle subscribers get a turn after this many events, so that their clients learn their positions in time.
const IDLE_EVENTS_MAX: u64 = 1024;

/// The proxies and plain subscribers of a channel that have a filter.
#[derive(Debug, Default)]
pub(crate) struct ChannelFilters {
    members: BTreeMap<Owner, Member>,
    behind: BTreeSet<Owner>,
    /// The watermark of the members that are not behind.
    live: Seq,
    /// The selectors of all members; `None` after one was added or removed.
    roster: Option<Arc<Roster>>,
    /// The running job of each kind.
    running: [Option<Running>; 2],
    /// The member that the last catch-up job was made for.
    last_caught_up: Option<Owner>,
    /// Members to wake after the next result, even if no event passed.
    watchers: BTreeSet<Owner>,
    idle: BTreeSet<Owner>,
    /// The value of `live` when the first of the idle members became so.
    idle_since: Seq,
    /// The sealed events at which members were found to wait, since this was last taken.
    pub awaited: BTreeSet<Seq>,
    /// The errors of all plain subscribers in this tenure.
    pub subscriber_errors: FilterErrors,
}

#[derive(Debug)]
struct Member {
    selector: Arc<Selector>,
    /// Its watermark while it is behind; otherwise a lower bound.
    watermark: Seq,
    /// Results that the owner has not taken.
    matches: Matches,
    /// It is behind only by the events that arrived during its last job.
    is_near: bool,
    /// The owner has so many unsettled results that it wants no more.
    is_blocked: bool,
    /// The event at its watermark could not be evaluated, and is tried again at this time.
    retry: Option<Timestamp>,
    /// It has judged every event from the beginning of its last idle time to this sequence.
    judged: Seq,
}

/// The members at one time, in the order of their selectors.
#[derive(Debug)]
struct Roster {
    members: Vec<(Owner, Arc<Selector>)>,
    selectors: Arc<SelectorSet>,
}

/// A job that was handed out.
#[derive(Debug)]
struct Running {
    roster: Arc<Roster>,
    /// Positions in the roster of the members that are behind and take part, ascending.
    behind: Vec<usize>,
    /// Its first event.
    first: Seq,
    /// The job covers the events before this sequence.
    upto: Seq,
    /// `upto` was the end of the channel.
    reaches_end: bool,
}

impl ChannelFilters {
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// All owners that have a filter.
    pub fn owners(&self) -> impl Iterator<Item = Owner> + '_ {
        self.members.keys().copied()
    }

    /// The durable proxies that have a filter.
    pub fn proxies(&self) -> impl Iterator<Item = ProxyId> + '_ {
        self.owners().filter_map(Owner::proxy)
    }

    /// Begins to evaluate the owner's events from `watermark` on, and forgets its earlier results.
    pub fn insert(&mut self, owner: Owner, selector: Selector, watermark: Seq) {
        let (selector, matches) = (Arc::new(selector), Matches::default());
        let member = Member {
            selector,
            watermark,
            matches,
            is_near: false,
            is_blocked: false,
            retry: None,
            judged: 0,
        };
        self.idle.remove(&owner);
        self.members.insert(owner, member);
        self.behind.insert(owner);
        self.roster = None;
    }

    pub fn remove(&mut self, owner: Owner) {
        if self.members.remove(&owner).is_some() {
            self.behind.remove(&owner);
            self.watchers.remove(&owner);
            self.idle.remove(&owner);
            self.roster = None;
        }
    }

    /// The owner's events before this sequence are evaluated.
    pub fn watermark(&self, owner: Owner) -> Option<Seq> {
        let own = self.members.get(&owner)?.watermark;
        Some(if self.behind.contains(&owner) { own } else { own.max(self.live) })
    }

    /// Whether the event at the owner's watermark could not be evaluated.
    pub fn is_stalled(&self, owner: Owner) -> bool {
        self.members.get(&owner).is_some_and(|member| member.retry.is_some())
    }

    /// See [`Selector::lacking_name`].
    pub fn lacking_name(&self, owner: Owner) -> Option<&str> {
        self.members.get(&owner)?.selector.lacking_name()
    }

    /// Takes the owner's results since the last call, with its watermark.
    pub fn take(&mut self, owner: Owner) -> Option<(Seq, Matches)> {
        let watermark = self.watermark(owner)?;
        Some((watermark, std::mem::take(&mut self.members.get_mut(&owner)?.matches)))
    }

    /// Whether the owner should take its results now, although it has no consumer.
    pub fn is_crowded(&self, owner: Owner) -> bool {
        self.members.get(&owner).is_some_and(|Member { matches, .. }| {
            let ranges = matches.passed.range_count() + matches.errors.range_count();
            ranges + matches.dead_letters.len() >= limits::FILTER_RANGES_MAX
        })
    }

    /// Stops or resumes evaluation for an owner. Returns true if it resumes.
    pub fn set_blocked(&mut self, owner: Owner, blocked: bool) -> bool {
        let Some(member) = self.members.get_mut(&owner) else { return false };
        let was_blocked = std::mem::replace(&mut member.is_blocked, blocked);
        if blocked && !was_blocked {
            self.leave_live(owner);
        }
        was_blocked && !blocked
    }

    /// Has the owner woken after the next result.
    pub fn watch(&mut self, owner: Owner) {
        self.watchers.insert(owner);
    }

    /// Has the owner woken only by an event that passes, if it keeps up. Returns whether it does.
    pub fn make_idle(&mut self, owner: Owner) -> bool {
        if self.idle.is_empty() {
            self.idle_since = self.live;
        }
        self.members.contains_key(&owner)
            && !self.behind.contains(&owner)
            && self.idle.insert(owner)
    }

    pub fn is_idle(&self, owner: Owner) -> bool {
        self.idle.contains(&owner)
    }

    /// Ends the owner's idle time, if it has one. Returns the sequence up to which it has judged all events of the
    /// last such time.
    pub fn end_idle(&mut self, owner: Owner) -> Seq {
        let Some(member) = self.members.get_mut(&owner) else { return 0 };
        if self.idle.remove(&owner) {
            member.judged = self.live;
        }
        member.judged
    }

    fn wake_idle(&mut self, woken: &mut Vec<Owner>) {
        while let Some(&owner) = self.idle.first() {
            self.end_idle(owner);
            self.idle.remove(&owner);
            woken.push(owner);
        }
    }

    /// When a stalled member is to be tried again, if that is after `now`.
    pub fn next_retry(&self, now: Timestamp) -> Option<Timestamp> {
        let retries = self.behind.iter().filter_map(|owner| self.members.get(owner)?.retry);
        retries.filter(|retry| *retry > now).min()
    }

    fn leave_live(&mut self, owner: Owner) {
        let Some(member) = self.members.get_mut(&owner) else { return };
        member.is_near = false;
        if self.behind.insert(owner) {
            member.watermark = member.watermark.max(self.live);
        }
    }

    /// The next job of a kind, unless one is running or there is nothing to evaluate. Adds to `woken`
    /// the owners whose watermark moved without a job.
    pub fn plan(
        &mut self,
        view: &impl StateView,
        (channel, kind): (ChannelId, JobKind),
        now: Timestamp,
        woken: &mut Vec<Owner>,
    ) -> Option<FilterJob> {
        let end = view.next_seq(channel).filter(|_| self.running[kind as usize].is_none())?;
        // The channel's sequences start lower after a change of its reliability.
        self.live = self.live.min(end);
        let ready = self.ready_members(view, (channel, end), now, woken);
        let has_live = self.behind.len() < self.members.len();
        let joins = |member: &Member| member.is_near || (has_live && member.watermark >= self.live);
        let takes_part = |owner: &Owner| joins(&self.members[owner]) == (kind == JobKind::Live);
        let mut ready: Vec<Owner> = ready.into_iter().filter(takes_part).collect();
        let watermark = |owner: &Owner| self.members[owner].watermark;
        let (from, alone) = match kind {
            JobKind::Live => {
                (ready.iter().map(watermark).chain(has_live.then_some(self.live)).min()?, None)
            }
            JobKind::CatchUp => {
                let after = ready.iter().find(|owner| Some(**owner) > self.last_caught_up);
                let next = *after.or(ready.first())?;
                let from = watermark(&next);
                let span = from..from.saturating_add(limits::FILTER_JOB_EVENTS_MAX as u64);
                ready.retain(|owner| span.contains(&watermark(owner)));
                self.last_caught_up = Some(next);
                (from, next.proxy().filter(|_| ready.len() == 1))
            }
        };
        // A job ends before a sealed page.
        let stop = view.sealed_from(channel, from).map_or(end, |page| page.range.first);
        if stop < end && stop <= from {
            self.awaited.insert(from);
            return None;
        }
        let (events, upto) = match alone {
            Some(proxy) => take_events(pending(view, (channel, proxy), from..stop), stop),
            None => take_events(retained(view, channel, from..stop), stop),
        };
        let has_gaps = (events.len() as u64) < upto.saturating_sub(from);
        if kind == JobKind::Live && (has_gaps || self.live > self.idle_since + IDLE_EVENTS_MAX) {
            self.wake_idle(woken);
        }
        let roster = self.roster();
        let behind = roster.positions(ready.iter());
        let members = match kind {
            JobKind::Live => {
                let others = self.behind.iter().filter(|owner| ready.binary_search(owner).is_err());
                Members::AllExcept(roster.positions(others))
            }
            JobKind::CatchUp => Members::Only(behind.clone()),
        };
        let selectors = roster.selectors.clone();
        let first = events.first().map_or(upto, |(seq, _)| *seq);
        let running = Running { roster, behind, first, upto, reaches_end: upto == end };
        if events.is_empty() {
            if from < end || !running.behind.is_empty() {
                let nothing = FilterJobResult { channel, kind, unreadable: None, matches: vec![] };
                woken.extend(self.advance(view, &running, nothing, now));
            }
            self.awaited.extend((stop < end).then_some(stop));
            return None;
        }
        self.running[kind as usize] = Some(running);
        Some(FilterJob { channel, kind, selectors, members, events })
    }

    /// The members that are behind and may be given a job. Their watermarks first skip settled
    /// events, which need no evaluation.
    fn ready_members(
        &mut self,
        view: &impl StateView,
        (channel, end): (ChannelId, Seq),
        now: Timestamp,
        woken: &mut Vec<Owner>,
    ) -> Vec<Owner> {
        let mut ready = Vec::new();
        for owner in &self.behind {
            let Some(member) = self.members.get_mut(owner) else { continue };
            let unsettled = |proxy| view.next_unsettled(proxy, member.watermark).unwrap_or(end);
            let next = owner.proxy().map_or(member.watermark, unsettled);
            if next > member.watermark {
                (member.watermark, member.retry) = (next, None);
                woken.push(*owner);
            }
            member.is_near |= member.watermark >= end;
            if member.is_blocked || member.retry.is_some_and(|retry| retry > now) {
                continue;
            }
            if view.sealed_at(channel, member.watermark).is_some() {
                self.awaited.insert(member.watermark);
            } else {
                ready.push(*owner);
            }
        }
        ready
    }

    fn roster(&mut self) -> Arc<Roster> {
        let make = || {
            let members = self.members.iter().map(|(owner, m)| (*owner, m.selector.clone()));
            let members: Vec<_> = members.collect();
            let selectors = members.iter().map(|(_, selector)| selector.clone()).collect();
            Arc::new(Roster { members, selectors: Arc::new(SelectorSet::new(selectors)) })
        };
        self.roster.get_or_insert_with(make).clone()
    }

    /// Takes in the result of the running job of its kind. Returns the owners to wake.
    pub fn finish(
        &mut self,
        view: &impl StateView,
        result: FilterJobResult,
        now: Timestamp,
    ) -> Vec<Owner> {
        let Some(running) = self.running[result.kind as usize].take() else { return Vec::new() };
        self.advance(view, &running, result, now)
    }

    /// Moves the watermarks of a job's members, and stores their results.
    fn advance(
        &mut self,
        view: &impl StateView,
        running: &Running,
        result: FilterJobResult,
        now: Timestamp,
    ) -> Vec<Owner> {
        let FilterJobResult { channel, kind, mut unreadable, matches } = result;
        if planted(Bug::UnreadableIsFiltered) {
            unreadable = None;
        }
        let upto = unreadable.unwrap_or(running.upto);
        let mut results: BTreeMap<usize, Matches> = matches.into_iter().collect();
        for position in &running.behind {
            results.entry(*position).or_default();
        }
        let mut woken: Vec<Owner> = std::mem::take(&mut self.watchers).into_iter().collect();
        for (position, matches) in results {
            let Some(owner) = self.current(running, position, kind) else { continue };
            let before = self.watermark(owner).unwrap_or_default();
            let stopped_at = matches.stopped_at;
            let reached = stopped_at.map_or(upto, |stop| stop.min(upto));
            if stopped_at.is_some() {
                self.leave_live(owner);
            }
            let Some(member) = self.members.get_mut(&owner) else { continue };
            if self.idle.remove(&owner) {
                member.judged = reached;
            }
            if reached > before {
                member.add(matches, SeqRange { first: before, last: reached - 1 });
                (member.watermark, member.retry) = (reached, None);
            }
            let is_whole = stopped_at.is_none() && unreadable.is_none();
            member.is_near = is_whole && running.reaches_end && !member.is_blocked;
            // Only a filter that does not parse stops at the first event.
            let is_broken = stopped_at == Some(running.first);
            let waits = unreadable == Some(member.watermark);
            let retained = view.next_retained(channel, member.watermark);
            if is_broken || (waits && retained.is_some_and(|(seq, _)| seq == member.watermark)) {
                member.retry = Some(now.plus_millis(limits::UNREADABLE_RETRY_MS));
            }
            if kind == JobKind::Live && is_whole && !member.is_blocked && upto >= self.live {
                self.behind.remove(&owner);
            }
            woken.push(owner);
        }
        if kind == JobKind::Live {
            self.advance_live(upto, unreadable.is_some(), &mut woken);
        }
        woken
    }

    fn advance_live(&mut self, upto: Seq, is_unreadable: bool, woken: &mut Vec<Owner>) {
        self.live = self.live.max(upto);
        if is_unreadable {
            self.wake_idle(woken);
            // Catch-up jobs try again, each for the members that wait for that event.
            let all: Vec<Owner> = self.owners().collect();
            all.into_iter().for_each(|owner| self.leave_live(owner));
        }
    }

    /// The owner at a position of a job's roster, if the job's result still counts for it.
    fn current(&self, running: &Running, position: usize, kind: JobKind) -> Option<Owner> {
        let (owner, selector) = running.roster.members.get(position)?;
        let is_same = Arc::ptr_eq(selector, &self.members.get(owner)?.selector);
        let took_part = running.behind.binary_search(&position).is_ok()
            || (kind == JobKind::Live && !self.behind.contains(owner));
        (is_same && took_part).then_some(*owner)
    }
}

impl Member {
    /// Adds the results within `range`; earlier events were evaluated by another job.
    fn add(&mut self, new: Matches, range: SeqRange) {
        let own = &mut self.matches;
        let inside = |seq: Seq| (range.first..=range.last).contains(&seq);
        new.passed.overlap(range).for_each(|part| own.passed.insert_range(part));
        new.errors.overlap(range).for_each(|part| own.errors.insert_range(part));
        own.dead_letters.extend(new.dead_letters.into_iter().filter(|(seq, _)| inside(*seq)));
        if let Some(error) = new.latest_error.filter(|error| inside(error.seq)) {
            own.latest_error = Some(error);
        }
    }
}

impl Roster {
    /// The positions of these members, which must be ascending.
    fn positions<'a>(&self, owners: impl Iterator<Item = &'a Owner>) -> Vec<usize> {
        let position = |owner| self.members.binary_search_by_key(owner, |(owner, _)| *owner).ok();
        owners.filter_map(position).collect()
    }
}

/// The retained events of a channel in a range without sealed pages.
fn retained(
    view: &impl StateView,
    channel: ChannelId,
    range: Range<Seq>,
) -> impl Iterator<Item = JobEvent> {
    let next = move |(seq, _): &(Seq, _)| view.next_retained(channel, seq + 1);
    let events = std::iter::successors(view.next_retained(channel, range.start), next);
    let events = events.take_while(move |(seq, _)| *seq < range.end);
    events.filter_map(|(seq, slot)| slot.map(|slot| (seq, slot.key, slot.size)))
}

/// The unsettled events of a proxy in such a range.
fn pending(
    view: &impl StateView,
    (channel, proxy): (ChannelId, ProxyId),
    range: Range<Seq>,
) -> impl Iterator<Item = JobEvent> {
    let next = move |run: &SeqRange| view.unsettled_from(proxy, run.last + 1);
    let runs = std::iter::successors(view.unsettled_from(proxy, range.start), next);
    let event = move |seq| view.slot(channel, seq).map(|slot| (seq, slot.key, slot.size));
    let seqs = runs.flat_map(|run| run.first..=run.last);
    seqs.take_while(move |seq| *seq < range.end).filter_map(event)
}
