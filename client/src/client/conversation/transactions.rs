//! Transactions, from the application's call to the cluster's answer. An unanswered one is resent under
//! its id on each new connection.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::sync::oneshot;

use super::Conversation;
use super::deadline::last_answer_wait;
use crate::client::{Committed, Transaction, TransactionError};
use crate::types::{Code, Rejection, Seq, SeqRanges};
use crate::wire::{ClientMessage, Transact, TransactIf, Transacted};

type Caller = oneshot::Sender<Result<Committed, TransactionError>>;

/// The unanswered transactions, by request id. Each has a caller that waits.
#[derive(Debug, Default)]
pub(super) struct Transactions {
    open: BTreeMap<u64, Open>,
    /// Those to send, by their earliest time.
    unsent: BTreeSet<(Duration, u64)>,
    deadlines: BTreeSet<(Duration, u64)>,
    last_request: u64,
}

#[derive(Debug)]
struct Open {
    message: Transact,
    versions: Vec<(u32, Seq)>,
    caller: Caller,
    deadline: Duration,
    /// By how much the deadline moves for a retry in flight. `None` once it has moved.
    last_answer_wait: Option<Duration>,
    waits_for_room: bool,
    not_before: Duration,
    /// The attempts that were sent and not certainly refused.
    unanswered: u32,
    refusals: u32,
    last_refusal: Option<TransactionError>,
}

impl Transactions {
    fn remove(&mut self, request: u64) -> Option<Open> {
        let open = self.open.remove(&request)?;
        self.unsent.remove(&(open.not_before, request));
        self.deadlines.remove(&(open.deadline, request));
        Some(open)
    }

    fn fail(&mut self, request: u64, error: TransactionError) {
        if let Some(open) = self.remove(request) {
            // The caller may have gone.
            let _ = open
                .caller
                .send(Err(TransactionError { is_unknown: open.unanswered > 0, ..error }));
        }
    }

    pub fn fail_all(&mut self, rejection: &Rejection) {
        while let Some(&request) = self.open.keys().next() {
            self.fail(request, rejection.clone().into());
        }
    }

    pub fn disconnected(&mut self) {
        // One that only waited for its last answer is not sent again after its deadline.
        let overdue = self.open.iter().filter(|(_, open)| open.last_answer_wait.is_none());
        let errors =
            overdue.filter_map(|(request, open)| Some((*request, open.last_refusal.clone()?)));
        for (request, error) in errors.collect::<Vec<_>>() {
            self.fail(request, error);
        }
        self.unsent = self.open.iter().map(|(request, open)| (open.not_before, *request)).collect();
    }

    /// Fails the transactions whose deadline has passed.
    pub fn tick(&mut self, now: Duration) {
        while let Some(&(_, request)) = self.deadlines.first().filter(|(due, _)| *due <= now) {
            if self.wait_for_last_answer(request) {
                continue;
            }
            let refusal = self.open.get_mut(&request).and_then(|open| open.last_refusal.take());
            let silence =
                Rejection::new(Code::NoLeader, "no leader has answered the transaction in time")
                    .hint("check the addresses, and the cluster's status");
            self.fail(request, refusal.unwrap_or_else(|| silence.into()));
        }
    }

    /// Moves the deadline once, if a retry after a refusal is in flight. Returns whether it did.
    fn wait_for_last_answer(&mut self, request: u64) -> bool {
        let Some(open) = self.open.get_mut(&request) else { return false };
        let is_retried = open.refusals > 0 && !self.unsent.contains(&(open.not_before, request));
        let Some(wait) = open.last_answer_wait.take_if(|_| is_retried) else { return false };
        self.deadlines.remove(&(open.deadline, request));
        open.deadline = open.deadline.saturating_add(wait);
        self.deadlines.insert((open.deadline, request));
        true
    }

    pub fn wake_at(&self, is_connected: bool) -> Option<Duration> {
        let retry = self.unsent.first().filter(|(at, _)| is_connected && !at.is_zero());
        self.deadlines.first().into_iter().chain(retry).map(|(at, _)| *at).min()
    }

    /// Whether the server owes an answer.
    pub fn awaits(&self) -> bool {
        self.open.len() > self.unsent.len()
    }
}

impl Conversation {
    /// Queues the message of a transaction, and returns its request id.
    pub(in crate::client) fn transact(
        &mut self,
        message: Transact,
        transaction: &Transaction,
        deadline: Duration,
        caller: Caller,
    ) -> u64 {
        let all = &mut self.transactions;
        all.last_request += 1;
        let request = all.last_request;
        let id =
            transaction.id.unwrap_or((u128::from(self.opener.client) << 64) | u128::from(request));
        let open = Open {
            message: Transact { request, id, ..message },
            versions: transaction.versions.clone(),
            caller,
            deadline,
            last_answer_wait: Some(last_answer_wait(transaction.time_limit())),
            waits_for_room: transaction.waits_for_room,
            not_before: Duration::ZERO,
            unanswered: 0,
            refusals: 0,
            last_refusal: None,
        };
        all.open.insert(request, open);
        all.unsent.insert((Duration::ZERO, request));
        all.deadlines.insert((deadline, request));
        if let Some(rejection) = self.link.ended() {
            all.fail_all(rejection);
        }
        request
    }

    pub(in crate::client) fn abandon_transaction(&mut self, request: u64) {
        self.transactions.remove(request);
    }

    pub(super) fn next_transaction(&mut self, now: Duration) -> Option<ClientMessage> {
        let all = &mut self.transactions;
        let &(_, request) = all.unsent.first().filter(|(at, _)| *at <= now)?;
        all.unsent.pop_first();
        let open = all.open.get_mut(&request)?;
        open.unanswered += 1;
        let message = open.message.clone();
        if open.versions.is_empty() {
            return Some(message.into());
        }
        Some(TransactIf::new(message, open.versions.clone()).into())
    }

    pub(super) fn transacted(&mut self, answer: Transacted, now: Duration) {
        let Transacted { request, accepted, repeated, refused, at } = answer;
        if let Some(rejection) = refused {
            self.leave_if_unavailable(Some(rejection.code));
            let conflict = rejection.expected.filter(|_| rejection.code == Code::OutOfSequence);
            return self.transaction_refused(
                request,
                TransactionError { at, conflict, ..rejection.into() },
                now,
            );
        }
        let Some(open) = self.transactions.remove(request) else { return };
        for &(proxy, seq, _) in &open.message.acks {
            for consumer in
                self.consumers.values_mut().filter(|consumer| consumer.proxy() == Some(proxy))
            {
                consumer.settling.forget_held(&SeqRanges::from_iter([seq]));
                consumer.rouse();
            }
        }
        let _ = open.caller.send(Ok(Committed { accepted, repeated }));
    }

    fn transaction_refused(&mut self, request: u64, error: TransactionError, now: Duration) {
        let all = &mut self.transactions;
        let Some(open) = all.open.get_mut(&request) else { return };
        let code = error.rejection.code;
        match code {
            Code::TenureLost => {}
            // The id is not known, and an earlier attempt that is still under way will be refused too.
            Code::AlreadySettled | Code::Fenced | Code::LeaseEnded | Code::UnknownProxy => {
                open.unanswered = 0
            }
            Code::OutOfSequence => {
                open.unanswered = 0;
                return all.fail(request, error);
            }
            _ => open.unanswered = open.unanswered.saturating_sub(1),
        }
        let needs_leader = matches!(
            code,
            Code::NoLeader | Code::TenureLost | Code::ShuttingDown | Code::Quarantined
        );
        let is_overdue = open.last_answer_wait.is_none();
        if is_overdue || !(needs_leader || (open.waits_for_room && code.retryable())) {
            return all.fail(request, error);
        }
        all.unsent.remove(&(open.not_before, request));
        open.not_before = now + self.link.pause(open.refusals);
        open.refusals = open.refusals.saturating_add(1);
        open.last_refusal = Some(error);
        all.unsent.insert((open.not_before, request));
    }
}
