//! Kills all nodes and archivers at once, restores a new cluster from the archive, and reads its events.
//!
//! As a fault under load it leaves the disks alone, and the old nodes return after the restore. A load that
//! went on with the new cluster would see sequences used twice, which most invariants cannot judge.
//! `destroy` wipes the disks too, and ends the run.

use std::time::Duration;

use anyhow::{Context, Result};
use aqueduct::client::{Client, Options};
use aqueduct::unstable::env::TokioRuntime;
use serde::{Deserialize, Serialize};

use super::store;
use super::target::members;
use super::{FaultContext, FaultState, Inject};
use crate::history::{Restored, What};
use crate::testbed::bucket::StoreFault;
use crate::testbed::{Testbed, TestbedOptions};
use crate::workloads::replay::{self, CHANNEL};

/// Note key. The count is the files of sealed pages that a restore has written.
pub(crate) const PAGES_RESTORED: &str = "pages_restored";
/// Note key: the archive was restored after all disks were wiped.
pub(crate) const DESTROYED: &str = "site_destroyed";
/// How long the restored node may take to serve its history.
const READ_WITHIN: Duration = Duration::from_secs(90);

/// Loses the site, restores it elsewhere, and records the restored events.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SiteLoss {}

impl Inject for SiteLoss {
    fn name(&self) -> String {
        "site_loss".into()
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let all = members(scene);
        let begun = scene.announce(self.name(), &all, "");
        scene.record(What::SiteLost);
        scene.testbed.kill_with_archivers(&all).await?;
        restore(scene).await?;
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        scene.restart_ended(&begun.targets).await?;
        scene.testbed.start_archivers(1)?;
        Ok(String::new())
    }
}

/// Destroys all nodes with their data, and restores the archive.
pub(crate) async fn destroy(scene: &mut FaultContext<'_>) -> Result<()> {
    let all = members(scene);
    scene.record(What::SiteLost);
    scene.testbed.kill_with_archivers(&all).await?;
    for id in all {
        scene.testbed.wipe(id).await?;
    }
    restore(scene).await?;
    scene.record(What::Note { key: DESTROYED.into(), count: 1, text: String::new() });
    Ok(())
}

/// Records the result of a restore. Fails only if the testbed does.
async fn restore(scene: &mut FaultContext<'_>) -> Result<()> {
    let options = scene.testbed.options();
    let dir = options.dir.join(format!("restored-{}", scene.rng.u32(..)));
    let mut spare = Testbed::start(TestbedOptions { nodes: 1, dir, ..options.clone() }).await?;
    let id = spare.leader().await?;
    spare.kill(&[id]).await?;
    spare.wipe(id).await?;
    // Silence would only keep the site down for a client's whole timeout.
    store::misbehave(scene, |fault| fault != StoreFault::Silence)?;
    let result = restore_on(scene, &mut spare, id).await.map_err(|error| format!("{error:#}"));
    store::behave(scene)?;
    scene.record(What::Restored { result });
    Ok(())
}

/// Restores onto the empty disk of a node, starts that, and reads the whole channel from it.
async fn restore_on(scene: &FaultContext<'_>, spare: &mut Testbed, id: u64) -> Result<Restored> {
    let until_ms = scene.testbed.restorable_ms().await?;
    let data = spare.node(id)?.data_dir;
    tokio::try_join!(scene.testbed.verify_archive(), scene.testbed.restore_archive(&data))?;
    let files = std::fs::read_dir(data.join("events"))?.flatten();
    let pages = files.filter(|file| file.file_name().to_string_lossy().starts_with("page-"));
    let count = pages.count() as u64;
    scene.record(What::Note { key: PAGES_RESTORED.into(), count, text: String::new() });

    let channels = spare.state_in(&data).await?.channels;
    let channel = channels.iter().find(|channel| channel.name == CHANNEL);
    let last = channel.context("the restored cluster lacks the channel")?.last_seq;
    spare.restart(id).await?;
    spare.release(spare.leader().await?).await?;
    let mut events = Vec::new();
    let reading = async {
        let options = Options::new(spare.servers());
        let client =
            Client::connect_with(spare.registry().dialer(), TokioRuntime::new(), options).await?;
        let record = |what| {
            if let What::Stored { event: Some(event), .. } = what {
                events.push(event);
            }
            scene.record(what);
        };
        anyhow::Ok(replay::read(client, last, record).await?)
    };
    tokio::time::timeout(READ_WITHIN, reading).await.context("read the restored events")??;
    Ok(Restored { until_ms, events })
}
