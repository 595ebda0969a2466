//! Aqueduct: a fault-tolerant event channel service.
//!
//! This crate is the server and the `aqueduct` program. [`node`] runs a node inside another program.
//! A program that only talks to a cluster needs just `aqueduct-client`, whose modules are
//! re-exported here.
//!
//! `docs/COMPATIBILITY.md` says what later releases keep, and `docs/ARCHITECTURE.md` describes the
//! private modules.

mod adapters;
#[doc(hidden)]
pub mod cli;
mod compat;
mod core;
pub mod node;
mod operations;
mod support;
#[doc(hidden)]
pub mod unstable;

pub use aqueduct_client::{client, transport, types, wire};

#[doc(hidden)]
pub use self::compat::paths::*;
