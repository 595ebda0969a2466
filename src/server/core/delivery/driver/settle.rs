//! Handles the settlements of sessions: checks whose they are, and passes them to the dispatcher.

use super::users::{check_own, leave_alone};
use super::{Driver, Output};
use crate::core::delivery::confirmations::Waiter;
use crate::core::delivery::request::{SessionId, has_verdict, is_ack};
use crate::core::dispatch::{Attachment, ConsumerKey, StateView};
use crate::types::{Code, Lease, ProxyId, Rejection, SeqRanges, Timestamp};
use crate::wire::{self, LeaseRule, SettleConfirmed, SettleReported};

/// The result of passing a settlement's acks and terminations to the dispatcher.
#[derive(Debug, Default)]
struct SettleResult {
    /// How many of its events the proxy was offered.
    offered: u64,
    /// The events that it settles.
    sequences: SeqRanges,
    /// Events that it could not settle, because another consumer or user has them now.
    late: SeqRanges,
}

impl Driver {
    /// Handles a settlement. Acks, terminations, delays and changes of lease records are confirmed when
    /// they commit; anything else is confirmed at once.
    pub(super) fn settle(
        &mut self,
        state: &impl StateView,
        session: SessionId,
        reported: SettleReported,
        now: Timestamp,
    ) {
        let SettleReported { mut settle, lease, length_ms, worker, reasons, rule, .. } = reported;
        let length_ms = length_ms.map(|ms| u32::try_from(ms).unwrap_or(u32::MAX));
        let proxy = settle.proxy;
        let batch = settle.batch;
        let confirm =
            |refused| SettleConfirmed { batch, proxy, settled: 0, already: Vec::new(), refused };
        let answered = lease.is_some() || has_verdict(&settle);
        let foreign = self.foreign_events(session, &settle);
        let allowed = lease
            .map_or(Ok(()), |_| check_own(&foreign))
            .and_then(|()| self.dispatcher.check_fencing(state, proxy, settle.fencing))
            .and_then(|()| self.check_by_rule(state, &mut settle, lease, rule, length_ms, now));
        let refuse = |refusal| confirm(Some(with_seek(state, proxy, lease.is_some(), refusal)));
        if let Err(refusal) = allowed {
            if answered {
                self.send(session, refuse(refusal));
            }
            return;
        }
        let late = leave_alone(&mut settle, &foreign);
        let settle = &settle;
        // A settlement by lease may come from a client other than the one that got the delivery.
        let holders = match lease {
            Some(_) => vec![None],
            // An ack counts whoever has the event.
            None if is_ack(settle) => Vec::new(),
            None => self.holders(session, proxy),
        };
        match lease.and(settle.touches.first()) {
            Some(seq) => self.dispatcher.touch_by_token((proxy, seq), length_ms, now),
            None => {
                let touch =
                    |from: &Option<_>| self.dispatcher.touch(proxy, *from, &settle.touches, now);
                holders.iter().for_each(touch);
            }
        }
        if !settle.touches.is_empty()
            && let Some(name) = worker.as_ref().or_else(|| self.labels.get(&session))
        {
            for from in &holders {
                self.dispatcher.learn_worker(proxy, *from, &settle.touches, name);
            }
        }
        let ends = !settle.acks.is_empty() || !settle.terms.is_empty();
        let concluded = match ends {
            true => self.conclude(state, settle, &holders, late),
            false => Ok(SettleResult { late, ..SettleResult::default() }),
        };
        // A refused batch is sent again whole, so skip its nacks: each must count once.
        for from in holders.into_iter().filter(|_| concluded.is_ok()) {
            for nack in &settle.nacks {
                if let Some(last) = nack.last_taken() {
                    self.dispatcher.release(proxy, from, &nack.sequences);
                    if let Some(consumer) = from {
                        self.dispatcher.end_after(proxy, consumer, last);
                    }
                    continue;
                }
                let events = (&nack.sequences, &reasons);
                match (nack.delay_ms, nack.snooze_ms()) {
                    (wire::Nack::RELEASE, _) => {
                        self.dispatcher.release(proxy, from, &nack.sequences);
                    }
                    (wire::Nack::BACK_OFF, _) => {
                        self.dispatcher.back_off(proxy, from, events, now);
                    }
                    (wire::Nack::AT_ONCE, _) => self.dispatcher.nack_at_once(proxy, from, events),
                    (_, Some(ms)) => self.dispatcher.snooze(proxy, from, &nack.sequences, ms, now),
                    _ => self.dispatcher.nack_with(proxy, from, events, nack.delay_ms, now),
                }
            }
        }
        let delays = !settle.nacks.is_empty() && self.dispatcher.has_delays(proxy);
        match concluded {
            Ok(SettleResult { offered: 0, late, .. }) if !delays => {
                if answered {
                    let already = late.iter().map(|range| (range, None)).collect();
                    let message = SettleConfirmed { already, ..confirm(None) }.into();
                    self.defer(proxy, None, Output::Send { session, message });
                }
            }
            Ok(SettleResult { offered, sequences, late }) => {
                let waiter = Waiter { session, batch, sequences, offered, late };
                self.confirmations.wait(proxy, waiter);
            }
            Err(rejection) => self.send(session, refuse(rejection)),
        }
    }

    /// Checks a lease by the rule that its sender has chosen, and removes a touch that is to succeed
    /// without an effect.
    fn check_by_rule(
        &mut self,
        state: &impl StateView,
        settle: &mut wire::Settle,
        lease: Option<Lease>,
        rule: LeaseRule,
        length_ms: Option<u32>,
        now: Timestamp,
    ) -> Result<(), Rejection> {
        let proxy = settle.proxy;
        let touched = settle.touches.first();
        let Some((seq, named)) = touched.or(settle.acks.first()).zip(lease) else {
            return self.check_lease(state, settle, lease, now);
        };
        match (rule, touched.and(length_ms)) {
            (LeaseRule::Strict, _) if touched.is_none() => {
                self.dispatcher.check_strict_ack(state, proxy, seq, named, now)
            }
            (LeaseRule::Strict, _) => self.dispatcher.check_running(state, proxy, seq, named, now),
            (LeaseRule::Lenient, Some(length_ms)) => {
                if !self.dispatcher.admit_late_touch(state, proxy, seq, named, length_ms, now)? {
                    settle.touches = SeqRanges::new();
                }
                Ok(())
            }
            _ => self.check_lease(state, settle, lease, now),
        }
    }

    /// Checks that `lease` is still the event's current delivery. A settlement by lease names one
    /// event.
    fn check_lease(
        &mut self,
        state: &impl StateView,
        settle: &wire::Settle,
        lease: Option<Lease>,
        now: Timestamp,
    ) -> Result<(), Rejection> {
        let Some(lease) = lease else { return Ok(()) };
        let given_back = settle.nacks.iter().map(|nack| &nack.sequences).chain([&settle.touches]);
        let ended = settle.terms.iter().map(|term| &term.sequences);
        let first = |set: &SeqRanges| set.first();
        match (given_back.filter_map(first).next(), ended.filter_map(first).next()) {
            (Some(seq), _) => {
                self.dispatcher.check_record(state, settle.proxy, seq, lease)?;
                self.dispatcher.claim_by_token(state, (settle.proxy, seq), lease, now);
                self.dispatcher.check_out(state, settle.proxy, seq, lease)
            }
            (_, Some(seq)) => {
                self.dispatcher.check_record(state, settle.proxy, seq, lease)?;
                self.dispatcher.claim_by_token(state, (settle.proxy, seq), lease, now);
                self.dispatcher.check_latest(settle.proxy, seq, lease)
            }
            // The work was done, whoever has the event now.
            _ => Ok(()),
        }
    }

    /// The consumers whose deliveries a session may nack or extend. These are its own, so that a
    /// late nack cannot take an event from its new holder. A session without consumers (it resumed,
    /// or settles for another client) acts for departed consumers and for undelivered events.
    fn holders(&self, session: SessionId, proxy: ProxyId) -> Vec<Option<ConsumerKey>> {
        let attached = |key: &ConsumerKey| {
            let bound = self.consumers.get(key);
            bound.is_some_and(|bound| bound.attachment == Attachment::Durable(proxy))
        };
        let own = self.of_session(session).map(|(_, key)| key).filter(|key| attached(key));
        let own: Vec<ConsumerKey> = own.collect();
        let claimed = self.claimed(session, proxy);
        if !own.is_empty() {
            // A pull consumer keeps the leases of its earlier connections.
            let former = self.dispatcher.former_of_all(proxy, &own);
            return own.iter().copied().chain(former).chain(claimed).map(Some).collect();
        }
        // The client's own claims are all that it holds, and a pushed event waits for its own client.
        let departed =
            if claimed.is_empty() { self.dispatcher.departed(proxy) } else { Default::default() };
        let departed = departed.into_iter().filter(|key| !self.dispatcher.is_awaited(proxy, *key));
        departed.chain(claimed).chain([ConsumerKey::NOBODY]).map(Some).collect()
    }

    /// Passes acks and terminations to the dispatcher. An ack counts no matter who has the event
    /// now; a termination does not apply to an event that another consumer has. `late` has the events
    /// that were left out already.
    fn conclude(
        &mut self,
        state: &impl StateView,
        settle: &wire::Settle,
        holders: &[Option<ConsumerKey>],
        late: SeqRanges,
    ) -> Result<SettleResult, Rejection> {
        let proxy = settle.proxy;
        let offered = self.dispatcher.ack(state, proxy, &settle.acks)?;
        let sequences = settle.acks.clone();
        let mut concluded = SettleResult { offered, sequences, late };
        for term in &settle.terms {
            let late = self.dispatcher.out_elsewhere(proxy, &term.sequences, holders);
            let mut which = term.sequences.clone();
            which.remove_all(&late);
            concluded.offered += self.dispatcher.term(state, proxy, &which, &term.reason)?;
            concluded.sequences.insert_all(&which);
            concluded.late.insert_all(&late);
        }
        Ok(concluded)
    }
}

/// Replaces the refusal for a proxy that is gone, if a seek has only given it another id. The library's
/// consumers know a seek by the code `unknown_proxy`, so only a token gets another one.
fn with_seek(
    state: &impl StateView,
    proxy: ProxyId,
    by_token: bool,
    refusal: Rejection,
) -> Rejection {
    if refusal.code != Code::UnknownProxy || !state.was_moved(proxy) {
        return refusal;
    }
    let code = if by_token { Code::LeaseEnded } else { refusal.code };
    Rejection::new(code, "a seek has moved the proxy since this delivery, and ended its lease")
        .hint("keep consuming: the event is redelivered, unless the seek skipped it")
}
