//! Selects the nodes that a fault affects.

use std::fmt;

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

use super::FaultContext;

/// The nodes that a fault affects, chosen among the running members each time it begins.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    Leader,
    /// Any node that does not lead.
    Follower,
    /// The node at the first host, which founded the cluster.
    First,
    /// Any node.
    One,
    /// The largest number of nodes whose loss the cluster tolerates.
    Minority,
    /// Enough nodes to prevent any commit.
    Majority,
    #[default]
    All,
    /// The listed nodes.
    Nodes(Vec<u64>),
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Leader => f.write_str("leader"),
            Target::Follower => f.write_str("follower"),
            Target::First => f.write_str("first"),
            Target::One => f.write_str("one"),
            Target::Minority => f.write_str("minority"),
            Target::Majority => f.write_str("majority"),
            Target::All => f.write_str("all"),
            Target::Nodes(ids) => write!(f, "{ids:?}"),
        }
    }
}

impl Target {
    /// Chooses at least one node. Returns ids in ascending order.
    pub(super) async fn choose(&self, scene: &mut FaultContext<'_>) -> Result<Vec<u64>> {
        let mut live = members(scene);
        live.retain(|id| scene.testbed.node(*id).is_ok_and(|node| node.is_live()));
        let count = members(scene).len();
        let leader = match self {
            Target::Leader | Target::Follower => Some(scene.testbed.leader().await?),
            _ => None,
        };
        let mut chosen = match self {
            Target::Leader => live.into_iter().filter(|id| Some(*id) == leader).collect(),
            Target::Follower => {
                live.retain(|id| Some(*id) != leader);
                some(live, 1, scene.rng)
            }
            Target::First => live.into_iter().take(1).collect(),
            Target::One => some(live, 1, scene.rng),
            Target::Minority => some(live, count.saturating_sub(1) / 2, scene.rng),
            Target::Majority => some(live, count / 2 + 1, scene.rng),
            Target::All => live,
            Target::Nodes(ids) => ids.clone(),
        };
        chosen.sort_unstable();
        match chosen.is_empty() {
            true => bail!("there is nobody to hit: {self}"),
            false => Ok(chosen),
        }
    }
}

/// Ids of all members, running or not.
pub(super) fn members(scene: &FaultContext<'_>) -> Vec<u64> {
    scene.testbed.nodes().into_iter().filter(|node| node.member).map(|node| node.id).collect()
}

fn some(mut ids: Vec<u64>, count: usize, rng: &mut fastrand::Rng) -> Vec<u64> {
    rng.shuffle(&mut ids);
    ids.truncate(count);
    ids
}
