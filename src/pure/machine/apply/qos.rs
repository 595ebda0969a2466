//! Commands that create and delete admins, set QoS and suspend.

use std::sync::Arc;

use super::job_history::check_not_attempts;
use super::step::Answer;
use super::subjects::check_start_times;
use super::subscribe::check_types;
use super::system;
use crate::machine::rejections::{unknown_admin, unknown_channel, unknown_lane, unknown_proxy};
use crate::machine::{Admin, Lane, Machine, Target};
use crate::types::{
    ChannelId, Code, LaneId, Level, MemberCluster, Name, ProxyId, Qos, QosChange, QosKey,
    QosSetting, Rejection, Side, Subscription, limits,
};

crate::machine::commands! { |machine, place|
    CreateAdmin { channel, side, name, qos, types } => {
        run: machine.create_admin(*channel, *side, name, qos, types),
        since: qos.since().max(types.since()), size: Small, page: None,
        protection: system::check_side(*channel, *side).and_then(|()| system::check_name(name)), removes: None,
        stores: [], best_effort: None,
    }
    DeleteAdmin { channel, side, name } => {
        run: machine.delete_admin(*channel, *side, name),
        since: 0, size: Small, page: None, protection: machine.check_admin_unprotected(*channel, *side, name),
        removes: Some(("admin rm", Removed::Admin(*channel, *side, name))), stores: [], best_effort: None,
    }
    SetQos { target, changes } => {
        run: machine.set_qos(target, &settings(changes)),
        since: 0, size: Small, page: None, protection: Ok(()),
        removes: Some(("qos set", Removed::ByDefinition(target.clone()))), stores: [], best_effort: None,
    }
    Suspend { target, suspended } => {
        run: machine.suspend(target, *suspended),
        since: 0, size: Small, page: None, protection: system::check_target(target), removes: None, stores: [],
        best_effort: None,
    }
    ChangeQos { target, settings } => {
        run: machine.set_qos(target, settings),
        since: since_of_settings(settings).max(13), size: Small, page: None, protection: Ok(()),
        removes: Some(("qos set", Removed::ByDefinition(target.clone()))), stores: [], best_effort: None,
    }
}

/// Properties about publishing and history, which do not apply to a dead-letter channel.
const OF_SUPPLIERS: [QosKey; 27] = [
    QosKey::JOB_HISTORY,
    QosKey::INDEX_KEYS,
    QosKey::ALLOW_ERASURE,
    QosKey::RETENTION,
    QosKey::ON_SAME_SUBJECT,
    QosKey::KEEP_LAST,
    QosKey::KEEP_LAST_AGE,
    QosKey::KEEP_LAST_BYTES,
    QosKey::MAX_SUBJECTS,
    QosKey::HISTORY_EVENTS,
    QosKey::HISTORY_BYTES,
    QosKey::HISTORY_AGE,
    QosKey::PRIORITY,
    QosKey::TIMEOUT,
    QosKey::MAX_QUEUE_LENGTH,
    QosKey::MAX_QUEUE_BYTES,
    QosKey::REJECT_NEW_EVENTS,
    QosKey::MAX_SUPPLIERS,
    QosKey::POLL_INTERVAL,
    QosKey::DEDUP_WINDOW,
    QosKey::DEDUP_IDS,
    QosKey::SUPPLIER_SCHEDULING_POLICY,
    QosKey::SUPPLIER_SCHEDULING_AGING,
    QosKey::EVENT_RELIABILITY,
    QosKey::START_DELAY,
    QosKey::MAX_DEAD_LETTERS,
    QosKey::MAX_DEAD_LETTER_BYTES,
];

impl Machine {
    fn create_admin(
        &mut self,
        id: ChannelId,
        side: Side,
        name: &Name,
        qos: &Qos,
        types: &Subscription,
    ) -> Answer {
        let level = side.admin_level();
        check_qos(qos, level, &format!("{level} '{name}'"))?;
        check_types(types, side)?;
        let channel = self.channels.get_mut(&id).ok_or_else(unknown_channel)?;
        check_not_attempts(channel)?;
        if channel.admins.get(side, name).is_some() {
            let message = format!("{level} '{name}' exists in channel '{}'", channel.name());
            return Err(Rejection::new(Code::AdminExists, message));
        }
        check_start_times(channel.qos(), "admin", name, qos)?;
        // Admins of member clusters are created automatically and have a limit of their own.
        let is_member_admin = MemberCluster::has_admin(name);
        let alike = |(other, _): &(Name, Admin)| MemberCluster::has_admin(other) == is_member_admin;
        let max = if is_member_admin {
            limits::MEMBER_CLUSTERS_MAX
        } else {
            limits::ADMINS_PER_CHANNEL_MAX
        };
        if channel.admins.iter(side).filter(alike).count() >= max {
            let name = channel.name();
            let message = format!("channel '{name}' has reached the limit of {side} admins");
            return Err(
                Rejection::new(Code::TooManyAdmins, message).hint("delete admins that nobody uses")
            );
        }
        let admin = Admin { qos: qos.clone(), suspended: false, types: types.clone() };
        Arc::make_mut(channel).admins.of_mut(side).insert(name.clone(), admin);
        Ok(self.changed(id, side))
    }

    pub(super) fn delete_admin(&mut self, id: ChannelId, side: Side, name: &Name) -> Answer {
        let channel = self.channels.get_mut(&id).ok_or_else(unknown_channel)?;
        if *name == Name::default_admin() {
            let message = "the default admins cannot be deleted";
            return Err(Rejection::new(Code::NotAllowed, message));
        }
        let removed = Arc::make_mut(channel).admins.of_mut(side).remove(name);
        removed.ok_or_else(|| unknown_admin(channel, side, name))?;
        match side {
            Side::Consumer => {
                let members = self.proxies(id).filter(|proxy| proxy.admin() == name);
                let members: Vec<ProxyId> = members.map(|proxy| proxy.id()).collect();
                for proxy in members {
                    self.delete_proxy(proxy)?;
                }
            }
            Side::Supplier => {
                let members = self.lanes_of(id).filter(|lane| lane.admin() == name);
                let members: Vec<LaneId> = members.map(Lane::id).collect();
                self.forget_lanes(&members);
            }
        }
        Ok(self.changed(id, side))
    }

    /// Checks a QoS change without applying it.
    ///
    /// # Errors
    /// The rejection that the change would get now.
    pub fn check_settings(&self, target: &Target, changes: &[QosSetting]) -> Result<(), Rejection> {
        let found = self.find(target)?;
        system::check_settings(target, changes)?;
        let asked = changes.iter().copied().collect();
        check_qos(&asked, found.level, &found.what)?;
        let channel = self.channel(found.channel).ok_or_else(unknown_channel)?;
        check_not_attempts(channel)?;
        if let Target::Channel(id) = target {
            self.check_dead_letters(*id, changes)?;
            self.check_job_history(channel.name(), &asked)?;
            self.check_reliability(*id, changes)?;
        }
        self.check_subject_settings(found.channel, target, changes)
    }

    pub(in crate::machine) fn set_qos(
        &mut self,
        target: &Target,
        changes: &[QosSetting],
    ) -> Answer {
        self.check_settings(target, changes)?;
        let found = self.find(target)?;
        match target {
            Target::Channel(id) => {
                let channel = self.channels.get_mut(id).ok_or_else(unknown_channel)?;
                Arc::make_mut(channel).change_qos(changes, self.stamp);
            }
            Target::Admin(id, side, name) => {
                self.admin_mut(*id, *side, name)?.qos.apply(changes);
            }
            Target::Proxy(id) => {
                let proxy = self.proxies.get_mut(id).ok_or_else(unknown_proxy)?;
                Arc::make_mut(proxy).qos.apply(changes);
            }
            Target::Lane(id) => {
                let lane = self.lanes.get_mut(id).ok_or_else(unknown_lane)?;
                Arc::make_mut(lane).qos.apply(changes);
            }
        }
        let reply = self.target_changed(target, found.channel, found.side);
        if let Some(name) = self.channel(found.channel).map(|channel| channel.name().clone()) {
            self.follow_job_history(&name);
        }
        Ok(reply)
    }

    /// Allows `event_reliability` to change only while the channel is unused: reliable and
    /// best-effort events would have no common order.
    fn check_reliability(&self, id: ChannelId, changes: &[QosSetting]) -> Result<(), Rejection> {
        let channel = self.channel(id).ok_or_else(unknown_channel)?;
        let mut changes = changes.iter().rev();
        let asked = changes.find(|(key, _)| *key == QosKey::EVENT_RELIABILITY);
        let Some((_, value)) = asked else { return Ok(()) };
        let best_effort = value.is_some_and(|value| value == 1);
        let has_lanes = || self.lanes.values().any(|lane| lane.channel() == id);
        let has_schedules = || self.schedules.keys().any(|(channel, _)| *channel == id);
        let used =
            channel.accepted() > 0 || !channel.proxies.is_empty() || has_lanes() || has_schedules();
        if best_effort == channel.admission().best_effort || !used {
            return Ok(());
        }
        let name = channel.name();
        let message = format!("channel '{name}' is in use: event_reliability cannot be changed");
        Err(Rejection::new(Code::NotAllowed, message)
            .hint("create another channel with the reliability you want"))
    }

    pub(in crate::machine) fn suspend(&mut self, target: &Target, suspended: bool) -> Answer {
        let found = self.find(target)?;
        match target {
            Target::Channel(_) => {
                let message = "a channel is not suspended as a whole";
                return Err(Rejection::new(Code::NotAllowed, message).hint("suspend its admins"));
            }
            Target::Admin(id, side, name) => {
                self.admin_mut(*id, *side, name)?.suspended = suspended;
            }
            Target::Proxy(id) => {
                let proxy = self.proxies.get_mut(id).ok_or_else(unknown_proxy)?;
                Arc::make_mut(proxy).suspended = suspended;
            }
            Target::Lane(id) => {
                let lane = self.lanes.get_mut(id).ok_or_else(unknown_lane)?;
                Arc::make_mut(lane).suspended = suspended;
            }
        }
        Ok(self.target_changed(target, found.channel, found.side))
    }

    pub(super) fn find(&self, target: &Target) -> Result<ResolvedTarget, Rejection> {
        let known = |id: &ChannelId| self.channel(*id).ok_or_else(unknown_channel);
        Ok(match target {
            Target::Channel(id) => {
                let what = format!("channel '{}'", known(id)?.name());
                ResolvedTarget { channel: *id, side: Side::Consumer, level: Level::Channel, what }
            }
            Target::Admin(id, side, name) => {
                let channel = known(id)?;
                let admin = channel.admins.get(*side, name);
                admin.ok_or_else(|| unknown_admin(channel, *side, name))?;
                let level = side.admin_level();
                ResolvedTarget {
                    channel: *id,
                    side: *side,
                    level,
                    what: format!("{level} '{name}'"),
                }
            }
            Target::Proxy(id) => {
                let proxy = self.proxy(*id).ok_or_else(unknown_proxy)?;
                let (channel, what) = (proxy.channel(), format!("proxy '{}'", proxy.name()));
                ResolvedTarget { channel, side: Side::Consumer, level: Level::Proxy, what }
            }
            Target::Lane(id) => {
                let lane = self.lane(*id).ok_or_else(unknown_lane)?;
                let (channel, what) = (lane.channel(), super::lanes::label(lane));
                ResolvedTarget { channel, side: Side::Supplier, level: Level::Lane, what }
            }
        })
    }

    /// Refuses publishing and history properties on a dead-letter channel, whose limits are
    /// properties of the original channel.
    fn check_dead_letters(&self, id: ChannelId, changes: &[QosSetting]) -> Result<(), Rejection> {
        let channel = self.channel(id).filter(|channel| channel.is_dead_letters());
        let changed = changes.iter().map(|(key, _)| *key).find(|key| OF_SUPPLIERS.contains(key));
        let (Some(channel), Some(property)) = (channel, changed) else { return Ok(()) };
        let message = format!(
            "{property} of channel '{}': it does not apply to dead letters",
            channel.name()
        );
        Err(Rejection::new(Code::InvalidQos, message).hint(
            "set max_dead_letters or max_dead_letter_bytes on the channel that they come from",
        ))
    }

    /// An admin, mutable. A default admin is stored from this call on.
    pub(super) fn admin_mut(
        &mut self,
        id: ChannelId,
        side: Side,
        name: &Name,
    ) -> Result<&mut Admin, Rejection> {
        let channel = self.channels.get_mut(&id).ok_or_else(unknown_channel)?;
        if channel.admins.get(side, name).is_none() {
            return Err(unknown_admin(channel, side, name));
        }
        Ok(Arc::make_mut(channel).admins.of_mut(side).entry(name.clone()).or_default())
    }
}

/// A target that was looked up.
pub(super) struct ResolvedTarget {
    pub channel: ChannelId,
    /// The side that a change affects.
    pub side: Side,
    level: Level,
    /// The target as messages name it.
    what: String,
}

/// The same changes, with keys that can name any property.
fn settings(changes: &[QosChange]) -> Vec<QosSetting> {
    changes.iter().map(|(property, value)| ((*property).into(), *value)).collect()
}

/// The protocol version that these settings need.
pub(super) fn since_of_settings(settings: &[QosSetting]) -> u16 {
    settings.iter().map(|(key, value)| key.since_with(*value)).fold(0, u16::max)
}

/// Refuses invalid QoS, listing every problem.
pub(super) fn check_qos(qos: &Qos, level: Level, what: &str) -> Result<(), Rejection> {
    let wrong: Vec<String> = qos.errors(level).iter().map(ToString::to_string).collect();
    if wrong.is_empty() {
        return Ok(());
    }
    Err(Rejection::new(Code::InvalidQos, format!("{what}: {}", wrong.join("; "))))
}
