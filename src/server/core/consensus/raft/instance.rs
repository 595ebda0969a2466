//! The openraft instance, and how entries are handed to it.

use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardReason};
use openraft::metrics::RaftServerMetrics;
use openraft::raft::ClientWriteResult;
use openraft::type_config::alias::WatchReceiverOf;

use super::config::{Proposal, RaftRuntime, Types};
use super::responder::Callback;
use super::state_machine::StateMachine;
use crate::core::consensus::election::timeouts::Timeouts;
use crate::core::consensus::propose::proposer::{EntryOutcome, EntryWriter};

pub(crate) type Raft<E> = openraft::Raft<Types<E>, StateMachine<E>>;

/// Waits until the vote, the role or the members differ from `seen`. `None` if openraft has stopped.
///
/// A follower's metrics also change with each append, which is no reason to look at the cluster again.
pub(crate) async fn server_changed<E: RaftRuntime>(
    metrics: &mut WatchReceiverOf<Types<E>, RaftServerMetrics<Types<E>>>,
    mut seen: RaftServerMetrics<Types<E>>,
) -> Option<()> {
    loop {
        metrics.changed().await.ok()?;
        let now = metrics.borrow_and_update();
        seen.last_leader_contact = now.last_leader_contact;
        if *now != seen {
            return Some(());
        }
    }
}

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
