//! One consumer: its place on the server, its credit, and deliveries not yet taken.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use super::fetch::Fetch;
use super::position::ResumePosition;
use super::renewal::Renewals;
use super::settling::{Settling, Verdict};
use crate::client::SubscribeOptions;
use crate::types::{
    Code, Name, ProxyId, Qos, Rejection, Seq, SeqRange, SeqRanges, Start, Subscription, Timestamp,
    limits,
};
use crate::wire::{AttachTarget, Attached, Backlog, Credit, Delivery, FlowMode, Pull};

/// How a consumer gets its events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The server sends while there is credit.
    Push,
    /// The server sends what is asked for.
    Pull,
}

/// The consumer's standing on the present connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AttachState {
    /// Not asked for; not before this time.
    Absent(Duration),
    Asked,
    Attached,
    /// The user is done with it; the server is to be told.
    Leaving,
}

/// The consumer's side of an attachment. See the module.
#[derive(Debug)]
pub struct Consumer {
    channel: Name,
    options: SubscribeOptions,
    mode: Mode,
    standing: AttachState,
    attempts: u32,
    /// Why the server refused it the last time.
    refusal: Option<Rejection>,
    /// The proxy is defined otherwise, and taken as it is.
    as_is: bool,
    ever_attached: bool,
    /// Whether its events come from the leader's memory alone.
    best_effort: bool,
    /// Ephemeral: where it is in its channel.
    place: ResumePosition,
    received: VecDeque<Delivery>,
    /// Where the proxy was when it was told last.
    backlog: Option<Backlog>,
    /// What its clock said then, and when that was here; also of an earlier connection.
    clock: (Timestamp, Duration),
    /// The user took or settled something since the leases of what he has not taken were renewed …
    active: bool,
    /// … and did not before that.
    roused: bool,
    renewals: Renewals,
    /// Pulled, and not taken before the user left: the server keeps these leased.
    untaken: Vec<Seq>,
    /// The largest event that the server may send.
    event_bytes_max: u64,
    /// Taken by the user since credit was last given back.
    taken_events: u32,
    taken_bytes: u64,
    fetch: Option<Fetch>,
    /// Sequences received over an earlier connection and not taken: the new leader sends them again.
    stale: BTreeSet<Seq>,
    /// Settlements that an earlier connection left unconfirmed: the same.
    suspicious: bool,
    /// Somebody has a handle, and may give verdicts although it has left.
    pub is_held: bool,
    pub settling: Settling,
    failed: Option<Rejection>,
}

/// Deliveries held at most, whatever a server does: credit, and what a cancelled fetch left.
const RECEIVED_MAX: usize = 2 * limits::CREDIT_EVENTS_MAX as usize;

impl Consumer {
    /// A consumer not attached yet.
    pub fn new(channel: Name, mut options: SubscribeOptions, mode: Mode) -> Consumer {
        options.credit_events = options.credit_events.clamp(1, limits::CREDIT_EVENTS_MAX);
        options.credit_bytes = options.credit_bytes.clamp(1, limits::CREDIT_BYTES_MAX);
        Consumer {
            channel,
            options,
            mode,
            standing: AttachState::Absent(Duration::ZERO),
            attempts: 0,
            refusal: None,
            as_is: false,
            ever_attached: false,
            best_effort: false,
            place: ResumePosition::default(),
            received: VecDeque::new(),
            backlog: None,
            clock: (Timestamp(0), Duration::ZERO),
            active: false,
            roused: false,
            renewals: Renewals::default(),
            untaken: Vec::new(),
            event_bytes_max: u64::MAX,
            taken_events: 0,
            taken_bytes: 0,
            fetch: None,
            stale: BTreeSet::new(),
            suspicious: false,
            is_held: true,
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

    /// Whether the server ever knew it, so that the user's call has succeeded.
    pub fn ever_attached(&self) -> bool {
        self.ever_attached
    }

    /// The name of the durable proxy that it asks for.
    pub fn name(&self) -> Option<&Name> {
        self.options.name.as_ref()
    }

    /// Whether its events come from the leader's memory alone.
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

    /// If it should attach now: to what, and how. Counts as asked.
    pub fn attach(&mut self, now: Duration) -> Option<(Name, AttachTarget, FlowMode)> {
        match self.standing {
            AttachState::Absent(not_before) if not_before <= now && self.failed.is_none() => {}
            _ => return None,
        }
        self.standing = AttachState::Asked;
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
                resume_after: self.place.seen(),
                types: options.types.clone(),
            },
        };
        // What is held already must be taken before more than the rest of the window comes.
        let held_bytes: u64 = self.received.iter().map(|d| d.event.len() as u64).sum();
        let mode = match self.mode {
            Mode::Pull => FlowMode::Pull,
            Mode::Push => FlowMode::Push {
                credit_events: options.credit_events.saturating_sub(self.received.len() as u32),
                credit_bytes: options.credit_bytes.saturating_sub(held_bytes),
            },
        };
        (self.taken_events, self.taken_bytes) = (0, 0);
        Some((self.channel.clone(), target, mode))
    }

    /// The server attached it. `false`: to another proxy than before. It has ended then, as nothing
    /// that came from the old one means anything to the new one; the server is to be told.
    pub fn attached(&mut self, answer: &Attached) -> bool {
        if self.standing == AttachState::Leaving {
            return true;
        }
        if self.proxy().is_some_and(|before| answer.proxy != Some(before)) {
            self.fail(self.replaced());
            return false;
        }
        if answer.proxy.is_none() && !self.place.is_in(answer.revision) {
            let message = format!("channel '{}' was deleted, and is another one now", self.channel);
            let rejection = Rejection::new(Code::UnknownChannel, message);
            self.fail(rejection.hint("subscribe again to go on with that one"));
            return false;
        }
        self.standing = AttachState::Attached;
        self.ever_attached = true;
        self.attempts = 0;
        self.best_effort = answer.best_effort;
        self.backlog = None;
        self.settling.attach(answer.proxy);
        if self.options.name.is_none() && self.options.from == Start::New {
            self.place.begin(answer.next_seq);
            // Coming back it wants nothing that was there before.
            self.options.from = Start::Seq(answer.next_seq);
        }
        if self.place.begins_anew(answer.next_seq) {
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
            .hint("subscribe again to go on with that one: verdicts on what came before are void")
    }

    /// The server refused or ended it: again after `pause` if that can help.
    pub fn refused(
        &mut self,
        rejection: Rejection,
        now: Duration,
        pause: impl FnOnce(u32) -> Duration,
    ) {
        if self.standing == AttachState::Leaving {
            return;
        }
        // One that it had may have been changed since.
        let takes_as_is = self.options.takes_as_is || self.ever_attached;
        // Its last connection may count for `max_consumers` a while longer.
        let had_place =
            rejection.code == Code::TooManyProxies && self.ever_attached && self.proxy().is_none();
        if rejection.code == Code::ProxyExists && takes_as_is && !self.as_is {
            self.as_is = true;
            self.standing = AttachState::Absent(now);
        } else if rejection.code.retryable() || had_place {
            self.refusal = Some(rejection);
            self.standing = AttachState::Absent(now + pause(self.attempts));
            self.attempts = self.attempts.saturating_add(1);
            self.fetch.iter_mut().for_each(Fetch::disconnected);
        } else {
            self.fail(rejection);
        }
    }

    /// Why the server refused it the last time.
    pub fn refusal(&self) -> Option<&Rejection> {
        self.refusal.as_ref()
    }

    /// Nothing more will come.
    pub fn fail(&mut self, rejection: Rejection) {
        if self.standing != AttachState::Leaving {
            self.standing = AttachState::Absent(Duration::MAX);
        }
        self.failed = Some(rejection);
    }

    /// The connection is gone.
    pub fn disconnected(&mut self) {
        // Should it have been removed meanwhile, the new one is to be what was asked for.
        self.as_is = false;
        if self.standing != AttachState::Leaving {
            self.standing = AttachState::Absent(Duration::ZERO);
        }
        if self.options.name.is_some() {
            self.stale = self.received.iter().map(|delivery| delivery.seq).collect();
            self.suspicious = !self.settling.is_idle();
        }
        self.settling.disconnected();
        self.fetch.iter_mut().for_each(Fetch::disconnected);
    }

    /// How far the proxy is: holds for the deliveries that follow. Or how far an ephemeral consumer is,
    /// which was sent nothing.
    pub fn told_of(&mut self, backlog: Backlog, now: Duration) {
        if self.options.name.is_none() {
            self.place.passed(backlog.settled_below);
            return;
        }
        self.settling.settled_below(backlog.settled_below);
        self.renewals.set_lease(Duration::from_millis(backlog.ack_wait_ms), now);
        (self.backlog, self.clock) = (Some(backlog), (backlog.now, now));
    }

    /// What the clock that events are accepted by says now. 0: nobody has told.
    pub fn server_time(&self, now: Duration) -> Timestamp {
        match self.clock {
            (Timestamp(0), _) => Timestamp(0),
            (told, at) => told.plus_millis(now.saturating_sub(at).as_millis() as u64),
        }
    }

    /// Of a bridge: bytes of events that it did not want, as far as the server has told.
    pub fn spared_bytes(&self) -> u64 {
        self.backlog.map_or(0, |backlog| backlog.spared_bytes)
    }

    /// The user gives a verdict on deliveries.
    pub fn settle(&mut self, seqs: &[Seq], verdict: Verdict, batch: &mut u64) {
        if matches!(verdict, Verdict::Nack { .. }) && self.options.name.is_some() {
            // Nobody holds these any more. What comes of them may be a copy still, but dropping the
            // redelivery would leave the event with nobody until its lease ends.
            for seq in seqs {
                self.stale.remove(seq);
            }
        }
        self.settling.settle(seqs, verdict, batch);
        self.rouse();
    }

    /// The user works his way to what waits here.
    pub fn rouse(&mut self) {
        self.roused |= !std::mem::replace(&mut self.active, true);
    }

    /// Renews the leases of the deliveries that wait here, and of those that the user guards.
    pub fn renew(&mut self, now: Duration, batch: &mut u64) {
        if self.renewal().is_some_and(|at| at <= now) && self.renewals.restart(now) {
            let waiting = self.received.iter().map(|delivery| delivery.seq);
            let held: Vec<Seq> = waiting.chain(self.renewals.guarded()).collect();
            self.settling.settle(&held, Verdict::Touch, batch);
            self.active = false;
        }
    }

    /// When leases are to be renewed, if they are. For an exclusive proxy that takes a sign of life
    /// from the user: a holder that hangs must fall silent, so that a standby takes over.
    fn renewal(&self) -> Option<Duration> {
        let waits = self.received.front().is_some_and(|first| first.fencing == 0 || self.active);
        let holds = waits || self.renewals.guarded().next().is_some();
        self.renewals.due().filter(|_| holds && self.standing == AttachState::Attached)
    }

    /// Renews the leases of these deliveries until [`Consumer::unguard`] gets the number returned.
    pub(in crate::client) fn guard(&mut self, seqs: Vec<Seq>) -> u64 {
        self.renewals.guard(seqs)
    }

    pub(in crate::client) fn unguard(&mut self, guard: u64) {
        self.renewals.unguard(guard);
    }

    /// Gives back these deliveries and those that the user never took, without a failed attempt.
    pub(super) fn release(&mut self, unprocessed: &[Seq], batch: &mut u64) {
        let mut seqs = std::mem::take(&mut self.untaken);
        seqs.extend(unprocessed);
        self.settling.release(&seqs, batch);
    }

    /// Events arrived. `Err`: far more than there was credit for; the connection should go.
    pub fn deliver(&mut self, mut events: Vec<Delivery>) -> Result<(), &'static str> {
        let is_leaving = self.standing == AttachState::Leaving;
        if (is_leaving && self.mode == Mode::Push) || self.failed.is_some() {
            return Ok(());
        }
        if self.received.len() + self.untaken.len() + events.len() > RECEIVED_MAX {
            return Err("more was delivered than asked for");
        }
        if is_leaving {
            self.take_note_of_tokens(&events);
            self.untaken.extend(events.iter().map(|delivery| delivery.seq));
            return Ok(());
        }
        if let Some(Backlog { settled_below, pending, now, .. }) = self.backlog {
            let told = |d: &mut Delivery| {
                (d.settled_below, d.pending, d.now) = (settled_below, pending, now);
            };
            events.iter_mut().for_each(told);
        }
        self.take_note_of_tokens(&events);
        let held = self.received.len();
        if self.options.name.is_none() {
            let copies = events.iter().filter(|delivery| self.place.see(delivery));
            self.stale.extend(copies.map(|delivery| delivery.seq));
        }
        self.suspicious = self.suspicious && !self.settling.is_idle();
        if self.stale.is_empty() && !self.suspicious {
            self.received.extend(events);
        } else {
            events.into_iter().for_each(|delivery| self.receive_unless_copy(delivery));
        }
        let kept = self.received.len() - held;
        self.fetch.iter_mut().for_each(|fetch| fetch.got(kept));
        Ok(())
    }

    /// Under a new fencing token nothing counts that came under an earlier one: what the user has not
    /// taken of it comes again. Where there is none any more, all that came still counts.
    fn take_note_of_tokens(&mut self, events: &[Delivery]) {
        for delivery in events {
            if !self.settling.delivered(delivery.seq, delivery.fencing) || delivery.fencing == 0 {
                continue;
            }
            let fencing = delivery.fencing;
            let (kept, gone) =
                std::mem::take(&mut self.received).into_iter().partition(|d| d.fencing == fencing);
            self.received = kept;
            let gone: VecDeque<Delivery> = gone;
            gone.iter().for_each(|delivery| self.give_back(delivery));
            self.stale.clear();
            self.suspicious = false;
        }
    }

    /// A copy of what the user has or has settled is dropped, and its credit goes back.
    fn receive_unless_copy(&mut self, delivery: Delivery) {
        // One copy each: what comes after it is a true redelivery.
        if self.stale.remove(&delivery.seq) || self.settling.is_settling(delivery.seq) {
            self.give_back(&delivery);
        } else {
            self.received.push_back(delivery);
        }
    }

    fn give_back(&mut self, delivery: &Delivery) {
        self.taken_events += 1;
        self.taken_bytes += delivery.event.len() as u64;
    }

    /// Events that were lost to this ephemeral consumer. Returns those that it did not have on an earlier
    /// connection.
    pub fn gap(&mut self, missed: SeqRange) -> SeqRanges {
        if self.failed.is_some() { SeqRanges::new() } else { self.place.gap(missed) }
    }

    /// Gaps since the last call.
    pub fn take_gaps(&mut self) -> Vec<SeqRange> {
        self.place.take_gaps()
    }

    /// Hands up to `max` of the deliveries received to the user. Their credit goes back.
    pub fn take(&mut self, max: usize) -> VecDeque<Delivery> {
        let taken: VecDeque<Delivery> = match max < self.received.len() {
            true => self.received.drain(..max).collect(),
            false => std::mem::take(&mut self.received),
        };
        taken.iter().for_each(|delivery| self.give_back(delivery));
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

    /// Whether the server is to be told something because the user took events.
    pub fn has_word(&mut self) -> bool {
        std::mem::take(&mut self.roused) || self.is_credit_due()
    }

    /// Half a window is left to the server, and room for its largest event.
    fn is_credit_due(&self) -> bool {
        let SubscribeOptions { credit_events, credit_bytes, .. } = self.options;
        self.taken_events >= credit_events.div_ceil(2)
            || self.taken_bytes >= credit_bytes.div_ceil(2)
            || self.taken_bytes.saturating_add(self.event_bytes_max) >= credit_bytes
    }

    /// The credit to give back now: in large pieces.
    pub fn credit(&mut self, consumer: u32, event_bytes_max: u64) -> Option<Credit> {
        self.event_bytes_max = event_bytes_max;
        let nothing = self.taken_events == 0 && self.taken_bytes == 0;
        let pushed = self.standing == AttachState::Attached && self.mode == Mode::Push;
        if nothing || !pushed || !self.is_credit_due() {
            return None;
        }
        // A full window overdrawn by its last event is more than one message may grant.
        let events = self.taken_events.min(limits::CREDIT_EVENTS_MAX);
        let bytes = self.taken_bytes.min(limits::CREDIT_BYTES_MAX);
        (self.taken_events, self.taken_bytes) =
            (self.taken_events - events, self.taken_bytes - bytes);
        Some(Credit { consumer, events, bytes })
    }

    /// The user asks for up to `events_max` events, waiting until then for a first.
    pub fn fetch(&mut self, events_max: u32, bytes_max: u64, until: Duration) {
        let before = self.fetch.take();
        let fetch = Fetch::new(events_max, bytes_max, until, self.options.deadline);
        self.fetch = Some(fetch.after(before));
    }

    /// Whether the user's fetch is answered in full, or given up; then it is over.
    pub fn fetched(&mut self) -> Option<Result<(), Rejection>> {
        let fetch = self.fetch.filter(Fetch::is_over)?;
        if !fetch.is_left() {
            self.fetch = None;
        }
        if !fetch.is_late() {
            return Some(Ok(()));
        }
        let message = "no leader answered the request for events in time";
        Some(Err(Rejection::new(Code::NoLeader, message).hint("look at the cluster's status")))
    }

    /// Gives up a fetch that no server answers. Returns whether there is news.
    pub fn tick(&mut self, now: Duration) -> bool {
        self.fetch.as_mut().is_some_and(|fetch| fetch.tick(now))
    }

    /// When a fetch is given up.
    pub fn patience_ends(&self) -> Option<Duration> {
        self.fetch.as_ref().and_then(Fetch::give_up_at)
    }

    /// Whether a fetch is going on.
    pub fn is_fetching(&self) -> bool {
        self.fetch.is_some()
    }

    /// The pull to send now.
    pub fn pull(&mut self, request: u32, consumer: u32, now: Duration) -> Option<Pull> {
        let fetch = self.fetch.as_mut().filter(|_| self.standing == AttachState::Attached)?;
        fetch.ask(request, consumer, now)
    }

    /// The server answered the pull in full.
    pub fn pull_done(&mut self, now: Duration) {
        if let Some(fetch) = &mut self.fetch {
            fetch.answered(now);
        }
    }

    /// The pull was refused: again after a pause if that can help.
    pub fn pull_refused(
        &mut self,
        rejection: Rejection,
        now: Duration,
        pause: impl FnOnce(u32) -> Duration,
    ) {
        if !rejection.code.retryable() {
            return self.fail(rejection);
        }
        let again_at = now + pause(self.attempts);
        self.attempts = self.attempts.saturating_add(1);
        if let Some(fetch) = &mut self.fetch {
            fetch.refused(again_at);
        }
    }

    /// The user is done with it. Returns whether the server must be told.
    pub fn leave(&mut self) -> bool {
        let known = matches!(self.standing, AttachState::Attached | AttachState::Asked);
        self.standing = AttachState::Leaving;
        if self.mode == Mode::Pull {
            self.untaken.extend(self.received.iter().map(|delivery| delivery.seq));
        }
        self.received.clear();
        known
    }

    /// Whether nothing is left to do for a consumer that the user is done with.
    pub fn is_over(&self) -> bool {
        let settled = self.settling.is_idle() || self.failed.is_some();
        self.standing == AttachState::Leaving && settled && !self.is_held
    }

    /// Whether the server owes an answer.
    pub fn awaits(&self) -> bool {
        self.standing == AttachState::Asked || self.settling.awaits()
    }

    /// When there may be something to say again.
    pub fn wake_at(&self) -> Option<Duration> {
        let attach = match self.standing {
            AttachState::Absent(at) if self.failed.is_none() => Some(at),
            _ => None,
        };
        let attached = self.standing == AttachState::Attached;
        let pull = self.fetch.as_ref().filter(|_| attached).and_then(Fetch::ask_at);
        attach.into_iter().chain(pull).chain(self.renewal()).chain(self.settling.wake_at()).min()
    }
}
