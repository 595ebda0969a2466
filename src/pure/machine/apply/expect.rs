//! The transaction that takes effect only if some keys have not changed since the leader looked them up.

use crate::machine::old_rules::OldRule;
use crate::machine::{
    Expectation, Machine, Publish, Reply, Transact, TransactionRefused, TransactionResult, events,
};
use crate::planted::{Bug, planted};
use crate::types::{ChannelId, Code, OrderKey, PayloadKey, Rejection, Seq};

crate::machine::commands! { |machine, place|
    TransactIf(transact, expectations) => {
        run: Ok(Reply::Transacted(machine.transact_if(place.payload_key(), transact, expectations))),
        since: 18, size: Encoded, page: None, protection: Ok(()), removes: None,
        stores: [Events(transact.publishes), Hashes], best_effort: None,
    }
}

impl Machine {
    fn transact_if(
        &mut self,
        key: PayloadKey,
        transact: &Transact,
        expectations: &[Expectation],
    ) -> TransactionResult {
        let all_hold = !expectations.is_empty() && expectations.iter().all(|one| self.holds(one));
        if !all_hold && !self.is_repeat(transact) {
            return Err(TransactionRefused::stale());
        }
        if all_hold && !self.level.follows(OldRule::SubjectsLeaveOutExpectingEvents) {
            self.check_subjects(transact, expectations)?;
        }
        self.transact(key, transact)
    }

    /// Whether the transaction's id is known, or all its events are. It would then conflict with itself.
    pub fn is_repeat(&self, transact: &Transact) -> bool {
        if planted(Bug::RepeatConflicts) {
            return false;
        }
        let is_known = |publish: &Publish| {
            events(publish).all(|event| self.original_of(publish.channel, &event).is_some())
        };
        self.repeat_of(&transact.id).is_some() || transact.publishes.iter().all(is_known)
    }

    /// The event that this one repeats, as long as the channel remembers its id.
    pub fn original_of(&self, channel: ChannelId, event: &[u8]) -> Option<Seq> {
        self.channel(channel)?.check_event(event, self.time_offset(), self.stamp).ok()?
    }

    /// Refuses an event of an expected key that `keep_first` would leave out. Its writer would take the sequence
    /// of another event for the key's version, and so would every writer with the same expectation.
    fn check_subjects(
        &self,
        transact: &Transact,
        expectations: &[Expectation],
    ) -> Result<(), TransactionRefused> {
        for (i, publish) in transact.publishes.iter().enumerate() {
            let id = publish.channel;
            let Some(channel) = self.channel(id) else { continue };
            let is_here = |proxy| self.proxy(proxy).is_some_and(|proxy| proxy.channel() == id);
            for event in events(publish) {
                if let Some(seq) = channel.pending_of_subject(&event, &self.proxies, self.stamp)
                    && let key = OrderKey::read(&event)
                    && expectations.iter().any(|one| one.channel == id && one.key == key)
                    && !transact.acks.iter().any(|ack| ack.1 == seq && is_here(ack.0))
                    && self.original_of(id, &event).is_none()
                    && self.repeat_of(&transact.id).is_none()
                {
                    let message = format!(
                        "event {seq} of the same subject is pending, so channel '{}' would leave this one out",
                        channel.name()
                    );
                    let why = Rejection::new(Code::BadRequest, message).hint(
                        "publish it when that event is settled, or without a subject; nothing was published",
                    );
                    return Err(TransactionRefused::of_event(i, why));
                }
            }
        }
        Ok(())
    }

    fn holds(&self, expectation: &Expectation) -> bool {
        if planted(Bug::ExpectationTrusted) {
            return true;
        }
        let Expectation { channel, key, version, since, erased } = *expectation;
        // The transaction itself reports a channel that is gone.
        self.channel(channel).is_none_or(|channel| {
            channel.erased() == erased
                && (version == 0 || channel.retains(version))
                && !channel.may_have_key_since(key, since)
        })
    }
}
