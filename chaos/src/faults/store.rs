//! Lets the archive's store answer wrongly, late or not at all.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::{FaultContext, FaultState, Inject};
use crate::history::What;
use crate::testbed::bucket::StoreFault;

/// Note key. The count is the requests that have met a fault of the store.
pub(crate) const STORE_FAULTS: &str = "store_faults";
/// The share of the requests that meet a fault.
const PERCENT: u8 = 15;

/// The store misbehaves in every way that it can.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Store {}

impl Inject for Store {
    fn name(&self) -> String {
        "store".into()
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let begun = scene.announce(self.name(), &[], "");
        misbehave(scene, |_| true)?;
        Ok(begun)
    }

    async fn end(&self, _: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        behave(scene).map(|()| String::new())
    }
}

/// Begins the chosen kinds of faults.
pub(super) fn misbehave(
    scene: &mut FaultContext<'_>,
    is_chosen: fn(StoreFault) -> bool,
) -> Result<()> {
    let kinds = Vec::from_iter(StoreFault::ALL.into_iter().filter(|kind| is_chosen(*kind)));
    scene.testbed.store()?.misbehave(scene.rng.u64(..), &kinds, PERCENT);
    Ok(())
}

/// Ends the faults, and records them.
pub(super) fn behave(scene: &FaultContext<'_>) -> Result<()> {
    let injected = scene.testbed.store()?.behave();
    let (count, text) = (injected.len() as u64, injected.join("; "));
    scene.record(What::Note { key: STORE_FAULTS.into(), count, text });
    Ok(())
}
