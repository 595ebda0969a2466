//! The replicated core: what a cluster stores and agrees on, and how its leader serves clients.
//!
//! [`session`] turns a client's frames into commands, [`consensus`] commits them to the log in
//! [`storage`], [`machine`] applies them, and [`delivery`] sends out the events that [`dispatch`]
//! chooses. Nothing here knows of HTTP, settings or the command line.

pub mod access;
pub(crate) mod attempts;
pub mod consensus;
pub mod cron;
pub mod delivery;
pub(crate) mod erasure;
pub mod keys;
pub(crate) mod listing;
pub mod offline;
pub mod oidc;
pub mod session;
pub mod storage;
pub mod system;
pub mod waits;

pub(crate) use aqueduct_pure::{clock, leases, pager};
pub use aqueduct_pure::{dispatch, fairness, filter, intake, machine};
