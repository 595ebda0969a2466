//! Administration, and the watch over hosts and over the leader's load.

pub mod admin;
pub mod agent;
pub mod handover;
pub mod hosts;
