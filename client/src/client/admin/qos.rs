//! The admin client's operations on QoS properties, admins and proxies.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{Name, QosChange, Side, Subscription, TypePattern};
use crate::wire::admin::{
    AdminChanged, AdminList, Answer, ChannelReport, OfferedTypes, ProxyCreated, ProxySpec,
    QosReport, QosSet, QosSpec, QosValidation, Subscribed, Suspension, Target, qos_spec,
};

impl<N: Net> AdminClient<N> {
    /// Creates a channel with the given QoS properties.
    pub async fn create_channel(
        &self,
        name: &Name,
        qos: &[QosChange],
    ) -> Result<Answer<ChannelReport>, AdminError> {
        request!(self, CreateChannel { name: name.clone(), qos: qos_spec(qos) })
    }

    /// Reports the own and inherited QoS properties of a channel, an admin, a proxy or a lane.
    pub async fn qos(&self, target: &Target) -> Result<Answer<QosReport>, AdminError> {
        request!(self, Qos { target: target.clone() })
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

    /// Checks whether the properties could be set, and changes nothing.
    pub async fn validate_qos(
        &self,
        target: &Target,
        spec: &QosSpec,
    ) -> Result<Answer<QosValidation>, AdminError> {
        request!(self, ValidateQos { target: target.clone(), wish: spec.clone() })
    }

    /// Lists the consumer and supplier admins of a channel.
    pub async fn admins(&self, channel: &Name) -> Result<Answer<AdminList>, AdminError> {
        request!(self, Admins { channel: channel.clone() })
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

    /// Removes an admin with its proxies or lanes, and returns its last report.
    pub async fn remove_admin(
        &self,
        channel: &Name,
        side: Side,
        name: &Name,
    ) -> Result<Answer<AdminChanged>, AdminError> {
        request!(self, RemoveAdmin { channel: channel.clone(), side, name: name.clone() })
    }

    /// Creates a durable proxy, or returns the existing one if it matches `spec`. Idempotent.
    pub async fn create_proxy(
        &self,
        channel: &Name,
        spec: &ProxySpec,
    ) -> Result<Answer<ProxyCreated>, AdminError> {
        request!(self, CreateProxy { channel: channel.clone(), wish: spec.clone() })
    }

    /// Adds and removes patterns of the event types that an admin or a proxy receives. Idempotent.
    pub async fn subscribe(
        &self,
        target: &Target,
        add: &[TypePattern],
        remove: &[TypePattern],
    ) -> Result<Answer<Subscribed>, AdminError> {
        request!(
            self,
            Subscribe { target: target.clone(), add: add.to_vec(), remove: remove.to_vec() }
        )
    }

    /// Lists the types of a channel's retained events.
    pub async fn offered_types(&self, channel: &Name) -> Result<Answer<OfferedTypes>, AdminError> {
        request!(self, OfferedTypes { channel: channel.clone() })
    }

    /// Suspends or resumes an admin, a proxy or a lane. A suspended proxy delivers nothing, and a
    /// suspended lane accepts nothing.
    pub async fn suspend(
        &self,
        target: &Target,
        suspended: bool,
    ) -> Result<Answer<Suspension>, AdminError> {
        request!(self, Suspend { target: target.clone(), suspended })
    }
}
