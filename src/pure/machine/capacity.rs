//! The limits of the whole cluster: how much of each is used, and who uses the most.

use std::collections::BTreeMap;

use super::{Channel, Lane, Machine, USERS_MAX, WEBHOOKS_MAX};
use crate::types::{HOSTS_MAX, MemberCluster, MoveState, Name, User, limits};

/// Move tasks that run at a time. A further one is refused.
pub(super) const MOVE_TASKS_RUNNING_MAX: usize = 100;

/// Whether one more of `max` places, of which `all` are taken, is refused to a user that has `own`.
/// The last tenth is for users that have no more than are free, so each leaves some for the next.
pub fn is_reserved_for_others(own: usize, all: usize, max: usize) -> bool {
    let free = max.saturating_sub(all);
    free <= max / 10 && own > free
}

/// The end of a refusal, which names the `kind` of thing with the largest sum.
pub fn largest_share<'a>(kind: &str, shares: impl Iterator<Item = (&'a str, usize)>) -> String {
    let mut sums = BTreeMap::<&str, usize>::new();
    for (name, amount) in shares {
        *sums.entry(name).or_default() += amount;
    }
    let largest = sums.into_iter().max_by_key(|(_, sum)| *sum);
    largest.map(|(name, sum)| format!("; {kind} '{name}' has the most: {sum}")).unwrap_or_default()
}

/// Like [`largest_share`], for things without an owner. The first word of a name shows whose it is.
pub(super) fn commonest_prefix<'a>(names: impl Iterator<Item = &'a Name>) -> String {
    let words = names.map(|name| {
        let first = name.as_str().split(|c: char| !c.is_alphabetic()).next();
        (first.filter(|word| !word.is_empty()).unwrap_or(name.as_str()), 1)
    });
    largest_share("the name prefix", words)
}

/// The number of lanes of each user, so that a refusal need not read all lanes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct LaneCounts(BTreeMap<String, usize>);

impl LaneCounts {
    pub fn add(&mut self, lane: &Lane) {
        *self.0.entry(user_of(lane).into()).or_default() += 1;
    }

    pub fn remove(&mut self, lane: &Lane) {
        match self.0.get_mut(user_of(lane)) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = self.0.remove(user_of(lane)),
        }
    }

    /// The lanes of the user of this lane.
    pub fn of_user(&self, lane: &Lane) -> usize {
        self.0.get(user_of(lane)).copied().unwrap_or(0)
    }
}

/// A member cluster has the name of its admins, as in listings.
fn user_of(lane: &Lane) -> &str {
    let member = Some(lane.admin()).filter(|admin| MemberCluster::has_admin(admin));
    lane.owner().or(member).map_or(User::ROOT, Name::as_str)
}

impl Machine {
    /// Whether anybody but root can use the cluster. Otherwise nothing is reserved for others.
    pub fn is_shared(&self) -> bool {
        self.users().next().is_some() || !self.member_clusters.is_empty()
    }

    /// Each limit on the replicated state: its name, its use and its size.
    pub fn capacities(&self) -> Vec<(&'static str, usize, usize)> {
        let templates = self.schedules.values().map(|schedule| schedule.definition.template.len());
        vec![
            ("channels", self.counted_channels(), limits::CHANNELS_MAX),
            ("lanes", self.lanes.len(), limits::LANES_MAX),
            ("schedules", self.schedules.len(), limits::SCHEDULES_MAX),
            ("schedule_bytes", templates.sum(), limits::SCHEDULES_BYTES_MAX),
            ("webhooks", self.webhooks.len(), WEBHOOKS_MAX),
            ("move_tasks", self.moving_channels().count(), MOVE_TASKS_RUNNING_MAX),
            ("users", self.users.iter().len(), USERS_MAX),
            ("quotas", self.quota_specs.len(), limits::QUOTAS_MAX),
            ("hosts", self.hosts.len(), HOSTS_MAX),
            ("bridges", self.bridges.len(), limits::BRIDGES_MAX),
            ("member_clusters", self.member_clusters.len(), limits::MEMBER_CLUSTERS_MAX),
        ]
    }

    /// The number of lanes of each user that has any.
    pub fn lanes_by_user(&self) -> impl Iterator<Item = (&str, usize)> {
        self.lane_counts.0.iter().map(|(user, count)| (user.as_str(), *count))
    }

    /// The memory that each channel's events take, if this is the machine of best-effort channels.
    pub fn memory_by_channel(&self) -> impl Iterator<Item = (&str, usize)> {
        self.channels().map(|channel| {
            let kept = channel.retained();
            let bytes = kept.bytes + kept.events * limits::BEST_EFFORT_EVENT_OVERHEAD;
            (channel.name().as_str(), bytes as usize)
        })
    }

    /// How much of the nearest limit the events take that a channel holds for its first proxy.
    pub fn unclaimed_percent(&self, channel: &Channel) -> u64 {
        let (held, qos) = (channel.unclaimed(), channel.admission());
        let percent = |used: u64, max: u64| used.saturating_mul(100).checked_div(max).unwrap_or(0);
        let quotas = self.quotas_of(channel.id()).filter_map(|quota| {
            let of_others = quota.held.saturating_sub(held.bytes);
            Some(quota.spec.max_bytes?.saturating_sub(of_others).max(held.bytes))
        });
        let bytes_max = quotas.fold(qos.max_queue_bytes, u64::min);
        let subjects = channel.subject_usage().events.min(held.events);
        percent(held.bytes, bytes_max)
            .max(percent(held.events, qos.events_max()))
            .max(percent(subjects, channel.subject_limit().events))
    }

    pub(super) fn counted_channels(&self) -> usize {
        self.channels.len() - usize::from(self.system_channel().is_some())
    }

    /// The source of each running move task.
    pub(super) fn moving_channels(&self) -> impl Iterator<Item = &Name> {
        let running = self.move_tasks.iter().filter(|task| task.state == MoveState::Running);
        running.filter_map(|task| self.channel(task.channel)).map(Channel::name)
    }
}
