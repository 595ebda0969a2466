//! Passes pulls to the dispatcher, and answers those that repeat an earlier one.

use super::{Driver, Output};
use crate::core::delivery::request::{ConsumerId, SessionId};
use crate::core::dispatch::{Action, ConsumerKey, Pull, Repeat, StateView, Terms};
use crate::types::{Code, Rejection, Timestamp};
use crate::wire::{self, Failed, LeaseRule, PullDone, PullLeased, PullNamed};

impl Driver {
    pub(super) fn pull(
        &mut self,
        state: &impl StateView,
        session: SessionId,
        named: PullNamed,
        now: Timestamp,
    ) {
        let PullLeased { pull, terms, .. } = named.leased;
        let wire::Pull { request, consumer: handle, events_max, bytes_max, wait_ms } = pull;
        let consumer = ConsumerId { session, handle };
        let is_for_worker = named.worker.is_some();
        if let Some((key, worker)) = self.bound.get(&consumer).zip(named.worker) {
            self.dispatcher.set_worker(*key, &worker);
        }
        let deadline = now.plus_millis(wait_ms);
        let pull = Pull { request: request.into(), events_max, bytes_max, deadline };
        // The next leader learns of a batch from its records.
        let key_batches = named.rule == LeaseRule::Strict && terms.commit;
        let is_lenient = named.rule == LeaseRule::Lenient;
        let commit = terms.commit || named.id.is_some();
        // The session has checked that the length is within its limit, which fits.
        let length_ms = terms.length_ms.map(|ms| u32::try_from(ms).unwrap_or(u32::MAX));
        let terms =
            Terms { length_ms, commit, id: named.id, key_batches, is_lenient, is_for_worker };
        let Some(&key) = self.bound.get(&consumer) else {
            // Closed while the pull was on its way.
            let done = PullDone { request, consumer: consumer.handle, delivered: 0 };
            return self.send(consumer.session, done);
        };
        if let Some(id) = terms.id {
            self.end_original(key, id);
            if let Some(repeat) = self.dispatcher.repeat(state, key, (pull, terms), now) {
                // Repeats do not wait in the dispatcher, so its limit on pulls does not bound them.
                if self.has_deferred(repeat.proxy, key) {
                    let rejection =
                        Rejection::new(Code::Overloaded, "an earlier pull is unanswered")
                            .hint("wait for its answer");
                    return self.send(consumer.session, Failed { request, rejection });
                }
                return self.answer_repeat(key, repeat);
            }
        }
        match self.dispatcher.pull_evaluated(state, key, pull, now) {
            Ok(()) => self.dispatcher.set_terms(key, terms),
            Err(rejection) => self.send(consumer.session, Failed { request, rejection }),
        }
    }

    /// Ends the pull that waits under this id, because nobody would read its answer.
    fn end_original(&mut self, repeater: ConsumerKey, id: u64) {
        for action in self.dispatcher.end_original(repeater, id) {
            match action {
                // After an empty answer its client would ask again.
                Action::PullDone { consumer, request, delivered: 0 } => {
                    let rejection = Rejection::new(
                        Code::Fenced,
                        "a pull with the same id has replaced this one",
                    );
                    self.tell(consumer, |_| Failed { request: request as u32, rejection }.into());
                }
                Action::PullDone { consumer, .. } | Action::Deliver { consumer, .. } => {
                    self.act_or_defer(action, &[consumer].into());
                }
                _ => self.act(action),
            }
        }
    }

    /// Sends the deliveries when their renewal is committed.
    fn answer_repeat(&mut self, key: ConsumerKey, repeat: Repeat) {
        let before = self.outputs.len();
        repeat.actions.into_iter().for_each(|action| self.act(action));
        for mut output in self.outputs.split_off(before) {
            if let Output::Deliver { heads, .. } = &mut output {
                heads.tenure = repeat.tenure;
            }
            self.defer(repeat.proxy, Some(key), output);
        }
    }
}
