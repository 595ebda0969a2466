//! The [`Dispatcher`]: routes inputs to proxies and cursors.

mod poll;

use std::collections::{BTreeMap, BTreeSet};
use std::iter::Peekable;

use super::channel::index::EventIndex;
use super::channel::run_queue::{RunQueue, TurnStats};
use super::channel::timers::ChannelTimers;
use super::content::FilterWork;
use super::content::subscriber::SubscriberFilter;
use super::fanout::Cursor;
use super::flow::consumers::{Consumers, Origin};
use super::flow::rate::Rate;
use super::flow::replays::Replays;
use super::jobs::activity::RecentWork;
use super::jobs::history::{AttemptNotes, Ending};
use super::jobs::outputs::FullOutputs;
use super::leases::LeaseActions;
use super::owner::Owner;
use super::proxy::delays::Redelivery;
use super::proxy::failures::FailureCounts;
use super::proxy::key_rests::{KeyRests, LastRests};
use super::proxy::queue::Queue;
use super::proxy::timers::ProxyTimers;
use super::settle::proposals::Retry;
use super::slice::Slice;
use super::workers::Workers;
use super::{
    Attachment, ConsumerKey, Departure, Failure, Mode, PageRead, Pull, Reasons, StateView,
};
use crate::fairness::RoundRobin;
use crate::planted::{Bug, planted};
use crate::types::{
    ChannelId, Code, ConsumerIdentity, ProxyId, Rejection, SeqRange, SeqRanges, Tenure, Timestamp,
    limits,
};

/// All soft delivery state of a leader; the module doc has its invariants.
///
/// Unless a method says otherwise, inputs about unknown consumers or proxies are ignored: they are
/// late messages about something that was removed.
#[derive(Debug)]
pub struct Dispatcher {
    pub(super) tenure: Tenure,
    /// The previous leader handed over in order, so no event can have crashed it.
    pub(super) handed_over: bool,
    pub(super) consumers: Consumers,
    pub(super) workers: Workers,
    pub(super) failure_counts: FailureCounts,
    pub(super) attempt_notes: AttemptNotes,
    pub(super) queues: BTreeMap<ProxyId, Queue>,
    pub(super) cursors: BTreeMap<ConsumerKey, Cursor>,
    pub(super) by_channel: BTreeMap<ChannelId, BTreeSet<Owner>>,
    /// The owners that have work.
    pub(super) run_queue: RunQueue,
    pub(super) replays: Replays,
    /// Owners with more to settle or to read than one poll allows, and those whose index is not ready.
    unfinished: Vec<Owner>,
    /// The channels whose indexes need further slices.
    pub(super) unfinished_indexes: RoundRobin<ChannelId>,
    /// The steps that all indexes together may take until the end of the next poll.
    pub(super) index_steps: usize,
    pub(super) slice: Slice,
    /// The proxies that wait for room among the dead letters. Any change of their channel may bring it.
    awaiting_letter_room: BTreeMap<ChannelId, BTreeSet<ProxyId>>,
    timers: ProxyTimers,
    pub(super) indexes: BTreeMap<ChannelId, EventIndex>,
    pub(super) channel_timers: ChannelTimers,
    pub(super) full_outputs: FullOutputs,
    pub(super) filter_work: FilterWork,
    pub(super) recent_work: RecentWork,
    pub(super) last_rests: LastRests,
    pub(super) lease_actions: LeaseActions,
    pub(super) page_reads: Vec<PageRead>,
    /// Channels whose replicated state changed since their last refresh.
    pub(super) stale: BTreeSet<ChannelId>,
    /// Whether every channel was refreshed once.
    pub(super) initialized: bool,
}

impl Dispatcher {
    /// A dispatcher for this tenure, with nobody attached.
    pub fn new(tenure: Tenure) -> Dispatcher {
        Dispatcher {
            tenure,
            handed_over: false,
            consumers: Consumers::default(),
            workers: Workers::default(),
            failure_counts: FailureCounts::default(),
            attempt_notes: AttemptNotes::default(),
            queues: BTreeMap::new(),
            cursors: BTreeMap::new(),
            by_channel: BTreeMap::new(),
            run_queue: RunQueue::default(),
            replays: Replays::default(),
            unfinished: Vec::new(),
            unfinished_indexes: RoundRobin::default(),
            index_steps: Slice::DEFAULT.steps,
            slice: Slice::DEFAULT,
            awaiting_letter_room: BTreeMap::new(),
            timers: ProxyTimers::default(),
            indexes: BTreeMap::new(),
            channel_timers: ChannelTimers::default(),
            full_outputs: FullOutputs::default(),
            filter_work: FilterWork::default(),
            recent_work: RecentWork::default(),
            last_rests: LastRests::default(),
            lease_actions: LeaseActions::default(),
            page_reads: Vec::new(),
            stale: BTreeSet::new(),
            initialized: false,
        }
    }

    /// A dispatcher that follows a leader which handed over in order.
    pub fn taking_over(tenure: Tenure) -> Dispatcher {
        Dispatcher { handed_over: true, ..Dispatcher::new(tenure) }
    }

    #[cfg(test)]
    pub(super) fn with_slice(self, slice: Slice) -> Dispatcher {
        Dispatcher { slice, index_steps: slice.steps, ..self }
    }

    pub fn tenure(&self) -> Tenure {
        self.tenure
    }

    /// Attaches a consumer. `identity` stays the same across its connections. Refused if the target
    /// does not exist or the key is in use.
    pub fn attach(
        &mut self,
        view: &impl StateView,
        (consumer, identity): (ConsumerKey, ConsumerIdentity),
        to: Attachment,
        mode: Mode,
    ) -> Result<(), Rejection> {
        if self.consumers.origin(consumer).is_some() {
            let message = format!("consumer {} is attached already", consumer.0);
            return Err(Rejection::new(Code::BadRequest, message).hint("detach it first"));
        }
        let (owner, origin, backlog) = match to {
            Attachment::Durable(proxy) => {
                let queue = self.queue(view, proxy)?;
                queue.join(consumer, identity);
                let origin = Origin { proxy: Some(proxy), channel: queue.definition.channel };
                (Owner::Proxy(proxy), origin, view.pending(proxy))
            }
            Attachment::Volatile { channel, next_seq, types, resumes } => {
                let end = view.next_seq(channel).ok_or_else(unknown_channel)?;
                let next = next_seq.min(end).max(1);
                let mut cursor =
                    Cursor::new(consumer, channel, self.tenure, (next, resumes), self.slice);
                if resumes.is_none() {
                    cursor.gaps_from = view.last_events_end(channel, next);
                }
                if types.filter().is_some() {
                    let filter = SubscriberFilter::new(types, view.on_filter_error(channel));
                    cursor.filter = Some(Box::new(filter));
                } else if types.has_patterns() {
                    let interests = &mut self.indexes.entry(channel).or_default().interests;
                    interests.join(view, channel, consumer, types);
                }
                self.cursors.insert(consumer, cursor);
                let owner = Owner::Volatile(consumer);
                self.by_channel.entry(channel).or_default().insert(owner);
                (owner, Origin { proxy: None, channel }, end.saturating_sub(next))
            }
        };
        if matches!(mode, Mode::Push { .. }) {
            self.replays.attached(owner, backlog);
        }
        self.consumers.insert(consumer, origin, mode);
        self.run_queue.wake(owner);
        Ok(())
    }

    /// The soft state of a proxy, made if there is none yet.
    pub(super) fn queue(
        &mut self,
        view: &impl StateView,
        proxy: ProxyId,
    ) -> Result<&mut Queue, Rejection> {
        let known = view.proxy(proxy).ok_or_else(unknown_proxy)?;
        self.by_channel.entry(known.channel).or_default().insert(Owner::Proxy(proxy));
        let (tenure, handed_over, slice) = (self.tenure, self.handed_over, self.slice);
        let make = || {
            let mut queue = Queue::new(proxy, known.clone(), tenure, handed_over, slice);
            let records = view.leases(proxy);
            queue.records.is_on = records.is_some();
            queue.records.has_earlier = records.is_some_and(|records| !records.is_empty());
            queue.seek_end = view.seek_end(proxy);
            queue.rate = view.rate_used(proxy).map(Rate::empty_at).unwrap_or_default();
            if known.service.key_rate.is_set() {
                queue.key_order.rests = KeyRests::of_all(self.last_rests.start_of(known.first_id));
            }
            queue
        };
        let queue = self.queues.entry(proxy).or_insert_with(make);
        // A change of holder takes effect only when the proxy is served.
        if queue.definition.fencing == known.fencing {
            queue.update_definition(known);
        }
        Ok(queue)
    }

    /// Detaches a consumer. Its waiting pulls are not answered.
    pub fn detach(&mut self, consumer: ConsumerKey, departure: Departure) {
        let Some(origin) = self.consumers.remove(consumer) else { return };
        match origin.proxy {
            Some(proxy) => {
                if let Some(queue) = self.queues.get_mut(&proxy) {
                    queue.leave(consumer, departure);
                }
                self.run_queue.wake(Owner::Proxy(proxy));
            }
            None => {
                self.cursors.remove(&consumer);
                if let Some(index) = self.indexes.get_mut(&origin.channel) {
                    index.interests.leave(consumer);
                    index.filters.remove(Owner::Volatile(consumer));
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

    /// Ends the leases of a consumer that has claimed events and never attached.
    pub fn abandon_claim(&mut self, proxy: ProxyId, key: ConsumerKey, departure: Departure) {
        self.report(proxy, |queue| queue.leave(key, departure));
    }

    /// Queues a pull request. Refused for a push consumer, or if too many are waiting.
    pub fn pull(&mut self, consumer: ConsumerKey, pull: Pull) -> Result<(), Rejection> {
        self.consumers.request(consumer, pull)?;
        self.wake(consumer);
        Ok(())
    }

    /// Whether an owner's next delivery waits for a page.
    pub(super) fn awaits_page(&self, owner: Owner) -> bool {
        match owner {
            Owner::Proxy(proxy) => {
                self.queues.get(&proxy).is_some_and(|queue| queue.pages.is_stalled)
            }
            Owner::Volatile(key) => {
                self.cursors.get(&key).is_some_and(|cursor| cursor.awaited.is_some())
            }
        }
    }

    pub(super) fn wake(&mut self, consumer: ConsumerKey) {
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
        self.run_queue.wake(owner);
    }

    /// Checks a consumer's fencing token: for an exclusive proxy it must be the current one.
    pub fn check_fencing(
        &self,
        view: &impl StateView,
        proxy: ProxyId,
        fencing: u64,
    ) -> Result<(), Rejection> {
        let Some(known) = view.proxy(proxy).filter(|known| known.service.exclusive) else {
            return Ok(());
        };
        let served =
            self.queues.get(&proxy).map_or(known.fencing, |queue| queue.definition.fencing);
        match (known.fencing, served) == (fencing, fencing) {
            true => Ok(()),
            false => Err(Rejection::fenced(proxy, fencing, known.fencing)),
        }
    }

    /// Reports the result of an [`Action::Hold`](super::Action::Hold).
    pub fn held(&mut self, proxy: ProxyId, applied: bool, now: Timestamp) {
        self.report(proxy, |queue| queue.held(applied, now));
    }

    /// Reports that the holder of an exclusive proxy ran inside a leader, and so has ended with it
    /// unless it is attached.
    pub fn expect_no_return(&mut self, proxy: ProxyId) {
        self.report(proxy, |queue| queue.holder_state.expect_no_return());
    }

    /// The standby consumers of an exclusive proxy, in order of arrival.
    pub fn standby(&self, proxy: ProxyId) -> Vec<ConsumerIdentity> {
        self.queues.get(&proxy).map(|queue| queue.standby().collect()).unwrap_or_default()
    }

    /// Acknowledges events; returns how many of them were offered to the proxy. Other sequences are
    /// ignored, and for 0 no settlement follows.
    ///
    /// The events leave the window now. The next poll returns one
    /// [`Action::Settle`](super::Action::Settle) for all acks since the last poll, repeated ones
    /// included; its result confirms this ack. After a refusal it comes with the first poll after
    /// the pause.
    ///
    /// Needs no attached consumer. Refused if the proxy does not exist, or if too many settlements
    /// wait for the pause to end.
    pub fn ack(
        &mut self,
        view: &impl StateView,
        proxy: ProxyId,
        ranges: &SeqRanges,
    ) -> Result<u64, Rejection> {
        self.settle_for_consumer(view, proxy, ranges, |queue, events| queue.ack(events))
    }

    /// Dead-letters events that a consumer can never process, with its reason. Otherwise like
    /// [`Dispatcher::ack`].
    pub fn term(
        &mut self,
        view: &impl StateView,
        proxy: ProxyId,
        ranges: &SeqRanges,
        why: &str,
    ) -> Result<u64, Rejection> {
        let reason = format!("terminated by consumer: {why}");
        self.settle_for_consumer(view, proxy, ranges, |queue, events| {
            let entries = events.iter().flat_map(|range| queue.window.range(range));
            let attempts = entries.filter(|entry| entry.state.is_in_flight()).count();
            if attempts > 0 {
                queue.failures.count(attempts as u64, Failure::reported(why), true);
            }
            for range in events.iter() {
                queue.end_attempts(range, || Ending::Failed(Failure::reported(why)), true);
                queue.terminate(view, range, &reason);
            }
        })
    }

    fn settle_for_consumer(
        &mut self,
        view: &impl StateView,
        proxy: ProxyId,
        ranges: &SeqRanges,
        end: impl Fn(&mut Queue, &SeqRanges),
    ) -> Result<u64, Rejection> {
        let queue = self.queue(view, proxy)?;
        if queue.is_backlogged() {
            return Err(backlog_full());
        }
        queue.hear_from(None);
        let (channel, start) = (queue.definition.channel, queue.definition.start_seq);
        let end_seq = view.next_seq(channel).unwrap_or(start);
        let offered = SeqRange { first: start, last: end_seq.saturating_sub(1) };
        let events = ranges.within(offered);
        events.iter().for_each(|range| queue.block_keys(view, range, true));
        end(queue, &events);
        self.run_queue.wake(Owner::Proxy(proxy));
        Ok(events.count())
    }

    /// Counts a failed attempt and redelivers the events after `delay_ms` at the earliest (capped
    /// by [`limits::NACK_DELAY_MS_MAX`]). With `from`, events in flight at another consumer are
    /// left alone. Events not delivered in this tenure are ignored.
    pub fn nack(
        &mut self,
        proxy: ProxyId,
        from: Option<ConsumerKey>,
        ranges: &SeqRanges,
        delay_ms: u64,
        now: Timestamp,
    ) {
        self.nack_with(proxy, from, (ranges, &Reasons::new()), delay_ms, now);
    }

    /// Like [`Dispatcher::nack`], with the consumer's reasons.
    pub fn nack_with(
        &mut self,
        proxy: ProxyId,
        from: Option<ConsumerKey>,
        (ranges, reasons): (&SeqRanges, &Reasons),
        delay_ms: u64,
        now: Timestamp,
    ) {
        let delay_ms = delay_ms.min(limits::NACK_DELAY_MS_MAX);
        let chosen = (delay_ms > 0).then(|| Redelivery::At(now.plus_millis(delay_ms)));
        self.change(proxy, ranges, |queue, range| {
            let again = chosen.unwrap_or_else(|| queue.after_pause(now));
            queue.nack(range, from, again, reasons);
        });
    }

    /// Whether an [`Action::Delay`](super::Action::Delay) is to come.
    pub fn has_delays(&self, proxy: ProxyId) -> bool {
        self.queues.get(&proxy).is_some_and(|queue| queue.unproposed.has_delays())
    }

    /// Detached consumers that still have events in flight, which another consumer may settle.
    pub fn departed(&self, proxy: ProxyId) -> BTreeSet<ConsumerKey> {
        self.queues.get(&proxy).map(|queue| queue.departed()).unwrap_or_default()
    }

    /// The keys that a consumer had on earlier connections, if they may still have events in
    /// flight.
    pub fn former(&self, proxy: ProxyId, consumer: ConsumerKey) -> Vec<ConsumerKey> {
        self.former_of_all(proxy, &[consumer])
    }

    /// [`Dispatcher::former`] for all the consumers of a session at once.
    pub fn former_of_all(&self, proxy: ProxyId, own: &[ConsumerKey]) -> Vec<ConsumerKey> {
        self.queues.get(&proxy).map(|queue| queue.former(own)).unwrap_or_default()
    }

    /// Redelivers events that the driver could not send, not before `until`. No attempt is counted.
    pub fn postpone(
        &mut self,
        proxy: ProxyId,
        from: ConsumerKey,
        ranges: &SeqRanges,
        until: Timestamp,
    ) {
        self.change(proxy, ranges, |queue, range| queue.postpone(range, from, until));
    }

    /// Restarts the leases of these events. `from` is as for [`Dispatcher::nack`].
    pub fn touch(
        &mut self,
        proxy: ProxyId,
        from: Option<ConsumerKey>,
        ranges: &SeqRanges,
        now: Timestamp,
    ) {
        self.change(proxy, ranges, |queue, range| queue.touch(range, from, now));
    }

    /// Reports that a proposal was applied, so its events are settled. With `stale`, its policy
    /// settlements were ignored because the proxy's definition had changed.
    pub fn applied(&mut self, proxy: ProxyId, proposal: u64, stale: bool, now: Timestamp) {
        self.report(proxy, |queue| queue.applied(proposal, stale, now));
        if stale {
            self.reset_discards(proxy);
        }
    }

    /// Reports that a proposal was refused for now and is in no log. Its events are not
    /// redelivered: a poll after a pause proposes it again, merged with newer settlements. Returns
    /// false if it will not be proposed again.
    pub fn refused(&mut self, proxy: ProxyId, proposal: u64, now: Timestamp) -> bool {
        let again = self.report(proxy, |queue| queue.refused(proposal, now));
        let again = again.unwrap_or(Retry::Nothing);
        if again != Retry::All {
            self.reset_discards(proxy);
        }
        again != Retry::Nothing
    }

    /// Reports that a proposal was refused for good or that its outcome is unknown. Its events that
    /// are still pending are redelivered, unless another settlement covers them or their deliveries
    /// are exhausted.
    pub fn failed(&mut self, proxy: ProxyId, proposal: u64, now: Timestamp) {
        self.report(proxy, |queue| queue.failed(proposal, now));
        self.reset_discards(proxy);
    }

    /// Reports that a transaction has acknowledged events. Until then their leases went on.
    pub fn transacted(&mut self, proxy: ProxyId, events: &SeqRanges, now: Timestamp) {
        self.recent_work.note(proxy, true, now);
        self.report(proxy, |queue| queue.transacted(events));
    }

    /// Reports that an administrator settled events of a proxy, so that they leave its window.
    pub fn purged(&mut self, view: &impl StateView, proxy: ProxyId) {
        self.report(proxy, |queue| queue.forget_purged(view));
    }

    fn change(&mut self, proxy: ProxyId, ranges: &SeqRanges, apply: impl Fn(&mut Queue, SeqRange)) {
        self.report(proxy, |queue| ranges.iter().for_each(|range| apply(queue, range)));
    }

    pub(super) fn report<T>(
        &mut self,
        proxy: ProxyId,
        apply: impl FnOnce(&mut Queue) -> T,
    ) -> Option<T> {
        let queue = self.queues.get_mut(&proxy)?;
        self.run_queue.wake(Owner::Proxy(proxy));
        Some(apply(queue))
    }

    /// Reports that the replicated state of a channel or its proxies changed. Proxies with type
    /// patterns or a filter, and idle subscribers with a filter, are woken only when a matching event arrives.
    pub fn channel_touched(&mut self, channel: ChannelId) {
        self.stale.insert(channel);
        for proxy in self.awaiting_letter_room.remove(&channel).into_iter().flatten() {
            self.run_queue.wake(Owner::Proxy(proxy));
        }
        let index = self.indexes.get(&channel);
        // All three are ascending, so one pass replaces two lookups for each owner.
        let mut by_type = index.into_iter().flat_map(|index| index.interests.proxies()).peekable();
        let mut by_filter = index.into_iter().flat_map(|index| index.filters.proxies()).peekable();
        for owner in self.by_channel.get(&channel).into_iter().flatten() {
            let selects = |id| advance_to(&mut by_type, id) || advance_to(&mut by_filter, id);
            let is_idle = index.is_some_and(|index| index.filters.is_idle(*owner));
            if !owner.proxy().is_some_and(selects) && !is_idle {
                self.run_queue.wake(*owner);
            }
        }
    }

    /// Returns events whose start time has come to the plain subscribers that skipped them.
    pub(super) fn start_for_subscribers(&mut self, channel: ChannelId, started: &SeqRanges) {
        if started.is_empty() {
            return;
        }
        for owner in self.by_channel.get(&channel).into_iter().flatten() {
            if let Owner::Volatile(consumer) = owner
                && let Some(cursor) = self.cursors.get_mut(consumer)
            {
                cursor.start(started);
                self.run_queue.wake(*owner);
            }
        }
    }

    /// Wakes every owner in a channel.
    pub(crate) fn wake_all(&mut self, channel: ChannelId) {
        for owner in self.by_channel.get(&channel).into_iter().flatten() {
            self.run_queue.wake(*owner);
        }
    }

    /// The scheduler statistics of a durable proxy.
    pub fn turn_stats(&self, proxy: ProxyId) -> TurnStats {
        let queue = self.queues.get(&proxy);
        let stats =
            |queue: &Queue| self.run_queue.stats(queue.definition.channel, Owner::Proxy(proxy));
        queue.map(stats).unwrap_or_default()
    }

    /// The scheduler statistics of a plain subscriber.
    pub fn subscriber_turns(&self, channel: ChannelId, consumer: ConsumerKey) -> TurnStats {
        self.run_queue.stats(channel, Owner::Volatile(consumer))
    }

    /// When to poll next although no input comes; a time long past means at once.
    pub fn next_wakeup(&self) -> Option<Timestamp> {
        let has_channels = !self.stale.is_empty() || !self.unfinished_indexes.is_empty();
        if !self.run_queue.is_empty() || has_channels || !self.initialized {
            return Some(Timestamp(0));
        }
        let times = [
            self.timers.next(),
            self.consumers.next_deadline(),
            self.channel_timers.next(),
            self.replays.next_due(),
            self.attempt_notes.next_due(),
        ];
        times.into_iter().flatten().min()
    }

    /// How many events of a durable proxy were delivered in this tenure and are not settled: in
    /// flight, or awaiting redelivery.
    pub fn in_flight(&self, proxy: ProxyId) -> u64 {
        self.queues.get(&proxy).map_or(0, |queue| queue.window.len() as u64)
    }

    /// How many consumers are attached to a durable proxy.
    pub fn clients(&self, proxy: ProxyId) -> u64 {
        self.queues.get(&proxy).map_or(0, |queue| queue.attached.len() as u64)
    }

    /// Events whose settlement waits or is on its way.
    #[cfg(test)]
    pub(super) fn settling(&self, proxy: ProxyId) -> SeqRanges {
        self.queues.get(&proxy).map(|queue| queue.settling.clone()).unwrap_or_default()
    }

    fn forget_owner(&mut self, channel: ChannelId, owner: Owner) {
        self.replays.forget(owner);
        self.run_queue.forget(channel, owner);
        if let Some(owners) = self.by_channel.get_mut(&channel) {
            owners.remove(&owner);
            if owners.is_empty() {
                self.by_channel.remove(&channel);
            }
        }
    }
}

/// Skips the ascending ids before `id`. Returns whether `id` is next.
fn advance_to(ids: &mut Peekable<impl Iterator<Item = ProxyId>>, id: ProxyId) -> bool {
    while ids.next_if(|next| *next < id).is_some() {}
    ids.peek() == Some(&id)
}

pub(super) fn unknown_proxy() -> Rejection {
    Rejection::new(Code::UnknownProxy, "the proxy does not exist any more")
        .hint("it may have been removed: attach by name to create it again")
}

fn backlog_full() -> Rejection {
    let message = "too many settlements wait for room in the log";
    Rejection::new(Code::Overloaded, message).hint("wait for answers, then send again")
}

fn unknown_channel() -> Rejection {
    Rejection::new(Code::UnknownChannel, "the channel does not exist any more")
        .hint("it may have been removed: create it first")
}
