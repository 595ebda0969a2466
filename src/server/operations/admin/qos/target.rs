//! Finds the channel, admin, proxy or lane that a request names.

use crate::core::machine::{self, Admin, Channel, Lane, Machine, Proxy};
use crate::operations::admin::rejections::{unknown_channel, unknown_proxy};
use crate::types::{Code, Level, Name, Qos, QosSource, Rejection, Side, Subscription, advice};
use crate::wire::admin::Target;

/// A target, resolved together with the levels that it inherits from.
pub(in crate::operations::admin) struct ResolvedTarget<'a> {
    pub level: Level,
    pub channel: &'a Channel,
    /// The target admin, or the admin of the target proxy or lane.
    pub admin: Option<(Side, Name, Admin)>,
    pub proxy: Option<&'a Proxy>,
    pub lane: Option<&'a Lane>,
}

impl<'a> ResolvedTarget<'a> {
    pub fn new(machine: &'a Machine, target: &Target) -> Result<ResolvedTarget<'a>, Rejection> {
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

    pub fn target(&self) -> machine::Target {
        let channel = self.channel.id();
        match (self.proxy, self.lane, &self.admin) {
            (Some(proxy), ..) => machine::Target::Proxy(proxy.id()),
            (_, Some(lane), _) => machine::Target::Lane(lane.id()),
            (.., Some((side, name, _))) => machine::Target::Admin(channel, *side, name.clone()),
            (.., None) => machine::Target::Channel(channel),
        }
    }

    /// The patterns and the filter of a proxy or an admin. A lane has those of its admin.
    pub fn types(&self) -> Option<&Subscription> {
        self.proxy.map(Proxy::types).or(self.admin.as_ref().map(|(_, _, admin)| &admin.types))
    }

    /// The properties set at each level, from the target's own up to the channel's.
    pub fn levels(&self) -> Vec<(QosSource, &Qos)> {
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

pub(in crate::operations::admin) fn find_channel<'a>(
    machine: &'a Machine,
    name: &Name,
) -> Result<&'a Channel, Rejection> {
    machine.channel_by_name(name).ok_or_else(|| unknown_channel(name))
}

fn unknown_lane(channel: &Name, lane: &Name) -> Rejection {
    Rejection::new(Code::UnknownLane, format!("channel '{channel}' has no lane '{lane}'"))
        .hint(format!("list them with {}; unused lanes expire", advice!(proxy_ls, channel)))
}

pub(super) fn unknown_admin(channel: &Name, side: Side, admin: &Name) -> Rejection {
    Rejection::new(Code::UnknownAdmin, format!("channel '{channel}' has no {side} admin '{admin}'"))
        .hint(format!("list them with {}, or create it", advice!(admin_ls, channel)))
}
