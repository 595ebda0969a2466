//! Fault testing for Aqueduct: deterministic simulation of whole clusters, and fault injection into
//! real processes.
//!
//! ```text
//! workloads ─► records ─► history ─► invariants ─► verdict ─► report
//!                 ▲
//!   sim (virtual time, network, disk)   or   scenarios + faults + testbed (processes, disks)
//! ```
//!
//! Both kinds of run write the same [`history::Record`]s and are checked by the same
//! [`invariants`]. Imports point down: `history` depends on no other module, `invariants` and
//! `report` depend on `history`, `workloads` use the Aqueduct client, and `sim`, `scenarios` and
//! `global` are on top.

// These macros panic at a closed pipe; see `print`.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod history;
mod print;
mod table;

pub mod invariants;
pub mod report;
pub mod trend;
pub mod verdict;

pub mod faults;
pub mod testbed;
pub mod workloads;

pub mod global;
pub mod scenarios;
pub mod sim;

pub mod cli;
mod interrupt;
