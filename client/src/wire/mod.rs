//! The messages between clients and nodes, and their encoding.
//!
//! ```text
//! Hello ─► Welcome | Refused          identity and version, before anything else
//! ClientMessage ─►                    lanes, publishes, consumers, settlements
//!               ◄─ ServerMessage      their answers, deliveries
//! admin::AdminService                 typed requests and responses (tarpc), after the same Hello
//! ```
//!
//! This module does no I/O. It encodes a message as `(kind, parts)` and decodes one from
//! `(kind, body)`; [`crate::transport`] carries those in frames. A body is the postcard encoding of
//! the message's head, followed by the raw bytes of its events, if it has any. `docs/reference/protocol.md`
//! specifies every byte, and a test compares it with the code.
//!
//! Invariants:
//! - Event bytes share the buffers of the frames that they arrive and leave in.
//! - Decoding never panics, and allocates in proportion to the body's actual length. Heads are
//!   bounded by [`MESSAGE_HEAD_BYTES_MAX`](crate::types::limits::MESSAGE_HEAD_BYTES_MAX).
//! - A decoded message is well-formed: names are valid, sets of sequences are sorted and disjoint,
//!   and counts match their data. The receiver of a publish validates its events separately, with
//!   [`EventsBlock::check`].
//!
//! The server decides which messages are allowed when, and what they do.

#[cfg(feature = "admin")]
pub mod admin;
mod agent;
mod block;
mod client;
mod codec;
mod deliver;
mod failures;
pub mod features;
pub(crate) mod handshake;
mod leases;
mod notices;
mod predecessors;
mod ranges;
pub(crate) mod results;
mod server;
mod short_forms;
#[cfg(test)]
mod tests;
mod transact;

pub use block::{EventsBlock, EventsBlockBuilder};
pub use client::{
    Attach, AttachTarget, ClientMessage, CloseLane, Credit, Detach, FlowMode, LaneTarget, Nack,
    OpenLane, Ping, Polled, Publish, Pull, Serve, Settle, SettleDelivery, Skip, Terminate,
};
pub use codec::{Encoded, Payload, WireError};
pub use deliver::{DeadLetter, Deliver, Delivery};
pub use failures::{LeaseRule, SettleReported, Suspect};
pub use handshake::{
    ClientOrigin, Greeting, Hello, PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, Service, Welcome,
};
pub use leases::{
    Claim, Hangup, Held, LeaseTerms, PullLeased, PullNamed, SettleAndPull, TouchDelivery,
};
pub use notices::{ExpiredOnArrival, MemberAddresses, WatchMembers};
pub use predecessors::Predecessors;
pub use server::{
    AckRun, Attached, Backlog, Closed, Done, Failed, FilterFailed, Gap, Goodbye, LaneOpened, Moved,
    Poll, Pong, PublishAck, PullDone, ServerMessage, SettleConfirmed,
};
pub use transact::{Transact, TransactIf, Transacted};
