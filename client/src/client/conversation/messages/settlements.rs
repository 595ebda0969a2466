//! Builds the messages that carry verdicts.

use std::time::Duration;

use crate::client::conversation::{Conversation, RequestPurpose, Settling};
use crate::types::{ProxyId, limits};
use crate::wire::all::features::CONSUMER_ENDS;
use crate::wire::{ClientMessage, Nack, Payload, PullNamed, SettleAndPull, SettleReported};

/// No settlement is added to a message of this size, which leaves room for the largest one.
const JOINED_BYTES_TARGET: usize = limits::MESSAGE_HEAD_BYTES_MAX / 8;

/// How long an event beyond a consumer's end is put off at a leader that knows no ends.
const BEYOND_END_SNOOZE_MS: u64 = 1000;

impl Conversation {
    /// Verdicts go first, so that settled events are not redelivered.
    pub(super) fn next_settle(&mut self, now: Duration) -> Option<ClientMessage> {
        let first = self.next_settlement(None, now)?;
        let proxy = first.settle.proxy;
        let pulls = self.joining_pulls(proxy, now);
        if pulls.is_empty() {
            return Some(first.into());
        }
        let mut bytes = encoded_bytes(&first);
        let mut settlements = vec![first];
        while settlements.len() < SettleAndPull::PARTS_MAX
            && bytes < JOINED_BYTES_TARGET
            && let Some(next) = self.next_settlement(Some(proxy), now)
        {
            bytes += encoded_bytes(&next);
            settlements.push(next);
        }
        Some(SettleAndPull::new(settlements, pulls).into())
    }

    /// The next batch of verdicts, for this proxy or for any. It counts as sent.
    fn next_settlement(&mut self, proxy: Option<ProxyId>, now: Duration) -> Option<SettleReported> {
        let knows_ends = self.welcome().is_some_and(|welcome| CONSUMER_ENDS.is_in(welcome.version));
        let mut say = |key, settling: &mut Settling| {
            if proxy.is_some() && settling.proxy() != proxy {
                return None;
            }
            let mut settle = settling.say(now, &mut self.last_batch)?;
            for nack in &mut settle.nacks {
                if !knows_ends && nack.last_taken().is_some() {
                    nack.delay_ms = Nack::snooze(BEYOND_END_SNOOZE_MS);
                }
            }
            if settling.is_idle() {
                // Touches are done with once they are sent.
                self.news.insert(key);
            }
            Some(SettleReported {
                reasons: settling.reasons_of(settle.batch),
                settle,
                lease: settling.lease,
                length_ms: settling.length_ms,
                worker: settling.worker.clone(),
                rule: settling.rule,
            })
        };
        let of_consumer = self.consumers.iter_mut().find_map(|(key, c)| say(*key, &mut c.settling));
        of_consumer.or_else(|| self.tokens.say(say))
    }

    /// The due pulls that go in one message with the verdicts for `proxy`. They count as sent.
    fn joining_pulls(&mut self, proxy: ProxyId, now: Duration) -> Vec<PullNamed> {
        let mut pulls = Vec::new();
        while pulls.len() < SettleAndPull::PARTS_MAX {
            let request = self.last_request.wrapping_add(1);
            let due = (self.consumers.iter_mut())
                .filter(|(_, consumer)| consumer.joins_verdicts && consumer.proxy() == Some(proxy))
                .find_map(|(key, consumer)| {
                    let pull = consumer.pull(request, key.0, now)?;
                    Some((*key, consumer.named(pull)))
                });
            let Some((key, pull)) = due else { break };
            self.request(RequestPurpose::Pull(key));
            pulls.push(pull);
        }
        pulls
    }
}

fn encoded_bytes(settlement: &SettleReported) -> usize {
    settlement.encode_body().iter().map(bytes::Bytes::len).sum()
}
