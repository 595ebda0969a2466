//! Starts copies of running nodes at other addresses, as when machines are cloned for staging. The
//! copies can reach their originals.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::rollback::image;
use super::target::Target;
use super::{FaultContext, FaultState, Inject};
use crate::history::What;
use crate::testbed::{NodeCopy, NodeInfo, State, Testbed};

/// Invariant: each original stays in service, and a member at its own address.
const ORIGINALS_STAY: &str = "originals-stay";
/// Invariant: a copy is never ready, accepts no event, and says that it is a copy.
const COPY_STAYS_OUT: &str = "copy-stays-out";
/// Note key: copies that kept both.
pub const COPIES_REFUSED: &str = "copies_refused";
/// Longer than a node takes to register a new address, or to have itself removed.
const WATCHED_FOR: Duration = Duration::from_secs(4);
const EXPLAINED_WITHIN: Duration = Duration::from_secs(30);
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// Runs a copy of each target for some seconds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Clones {
    pub whom: Target,
    /// Milliseconds between copying the directories and starting the copies.
    pub age_ms: u64,
}

impl Inject for Clones {
    fn name(&self) -> String {
        format!("clones({})", self.whom)
    }

    fn lacks(&self, testbed: &Testbed) -> Option<String> {
        let is_plain = !testbed.network().has_packets() && !testbed.options().tls;
        (!is_plain).then(|| "nodes on loopback without TLS".into())
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = self.whom.choose(scene).await?;
        let begun = scene.announce(self.name(), &targets, "");
        let originals = scene.testbed.nodes();
        let dirs = targets.iter().map(|id| image(scene.testbed, *id, "clone"));
        let dirs: Vec<_> = dirs.collect::<Result<_>>()?;
        sleep(Duration::from_millis(self.age_ms)).await;
        let copies = targets.iter().zip(&dirs).map(|(id, dir)| scene.testbed.launch_copy(*id, dir));
        let copies: Vec<_> = copies.collect::<Result<_>>()?;
        let broken = watch(scene.testbed, &originals, &copies).await?;
        if broken.is_empty() {
            let count = copies.len() as u64;
            scene.record(What::Note { key: COPIES_REFUSED.into(), count, text: self.name() });
        }
        for (invariant, detail) in broken {
            scene.record(What::Violated { invariant: invariant.into(), detail });
        }
        for (copy, dir) in copies.into_iter().zip(dirs) {
            copy.kill().await?;
            std::fs::remove_dir_all(dir).context("remove a copy")?;
        }
        Ok(begun)
    }

    async fn end(&self, _: &mut FaultState, _: &mut FaultContext<'_>) -> Result<String> {
        Ok(String::new())
    }
}

/// Watches the originals and the copies. Returns a violation of each broken invariant.
async fn watch(
    testbed: &Testbed,
    originals: &[NodeInfo],
    copies: &[NodeCopy],
) -> Result<BTreeMap<&'static str, String>> {
    let began = Instant::now();
    let silent = || copies.iter().find(|copy| !copy.log().contains("is a copy of"));
    let mut broken = BTreeMap::new();
    while began.elapsed() < silent().map_or(WATCHED_FOR, |_| EXPLAINED_WITHIN) {
        sleep(CHECK_EVERY).await;
        if !broken.contains_key(ORIGINALS_STAY) {
            broken.extend(displaced(testbed, originals).await?.map(|how| (ORIGINALS_STAY, how)));
        }
        for copy in copies {
            if copy.serves().await? {
                broken.insert(COPY_STAYS_OUT, format!("the copy of node {} serves", copy.id));
            }
        }
    }
    if let Some(copy) = silent() {
        let detail = format!("the copy of node {} does not say that it is one", copy.id);
        broken.entry(COPY_STAYS_OUT).or_insert(detail);
    }
    Ok(broken)
}

/// Describes an original that has lost its place.
async fn displaced(testbed: &Testbed, originals: &[NodeInfo]) -> Result<Option<String>> {
    for NodeInfo { id, .. } in originals {
        let now = testbed.registry().successor(*id)?;
        if now.id != *id || now.state != State::Ready {
            return Ok(Some(format!("node {id} has left, and its process {}", now.state)));
        }
    }
    let members = testbed.admin().cluster().await?.value.members;
    let is_listed = |node: &NodeInfo| {
        members.iter().any(|member| member.id.0 == node.id && member.peer_addr == node.peer_addr)
    };
    let missing = originals.iter().find(|node| !is_listed(node));
    Ok(missing.map(|node| format!("node {} is no member at {}", node.id, node.peer_addr)))
}
