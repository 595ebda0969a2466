//! Exclusive proxies: one of the attached consumers holds the proxy and gets all events, the others
//! stand by.
//!
//! Who holds it is a fact, and so is the token that fences off the holders before. Here it is only
//! decided who is to be proposed, and nothing goes to anybody before the fact is there.

use std::ops::Bound;

use super::queue::Queue;
use super::window::State;
use crate::dispatch::{Action, ConsumerKey, ProxyView};
use crate::planted::{Bug, planted};
use crate::types::{ConsumerIdentity, Seq, Timestamp, limits};

/// What is known of the holder beside the facts.
#[derive(Debug, Default)]
pub(crate) struct HolderState {
    /// Which consumer the holder is. `None` also where all consumers get events.
    active: Option<ConsumerKey>,
    /// The holder was here in this tenure: when it goes it is replaced at once.
    seen: bool,
    /// After a change of leader it has until then to come back, since somebody first waited for that.
    patience: Option<Timestamp>,
    /// It gave a verdict since it was last looked at the time…
    spoke: bool,
    /// …and that was then.
    heard: Option<Timestamp>,
    /// A lease of it ended without a word from it; it has said nothing since.
    silent: bool,
    /// A change is on its way to the log.
    proposed: bool,
    /// Not to be proposed again before.
    pause: Option<Timestamp>,
    /// To be done first of all.
    parting: Vec<Action>,
}

impl HolderState {
    /// Whether more is known here than the facts say.
    pub fn is_idle(&self) -> bool {
        !self.proposed && !self.seen && self.parting.is_empty() && self.patience.is_none()
    }

    /// When to look again, if anybody `waits`.
    pub fn next_due(&self, waits: bool) -> Option<Timestamp> {
        self.pause.max(self.patience.filter(|_| waits))
    }

    /// The holder gave a verdict: it lives.
    pub fn hear(&mut self) {
        (self.spoke, self.silent) = (true, false);
    }

    /// What was said was said by now.
    pub fn pass_time(&mut self, now: Timestamp) {
        if std::mem::take(&mut self.spoke) {
            self.heard = Some(now);
        }
    }

    /// What belongs to the holder before, to be proposed before anything else.
    pub fn take_parting(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.parting)
    }
}

impl Queue {
    /// Takes in the definition as it is now. Where an exclusive proxy has another token, the former
    /// holder's time is over: what it had goes again, and what it said is proposed under its token,
    /// for the machine to refuse what comes too late.
    pub fn learn(&mut self, known: ProxyView) {
        let before = std::mem::replace(&mut self.facts, known);
        if self.facts.fencing != before.fencing && self.facts.fencing > 0 {
            let said = (before.revision, before.fencing);
            self.proposals.make(&mut self.verdicts, self.id, said, &mut self.holding.parting);
            self.take_back(|_| true);
        }
        if self.facts.service.exclusive != before.service.exclusive {
            self.holding =
                HolderState { parting: self.holding.take_parting(), ..HolderState::default() };
            self.members.keys().for_each(|consumer| self.turns.insert(*consumer));
        }
        self.find_active();
    }

    /// What is out at these consumers goes again.
    fn take_back(&mut self, from: impl Fn(ConsumerKey) -> bool) {
        let is_out =
            |state: &State| matches!(state, State::InFlight { consumer, .. } if from(*consumer));
        let out = self.window.iter().filter(|slot| is_out(&slot.state));
        let out: Vec<Seq> = out.map(|slot| slot.seq).collect();
        out.into_iter().for_each(|seq| self.requeue(seq, None));
    }

    /// Finds the consumer that the holder is: of several connections of one the latest.
    pub fn find_active(&mut self) {
        let holder = self.facts.holder;
        let is_holder = |member: &ConsumerIdentity| Some(*member) == holder;
        let found = self.members.iter().rev().find(|(_, member)| is_holder(member));
        let active = found.map(|(consumer, _)| *consumer);
        let before = std::mem::replace(&mut self.holding.active, active);
        if before != active {
            // It has come back before its lost connection was noticed: what went there goes again first.
            let mut lost =
                before.filter(|before| active.is_some() && self.members.contains_key(before));
            if planted(Bug::LostIsDelivered) {
                lost = None;
            }
            lost.into_iter().for_each(|lost| self.take_back(|at| at == lost));
            (self.holding.spoke, self.holding.heard, self.holding.silent) = (false, None, false);
            active.into_iter().for_each(|consumer| self.turns.insert(consumer));
        }
    }

    /// Whether this consumer gets events now.
    pub fn is_active(&self, consumer: ConsumerKey) -> bool {
        if planted(Bug::HolderIgnored) {
            return true;
        }
        !self.facts.service.exclusive || self.holding.active == Some(consumer)
    }

    /// The consumers that get events now.
    pub fn receivers(&self) -> impl Iterator<Item = ConsumerKey> + '_ {
        self.members.keys().copied().filter(|consumer| self.is_active(*consumer))
    }

    /// Those who wait for their turn to hold the proxy, in the order in which they came.
    pub fn standby(&self) -> impl Iterator<Item = ConsumerIdentity> + '_ {
        let waits = |consumer: &ConsumerKey| !self.is_active(*consumer);
        self.members.iter().filter(move |(consumer, _)| waits(consumer)).map(|(_, m)| *m)
    }

    /// A consumer said something of its events.
    pub fn hear_from(&mut self, from: Option<ConsumerKey>) {
        if from.is_none_or(|consumer| self.holding.active == Some(consumer)) {
            self.holding.hear();
        }
    }

    /// A lease ended then. True: its consumer holds the proxy, said nothing as long as it lasted, and
    /// somebody else stands by. So it is not the event that failed.
    pub fn falls_silent(&mut self, consumer: ConsumerKey, due: Timestamp) -> bool {
        let ack_wait_ms = self.facts.service.ack_wait_ms;
        let spoke = self.holding.heard.is_some_and(|heard| heard.plus_millis(ack_wait_ms) > due);
        if self.holding.active != Some(consumer) || spoke {
            return false;
        }
        self.holding.silent = true;
        self.relief().is_some()
    }

    /// Who takes over from a holder that fell silent: who came next after it. Until then nothing
    /// more goes to it.
    pub fn relief(&self) -> Option<ConsumerIdentity> {
        let silent = self.holding.active.filter(|_| self.holding.silent)?;
        let later = self.members.range((Bound::Excluded(silent), Bound::Unbounded));
        let in_turn = later.map(|(_, member)| member).chain(self.members.values());
        in_turn.copied().find(|member| Some(*member) != self.facts.holder)
    }

    /// Proposes who is to hold the proxy next, if that is to change: whoever came first. A holder
    /// that went is replaced at once, one that fell silent by who came after it; one that a new
    /// leader has not seen yet has time to come back, which runs on while those who wait come and go.
    pub fn succeed(&mut self, now: Timestamp) -> Option<Action> {
        self.holding.pause = self.holding.pause.filter(|pause| *pause > now);
        if !self.facts.service.exclusive || self.holding.proposed || self.holding.pause.is_some() {
            return None;
        }
        if self.holding.active.is_some() {
            (self.holding.seen, self.holding.patience) = (true, None);
            return self.relief().map(|next| self.hold(Some(next)));
        }
        let next = self.members.values().next().copied();
        match (self.facts.holder, next) {
            (None, None) => {
                self.holding.seen = false;
                return None;
            }
            (Some(_), None) if !self.holding.seen => return None,
            (Some(_), Some(_)) if !self.holding.seen => {
                let patient = now.plus_millis(limits::HOLDER_RETURN_MS);
                let until = *self.holding.patience.get_or_insert(patient);
                if until > now {
                    return None;
                }
            }
            _ => {}
        }
        (self.holding.seen, self.holding.patience) = (true, None);
        Some(self.hold(next))
    }

    fn hold(&mut self, holder: Option<ConsumerIdentity>) -> Action {
        self.holding.proposed = true;
        Action::Hold { proxy: self.id, holder }
    }

    /// The proposal of a holder came to its end.
    pub fn held(&mut self, applied: bool, now: Timestamp) {
        self.holding.proposed = false;
        if !applied {
            self.holding.pause = Some(now.plus_millis(limits::VERDICT_PAUSE_MS_MAX));
        }
    }
}
