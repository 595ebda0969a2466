//! Exclusive proxies: one attached consumer holds the proxy and gets all events; the others stand
//! by.
//!
//! The holder and the token that fences off earlier holders are replicated state. This module only
//! chooses the holder to propose, and delivers nothing until that proposal is applied.

use std::ops::Bound;

use super::queue::Queue;
use super::window::State;
use crate::dispatch::flow::consumers::Consumers;
use crate::dispatch::{Action, ConsumerKey, ProxyView};
use crate::planted::{Bug, planted};
use crate::types::{ConsumerIdentity, Seq, Timestamp, limits};

/// How long a node has to detach a worker whose pulls and leases are over. A healthy node takes about
/// two seconds.
const DETACH_WAIT_MS: u64 = 5_000;

/// Soft state about the holder of an exclusive proxy.
#[derive(Debug, Default)]
pub(crate) struct HolderState {
    /// The holder's consumer key. `None` if it is not attached or the proxy is not exclusive.
    active: Option<ConsumerKey>,
    /// The holder was attached in this tenure, so it is replaced at once when it detaches.
    seen: bool,
    /// After a leader change, the time by which the holder must return. Set when a standby first
    /// waits.
    return_deadline: Option<Timestamp>,
    /// That time is over, and the holder stays only because it has leases.
    has_leases: bool,
    /// The holder sent an ack, nack or touch since the last `pass_time`.
    spoke: bool,
    /// When it last did.
    heard: Option<Timestamp>,
    /// One of its leases expired without any message from it, and none has come since.
    unresponsive: bool,
    /// The latest end of the leases that it got, including those that are settled.
    leases_end: Timestamp,
    /// When a standby replaces it, unless its node pulls again or detaches it.
    detach_deadline: Option<Timestamp>,
    /// A change of holder is proposed and not yet answered.
    proposed: bool,
    /// No holder is proposed before this time.
    pause: Option<Timestamp>,
    /// Proposals of the previous holder, which go before all other actions.
    final_proposals: Vec<Action>,
}

impl HolderState {
    /// Whether there is no soft state worth keeping.
    pub fn is_idle(&self) -> bool {
        !self.proposed
            && !self.seen
            && self.final_proposals.is_empty()
            && self.return_deadline.is_none()
    }

    /// The next due time. The return deadline counts only if a standby `waits`.
    pub fn next_due(&self, waits: bool) -> Option<Timestamp> {
        let return_deadline = self.return_deadline.filter(|_| waits && !self.has_leases);
        self.pause.max(return_deadline).max(self.detach_deadline)
    }

    /// Records that a lease was granted or renewed until `due`.
    pub fn note_lease(&mut self, due: Timestamp) {
        self.leases_end = self.leases_end.max(due);
    }

    /// Gives the holder time to return, as after a change of leader.
    pub fn expect_return(&mut self) {
        (self.seen, self.return_deadline) = (false, None);
    }

    /// Gives a holder that is not attached no time to return.
    pub fn expect_no_return(&mut self) {
        self.seen = true;
    }

    /// Records a sign of life from the holder.
    pub fn hear(&mut self) {
        self.spoke = true;
        self.unresponsive = false;
    }

    /// Timestamps the latest sign of life.
    pub fn pass_time(&mut self, now: Timestamp) {
        if std::mem::take(&mut self.spoke) {
            self.heard = Some(now);
        }
    }

    /// Takes the previous holder's proposals, which must be proposed first.
    pub fn take_final_proposals(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.final_proposals)
    }
}

impl Queue {
    /// Takes over the proxy's current definition. If the fencing token changed, the former holder's
    /// events in flight are redelivered, and its settlements are proposed under its own token, so
    /// that the machine refuses late ones.
    pub fn update_definition(&mut self, known: ProxyView) {
        let before = std::mem::replace(&mut self.definition, known);
        if self.definition.fencing != before.fencing && self.definition.fencing > 0 {
            let said = (before.revision, before.fencing);
            self.proposals.make(
                &mut self.unproposed,
                self.id,
                said,
                &mut self.holder_state.final_proposals,
            );
            self.take_back(|_| true);
            self.holder_state.leases_end = Timestamp(0);
        }
        if self.definition.service.exclusive != before.service.exclusive {
            self.holder_state = HolderState {
                final_proposals: self.holder_state.take_final_proposals(),
                ..HolderState::default()
            };
            self.attached.keys().for_each(|consumer| self.turns.insert(*consumer));
            self.ready.append(&mut self.retries.ready);
        }
        self.find_active();
    }

    /// Requeues the events in flight at these consumers.
    fn take_back(&mut self, from: impl Fn(ConsumerKey) -> bool) {
        let is_out =
            |state: &State| matches!(state, State::InFlight { consumer, .. } if from(*consumer));
        let out = self.window.iter().filter(|slot| is_out(&slot.state));
        let out: Vec<Seq> = out.map(|slot| slot.seq).collect();
        out.into_iter().for_each(|seq| self.requeue(seq, None));
    }

    /// Finds the holder among the attached consumers; of several connections, the latest.
    pub fn find_active(&mut self) {
        let holder = self.definition.holder;
        let is_holder = |identity: &ConsumerIdentity| Some(*identity) == holder;
        let found = holder.and_then(|_| self.attached.iter().rev().find(|(_, id)| is_holder(id)));
        let active = found.map(|(consumer, _)| *consumer);
        let before = std::mem::replace(&mut self.holder_state.active, active);
        if before != active {
            // The holder reconnected before its old connection was seen to break: redeliver those
            // events first.
            let mut lost =
                before.filter(|before| active.is_some() && self.attached.contains_key(before));
            if planted(Bug::LostIsDelivered) {
                lost = None;
            }
            lost.into_iter().for_each(|lost| self.take_back(|at| at == lost));
            self.holder_state.spoke = false;
            self.holder_state.heard = None;
            self.holder_state.unresponsive = false;
            active.into_iter().for_each(|consumer| self.turns.insert(consumer));
        }
    }

    /// Whether this consumer gets events now.
    pub fn is_active(&self, consumer: ConsumerKey) -> bool {
        if planted(Bug::HolderIgnored) {
            return true;
        }
        if self.definition.service.exclusive {
            self.holder_state.active == Some(consumer)
        } else {
            !self.abandoned.contains_key(&consumer)
        }
    }

    /// The consumers that get events now.
    pub fn receivers(&self) -> impl Iterator<Item = ConsumerKey> + '_ {
        self.attached.keys().copied().filter(|consumer| self.is_active(*consumer))
    }

    /// The standby consumers, in order of arrival.
    pub fn standby(&self) -> impl Iterator<Item = ConsumerIdentity> + '_ {
        let waits = |consumer: &ConsumerKey| {
            self.definition.service.exclusive && !self.is_active(*consumer)
        };
        self.attached.iter().filter(move |(consumer, _)| waits(consumer)).map(|(_, m)| *m)
    }

    /// Records a sign of life if `from` is the holder or is not given.
    pub fn hear_from(&mut self, from: Option<ConsumerKey>) {
        if from.is_none_or(|consumer| self.holder_state.active == Some(consumer)) {
            self.holder_state.hear();
        }
    }

    /// Records that a consumer's connection has fallen silent, or is heard again.
    pub fn set_silent(&mut self, consumer: ConsumerKey, is_silent: bool) {
        if is_silent {
            self.silent.insert(consumer);
        } else {
            self.silent.remove(&consumer);
        }
    }

    /// The first of these consumers whose connection is heard, or else the first of all.
    fn first_heard<'a>(
        &self,
        consumers: impl Iterator<Item = (&'a ConsumerKey, &'a ConsumerIdentity)> + Clone,
    ) -> Option<ConsumerIdentity> {
        let heard = consumers.clone().filter(|(key, _)| !self.silent.contains(key));
        heard.chain(consumers).next().map(|(_, identity)| *identity)
    }

    /// Handles a lease that expired at `due`. Returns true if its consumer is the holder, was
    /// unresponsive for the whole lease, and a standby exists: then the holder failed, not the event.
    pub fn blames_holder(&mut self, consumer: ConsumerKey, due: Timestamp) -> bool {
        let ack_wait_ms = self.definition.service.ack_wait_ms;
        let spoke =
            self.holder_state.heard.is_some_and(|heard| heard.plus_millis(ack_wait_ms) > due);
        if self.holder_state.active != Some(consumer) || spoke {
            return false;
        }
        self.holder_state.unresponsive = true;
        self.successor().is_some()
    }

    /// The standby that replaces an unresponsive holder: the one that attached next after it. While
    /// there is one, the holder gets no more events.
    pub fn successor(&self) -> Option<ConsumerIdentity> {
        let holder = self.holder_state.active.filter(|_| self.holder_state.unresponsive)?;
        let later = self.attached.range((Bound::Excluded(holder), Bound::Unbounded));
        let in_turn = later.chain(&self.attached);
        self.first_heard(in_turn.filter(|(_, identity)| Some(**identity) != self.definition.holder))
    }

    /// The first standby with demand, if the holder has no lease whose end would show that it is gone.
    ///
    /// A worker is replaced if its node should have detached it by now and so seems to hang; before that
    /// time, this sets the timer. A holder that pulls for itself may pause while its connection is heard.
    fn replace_idle(&mut self, consumers: &Consumers, now: Timestamp) -> Option<ConsumerIdentity> {
        let active = self.holder_state.active?;
        let pulls_end = consumers.worker_deadline(active);
        let seems_gone = self.silent.contains(&active) && !consumers.wants(active);
        if pulls_end.is_none() && !seems_gone {
            return None;
        }
        let mut others =
            self.attached.iter().filter(|(_, id)| Some(**id) != self.definition.holder);
        // A standby without demand may be at the same node.
        let next = *others.find(|(key, _)| consumers.wants(**key) && !self.silent.contains(key))?.1;
        let leases_end = self.holder_state.leases_end;
        let deadline = pulls_end.map(|end| end.max(leases_end).plus_millis(DETACH_WAIT_MS));
        self.holder_state.detach_deadline = deadline.filter(|deadline| *deadline > now);
        (self.holder_state.detach_deadline.is_none() && self.in_flight() == 0).then_some(next)
    }

    /// Proposes a new holder if one is needed. A holder that detached is replaced at once by the
    /// earliest standby, and an unresponsive one by its successor. A holder that a new leader has not
    /// seen yet gets time to return; that time keeps running while standbys come and go. It also stays
    /// for as long as it has protected leases.
    pub fn propose_holder(&mut self, consumers: &Consumers, now: Timestamp) -> Option<Action> {
        self.holder_state.pause = self.holder_state.pause.filter(|pause| *pause > now);
        self.holder_state.has_leases = false;
        self.holder_state.detach_deadline = None;
        if !self.definition.service.exclusive
            || self.holder_state.proposed
            || self.holder_state.pause.is_some()
        {
            return None;
        }
        if self.holder_state.active.is_some() {
            (self.holder_state.seen, self.holder_state.return_deadline) = (true, None);
            let next = self.successor().or_else(|| self.replace_idle(consumers, now));
            return next.map(|next| self.hold(Some(next)));
        }
        let next = self.first_heard(self.attached.iter());
        match (self.definition.holder, next) {
            (None, None) => {
                self.holder_state.seen = false;
                return None;
            }
            (Some(_), None) if !self.holder_state.seen => return None,
            (Some(holder), Some(_)) if !self.holder_state.seen => {
                let deadline = now.plus_millis(limits::HOLDER_RETURN_MS);
                let until = *self.holder_state.return_deadline.get_or_insert(deadline);
                self.holder_state.has_leases = until <= now && self.has_leases(holder);
                if until > now || self.holder_state.has_leases {
                    return None;
                }
            }
            _ => {}
        }
        (self.holder_state.seen, self.holder_state.return_deadline) = (true, None);
        Some(self.hold(next))
    }

    fn hold(&mut self, holder: Option<ConsumerIdentity>) -> Action {
        self.holder_state.proposed = true;
        Action::Hold { proxy: self.id, holder }
    }

    /// Handles the result of a holder proposal.
    pub fn held(&mut self, applied: bool, now: Timestamp) {
        self.holder_state.proposed = false;
        if !applied {
            self.holder_state.pause = Some(now.plus_millis(limits::VERDICT_PAUSE_MS_MAX));
        }
    }
}
