//! The pure core of Aqueduct: the state machine, and the decisions that need no I/O.
//!
//! Nothing here uses a network, a disk, a clock or a runtime, so the same inputs give the same
//! results on every node. Start reading at [`machine`], and then read [`dispatch`].
//!
//! This crate is internal and may change in any release. Programs depend on `aqueduct`.
#![deny(clippy::disallowed_types, clippy::disallowed_methods)]

pub mod clock;
pub mod dispatch;
pub mod fairness;
pub mod filter;
pub mod intake;
pub mod leases;
pub mod machine;
pub mod machine_pair;
pub mod pager;
pub mod planted;
mod seq_set;

use aqueduct_types as types;
