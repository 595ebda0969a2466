//! The channels and the proxy of a queue: their settings, and the creation of those that are missing.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tracing::Span;

use super::Admin;
use crate::client::AdminError;
use crate::client::trace::Propagation;
use crate::types::unstable::QosEntry;
use crate::types::{
    Cause, Code, Name, PropertyValue, QosKey, QosValues, Rejection, Start, Subscription,
};
use crate::wire::admin::{AdminServiceRequest, ProxySpec, QosSpec, Target};

pub(super) const PROXY: &str = "workers";
const ATTEMPTS: &str = "max_deliveries";
/// The settings of a new proxy.
pub(super) const PROXY_QOS: [(&str, &str); 2] =
    [("max_deliveries", "25"), ("redelivery_delay_max", "1h")];

/// Who needs a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// It goes on if the queue has other values than its options, because a refused job may be lost.
    Caller,
    /// It refuses to run jobs under other values than its options.
    Worker,
}

/// The settings of a [`Queue`](super::Queue). Names and values of properties are written as on the command line.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
#[must_use]
pub struct QueueOptions {
    /// How long results and progress are kept, in the channel `NAME.results`. Default: they are not.
    pub keep_results: Option<Duration>,
    /// The properties of the proxy `workers`. A new one also gets `redelivery_delay_max=1h`, and
    /// `max_deliveries=25` unless it keeps an order.
    pub qos: QosSpec,
    /// The properties of the channel.
    pub channel_qos: QosSpec,
    /// Whether to change a property for which somebody has chosen another value. Otherwise a worker then ends
    /// with an error, and other calls log the difference. A property without a chosen value is always set.
    pub update: bool,
    /// Whether a change may lose events. Otherwise it is not made: a worker ends with an error, and other calls
    /// log it.
    pub accept_losses: bool,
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

    /// Sets [`accept_losses`](#structfield.accept_losses).
    pub fn accept_losses(self, accept_losses: bool) -> QueueOptions {
        QueueOptions { accept_losses, ..self }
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
        role: Role,
    ) -> Result<(), AdminError> {
        self.qos.iter().chain(&self.channel_qos).try_for_each(check_unit)?;
        let target = Target::Channel { channel: channel.clone() };
        self.ensure_part(admin, target, &[], &self.channel_qos, role).await?;
        // A proxy's own default would hide what the caller has given for the channel.
        let is_ordered = keeps_order(&self.channel_qos);
        let defaults = PROXY_QOS.into_iter().filter(|(name, _)| {
            !(self.channel_qos.contains_key(*name) || (is_ordered && *name == ATTEMPTS))
        });
        let target = Target::Proxy { channel: channel.clone(), proxy: proxy.clone() };
        self.ensure_part(admin, target, &Vec::from_iter(defaults), &self.qos, role).await?;
        self.ensure_results(admin, results, role).await
    }

    /// Creates only the channel of results, if the queue keeps them.
    pub(super) async fn ensure_results(
        &self,
        admin: &Admin,
        results: Option<&Name>,
        role: Role,
    ) -> Result<(), AdminError> {
        let Some((results, age)) = results.zip(self.keep_results) else { return Ok(()) };
        let age = format!("{}ms", age.as_micros().div_ceil(1000));
        let given =
            QosSpec::from([("keep_last".into(), "true".into()), ("keep_last_age".into(), age)]);
        let target = Target::Channel { channel: results.clone() };
        match self
            .ensure_part(admin, target.clone(), &[("history_events", "0")], &given, role)
            .await
        {
            Err(AdminError::Refused(why)) if lacks_right(&why) => match admin.qos(&target).await {
                Ok(_) => Err(AdminError::Refused(why)),
                // A user who only enqueues does not need it. Calls that do are refused themselves.
                Err(AdminError::Refused(_)) => Ok(()),
                Err(error) => Err(error),
            },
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
        role: Role,
    ) -> Result<(), AdminError> {
        let values = match admin.qos_values(&target).await {
            Ok(answer) => answer.value,
            Err(AdminError::Refused(why))
                if matches!(why.code, Code::UnknownChannel | Code::UnknownProxy) =>
            {
                let mut qos = QosSpec::from_iter(
                    defaults.iter().map(|&(name, value)| (name.into(), value.into())),
                );
                if keeps_order(given) {
                    qos.remove(ATTEMPTS);
                }
                qos.extend(given.clone());
                create(admin, &target, qos).await?;
                // Another process may have been quicker, with other values.
                admin.qos_values(&target).await?.value
            }
            Err(error) => return Err(error),
        };
        let mut differing = given.clone();
        differing.retain(|name, text| !is_in_effect(&values, name, text));
        if differing.is_empty() {
            return Ok(());
        }
        let is_named = is_chosen(&values, ATTEMPTS, defaults)
            || given.keys().any(|name| name.parse::<QosKey>().ok() == Some(QosKey::MAX_DELIVERIES));
        let has_default = defaults.iter().any(|(name, _)| *name == ATTEMPTS);
        let lifts_limit = |changed: &QosSpec| has_default && !is_named && keeps_order(changed);
        if self.update {
            let mut all = given.clone();
            if lifts_limit(&differing) {
                all.insert(ATTEMPTS.into(), "0".into());
            }
            match self.change(admin, &target, &all, role).await {
                Err(AdminError::Refused(why)) if role == Role::Caller && lacks_right(&why) => {}
                changed => return changed,
            }
        }
        let (chosen, mut unchosen): (QosSpec, QosSpec) =
            differing.into_iter().partition(|(name, _)| is_chosen(&values, name, defaults));
        if lifts_limit(&unchosen) {
            unchosen.insert(ATTEMPTS.into(), "0".into());
        }
        if !unchosen.is_empty() {
            self.change(admin, &target, &unchosen, role).await?;
        }
        if chosen.is_empty() {
            return Ok(());
        }
        let message = format!("{target} has other values than {chosen:?}");
        let hint = "give the present values or none, or set QueueOptions::update as a user with the right manage";
        if role == Role::Worker {
            let is_proxy = matches!(target, Target::Proxy { .. });
            let code = if is_proxy { Code::ProxyExists } else { Code::ChannelExists };
            return Err(AdminError::Refused(Rejection::new(code, message).hint(hint)));
        }
        tracing::warn!("{message}, and keeps them; {hint}");
        Ok(())
    }

    async fn change(
        &self,
        admin: &Admin,
        target: &Target,
        qos: &QosSpec,
        role: Role,
    ) -> Result<(), AdminError> {
        let admin = if self.accept_losses { admin.accepting_losses() } else { admin.clone() };
        match admin.change_qos_as_text(target, qos).await {
            Err(AdminError::Refused(why)) if role == Role::Caller && needs_consent(&why) => {
                let hint = "give the present values or none, or set QueueOptions::accept_losses";
                tracing::warn!("{target} keeps its values: {}; {hint}", why.message);
                Ok(())
            }
            changed => changed.map(drop),
        }
    }
}

/// Whether a queue gets no limit of attempts, which would let later jobs pass.
fn keeps_order(qos: &QosSpec) -> bool {
    qos.iter().any(|(name, text)| {
        let plain = format!("{name}={text}").replace(['_', '-'], "").to_lowercase();
        matches!(plain.as_str(), "orderbykey=true" | "exclusiveconsumer=true" | "maxinflight=1")
    })
}

/// Refuses a bare number that loses something if it was not meant as milliseconds.
fn check_unit((name, text): (&String, &String)) -> Result<(), AdminError> {
    let key = name.parse::<QosKey>().ok();
    let Some(loss) = key.and_then(|key| key.loss_without_unit(text)) else { return Ok(()) };
    let message = format!("{name}={text} has no unit, and after that time {loss}");
    let hint = format!("write {text}s or {text}ms");
    Err(AdminError::Refused(Rejection::new(Code::BadRequest, message).hint(hint)))
}

async fn create(admin: &Admin, target: &Target, qos: QosSpec) -> Result<(), AdminError> {
    let created = if let Target::Proxy { channel, proxy } = target {
        let (name, types) = (proxy.clone(), Subscription::default());
        // It gets the events that wait for it, and none that have ended before.
        let spec = ProxySpec { name, start: Start::UNSET, admin: None, qos, types };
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

/// A quota and a change that needs consent are refused with the same code.
fn lacks_right(rejection: &Rejection) -> bool {
    rejection.code == Code::NotAllowed && rejection.quota().is_none() && !needs_consent(rejection)
}

fn needs_consent(rejection: &Rejection) -> bool {
    matches!(rejection.cause(), Some(Cause::NeedsConsent))
}

/// Whether a property has a stored value, other than the default that a new queue gets.
fn is_chosen(values: &QosValues, name: &str, defaults: &[(&str, &str)]) -> bool {
    let Ok(key) = name.parse::<QosKey>() else { return false };
    let is_default = |(name, text): &(&str, &str)| {
        name.parse::<QosKey>().is_ok_and(|of| of == key) && is_in_effect(values, name, text)
    };
    values.properties.iter().any(|found| found.property == key && found.own.is_some())
        && !defaults.iter().any(is_default)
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
