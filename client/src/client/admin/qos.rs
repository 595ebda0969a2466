//! The admin client's operations on QoS properties, admins and proxies.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{
    Level, Name, Qos, QosKey, QosSetting, QosSource, QosValues, Side, Subscription, TypePattern,
};
use crate::wire::admin::{
    AdminChanged, Answer, ChannelReport, Cut, QosReport, QosSpec, Subscribed, Target,
};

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
        Ok(answer.map(|report| report.into_values(&above)))
    }

    /// Sets QoS properties, and returns the new values and when they took effect. A setting without
    /// a value unsets its property. If one setting is invalid, none is applied.
    pub async fn change_qos(
        &self,
        target: &Target,
        settings: &[QosSetting],
    ) -> Result<(Answer<QosValues>, Cut), AdminError> {
        let spec = settings.iter().map(|(key, value)| (key.to_string(), key.show(*value)));
        self.change_qos_as_text(target, &spec.collect()).await
    }

    /// Like [`Self::change_qos`], with names and values as a user writes them. Only this form can set
    /// `dead_letter_channel`.
    pub async fn change_qos_as_text(
        &self,
        target: &Target,
        spec: &QosSpec,
    ) -> Result<(Answer<QosValues>, Cut), AdminError> {
        // Read first, so that no request can fail after the change was made.
        let above = self.levels_above(&self.qos(target).await?.value).await?;
        let answer = request!(
            self,
            SetQos { target: target.clone(), wish: spec.clone(), accepted: self.accepted.clone() }
        )?;
        let cut = answer.value.cut;
        Ok((answer.map(|set| set.report.into_values(&above)), cut))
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

impl<N: Net> AdminClient<N> {
    /// Adds and removes patterns of the event types that an admin or a proxy receives. Idempotent.
    pub async fn subscribe(
        &self,
        target: &Target,
        add: &[TypePattern],
        remove: &[TypePattern],
    ) -> Result<Answer<Subscribed>, AdminError> {
        request!(
            self,
            Subscribe {
                target: target.clone(),
                add: add.to_vec(),
                remove: remove.to_vec(),
                accepted: self.accepted.clone()
            }
        )
    }
}
