//! The state of one consumer: its attachment, its credit, and its buffered deliveries.

mod credit;
mod leases;
mod leaving;
mod moves;
mod plain;
mod pulls;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use moves::Moves;

use super::fetch::Fetch;
use super::position::ResumePosition;
use super::renewal::Renewals;
use super::settling::{Settling, Verdict};
use crate::client::SubscribeOptions;
use crate::types::{
    ChannelId, ClusterId, Code, FilterErrors, Name, ProxyId, Qos, Rejection, Seq, SeqRange,
    SeqRanges, Start, Subscription, Timestamp, limits,
};
use crate::wire::{
    AttachTarget, Attached, Backlog, Delivery, FlowMode, LeaseRule, LeaseTerms, SettleConfirmed,
    Suspect,
};

/// How a consumer gets its events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The server sends while there is credit.
    Push,
    /// The server sends only in response to pulls.
    Pull,
}

/// The consumer's state on the current connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AttachState {
    /// Not attached. The next attempt is due at this time.
    Absent(Duration),
    Asked,
    Attached,
    /// The application has detached the consumer.
    Leaving,
}

/// The client-side state of one consumer.
#[derive(Debug)]
pub struct Consumer {
    channel: Name,
    options: SubscribeOptions,
    mode: Mode,
    attach_state: AttachState,
    attempts: u32,
    /// The latest retryable rejection.
    refusal: Option<Rejection>,
    /// Whether to attach without QoS, types and filter, because the existing proxy differs.
    as_is: bool,
    ever_attached: bool,
    /// Whether the channel is best-effort.
    best_effort: bool,
    /// The position of a plain subscriber.
    position: ResumePosition,
    /// The channel of a plain subscriber, if the server has reported its id.
    channel_id: Option<ChannelId>,
    /// Whether `position` has gaps that were not taken.
    has_gaps: bool,
    /// The errors of a plain subscriber's filter, and how many came before this attachment.
    filter_errors: FilterErrors,
    earlier_filter_errors: u64,
    moves: Moves,
    received: VecDeque<Delivery>,
    /// The latest delivery that the server has marked.
    pub(in crate::client) suspect: Option<Suspect>,
    /// The earlier clusters that the server has named.
    pub(in crate::client) predecessors: Vec<(Seq, ClusterId)>,
    /// The proxy's latest reported progress.
    backlog: Option<Backlog>,
    /// The cluster's latest reported time, and the local time of its arrival. Survives
    /// reconnection.
    clock: (Timestamp, Duration),
    /// Whether the application has taken or settled events since the last lease renewal.
    active: bool,
    /// Whether `active` has just become true, so that the driver must be woken.
    became_active: bool,
    renewals: Renewals,
    /// Pulled events that were not taken before the detach. The server keeps them leased.
    untaken: Vec<Seq>,
    /// The largest event that the server may send.
    event_bytes_max: u64,
    /// Events taken since credit was last returned.
    taken_events: u32,
    taken_bytes: u64,
    /// Bytes of credit that the server has beyond `credit_bytes`, because that was lowered.
    excess_bytes: u64,
    /// How many more events the application will take, if it has said so.
    wanted: Option<u64>,
    /// Events taken whose credit is returned when the application asks for more. `None`: at once.
    withheld: Option<u32>,
    fetch: Option<Fetch>,
    terms: LeaseTerms,
    /// The id and the worker of its pulls.
    pull_id: Option<u64>,
    pub(in crate::client) pull_rule: LeaseRule,
    worker: Option<String>,
    /// Whether it attaches again if its detach is not confirmed. Its claim then frees the events of its last pull.
    pub(in crate::client) needs_confirmed_detach: bool,
    /// Whether its pull goes in one message with the unsent verdicts for its proxy.
    pub(in crate::client) joins_verdicts: bool,
    /// Buffered sequences from an earlier connection, which the server may send again.
    stale: BTreeSet<Seq>,
    /// Whether an earlier connection left verdicts unconfirmed, whose events may also be sent
    /// again.
    had_unconfirmed: bool,
    /// Whether a handle exists, which can give verdicts even after the detach.
    pub is_held: bool,
    /// Whether the application takes no more events, and still guards some.
    is_draining: bool,
    /// When a consumer that leaves gives up its unconfirmed verdicts.
    settle_by: Option<Duration>,
    pub settling: Settling,
    failed: Option<Rejection>,
}

/// The limit on buffered deliveries, whatever the server does: the credit plus a cancelled fetch.
const RECEIVED_MAX: usize = 2 * limits::CREDIT_EVENTS_MAX as usize;

impl Consumer {
    /// Creates an unattached consumer.
    pub fn new(channel: Name, mut options: SubscribeOptions, mode: Mode) -> Consumer {
        if options.name.as_ref().is_none_or(Name::is_own) {
            options.from = options.from.or_new();
        }
        options.credit_events = options.credit_events.clamp(1, limits::CREDIT_EVENTS_MAX);
        options.credit_bytes = options.credit_bytes.clamp(1, limits::CREDIT_BYTES_MAX);
        Consumer {
            channel,
            options,
            mode,
            attach_state: AttachState::Absent(Duration::ZERO),
            attempts: 0,
            refusal: None,
            as_is: false,
            ever_attached: false,
            best_effort: false,
            position: ResumePosition::default(),
            channel_id: None,
            has_gaps: false,
            filter_errors: FilterErrors::default(),
            earlier_filter_errors: 0,
            moves: Moves::default(),
            received: VecDeque::new(),
            suspect: None,
            predecessors: Vec::new(),
            backlog: None,
            clock: (Timestamp(0), Duration::ZERO),
            active: false,
            became_active: false,
            renewals: Renewals::default(),
            untaken: Vec::new(),
            event_bytes_max: u64::MAX,
            taken_events: 0,
            taken_bytes: 0,
            excess_bytes: 0,
            wanted: None,
            withheld: None,
            fetch: None,
            terms: LeaseTerms::default(),
            pull_id: None,
            needs_confirmed_detach: false,
            pull_rule: LeaseRule::Native,
            worker: None,
            joins_verdicts: false,
            stale: BTreeSet::new(),
            had_unconfirmed: false,
            is_held: true,
            is_draining: false,
            settle_by: None,
            settling: Settling::default(),
            failed: None,
        }
    }

    pub fn channel(&self) -> &Name {
        &self.channel
    }

    pub fn failed(&self) -> Option<&Rejection> {
        self.failed.as_ref()
    }

    /// Whether the consumer has ever been attached.
    pub fn ever_attached(&self) -> bool {
        self.ever_attached
    }

    /// The name of the consumer's durable proxy.
    pub fn name(&self) -> Option<&Name> {
        self.options.name.as_ref()
    }

    /// Whether the channel is best-effort.
    pub fn best_effort(&self) -> bool {
        self.best_effort
    }

    pub fn proxy(&self) -> Option<ProxyId> {
        self.settling.proxy()
    }

    /// Whether another verdict may be given now.
    pub fn has_room(&self) -> bool {
        (self.settling.totals().unconfirmed() as usize) < self.options.unconfirmed_max
    }

    /// Handles `FilterFailed`, which has the totals of the current attachment.
    pub(super) fn filter_failed(&mut self, errors: FilterErrors) {
        let count = self.earlier_filter_errors.saturating_add(errors.count);
        let latest = errors.latest.or(self.filter_errors.latest.take());
        self.filter_errors = FilterErrors { count, latest };
    }

    /// The errors of a plain subscriber's filter, over all its attachments.
    pub fn filter_errors(&self) -> &FilterErrors {
        &self.filter_errors
    }

    /// Returns the attach request if one is due, and marks it as sent.
    pub fn attach(&mut self, now: Duration) -> Option<(Name, AttachTarget, FlowMode)> {
        match self.attach_state {
            AttachState::Absent(not_before) if not_before <= now && self.failed.is_none() => {}
            _ => return None,
        }
        self.attach_state = AttachState::Asked;
        let options = &self.options;
        let target = match &options.name {
            Some(name) => AttachTarget::Durable {
                name: name.clone(),
                start: options.from,
                admin: options.admin.clone(),
                qos: if self.as_is { Qos::default() } else { options.qos.clone() },
                types: if self.as_is { Subscription::default() } else { options.types.clone() },
            },
            None => AttachTarget::Volatile {
                start: options.from,
                resume_after: self.position.seen(),
                types: options.types.clone(),
            },
        };
        // Buffered events count against the new connection's credit.
        let held_bytes: u64 = self.received.iter().map(|d| d.event.len() as u64).sum();
        let held_events = self.received.len() as u32 + self.withheld.unwrap_or(0);
        let mode = match self.mode {
            Mode::Pull => FlowMode::Pull,
            Mode::Push if self.is_draining => FlowMode::Push { credit_events: 0, credit_bytes: 0 },
            Mode::Push => FlowMode::Push {
                credit_events: options.credit_events.saturating_sub(held_events),
                credit_bytes: options.credit_bytes.saturating_sub(held_bytes),
            },
        };
        (self.taken_events, self.taken_bytes, self.excess_bytes) = (0, 0, 0);
        Some((self.channel.clone(), target, mode))
    }

    /// Handles `Attached`. Returns false, and fails the consumer, if its proxy or channel was
    /// recreated, because earlier deliveries mean nothing to the new one. The caller must then
    /// detach.
    pub fn attached(&mut self, answer: &Attached) -> bool {
        if self.attach_state == AttachState::Leaving {
            return true;
        }
        if !self.follow_proxy(answer) {
            self.fail(self.replaced());
            return false;
        }
        if answer.proxy.is_none() && !self.position.is_in(answer.revision) {
            let message = format!("channel '{}' was deleted, and is another one now", self.channel);
            let rejection = Rejection::new(Code::UnknownChannel, message);
            self.fail(rejection.hint("subscribe again to consume from the new channel"));
            return false;
        }
        self.attach_state = AttachState::Attached;
        self.ever_attached = true;
        self.attempts = 0;
        self.best_effort = answer.best_effort;
        self.channel_id =
            (answer.proxy.is_none() && answer.revision > 0).then_some(ChannelId(answer.revision));
        self.backlog = None;
        self.earlier_filter_errors = self.filter_errors.count;
        self.settling.attach(answer.proxy);
        let is_relative =
            self.options.from == Start::New || self.options.from.last_count().is_some();
        if self.options.name.is_none() && is_relative {
            self.position.begin(answer.next_seq);
            // After a reconnection, do not go back before the original start.
            self.options.from = Start::Seq(answer.next_seq);
        }
        if self.position.begins_anew(answer.next_seq) {
            self.options.from = Start::All;
        }
        true
    }

    fn replaced(&self) -> Rejection {
        let name = self.options.name.as_ref().map_or("", Name::as_str);
        let message = format!(
            "consumer '{name}' of channel '{}' was deleted meanwhile, and is another one now",
            self.channel
        );
        Rejection::new(Code::UnknownProxy, message)
            .hint("subscribe again to use the new one; earlier deliveries can no longer be settled")
    }

    /// Handles a refused or closed attachment. Retries after `pause` if the rejection is retryable.
    pub fn refused(
        &mut self,
        rejection: Rejection,
        now: Duration,
        pause: impl FnOnce(u32) -> Duration,
    ) {
        if self.attach_state == AttachState::Leaving {
            return;
        }
        // The proxy may have been changed since the consumer first attached.
        let takes_as_is = self.options.takes_as_is || self.ever_attached;
        // The previous connection may still count towards `max_consumers`.
        let was_counted =
            rejection.code == Code::TooManyProxies && self.ever_attached && self.proxy().is_none();
        if rejection.code == Code::ProxyExists && takes_as_is && !self.as_is {
            self.as_is = true;
            self.attach_state = AttachState::Absent(now);
        } else if rejection.code.retryable() || was_counted {
            self.refusal = Some(rejection);
            self.attach_state = AttachState::Absent(now + pause(self.attempts));
            self.attempts = self.attempts.saturating_add(1);
            self.fetch.iter_mut().for_each(Fetch::disconnected);
        } else {
            self.fail(rejection);
        }
    }

    /// The latest retryable rejection.
    pub fn refusal(&self) -> Option<&Rejection> {
        self.refusal.as_ref()
    }

    /// Ends the consumer with an error.
    pub fn fail(&mut self, rejection: Rejection) {
        if self.attach_state != AttachState::Leaving {
            self.attach_state = AttachState::Absent(Duration::MAX);
        }
        self.settling.refuse_orphans();
        self.failed = Some(rejection);
    }

    /// Handles a lost connection.
    pub fn disconnected(&mut self) {
        // If the proxy was deleted meanwhile, recreate it with the requested settings.
        self.as_is = false;
        self.moves.disconnected();
        self.forget_partial_answer();
        if self.attach_state != AttachState::Leaving {
            self.attach_state = AttachState::Absent(Duration::ZERO);
        }
        if self.options.name.is_some() {
            self.stale = self.received.iter().map(|delivery| delivery.seq).collect();
            self.had_unconfirmed = !self.settling.is_idle();
        }
        self.settling.disconnected();
        self.fetch.iter_mut().for_each(Fetch::disconnected);
    }

    /// Handles `Backlog`: the proxy's progress, which applies to the following deliveries, or the
    /// position of a plain subscriber whose filter skipped events.
    pub fn told_of(&mut self, backlog: Backlog, now: Duration) {
        if self.options.name.is_none() {
            self.position.passed(backlog.settled_below);
            return;
        }
        self.settling.settled_below(backlog.settled_below);
        self.moves.settled_below(backlog.settled_below);
        self.renewals.set_lease(Duration::from_millis(backlog.ack_wait_ms), now);
        (self.backlog, self.clock) = (Some(backlog), (backlog.now, now));
    }

    /// An estimate of the cluster's current time, or 0 if it was never reported.
    pub fn server_time(&self, now: Duration) -> Timestamp {
        match self.clock {
            (Timestamp(0), _) => Timestamp(0),
            (told, at) => told.plus_millis(now.saturating_sub(at).as_millis() as u64),
        }
    }

    /// For bridges: the reported bytes of events that the subscription kept from being sent.
    pub fn spared_bytes(&self) -> u64 {
        self.backlog.map_or(0, |backlog| backlog.spared_bytes)
    }

    /// Queues a verdict on deliveries.
    pub fn settle(&mut self, seqs: &[Seq], verdict: Verdict, batch: &mut u64) {
        if matches!(verdict, Verdict::Nack { .. }) && self.options.name.is_some() {
            // The application no longer holds these. The next delivery may still be a copy, but
            // dropping a real redelivery would stall the event until its lease ends.
            for seq in seqs {
                self.stale.remove(seq);
            }
        }
        let current = self.moves.current(seqs);
        let current = current.as_deref().unwrap_or(seqs);
        if verdict != Verdict::Touch {
            self.settling.count_late((seqs.len() - current.len()) as u64);
        }
        self.settling.settle(current, verdict, batch);
        self.rouse();
    }

    /// Handles `SettleConfirmed`. If the proxy's id is unknown, the next `Closed` or `Attached`
    /// will tell whether the proxy was deleted or moved, and the batch waits for that.
    pub(super) fn confirmed(
        &mut self,
        answer: SettleConfirmed,
        now: Duration,
        pause: impl FnMut(u32) -> Duration,
    ) {
        let will_learn = self.failed.is_none() && self.attach_state != AttachState::Leaving;
        match answer.refused {
            Some(why) if why.code == Code::UnknownProxy && will_learn => {
                self.settling.orphan(answer.batch, why);
            }
            _ => self.settling.confirmed(answer, now, pause),
        }
    }

    /// Records that the application is making progress.
    pub fn rouse(&mut self) {
        self.became_active |= !std::mem::replace(&mut self.active, true);
    }

    /// Renews the leases of buffered and guarded deliveries, if that is due.
    pub fn renew(&mut self, now: Duration, batch: &mut u64) {
        if self.renewal().is_some_and(|at| at <= now) && self.renewals.restart(now) {
            let waiting = self.received.iter().map(|delivery| delivery.seq);
            let held: Vec<Seq> = waiting.chain(self.renewals.guarded()).collect();
            self.settling.settle(&held, Verdict::Touch, batch);
            self.active = false;
        }
    }

    /// The time of the next lease renewal, if any. An exclusive proxy's leases are renewed only
    /// while the application makes progress, so that a standby replaces a hung holder.
    fn renewal(&self) -> Option<Duration> {
        let waits = self.received.front().is_some_and(|first| first.fencing == 0 || self.active);
        let holds = waits || self.renewals.guarded().next().is_some();
        self.renewals.due().filter(|_| holds && self.attach_state == AttachState::Attached)
    }

    /// Renews the leases of these deliveries until [`Consumer::unguard`] gets the number returned.
    pub(in crate::client) fn guard(&mut self, seqs: Vec<Seq>) -> u64 {
        self.renewals.guard(seqs)
    }

    pub(in crate::client) fn unguard(&mut self, guard: u64) {
        self.renewals.unguard(guard);
    }

    /// Releases these deliveries and the untaken ones, without counting a failed attempt.
    pub(super) fn release(&mut self, unprocessed: &[Seq], batch: &mut u64) {
        let mut seqs = std::mem::take(&mut self.untaken);
        seqs.extend(unprocessed.iter().filter(|seq| self.moves.former_id(**seq).is_none()));
        self.settling.release(&seqs, batch);
    }

    /// Like [`Consumer::settle`], for a back-off or a snooze.
    pub(super) fn special_nack(&mut self, seq: Seq, delay_ms: u64, batch: &mut u64) {
        if self.options.name.is_some() {
            self.stale.remove(&seq);
        }
        if self.moves.former_id(seq).is_none() {
            self.settling.special_nack(seq, delay_ms, batch);
        }
        self.rouse();
    }

    /// Buffers deliveries. An error means that the server far exceeded the credit, and the
    /// connection must be dropped.
    pub fn deliver(&mut self, mut events: Vec<Delivery>) -> Result<(), &'static str> {
        let is_leaving = self.attach_state == AttachState::Leaving;
        if (is_leaving && self.mode == Mode::Push) || self.failed.is_some() {
            return Ok(());
        }
        if self.received.len() + self.untaken.len() + events.len() > RECEIVED_MAX {
            return Err("more was delivered than asked for");
        }
        if is_leaving {
            self.track_fencing_tokens(&events);
            self.untaken.extend(events.iter().map(|delivery| delivery.seq));
            return Ok(());
        }
        if let Some(Backlog { settled_below, pending, now, .. }) = self.backlog {
            let told = |d: &mut Delivery| {
                (d.settled_below, d.pending, d.now) = (settled_below, pending, now);
            };
            events.iter_mut().for_each(told);
        }
        self.track_fencing_tokens(&events);
        self.hold(&events);
        let held = self.received.len();
        if self.options.name.is_none() {
            let copies = events.iter().filter(|delivery| self.position.record(delivery));
            self.stale.extend(copies.map(|delivery| delivery.seq));
        }
        self.had_unconfirmed = self.had_unconfirmed && !self.settling.is_idle();
        if self.stale.is_empty() && !self.had_unconfirmed {
            self.received.extend(events);
        } else {
            events.into_iter().for_each(|delivery| self.receive_unless_copy(delivery));
        }
        let kept = self.received.len() - held;
        self.fetch.iter_mut().for_each(|fetch| fetch.got(kept));
        Ok(())
    }

    /// Drops buffered deliveries when the fencing token changes, because the server will redeliver
    /// them. They stay valid if the proxy merely stops being exclusive.
    fn track_fencing_tokens(&mut self, events: &[Delivery]) {
        for delivery in events {
            if !self.settling.delivered(delivery.seq, delivery.fencing) || delivery.fencing == 0 {
                continue;
            }
            let fencing = delivery.fencing;
            let (kept, gone) =
                std::mem::take(&mut self.received).into_iter().partition(|d| d.fencing == fencing);
            self.received = kept;
            let gone: VecDeque<Delivery> = gone;
            gone.iter().for_each(|delivery| self.return_credit(delivery));
            self.stale.clear();
            self.had_unconfirmed = false;
        }
    }

    /// Buffers a delivery, unless it repeats a buffered or settled one. A repeat's credit is
    /// returned.
    fn receive_unless_copy(&mut self, delivery: Delivery) {
        // Drop only one repeat of each event. Any further one is a real redelivery.
        if self.stale.remove(&delivery.seq) || self.settling.is_settling(delivery.seq) {
            self.return_credit(&delivery);
        } else {
            self.received.push_back(delivery);
        }
    }

    /// Records events that this plain subscriber missed. Returns those that it did not receive on
    /// an earlier connection.
    pub fn gap(&mut self, missed: SeqRange) -> SeqRanges {
        let lost = if self.failed.is_some() { SeqRanges::new() } else { self.position.gap(missed) };
        self.has_gaps |= !lost.is_empty();
        lost
    }

    /// Gaps since the last call.
    pub fn take_gaps(&mut self) -> Vec<SeqRange> {
        self.has_gaps = false;
        self.position.take_gaps()
    }

    /// Takes up to `max` buffered deliveries, and frees their credit.
    pub fn take(&mut self, max: usize) -> VecDeque<Delivery> {
        let taken: VecDeque<Delivery> = match max < self.received.len() {
            true => self.received.drain(..max).collect(),
            false => std::mem::take(&mut self.received),
        };
        taken.iter().for_each(|delivery| self.return_credit(delivery));
        if let Some(withheld) = &mut self.withheld {
            *withheld += taken.len() as u32;
            self.taken_events -= taken.len() as u32;
        }
        if let Some(wanted) = self.wanted {
            self.stop_after(wanted.saturating_sub(taken.len() as u64));
        }
        self.moves.taken(taken.iter().map(|delivery| delivery.seq));
        self.rouse();
        if self.received.is_empty() {
            self.stale.clear();
        }
        taken
    }

    /// Whether there is anything to take.
    pub fn has_received(&self) -> bool {
        !self.received.is_empty()
    }

    /// Whether taking events has given the driver something to send.
    pub fn has_word(&mut self) -> bool {
        std::mem::take(&mut self.became_active) || self.is_credit_due()
    }

    /// Times out an unanswered fetch, and the last verdicts. Returns whether the handle must be woken.
    pub fn tick(&mut self, now: Duration) -> bool {
        let is_late = self.fetch.as_mut().is_some_and(|fetch| fetch.tick(now));
        self.give_up_settling(now) || is_late
    }

    /// The time at which either times out.
    pub fn patience_ends(&self) -> Option<Duration> {
        self.fetch.as_ref().and_then(Fetch::give_up_at).into_iter().chain(self.settle_by).min()
    }

    /// Whether the server owes an answer.
    pub fn awaits(&self) -> bool {
        self.attach_state == AttachState::Asked || self.settling.awaits()
    }

    /// The next time at which the consumer may have something to send.
    pub fn wake_at(&self) -> Option<Duration> {
        let attach = match self.attach_state {
            AttachState::Absent(at) if self.failed.is_none() => Some(at),
            _ => None,
        };
        let attached = self.attach_state == AttachState::Attached;
        let pull = self.fetch.as_ref().filter(|_| attached).and_then(Fetch::ask_at);
        attach.into_iter().chain(pull).chain(self.renewal()).chain(self.settling.wake_at()).min()
    }
}
