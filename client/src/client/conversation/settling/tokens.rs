//! Acknowledging many deliveries by token in one message.

use super::{Settling, Verdict};
use crate::client::conversation::{Conversation, Key};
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
}

impl Settling {
    /// The events for which [`Conversation::ack_elsewhere`] came too late.
    pub(in crate::client) fn late(&self) -> SeqRanges {
        self.late.clone().unwrap_or_default()
    }
}
