//! What the tests use of the private items. It may change in any release.

use crate::local::LocalCluster;

/// Sets the number of worker threads of the nodes that are added from now on.
pub fn set_worker_threads(cluster: &mut LocalCluster, count: usize) {
    cluster.program.worker_threads = Some(count);
}
