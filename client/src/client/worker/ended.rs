//! The verdict of a job that has ended, on its way to the worker's next fetch.

use std::time::Duration;

use crate::client::{LeaseGuard, Settler, Verdict};
use crate::types::Seq;

/// What is to become of a job's event. `JobError` has checked the delays.
pub enum Ending {
    Ack,
    Release,
    Retry { delay: Duration, reason: String },
    Snooze(Duration),
    GiveUp { reason: String },
    BackOff { reason: String },
}

/// Queues a job's verdict when it is dropped, so that a cancelled worker loses none.
pub struct Ended {
    pub settler: Settler,
    pub seq: Seq,
    pub ending: Ending,
    pub _lease: LeaseGuard,
}

impl Ended {
    /// Waits while the consumer has too many unconfirmed verdicts.
    pub async fn wait_for_room(&self) {
        let attachment = &self.settler.attachment;
        attachment
            .wait(|consumer| (consumer.has_room() || consumer.failed().is_some()).then_some(()))
            .await;
    }
}

impl Drop for Ended {
    fn drop(&mut self) {
        let seq = self.seq;
        let key = self.settler.attachment.key;
        let shared = &self.settler.attachment.client_guard.shared;
        let mut state = shared.lock();
        let conversation = &mut state.conversation;
        // The worker reports that its consumer has ended.
        if conversation.consumer(key).is_none_or(|consumer| consumer.failed().is_some()) {
            return;
        }
        match &self.ending {
            Ending::Ack => conversation.settle(key, &[seq], Verdict::Ack),
            Ending::Release => conversation.release_pulled(key, &[seq]),
            Ending::Retry { delay, reason } => {
                let delay_ms = (delay.as_millis() as u64).max(1);
                conversation.settle(key, &[seq], Verdict::Nack { delay_ms });
                conversation.add_reason(key, seq, reason);
            }
            Ending::Snooze(delay) => conversation.snooze(key, seq, delay.as_millis() as u64),
            Ending::GiveUp { reason } => {
                conversation.settle(key, &[seq], Verdict::Terminate { reason: reason.clone() });
            }
            Ending::BackOff { reason } => {
                conversation.back_off(key, seq);
                conversation.add_reason(key, seq, reason);
            }
        }
        drop(state);
        shared.wake.notify_one();
    }
}
