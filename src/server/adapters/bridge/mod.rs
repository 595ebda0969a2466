//! Bridges forward events between this cluster and others, over connections that this side opens.
//!
//! ```text
//! replicated definitions ─► supervisor (on the leader) ─► connection (one per bridge)
//!                                                            │
//!                                 local client ◄─► leg (one per flow) ◄─► client of the peer
//! ```
//!
//! A bridge is an ordinary client at both ends. Events wait at a durable proxy of the source, so a
//! running bridge has no state that must survive it: the next leader continues from that proxy.
//!
//! Invariants:
//! - An event is settled at its source only when a majority of the destination has it, or when it
//!   is not meant for the destination. One that may not or cannot cross is dead-lettered.
//! - An event carries its route and its position in the sending cluster. The destination thus accepts
//!   it once however often it is sent, and it never returns to a cluster that it has been in.
//! - A bridge is pinned to the two clusters of its first contact, and refuses another cluster at the
//!   same address.
//!
//! Rates, batch sizes and queue limits are not handled here: they are QoS properties of the proxies.
//!
//! Design:
//! - A bridge sets leases of a day, no delivery limit and no expiry on its proxies, so that a long
//!   outage makes no dead letters.
//! - An import records its remote proxy before it consumes. If that proxy is lost, the next one
//!   begins at the time when the import began, and events are skipped by sequence and time; a
//!   re-created channel reuses sequences.
//! - The peer closes the connection of a bridge that is silent while another waits for its proxies
//!   (`session::liveness`). So a leader that hangs loses its imports, whatever their leases are.
//! - A standby bridge consumes from the same exclusive proxies as the primary, so one of them
//!   carries at a time.

mod byte_window;
mod connection;
mod leg;
mod members;
mod peer;
mod source;
mod status;
mod supervisor;
#[cfg(test)]
mod tests;
mod transform;
mod window;

pub(crate) use members::known_members;
pub(crate) use peer::{admin_of_peer, ask_peer, running_importer};
pub(crate) use status::Observed;
pub use status::{BridgeState, BridgeStatus, LegState, StatusTable};
pub use supervisor::{Describe, Handle, Options, supervise};
