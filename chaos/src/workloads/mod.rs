//! Suppliers, consumers and observers that record their operations, on any network and runtime.
//!
//! ```text
//! Load (plain data) ─► start ─► Running ─► quiet ─► drain ─► stop
//!   Supplier        publishes on a lane, crashes, resends unanswered events
//!   ConsumerClient  one client of a durable consumer: acks, nacks, holds, disconnects
//!   Listener        an ephemeral consumer
//!   http            suppliers, pulling clients and webhook receivers; real runs only
//!   pollers         query cluster and node status through a Probe
//!   Operator        reconfigures, suspends and resumes consumers through a Control
//!   once            a pipeline of transactions, a schedule, and writers and readers of subjects
//!   cancellations   a supplier and workers that cancel jobs
//!   histories       workers whose jobs fail, and a reader of those attempts
//!   versions        writers that race with expected versions, read keys and erase them; replays of dead letters
//!   defaults        a supplier and late workers that set no property
//!   bad_jobs        a hung job, a failing job and poison jobs; real runs only
//!   expiring_tokens workers whose JWTs expire during their jobs; real runs only
//!   replay          a subscriber that reads the whole history again and again
//!   dead letters    read after everything is settled
//! ```
//!
//! The simulation and real runs share this code, so only the parts for real runs may use tokio's runtime.
//! Tasks, time and randomness come from Aqueduct's [`Runtime`], sockets from its [`Net`], and random choices
//! from a seed. Every wait ends when the load is stopped.
//!
//! The records give these guarantees in addition to those of [`crate::history`]:
//!
//! - `Publish` is recorded before the event is handed to the client, and each `Publish` has one
//!   `Published`, in lane order. A resent event has one pair per attempt, with the same lane and
//!   number. Attempts that were unanswered when their supplier crashed are unknown.
//! - A number on a named lane always identifies the same event: the number of a refused event is
//!   reused only for that event. `Fail` is recorded only if no attempt can have been accepted.
//! - `lane` of `Publish` is the number in `Delivered`, in decimal; see [`lane_number`].
//! - `Settle` is recorded before the verdicts are handed to the client. `Settled` is `Ok` only when
//!   all of them are confirmed, including those that arrived too late.

mod actor;
mod attachment;
mod bad_jobs;
pub mod cancellations;
mod consumer;
mod dead_letters;
pub mod defaults;
mod expiring_tokens;
pub mod histories;
mod http;
mod journal;
pub mod keys;
mod listener;
mod load;
mod observer;
pub mod once;
mod operator;
mod pacer;
pub mod replay;
mod running;
mod supplier;
#[cfg(test)]
mod tests;
pub mod versions;

use std::sync::Arc;
use std::time::Duration;

use aqueduct::client::{Client, Options};
use aqueduct::transport::Net;
use aqueduct::types::{LaneId, Rejection};
use aqueduct::unstable::env::Runtime;

pub use load::{
    Behaviour, ClientTimeouts, ConsumerSpec, EventQosSpec, LaneKind, ListenerSpec, Load, Mode,
    OperatorSpec, Span, SupplierSpec,
};
pub use observer::{Probe, ask};
pub use operator::{Control, changes, draw_beginning};
pub use running::Running;

use crate::history::{Recorder, What};

/// The network, runtime, servers and recorder that a load uses.
pub struct World<N, E> {
    /// The network as the client of this name sees it.
    pub net: Arc<dyn Fn(&str) -> N + Send + Sync>,
    pub env: E,
    /// Client addresses (`host:port`) of the nodes; a client tries them in turn.
    pub servers: Vec<String>,
    /// The cluster's client token; empty: none.
    pub token: String,
    pub recorder: Arc<dyn Recorder>,
    /// What slow disks and long links add to one commit.
    pub commit_time: Duration,
}

impl<N, E: Clone> Clone for World<N, E> {
    fn clone(&self) -> Self {
        World {
            net: self.net.clone(),
            env: self.env.clone(),
            servers: self.servers.clone(),
            token: self.token.clone(),
            recorder: self.recorder.clone(),
            commit_time: self.commit_time,
        }
    }
}

impl<N: Net, E: Runtime> World<N, E> {
    /// A new client called `by`.
    async fn client(&self, by: &str, patience: &ClientTimeouts) -> Result<Client, Rejection> {
        // Every other client goes through whichever node answers first, so that relays have something to do.
        let seek_leader = by.bytes().fold(0, |sum, byte| sum ^ byte) & 1 == 0;
        let options = Options {
            seek_leader,
            connect_timeout: Duration::from_millis(patience.connect_ms),
            ping_after: Duration::from_millis(patience.ping_ms),
            silence_timeout: Duration::from_millis(patience.silence_ms),
            ..Options::new(self.servers.clone()).name(by).token(self.token.clone())
        };
        Client::connect_with((self.net)(by), self.env.clone(), options).await
    }
}

/// Packs a lane id into one number for histories: the log index, then the position in the entry.
pub fn lane_number(lane: LaneId) -> u64 {
    // An entry has at most 4096 commands.
    lane.index << 12 | u64::from(lane.position)
}

/// Records the coverage that the judge of a workload has returned, or its violation.
fn record_verdict(
    invariant: &str,
    verdict: anyhow::Result<std::collections::BTreeMap<&'static str, u64>>,
    recorder: &dyn Recorder,
) {
    match verdict {
        Ok(paths) => {
            for (key, count) in paths {
                recorder
                    .record("drain", What::Note { key: key.into(), count, text: String::new() });
            }
        }
        Err(error) => {
            let detail = format!("{error:#}");
            recorder.record("drain", What::Violated { invariant: invariant.into(), detail });
        }
    }
}
