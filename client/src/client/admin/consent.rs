//! The admin client's consent to losses, and the changes that need it and belong to no other file.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{BridgeUpdate, Name, QuotaSpec, Start};
use crate::wire::admin::{
    AcceptedLosses, Answer, BridgeUpdated, LossConsent, ProxyMoved, QuotaReport,
};

/// Changes that can lose events as a side effect.
impl<N: Net> AdminClient<N> {
    /// A clone whose changes may lose events as a side effect: of properties, filters, types, positions, quotas
    /// and bridges. Otherwise such a change is refused with [`Cause::NeedsConsent`](crate::types::Cause).
    pub fn accepting_losses(&self) -> AdminClient<N> {
        self.accepting(None)
    }

    /// A clone that accepts only these losses, or with `None` all.
    #[doc(hidden)]
    pub fn accepting(&self, accepted: Option<AcceptedLosses>) -> AdminClient<N> {
        AdminClient { accepted: Some(LossConsent::of(accepted)), ..self.clone() }
    }

    /// Moves a proxy back into history or forward, so that every retained event from `start` on is pending.
    /// The proxy gets a new id and a new ledger.
    pub async fn seek(
        &self,
        channel: &Name,
        proxy: &Name,
        start: Start,
    ) -> Result<Answer<ProxyMoved>, AdminError> {
        let (channel, proxy, accepted) = (channel.clone(), proxy.clone(), self.accepted.clone());
        request!(self, Seek { channel, proxy, start, accepted })
    }

    /// Changes a bridge, all or nothing. The legs that stay keep their waiting events.
    pub async fn update_bridge(
        &self,
        name: &Name,
        update: &BridgeUpdate,
    ) -> Result<Answer<BridgeUpdated>, AdminError> {
        let (name, update, accepted) = (name.clone(), update.clone(), self.accepted.clone());
        request!(self, UpdateBridge { name, update, accepted })
    }

    /// Creates a quota, or replaces all of it. A limit below the present use refuses only what is new, but
    /// history beyond `max_bytes` is trimmed at once.
    pub async fn set_quota(
        &self,
        name: &Name,
        spec: &QuotaSpec,
    ) -> Result<Answer<QuotaReport>, AdminError> {
        let (name, spec, accepted) = (name.clone(), spec.clone(), self.accepted.clone());
        request!(self, SetQuota { name, spec, accepted })
    }
}
