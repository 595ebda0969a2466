//! The entry point: routes inputs to proxies and cursors, and serves those that something happened
//! to.

use std::collections::{BTreeMap, BTreeSet};

use super::channel::index::EventIndex;
use super::channel::run_queue::{RunQueue, TurnStats};
use super::channel::timers::ChannelTimers;
use super::fanout::Cursor;
use super::flow::consumers::{Consumers, Origin};
use super::owner::Owner;
use super::proxy::queue::Queue;
use super::proxy::serve::DispatchContext;
use super::proxy::timers::ProxyTimers;
use super::settle::proposals::Retry;
use super::{Action, Attachment, ConsumerKey, Departure, Mode, Pull, StateView};
use crate::planted::{Bug, planted};
use crate::schedule::Claim;
use crate::types::{
    ChannelId, Code, ConsumerIdentity, ProxyId, Rejection, SeqRange, SeqRanges, Tenure, Timestamp,
    limits,
};

/// A proxy has thousands of events judged in each look, and others wait.
const LOOKS_MAX: usize = 16;

/// All soft delivery state of a leader. See the module.
///
/// Inputs about consumers or proxies unknown here are ignored unless said otherwise: they are
/// echoes of what is gone.
#[derive(Debug)]
pub struct Dispatcher {
    pub(super) tenure: Tenure,
    /// The leader before ended in order, so no event has killed it.
    handed_over: bool,
    consumers: Consumers,
    pub(super) queues: BTreeMap<ProxyId, Queue>,
    cursors: BTreeMap<ConsumerKey, Cursor>,
    by_channel: BTreeMap<ChannelId, BTreeSet<Owner>>,
    /// Something happened to these since they were last served.
    pub(super) turns: RunQueue,
    /// There is more to judge for these than one poll allows.
    unfinished: Vec<ProxyId>,
    /// How often somebody was looked at again in this poll, for that reason.
    looks: usize,
    timers: ProxyTimers,
    pub(super) catalogs: BTreeMap<ChannelId, EventIndex>,
    pub(super) calendar: ChannelTimers,
    /// Their facts changed since they were last looked at.
    pub(super) stale: BTreeSet<ChannelId>,
    /// Whether all channels were looked at once.
    pub(super) surveyed: bool,
}

impl Dispatcher {
    /// A dispatcher for this tenure, with nobody attached.
    pub fn new(tenure: Tenure) -> Dispatcher {
        Dispatcher {
            tenure,
            handed_over: false,
            consumers: Consumers::default(),
            queues: BTreeMap::new(),
            cursors: BTreeMap::new(),
            by_channel: BTreeMap::new(),
            turns: RunQueue::default(),
            unfinished: Vec::new(),
            looks: 0,
            timers: ProxyTimers::default(),
            catalogs: BTreeMap::new(),
            calendar: ChannelTimers::default(),
            stale: BTreeSet::new(),
            surveyed: false,
        }
    }

    /// The same after a leader that handed over in order.
    pub fn taking_over(tenure: Tenure) -> Dispatcher {
        Dispatcher { handed_over: true, ..Dispatcher::new(tenure) }
    }

    /// Attaches a consumer, which `member` tells from others over all its connections. Refused if what it asks for does not exist, or its key is in use.
    pub fn attach(
        &mut self,
        facts: &impl StateView,
        (consumer, member): (ConsumerKey, ConsumerIdentity),
        to: Attachment,
        mode: Mode,
    ) -> Result<(), Rejection> {
        if self.consumers.origin(consumer).is_some() {
            let message = format!("consumer {} is attached already", consumer.0);
            return Err(Rejection::new(Code::BadRequest, message).hint("detach it first"));
        }
        let (owner, origin) = match to {
            Attachment::Durable(proxy) => {
                let queue = self.queue(facts, proxy)?;
                queue.join(consumer, member);
                let origin = Origin { proxy: Some(proxy), channel: queue.facts.channel };
                (Owner::Proxy(proxy), origin)
            }
            Attachment::Volatile { channel, next_seq, types, resumes } => {
                let end = facts.next_seq(channel).ok_or_else(unknown_channel)?;
                let next = next_seq.min(end).max(1);
                let cursor = Cursor::new(consumer, channel, self.tenure, (next, resumes));
                self.cursors.insert(consumer, cursor);
                if !types.is_empty() {
                    let interests = &mut self.catalogs.entry(channel).or_default().interests;
                    interests.join(facts, channel, consumer, types);
                }
                let owner = Owner::Volatile(consumer);
                self.by_channel.entry(channel).or_default().insert(owner);
                (owner, Origin { proxy: None, channel })
            }
        };
        self.consumers.insert(consumer, origin, mode);
        self.turns.wake(owner);
        Ok(())
    }

    /// The soft state of a proxy, made if there is none yet.
    pub(super) fn queue(
        &mut self,
        facts: &impl StateView,
        proxy: ProxyId,
    ) -> Result<&mut Queue, Rejection> {
        let known = facts.proxy(proxy).ok_or_else(unknown_proxy)?;
        self.by_channel.entry(known.channel).or_default().insert(Owner::Proxy(proxy));
        let (tenure, handed_over) = (self.tenure, self.handed_over);
        let make = || Queue::new(proxy, known.clone(), tenure, handed_over);
        let queue = self.queues.entry(proxy).or_insert_with(make);
        // A change of hands waits until the proxy is served.
        if queue.facts.fencing == known.fencing {
            queue.learn(known);
        }
        Ok(queue)
    }

    /// A consumer is gone. Its waiting pulls are not answered.
    pub fn detach(&mut self, consumer: ConsumerKey, departure: Departure) {
        let Some(origin) = self.consumers.remove(consumer) else { return };
        match origin.proxy {
            Some(proxy) => {
                if let Some(queue) = self.queues.get_mut(&proxy) {
                    queue.leave(consumer, departure);
                }
                self.turns.wake(Owner::Proxy(proxy));
            }
            None => {
                self.cursors.remove(&consumer);
                if let Some(catalog) = self.catalogs.get_mut(&origin.channel) {
                    catalog.interests.leave(consumer);
                }
                self.forget_owner(origin.channel, Owner::Volatile(consumer));
            }
        }
    }

    /// Grants push credit on top of what is left, up to the limits. Refused for a pull consumer.
    pub fn credit(
        &mut self,
        consumer: ConsumerKey,
        events: u32,
        bytes: u64,
    ) -> Result<(), Rejection> {
        self.consumers.grant(consumer, events, bytes)?;
        if planted(Bug::CreditWakesNobody) {
            return Ok(());
        }
        self.wake(consumer);
        Ok(())
    }

    /// Queues a pull request. Refused for a push consumer, or if too many are waiting.
    pub fn pull(&mut self, consumer: ConsumerKey, pull: Pull) -> Result<(), Rejection> {
        self.consumers.request(consumer, pull)?;
        self.wake(consumer);
        Ok(())
    }

    fn wake(&mut self, consumer: ConsumerKey) {
        let Some(origin) = self.consumers.origin(consumer) else { return };
        let owner = match origin.proxy {
            Some(proxy) => {
                if let Some(queue) = self.queues.get_mut(&proxy) {
                    queue.wake(consumer);
                }
                Owner::Proxy(proxy)
            }
            None => Owner::Volatile(consumer),
        };
        self.turns.wake(owner);
    }

    /// Whether what a consumer of the proxy says under this token counts: it must be the current one
    /// of an exclusive proxy.
    pub fn check_fencing(
        &self,
        facts: &impl StateView,
        proxy: ProxyId,
        fencing: u64,
    ) -> Result<(), Rejection> {
        let Some(known) = facts.proxy(proxy).filter(|known| known.service.exclusive) else {
            return Ok(());
        };
        let served = self.queues.get(&proxy).map_or(known.fencing, |queue| queue.facts.fencing);
        match (known.fencing, served) == (fencing, fencing) {
            true => Ok(()),
            false => Err(Rejection::fenced(proxy, fencing, known.fencing)),
        }
    }

    /// A proposal of who holds a proxy came to its end.
    pub fn held(&mut self, proxy: ProxyId, applied: bool, now: Timestamp) {
        self.report(proxy, |queue| queue.held(applied, now));
    }

    /// Those who wait for their turn to hold an exclusive proxy, first come first.
    pub fn standby(&self, proxy: ProxyId) -> Vec<ConsumerIdentity> {
        self.queues.get(&proxy).map(|queue| queue.standby().collect()).unwrap_or_default()
    }

    /// These are done. They leave the window now; the next poll returns one [`Action::Settle`] for
    /// all acks of the proxy since the last, repeated ones included, so whoever waits for the
    /// confirmation of this ack waits for that settlement. After a refusal it comes with the first
    /// poll after the pause. Sequences outside of what the proxy was offered are ignored. Returns
    /// how many were not: for 0 no settlement will come. Needs no attached consumer; refused if
    /// there is no such proxy, or if too much waits for the pause to end.
    pub fn ack(
        &mut self,
        facts: &impl StateView,
        proxy: ProxyId,
        ranges: &SeqRanges,
    ) -> Result<u64, Rejection> {
        self.conclude(facts, proxy, ranges, |queue, events| queue.ack(events))
    }

    /// These can never be processed, says a consumer: dead-lettered with its reason. Otherwise as
    /// [`Dispatcher::ack`].
    pub fn term(
        &mut self,
        facts: &impl StateView,
        proxy: ProxyId,
        ranges: &SeqRanges,
        why: &str,
    ) -> Result<u64, Rejection> {
        let mut reason = format!("terminated by consumer: {why}");
        while reason.len() > limits::REASON_BYTES_MAX {
            reason.pop();
        }
        self.conclude(facts, proxy, ranges, |queue, events| {
            events.iter().for_each(|range| queue.give_up(facts, range, &reason));
        })
    }

    fn conclude(
        &mut self,
        facts: &impl StateView,
        proxy: ProxyId,
        ranges: &SeqRanges,
        end: impl Fn(&mut Queue, &SeqRanges),
    ) -> Result<u64, Rejection> {
        let queue = self.queue(facts, proxy)?;
        if queue.is_crowded() {
            return Err(crowded());
        }
        queue.hear_from(None);
        let (channel, start) = (queue.facts.channel, queue.facts.start_seq);
        let end_seq = facts.next_seq(channel).unwrap_or(start);
        let offered = SeqRange { first: start, last: end_seq.saturating_sub(1) };
        let events = ranges.within(offered);
        events.iter().for_each(|range| queue.conclude_turns(facts, range, true));
        end(queue, &events);
        self.turns.wake(Owner::Proxy(proxy));
        Ok(events.count())
    }

    /// A consumer failed on these: they go again, `delay_ms` from now at the earliest (capped by
    /// [`limits::NACK_DELAY_MS_MAX`]). With `from`, events in flight at another consumer are left
    /// alone. Events not delivered in this tenure are ignored.
    pub fn nack(
        &mut self,
        proxy: ProxyId,
        from: Option<ConsumerKey>,
        ranges: &SeqRanges,
        delay_ms: u64,
        now: Timestamp,
    ) {
        let delay_ms = delay_ms.min(limits::NACK_DELAY_MS_MAX);
        let until = (delay_ms > 0).then(|| now.plus_millis(delay_ms));
        self.change(proxy, ranges, |queue, range| queue.nack(range, from, until, now));
    }

    /// Whether an [`Action::Delay`] is to come.
    pub fn has_delays(&self, proxy: ProxyId) -> bool {
        self.queues.get(&proxy).is_some_and(|queue| queue.verdicts.has_delays())
    }

    /// Consumers of a proxy that have left, and what they had is still out: somebody else may speak for
    /// them.
    pub fn departed(&self, proxy: ProxyId) -> BTreeSet<ConsumerKey> {
        self.queues.get(&proxy).map(|queue| queue.departed()).unwrap_or_default()
    }

    /// What a consumer was over earlier connections, where something of that may still be out.
    pub fn former(&self, proxy: ProxyId, consumer: ConsumerKey) -> Vec<ConsumerKey> {
        let queue = self.queues.get(&proxy);
        queue.map(|queue| queue.former(consumer).collect()).unwrap_or_default()
    }

    /// These could not be handed over to their consumer, through no fault of its own: they go again, not
    /// before `until`, and no attempt is counted.
    pub fn postpone(
        &mut self,
        proxy: ProxyId,
        from: ConsumerKey,
        ranges: &SeqRanges,
        until: Timestamp,
    ) {
        self.change(proxy, ranges, |queue, range| queue.postpone(range, from, until));
    }

    /// A consumer still works on these: their leases start anew. `from` as for
    /// [`Dispatcher::nack`].
    pub fn touch(
        &mut self,
        proxy: ProxyId,
        from: Option<ConsumerKey>,
        ranges: &SeqRanges,
        now: Timestamp,
    ) {
        self.change(proxy, ranges, |queue, range| queue.touch(range, from, now));
    }

    /// The proposal was applied: what it settles is settled, by it or before it; but for judgements
    /// made under an earlier definition, if there were such (`stale`).
    pub fn applied(&mut self, proxy: ProxyId, proposal: u64, stale: bool, now: Timestamp) {
        self.report(proxy, |queue| queue.applied(proposal, stale, now));
        if stale {
            self.choose_anew(proxy);
        }
    }

    /// The proposal was refused for now, and is in no log. What it settles does not go again; a
    /// poll after a pause proposes it anew, together with what came meanwhile. False if nothing
    /// will come because the proxy is gone.
    pub fn refused(&mut self, proxy: ProxyId, proposal: u64, now: Timestamp) -> bool {
        let again = self.report(proxy, |queue| queue.refused(proposal, now));
        let again = again.unwrap_or(Retry::Nothing);
        if again != Retry::All {
            self.choose_anew(proxy);
        }
        again != Retry::Nothing
    }

    /// The proposal was refused for good, or its outcome is unknown: what it settles and the facts
    /// still call pending goes again, unless another verdict settles it, or it was exhausted.
    pub fn failed(&mut self, proxy: ProxyId, proposal: u64, now: Timestamp) {
        self.report(proxy, |queue| queue.failed(proposal, now));
        self.choose_anew(proxy);
    }

    fn change(&mut self, proxy: ProxyId, ranges: &SeqRanges, apply: impl Fn(&mut Queue, SeqRange)) {
        self.report(proxy, |queue| ranges.iter().for_each(|range| apply(queue, range)));
    }

    fn report<T>(&mut self, proxy: ProxyId, apply: impl FnOnce(&mut Queue) -> T) -> Option<T> {
        let queue = self.queues.get_mut(&proxy)?;
        self.turns.wake(Owner::Proxy(proxy));
        Some(apply(queue))
    }

    /// The facts of this channel or of its proxies changed. Proxies that do not want everything are
    /// woken when something comes that they want.
    pub fn channel_touched(&mut self, channel: ChannelId) {
        self.stale.insert(channel);
        let interests = self.catalogs.get(&channel).map(|catalog| &catalog.interests);
        for owner in self.by_channel.get(&channel).into_iter().flatten() {
            let picks = interests.is_some_and(|interests| interests.picks(*owner));
            if !picks || matches!(owner, Owner::Volatile(_)) {
                self.turns.wake(*owner);
            }
        }
    }

    /// The start time of some events has come: subscribers that passed them go back.
    pub(super) fn start_for_subscribers(&mut self, channel: ChannelId, started: &SeqRanges) {
        let Some(catalog) = self.catalogs.get_mut(&channel) else { return };
        let forgot = catalog.has_forgotten();
        for owner in self.by_channel.get(&channel).into_iter().flatten() {
            if let Owner::Volatile(consumer) = owner
                && let Some(cursor) = self.cursors.get_mut(consumer)
            {
                match forgot {
                    true => cursor.start_all_but(catalog.unstarted()),
                    false => cursor.start(started),
                }
                self.turns.wake(*owner);
            }
        }
    }

    /// Something happened to everybody in this channel.
    pub(super) fn wake_all(&mut self, channel: ChannelId) {
        for owner in self.by_channel.get(&channel).into_iter().flatten() {
            self.turns.wake(*owner);
        }
    }

    /// Lets time pass and serves whatever something happened to. Returns what is to be done, in
    /// order. If the work did not fit into one round, [`Dispatcher::next_wakeup`] is due at once.
    pub fn poll(&mut self, facts: &impl StateView, now: Timestamp) -> Vec<Action> {
        let mut out = Vec::new();
        self.survey(facts, now);
        while let Some(proxy) = self.timers.pop(now) {
            self.turns.wake(Owner::Proxy(proxy));
        }
        let mut budget = limits::DISPATCH_EVENTS_MAX;
        while budget > 0 {
            self.let_contend(facts, now);
            let Some((channel, owner, most)) = self.turns.front() else { break };
            let turn = budget.min(most);
            let given = match owner {
                Owner::Proxy(proxy) => self.serve_proxy(facts, now, proxy, turn, &mut out),
                Owner::Volatile(consumer) => {
                    self.keep_up(facts, channel, now);
                    self.serve_volatile(facts, now, consumer, turn, &mut out)
                }
            };
            budget -= given;
            self.turns.ended(channel, owner, given, given == turn, now);
        }
        self.looks = 0;
        for proxy in std::mem::take(&mut self.unfinished) {
            self.turns.wake(Owner::Proxy(proxy));
        }
        // Last, so that what is there wins over a deadline that has just come; and it waits for the turn of
        // those that did not have theirs.
        let turns = &self.turns;
        self.consumers.expire(now, |channel, owner| turns.waits(channel, owner), &mut out);
        out
    }

    /// Those that something happened to wait for their turn from now on.
    fn let_contend(&mut self, facts: &impl StateView, now: Timestamp) {
        for owner in self.turns.woken() {
            let (channel, claim) = match owner {
                Owner::Proxy(proxy) => match self.queues.get_mut(&proxy) {
                    Some(queue) => {
                        let channel = queue.facts.channel;
                        if let Some(catalog) = self.catalogs.get(&channel) {
                            queue.count_arrivals(&DispatchContext { facts, catalog, now });
                        }
                        (channel, queue.claim())
                    }
                    None => continue,
                },
                Owner::Volatile(consumer) => match self.cursors.get(&consumer) {
                    Some(cursor) => (cursor.channel, Claim::default()),
                    None => continue,
                },
            };
            self.turns.contend(channel, owner, claim, now);
        }
    }

    /// How a durable proxy fared with the scheduler of its channel.
    pub fn turn_stats(&self, proxy: ProxyId) -> TurnStats {
        let queue = self.queues.get(&proxy);
        let stats = |queue: &Queue| self.turns.stats(queue.facts.channel, Owner::Proxy(proxy));
        queue.map(stats).unwrap_or_default()
    }

    /// The same of a volatile consumer of this channel.
    pub fn subscriber_turns(&self, channel: ChannelId, consumer: ConsumerKey) -> TurnStats {
        self.turns.stats(channel, Owner::Volatile(consumer))
    }

    /// When to poll next although no input comes; a time long past means at once.
    pub fn next_wakeup(&self) -> Option<Timestamp> {
        if !self.turns.is_empty() || !self.stale.is_empty() || !self.surveyed {
            return Some(Timestamp(0));
        }
        let times = [self.timers.next(), self.consumers.next_deadline(), self.calendar.next()];
        times.into_iter().flatten().min()
    }

    /// Events of a durable proxy that were delivered in this tenure and are not settled: in flight,
    /// or to go again.
    pub fn in_flight(&self, proxy: ProxyId) -> u64 {
        self.queues.get(&proxy).map_or(0, |queue| queue.window.len() as u64)
    }

    /// Events whose settlement waits or is on its way.
    #[cfg(test)]
    pub(super) fn settling(&self, proxy: ProxyId) -> SeqRanges {
        self.queues.get(&proxy).map(|queue| queue.settling.clone()).unwrap_or_default()
    }

    fn serve_proxy(
        &mut self,
        facts: &impl StateView,
        now: Timestamp,
        proxy: ProxyId,
        turn: usize,
        out: &mut Vec<Action>,
    ) -> usize {
        let Some(known) = facts.proxy(proxy) else {
            self.close_proxy(facts, proxy, out);
            return 0;
        };
        self.keep_up(facts, known.channel, now);
        let Some(queue) = self.queues.get_mut(&proxy) else { return 0 };
        queue.learn(known);
        queue.pass_time(now);
        let catalog = self.catalogs.entry(queue.facts.channel).or_default();
        let more = queue.judge_all(facts, catalog, now);
        let sight = DispatchContext { facts, catalog, now };
        let given = queue.serve(&sight, turn, &mut self.consumers, out);
        queue.flush(now, out);
        queue.let_gather(catalog);
        out.extend(queue.succeed(now));
        self.timers.set(proxy, queue.next_due());
        match queue.is_idle() {
            true => drop(self.forget_queue(proxy)),
            false if more && self.looks < LOOKS_MAX => {
                self.looks += 1;
                self.turns.wake(Owner::Proxy(proxy));
            }
            false if more => self.unfinished.push(proxy),
            false => {}
        }
        given
    }

    fn serve_volatile(
        &mut self,
        facts: &impl StateView,
        now: Timestamp,
        consumer: ConsumerKey,
        turn: usize,
        out: &mut Vec<Action>,
    ) -> usize {
        let Some(cursor) = self.cursors.get_mut(&consumer) else { return 0 };
        let channel = cursor.channel;
        if facts.next_seq(channel).is_some() {
            let catalog = &*self.catalogs.entry(channel).or_default();
            return cursor.serve(
                &DispatchContext { facts, catalog, now },
                turn,
                &mut self.consumers,
                out,
            );
        }
        self.detach(consumer, Departure::Returned);
        out.push(Action::Close { consumer, rejection: unknown_channel() });
        0
    }

    fn close_proxy(&mut self, facts: &impl StateView, proxy: ProxyId, out: &mut Vec<Action>) {
        let Some(mut queue) = self.forget_queue(proxy) else { return };
        let channel = queue.facts.channel;
        let rejection = match facts.next_seq(channel) {
            Some(_) => unknown_proxy(),
            None => unknown_channel(),
        };
        // Whoever waits for these settlements learns from their refusal.
        queue.flush_all(out);
        for consumer in queue.members() {
            self.consumers.remove(consumer);
            out.push(Action::Close { consumer, rejection: rejection.clone() });
        }
    }

    fn forget_queue(&mut self, proxy: ProxyId) -> Option<Queue> {
        let queue = self.queues.remove(&proxy)?;
        self.timers.set(proxy, None);
        self.forget_owner(queue.facts.channel, Owner::Proxy(proxy));
        Some(queue)
    }

    fn forget_owner(&mut self, channel: ChannelId, owner: Owner) {
        self.turns.forget(channel, owner);
        if let Some(owners) = self.by_channel.get_mut(&channel) {
            owners.remove(&owner);
            if owners.is_empty() {
                self.by_channel.remove(&channel);
            }
        }
    }
}

pub(super) fn unknown_proxy() -> Rejection {
    Rejection::new(Code::UnknownProxy, "the proxy does not exist any more")
        .hint("it may have been removed: attach by name to make it anew")
}

fn crowded() -> Rejection {
    let message = "too many settlements wait for room in the log";
    Rejection::new(Code::Overloaded, message).hint("wait for answers, then send again")
}

fn unknown_channel() -> Rejection {
    Rejection::new(Code::UnknownChannel, "the channel does not exist any more")
        .hint("it may have been removed: create it first")
}
