//! How a client knows that it is connected through an agent.

use super::Welcome;

impl Welcome {
    /// The [`Welcome::incarnation`] of a connection that an agent relays. The agent has chosen the
    /// node, so a request that changes the connected node itself must not be sent.
    pub const THROUGH_AGENT: u64 = u64::MAX;
}
