//! The testbed: real `aqueduct` processes on real disks, connected by real sockets.
//!
//! ```text
//! testbed ─► processes (pidfd) ─► disks (ext4 image, tmpfs, directory)
//!  │              └─► shim (LD_PRELOAD: failing syncs, full disk, wall clock, names)
//!  ├─► network: links (directed rules) ◄─ namespaces + switch, or proxies
//!  └─► registry: the nodes and their states
//! ```
//!
//! The testbed provides the mechanisms; faults and scenarios decide when to use them. Dropping it
//! tears everything down, and the next run removes anything that a killed run left behind.
//! [`Testbed::left_out`] lists the capabilities that this machine lacks.

mod archive;
pub mod binary;
pub mod bucket;
pub mod certificates;
mod cleanup;
mod cluster;
mod copies;
mod delays;
mod disk;
mod disk_work;
pub mod issuer;
mod names;
pub mod network;
mod options;
mod process;
mod readiness;
mod recovery;
mod registry;
mod rejoin;
mod shim;
mod sign_in;
mod sockets;
mod system;
#[allow(clippy::module_inception)]
mod testbed;

pub use cleanup::sweep;
pub use copies::NodeCopy;
pub use delays::Delays;
pub use disk::Disk;
pub use network::{Host, Links, Network, Shape};
pub use options::{DiskKind, NetworkKind, TestbedOptions, worker_threads};
pub use registry::{Admin, NodeInfo, NodeRegistry, State};
pub use shim::{ShimControl, ShimCounts};
pub use sign_in::SignIn;
pub use sockets::Socket;
pub(crate) use system::ProcessHandle;
pub use testbed::Testbed;
