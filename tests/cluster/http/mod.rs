//! The HTTP API of real nodes.

mod admin;
pub mod client;
mod consume;
mod guards;
mod publish;
mod senders;
