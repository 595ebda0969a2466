//! The server of Aqueduct: storage, consensus, sessions, adapters, and the [`node`] that runs them.
//!
//! This crate is internal and may change in any release. Programs depend on `aqueduct`, which
//! re-exports what is public.

mod adapters;
mod core;
pub mod node;
mod operations;
mod support;
#[doc(hidden)]
pub mod unstable;

use aqueduct_client::client;
use aqueduct_client::unstable::{transport, types, wire};
