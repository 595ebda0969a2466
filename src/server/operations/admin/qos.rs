//! Admin operations on QoS properties, admins and proxies.

mod target;

use aqueduct_client::unstable::QosEntry;

use self::target::unknown_admin;
pub(super) use self::target::{ResolvedTarget, find_channel};
use super::context::{AdminContext, after_change};
use super::drafts::{Draft, finished};
use super::filters::check_filter;
use super::rejections::unexpected_reply;
use super::report;
use crate::core::filter;
use crate::core::machine::{self, Channel, Command, Machine, Proxy, Reply};
use crate::types::{
    Code, EventType, Level, Name, QosKey, QosSetting, QosSource, Rejection, Side, Subscription,
    TypePattern, Webhook, advice,
};
use crate::wire::admin::{
    AdminChanged, AdminList, AdminReport, ChannelReport, Cut, OfferedType, OfferedTypes,
    PropertyReport, PropertyValue, ProxyCreated, ProxySpec, QosFault, QosReport, QosSet, QosSpec,
    QosValidation, Subscribed, Suspension, Target,
};

impl AdminContext {
    /// Reports a target's own and inherited properties, from this node's state machine.
    pub async fn qos(&self, target: &Target) -> Result<QosReport, Rejection> {
        self.replica().read(|machine| qos_report(machine, target))
    }

    /// Checks whether `requested` could be applied to the target in its current state, and lists the
    /// properties of its level.
    pub async fn validate_qos(
        &self,
        target: &Target,
        requested: &QosSpec,
    ) -> Result<QosValidation, Rejection> {
        let (of, level) = (self.machine_target(target)?, target.level());
        let mut answer = QosValidation::new(level, requested);
        let entries = QosValidation::entries(level, requested).unwrap_or_default();
        for ((name, value), entry) in requested.iter().zip(entries) {
            let check = |machine: &Machine| match entry.channel() {
                Some(name) => {
                    let source = find_channel(machine, target.channel())?.id();
                    machine.check_dead_letter_channel(source, name)
                }
                None => machine.check_settings(&of, &[entry.setting()]),
            };
            let checked = entry
                .settings()
                .try_for_each(|one| self.check_known(one))
                .and_then(|()| self.replica().read(check));
            if let Err(rejection) = checked {
                answer.errors.push(QosFault::for_now(name, value, &rejection));
            }
        }
        answer.ok = answer.errors.is_empty();
        Ok(answer)
    }

    /// Sets all properties of `requested`, or none.
    pub async fn set_qos(&self, target: &Target, requested: &QosSpec) -> Result<QosSet, Rejection> {
        let cut = cut(self.commit(self.draft_qos(target.clone(), requested)?).await?)?;
        Ok(QosSet { report: self.qos(target).await.map_err(after_change)?, cut })
    }

    pub(super) fn draft_qos(
        &self,
        target: Target,
        requested: &QosSpec,
    ) -> Result<Draft, Rejection> {
        let settings = self.settings(target.level(), requested, &target.to_string())?;
        Ok(Box::new(move |machine| {
            Ok(set_command(ResolvedTarget::new(machine, &target)?.target(), &settings))
        }))
    }

    pub(super) fn draft_channel(
        &self,
        name: &Name,
        requested: &QosSpec,
    ) -> Result<Draft, Rejection> {
        let settings = self.settings(Level::Channel, requested, &format!("channel '{name}'"))?;
        Ok(finished(Command::CreateChannel {
            name: name.clone(),
            qos: QosEntry::collect(settings),
        }))
    }

    /// Creates a channel with the given properties.
    pub async fn create_channel(
        &self,
        name: &Name,
        requested: &QosSpec,
    ) -> Result<ChannelReport, Rejection> {
        match self.commit(self.draft_channel(name, requested)?).await? {
            Reply::ChannelCreated { .. } => self.channel(name).await.map_err(after_change),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Lists the consumer and supplier admins of a channel.
    pub async fn admins(&self, channel: &Name) -> Result<AdminList, Rejection> {
        self.replica().read(|machine| {
            let found = find_channel(machine, channel)?;
            Ok(AdminList { channel: channel.clone(), admins: report::admins(machine, found) })
        })
    }

    /// Creates an admin.
    pub async fn create_admin(
        &self,
        channel: &Name,
        side: Side,
        name: &Name,
        requested: &QosSpec,
        types: Subscription,
    ) -> Result<AdminChanged, Rejection> {
        let draft = self.draft_admin(channel.clone(), side, name.clone(), requested, types)?;
        let cut = cut(self.commit(draft).await?)?;
        let admin = self.admin(channel, side, name).map_err(after_change)?;
        Ok(AdminChanged { channel: channel.clone(), admin, cut })
    }

    pub(super) fn draft_admin(
        &self,
        channel: Name,
        side: Side,
        name: Name,
        requested: &QosSpec,
        types: Subscription,
    ) -> Result<Draft, Rejection> {
        let level = side.admin_level();
        let qos =
            QosEntry::collect(self.settings(level, requested, &format!("{level} '{name}'"))?);
        Ok(Box::new(move |machine| {
            let found = find_channel(machine, &channel)?;
            let stored = found.admins().get(side, &name).unwrap_or_default();
            filter::check_new_patterns(types.iter(), Some(&stored.types))?;
            check_filter(machine, &types, stored.types.filter())?;
            Ok(Command::CreateAdmin { channel: found.id(), side, name, qos, types })
        }))
    }

    /// Removes an admin with its proxies or lanes, and returns its last report.
    pub async fn remove_admin(
        &self,
        channel: &Name,
        side: Side,
        name: &Name,
    ) -> Result<AdminChanged, Rejection> {
        let admin = self.admin(channel, side, name)?;
        let cut =
            cut(self.commit(draft_admin_removal(channel.clone(), side, name.clone())).await?)?;
        Ok(AdminChanged { channel: channel.clone(), admin, cut })
    }

    fn admin(&self, channel: &Name, side: Side, name: &Name) -> Result<AdminReport, Rejection> {
        self.replica().read(|machine| {
            let found = find_channel(machine, channel)?;
            let mut admins = report::admins(machine, found).into_iter();
            let admin = admins.find(|admin| admin.side == side && admin.name == *name);
            admin.ok_or_else(|| unknown_admin(channel, side, name))
        })
    }

    /// Creates a durable proxy, or returns the existing one if it matches `requested`.
    pub async fn create_proxy(
        &self,
        channel: &Name,
        requested: ProxySpec,
    ) -> Result<ProxyCreated, Rejection> {
        let name = requested.name.clone();
        self.commit_proxy(channel, &name, self.draft_proxy(channel.clone(), requested, None)?).await
    }

    /// Proposes the draft of a proxy, and reports that proxy.
    pub(super) async fn commit_proxy(
        &self,
        channel: &Name,
        name: &Name,
        draft: Draft,
    ) -> Result<ProxyCreated, Rejection> {
        match self.commit(draft).await? {
            Reply::ProxyReady { start_seq, created, .. } => {
                let proxy = self.proxy_report(channel, name).await.map_err(after_change)?;
                Ok(ProxyCreated { channel: channel.clone(), created, start_seq, proxy })
            }
            other => Err(unexpected_reply(&other)),
        }
    }

    /// The draft of a proxy, optionally with a webhook and whether an existing one may have another secret.
    pub(super) fn draft_proxy(
        &self,
        channel: Name,
        requested: ProxySpec,
        webhook: Option<(Webhook, bool)>,
    ) -> Result<Draft, Rejection> {
        let ProxySpec { name, start, admin, qos, types } = requested;
        let settings = self.settings(Level::Proxy, &qos, &format!("proxy '{name}'"))?;
        let next_seq = self.read_state(|machines| {
            let id = machines.replicated().channel_by_name(&channel)?.id();
            machines.of(id).channel(id).map(Channel::next_seq)
        });
        let now = self.date();
        Ok(Box::new(move |machine| {
            let found = find_channel(machine, &channel)?;
            let existing = found.proxy(&name).and_then(|id| machine.proxy(id));
            // A proxy that exists keeps its position.
            if existing.is_none() {
                start.or_new().check(&channel, next_seq.unwrap_or(1), now)?;
            }
            filter::check_new_patterns(types.iter(), existing.map(Proxy::types))?;
            let stored = existing.and_then(|proxy| proxy.types().filter());
            check_filter(machine, &types, stored)?;
            let types = filter::with_existing_text(types, stored);
            let channel = found.id();
            let qos = QosEntry::collect(settings);
            Ok(match webhook {
                None => Command::CreateProxy { channel, name, start, admin, qos, types },
                Some((webhook, any_secret)) => {
                    let webhook = Box::new(webhook);
                    Command::CreateWebhookProxy {
                        channel,
                        name,
                        start,
                        admin,
                        qos,
                        types,
                        webhook,
                        any_secret,
                    }
                }
            })
        }))
    }

    /// Suspends or resumes an admin, a proxy or a lane.
    pub async fn suspend(&self, target: &Target, suspended: bool) -> Result<Suspension, Rejection> {
        let of = self.machine_target(target)?;
        let cut = cut(self.execute(Command::Suspend { target: of, suspended }).await?)?;
        let (channel, level, name) = (target.channel().clone(), target.level(), target.name());
        Ok(Suspension { channel, level, name: name.clone(), suspended, cut })
    }

    /// Changes the event types that an admin or a proxy receives.
    pub async fn subscribe(
        &self,
        target: &Target,
        add: Vec<TypePattern>,
        remove: Vec<TypePattern>,
    ) -> Result<Subscribed, Rejection> {
        let cut = cut(self.commit(draft_types(target.clone(), add, remove)).await?)?;
        let types = self.replica().read(|machine| {
            let found = ResolvedTarget::new(machine, target)?;
            let admin = found.admin.as_ref().map(|(_, _, admin)| &admin.types);
            let types = found.proxy.map(Proxy::types).or(admin);
            Ok::<_, Rejection>(types.map(Subscription::without_filter).unwrap_or_default())
        });
        let types = types.map_err(after_change)?;
        let (channel, level, name) = (target.channel().clone(), target.level(), target.name());
        Ok(Subscribed { channel, level, name: name.clone(), types, cut })
    }

    /// The types of a channel's retained events.
    pub async fn offered_types(&self, channel: &Name) -> Result<OfferedTypes, Rejection> {
        self.read_state(|machines| {
            let id = find_channel(machines.replicated(), channel)?.id();
            let offered = find_channel(machines.of(id), channel)?.offered_types();
            let offered = offered.map(|(_, name, events)| OfferedType {
                event_type: EventType::clone(name),
                events,
            });
            let mut types: Vec<OfferedType> = offered.collect();
            types.sort_by(|a, b| a.event_type.cmp(&b.event_type));
            Ok(OfferedTypes { channel: channel.clone(), types })
        })
    }

    /// Parses `requested`, and checks that the cluster has begun the protocol of its properties.
    fn settings(
        &self,
        level: Level,
        requested: &QosSpec,
        what: &str,
    ) -> Result<Vec<QosEntry>, Rejection> {
        let settings = parse_settings(level, requested, what)?;
        settings.iter().flat_map(QosEntry::settings).try_for_each(|one| self.check_known(one))?;
        Ok(settings)
    }

    fn check_known(&self, (key, value): (QosKey, Option<i64>)) -> Result<(), Rejection> {
        self.replica().check_level(key.since_with(value), key.definition().name)
    }

    /// The state machine's name for a target.
    pub(super) fn machine_target(&self, target: &Target) -> Result<machine::Target, Rejection> {
        self.replica()
            .read(|machine| ResolvedTarget::new(machine, target).map(|found| found.target()))
    }
}

pub(super) fn draft_admin_removal(channel: Name, side: Side, name: Name) -> Draft {
    Box::new(move |machine| {
        Ok(Command::DeleteAdmin { channel: find_channel(machine, &channel)?.id(), side, name })
    })
}

pub(super) fn draft_types(
    target: Target,
    add: Vec<TypePattern>,
    remove: Vec<TypePattern>,
) -> Draft {
    Box::new(move |machine| {
        let found = ResolvedTarget::new(machine, &target)?;
        filter::check_new_patterns(&add, found.types())?;
        Ok(Command::Subscribe { target: found.target(), add, remove })
    })
}

fn qos_report(machine: &Machine, target: &Target) -> Result<QosReport, Rejection> {
    let found = ResolvedTarget::new(machine, target)?;
    let of_proxy = found.proxy.map(|proxy| machine.proxy_defaults(proxy));
    let defaults = of_proxy.unwrap_or_else(|| found.channel.defaults());
    let mut levels = found.levels();
    levels.push((QosSource::Default, &defaults));
    let settable = QosKey::at(found.level).filter_map(QosKey::property);
    let mut properties: Vec<PropertyReport> =
        settable.map(|property| PropertyReport::new(property, &levels)).collect();
    let admission = found.channel.admission();
    let best_effort = admission.best_effort;
    for line in properties.iter_mut().filter(|_| best_effort) {
        // A best-effort channel is capped by the leader's memory, whatever the properties say.
        let holds = match (line.property.into(), &line.effective) {
            (QosKey::MAX_QUEUE_BYTES, _) => admission.max_queue_bytes,
            (QosKey::MAX_QUEUE_LENGTH, PropertyValue::Number(0)) => admission.events_max(),
            (QosKey::MAX_QUEUE_LENGTH, PropertyValue::Number(set)) => {
                admission.events_max().min(set.unsigned_abs())
            }
            _ => continue,
        };
        line.effective = PropertyValue::of(line.property.into(), holds as i64);
    }
    if matches!(found.level, Level::Admin | Level::Proxy) {
        show_shorter_timeout(&mut properties, found.channel.qos().value(QosKey::TIMEOUT));
    }
    Ok(QosReport {
        channel: found.channel.name().clone(),
        level: found.level,
        admin: found.admin.as_ref().map(|(_, name, _)| name.clone()),
        proxy: found.proxy.map(|proxy| proxy.name().clone()),
        lane: found.lane.and_then(|lane| lane.name().cloned()),
        best_effort,
        qos: levels.first().map(|(_, own)| (*own).clone()).unwrap_or_default(),
        properties,
        defaults,
    })
}

/// An event is accepted with its channel's timeout, which a consumer's longer one does not extend.
fn show_shorter_timeout(properties: &mut [PropertyReport], of_channel: Option<i64>) {
    let is = |line: &PropertyReport, key: QosKey| key == line.property.into();
    let is_ignored = (properties.iter()).any(|line| {
        is(line, QosKey::STOP_TIME_SUPPORTED) && line.effective == PropertyValue::Flag(false)
    });
    let Some(of_channel) = of_channel.filter(|ms| *ms > 0 && !is_ignored) else { return };
    if let Some(line) = properties.iter_mut().find(|line| is(line, QosKey::TIMEOUT))
        && !matches!(line.effective, PropertyValue::Number(own) if (1..=of_channel).contains(&own))
    {
        line.effective = PropertyValue::Number(of_channel);
        line.effective_from = QosSource::Channel;
    }
}

/// Parses `requested`. The rejection lists every invalid entry.
fn parse_settings(
    level: Level,
    requested: &QosSpec,
    what: &str,
) -> Result<Vec<QosEntry>, Rejection> {
    QosValidation::entries(level, requested).map_err(|faults| {
        let faults: Vec<String> = faults.into_iter().map(|fault| fault.message).collect();
        Rejection::new(Code::InvalidQos, format!("{what}: {}", faults.join("; ")))
            .hint(concat!(advice!(qos_properties), " lists names, levels and ranges"))
    })
}

/// The command that sets `entries`.
fn set_command(target: machine::Target, entries: &[QosEntry]) -> Command {
    let settings: Vec<QosSetting> = entries.iter().flat_map(QosEntry::settings).collect();
    let channel = entries.iter().rev().find_map(QosEntry::channel).cloned();
    if let (machine::Target::Proxy(proxy), Some(channel)) = (&target, channel) {
        return Command::SetDeadLetterChannel { proxy: *proxy, channel, settings };
    }
    Command::ChangeQos { target, settings }
}

/// The place in the log of the change that `reply` confirms.
pub(super) fn cut(reply: Reply) -> Result<Cut, Rejection> {
    match reply {
        Reply::Changed { index, next_seq } => Ok(Cut { index, next_seq }),
        other => Err(unexpected_reply(&other)),
    }
}

#[cfg(test)]
mod tests;
