//! Aqueduct: a fault-tolerant event channel service.
//!
//! This crate is the server and the `aqueduct` program. [`node`] runs a node inside another program.
//! A program that only talks to a cluster needs just `aqueduct-client`, whose modules are
//! re-exported here.
//!
//! The server's internals are public for the simulation, and hidden from these pages;
//! `docs/ARCHITECTURE.md` describes them.

pub use aqueduct_client::{client, transport, types, wire};

#[doc(hidden)]
pub mod access;
#[doc(hidden)]
pub mod admin;
#[doc(hidden)]
pub mod agent;
#[doc(hidden)]
pub mod api;
#[doc(hidden)]
pub mod bridge;
#[doc(hidden)]
pub mod cli;
#[doc(hidden)]
pub mod consensus;
#[doc(hidden)]
pub mod console;
#[doc(hidden)]
pub mod datagram;
#[doc(hidden)]
pub mod delivery;
#[doc(hidden)]
pub mod dispatch;
#[doc(hidden)]
pub mod env;
#[doc(hidden)]
pub mod filter;
#[doc(hidden)]
pub mod handover;
#[doc(hidden)]
pub mod hosts;
#[doc(hidden)]
pub mod intake;
mod leases;
#[doc(hidden)]
pub mod machine;
pub mod node;
#[doc(hidden)]
pub mod planted;
#[doc(hidden)]
pub mod relay;
#[doc(hidden)]
pub mod schedule;
#[doc(hidden)]
pub mod session;
#[doc(hidden)]
pub mod storage;
#[doc(hidden)]
pub mod system;
#[doc(hidden)]
pub mod tls;
#[doc(hidden)]
pub mod webhook;
