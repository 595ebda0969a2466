//! Access control: who a client is, what it may do, and which clients are connected.
//!
//! ```text
//! token ─► Principal ─┐
//!                     ├─► decide ─► allowed, or a refusal that names the missing right
//! message ─► Need ────┘
//! ```
//!
//! The token's digest travels with a relayed connection and a forwarded request, so the leader decides
//! with its own state. `docs/reference/security.md` has the user's side.
//!
//! Invariants:
//! - [`Principal::decide`] is the only function that grants anything.
//! - A new message does not compile until `need` states its need, nor an admin operation until its row
//!   in the table of operations does.
//! - A decision uses names and not state, so a refusal is the same whether a channel exists or not.
//! - A connection whose principal has lost a right or its token is closed ([`Connections::review`]).
//!   So a message about a lane or consumer that the connection has opened needs no further check.
//!
//! Design:
//! - A right is checked when a lane or consumer is opened, and for each settlement. A publish needs
//!   no check, because each node compares its connections with the users every 200 ms and closes
//!   those that have lost a right.
//! - A follower takes a user that it knows, so a monitor gets in while there is no majority. It
//!   leaves unknown tokens and refusals to the leader, because it may be behind.
//! - A token is 32 random bytes, so one round of SHA-256 protects it. The client that adds a user
//!   makes the token and sends the digest, so a lost answer loses no token.
//! - A lane's owner is replicated, because opening a lane fences its previous supplier. The user of
//!   a delivery is soft state, so after a failover any consumer of the proxy can settle it.
//! - An event with a route can make a channel drop a bridge's real events as repeats. So a user
//!   needs `manage` to publish one.

mod answers;
mod change;
mod connections;
mod expiry;
mod log;
mod need;
mod principal;
mod record;
mod secret;
mod sign_in;
#[cfg(test)]
mod tests;
mod values;

pub use answers::Visibility;
pub use change::{Change, Object, is_recorded};
pub use connections::{Client, ConnectionInfo, Connections, Kind, Registration};
pub use expiry::expired;
pub(crate) use expiry::expiry_words;
pub use log::{AccessLog, summary};
pub use need::Need;
pub use principal::{Principal, unknown_user};
pub use record::Record;
pub use secret::new_webhook_secret;
pub(crate) use secret::random_bytes;
pub use sign_in::{InternalToken, InternalTokens, SignIn, takes_jwts};
pub use values::Values;

/// The access state of one node. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Access {
    pub connections: Connections,
    pub internal_tokens: InternalTokens,
    pub log: AccessLog,
}

impl Access {
    /// The node's announcer for `@system`, to which its access log reports too.
    pub fn announcer(&self) -> &crate::core::system::Announcer {
        self.log.announcer()
    }
}
