//! Snapshots: building, sending and receiving them, backups, and purging the log.

pub mod backup;
pub mod build;
pub mod erasure;
mod incomplete_pages;
pub mod marks;
pub mod pages;
pub mod policy;
pub mod receive;
pub mod send;
pub(super) mod sources;
mod survivors;
pub mod transfers;
