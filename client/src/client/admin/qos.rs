//! The admin client's operations on QoS properties, admins and proxies.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{
    Level, Name, Qos, QosChange, QosKey, QosSetting, QosSource, QosValues, Side, Subscription,
    TypePattern,
};
use crate::wire::admin::{
    AdminChanged, AdminList, Answer, ChannelReport, Cut, OfferedTypes, ProxyCreated, ProxySpec,
    QosReport, QosSet, QosSpec, QosValidation, Subscribed, Suspension, Target, qos_spec,
};

/// The operations that take and report every QoS property, by its [`QosKey`].
impl<N: Net> AdminClient<N> {
    /// Creates a channel with the given QoS properties.
    pub async fn create_channel_with(
        &self,
        name: &Name,
        qos: &Qos,
    ) -> Result<Answer<ChannelReport>, AdminError> {
        request!(self, CreateChannel { name: name.clone(), qos: qos.to_spec() })
    }

    /// Creates a consumer or supplier admin. The patterns of `subscription` limit the event types
    /// that a consumer admin's proxies receive; its filter applies on either side.
    pub async fn create_admin_with(
        &self,
        channel: &Name,
        side: Side,
        name: &Name,
        qos: &Qos,
        subscription: &Subscription,
    ) -> Result<Answer<AdminChanged>, AdminError> {
        let (channel, name, types) = (channel.clone(), name.clone(), subscription.clone());
        request!(self, CreateAdmin { channel, side, name, qos: qos.to_spec(), types })
    }

    /// Reports the own and inherited values of all properties of a channel, an admin, a proxy or a
    /// lane. It may take one request for each level.
    pub async fn qos_values(&self, target: &Target) -> Result<Answer<QosValues>, AdminError> {
        let answer = self.qos(target).await?;
        let above = self.levels_above(&answer.value).await?;
        Ok(map(answer, |report| report.into_values(&above)))
    }

    /// Sets QoS properties, and returns the new values and when they took effect. A setting without
    /// a value unsets its property. If one setting is invalid, none is applied.
    pub async fn change_qos(
        &self,
        target: &Target,
        settings: &[QosSetting],
    ) -> Result<(Answer<QosValues>, Cut), AdminError> {
        // Read first, so that no request can fail after the change was made.
        let above = self.levels_above(&self.qos(target).await?.value).await?;
        let wish = settings.iter().map(|(key, value)| (key.to_string(), key.show(*value)));
        let wish: QosSpec = wish.collect();
        let answer = request!(self, SetQos { target: target.clone(), wish })?;
        let cut = answer.value.cut;
        Ok((map(answer, |set| set.report.into_values(&above)), cut))
    }

    /// What is set at the levels above the target of `report`. Empty if the report already has
    /// every property of its level.
    async fn levels_above(&self, report: &QosReport) -> Result<Vec<(QosSource, Qos)>, AdminError> {
        let is_complete = QosKey::at(report.level).all(|key| key.property().is_some());
        if is_complete || report.level == Level::Channel {
            return Ok(Vec::new());
        }
        let channel = || report.channel.clone();
        let side = match report.level {
            Level::Proxy => Some(Side::Consumer),
            Level::Lane => Some(Side::Supplier),
            _ => None,
        };
        let admin = side.zip(report.admin.clone());
        let admin = admin.map(|(side, admin)| Target::Admin { channel: channel(), side, admin });
        let mut levels = Vec::new();
        for target in admin.into_iter().chain([Target::Channel { channel: channel() }]) {
            levels.push((QosSource::of(target.level()), self.qos(&target).await?.value.qos));
        }
        Ok(levels)
    }
}

fn map<T, U>(answer: Answer<T>, convert: impl FnOnce(T) -> U) -> Answer<U> {
    let Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value } = answer;
    Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value: convert(value) }
}

/// Admins and proxies, and the QoS properties that [`Property`](crate::types::Property) names.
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
