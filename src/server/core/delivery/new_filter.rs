//! Refuses a proxy's new filter if it needs a name that none of the channel's newest events has. Such a
//! name is probably mistyped, and the filter would drop events that it has never judged.

use std::ops::Range;

use super::cluster::Cluster;
use crate::core::filter::{Filter, Names, Origin, Subject};
use crate::core::machine::{Bridge, Channel, Command, Machine, Target, is_of_bridge};
use crate::support::env::Runtime;
use crate::types::{
    BridgeUpdate, ChannelId, Code, Direction, EventType, Name, PayloadKey, Qos, Rejection, Seq,
    Side, Start, Subscription, limits,
};

/// The events of the first read, which usually have all names. Each further read takes twice as many.
const FIRST_EVENTS: usize = 8;
/// The search ends with the read that passes this many bytes.
const BYTES_MAX: usize = 64 << 20;

/// A filter that a command gives to a proxy or a consumer admin, for which nobody has set `on_filter_error`.
#[derive(Debug)]
pub(crate) struct NewFilter {
    channel: ChannelId,
    pub channel_name: Name,
    /// The filter, and the types of the events that it judges.
    types: Subscription,
}

impl NewFilter {
    /// Those of a command that has not been applied to `machine`.
    pub fn of(machine: &Machine, command: &Command) -> Vec<NewFilter> {
        let default = Name::default_admin();
        match command {
            Command::DefineBridge { name, wish } if machine.bridge(name).is_none() => {
                let exports = wish.legs.iter().filter(|leg| leg.way == Direction::Export);
                let new = exports.filter_map(|leg| {
                    let channel = machine.channel_by_name(&leg.local)?;
                    NewFilter::unless_chosen(channel, (&default, &wish.qos), leg.types.clone())
                });
                new.collect()
            }
            Command::UpdateBridge { bridge, update } => {
                let found = machine.bridges().find(|found| found.id() == *bridge);
                found.map_or_else(Vec::new, |found| NewFilter::of_exports(machine, found, update))
            }
            other => Vec::from_iter(NewFilter::of_consumer(machine, other)),
        }
    }

    fn of_consumer(machine: &Machine, command: &Command) -> Option<NewFilter> {
        let replaced = |old: &Subscription, filter: &Option<String>| {
            Some(old.clone().with_filter(filter.as_deref())).filter(|new| new != old)
        };
        match command {
            Command::CreateProxy { channel, name, start, admin, qos, types }
            | Command::CreateWebhookProxy { channel, name, start, admin, qos, types, .. } => {
                // A private proxy is that of a plain subscriber.
                let is_exempt = types.filter().is_none()
                    || name.is_own()
                    || replaces_proxy_of_bridge(machine, name, *start);
                let channel = machine.channel(*channel)?;
                let admin = admin.clone().unwrap_or_else(Name::default_admin);
                let is_new = !is_exempt && channel.proxy(name).is_none();
                NewFilter::unless_chosen(channel, (&admin, qos), is_new.then(|| types.clone())?)
            }
            Command::CreateAdmin { channel, side: Side::Consumer, name, qos, types } => {
                let channel = machine.channel(*channel)?;
                let is_new = channel.admins().get(Side::Consumer, name).is_none();
                NewFilter::unless_chosen(channel, (name, qos), is_new.then(|| types.clone())?)
            }
            Command::SetFilter { target: Target::Proxy(id), filter } => {
                let proxy = machine.proxy(*id)?;
                let (channel, types) = (machine.channel(proxy.channel())?, proxy.types());
                NewFilter::unless_chosen(
                    channel,
                    (proxy.admin(), proxy.qos()),
                    replaced(types, filter)?,
                )
            }
            Command::SetFilter { target: Target::Admin(id, Side::Consumer, name), filter } => {
                let channel = machine.channel(*id)?;
                let admin = channel.admins().get(Side::Consumer, name)?;
                NewFilter::unless_chosen(
                    channel,
                    (name, &admin.qos),
                    replaced(&admin.types, filter)?,
                )
            }
            _ => None,
        }
    }

    fn of_exports(machine: &Machine, bridge: &Bridge, update: &BridgeUpdate) -> Vec<NewFilter> {
        let (spec, admin) = (bridge.spec(), Name::default_admin());
        let mut qos = spec.qos.clone();
        qos.apply(&update.qos);
        let exports = update.legs.iter().filter(|leg| leg.way == Direction::Export);
        let new = exports.filter_map(|leg| {
            let old = spec.legs.iter().find(|old| old.way == leg.way && old.local == leg.source);
            let old = old.map(|old| old.types.clone()).unwrap_or_default();
            let filter = leg.filter.as_deref().filter(|new| Some(new.trim()) != old.filter())?;
            let types = leg.patterns.clone().map_or(old, Subscription::from_iter);
            let channel = machine.channel_by_name(&leg.source)?;
            NewFilter::unless_chosen(channel, (&admin, &qos), types.with_filter(Some(filter)))
        });
        new.collect()
    }

    /// The filter of `types` for a consumer with this admin and these properties, unless it needs no check.
    pub fn unless_chosen(
        channel: &Channel,
        (admin, own): (&Name, &Qos),
        types: Subscription,
    ) -> Option<NewFilter> {
        let is_checked = types.filter().is_some() && !channel.chooses_on_filter_error(admin, own);
        let channel_name = is_checked.then(|| channel.name().clone())?;
        Some(NewFilter { channel: channel.id(), channel_name, types })
    }

    /// Searches the newest events. It accepts the filter if there are none, or if one cannot be read.
    pub async fn check(&self, cluster: &impl Cluster, env: &impl Runtime) -> Result<(), Rejection> {
        let Some(Ok(filter)) = self.types.filter().map(Filter::parse_unchecked) else {
            return Ok(());
        };
        let mut names = Names::required_by(&[&filter]);
        let (mut rest, mut count, mut bytes) = (None, FIRST_EVENTS, 0);
        while !names.are_found() && bytes < BYTES_MAX {
            let keys = cluster.read_pair(|machines| {
                let channel = machines.of(self.channel).channel(self.channel)?;
                let end = channel.next_seq();
                let rest =
                    rest.get_or_insert(end.saturating_sub(limits::FILTER_NAME_EVENTS_MAX)..end);
                Some(self.newest(channel, rest, count, &mut bytes))
            });
            let Some(keys) = keys.filter(|keys| !keys.is_empty()) else { break };
            let read: Result<Vec<_>, _> = cluster.payloads(keys).await.into_iter().collect();
            let Ok(payloads) = read else { return Ok(()) };
            let search = move || {
                let origin = Origin::default();
                for payload in payloads.iter().take_while(|_| !names.are_found()) {
                    names.search(&Subject::new(&payload.event, &origin, 0));
                }
                names
            };
            let Some(searched) = env.blocking(search).await else { return Ok(()) };
            (names, count) = (searched, (2 * count).min(limits::FILTER_JOB_EVENTS_MAX));
        }
        let lacking = names.unseen().next().filter(|_| names.searched() > 0);
        lacking.map_or(Ok(()), |name| Err(self.refusal(name, names.searched())))
    }

    /// Takes up to `count` events of the wanted types from the end of `rest`. Sealed ones are left out.
    fn newest(
        &self,
        channel: &Channel,
        rest: &mut Range<Seq>,
        count: usize,
        bytes: &mut usize,
    ) -> Vec<PayloadKey> {
        let (mut keys, enough) = (Vec::new(), *bytes + limits::FILTER_JOB_BYTES);
        let untyped = EventType::default();
        while keys.len() < count && *bytes < enough {
            let Some(seq) = rest.next_back().filter(|seq| *seq >= channel.first_retained()) else {
                break;
            };
            let slot = channel.slot(seq).filter(|slot| channel.retains(seq) && !slot.is_erased());
            let Some(slot) = slot else { continue };
            let kind: &EventType = channel.event_type(slot.kind).map_or(&untyped, |kind| kind);
            if self.types.wants(kind.borrow()) {
                keys.push(slot.key());
                *bytes += slot.size as usize;
            }
        }
        keys
    }

    fn refusal(&self, name: &str, events: u64) -> Rejection {
        let channel = &self.channel_name;
        let which = match events {
            1 => format!("the newest event of channel '{channel}' lacks"),
            _ => format!("none of the newest {events} events of channel '{channel}' has"),
        };
        Rejection::new(Code::BadRequest, format!("the filter reads {name}, which {which}")).hint(format!(
            "correct the name: data.x is in the body, x is a field, and 'x' is a text. If only later events \
             have it, write its test as (EXISTS {name} AND …)"
        ))
    }
}

/// Whether a bridge makes a lost proxy again, whose filter has been accepted before. An export's first proxy comes
/// with its definition, and an import starts at a time only once it has had one.
fn replaces_proxy_of_bridge(machine: &Machine, name: &Name, start: Start) -> bool {
    let exports_through_it = |bridge: &Bridge| {
        let mut exports = bridge.spec().legs.iter().filter(|leg| leg.way == Direction::Export);
        exports.any(|leg| bridge.proxy_name(leg) == *name)
    };
    is_of_bridge(name)
        && (matches!(start, Start::Time(_)) || machine.bridges().any(exports_through_it))
}
