//! Settlements by token beyond a single plain verdict: many acks in one message, and verdicts with details.

use super::{Settling, Verdict};
use crate::client::DeliveryToken;
use crate::client::conversation::{Conversation, Key};
use crate::client::settle_tokens::Details;
use crate::types::{ProxyId, Seq, SeqRanges};

impl Conversation {
    /// Acknowledges deliveries that share a proxy and a fencing token. An ack needs no lease, because
    /// it counts whoever has the event now.
    pub(in crate::client) fn ack_elsewhere(
        &mut self,
        (proxy, fencing): (ProxyId, u64),
        seqs: &[Seq],
    ) -> Key {
        let key = self.key();
        let mut settling = Settling { late: Some(SeqRanges::new()), ..Settling::default() };
        settling.attach(Some(proxy));
        for seq in seqs {
            settling.delivered(*seq, fencing);
        }
        settling.settle(seqs, Verdict::Ack, &mut self.last_batch);
        self.tokens.insert(key, settling);
        key
    }

    /// Gives a nack with a special `delay_ms` to the delivery that a token names.
    pub(in crate::client) fn special_nack_elsewhere(
        &mut self,
        token: DeliveryToken,
        delay_ms: u64,
        reason: &str,
    ) -> Key {
        let key = self.key();
        let mut settling = Settling { lease: token.lease, ..Settling::default() };
        settling.attach(Some(token.proxy));
        settling.delivered(token.seq, token.fencing);
        settling.special_nack(token.seq, delay_ms, &mut self.last_batch);
        settling.add_reason(token.seq, reason);
        self.tokens.insert(key, settling);
        key
    }

    /// Like [`Conversation::settle_elsewhere`], with details.
    pub(in crate::client) fn settle_with_details(
        &mut self,
        token: DeliveryToken,
        verdict: Verdict,
        details: Details<'_>,
    ) -> Key {
        let key = self.settle_elsewhere(token, verdict);
        if let Some(settling) = self.tokens.get_mut(key) {
            settling.length_ms = details.length_ms;
            settling.rule = details.rule;
            settling.worker = details.worker.map(str::to_owned);
            settling.add_reason(token.seq, details.reason);
        }
        key
    }
}

impl Settling {
    /// The events for which [`Conversation::ack_elsewhere`] came too late.
    pub(in crate::client) fn late(&self) -> SeqRanges {
        self.late.clone().unwrap_or_default()
    }
}
