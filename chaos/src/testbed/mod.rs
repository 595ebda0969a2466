//! The testbed: real `aqueduct` processes on real disks, connected by real sockets.
//!
//! ```text
//! testbed ─► processes (pidfd) ─► disks (ext4 image, tmpfs, directory)
//!  │          └─► shim (LD_PRELOAD: failing syncs, full disk, wall clock)
//!  ├─► network: links (directed rules) ◄─ namespaces + switch, or proxies
//!  └─► roster: which nodes there are, and how they are
//! ```
//!
//! A testbed does what it is told to its nodes; what to do when is the business of faults and
//! scenarios. Everything is taken down when it is dropped; what a killed run leaves behind the next
//! one sweeps. What cannot be had on this machine is listed in [`Testbed::left_out`].

pub mod binary;
mod cleanup;
mod cluster;
mod disk;
mod disk_work;
pub mod network;
mod options;
mod process;
mod recovery;
mod registry;
mod rejoin;
mod shim;
#[allow(clippy::module_inception)]
mod testbed;

pub use cleanup::sweep;
pub use disk::Disk;
pub use network::{Host, Links, Network, Shape};
pub use options::{DiskKind, NetworkKind, TestbedOptions};
pub use registry::{NodeInfo, NodeRegistry, State};
pub use shim::{ShimControl, ShimCounts};
pub use testbed::Testbed;
