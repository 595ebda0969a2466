//! Bridges to other clusters.

use super::{AdminClient, AdminError, Kind};
use crate::transport::Net;
use crate::types::{BridgeSpec, Name};
use crate::wire::admin::{
    AdminServiceClient, Answer, BridgeChange, BridgeList, BridgeRemoved, BridgeReport,
};

impl<N: Net> AdminClient<N> {
    /// Defines a bridge.
    pub async fn define_bridge(
        &self,
        name: &Name,
        wish: &BridgeSpec,
    ) -> Result<Answer<BridgeReport>, AdminError> {
        let ask = |s: AdminServiceClient, c| {
            let (name, wish) = (name.clone(), wish.clone());
            async move { s.define_bridge(c, name, wish).await }
        };
        self.call(Kind::Change, ask).await
    }

    /// All bridges, by name.
    pub async fn bridges(&self) -> Result<Answer<BridgeList>, AdminError> {
        self.call(Kind::Question, |s, c| async move { s.bridges(c).await }).await
    }

    /// Pauses a bridge, resumes it, or lets it begin anew.
    pub async fn change_bridge(
        &self,
        name: &Name,
        change: BridgeChange,
    ) -> Result<Answer<BridgeReport>, AdminError> {
        let ask = |s: AdminServiceClient, c| {
            let name = name.clone();
            async move { s.change_bridge(c, name, change).await }
        };
        // A second reseed would undo the first contact after the first one.
        let kind = if change == BridgeChange::Reseed { Kind::Change } else { Kind::Idempotent };
        self.call(kind, ask).await
    }

    /// Removes a bridge with its proxies.
    pub async fn remove_bridge(&self, name: &Name) -> Result<Answer<BridgeRemoved>, AdminError> {
        let ask = |s: AdminServiceClient, c| {
            let name = name.clone();
            async move { s.remove_bridge(c, name).await }
        };
        self.call(Kind::Change, ask).await
    }
}
