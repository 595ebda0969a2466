//! Runs the dispatcher on the leader. One task per node turns session requests and state changes
//! into deliveries, settlements and confirmations.
//!
//! ```text
//! sessions ─► Handle ─► requests ─┐                  ┌─► outbox of each session
//! changed channels, tenure, time ─┼─► Driver ─► outputs
//! replies of settlements ─────────┘                  └─► Settle, CountAttempts (replicated)
//! ```
//!
//! [`Driver`] does no I/O: it takes inputs, reads the state through [`MachinePair`] and returns
//! outputs. The task around it drains its queues and then polls the driver once. Inputs accumulate
//! during a round, so many acks become one settlement command.
//!
//! Invariants:
//! - Delivery is active only during this node's tenure. Its state is dropped with the tenure, and
//!   late replies from an earlier tenure are ignored.
//! - It never waits for a session or a payload. Outboxes receive deliveries without payloads, and
//!   are bounded by the consumers' credit.
//! - Each settlement is confirmed once its outcome is committed, or refused with a reason, unless
//!   its session ends first. While the proposal queue is full, it waits.
//! - Settlements that come with pulls share a log entry with the leases of those pulls, unless the entry
//!   is full. With `order_by_key`, a key's next event is leased only after that entry is committed.
//! - Events of best-effort channels exist only in the leader's memory ([`BestEffort`]), in a second
//!   machine that lasts as long as the tenure.
//! - A delivery belongs to the user who got it, until the event is settled or delivered again. A
//!   restricted session ([`Connection::restrict_to`]) changes nothing about those of other users.
//! - Before a planned change of leader, deliveries stop and all open leases are committed
//!   (`driver/handover.rs`).
//! - Order, leases and retries are decided by `dispatch`.
//!
//! Filters are evaluated in tasks of their own (`filter_job`). Loading the payloads of deliveries and
//! writing frames is the job of `session`.
//!
//! A filter that exceeds its share of the steps of a job continues in jobs of its own.

mod best_effort;
mod cluster;
mod confirmations;
mod consumers;
mod copy;
mod cron;
mod driver;
mod filter_job;
mod handle;
mod job_history;
mod jobs;
mod longest_step;
mod new_filter;
mod outbox;
mod pages;
mod quotas;
mod replicated;
mod request;
mod sweep;
mod task;
mod transient;

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

pub use aqueduct_pure::machine_pair::MachinePair;
pub use best_effort::BestEffort;
pub(crate) use cluster::Changes;
pub use cluster::Cluster;
pub(crate) use consumers::{ConsumerSource, SessionConsumers};
pub(crate) use copy::StateCopy;
pub(crate) use cron::Blocked;
pub use handle::{Connection, Handle, ProxyStats, Stats};
pub use job_history::JobRun;
pub use jobs::committed_cancellation;
pub(crate) use new_filter::NewFilter;
pub use outbox::{Heads, Outbox, Outgoing};
pub(crate) use quotas::held_bytes;
pub(crate) use request::SessionKind;
pub use request::{ConsumerId, Request, SessionId};
pub use task::start;
pub use transient::Transient;
