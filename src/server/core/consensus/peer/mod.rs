//! The protocol between nodes: messages, outbound connections and the inbound handler.

pub mod addresses;
pub mod appending;
pub mod dial;
mod inbound_appends;
pub mod link;
pub mod links;
pub mod network;
mod parts;
pub mod restarts;
pub mod rpc;
pub mod serve;
pub mod token;
mod window;
