//! Bridges to other clusters.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{BridgeSpec, Name};
use crate::wire::admin::{Answer, BridgeChange, BridgeList, BridgeRemoved, BridgeReport};

impl<N: Net> AdminClient<N> {
    /// Defines a bridge.
    pub async fn define_bridge(
        &self,
        name: &Name,
        spec: &BridgeSpec,
    ) -> Result<Answer<BridgeReport>, AdminError> {
        request!(self, DefineBridge { name: name.clone(), wish: spec.clone() })
    }

    /// All bridges, by name.
    pub async fn bridges(&self) -> Result<Answer<BridgeList>, AdminError> {
        request!(self, Bridges {})
    }

    /// Pauses a bridge, resumes it, or lets it begin anew.
    pub async fn change_bridge(
        &self,
        name: &Name,
        change: BridgeChange,
    ) -> Result<Answer<BridgeReport>, AdminError> {
        request!(self, ChangeBridge { name: name.clone(), change })
    }

    /// Removes a bridge with its proxies.
    pub async fn remove_bridge(&self, name: &Name) -> Result<Answer<BridgeRemoved>, AdminError> {
        request!(self, RemoveBridge { name: name.clone() })
    }
}
