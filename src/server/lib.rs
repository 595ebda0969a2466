//! The server of Aqueduct: storage, consensus, sessions, adapters, and the [`node`] that runs them.
//!
//! This crate is internal and may change in any release. Programs depend on `aqueduct`, which
//! re-exports what later releases keep.

mod adapters;
mod compat;
mod core;
pub mod node;
mod operations;
mod support;
#[doc(hidden)]
pub mod unstable;

use aqueduct_client::{client, transport, types, wire};

#[doc(hidden)]
pub use self::compat::paths as released;
