//! Verdicts, from the application's call to the cluster's confirmation.
//!
//! Verdicts accumulate until the next frame is sent. They then form a numbered batch, which is
//! resent on each new connection until the server confirms it.

mod by_token;
mod held;
mod tokens;

use std::collections::BTreeMap;
use std::time::Duration;

use aqueduct_types::unstable::shorten;

pub(super) use self::by_token::ByToken;
use self::held::HeldDeliveries;
use crate::types::{Lease, Outcome, ProxyId, Rejection, Seq, SeqRange, SeqRanges, limits};
use crate::wire::{Claim, Delivery, LeaseRule, Nack, Settle, SettleConfirmed, Terminate};

/// A consumer's decision about a delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The event was processed and must not be delivered again.
    Ack,
    /// Processing failed. The event is redelivered after `delay_ms` milliseconds, at most
    /// [`limits::NACK_DELAY_MS_MAX`].
    Nack { delay_ms: u64 },
    /// The event can never be processed, and moves to the dead-letter channel with `reason`.
    Terminate { reason: String },
    /// The event is still being processed, so its lease restarts. The cluster does not confirm
    /// this.
    Touch,
}

impl Verdict {
    /// Refuses a delay that is too long. The message gives other meanings to some such values.
    pub(in crate::client) fn check(&self) -> Result<(), Rejection> {
        let Verdict::Nack { delay_ms } = self else { return Ok(()) };
        Nack::checked_ms(Duration::from_millis(*delay_ms)).map(drop)
    }
}

/// Running counts of a consumer's verdicts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settlements {
    /// Verdicts given, excluding touches.
    pub given: u64,
    /// Verdicts that the cluster has committed.
    pub confirmed: u64,
    /// Events that the committed verdicts settled.
    pub settled: u64,
    /// Verdicts that came too late: the event was already settled, the proxy was moved since the
    /// delivery or, for a termination, another consumer now holds the event.
    pub already: u64,
    /// The latest events counted in `already`, with their outcome if it is still known.
    pub last_already: Option<(SeqRange, Option<Outcome>)>,
    /// Verdicts that were refused permanently.
    pub refused: u64,
    /// The reason for the latest permanent refusal.
    pub last_refusal: Option<Rejection>,
}

impl Settlements {
    /// The number of verdicts that are neither confirmed nor refused.
    pub fn unconfirmed(&self) -> u64 {
        self.given - self.confirmed - self.refused
    }
}

#[derive(Debug)]
struct Batch {
    message: Settle,
    reasons: BTreeMap<Seq, String>,
    verdicts: u64,
    /// Whether the batch was sent on the current connection.
    sent: bool,
    not_before: Duration,
    refusals: u32,
}

/// The settlements of one consumer, or of one token.
#[derive(Debug, Default)]
pub struct Settling {
    proxy: Option<ProxyId>,
    /// The deliveries under the latest fencing token, if the proxy is exclusive.
    fence: Fence,
    /// The fencing token of the accumulated verdicts.
    fencing: u64,
    /// For a settlement by token, the delivery that it names.
    pub lease: Option<Lease>,
    /// For a touch by token, the length that it asks for.
    pub(super) length_ms: Option<u64>,
    /// For a touch by token, the worker that it is for.
    pub(super) worker: Option<String>,
    /// For a verdict by token, when its lease counts.
    pub(super) rule: LeaseRule,
    held: HeldDeliveries,
    acks: SeqRanges,
    nacks: BTreeMap<u64, SeqRanges>,
    /// The reasons of those nacks that have one.
    reasons: BTreeMap<Seq, String>,
    terms: BTreeMap<String, SeqRanges>,
    touches: SeqRanges,
    /// An upper bound on the accumulated ranges, which keeps a batch within one message.
    gathered: usize,
    /// Events gathered, touched ones included.
    events: u64,
    /// Events gathered whose settlement is to be confirmed.
    verdicts: u64,
    /// Unconfirmed batches, by id.
    batches: BTreeMap<u64, Batch>,
    /// The number of verdicts whose proxy the server does not know, and its rejection. They are
    /// late if the proxy was moved, and refused if it was deleted.
    orphans: Option<(u64, Rejection)>,
    totals: Settlements,
    /// The events for which a verdict came too late, if they are to be remembered.
    late: Option<SeqRanges>,
}

/// The deliveries under one fencing token. Those under earlier tokens cannot be settled.
#[derive(Debug, Default)]
struct Fence {
    token: u64,
    /// The delivered sequences that are not known to be settled.
    sequences: SeqRanges,
    settled_below: Seq,
}

impl Fence {
    /// The fencing token to send for a delivery, or the invalid 0 if it came under an earlier
    /// token.
    fn of(&self, seq: Seq) -> u64 {
        // A repeated verdict should be reported as already settled, not as fenced.
        if seq < self.settled_below || self.sequences.contains(seq) { self.token } else { 0 }
    }
}

/// Ranges per batch, which bounds the size of its message.
const BATCH_RANGES_MAX: usize = limits::FRAME_EVENTS_MAX;
/// Batches in flight per consumer.
const BATCHES_IN_FLIGHT_MAX: usize = 4;
/// Longer termination reasons are truncated.
const REASON_BYTES_MAX: usize = 1024;

impl Settling {
    /// Sets the proxy that the verdicts are for.
    pub fn attach(&mut self, proxy: Option<ProxyId>) {
        self.proxy = proxy;
    }

    /// The proxy that the verdicts are for.
    pub fn proxy(&self) -> Option<ProxyId> {
        self.proxy
    }

    /// Records a delivery and its fencing token (0 if none). Returns whether the token has changed.
    pub fn delivered(&mut self, seq: Seq, token: u64) -> bool {
        // An unconfirmed nack has evidently taken effect. Resending it would fail this delivery.
        let sent = self.batches.values_mut().filter(|batch| batch.sent);
        for nack in sent.flat_map(|batch| &mut batch.message.nacks) {
            nack.sequences.remove_range(SeqRange::one(seq));
        }
        let news = token != self.fence.token;
        if news {
            self.fence = Fence { token, ..Fence::default() };
            if token > 0 {
                self.held = HeldDeliveries::default();
            }
        }
        if token > 0 {
            self.fence.sequences.insert(seq);
        }
        news
    }

    /// Remembers deliveries until a verdict on them is confirmed, in up to `ranges_max` ranges.
    pub(super) fn hold(&mut self, deliveries: &[Delivery], ranges_max: usize) {
        if self.proxy.is_some() {
            self.held.add(deliveries, ranges_max);
        }
    }

    /// Leaves these deliveries out of later claims.
    pub(super) fn forget_held(&mut self, seqs: &SeqRanges) {
        self.held.remove(seqs);
    }

    /// The claim of those deliveries, without the consumer's part. `None` without a durable proxy.
    pub(super) fn claim(&self) -> Option<Claim> {
        let (proxy, (held, from)) = (self.proxy?, self.held.claim());
        Some(Claim { proxy, fencing: self.fence.token, from, held, ..Claim::default() })
    }

    /// Records that the proxy has settled every sequence below `seq`.
    pub fn settled_below(&mut self, seq: Seq) {
        self.held.remove_below(seq);
        if self.fence.token > 0 && seq > self.fence.settled_below {
            self.fence.settled_below = seq;
            self.fence.sequences.remove_range(SeqRange { first: 0, last: seq - 1 });
        }
    }

    /// Gives a verdict on deliveries. Ignored as long as there is no durable proxy.
    pub fn settle(&mut self, seqs: &[Seq], verdict: Verdict, batch: &mut u64) {
        self.gather(seqs, verdict, batch);
    }

    /// Releases deliveries without counting a failed attempt: see [`Nack::RELEASE`].
    pub(super) fn release(&mut self, seqs: &[Seq], batch: &mut u64) {
        self.gather(seqs, Verdict::Nack { delay_ms: Nack::RELEASE }, batch);
    }

    /// Gives a nack with one of the special values of [`Nack::delay_ms`].
    pub(super) fn special_nack(&mut self, seq: Seq, delay_ms: u64, batch: &mut u64) {
        self.gather(&[seq], Verdict::Nack { delay_ms }, batch);
    }

    /// Adds the reason to the nack that was just given.
    pub(in crate::client) fn add_reason(&mut self, seq: Seq, reason: &str) {
        if !reason.is_empty() && self.nacks.values().any(|set| set.contains(seq)) {
            let reason = shorten(reason, limits::REASON_BYTES_MAX);
            self.gathered += 1 + reason.len() / 16;
            self.reasons.insert(seq, reason.into_owned());
        }
    }

    /// The reasons of an unconfirmed batch's nacks.
    pub(super) fn reasons_of(&self, batch: u64) -> BTreeMap<Seq, String> {
        self.batches.get(&batch).map(|batch| batch.reasons.clone()).unwrap_or_default()
    }

    fn gather(&mut self, seqs: &[Seq], verdict: Verdict, batch: &mut u64) {
        if self.fence.token == 0 && self.fencing == 0 {
            return self.settle_part(seqs, &verdict, batch);
        }
        let token = |seq: &Seq| self.fence.of(*seq);
        let parts: Vec<(u64, &[Seq])> = seqs
            .chunk_by(|a, b| token(a) == token(b))
            .map(|part| (token(&part[0]), part))
            .collect();
        for (token, part) in parts {
            if token != self.fencing {
                self.cut(batch);
                self.fencing = token;
            }
            self.settle_part(part, &verdict, batch);
        }
    }

    /// Queues a verdict on deliveries that share a fencing token.
    fn settle_part(&mut self, seqs: &[Seq], verdict: &Verdict, batch: &mut u64) {
        if self.proxy.is_none() {
            return;
        }
        // The reason takes space in the message too.
        let words =
            if let Verdict::Terminate { reason } = verdict { 1 + reason.len() / 16 } else { 0 };
        for chunk in seqs.chunks(BATCH_RANGES_MAX) {
            let weight = chunk.len() + words;
            if self.gathered + weight > BATCH_RANGES_MAX && self.ranges() > 0 {
                self.gathered = self.ranges();
                if self.gathered + weight > BATCH_RANGES_MAX {
                    self.cut(batch);
                }
            }
            if self.events + chunk.len() as u64 > limits::SETTLE_EVENTS_MAX {
                self.cut(batch);
            }
            self.gathered += weight;
            self.events += chunk.len() as u64;
            if *verdict != Verdict::Touch {
                self.verdicts += chunk.len() as u64;
                self.totals.given += chunk.len() as u64;
            }
            // Deadline order mixes sequences. Sort them, or each insertion would shift many ranges.
            let mut sorted = chunk.to_vec();
            sorted.sort_unstable();
            self.set_of(verdict).insert_all(&sorted.into_iter().collect());
        }
    }

    /// Adds an empty nack to force a confirmation, which a touch alone does not get.
    pub fn have_confirmed(&mut self) {
        self.nacks.entry(0).or_default();
        self.verdicts += 1;
        self.totals.given += 1;
    }

    fn set_of(&mut self, verdict: &Verdict) -> &mut SeqRanges {
        match verdict {
            Verdict::Ack => &mut self.acks,
            Verdict::Touch => &mut self.touches,
            Verdict::Nack { delay_ms } => self.nacks.entry(*delay_ms).or_default(),
            Verdict::Terminate { reason } => {
                self.terms.entry(shorten(reason, REASON_BYTES_MAX).into_owned()).or_default()
            }
        }
    }

    /// The size of the accumulated verdicts, in ranges, with reasons weighted by length.
    fn ranges(&self) -> usize {
        let nacks = self.nacks.values().map(|set| set.range_count() + 1);
        let terms = self.terms.iter().map(|(why, set)| set.range_count() + 1 + why.len() / 16);
        let sets = self.acks.range_count() + self.touches.range_count();
        let reasons = self.reasons.values().map(|why| 1 + why.len() / 16);
        sets + nacks.chain(terms).chain(reasons).sum::<usize>()
    }

    /// Turns the accumulated verdicts into a batch.
    pub(super) fn cut(&mut self, batch: &mut u64) {
        let Some(proxy) = self.proxy.filter(|_| self.ranges() > 0) else { return };
        *batch += 1;
        let nacks = std::mem::take(&mut self.nacks);
        let terms = std::mem::take(&mut self.terms);
        let message = Settle {
            batch: *batch,
            proxy,
            fencing: self.fencing,
            acks: std::mem::take(&mut self.acks),
            nacks: nacks
                .into_iter()
                .map(|(delay_ms, sequences)| Nack { sequences, delay_ms })
                .collect(),
            terms: terms
                .into_iter()
                .map(|(reason, sequences)| Terminate { sequences, reason })
                .collect(),
            touches: std::mem::take(&mut self.touches),
        };
        (self.gathered, self.events) = (0, 0);
        let verdicts = std::mem::take(&mut self.verdicts);
        let not_before = Duration::ZERO;
        let reasons = std::mem::take(&mut self.reasons);
        let cut = Batch { message, reasons, verdicts, sent: false, not_before, refusals: 0 };
        self.batches.insert(*batch, cut);
    }

    /// The next batch to send over the present connection.
    pub fn say(&mut self, now: Duration, batch: &mut u64) -> Option<Settle> {
        // This runs for every consumer at every message, and most have nothing to say.
        if self.gathered == 0 && self.verdicts == 0 && self.batches.is_empty() {
            return None;
        }
        // At the limit of batches in flight, verdicts keep accumulating.
        if self.batches.len() < BATCHES_IN_FLIGHT_MAX {
            self.cut(batch);
        }
        let ready = |b: &&mut Batch| !b.sent && b.not_before <= now;
        let next = self.batches.values_mut().find(ready)?;
        next.sent = true;
        let mut message = next.message.clone();
        if next.verdicts == 0 {
            // Touches are not confirmed, and not worth resending.
            self.batches.remove(&message.batch);
        } else if self.lease.is_none() {
            next.message.touches = SeqRanges::new();
            if next.refusals > 0 {
                message.touches = SeqRanges::new();
            }
        }
        Some(message)
    }

    /// Handles a lost connection by marking every unconfirmed batch for resending.
    pub fn disconnected(&mut self) {
        for batch in self.batches.values_mut() {
            batch.sent = false;
            batch.not_before = Duration::ZERO;
        }
    }

    /// Abandons all unconfirmed verdicts, and counts them as refused.
    pub fn give_up(&mut self, why: &Rejection) {
        let mut totals = std::mem::take(&mut self.totals);
        if totals.unconfirmed() > 0 {
            totals.refused += totals.unconfirmed();
            totals.last_refusal = Some(why.clone());
        }
        *self = Settling { proxy: self.proxy, totals, ..Settling::default() };
    }

    /// Sets aside a batch whose proxy the server does not know.
    pub(super) fn orphan(&mut self, batch: u64, why: Rejection) {
        let verdicts = self.batches.remove(&batch).map_or(0, |batch| batch.verdicts);
        let before = self.orphans.take().map_or(0, |(verdicts, _)| verdicts);
        self.orphans = Some((before + verdicts, why));
    }

    /// Whether verdicts were set aside.
    pub(super) fn has_orphans(&self) -> bool {
        self.orphans.is_some()
    }

    /// Counts the verdicts that were set aside as refused.
    pub(super) fn refuse_orphans(&mut self) {
        if let Some((verdicts, why)) = self.orphans.take() {
            self.totals.refused += verdicts;
            self.totals.last_refusal = Some(why);
        }
    }

    /// Starts afresh after the proxy was moved. All unconfirmed verdicts came too late.
    pub(super) fn proxy_moved(&mut self) {
        let mut totals = std::mem::take(&mut self.totals);
        let late = totals.unconfirmed();
        (totals.confirmed, totals.already) = (totals.confirmed + late, totals.already + late);
        *self = Settling { totals, ..Settling::default() };
    }

    /// Counts verdicts on deliveries from before a move, which are not sent.
    pub(super) fn count_late(&mut self, verdicts: u64) {
        self.totals.given += verdicts;
        self.totals.confirmed += verdicts;
        self.totals.already += verdicts;
    }

    /// Whether this batch is one of ours.
    pub fn owns(&self, batch: u64) -> bool {
        self.batches.contains_key(&batch)
    }

    /// Handles `SettleConfirmed`. A batch with a retryable rejection is resent after `pause`.
    pub fn confirmed(
        &mut self,
        answer: SettleConfirmed,
        now: Duration,
        mut pause: impl FnMut(u32) -> Duration,
    ) {
        let Some(batch) = self.batches.get_mut(&answer.batch) else { return };
        if let Some(rejection) = &answer.refused
            && rejection.code.retryable()
        {
            batch.not_before = now + pause(batch.refusals);
            batch.refusals = batch.refusals.saturating_add(1);
            batch.sent = false;
            return;
        }
        let verdicts = batch.verdicts;
        if answer.refused.is_none() {
            let Settle { acks, nacks, terms, .. } = &batch.message;
            let nacks = nacks.iter().map(|nack| &nack.sequences);
            let terms = terms.iter().map(|term| &term.sequences);
            nacks.chain(terms).chain([acks]).for_each(|seqs| self.held.remove(seqs));
        }
        self.batches.remove(&answer.batch);
        match answer.refused {
            Some(rejection) => {
                self.totals.refused += verdicts;
                self.totals.last_refusal = Some(rejection);
            }
            None => {
                self.totals.confirmed += verdicts;
                self.totals.settled += answer.settled;
                self.totals.already +=
                    answer.already.iter().map(|(range, _)| range.len()).sum::<u64>();
                if let Some(late) = &mut self.late {
                    answer.already.iter().for_each(|(range, _)| late.insert_range(*range));
                }
                self.totals.last_already =
                    answer.already.last().copied().or(self.totals.last_already);
            }
        }
    }

    /// Whether `seq` has an unconfirmed ack or termination under the current fencing token.
    pub fn is_settling(&self, seq: Seq) -> bool {
        let counts = |fencing: u64| self.fence.token == 0 || self.fence.token == fencing;
        let among =
            |m: &Settle| m.acks.contains(seq) || m.terms.iter().any(|t| t.sequences.contains(seq));
        let gathered = self.acks.contains(seq) || self.terms.values().any(|set| set.contains(seq));
        let mut batches = self.batches.values().map(|batch| &batch.message);
        (counts(self.fencing) && gathered) || batches.any(|m| counts(m.fencing) && among(m))
    }

    /// The running counts of verdicts.
    pub fn totals(&self) -> &Settlements {
        &self.totals
    }

    /// Whether everything given is confirmed or refused, and every touch sent.
    pub fn is_idle(&self) -> bool {
        self.batches.is_empty() && self.ranges() == 0 && self.orphans.is_none()
    }

    /// Whether the server owes a confirmation.
    pub fn awaits(&self) -> bool {
        self.batches.values().any(|batch| batch.sent)
    }

    /// When a refused batch is to be sent again.
    pub fn wake_at(&self) -> Option<Duration> {
        self.batches.values().filter(|b| !b.sent && b.refusals > 0).map(|b| b.not_before).min()
    }
}
