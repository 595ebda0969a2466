//! Keeps the nodes from fetching the keys of their OIDC issuer.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::{FaultContext, FaultState, Inject};
use crate::history::What;
use crate::testbed::issuer::Outage;

/// The issuer is down, or hangs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct IssuerOutage {
    pub outage: Outage,
}

impl Inject for IssuerOutage {
    fn name(&self) -> String {
        format!("issuer({:?})", self.outage).to_lowercase()
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let begun = scene.announce(self.name(), &[], "");
        scene.testbed.sign_in()?.issuer.set_outage(Some(self.outage));
        Ok(begun)
    }

    async fn end(&self, _: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        let issuer = &scene.testbed.sign_in()?.issuer;
        let (key, count) = ("key_fetches_unanswered".into(), issuer.unanswered());
        scene.record(What::Note { key, count, text: String::new() });
        issuer.set_outage(None);
        Ok(String::new())
    }
}
