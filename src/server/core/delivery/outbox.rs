//! The outgoing queue of one session. A single queue keeps messages and deliveries in order.
//!
//! Deliveries are queued without payloads and are bounded by the consumers' credit; consecutive
//! ones for the same consumer are merged. Messages are bounded by count: beyond `MESSAGES_MAX` the
//! queue overflows and the session ends. A well-behaved client never gets there, because the
//! session stops reading while [`Outbox::is_crowded`].

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::core::dispatch::Delivery;
use crate::core::machine::{TransactionRefused, TransactionResult};
use crate::types::{ChannelId, ProxyId, Tenure, limits};
use crate::wire::{ServerMessage, Transacted};

/// Allows for one answer per lane from a log entry, and one message per consumer from a round.
const MESSAGES_MAX: usize =
    limits::SESSION_FRAMES_MAX + limits::LANES_PER_SESSION_MAX + limits::CONSUMERS_PER_SESSION_MAX;

/// Deliveries of one consumer, payloads not loaded.
#[derive(Debug, Clone, PartialEq)]
pub struct Heads {
    /// The client's handle of the consumer.
    pub consumer: u32,
    pub tenure: Tenure,
    /// `None`: a plain subscriber.
    pub proxy: Option<ProxyId>,
    pub channel: ChannelId,
    /// The channel holds dead letters.
    pub dead_letters: bool,
    pub events: Vec<Delivery>,
    /// The most events to deliver in one batch.
    pub batch_max: usize,
}

/// One item of the queue.
#[derive(Debug, Clone, PartialEq)]
pub enum Outgoing {
    Message(ServerMessage),
    Deliver(Heads),
}

/// A handle on the queue; clones are the same queue.
#[derive(Debug, Clone, Default)]
pub struct Outbox(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    queue: Mutex<Queue>,
    filled: Notify,
    emptied: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    items: VecDeque<Outgoing>,
    messages: usize,
    /// Settlements passed to delivery and not confirmed yet.
    unconfirmed: usize,
    /// Consumers that the server closed, as opposed to the client.
    closed: Vec<u32>,
    overflowed: bool,
    finished: bool,
}

impl Outbox {
    /// Notes that the server has closed a consumer with a message that was not queued here.
    pub(crate) fn note_closed(&self, consumer: u32) {
        self.lock().closed.push(consumer);
    }

    /// Queues a message.
    pub fn send(&self, message: impl Into<ServerMessage>) {
        let message = message.into();
        let mut queue = self.lock();
        match &message {
            ServerMessage::SettleConfirmed(_) | ServerMessage::Transacted(_) => {
                queue.unconfirmed = queue.unconfirmed.saturating_sub(1);
            }
            ServerMessage::Closed(closed) if closed.reason.is_some() => {
                queue.closed.push(closed.consumer);
            }
            _ => {}
        }
        let mut counts = true;
        if let ServerMessage::Gap(gap) = &message {
            match queue.items.back_mut() {
                // Merge: the events between the two gaps are filtered out for this consumer.
                Some(Outgoing::Message(ServerMessage::Gap(last)))
                    if last.consumer == gap.consumer =>
                {
                    last.missed.last = gap.missed.last;
                    return;
                }
                // A gap after a delivery or backlog message is bounded by those, so it does not
                // count.
                Some(Outgoing::Deliver(_) | Outgoing::Message(ServerMessage::Backlog(_))) => {
                    counts = false;
                }
                _ => {}
            }
        }
        if let ServerMessage::Backlog(now) = &message
            && let Some(Outgoing::Message(ServerMessage::Backlog(last))) = queue.items.back_mut()
            && last.consumer == now.consumer
        {
            *last = *now;
            return;
        }
        // Nor does a backlog message after a delivery or a gap.
        if let ServerMessage::Backlog(_) = &message
            && let Some(Outgoing::Deliver(_) | Outgoing::Message(ServerMessage::Gap(_))) =
                queue.items.back()
        {
            counts = false;
        }
        if counts && queue.messages >= MESSAGES_MAX {
            queue.overflowed = true;
        } else {
            queue.messages += usize::from(counts);
            queue.items.push_back(Outgoing::Message(message));
        }
        drop(queue);
        self.0.filled.notify_one();
    }

    /// Queues deliveries, joined with those just before them if they go to the same consumer.
    pub fn deliver(&self, heads: Heads) {
        let mut queue = self.lock();
        match queue.items.back_mut() {
            Some(Outgoing::Deliver(last))
                if (last.consumer, last.tenure, last.proxy)
                    == (heads.consumer, heads.tenure, heads.proxy)
                    && last.events.len() + heads.events.len() <= heads.batch_max =>
            {
                last.events.extend(heads.events);
            }
            _ => queue.items.push_back(Outgoing::Deliver(heads)),
        }
        drop(queue);
        self.0.filled.notify_one();
    }

    /// Queues the answer to a transaction, which counts as a confirmation.
    pub(crate) fn answer_transaction(&self, request: u64, result: TransactionResult) {
        let mut answer = Transacted::default();
        answer.request = request;
        match result {
            Ok(committed) => {
                answer.accepted = committed.accepted;
                answer.repeated = committed.repeated;
            }
            Err(TransactionRefused { at, rejection }) => {
                answer.refused = Some(match at {
                    Some(item) => rejection.about_item(item),
                    None => rejection,
                });
                answer.at = at;
            }
        }
        self.send(answer);
    }

    /// Counts a settlement whose confirmation will pass through this queue.
    pub fn expect_confirmation(&self) {
        self.lock().unconfirmed += 1;
    }

    /// Nothing will be queued any more.
    pub fn finish(&self) {
        self.lock().finished = true;
        self.0.filled.notify_one();
    }

    /// Waits for items and takes them all, in order. Empty once the queue is finished. Cancel-safe.
    pub async fn take(&self) -> VecDeque<Outgoing> {
        loop {
            let items = self.take_now();
            if !items.is_empty() || self.lock().finished {
                return items;
            }
            self.0.filled.notified().await;
        }
    }

    /// Takes all queued items, in order, without waiting.
    pub fn take_now(&self) -> VecDeque<Outgoing> {
        let mut queue = self.lock();
        queue.messages = 0;
        let items = std::mem::take(&mut queue.items);
        drop(queue);
        if !items.is_empty() {
            self.0.emptied.notify_one();
        }
        items
    }

    /// Takes the consumers that the server has closed since the last call.
    pub fn take_closed(&self) -> Vec<u32> {
        std::mem::take(&mut self.lock().closed)
    }

    /// Whether a message was lost because the client does not read.
    pub fn overflowed(&self) -> bool {
        self.lock().overflowed
    }

    /// Whether so many messages are queued or expected that the session should stop reading.
    pub fn is_crowded(&self) -> bool {
        let queue = self.lock();
        queue.messages + queue.unconfirmed >= limits::SESSION_FRAMES_MAX / 2
    }

    /// Waits until the writer has taken the queued items.
    pub async fn emptied(&self) {
        self.0.emptied.notified().await;
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        // Plain pushes and takes: a panicking holder leaves nothing half done.
        self.0.queue.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Code, PayloadKey, Rejection, SeqRange, Timestamp};
    use crate::wire::{Closed, Gap, Pong, SettleConfirmed};

    fn heads(consumer: u32, seqs: &[u64]) -> Heads {
        let event = |&seq: &u64| Delivery {
            seq,
            key: PayloadKey { index: seq, position: 0 },
            size: 10,
            delivery: 1,
            maybe_redelivered: false,
            again: false,
            accepted: Timestamp(0),
            fencing: 0,
        };
        Heads {
            consumer,
            tenure: Tenure(1),
            proxy: None,
            channel: ChannelId(1),
            dead_letters: false,
            events: seqs.iter().map(event).collect(),
            batch_max: 3,
        }
    }

    #[test]
    fn deliveries_join_but_keep_their_order() {
        let outbox = Outbox::default();
        outbox.deliver(heads(1, &[0]));
        outbox.deliver(heads(1, &[1, 2, 3]));
        outbox.deliver(heads(2, &[3]));
        outbox.deliver(heads(1, &[4]));
        outbox.deliver(heads(1, &[5]));
        let gap = Gap { consumer: 1, missed: SeqRange::one(6) };
        outbox.send(gap);
        outbox.deliver(heads(1, &[7]));
        let expected = [
            // More would not be a batch.
            Outgoing::Deliver(heads(1, &[0])),
            Outgoing::Deliver(heads(1, &[1, 2, 3])),
            Outgoing::Deliver(heads(2, &[3])),
            Outgoing::Deliver(heads(1, &[4, 5])),
            Outgoing::Message(gap.into()),
            Outgoing::Deliver(heads(1, &[7])),
        ];
        assert_eq!(outbox.take_now(), expected);
        assert!(outbox.take_now().is_empty());
    }

    #[test]
    fn messages_are_bounded_and_crowding_comes_first() {
        let outbox = Outbox::default();
        for n in 0..MESSAGES_MAX as u64 {
            assert_eq!(outbox.is_crowded(), n as usize >= limits::SESSION_FRAMES_MAX / 2);
            outbox.send(Pong { nonce: n });
        }
        assert!(!outbox.overflowed());
        outbox.send(Pong { nonce: 0 });
        assert!(outbox.overflowed());
        assert_eq!(outbox.take_now().len(), MESSAGES_MAX);
        assert!(!outbox.is_crowded());
    }

    /// A consumer that wants what is left of old events may get one word for each.
    #[test]
    fn gaps_between_deliveries_take_no_room() {
        let outbox = Outbox::default();
        for seq in 1..=2 * MESSAGES_MAX as u64 {
            outbox.deliver(heads(1, &[2 * seq]));
            outbox.send(Gap { consumer: 1, missed: SeqRange::one(2 * seq + 1) });
        }
        assert!(!outbox.overflowed() && !outbox.is_crowded());
        let waiting = outbox.take_now().len();
        assert_eq!(waiting, 4 * MESSAGES_MAX);
        for seq in 1..=2 * MESSAGES_MAX as u64 {
            outbox.send(Gap { consumer: 1, missed: SeqRange::one(2 * seq) });
        }
        let all = SeqRange { first: 2, last: 4 * MESSAGES_MAX as u64 };
        let gap = ServerMessage::from(Gap { consumer: 1, missed: all });
        assert_eq!(outbox.take_now(), [Outgoing::Message(gap)]);
        assert!(!outbox.overflowed());
    }

    /// Events that were gone when their start time came leave a gap each.
    #[test]
    fn gaps_that_stand_for_themselves_take_no_room() {
        let outbox = Outbox::default();
        let backlog = |settled_below| crate::wire::Backlog {
            consumer: 1,
            settled_below,
            pending: 0,
            now: crate::types::Timestamp(0),
            ack_wait_ms: 0,
            spared_bytes: 0,
        };
        for seq in 1..=2 * MESSAGES_MAX as u64 {
            outbox.send(backlog(9));
            outbox.send(Gap { consumer: 1, missed: SeqRange::one(2 * seq) });
            outbox.send(backlog(9));
        }
        assert!(!outbox.overflowed() && !outbox.is_crowded());
        assert_eq!(outbox.take_now().len(), 4 * MESSAGES_MAX + 1);
        for seq in 1..=2 * MESSAGES_MAX as u64 {
            outbox.deliver(heads(1, &[2 * seq]));
            outbox.send(backlog(9));
            outbox.send(Gap { consumer: 1, missed: SeqRange::one(2 * seq + 1) });
            outbox.send(backlog(9));
        }
        assert!(!outbox.overflowed() && !outbox.is_crowded(), "between deliveries");
    }

    #[test]
    fn expected_confirmations_crowd_until_they_are_written() {
        let outbox = Outbox::default();
        let confirmed = SettleConfirmed {
            batch: 1,
            proxy: ProxyId(1),
            settled: 1,
            already: Vec::new(),
            refused: None,
        };
        (0..limits::SESSION_FRAMES_MAX / 2).for_each(|_| outbox.expect_confirmation());
        assert!(outbox.is_crowded());
        outbox.send(confirmed);
        assert!(outbox.is_crowded(), "one less expected, one more to write");
        outbox.take_now();
        assert!(!outbox.is_crowded());
    }

    #[test]
    fn only_unasked_closings_are_reported() {
        let outbox = Outbox::default();
        outbox.send(Closed { consumer: 1, reason: None });
        outbox
            .send(Closed { consumer: 2, reason: Some(Rejection::new(Code::UnknownProxy, "gone")) });
        assert_eq!(outbox.take_closed(), [2]);
        assert!(outbox.take_closed().is_empty());
    }
}
