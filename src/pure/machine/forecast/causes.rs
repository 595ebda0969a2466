//! Remembers which step has changed what.

use std::collections::BTreeMap;

use crate::machine::{Command, Machine, Proxy, Removed, Target};
use crate::types::{BridgeId, ChannelId, Direction, Name, ProxyId, Side};

/// What a command changes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Channel(ChannelId),
    Admin(ChannelId, Name),
    Proxy(ChannelId, Name),
    Bridge(BridgeId),
    User(Name),
    /// Any quota.
    Quota,
}

impl Subject {
    /// The channel that it is, or is in.
    pub fn channel(&self) -> Option<ChannelId> {
        match self {
            Subject::Channel(id) | Subject::Admin(id, _) | Subject::Proxy(id, _) => Some(*id),
            Subject::Bridge(_) | Subject::User(_) | Subject::Quota => None,
        }
    }
}

#[derive(Default)]
pub(super) struct Causes {
    /// The last step that has changed each subject.
    last: BTreeMap<Subject, usize>,
    /// The number of changes in each channel.
    counts: BTreeMap<ChannelId, usize>,
}

impl Causes {
    /// Notes a command that is about to run on `machine`.
    pub fn note(&mut self, machine: &Machine, command: &Command, step: usize) {
        for subject in subjects(machine, command) {
            if let Some(id) = subject.channel() {
                *self.counts.entry(id).or_default() += 1;
            }
            self.last.insert(subject, step);
        }
    }

    /// The step of the first of these subjects that has changed.
    pub fn step(&self, subjects: &[Subject]) -> usize {
        subjects.iter().find_map(|subject| self.last.get(subject).copied()).unwrap_or(0)
    }

    /// The step that has changed a proxy, or else its admin or its channel.
    pub fn step_of_proxy(&self, proxy: &Proxy) -> usize {
        let id = proxy.channel();
        let own = Subject::Proxy(id, proxy.name().clone());
        self.step(&[own, Subject::Admin(id, proxy.admin().clone()), Subject::Channel(id)])
    }

    /// Whether a step changes a quota or a bridge, which only those who see all channels may try.
    pub fn has_cluster_wide_step(&self) -> bool {
        self.last.keys().any(|subject| matches!(subject, Subject::Quota | Subject::Bridge(_)))
    }

    pub fn steps_in(&self, channel: ChannelId) -> usize {
        self.counts.get(&channel).copied().unwrap_or(0)
    }
}

pub(super) fn subjects(machine: &Machine, command: &Command) -> Vec<Subject> {
    let of_proxy = |id: &ProxyId| {
        machine.proxy(*id).map(|proxy| Subject::Proxy(proxy.channel(), proxy.name().clone()))
    };
    // The definition of a new proxy may leave out retained events.
    if let Command::CreateProxy { channel, name, .. }
    | Command::CreateWebhookProxy { channel, name, .. } = command
    {
        return vec![Subject::Proxy(*channel, name.clone())];
    }
    let Some((_, removed)) = command.facts().removes else { return Vec::new() };
    let subject = match removed {
        Removed::ByDefinition(target) => match &target {
            Target::Channel(id) => Some(Subject::Channel(*id)),
            Target::Admin(id, Side::Consumer, name) => Some(Subject::Admin(*id, name.clone())),
            Target::Proxy(id) => of_proxy(id),
            Target::Admin(id, Side::Supplier, _) => Some(Subject::Channel(*id)),
            Target::Lane(id) => machine.lane(*id).map(|lane| Subject::Channel(lane.channel())),
        },
        Removed::Channel(id)
        | Removed::Events(id)
        | Removed::Letters(id, _)
        | Removed::Unreadable(id) => Some(Subject::Channel(id)),
        Removed::Admin(id, Side::Consumer, name) => Some(Subject::Admin(id, name.clone())),
        Removed::Pending(id) => of_proxy(&id),
        Removed::Proxies(ids) => return ids.iter().filter_map(of_proxy).collect(),
        Removed::ByQuota(_) => Some(Subject::Quota),
        Removed::Rights(name) => Some(Subject::User(name.clone())),
        Removed::ByBridge(id) => return of_bridge(machine, id),
        Removed::Admin(_, Side::Supplier, _) | Removed::Schedule(_) => None,
    };
    Vec::from_iter(subject)
}

/// A bridge, and the proxies of its exports.
fn of_bridge(machine: &Machine, id: BridgeId) -> Vec<Subject> {
    let mut subjects = vec![Subject::Bridge(id)];
    for bridge in machine.bridges().filter(|bridge| bridge.id() == id) {
        for leg in bridge.spec().legs.iter().filter(|leg| leg.way == Direction::Export) {
            let channel = machine.channel_by_name(&leg.local);
            subjects.extend(
                channel.map(|channel| Subject::Proxy(channel.id(), bridge.proxy_name(leg))),
            );
        }
    }
    subjects
}
