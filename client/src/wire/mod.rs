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
mod features;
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

pub(crate) use all::*;
pub use all::{DeadLetter, Delivery, ExpiredOnArrival, LeaseTerms, Welcome};

/// With the items that are not public. The other crates import it through `unstable`.
pub(crate) mod all {
    #[cfg(feature = "admin")]
    pub mod admin {
        pub use crate::wire::admin::service::AdminServiceClient;
        pub use crate::wire::admin::*;
    }
    pub mod features {
        pub use crate::wire::features::*;
    }
    pub use super::block::{EventsBlock, EventsBlockBuilder};
    pub use super::client::{
        Attach, AttachTarget, ClientMessage, CloseLane, Credit, Detach, FlowMode, LaneTarget, Nack,
        OpenLane, Ping, Polled, Publish, Pull, Serve, Settle, SettleDelivery, Skip, Terminate,
    };
    pub use super::codec::{Encoded, Payload, WireError};
    pub use super::deliver::{DeadLetter, Deliver, Delivery};
    pub use super::failures::{LeaseRule, SettleReported, Suspect};
    pub use super::handshake::{
        ClientOrigin, Greeting, Hello, PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, Service, SignedIn,
        Welcome,
    };
    pub use super::leases::{
        Claim, Hangup, Held, LeaseTerms, PullLeased, PullNamed, SettleAndPull, TouchDelivery,
    };
    pub use super::notices::{ExpiredOnArrival, MemberAddresses, WatchMembers};
    pub use super::predecessors::Predecessors;
    pub use super::server::{
        AckRun, Attached, Backlog, Closed, Done, Failed, FilterFailed, Gap, Goodbye, LaneOpened,
        Moved, Poll, Pong, PublishAck, PullDone, ServerMessage, SettleConfirmed,
    };
    pub use super::transact::{Transact, TransactIf, Transacted};
}
