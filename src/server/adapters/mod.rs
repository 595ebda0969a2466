//! The ways in and out of a cluster, besides its own protocol on the leader.
//!
//! An adapter moves events as an ordinary client inside the node, so it gets failover, batching and
//! rights from the client library. Adapters do not import each other. One with a port of its own
//! implements [`interface::Adapter`], and has a row in `node/listeners.rs`.

pub mod bridge;
pub mod console;
pub mod datagram;
pub mod http;
pub mod interface;
pub mod relay;
pub mod webhook;
