//! Connections that end although both sides live: a false alarm.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::partition::host;
use super::whom::Whom;
use super::{Begun, Inject, Scene};
use crate::bed::Bed;

/// Ends all connections that its targets have made, at once. New ones can be made.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Reset {
    pub whom: Whom,
}

impl Inject for Reset {
    fn name(&self) -> String {
        format!("reset({})", self.whom)
    }

    fn lacks(&self, bed: &Bed) -> Option<String> {
        bed.network().has_packets().then(|| "connections to end: a network of proxies".into())
    }

    async fn begin(&self, scene: &mut Scene<'_>) -> Result<Begun> {
        let targets = self.whom.choose(scene).await?;
        let begun = scene.announce(self.name(), &targets, "");
        for id in targets {
            scene.bed.network().links().reset(host(scene.bed, id)?);
        }
        Ok(begun)
    }

    async fn end(&self, _: &mut Begun, _: &mut Scene<'_>) -> Result<String> {
        Ok(String::new())
    }
}
