//! The message that names the clusters from which this one was restored.

use serde::{Deserialize, Serialize};

use crate::types::{ClusterId, Seq};

/// Precedes deliveries of events that an earlier cluster accepted. Their default CloudEvents `source`
/// names that cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Predecessors {
    /// The consumer's handle.
    pub consumer: u32,
    /// The clusters, oldest first, each after the last sequence of the channel that it accepted.
    pub clusters: Vec<(Seq, ClusterId)>,
}

impl Predecessors {
    /// The message for one consumer.
    pub fn new(consumer: u32, clusters: Vec<(Seq, ClusterId)>) -> Predecessors {
        Predecessors { consumer, clusters }
    }
}
