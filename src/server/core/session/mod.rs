//! Serves one client connection on the leader.
//!
//! ```text
//!          frames ─► Session::on_message ─► effects: propose, ask delivery, send, close
//! replicated reply ─► Session::on_outcome ─►   "
//!        delivery ─────────────────────────► outbox ─► payloads ─► frames
//! ```
//!
//! [`Session`] does no I/O: it validates every client message, tracks open lanes and attached
//! consumers, and turns replies into answers. [`serve_as`] runs it as one task per client, which reads
//! frames, proposes commands, loads payloads and writes frames.
//!
//! Invariants:
//! - Nothing reaches the log unvalidated: names, counts, lengths and sizes are checked here.
//! - A lane's answers are sent in the order of its publishes, including refusals by the session.
//!   When a lane is reopened, no answer of the old epoch follows `LaneOpened`.
//! - An event that does not pass its supplier admin's filter is refused before it is proposed.
//! - A session lasts for at most one tenure. It then sends `Goodbye`, and the client resumes.
//! - A client that stops reading is no longer read from, and blocks no other client. Queues are per
//!   session and bounded by what that client has in flight.
//! - A pull supplier is polled when due, one poll at a time, and only while its lane, its channel
//!   and the proposal queue have space for a full batch.
//! - An event whose payload cannot be read is offered again later; later events are not held up.
//!
//! The handshake belongs to `node`, the choice of events to `dispatch`, and resuming to the client.

mod authz;
mod consumers;
mod expect;
mod expired;
mod lane;
mod lazy_view;
mod leases;
mod liveness;
mod machine_view;
mod member_watch;
mod moves;
mod protocol;
mod publishing;
mod read_loop;
mod refusals;
mod serve;
mod sources;
mod subscriber_limit;
mod supplier_filter;
mod supplier_limit;
mod suppliers;
mod transactions;
mod view;
mod writer;

#[cfg(test)]
mod tests;

pub use authz::Caller;
pub use refusals::{Refusals, unknown_member_cluster};
pub use serve::{End, Options, serve_as};
pub use subscriber_limit::SubscriberCount;
pub use suppliers::Suppliers;
