//! The admin client's operations on bridges to other clusters.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{BridgeSpec, Name};
use crate::wire::admin::{Answer, BridgeChange, BridgeList, BridgeRemoved, BridgeReport};

impl<N: Net> AdminClient<N> {
    /// Defines a bridge to another cluster.
    pub async fn define_bridge(
        &self,
        name: &Name,
        spec: &BridgeSpec,
    ) -> Result<Answer<BridgeReport>, AdminError> {
        request!(self, DefineBridge { name: name.clone(), wish: spec.clone() })
    }

    /// Lists all bridges, sorted by name.
    pub async fn bridges(&self) -> Result<Answer<BridgeList>, AdminError> {
        request!(self, Bridges {})
    }

    /// Pauses, resumes or reseeds a bridge. Pausing and resuming are idempotent.
    pub async fn change_bridge(
        &self,
        name: &Name,
        change: BridgeChange,
    ) -> Result<Answer<BridgeReport>, AdminError> {
        request!(self, ChangeBridge { name: name.clone(), change })
    }

    /// Removes a bridge and its proxies. The answer names proxies that may remain at the peer.
    pub async fn remove_bridge(&self, name: &Name) -> Result<Answer<BridgeRemoved>, AdminError> {
        request!(self, RemoveBridge { name: name.clone() })
    }
}
