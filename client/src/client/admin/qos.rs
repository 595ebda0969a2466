//! Quality of service, admins and proxies.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{Name, QosChange, Side, Subscription, TypePattern};
use crate::wire::admin::{
    AdminChanged, AdminList, Answer, ChannelReport, OfferedTypes, ProxyCreated, ProxySpec,
    QosReport, QosSet, QosSpec, QosValidation, Subscribed, Suspension, Target, qos_wish,
};

impl<N: Net> AdminClient<N> {
    /// Creates a channel, and sets this for it.
    pub async fn create_channel(
        &self,
        name: &Name,
        qos: &[QosChange],
    ) -> Result<Answer<ChannelReport>, AdminError> {
        request!(self, CreateChannel { name: name.clone(), qos: qos_wish(qos) })
    }

    /// What is set for a channel, an admin, a proxy or a lane, and what it inherits.
    pub async fn qos(&self, target: &Target) -> Result<Answer<QosReport>, AdminError> {
        request!(self, Qos { target: target.clone() })
    }

    /// Sets properties, or inherits them again: all of it, or nothing.
    pub async fn set_qos(
        &self,
        target: &Target,
        changes: &[QosChange],
    ) -> Result<Answer<QosSet>, AdminError> {
        request!(self, SetQos { target: target.clone(), wish: qos_wish(changes) })
    }

    /// Whether properties could be set so; changes nothing.
    pub async fn validate_qos(
        &self,
        target: &Target,
        spec: &QosSpec,
    ) -> Result<Answer<QosValidation>, AdminError> {
        request!(self, ValidateQos { target: target.clone(), wish: spec.clone() })
    }

    /// The admins of a channel, of both sides.
    pub async fn admins(&self, channel: &Name) -> Result<Answer<AdminList>, AdminError> {
        request!(self, Admins { channel: channel.clone() })
    }

    /// Creates an admin.
    pub async fn create_admin(
        &self,
        channel: &Name,
        side: Side,
        name: &Name,
        qos: &[QosChange],
        types: &Subscription,
    ) -> Result<Answer<AdminChanged>, AdminError> {
        let (channel, name, types) = (channel.clone(), name.clone(), types.clone());
        request!(self, CreateAdmin { channel, side, name, qos: qos_wish(qos), types })
    }

    /// Removes an admin with its proxies or lanes; what it was.
    pub async fn remove_admin(
        &self,
        channel: &Name,
        side: Side,
        name: &Name,
    ) -> Result<Answer<AdminChanged>, AdminError> {
        request!(self, RemoveAdmin { channel: channel.clone(), side, name: name.clone() })
    }

    /// Creates a durable proxy, or finds the one that is as asked for: harmless to repeat.
    pub async fn create_proxy(
        &self,
        channel: &Name,
        spec: &ProxySpec,
    ) -> Result<Answer<ProxyCreated>, AdminError> {
        request!(self, CreateProxy { channel: channel.clone(), wish: spec.clone() })
    }

    /// Changes which types of events an admin or a proxy wants: harmless to repeat.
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

    /// The types of a channel's retained events.
    pub async fn offered_types(&self, channel: &Name) -> Result<Answer<OfferedTypes>, AdminError> {
        request!(self, OfferedTypes { channel: channel.clone() })
    }

    /// Suspends an admin, a proxy or a lane, or ends that.
    pub async fn suspend(
        &self,
        target: &Target,
        suspended: bool,
    ) -> Result<Answer<Suspension>, AdminError> {
        request!(self, Suspend { target: target.clone(), suspended })
    }
}
