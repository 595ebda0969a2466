//! Settlements that the leader proposes: acks, filtering, expiry and discards.

pub mod discard;
pub mod expiry;
pub mod pause;
pub mod pending;
pub mod proposals;
pub mod subjects;
pub mod type_filter;
