//! The channels and the proxy of a queue: their settings, and the creation of those that are missing.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tracing::Span;

use super::Admin;
use crate::client::AdminError;
use crate::client::trace::Propagation;
use crate::types::unstable::QosEntry;
use crate::types::{Code, Name, PropertyValue, QosKey, QosValues, Rejection, Start, Subscription};
use crate::wire::admin::{AdminServiceRequest, ProxySpec, QosSpec, Target};

pub(super) const PROXY: &str = "workers";
/// The settings of a new proxy.
pub(super) const PROXY_QOS: [(&str, &str); 2] =
    [("max_deliveries", "25"), ("redelivery_delay_max", "1h")];

/// The settings of a [`Queue`](super::Queue). Names and values of properties are written as on the command line.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
#[must_use]
pub struct QueueOptions {
    /// How long results and progress are kept, in the channel `NAME.results`. Default: they are not.
    pub keep_results: Option<Duration>,
    /// The properties of the proxy `workers`. A new one also gets `max_deliveries=25` and
    /// `redelivery_delay_max=1h`.
    pub qos: QosSpec,
    /// The properties of the channel.
    pub channel_qos: QosSpec,
    /// Whether to change the settings of a queue that exists. Otherwise a difference is logged.
    pub update: bool,
    pub(super) trace: Option<Propagation>,
}

impl QueueOptions {
    /// Sets [`keep_results`](#structfield.keep_results).
    pub fn keep_results(self, time: Duration) -> QueueOptions {
        QueueOptions { keep_results: Some(time), ..self }
    }

    /// Adds a property of the proxy, such as `qos("ack_wait", "2m")`.
    pub fn qos(mut self, property: &str, value: impl ToString) -> QueueOptions {
        self.qos.insert(property.into(), value.to_string());
        self
    }

    /// Adds a property of the channel.
    pub fn channel_qos(mut self, property: &str, value: impl ToString) -> QueueOptions {
        self.channel_qos.insert(property.into(), value.to_string());
        self
    }

    /// Sets [`update`](#structfield.update).
    pub fn update(self, update: bool) -> QueueOptions {
        QueueOptions { update, ..self }
    }

    /// Carries the caller's trace to the job's span, and on to the events that the job publishes. `inject` writes
    /// the current `traceparent` and `tracestate`, and `extract` makes them the parent of a span.
    pub fn trace(
        self,
        inject: impl Fn(&mut HashMap<String, String>) + Send + Sync + 'static,
        extract: impl Fn(&Span, &HashMap<String, String>) + Send + Sync + 'static,
    ) -> QueueOptions {
        let trace = Propagation { inject: Arc::new(inject), extract: Arc::new(extract) };
        QueueOptions { trace: Some(trace), ..self }
    }

    /// Creates the parts that are missing. Concurrent calls may each try, which is harmless.
    pub(super) async fn ensure(
        &self,
        admin: &Admin,
        (channel, proxy): (&Name, &Name),
        results: Option<&Name>,
    ) -> Result<(), AdminError> {
        let of_channel = |channel: &Name| Target::Channel { channel: channel.clone() };
        self.ensure_part(admin, of_channel(channel), &[], &self.channel_qos).await?;
        // A proxy's own default would hide what the caller has given for the channel.
        let defaults =
            PROXY_QOS.into_iter().filter(|(name, _)| !self.channel_qos.contains_key(*name));
        let target = Target::Proxy { channel: channel.clone(), proxy: proxy.clone() };
        self.ensure_part(admin, target, &Vec::from_iter(defaults), &self.qos).await?;
        let Some((results, age)) = results.zip(self.keep_results) else { return Ok(()) };
        let age = format!("{}ms", age.as_micros().div_ceil(1000));
        let given =
            QosSpec::from([("keep_last".into(), "true".into()), ("keep_last_age".into(), age)]);
        match self.ensure_part(admin, of_channel(results), &[("history_events", "0")], &given).await
        {
            // A user who only enqueues does not need it. Calls that do are refused themselves.
            Err(AdminError::Refused(why)) if lacks_right(&why) => Ok(()),
            ensured => ensured,
        }
    }

    /// The defaults count only for a part that is new.
    async fn ensure_part(
        &self,
        admin: &Admin,
        target: Target,
        defaults: &[(&str, &str)],
        given: &QosSpec,
    ) -> Result<(), AdminError> {
        let values = match admin.qos_values(&target).await {
            Ok(answer) => answer.value,
            Err(AdminError::Refused(why))
                if matches!(why.code, Code::UnknownChannel | Code::UnknownProxy) =>
            {
                let mut qos = QosSpec::from_iter(
                    defaults.iter().map(|&(name, value)| (name.into(), value.into())),
                );
                qos.extend(given.clone());
                return create(admin, &target, qos).await;
            }
            Err(error) => return Err(error),
        };
        if given.iter().all(|(name, text)| is_in_effect(&values, name, text)) {
            return Ok(());
        }
        let mut advice = "set QueueOptions::update";
        if self.update {
            match admin.change_qos_as_text(&target, given).await {
                Err(AdminError::Refused(why)) if lacks_right(&why) => {
                    advice = "use a user with the right manage"
                }
                changed => return changed.map(drop),
            }
        }
        tracing::warn!(
            "{target} keeps its settings, which differ from {given:?}; to change them, {advice}"
        );
        Ok(())
    }
}

async fn create(admin: &Admin, target: &Target, qos: QosSpec) -> Result<(), AdminError> {
    let created = if let Target::Proxy { channel, proxy } = target {
        let (name, types) = (proxy.clone(), Subscription::default());
        let spec = ProxySpec { name, start: Start::All, admin: None, qos, types };
        admin.create_proxy(channel, &spec).await.map(drop)
    } else {
        admin
            .send(AdminServiceRequest::CreateChannel { name: target.channel().clone(), qos })
            .await
            .map(drop)
    };
    match created {
        Err(AdminError::Refused(why))
            if matches!(why.code, Code::ChannelExists | Code::ProxyExists) =>
        {
            Ok(())
        }
        created => created,
    }
}

/// A quota refuses with the same code, and then something is certainly missing.
fn lacks_right(rejection: &Rejection) -> bool {
    rejection.code == Code::NotAllowed && rejection.quota().is_none()
}

fn is_in_effect(values: &QosValues, name: &str, text: &str) -> bool {
    let Some(entry) = name.parse().ok().and_then(|key| QosEntry::parse(key, text).ok()) else {
        return false;
    };
    let has = |(key, value): (QosKey, Option<i64>)| {
        let found = values.properties.iter().find(|found| found.property == key);
        found.is_some_and(|found| match (entry.channel(), value) {
            (Some(channel), _) => found.effective == PropertyValue::Word(channel.to_string()),
            (None, Some(value)) => found.effective == PropertyValue::of(key, value),
            (None, None) => found.own.is_none(),
        })
    };
    entry.settings().all(has)
}
