//! Settling many deliveries by their tokens, with a result for each.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::conversation::{Conversation, Key, Settlements, Verdict};
use super::shared::Shared;
use super::{Client, DeliveryToken, LeaseTerms};
use crate::types::{Code, Lease, ProxyId, Rejection, Seq, SeqRanges, Tenure, limits};
use crate::wire::{LeaseRule, Nack};

/// Verdicts with a message of their own that one call has under way at a time.
const SINGLES_MAX: usize = 256;
/// Makes a settlement one by token, where it does not matter which delivery it names.
const ANY_LEASE: Option<Lease> = Some(Lease { tenure: Tenure(0), delivery: 0 });

/// What a verdict by token may say besides.
#[derive(Clone, Copy, Default)]
pub(super) struct Details<'a> {
    /// The length that a touch gives the lease.
    pub length_ms: Option<u64>,
    /// The worker that a touch is for.
    pub worker: Option<&'a str>,
    /// The reason of a nack.
    pub reason: &'a str,
    pub rule: LeaseRule,
}

impl Client {
    /// Gives one verdict on many deliveries, waits for the commit, and returns a result for each token,
    /// in order. The rules are those of [`Client::settle_token`], but the verdicts share commits.
    ///
    /// A result is `Ok` only if the verdict took effect. An ack or termination of a settled event is
    /// `already_settled`, which may also happen when a failover makes the client send it again.
    pub async fn settle_tokens(
        &self,
        tokens: &[DeliveryToken],
        verdict: Verdict,
    ) -> Vec<Result<(), Rejection>> {
        if verdict != Verdict::Ack {
            return self.settle_singly(tokens, &verdict, Details::default()).await;
        }
        let mut groups = BTreeMap::<(ProxyId, u64), Vec<Seq>>::new();
        for token in tokens {
            groups.entry((token.proxy, token.fencing)).or_default().push(token.seq);
        }
        let mut refused = BTreeMap::new();
        for (group, mut seqs) in groups {
            seqs.sort_unstable();
            seqs.dedup();
            for seqs in seqs.chunks(limits::FRAME_EVENTS_MAX) {
                let refusals = self.ack_together(group, seqs).await;
                refused.extend(refusals.into_iter().map(|(seq, why)| ((group, seq), why)));
            }
        }
        let refusal = |t: &DeliveryToken| refused.get(&((t.proxy, t.fencing), t.seq)).cloned();
        tokens.iter().map(|token| refusal(token).map_or(Ok(()), Err)).collect()
    }

    /// Like [`Client::settle_tokens`] with a nack, and a reason as in
    /// [`Settler::fail`](super::Settler::fail).
    pub async fn fail_tokens(
        &self,
        tokens: &[DeliveryToken],
        delay: Duration,
        reason: &str,
    ) -> Vec<Result<(), Rejection>> {
        let verdict = Verdict::Nack { delay_ms: delay.as_millis().try_into().unwrap_or(u64::MAX) };
        self.settle_singly(tokens, &verdict, Details { reason, ..Details::default() }).await
    }

    /// For adapters: renews the leases of a worker that is not this client. The tokens have leases.
    #[doc(hidden)]
    pub async fn touch_tokens_for(
        &self,
        worker: &str,
        tokens: &[DeliveryToken],
        length: Option<Duration>,
    ) -> Vec<Result<(), Rejection>> {
        let length_ms = length.and_then(|length| LeaseTerms::default().length(length).length_ms);
        let details = Details { length_ms, worker: Some(worker), ..Details::default() };
        self.settle_singly(tokens, &Verdict::Touch, details).await
    }

    /// For adapters: sets the length of a worker's lease under `rule`.
    #[doc(hidden)]
    pub async fn touch_under(
        &self,
        rule: LeaseRule,
        worker: &str,
        token: DeliveryToken,
        length: Duration,
    ) -> Result<(), Rejection> {
        let length_ms = LeaseTerms::default().length(length).length_ms;
        let details = Details { length_ms, worker: Some(worker), rule, ..Details::default() };
        self.settle_singly(&[token], &Verdict::Touch, details).await.into_iter().collect()
    }

    /// For adapters: an ack under [`LeaseRule::Strict`].
    #[doc(hidden)]
    pub async fn ack_strictly(&self, token: DeliveryToken) -> Result<(), Rejection> {
        let details = Details { rule: LeaseRule::Strict, ..Details::default() };
        self.settle_singly(&[token], &Verdict::Ack, details).await.into_iter().collect()
    }

    /// Lets the leases of these deliveries end after `length` from now, which may be sooner than
    /// before. Waits for the commit, and returns a result for each token, in order. A length of 0 ends
    /// a lease at once, as a failed attempt.
    ///
    /// The errors are those of [`Client::settle_token`], and `bad_request` for more than
    /// [`limits::LEASE_MS_MAX`].
    pub async fn touch_tokens(
        &self,
        tokens: &[DeliveryToken],
        length: Duration,
    ) -> Vec<Result<(), Rejection>> {
        let length_ms = match LeaseTerms::default().length(length).check() {
            Ok(terms) => terms.length_ms,
            Err(why) => return vec![Err(why); tokens.len()],
        };
        let named: Vec<_> = tokens.iter().copied().filter(|t| t.lease.is_some()).collect();
        let details = Details { length_ms, ..Details::default() };
        let mut results = self.settle_singly(&named, &Verdict::Touch, details).await.into_iter();
        let unnamed = || Err(Rejection::new(Code::BadRequest, "the token names no delivery"));
        tokens
            .iter()
            .map(|t| t.lease.and_then(|_| results.next()).unwrap_or_else(unnamed))
            .collect()
    }

    /// Gives deliveries back unprocessed: they go out again at once, and no failed attempt is counted.
    /// Waits for the commit, and returns a result for each token, in order.
    ///
    /// The errors are those of [`Client::settle_token`].
    pub async fn release_tokens(&self, tokens: &[DeliveryToken]) -> Vec<Result<(), Rejection>> {
        self.special_nacks(tokens, Nack::RELEASE, "").await
    }

    /// Like [`Client::settle_tokens`], with the verdict of [`Settler::snooze`](super::Settler::snooze).
    pub async fn snooze_tokens(
        &self,
        tokens: &[DeliveryToken],
        delay: Duration,
    ) -> Vec<Result<(), Rejection>> {
        match Nack::checked_ms(delay) {
            Ok(delay_ms) => self.special_nacks(tokens, Nack::snooze(delay_ms), "").await,
            Err(why) => vec![Err(why); tokens.len()],
        }
    }

    /// For adapters: the verdict of [`Settler::back_off`](super::Settler::back_off), by token.
    #[doc(hidden)]
    pub async fn back_off_tokens(
        &self,
        tokens: &[DeliveryToken],
        reason: &str,
    ) -> Vec<Result<(), Rejection>> {
        self.special_nacks(tokens, Nack::BACK_OFF, reason).await
    }

    async fn special_nacks(
        &self,
        tokens: &[DeliveryToken],
        delay_ms: u64,
        reason: &str,
    ) -> Vec<Result<(), Rejection>> {
        let shared = &self.client_guard.shared;
        let queue = |token: &DeliveryToken| {
            Queued::new(shared, |c| c.special_nack_elsewhere(*token, delay_ms, reason))
        };
        let mut results = Vec::with_capacity(tokens.len());
        for tokens in tokens.chunks(SINGLES_MAX) {
            let queued: Vec<Queued> = tokens.iter().map(queue).collect();
            for queued in queued {
                results.push(queued.confirmed().await.map(drop));
            }
        }
        results
    }

    /// The refusal for the tokens of `proxy`, if a seek has ended them. Changes nothing.
    #[doc(hidden)]
    pub async fn ended_by_seek(&self, proxy: ProxyId) -> Option<Rejection> {
        // No event has the sequence 0, so a proxy that exists answers with another code.
        let token = DeliveryToken { proxy, seq: 0, lease: ANY_LEASE, fencing: 0 };
        let refusal = self.settle_token(token, Verdict::Touch).await.err();
        refusal.filter(|refusal| refusal.code == Code::LeaseEnded)
    }

    /// Acknowledges distinct events in one message. Returns those for which that had no effect.
    async fn ack_together(&self, group: (ProxyId, u64), seqs: &[Seq]) -> Vec<(Seq, Rejection)> {
        let queued = Queued::new(&self.client_guard.shared, |c| c.ack_elsewhere(group, seqs));
        let (totals, late) = match queued.confirmed().await {
            Ok((totals, _)) if totals.settled == seqs.len() as u64 => return Vec::new(),
            Ok(confirmed) => confirmed,
            Err(mut why) => {
                if why.code == Code::UnknownProxy {
                    why = self.ended_by_seek(group.0).await.unwrap_or(why);
                }
                return seqs.iter().map(|seq| (*seq, why.clone())).collect();
            }
        };
        // The answer does not tell another user's events from settled ones, and only counts the events
        // that the proxy was never offered. A second ack of each doubtful event finds the reason.
        let is_complete = totals.settled + totals.already == seqs.len() as u64;
        let (proxy, fencing) = group;
        // Any lease will do for an ack. With one, the leader refuses another user's event.
        let lease = ANY_LEASE;
        let doubtful = seqs.iter().filter(|seq| !is_complete || late.contains(**seq));
        let doubtful: Vec<_> =
            doubtful.map(|&seq| DeliveryToken { proxy, seq, lease, fencing }).collect();
        let results = self.settle_singly(&doubtful, &Verdict::Ack, Details::default()).await;
        let refusals = doubtful.iter().zip(results).filter_map(|(t, r)| Some((t.seq, r.err()?)));
        refusals
            .filter(|(seq, why)| why.code != Code::AlreadySettled || late.contains(*seq))
            .collect()
    }

    /// Sends a message for each token without waiting for the one before, so that the leader checks
    /// each lease.
    async fn settle_singly(
        &self,
        tokens: &[DeliveryToken],
        verdict: &Verdict,
        details: Details<'_>,
    ) -> Vec<Result<(), Rejection>> {
        if let Err(why) = verdict.check() {
            return vec![Err(why); tokens.len()];
        }
        let shared = &self.client_guard.shared;
        let queue = |token: &DeliveryToken| {
            Queued::new(shared, |c| c.settle_with_details(*token, verdict.clone(), details))
        };
        let mut results = Vec::with_capacity(tokens.len());
        for tokens in tokens.chunks(SINGLES_MAX) {
            let queued: Vec<Queued> = tokens.iter().map(queue).collect();
            for (token, queued) in tokens.iter().zip(queued) {
                let confirmed = queued.confirmed().await;
                results.push(confirmed.and_then(|(totals, _)| effect(token.seq, verdict, &totals)));
            }
        }
        results
    }
}

/// Whether a confirmed verdict on the event `seq` took effect.
fn effect(seq: Seq, verdict: &Verdict, totals: &Settlements) -> Result<(), Rejection> {
    if totals.settled > 0 || matches!(verdict, Verdict::Nack { .. } | Verdict::Touch) {
        return Ok(());
    }
    Err(match totals.last_already {
        Some((_, outcome)) => {
            let outcome = outcome.map(|outcome| format!(", as {outcome}")).unwrap_or_default();
            Rejection::new(Code::AlreadySettled, format!("event {seq} was settled before{outcome}"))
                .hint("nothing is left to do")
        }
        None => Rejection::new(Code::LeaseEnded, format!("the proxy does not have event {seq}"))
            .hint("the token is wrong, or the event was best-effort and is lost"),
    })
}

/// A settlement in the conversation. It is removed on drop, even if it is not confirmed.
pub(super) struct Queued<'a> {
    shared: &'a Shared,
    key: Key,
    notify: Arc<Notify>,
}

impl<'a> Queued<'a> {
    pub fn new(shared: &'a Shared, queue: impl FnOnce(&mut Conversation) -> Key) -> Queued<'a> {
        let mut state = shared.lock();
        let key = queue(&mut state.conversation);
        shared.wake.notify_one();
        Queued { shared, key, notify: state.register(key) }
    }

    pub async fn confirmed(self) -> Result<(Settlements, SeqRanges), Rejection> {
        let confirmed = self.shared.wait(&self.notify, |state| {
            let ended = state.conversation.ended().cloned();
            let settling = state.conversation.settled_elsewhere(self.key)?;
            let done = settling.is_idle();
            let done = done.then(|| (settling.totals().clone(), settling.late()));
            done.map(Ok).or(ended.map(Err))
        });
        let (mut totals, late) = confirmed.await?;
        totals.last_refusal.take().map_or(Ok((totals, late)), Err)
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        state.conversation.leave_settlement(self.key);
        state.forget(self.key);
    }
}
