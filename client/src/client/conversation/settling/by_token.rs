//! The settlements by token of one conversation. A worker with many leases has thousands at a time, so no
//! message visits them all.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Settling;
use crate::client::conversation::Key;
use crate::types::Rejection;
use crate::wire::SettleConfirmed;

#[derive(Debug, Default)]
pub(in crate::client::conversation) struct ByToken {
    all: BTreeMap<Key, Settling>,
    /// At least those that have something to send.
    unsent: BTreeSet<Key>,
    /// Those of them that the server has refused for now.
    refused: BTreeSet<Key>,
    /// The owners of the batches that were sent on this connection and are not answered.
    awaited: BTreeMap<u64, Key>,
}

impl ByToken {
    pub fn insert(&mut self, key: Key, settling: Settling) {
        self.all.insert(key, settling);
        self.unsent.insert(key);
    }

    pub fn get(&self, key: Key) -> Option<&Settling> {
        self.all.get(&key)
    }

    /// For adding details to a settlement that was just inserted.
    pub fn get_mut(&mut self, key: Key) -> Option<&mut Settling> {
        self.all.get_mut(&key)
    }

    pub fn remove(&mut self, key: Key) {
        let Some(settling) = self.all.remove(&key) else { return };
        self.unsent.remove(&key);
        self.refused.remove(&key);
        settling.batches.keys().for_each(|batch| _ = self.awaited.remove(batch));
    }

    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.all.keys()
    }

    /// Offers `say` the settlements that have something to send, the oldest first, until it has sent something.
    pub fn say<T>(&mut self, mut say: impl FnMut(Key, &mut Settling) -> Option<T>) -> Option<T> {
        let (key, said) =
            self.unsent.iter().find_map(|key| Some((*key, say(*key, self.all.get_mut(key)?)?)))?;
        let settling = self.all.get(&key)?;
        let sent = settling.batches.iter().filter(|(_, batch)| batch.sent);
        self.awaited.extend(sent.map(|(id, _)| (*id, key)));
        if settling.ranges() == 0 && settling.batches.values().all(|batch| batch.sent) {
            self.unsent.remove(&key);
            self.refused.remove(&key);
        }
        Some(said)
    }

    /// Passes an answer to the owner of its batch, and returns that.
    pub fn confirmed(
        &mut self,
        answer: SettleConfirmed,
        now: Duration,
        pause: impl FnMut(u32) -> Duration,
    ) -> Option<Key> {
        let key = self.awaited.remove(&answer.batch)?;
        let settling = self.all.get_mut(&key)?;
        settling.confirmed(answer, now, pause);
        if settling.wake_at().is_some() {
            self.unsent.insert(key);
            self.refused.insert(key);
        }
        Some(key)
    }

    /// Marks every unconfirmed batch for resending.
    pub fn disconnected(&mut self) {
        self.all.values_mut().for_each(Settling::disconnected);
        self.unsent.extend(std::mem::take(&mut self.awaited).into_values());
    }

    /// Abandons all unconfirmed verdicts.
    pub fn give_up(&mut self, why: &Rejection) {
        self.all.values_mut().for_each(|settling| settling.give_up(why));
        *self = ByToken { all: std::mem::take(&mut self.all), ..ByToken::default() };
    }

    /// When a refused batch is to be sent again.
    pub fn wake_at(&self) -> Option<Duration> {
        self.refused.iter().filter_map(|key| self.all.get(key)?.wake_at()).min()
    }

    /// Whether the server owes a confirmation.
    pub fn awaits(&self) -> bool {
        !self.awaited.is_empty()
    }

    /// Whether everything is confirmed or refused.
    pub fn is_idle(&self) -> bool {
        !self.awaits() && self.unsent.iter().all(|key| self.get(*key).is_none_or(Settling::is_idle))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::conversation::Verdict;
    use crate::types::ProxyId;

    #[test]
    fn a_message_visits_no_settlement_that_waits_for_its_answer() {
        let (mut tokens, mut batch) = (ByToken::default(), 0);
        for number in 1..=1000 {
            let mut settling = Settling::default();
            settling.attach(Some(ProxyId(1)));
            settling.settle(&[number.into()], Verdict::Ack, &mut batch);
            tokens.insert(Key(number), settling);
        }
        for _connection in 0..2 {
            let mut visits = 0;
            let mut say = |_, settling: &mut Settling| {
                visits += 1;
                settling.say(Duration::ZERO, &mut batch)
            };
            let sent = std::iter::from_fn(|| tokens.say(&mut say)).count();
            assert_eq!((sent, visits), (1000, 1000));
            assert!(tokens.awaits() && !tokens.is_idle());
            tokens.disconnected();
        }
        (1..=1000).for_each(|number| tokens.remove(Key(number)));
        assert!(tokens.is_idle() && tokens.unsent.is_empty());
    }
}
