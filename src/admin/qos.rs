//! Admin operations on QoS properties, admins and proxies.

use super::context::{AdminContext, after_change};
use super::rejections::{unexpected_reply, unknown_channel, unknown_proxy};
use super::report;
use crate::machine::{self, Admin, Channel, Command, Lane, Machine, Proxy, Reply};
use crate::transport::Net;
use crate::types::{
    Code, EventType, Level, Name, Property, Qos, QosChange, Rejection, Side, Subscription,
    TypePattern,
};
use crate::wire::admin::{
    AdminChanged, AdminList, AdminReport, ChannelReport, Cut, OfferedType, OfferedTypes,
    PropertyReport, PropertyValue, ProxyCreated, ProxySpec, QosFault, QosReport, QosSet, QosSource,
    QosSpec, QosValidation, Subscribed, Suspension, Target, parse_qos_spec, unit,
};

impl<N: Net> AdminContext<N> {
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
        let changes = parse_qos_spec(level, requested).unwrap_or_default();
        for ((name, value), change) in requested.iter().zip(&changes) {
            let change = std::slice::from_ref(change);
            let checked = self.replica().read(|machine| machine.check_change(&of, change));
            if let Err(rejection) = checked {
                answer.errors.push(QosFault::for_now(name, value, &rejection));
            }
        }
        answer.ok = answer.errors.is_empty();
        Ok(answer)
    }

    /// Sets all properties of `requested`, or none.
    pub async fn set_qos(&self, target: &Target, requested: &QosSpec) -> Result<QosSet, Rejection> {
        let changes = parse_changes(target.level(), requested, &target.to_string())?;
        let of = self.machine_target(target)?;
        let cut = cut(self.propose(Command::SetQos { target: of, changes }).await?)?;
        Ok(QosSet { report: self.qos(target).await.map_err(after_change)?, cut })
    }

    /// Creates a channel with the given properties.
    pub async fn create_channel(
        &self,
        name: &Name,
        requested: &QosSpec,
    ) -> Result<ChannelReport, Rejection> {
        let changes = parse_changes(Level::Channel, requested, &format!("channel '{name}'"))?;
        let command = Command::CreateChannel { name: name.clone(), qos: qos_of(&changes) };
        match self.propose(command).await? {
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
        let level = side.admin_level();
        let changes = parse_changes(level, requested, &format!("{level} '{name}'"))?;
        let id = self.replica().read(|machine| find_channel(machine, channel).map(Channel::id))?;
        let (name, qos) = (name.clone(), qos_of(&changes));
        let command = Command::CreateAdmin { channel: id, side, name: name.clone(), qos, types };
        let cut = cut(self.propose(command).await?)?;
        let admin = self.admin(channel, side, &name).map_err(after_change)?;
        Ok(AdminChanged { channel: channel.clone(), admin, cut })
    }

    /// Removes an admin with its proxies or lanes, and returns its last report.
    pub async fn remove_admin(
        &self,
        channel: &Name,
        side: Side,
        name: &Name,
    ) -> Result<AdminChanged, Rejection> {
        let id = self.replica().read(|machine| find_channel(machine, channel).map(Channel::id))?;
        let admin = self.admin(channel, side, name)?;
        let command = Command::DeleteAdmin { channel: id, side, name: name.clone() };
        let cut = cut(self.propose(command).await?)?;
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
        let ProxySpec { name, start, admin, qos, types } = requested;
        let changes = parse_changes(Level::Proxy, &qos, &format!("proxy '{name}'"))?;
        let id = self.replica().read(|machine| find_channel(machine, channel).map(Channel::id))?;
        // A proxy that exists keeps its position.
        if self
            .replica()
            .read(|machine| machine.channel(id).is_some_and(|c| c.proxy(&name).is_none()))
        {
            let next_seq = self
                .read_state(|machines| machines.of(id).channel(id).map_or(1, Channel::next_seq));
            start.check(channel, next_seq, self.replica().now())?;
        }
        let (qos, known) = (qos_of(&changes), name.clone());
        let command = Command::CreateProxy { channel: id, name, start, admin, qos, types };
        match self.propose(command).await? {
            Reply::ProxyReady { start_seq, created, .. } => {
                let report = self.channel(channel).await.map_err(after_change)?;
                let proxy = report.proxies.into_iter().find(|proxy| proxy.name == known);
                let proxy = proxy.ok_or_else(|| after_change(unknown_proxy(channel, &known)))?;
                Ok(ProxyCreated { channel: channel.clone(), created, start_seq, proxy })
            }
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Suspends or resumes an admin, a proxy or a lane.
    pub async fn suspend(&self, target: &Target, suspended: bool) -> Result<Suspension, Rejection> {
        let of = self.machine_target(target)?;
        let cut = cut(self.propose(Command::Suspend { target: of, suspended }).await?)?;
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
        let of = self.machine_target(target)?;
        let cut = cut(self.propose(Command::Subscribe { target: of, add, remove }).await?)?;
        let types = self.replica().read(|machine| {
            let found = ResolvedTarget::new(machine, target)?;
            let admin = found.admin.as_ref().map(|(_, _, admin)| &admin.types);
            let types = found.proxy.map(Proxy::types).or(admin);
            Ok::<_, Rejection>(types.cloned().unwrap_or_default())
        });
        let types = types.map_err(after_change)?;
        let (channel, level, name) = (target.channel().clone(), target.level(), target.name());
        Ok(Subscribed { channel, level, name: name.clone(), types, cut })
    }

    /// The types of a channel's retained events.
    pub async fn offered_types(&self, channel: &Name) -> Result<OfferedTypes, Rejection> {
        self.read_state(|machines| {
            let id = find_channel(machines.facts, channel)?.id();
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

    fn machine_target(&self, target: &Target) -> Result<machine::Target, Rejection> {
        self.replica()
            .read(|machine| ResolvedTarget::new(machine, target).map(|found| found.target()))
    }
}

/// A target, resolved together with the levels that it inherits from.
struct ResolvedTarget<'a> {
    level: Level,
    channel: &'a Channel,
    /// The target admin, or the admin of the target proxy or lane.
    admin: Option<(Side, Name, Admin)>,
    proxy: Option<&'a Proxy>,
    lane: Option<&'a Lane>,
}

impl<'a> ResolvedTarget<'a> {
    fn new(machine: &'a Machine, target: &Target) -> Result<ResolvedTarget<'a>, Rejection> {
        let name = target.channel();
        let channel = find_channel(machine, name)?;
        let (mut proxy, mut lane) = (None, None);
        let admin = match target {
            Target::Channel { .. } => None,
            Target::Admin { side, admin, .. } => Some((*side, admin)),
            Target::Proxy { proxy: known, .. } => {
                let found = channel.proxy(known).and_then(|id| machine.proxy(id));
                let found = proxy.insert(found.ok_or_else(|| unknown_proxy(name, known))?);
                Some((Side::Consumer, found.admin()))
            }
            Target::Lane { lane: known, .. } => {
                let found = channel.lane(known).and_then(|id| machine.lane(id));
                let found = lane.insert(found.ok_or_else(|| unknown_lane(name, known))?);
                Some((Side::Supplier, found.admin()))
            }
        };
        let admin = match admin {
            None => None,
            Some((side, known)) => {
                let found = channel.admins().get(side, known);
                let found = found.ok_or_else(|| unknown_admin(name, side, known))?;
                Some((side, known.clone(), found))
            }
        };
        Ok(ResolvedTarget { level: target.level(), channel, admin, proxy, lane })
    }

    fn target(&self) -> machine::Target {
        let channel = self.channel.id();
        match (self.proxy, self.lane, &self.admin) {
            (Some(proxy), ..) => machine::Target::Proxy(proxy.id()),
            (_, Some(lane), _) => machine::Target::Lane(lane.id()),
            (.., Some((side, name, _))) => machine::Target::Admin(channel, *side, name.clone()),
            (.., None) => machine::Target::Channel(channel),
        }
    }

    /// The properties set at each level, from the target's own up to the channel's.
    fn levels(&self) -> Vec<(QosSource, &Qos)> {
        let proxy = self.proxy.map(|proxy| (QosSource::Proxy, proxy.qos()));
        let lane = self.lane.map(|lane| (QosSource::Lane, lane.qos()));
        let admin = self.admin.as_ref().map(|(side, _, admin)| match side {
            Side::Consumer => (QosSource::Admin, &admin.qos),
            Side::Supplier => (QosSource::SupplierAdmin, &admin.qos),
        });
        let channel = Some((QosSource::Channel, self.channel.qos()));
        [proxy, lane, admin, channel].into_iter().flatten().collect()
    }
}

fn qos_report(machine: &Machine, target: &Target) -> Result<QosReport, Rejection> {
    let found = ResolvedTarget::new(machine, target)?;
    let levels = found.levels();
    let settable = Property::all().iter().filter(|spec| spec.levels.contains(&found.level));
    let mut properties: Vec<PropertyReport> =
        settable.map(|spec| property_report(spec.property, &levels)).collect();
    let admission = found.channel.admission();
    let best_effort = admission.best_effort;
    for line in properties.iter_mut().filter(|_| best_effort) {
        // A best-effort channel is capped by the leader's memory, whatever the properties say.
        let holds = match (line.property, &line.effective) {
            (Property::MaxQueueBytes, _) => admission.max_queue_bytes,
            (Property::MaxQueueLength, PropertyValue::Number(0)) => admission.events_max(),
            (Property::MaxQueueLength, PropertyValue::Number(set)) => {
                admission.events_max().min(set.unsigned_abs())
            }
            _ => continue,
        };
        line.effective = PropertyValue::new(line.property, holds as i64);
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
    })
}

fn property_report(property: Property, levels: &[(QosSource, &Qos)]) -> PropertyReport {
    let spec = property.spec();
    let show = |value: i64| PropertyValue::new(property, value);
    let first = |levels: &[(QosSource, &Qos)]| {
        let set = levels.iter().find_map(|(from, qos)| Some((qos.get(property)?, *from)));
        set.unwrap_or((spec.default, QosSource::Default))
    };
    let own = levels.first().and_then(|(_, qos)| qos.get(property));
    let (inherited, inherited_from) = first(levels.get(1..).unwrap_or_default());
    let (effective, effective_from) = first(levels);
    PropertyReport {
        property,
        own: own.map(show),
        inherited: show(inherited),
        inherited_from,
        default: show(spec.default),
        effective: show(effective),
        effective_from,
        allowed: spec.domain.to_string(),
        unit: unit(property).into(),
        meaning: spec.meaning.into(),
    }
}

/// Parses `requested`. The rejection lists every invalid entry.
fn parse_changes(
    level: Level,
    requested: &QosSpec,
    what: &str,
) -> Result<Vec<QosChange>, Rejection> {
    parse_qos_spec(level, requested).map_err(|faults| {
        let faults: Vec<String> = faults.into_iter().map(|fault| fault.message).collect();
        Rejection::new(Code::InvalidQos, format!("{what}: {}", faults.join("; ")))
            .hint("`aqueduct qos properties` lists names, levels and ranges")
    })
}

fn qos_of(changes: &[QosChange]) -> Qos {
    let mut qos = Qos::default();
    qos.change(changes);
    qos
}

fn cut(reply: Reply) -> Result<Cut, Rejection> {
    match reply {
        Reply::Changed { index, next_seq } => Ok(Cut { index, next_seq }),
        other => Err(unexpected_reply(&other)),
    }
}

fn find_channel<'a>(machine: &'a Machine, name: &Name) -> Result<&'a Channel, Rejection> {
    machine.channel_by_name(name).ok_or_else(|| unknown_channel(name))
}

fn unknown_lane(channel: &Name, lane: &Name) -> Rejection {
    Rejection::new(Code::UnknownLane, format!("channel '{channel}' has no lane '{lane}'"))
        .hint(format!("list them with `aqueduct proxy ls {channel}`; unused lanes expire"))
}

fn unknown_admin(channel: &Name, side: Side, admin: &Name) -> Rejection {
    Rejection::new(Code::UnknownAdmin, format!("channel '{channel}' has no {side} admin '{admin}'"))
        .hint(format!("list them with `aqueduct admin ls {channel}`, or create it"))
}

#[cfg(test)]
mod tests;
