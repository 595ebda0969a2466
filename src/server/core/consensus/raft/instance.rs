//! The openraft instance, and how entries are handed to it.

use std::time::Duration;

use bytes::Bytes;
use openraft::errors::{ClientWriteError, ForwardReason};
use openraft::raft::ClientWriteResult;

use super::config::{Proposal, RaftRuntime, Types};
use super::responder::Callback;
use super::state_machine::StateMachine;
use crate::core::consensus::election::timeouts::Timeouts;
use crate::core::consensus::propose::proposer::{EntryOutcome, EntryWriter};

pub(crate) type Raft<E> = openraft::Raft<Types<E>, StateMachine<E>>;

/// Writes entries through openraft.
pub(crate) struct RaftWriter<E: RaftRuntime>(pub Raft<E>, pub Timeouts);

impl<E: RaftRuntime> EntryWriter for RaftWriter<E> {
    async fn write(&self, entry: Bytes, answer: impl FnOnce(EntryOutcome) + Send + 'static) {
        let callback = Callback::new(move |result| answer(outcome::<E>(result)));
        // On failure openraft drops the callback, which reports an unknown outcome.
        let _ = self.0.client_write_ff(Proposal(entry), Some(callback)).await;
    }

    fn applied(&self, took: Duration) {
        self.1.latencies().commits.observe(took);
    }

    fn round_trip(&self) -> Duration {
        self.1.current().round_trip
    }
}

fn outcome<E: RaftRuntime>(result: Option<ClientWriteResult<Types<E>>>) -> EntryOutcome {
    match result {
        Some(Ok(response)) => EntryOutcome::Applied(response.data.all),
        Some(Err(ClientWriteError::ForwardToLeader(forward))) => match forward.reason {
            ForwardReason::LeaseExpired => EntryOutcome::NoLease,
            _ => EntryOutcome::Refused(forward.leader_node),
        },
        // The entry was in the log here, and may be in another leader's.
        Some(Err(_)) | None => EntryOutcome::Unknown,
    }
}
