//! The transaction that takes effect only if some keys have not changed since the leader looked them up.

use crate::machine::{
    Expectation, Machine, Publish, Reply, Transact, TransactionRefused, TransactionResult, events,
};
use crate::planted::{Bug, planted};
use crate::types::{DedupKey, PayloadKey};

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
        self.transact(key, transact)
    }

    /// Whether the transaction's id is known, or the ids of all its events are. It would then conflict with itself.
    pub fn is_repeat(&self, transact: &Transact) -> bool {
        if planted(Bug::RepeatConflicts) {
            return false;
        }
        let is_known = |publish: &Publish| {
            let channel = self.channel(publish.channel);
            let seen = |id| channel?.seen(id, self.stamp);
            events(publish).all(|event| DedupKey::read(&event).and_then(seen).is_some())
        };
        self.repeat_of(&transact.id).is_some() || transact.publishes.iter().all(is_known)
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
