//! The driver's part in a transaction. The dispatcher hears of it only after the commit, because a
//! refused transaction must keep its leases.

use super::Driver;
use crate::core::delivery::request::SessionId;
use crate::core::machine::{Reply, Transact, TransactionRefused, TransactionResult};
use crate::types::{
    ChannelId, Code, LaneId, ProxyId, Rejection, Seq, SeqRanges, Timestamp, TransactionItem,
};

impl Driver {
    /// Checks that the session may acknowledge these deliveries, and labels the events.
    pub(in crate::core::delivery) fn begin_transaction(
        &mut self,
        session: SessionId,
        transact: &mut Transact,
    ) -> Result<(), TransactionRefused> {
        for (i, &(proxy, seq, _)) in transact.acks.iter().enumerate() {
            self.check_own_delivery(session, proxy, seq)
                .map_err(|why| TransactionRefused::of_ack(i, why))?;
        }
        for publish in &mut transact.publishes {
            // No real lane has this id, so lane and sequence still identify an event.
            publish.lane = LaneId { index: self.tenure.0, position: u32::MAX };
            publish.first_sequence = self.token();
        }
        Ok(())
    }

    /// Handles the outcome of a transaction with these acknowledgements, and an event for each of `channels`.
    pub(in crate::core::delivery) fn end_transaction(
        &mut self,
        acks: &[(ProxyId, Seq, u64)],
        channels: &[ChannelId],
        outcome: Result<Reply, Rejection>,
        now: Timestamp,
    ) -> TransactionResult {
        let committed = match outcome? {
            Reply::Transacted(Ok(committed)) => committed,
            Reply::Transacted(Err(refused)) => {
                if refused.rejection.code == Code::ChannelFull
                    && let Some(TransactionItem::Publish(i)) = refused.at
                    && let Some(channel) = channels.get(i as usize)
                {
                    for (proxy, seq, _) in acks {
                        self.dispatcher.note_full_output(*proxy, *seq, *channel, now);
                    }
                }
                return Err(refused);
            }
            Reply::Rejected(rejection) => return Err(rejection.into()),
            other => {
                let message = format!("the transaction had an unexpected reply: {other:?}");
                return Err(Rejection::new(Code::BadRequest, message).into());
            }
        };
        if !committed.repeated {
            for acks in acks.chunk_by(|a, b| a.0 == b.0) {
                let mut events = SeqRanges::new();
                acks.iter().for_each(|(_, seq, _)| events.insert(*seq));
                self.dispatcher.transacted(acks[0].0, &events, now);
            }
        }
        Ok(committed)
    }
}
