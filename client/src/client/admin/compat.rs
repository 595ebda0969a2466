//! Methods that a release has offered and that the product no longer uses.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{Name, QosChange, Side, Subscription};
use crate::wire::admin::{
    AdminChanged, Answer, ChannelListing, ChannelReport, QosSet, StatusReport, Target, qos_spec,
};

/// For the QoS properties that [`Property`](crate::types::Property) names.
impl<N: Net> AdminClient<N> {
    /// Creates a channel with the given QoS properties.
    pub async fn create_channel(
        &self,
        name: &Name,
        qos: &[QosChange],
    ) -> Result<Answer<ChannelReport>, AdminError> {
        request!(self, CreateChannel { name: name.clone(), qos: qos_spec(qos) })
    }

    /// Sets QoS properties. A change without a value unsets its property, which is then inherited.
    /// If one change is invalid, none is applied.
    pub async fn set_qos(
        &self,
        target: &Target,
        changes: &[QosChange],
    ) -> Result<Answer<QosSet>, AdminError> {
        request!(self, SetQos { target: target.clone(), wish: qos_spec(changes) })
    }

    /// Creates a consumer or supplier admin. `types` limits the event types that a consumer admin's
    /// proxies receive.
    pub async fn create_admin(
        &self,
        channel: &Name,
        side: Side,
        name: &Name,
        qos: &[QosChange],
        types: &Subscription,
    ) -> Result<Answer<AdminChanged>, AdminError> {
        let (channel, name, types) = (channel.clone(), name.clone(), types.clone());
        request!(self, CreateAdmin { channel, side, name, qos: qos_spec(qos), types })
    }

    #[doc(hidden)]
    pub async fn status_with_system(
        &self,
        stale: bool,
    ) -> Result<Answer<StatusReport>, AdminError> {
        self.status_report(stale).await
    }

    #[doc(hidden)]
    pub async fn channels_with_system(&self) -> Result<Answer<ChannelListing>, AdminError> {
        self.channel_listing().await
    }
}
