//! Webhooks post the events of durable proxies to URLs. `docs/guides/webhooks.md` has the user's side.
//!
//! ```text
//! replicated definitions ─► supervisor (on the leader) ─► plan ─► worker (one per webhook)
//!                                                                   │
//!                               local client ◄─ pull, settle ◄──────┴─► requests ─► endpoint ─► URL
//! ```
//!
//! A worker is an ordinary consumer, and has no state that must survive it. Redelivery, its delays,
//! order by key, rate limits and dead letters are those of the proxy. `pace` decides when the endpoint
//! as a whole gets its next request, and lengthens the delays while nothing succeeds.
//!
//! Invariants:
//! - An event is acknowledged only after an answer of 2xx.
//! - Only `endpoint` dials, and only an address that the [`AllowList`] has just passed.
//! - Webhooks have fixed shares of connections and memory, so that none waits for another.
//! - An endpoint's text is kept only as one short line without control characters.

mod address;
mod allow;
mod connection;
mod context;
mod endpoint;
mod handle;
pub mod limits;
mod message;
mod outcome;
mod pace;
mod plan;
mod policy;
mod redact;
mod requests;
mod resolve;
mod status;
mod supervisor;
#[cfg(test)]
mod tests;
mod worker;

pub use allow::AllowList;
pub use handle::Handle;
pub use policy::Policy;
pub use status::{Answer, State, Status};
pub use supervisor::supervise;
