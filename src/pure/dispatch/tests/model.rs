//! A naive model of dispatch: every event of a proxy has a state, every consumer a
//! demand, and all is found by searching. It does not predict deliveries; it checks them.

use std::collections::{BTreeMap, BTreeSet};

use super::fake::{CHANNEL, FakeFacts};
use crate::dispatch::*;
use crate::types::{
    ConsumerIdentity, Delay, Order, Outcome, ProxyId, ProxyQos, Seq, SeqRanges, Subscription,
    Timestamp, limits,
};

/// The place of an event in the order of a proxy.
fn key(facts: &FakeFacts, id: ProxyId, seq: Seq) -> (i128, Seq) {
    let service = facts.proxies[&id].facts.service;
    let event = facts.slot(CHANNEL, seq).unwrap();
    let stop = event.stop.0 > 0 && service.stop_time_supported;
    let timeout = service.timeout_ms > 0;
    let ends = [
        stop.then_some(event.stop),
        timeout.then(|| event.accepted.plus_millis(service.timeout_ms)),
    ];
    let rank = match service.order {
        Order::Fifo => 0,
        Order::Priority => -i128::from(event.priority),
        Order::Deadline => ends.into_iter().flatten().min().map_or(i128::MAX, |end| end.0.into()),
    };
    (rank, seq)
}

/// Whether an event has come to its end for a proxy.
fn has_ended(facts: &FakeFacts, id: ProxyId, seq: Seq, now: Timestamp) -> bool {
    let service = facts.proxies[&id].facts.service;
    let event = facts.slot(CHANNEL, seq).unwrap();
    let start = if service.start_time_supported { event.start } else { Timestamp(0) };
    let age = now.millis_since(event.accepted.max(start));
    (service.stop_time_supported && event.stop.0 > 0 && event.stop <= now)
        || (service.timeout_ms > 0 && age >= service.timeout_ms)
}

/// Whether nothing but a consumer is wanting: the proxy wants it, it has not ended, and had not all its
/// deliveries.
fn may_go(facts: &FakeFacts, id: ProxyId, seq: Seq, now: Timestamp) -> bool {
    let proxy = &facts.proxies[&id];
    let max = proxy.facts.service.max_deliveries;
    let recorded = proxy.attempts.get(&seq).copied().unwrap_or(0);
    let fresh = max == 0 || recorded < max;
    fresh && facts.wants(id, seq) && !has_ended(facts, id, seq, now)
}

/// Failures on record, for an event that is not in the window.
fn failures(facts: &FakeFacts, id: ProxyId, seq: Seq) -> u32 {
    let is_limited = facts.proxies[&id].facts.service.max_deliveries > 0;
    let counted = if is_limited { facts.attempts(id, seq) } else { 0 };
    counted.max(facts.delay(id, seq).unwrap_or_default().failed)
}

fn has_started(facts: &FakeFacts, id: ProxyId, seq: Seq, now: Timestamp) -> bool {
    let heeded = facts.proxies[&id].facts.service.start_time_supported;
    !heeded || facts.slot(CHANNEL, seq).unwrap().start <= now
}

/// Where an unsettled event of a proxy is.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Place {
    InFlight { consumer: ConsumerKey, due: Timestamp },
    Waiting { not_before: Timestamp },
    Settling,
    Returned,
}

/// An event that something happened to; all others are new.
#[derive(Debug, Clone, Copy)]
pub struct Event {
    pub place: Place,
    delivery: u32,
    failed: u32,
    /// It had all its deliveries.
    exhausted: bool,
    /// It was delivered or concluded, and what follows it by its key waits.
    pub is_out: bool,
    /// It was so before its latest delivery, too, while others of its key waited.
    was_out: bool,
    /// It is out because it ended, and not because a consumer had it.
    unseen: bool,
    /// Attempts that failed and are not on record yet, and one that is and did not fail.
    uncounted: u32,
    ahead: bool,
}

impl Event {
    /// Its settlement came to nothing. Failed attempts that wait to be recorded still do.
    fn returned(&self) -> Event {
        let Event { is_out, was_out, unseen, uncounted, .. } = *self;
        Event { is_out: is_out && !unseen, was_out, uncounted, ..Event::new(Place::Returned) }
    }

    /// It ends in the poll that turns keys on, so perhaps before they count: then it holds up nobody.
    fn end_as_keys_begin(&mut self) {
        (self.is_out, self.was_out) = (false, self.is_out);
    }

    /// A consumer says what became of it.
    pub fn conclude(&mut self) {
        (self.is_out, self.unseen) = (true, false);
    }

    fn new(place: Place) -> Event {
        let (exhausted, is_out, was_out, unseen) = (false, false, false, false);
        let (uncounted, ahead) = (0, false);
        let (delivery, failed) = (0, 0);
        Event { place, delivery, failed, exhausted, is_out, was_out, unseen, uncounted, ahead }
    }
}

#[derive(Debug, Default)]
pub struct ProxyModel {
    pub events: BTreeMap<Seq, Event>,
    /// What the dispatcher says is delayed: when it comes upon an inherited delay is its own business.
    pub kept: Vec<Seq>,
    /// Settled by a settlement that waits to be proposed.
    judged: BTreeSet<Seq>,
    /// The same, by one that says that it is not wanted.
    filtered: BTreeSet<Seq>,
    /// Not wanted when they were settled, and ended otherwise, too: nobody knows which was said.
    either: BTreeSet<Seq>,
    /// Something was refused: nothing is proposed before this.
    quiet_until: Timestamp,
    /// Whether its events go one at a time, by their keys.
    by_key: bool,
    /// Since the last poll: what ends before the next one is over was not out.
    turned: bool,
    /// Since when it wants what it wants.
    pub subscribed: Timestamp,
    /// The fencing token, as of the last poll.
    pub token: u64,
    /// It is another than before: what was said under that one does not wait.
    handed_over: bool,
    /// It is exclusive no more: what ended by its earlier definition may be settled in this poll.
    released: bool,
    /// Ended in this poll without a consumer.
    ended: Vec<Seq>,
    /// What its window may not exceed in this poll.
    window_max: usize,
    /// The same for the events that consumers hold.
    running_max: usize,
    /// The consumer that holds it, and whether another client stands by.
    active: Option<ConsumerKey>,
    others: bool,
    /// Of that consumer: it spoke since the last poll; when it did last; a lease ended without.
    spoke: bool,
    heard: Option<Timestamp>,
    silent: bool,
}

#[derive(Debug)]
pub struct ConsumerModel {
    /// `None`: volatile, with the next sequence it is owed.
    pub proxy: Option<ProxyId>,
    pub member: ConsumerIdentity,
    pub next: Seq,
    /// What a volatile one wants.
    pub types: Subscription,
    /// What it is owed of earlier ones, once their start time has come.
    pub early: BTreeSet<Seq>,
    pub events: i64,
    pub bytes: i64,
    /// Of a pull consumer.
    pub pulls: Option<Vec<Pull>>,
    /// Given to a pull consumer and not yet accounted for by the end of a pull.
    unaccounted: u32,
}

impl ConsumerModel {
    pub fn new(
        proxy: Option<ProxyId>,
        member: ConsumerIdentity,
        next: Seq,
        mode: Mode,
    ) -> ConsumerModel {
        let (events, bytes, pulls) = match mode {
            Mode::Push { events, bytes } => (i64::from(events), bytes as i64, None),
            Mode::Pull => (0, 0, Some(Vec::new())),
        };
        let (types, early) = (Subscription::default(), BTreeSet::new());
        ConsumerModel { proxy, member, next, types, early, events, bytes, pulls, unaccounted: 0 }
    }

    /// Whether a volatile one is to get this event, be it later, that it has not come to yet.
    fn is_for(&self, facts: &FakeFacts, seq: Seq, now: Timestamp) -> bool {
        let event = facts.slot(CHANNEL, seq).unwrap();
        let ended = event.stop.0 > 0 && event.stop <= now;
        !ended && self.types.wants(facts.name(event.kind).borrow())
    }

    /// A volatile one passes events up to `seq` that it does not want, that ended, and that are still to
    /// start.
    fn pass(&mut self, facts: &FakeFacts, seq: Seq, now: Timestamp) {
        for passed in self.next..seq {
            if self.is_for(facts, passed, now) {
                let starts = facts.slot(CHANNEL, passed).unwrap().start;
                assert!(starts > now, "{self:?} did not get {passed} before {seq}");
                self.early.insert(passed);
            }
        }
        self.next = self.next.max(seq);
    }

    /// A volatile one gets an event.
    fn subscriber_gets(&mut self, facts: &FakeFacts, seq: Seq, now: Timestamp) {
        assert!(facts.slot(CHANNEL, seq).unwrap().start <= now, "{seq} is too early");
        assert!(self.is_for(facts, seq, now), "{seq} ended or is not wanted");
        if !self.early.remove(&seq) {
            self.pass(facts, seq, now);
            assert_eq!(self.next, seq, "{self:?} has it already");
            self.next += 1;
        }
    }

    fn wants(&self) -> bool {
        match &self.pulls {
            Some(pulls) => !pulls.is_empty(),
            None => self.events > 0 && self.bytes > 0,
        }
    }

    fn spend(&mut self, size: u32) {
        assert!(self.wants(), "given more than wanted: {self:?}");
        if self.pulls.is_some() {
            self.unaccounted += 1;
        } else {
            self.events -= 1;
            self.bytes -= i64::from(size);
        }
    }

    fn pull_done(&mut self, request: u64, delivered: u32, now: Timestamp) {
        let pulls = self.pulls.as_mut().expect("only pull consumers have pulls");
        let at = pulls.iter().position(|p| p.request == request).expect("ends once");
        let pull = pulls.remove(at);
        assert!(delivered <= pull.events_max);
        assert!(delivered > 0 || pull.deadline <= now, "ended empty before its deadline");
        self.unaccounted = self.unaccounted.checked_sub(delivered).expect("counts deliveries");
    }
}

impl ProxyModel {
    pub fn window(&self) -> usize {
        let inside = |e: &&Event| matches!(e.place, Place::InFlight { .. } | Place::Waiting { .. });
        self.events.values().filter(inside).count()
    }

    fn running(&self) -> usize {
        self.events.values().filter(|event| matches!(event.place, Place::InFlight { .. })).count()
    }

    pub fn settling(&mut self, seqs: impl Iterator<Item = Seq>) {
        for seq in seqs {
            self.judged.insert(seq);
            self.events.entry(seq).or_insert(Event::new(Place::Settling)).place = Place::Settling;
        }
    }

    /// Whether events go by their keys from now on. What is out then counts as if they had before.
    pub fn go_by_key(&mut self, by_key: bool) {
        if by_key && !std::mem::replace(&mut self.by_key, by_key) {
            self.turned = true;
            for event in self.events.values_mut() {
                event.is_out =
                    matches!(event.place, Place::InFlight { .. } | Place::Waiting { .. });
            }
        }
        self.by_key = by_key;
    }

    /// The other events of its key that something happened to; none where keys do not count.
    fn relatives(&self, facts: &FakeFacts, seq: Seq) -> impl Iterator<Item = (Seq, &Event)> {
        let key = |seq: Seq| facts.slot(CHANNEL, seq).unwrap().order_key;
        let counts = self.by_key && !key(seq).is_none();
        let others =
            self.events.iter().filter(move |_| counts).map(|(other, event)| (*other, event));
        others.filter(move |(other, _)| *other != seq && key(*other) == key(seq))
    }

    /// It wants other events than before: what was judged by that alone is open again, if it was not
    /// proposed.
    pub fn reopen(&mut self, proposed: &SeqRanges) {
        for seq in std::mem::take(&mut self.filtered) {
            if self.judged.contains(&seq) || proposed.contains(seq) {
                continue;
            }
            if let Some(event) =
                self.events.remove(&seq).filter(|event| event.is_out || event.was_out)
            {
                self.events.insert(seq, event.returned());
            }
        }
        self.forget_pause();
    }

    /// With nothing that waits for the end of a pause it may be forgotten.
    pub fn forget_pause(&mut self) {
        if !self.waits() {
            self.quiet_until = Timestamp(0);
        }
    }

    /// What ended without a consumer holds its key from now on. What was urgent may have gone before it
    /// was looked at.
    fn hold_ended(&mut self) {
        for seq in std::mem::take(&mut self.ended) {
            if let Some(event) = self.events.get_mut(&seq) {
                event.unseen = !std::mem::replace(&mut event.is_out, true);
            }
        }
    }

    pub fn settled(&mut self, ranges: &SeqRanges) {
        self.events.retain(|seq, _| !ranges.contains(*seq));
    }

    /// A settlement failed; `others` are settled by further ones on the way.
    pub fn settle_failed(&mut self, ranges: &SeqRanges, others: &SeqRanges, now: Timestamp) {
        let mut buried_again = Vec::new();
        for (seq, event) in &mut self.events {
            let waits = self.judged.contains(seq) || self.filtered.contains(seq);
            let kept = others.contains(*seq) || waits;
            if !ranges.contains(*seq) || kept || event.place != Place::Settling {
                continue;
            }
            match event.exhausted {
                true => buried_again.push(*seq),
                false => *event = event.returned(),
            }
        }
        if !buried_again.is_empty() {
            self.wait_again(buried_again.into_iter(), now);
        }
    }

    /// What is refused because it is not wanted is proposed again, likewise.
    pub fn filter_again(&mut self, seqs: impl Iterator<Item = Seq>) {
        self.filtered.extend(seqs);
    }

    /// These are proposed again, but not at once.
    pub fn wait_again(&mut self, seqs: impl Iterator<Item = Seq>, now: Timestamp) {
        self.judged.extend(seqs);
        let pause = now.plus_millis(limits::VERDICT_PAUSE_MS);
        self.quiet_until = self.quiet_until.max(pause);
    }

    /// Whether something waits to be proposed.
    pub fn waits(&self) -> bool {
        !self.judged.is_empty() || !self.filtered.is_empty()
    }

    fn proposed(
        &mut self,
        facts: &FakeFacts,
        (id, revision): (ProxyId, u64),
        parts: &[Settlement],
        now: Timestamp,
    ) {
        let quiet = self.quiet_until > now && !self.handed_over;
        assert!(!quiet, "a proposal before the pause is over");
        let current = revision == facts.proxies[&id].facts.revision;
        for part in parts.iter().filter(|part| current && part.outcome == Outcome::Expired) {
            let mut seqs = part.sequences.iter().flat_map(|range| range.first..=range.last);
            assert!(seqs.all(|seq| has_ended(facts, id, seq, now)), "{part:?} has not ended");
        }
        for part in parts.iter().filter(|part| part.outcome == Outcome::Filtered) {
            let mut seqs = part.sequences.iter().flat_map(|range| range.first..=range.last);
            let unwanted = seqs.all(|seq| !facts.wants(id, seq));
            assert!(unwanted || self.handed_over, "{part:?} is wanted");
        }
        for seq in parts.iter().flat_map(|p| p.sequences.iter()).flat_map(|r| r.first..=r.last) {
            self.judged.remove(&seq);
            self.filtered.remove(&seq);
        }
    }

    /// What the dispatcher settles: what was judged, and what is on record as attempted too often.
    fn compare_settling(
        &mut self,
        facts: &FakeFacts,
        id: ProxyId,
        settling: &SeqRanges,
        now: Timestamp,
    ) {
        let proxy = &facts.proxies[&id];
        let max = proxy.facts.service.max_deliveries;
        let pending = facts.pending(id);
        let mut discarded = 0;
        for seq in pending.iter().copied() {
            let known = self.events.get(&seq).is_some_and(|e| e.place == Place::Settling);
            assert!(settling.contains(seq) || !known, "{id:?}: {seq} is settled no more");
            if settling.contains(seq) && !known {
                let place = self.events.get(&seq).map(|event| event.place);
                let is_held = matches!(place, Some(Place::InFlight { .. }));
                assert!(!is_held, "{seq} ends while a consumer has it");
                let recorded = proxy.attempts.get(&seq).copied().unwrap_or(0);
                let failed = self.events.get(&seq).map_or(0, |event| event.failed);
                let failed = failed.max(self.inherited(facts, id, seq).failed);
                let exhausted = max > 0 && recorded.max(failed) >= max;
                let ended = has_ended(facts, id, seq, now);
                let unwanted = !facts.wants(id, seq);
                let early = self.either.contains(&seq) || self.released;
                if !exhausted && !ended && !unwanted && !early {
                    discarded += 1;
                }
                if unwanted && (exhausted || ended) {
                    self.either.insert(seq);
                }
                self.settling(std::iter::once(seq));
                let event = self.events.get_mut(&seq).unwrap();
                if self.by_key && !unwanted && !self.turned {
                    self.ended.push(seq);
                }
                if self.turned {
                    event.end_as_keys_begin();
                }
                if unwanted {
                    self.judged.remove(&seq);
                    self.filtered.insert(seq);
                }
                event.exhausted =
                    exhausted && !ended && !unwanted && proxy.facts.service.max_events == 0;
            }
        }
        self.turned = false;
        let max = proxy.facts.service.max_events;
        let excess = (pending.len() as u64).saturating_sub(max);
        assert!(discarded == 0 || (max > 0 && discarded <= excess), "{discarded} discarded");
    }

    /// Under a new token whoever had something has it no more; that is no failure.
    fn hand_over(&mut self, token: u64) {
        let changed = std::mem::replace(&mut self.token, token) != token;
        (self.handed_over, self.released) = (changed && token > 0, changed && token == 0);
        if !self.handed_over {
            return;
        }
        for event in self.events.values_mut() {
            if matches!(event.place, Place::InFlight { .. }) {
                event.place = Place::Waiting { not_before: Timestamp(0) };
            }
        }
    }

    /// What is at this consumer goes again, and that is no failure.
    pub fn take_back(&mut self, from: ConsumerKey) {
        for event in self.events.values_mut() {
            if matches!(event.place, Place::InFlight { consumer, .. } if consumer == from) {
                event.place = Place::Waiting { not_before: Timestamp(0) };
            }
        }
    }

    /// The delay on record of an event that is not in the window.
    fn inherited(&self, facts: &FakeFacts, id: ProxyId, seq: Seq) -> Delay {
        let is_outside = self.events.get(&seq).is_none_or(|event| event.place == Place::Returned);
        facts.delay(id, seq).filter(|_| is_outside).unwrap_or_default()
    }

    /// What waits without having been delivered in this tenure does so by the record.
    fn inherit(&mut self, facts: &FakeFacts, id: ProxyId) {
        for seq in std::mem::take(&mut self.kept) {
            if self.events.get(&seq).is_none_or(|event| event.place == Place::Returned) {
                let delay = facts.delay(id, seq).expect("a delay on record");
                let failures = failures(facts, id, seq);
                let ahead = failures > delay.failed;
                let failed = failures - u32::from(ahead);
                let waiting = Event::new(Place::Waiting { not_before: delay.until });
                self.events.insert(seq, Event { failed, ahead, is_out: true, ..waiting });
            }
        }
    }

    /// These attempts go on record: if none failed, one is counted in advance.
    fn counted(&mut self, sequences: &SeqRanges) {
        for seq in sequences.iter().flat_map(|range| range.first..=range.last) {
            let Some(event) = self.events.get_mut(&seq) else { continue };
            match event.uncounted.checked_sub(1) {
                Some(left) => event.uncounted = left,
                None => event.ahead = true,
            }
        }
    }

    /// An attempt failed.
    pub fn fail(&mut self, seq: Seq, not_before: Timestamp, max: u32) {
        let event = self.events.get_mut(&seq).unwrap();
        event.failed += 1;
        if !std::mem::take(&mut event.ahead) && max > 0 {
            event.uncounted += 1;
        }
        event.place = Place::Waiting { not_before };
        if max > 0 && event.failed >= max {
            event.place = Place::Settling;
            event.exhausted = true;
            if self.turned {
                event.end_as_keys_begin();
            }
            self.judged.insert(seq);
        }
    }

    /// Leases end: a failure, unless the holder said nothing all the time and can be relieved.
    pub fn expire(&mut self, now: Timestamp, service: &ProxyQos) {
        if std::mem::take(&mut self.spoke) {
            self.heard = Some(now);
        }
        let over = |e: &Event| match e.place {
            Place::InFlight { consumer, due } if due <= now => Some((consumer, due)),
            _ => None,
        };
        let expired: Vec<(Seq, (ConsumerKey, Timestamp))> =
            self.events.iter().filter_map(|(seq, e)| Some((*seq, over(e)?))).collect();
        for (seq, (consumer, due)) in expired {
            let word = self.heard.map(|heard| heard.plus_millis(service.ack_wait_ms));
            let silent = self.active == Some(consumer) && word.is_none_or(|word| word <= due);
            self.silent |= silent;
            match silent && self.others {
                true => {
                    let place = Place::Waiting { not_before: Timestamp(0) };
                    self.events.get_mut(&seq).unwrap().place = place;
                }
                false => self.fail(seq, Timestamp(0), service.max_deliveries),
            }
        }
    }

    /// A consumer acked, nacked or touched; `None`: any consumer that may.
    pub fn hear(&mut self, from: Option<ConsumerKey>) {
        if from.is_none_or(|consumer| self.active == Some(consumer)) {
            (self.spoke, self.silent) = (true, false);
        }
    }

    fn deliver(
        &mut self,
        facts: &FakeFacts,
        id: ProxyId,
        to: ConsumerKey,
        d: &Delivery,
        now: Timestamp,
    ) {
        let proxy = &facts.proxies[&id];
        let settings = &proxy.facts.service;
        assert!(facts.pending(id).contains(&d.seq), "{} is settled", d.seq);
        let recorded = proxy.attempts.get(&d.seq).copied().unwrap_or(0);
        let old = self.events.get(&d.seq).copied();
        match old.map(|e| e.place) {
            None => {}
            Some(Place::Waiting { not_before }) => assert!(not_before <= now, "{} early", d.seq),
            Some(Place::Returned) => {}
            Some(other) => panic!("{} goes although {other:?}", d.seq),
        }
        let (before, failed) = old.map_or((0, 0), |e| (e.delivery, e.failed));
        let delay = self.inherited(facts, id, d.seq);
        assert!(delay.until <= now, "{} goes before its recorded delay is over", d.seq);
        let failed = failed.max(delay.failed);
        // Without a limit nobody asks what is on record.
        let recorded = recorded - u32::from(old.is_some_and(|event| event.ahead) && recorded > 0);
        let failed = failed.max(if settings.max_deliveries > 0 { recorded } else { 0 });
        assert!(d.delivery > before && d.delivery > failed);
        assert!(settings.max_deliveries == 0 || failed < settings.max_deliveries);
        assert!(d.maybe_redelivered || d.delivery == 1);
        assert!(!has_ended(facts, id, d.seq, now), "{} has ended", d.seq);
        assert!(facts.wants(id, d.seq), "{} is not wanted", d.seq);
        let again = matches!(old.map(|e| e.place), Some(Place::Waiting { .. }));
        assert!(again || has_started(facts, id, d.seq, now), "{} has not started", d.seq);
        assert!(!proxy.facts.is_suspended, "the proxy is suspended");
        let out = self.relatives(facts, d.seq).find(|(_, other)| other.is_out);
        let was_out = old.is_some_and(|e| e.is_out || e.was_out);
        assert!(was_out || out.is_none(), "{} goes, and of its key is out {out:?}", d.seq);
        let due = now.plus_millis(settings.ack_wait_ms);
        let place = Place::InFlight { consumer: to, due };
        let delivery = d.delivery;
        let Event { uncounted, ahead, .. } = old.unwrap_or(Event::new(place));
        let event = Event { delivery, failed, was_out, uncounted, ahead, ..Event::new(place) };
        let event = Event { is_out: true, ..event };
        self.events.insert(d.seq, event);
    }

    /// What was delivered goes before what was not: nothing of a lower place is left that could have
    /// gone. One that went again may have gone before new ones for which there was no room. Any event
    /// may go before one that takes turns.
    fn nothing_before(
        &self,
        facts: &FakeFacts,
        (id, seq): (ProxyId, Seq),
        again: bool,
        now: Timestamp,
    ) {
        let max = facts.proxies[&id].facts.service.max_deliveries;
        let could_go = |left: &Seq| match self.events.get(left).map(|e| e.place) {
            _ if self.is_spent(*left, max) => false,
            None | Some(Place::Returned) => !again && has_started(facts, id, *left, now),
            Some(Place::Waiting { .. }) if self.takes_turns(facts, id, *left) => false,
            Some(Place::Waiting { not_before }) => not_before <= now,
            _ => false,
        };
        let left = facts.pending(id).into_iter();
        let may_go = |left: &Seq| may_go(facts, id, *left, now);
        let was_out = self.events[&seq].was_out;
        let waits =
            |left: &Seq| self.relatives(facts, *left).any(|(other, _)| was_out || other != seq);
        let left = left.filter(|left| may_go(left) && could_go(left) && !waits(left));
        let first = left.map(|left| key(facts, id, left)).min();
        assert!(first.is_none_or(|first| first > key(facts, id, seq)), "{seq} before {first:?}");
    }

    /// Whether an event has failed twice on a proxy that is not exclusive.
    fn takes_turns(&self, facts: &FakeFacts, id: ProxyId, seq: Seq) -> bool {
        let failed = self.events.get(&seq).map_or(0, |event| event.failed);
        failed >= 2 && !facts.proxies[&id].facts.service.exclusive
    }

    /// What is not wanted is on its way out of here, soon after it came.
    fn filters_in_time(&self, facts: &FakeFacts, id: ProxyId, now: Timestamp) {
        for seq in facts.pending(id).into_iter().filter(|seq| !facts.wants(id, *seq)) {
            let place = self.events.get(&seq).map(|event| event.place);
            let since = facts.slot(CHANNEL, seq).unwrap().accepted.max(self.subscribed);
            let settled = matches!(place, Some(Place::Settling | Place::InFlight { .. }));
            let in_time = now < since.plus_millis(limits::FILTER_PAUSE_MS);
            assert!(
                settled || in_time,
                "{id:?} waits for {seq}, which it does not want: {place:?}"
            );
        }
    }

    /// Whether it had all its deliveries, after a change of their number.
    fn is_spent(&self, seq: Seq, max: u32) -> bool {
        max > 0 && self.events.get(&seq).is_some_and(|event| event.failed >= max)
    }

    /// An event that could go now, were there a consumer for it.
    fn deliverable(&self, facts: &FakeFacts, id: ProxyId, now: Timestamp) -> Option<Seq> {
        let service = facts.proxies[&id].facts.service;
        if self.running() >= max_running(facts, id) {
            return None;
        }
        let room = self.window() < service.max_in_flight as usize;
        let waits = |seq: &Seq| self.relatives(facts, *seq).next().is_some();
        let due = |seq: &Seq| may_go(facts, id, *seq, now) && !waits(seq);
        let due = facts.pending(id).into_iter().filter(due);
        due.into_iter().find(|seq| match self.events.get(seq).map(|e| e.place) {
            _ if self.is_spent(*seq, service.max_deliveries) => false,
            None | Some(Place::Returned) => room && has_started(facts, id, *seq, now),
            Some(Place::Waiting { not_before }) => not_before <= now,
            _ => false,
        })
    }
}

fn max_running(facts: &FakeFacts, id: ProxyId) -> usize {
    facts
        .proxy(id)
        .map(|known| known.service.max_running as usize)
        .filter(|max| *max > 0)
        .unwrap_or(usize::MAX)
}

/// The whole model.
#[derive(Debug, Default)]
pub struct Model {
    pub proxies: BTreeMap<ProxyId, ProxyModel>,
    pub consumers: BTreeMap<ConsumerKey, ConsumerModel>,
}

impl Model {
    /// Time passes, then these actions are judged. `settling`: what the dispatcher says it settles.
    pub fn poll(
        &mut self,
        facts: &FakeFacts,
        actions: &[Action],
        settling: impl Fn(ProxyId) -> SeqRanges,
        now: Timestamp,
    ) {
        self.look_who_holds(facts);
        for (id, proxy) in &mut self.proxies {
            proxy.hand_over(facts.proxy(*id).map_or(0, |known| known.fencing));
            let service = facts.proxies[id].facts.service;
            proxy.expire(now, &service);
            // A lower limit takes nothing back.
            proxy.window_max = proxy.window().max(service.max_in_flight as usize);
            proxy.running_max = proxy.running().max(max_running(facts, *id));
        }
        for (id, proxy) in &mut self.proxies {
            proxy.compare_settling(facts, *id, &settling(*id), now);
        }
        self.proxies.iter_mut().for_each(|(id, proxy)| proxy.inherit(facts, *id));
        self.judge_deliveries(facts, actions, now);
        self.proxies.values_mut().for_each(ProxyModel::hold_ended);
        for action in actions {
            match action {
                Action::Settle { proxy, revision, parts, .. } => {
                    let model = self.proxies.get_mut(proxy).unwrap();
                    model.proposed(facts, (*proxy, *revision), parts, now);
                }
                Action::CountAttempts { proxy, sequences, .. } => {
                    let model = self.proxies.get_mut(proxy).unwrap();
                    model.proposed(facts, (*proxy, 0), &[], now);
                    model.counted(sequences);
                }
                Action::PullDone { consumer, request, delivered } => {
                    let consumer = self.consumers.get_mut(consumer).unwrap();
                    consumer.pull_done(*request, *delivered, now);
                }
                Action::Close { .. } => panic!("nothing was removed"),
                _ => {}
            }
        }
    }

    fn judge_deliveries(&mut self, facts: &FakeFacts, actions: &[Action], now: Timestamp) {
        let mut durable = Vec::new();
        for action in actions {
            match action {
                Action::Deliver { consumer, proxy, events, .. } => {
                    // What goes again needs no room; new ones may get some later in a round.
                    let again = |id, d: &Delivery| {
                        let known = self.proxies.get(id).and_then(|proxy| proxy.events.get(&d.seq));
                        known.is_some_and(|event| matches!(event.place, Place::Waiting { .. }))
                    };
                    let early = &self.consumers[consumer].early;
                    let went_back = |seq| early.contains(&seq);
                    let takes_turns = |d: &Delivery| {
                        let known = proxy.and_then(|id| Some((id, self.proxies.get(&id)?)));
                        known.is_some_and(|(id, model)| model.takes_turns(facts, id, d.seq))
                    };
                    let ordered: Vec<Delivery> =
                        events.iter().copied().filter(|d| !takes_turns(d)).collect();
                    let in_order = |pair: &[Delivery]| match proxy {
                        Some(id) if again(id, &pair[0]) && !again(id, &pair[1]) => true,
                        Some(id) => key(facts, *id, pair[0].seq) < key(facts, *id, pair[1].seq),
                        // Those that had to wait for their start time go first.
                        None => pair[0].seq < pair[1].seq || went_back(pair[0].seq),
                    };
                    assert!(ordered.windows(2).all(in_order), "{action:?}");
                    let model = self.consumers.get_mut(consumer).unwrap();
                    assert_eq!(model.proxy, *proxy);
                    for event in events {
                        model.spend(event.size);
                        if let Some(proxy) = proxy {
                            let known = facts.proxy(*proxy).unwrap();
                            assert_eq!(event.fencing, known.fencing);
                            let holds = known.holder == Some(model.member);
                            assert!(holds || !known.service.exclusive, "{consumer:?} stands by");
                            durable.push((event.seq, *proxy, *consumer, *event));
                        } else {
                            model.subscriber_gets(facts, event.seq, now);
                        }
                    }
                }
                Action::Gap { consumer, missed } => {
                    let model = self.consumers.get_mut(consumer).unwrap();
                    assert!(missed.last < facts.first_retained);
                    model.early.retain(|seq| !(missed.first..=missed.last).contains(seq));
                    if missed.last >= model.next {
                        model.pass(facts, missed.first, now);
                        model.next = missed.last + 1;
                    }
                }
                _ => {}
            }
        }
        // Batches of competing consumers interleave: together they follow the order.
        durable.sort_by_key(|(seq, proxy, ..)| (*proxy, key(facts, *proxy, *seq)));
        let again = durable.iter().filter(|(seq, proxy, ..)| {
            let known = self.proxies.get(proxy).and_then(|proxy| proxy.events.get(seq));
            known.is_some_and(|event| matches!(event.place, Place::Waiting { .. }))
        });
        let again: BTreeSet<(ProxyId, Seq)> =
            again.map(|(seq, proxy, ..)| (*proxy, *seq)).collect();
        for (_, proxy, consumer, event) in &durable {
            let model = self.proxies.entry(*proxy).or_default();
            model.deliver(facts, *proxy, *consumer, event, now);
        }
        for (seq, id, ..) in &durable {
            self.proxies[id].nothing_before(facts, (*id, *seq), again.contains(&(*id, *seq)), now);
        }
    }

    /// Consumers or holders changed.
    pub fn look_who_holds(&mut self, facts: &FakeFacts) {
        for id in self.proxies.keys().copied().collect::<Vec<_>>() {
            let holder = facts.proxy(id).and_then(|known| known.holder);
            let active = self.active(id, holder);
            let mut here = self.consumers.values().filter(|consumer| consumer.proxy == Some(id));
            let others = here.any(|consumer| Some(consumer.member) != holder);
            let proxy = self.proxies.get_mut(&id).unwrap();
            proxy.others = others;
            let before = std::mem::replace(&mut proxy.active, active);
            if before != active {
                (proxy.spoke, proxy.heard, proxy.silent) = (false, None, false);
                // It came back on another connection before the loss of the one it had was noticed.
                let lost =
                    before.filter(|key| active.is_some() && self.consumers.contains_key(key));
                lost.into_iter().for_each(|key| proxy.take_back(key));
            }
        }
    }

    /// The consumer that a holder is: the latest of its connections.
    fn active(&self, id: ProxyId, holder: Option<ConsumerIdentity>) -> Option<ConsumerKey> {
        let is_holder = |(_, consumer): &(&ConsumerKey, &ConsumerModel)| {
            consumer.proxy == Some(id) && Some(consumer.member) == holder
        };
        self.consumers.iter().rev().find(is_holder).map(|(key, _)| *key)
    }

    /// Whatever can go has gone.
    pub fn nothing_is_stuck(&self, facts: &FakeFacts, now: Timestamp) {
        for (key, consumer) in &self.consumers {
            assert_eq!(consumer.unaccounted, 0, "{key:?} waits for the end of a pull");
            let mut open = consumer.pulls.iter().flatten();
            assert!(open.all(|pull| pull.deadline > now), "{key:?} has an overdue pull");
            if !consumer.wants() {
                continue;
            }
            match consumer.proxy {
                None => {
                    let early = consumer.early.iter().copied();
                    let waits = early.chain(consumer.next..facts.end()).find(|seq| {
                        let started = facts.slot(CHANNEL, *seq).unwrap().start <= now;
                        started && consumer.is_for(facts, *seq, now)
                    });
                    assert_eq!(waits, None, "{key:?} wants it");
                }
                Some(id) => {
                    let known = facts.proxy(id).unwrap();
                    let active = self.active(id, known.holder) == Some(*key);
                    let proxy = &self.proxies[&id];
                    let relieved = proxy.silent && proxy.others;
                    let rests =
                        known.is_suspended || (known.service.exclusive && (!active || relieved));
                    let waits = proxy.deliverable(facts, id, now).filter(|_| !rests);
                    assert_eq!(waits, None, "{key:?} wants it: {:?}", self.proxies[&id]);
                }
            }
        }
        for (id, proxy) in &self.proxies {
            proxy.filters_in_time(facts, *id, now);
            assert!(proxy.window() <= proxy.window_max, "{id} has too many out");
            assert!(proxy.running() <= proxy.running_max, "{id} has too many running");
        }
    }
}
