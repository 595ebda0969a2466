//! The reference model of transactions: each is tried on a copy of the whole model.

use std::collections::BTreeMap;

use super::{Model, refuse};
use crate::machine::{
    Transact, TransactionCommitted, TransactionRefused, TransactionResult, events,
};
use crate::types::{
    ChannelId, Code, Outcome, PayloadKey, Placement, ProxyId, Rejection, Seq, Timestamp,
};

/// The committed transactions of a user. They are so few that the machine forgets them together.
#[derive(Debug, Clone, Default)]
pub struct Answers {
    by_number: BTreeMap<u128, (u64, Vec<Placement>)>,
    last: Timestamp,
}

impl Model {
    pub(super) fn forget_transactions(&mut self) {
        self.transactions.retain(|_, answers| answers.last.plus_millis(3_600_000) > self.stamp);
    }

    pub(super) fn transact(&mut self, key: PayloadKey, transact: &Transact) -> TransactionResult {
        let id = &transact.id;
        let known = self
            .transactions
            .get(&id.user)
            .and_then(|generation| generation.by_number.get(&id.number));
        if let Some((digest, accepted)) = known {
            if *digest != id.digest {
                return Err(refuse(Code::BadRequest).into());
            }
            return Ok(TransactionCommitted { accepted: accepted.clone(), repeated: true });
        }
        let mut trial = self.clone();
        let mut acked = Vec::new();
        for (i, &(proxy, seq, fencing)) in transact.acks.iter().enumerate() {
            self.check_ack(proxy, seq, fencing)
                .map_err(|why| TransactionRefused::of_ack(i, why))?;
            let superseded = self.superseded(proxy, seq);
            let proxy = trial.proxies.get_mut(&proxy).unwrap();
            proxy.obsolete.extend(superseded);
            proxy.outcomes.insert(seq, Outcome::Acked);
            proxy.attempts.remove(&seq);
            acked.push((proxy.channel, seq));
        }
        trial.forget();
        let accepted = trial.place_all(key, transact, &acked)?;
        *self = trial;
        let answers = self.transactions.entry(id.user.clone()).or_default();
        answers.by_number.insert(id.number, (id.digest, accepted.clone()));
        answers.last = self.stamp;
        Ok(TransactionCommitted { accepted, repeated: false })
    }

    fn check_ack(&self, id: ProxyId, seq: Seq, fencing: u64) -> Result<(), Rejection> {
        let has_moved = self.proxies.values().any(|proxy| proxy.former_ids.contains(&id));
        let missing = if has_moved { Code::LeaseEnded } else { Code::UnknownProxy };
        let proxy = self.proxies.get(&id).ok_or(refuse(missing))?;
        let channel = &self.channels[&proxy.channel];
        let faults = [
            (!channel.is_ordinary(), Code::NotAllowed),
            (seq < proxy.start || seq >= channel.next_seq(), Code::LeaseEnded),
            (!proxy.waits_for(seq), Code::AlreadySettled),
            (self.is_exclusive(id) && fencing != proxy.fencing, Code::Fenced),
        ];
        faults
            .into_iter()
            .find(|(applies, _)| *applies)
            .map_or(Ok(()), |(_, code)| Err(refuse(code)))
    }

    fn place_all(
        &mut self,
        mut key: PayloadKey,
        transact: &Transact,
        acked: &[(ChannelId, Seq)],
    ) -> Result<Vec<Placement>, TransactionRefused> {
        for (i, publish) in transact.publishes.iter().enumerate() {
            self.default_supply(publish.channel)
                .map_err(|why| TransactionRefused::of_event(i, why))?;
        }
        let mut accepted = Vec::new();
        let mut stored = Vec::new();
        for (i, publish) in transact.publishes.iter().enumerate() {
            let id = publish.channel;
            let event = events(publish).next().unwrap();
            let here: Vec<Seq> = acked.iter().filter(|ack| ack.0 == id).map(|ack| ack.1).collect();
            let own = stored.iter().filter(|channel| **channel == id).count() as u64;
            let placement = self.place(key, publish, &here).map_err(|why| {
                let never_fits = why.code == Code::ChannelFull
                    && !self.exceeds_subjects(id, &event)
                    && self.queued(id).events <= own;
                TransactionRefused::of_event(
                    i,
                    if never_fits { refuse(Code::EventTooLarge) } else { why },
                )
            })?;
            if !placement.duplicate {
                stored.push(id);
            }
            accepted.push(placement);
            key.position += 1;
        }
        Ok(accepted)
    }
}
