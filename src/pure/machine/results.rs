//! Results of newer commands, carried in the variants of [`Reply`], which is released and cannot grow.
//! Replies are neither stored nor sent, so only this file knows these forms.

use super::{
    PublishRun, Published, Reply, Settled, TransactionCommitted, TransactionRefused,
    TransactionResult,
};
use crate::types::{
    Code, Outcome, Placement, Rejection, Seq, SeqRange, Timestamp, TransactionItem,
};

/// Marks a position as that of an acknowledgement.
const ACK: u64 = 1 << 32;

/// The result of cancelling a subject.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Cancellation {
    pub cancelled: Option<Seq>,
    /// The event that is no longer kept as the subject's last.
    pub forgotten: Option<Seq>,
    /// If this time came before the command was applied, the cancelled event may have been delivered.
    pub deliverable_from: Timestamp,
}

impl Reply {
    /// A run for each event; a repeat also has `refused`. A refusal has the item at fault in `expected`.
    pub(super) fn of_transaction(result: TransactionResult) -> Reply {
        match result {
            Ok(TransactionCommitted { accepted, repeated }) => {
                let runs = (0..).zip(accepted).map(|(first_sequence, placed)| PublishRun {
                    first_sequence,
                    count: 1,
                    first_seq: placed.seq,
                    duplicate: placed.duplicate,
                });
                let refused = repeated.then(|| Rejection::new(Code::AlreadySettled, "a repeat"));
                Reply::Published(Published { runs: runs.collect(), refused })
            }
            Err(TransactionRefused { at, rejection }) => {
                let expected = match at {
                    Some(TransactionItem::Ack(position)) => Some(ACK + u64::from(position)),
                    Some(TransactionItem::Publish(position)) => Some(position.into()),
                    _ => None,
                };
                Reply::Rejected(Rejection { expected, ..rejection })
            }
        }
    }

    /// The inverse of [`Reply::of_transaction`].
    pub(crate) fn into_transaction(self) -> TransactionResult {
        match self {
            Reply::Published(Published { runs, refused }) => Ok(TransactionCommitted {
                accepted: runs
                    .iter()
                    .map(|run| Placement::new(run.first_seq, run.duplicate))
                    .collect(),
                repeated: refused.is_some(),
            }),
            Reply::Rejected(mut rejection) => {
                let at =
                    rejection.expected.take().map(|position| match position.checked_sub(ACK) {
                        Some(position) => TransactionItem::Ack(position as u32),
                        None => TransactionItem::Publish(position as u32),
                    });
                Err(TransactionRefused { at, rejection })
            }
            other => {
                let message = format!("the transaction had an unexpected reply: {other:?}");
                Err(Rejection::new(Code::BadRequest, message).into())
            }
        }
    }

    /// Lists the cancelled event as skipped, and the forgotten one without an outcome. `stale` has the time.
    pub(super) fn of_cancellation(result: Cancellation) -> Reply {
        let cancelled = result.cancelled.map(|seq| (SeqRange::one(seq), Some(Outcome::Skipped)));
        let forgotten = result.forgotten.map(|seq| (SeqRange::one(seq), None));
        let already = cancelled.into_iter().chain(forgotten).collect();
        Reply::Settled(Settled { already, stale: result.deliverable_from.0, ..Settled::default() })
    }

    /// The inverse of [`Reply::of_cancellation`].
    pub(crate) fn cancellation(&self) -> Option<Cancellation> {
        let Reply::Settled(Settled { already, stale, .. }) = self else { return None };
        let find = |outcome: Option<Outcome>| {
            already.iter().find(|of| of.1 == outcome).map(|of| of.0.first)
        };
        Some(Cancellation {
            cancelled: find(Some(Outcome::Skipped)),
            forgotten: find(None),
            deliverable_from: Timestamp(*stale),
        })
    }
}
