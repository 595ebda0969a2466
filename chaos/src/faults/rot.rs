//! Flips a bit in a follower's only copy of an event that is not read there. Only the scrub can
//! find the damage, and only a peer can supply the repair. Needs a load whose events all stay
//! pending.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use aqueduct::unstable::types::limits::SCRUB_BYTES_PER_S;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::damage::{self, Expect};
use super::layout::{self, events, register};
use super::target::Target;
use super::{FaultContext, FaultState, Inject, flip};
use crate::history::What;

/// Timeout for the repair, in addition to two scrub rounds, and for the log to purge an event.
const WITHIN: Duration = Duration::from_secs(20);
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Flips the bit while the node is stopped, because each start triggers a scrub, and waits for the
/// repair.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Rot {
    /// Whether the bit is anywhere in the file of a page, and not in an event of a segment.
    #[serde(default)]
    pub in_page: bool,
}

impl Rot {
    /// The bytes that may rot: events or pages whose log entries are purged.
    fn purged(&self, dir: &Path) -> Result<Vec<events::Found>> {
        let floor = register::floor(dir)?.map_or(0, |floor| floor.index);
        Ok(self.stored(dir)?.into_iter().filter(|found| found.index <= floor).collect())
    }

    fn stored(&self, dir: &Path) -> Result<Vec<events::Found>> {
        if self.in_page { events::pages(dir) } else { events::records(dir) }
    }
}

impl Inject for Rot {
    fn name(&self) -> String {
        if self.in_page { "rot(page)" } else { "rot" }.into()
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = Target::Follower.choose(scene).await?;
        let node = *targets.first().context("there is no follower")?;
        let dir = scene.testbed.node(node)?.data_dir;
        within(WITHIN, || Ok(!self.purged(&dir)?.is_empty())).await;
        let mut begun = scene.announce(self.name(), &targets, "");
        scene.testbed.kill(&targets).await?;

        let event =
            scene.rng.choice(self.purged(&dir)?).context("no event has left the log yet")?;
        let offset = event.offset + scene.rng.u64(..event.bytes.len() as u64);
        layout::flip(&event.path, offset, scene.rng.u8(..8))?;
        let (file, how) = (flip::below(&dir, &event.path), format!("byte {offset} has rotted"));
        damage::note(scene, &mut begun, node, vec![(file.clone(), how, Expect::Repair)]);
        let segments: u64 = events::manifest(&dir)?.segments.iter().map(|s| s.file.len).sum();
        let pages: u64 = events::pages(&dir)?.iter().map(|page| page.bytes.len() as u64).sum();
        damage::observe(scene, &mut begun).await?;

        let is_back = || Ok(self.stored(&dir)?.iter().any(|found| found.bytes == event.bytes));
        let scrub = Duration::from_secs((segments + pages) / SCRUB_BYTES_PER_S);
        let repaired = within(WITHIN + 2 * scrub, is_back).await;
        scene.record(What::Rotted { node, file, repaired });
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        damage::restore(begun, scene).await
    }
}

/// Whether the condition holds within `time`. Errors count as false, because files may be deleted
/// while being read.
async fn within(time: Duration, holds: impl Fn() -> Result<bool>) -> bool {
    let deadline = Instant::now() + time;
    while !holds().unwrap_or(false) {
        if Instant::now() > deadline {
            return false;
        }
        sleep(LOOK_EVERY).await;
    }
    true
}
