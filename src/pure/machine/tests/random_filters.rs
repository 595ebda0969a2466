//! Generates random commands of filters, purges and seeks.

use proptest::prelude::*;

use super::model::Model;
use super::random::{name, near, pick, ranges};
use crate::machine::{Command, FilterResults, Target, Unwanted};
use crate::types::{
    ChannelId, FilterError, ProxyId, Qos, QosKey, Side, Start, Subscription, limits,
};

type Ranges = Vec<(u8, u8)>;

/// A command before it is known what exists: `pick` chooses among what does.
#[derive(Debug, Clone)]
pub struct FilterOp {
    pick: u8,
    kind: Kind,
}

#[derive(Debug, Clone)]
enum Kind {
    CreateProxy { filter: u8, on_error: Option<i64> },
    CreateAdmin { filter: u8 },
    SetFilter { level: u8, filter: u8 },
    ChangeQos { level: u8, on_error: Option<i64>, batch: i64 },
    Results { stale: bool, filtered: Ranges, errors: Ranges, letters: usize, marks: (u64, u64) },
    Unwanted { stale: bool, members: u8, events: Ranges, marks: Option<(u64, u64)> },
    BeginProtocol14,
    Purge(Ranges),
    Seek(u64),
}

pub fn filter_op() -> impl Strategy<Value = FilterOp> {
    let on_error = || prop::option::of(0i64..4);
    let results = (prop::bool::weighted(0.1), ranges(), ranges(), 0usize..3, (0u64..24, 0u64..24));
    let kind = prop_oneof![
        2 => (0u8..3, on_error()).prop_map(|(filter, on_error)| Kind::CreateProxy { filter, on_error }),
        1 => (0u8..3).prop_map(|filter| Kind::CreateAdmin { filter }),
        3 => (any::<u8>(), 0u8..4).prop_map(|(level, filter)| Kind::SetFilter { level, filter }),
        2 => (any::<u8>(), on_error(), 0i64..5)
            .prop_map(|(level, on_error, batch)| Kind::ChangeQos { level, on_error, batch }),
        10 => results.prop_map(|(stale, filtered, errors, letters, marks)| {
            Kind::Results { stale, filtered, errors, letters, marks }
        }),
        6 => (prop::bool::weighted(0.1), any::<u8>(), ranges(), prop::option::of((0u64..24, 0u64..24)))
            .prop_map(|(stale, members, events, marks)| Kind::Unwanted { stale, members, events, marks }),
        1 => Just(Kind::BeginProtocol14),
        2 => ranges().prop_map(Kind::Purge),
        2 => (0u64..20).prop_map(Kind::Seek),
    ];
    (any::<u8>(), kind).prop_map(|(pick, kind)| FilterOp { pick, kind })
}

fn filter(number: u8) -> Option<String> {
    match number {
        0 => None,
        3 => Some("x".repeat(limits::FILTER_BYTES_MAX + 1)),
        _ => Some(format!("n = {number}")),
    }
}

impl FilterOp {
    /// The command, as things stand in `model`.
    pub fn command(&self, model: &Model) -> Command {
        let channel = pick(model.channels.keys(), self.pick).copied().unwrap_or(ChannelId(99));
        let proxy = pick(model.proxies.keys(), self.pick).copied().unwrap_or(ProxyId(99));
        let known = model.proxies.get(&proxy);
        let floor = known.map_or(1, |proxy| proxy.floor());
        let types = |number| Subscription::default().with_filter(filter(number).as_deref());
        let target = |level: u8| match level % 8 {
            0 => Target::Channel(channel),
            1 => Target::Lane(pick(model.lanes.keys(), self.pick).copied().unwrap_or_default()),
            2 => Target::Admin(channel, Side::Supplier, name(level / 8 % 2)),
            3 | 4 => Target::Admin(channel, Side::Consumer, name(level / 8 % 2)),
            _ => Target::Proxy(proxy),
        };
        match &self.kind {
            Kind::CreateProxy { filter, on_error } => Command::CreateProxy {
                channel,
                name: name(self.pick / 4),
                start: Start::All,
                admin: None,
                qos: Qos::from_iter([(QosKey::ON_FILTER_ERROR, *on_error)]),
                types: types(*filter),
            },
            Kind::CreateAdmin { filter } => Command::CreateAdmin {
                channel,
                side: if self.pick < 128 { Side::Consumer } else { Side::Supplier },
                name: name(self.pick / 4),
                qos: Qos::default(),
                types: types(*filter),
            },
            Kind::SetFilter { level, filter: number } => {
                Command::SetFilter { target: target(*level), filter: filter(*number) }
            }
            Kind::ChangeQos { level, on_error, batch } => Command::ChangeQos {
                target: target(*level),
                settings: vec![
                    (QosKey::ON_FILTER_ERROR, *on_error),
                    (QosKey::MAXIMUM_BATCH_SIZE, Some(*batch)),
                ],
            },
            Kind::Results { stale, filtered, errors, letters, marks } => {
                let errors = near(floor, errors);
                let failed = || errors.iter().map(|range| range.last);
                let error = |seq| FilterError { seq, kind: "cast".into(), message: "why".into() };
                Command::SettleFiltered(FilterResults {
                    proxy,
                    revision: known.map_or(1, |proxy| proxy.filter.revision) - u64::from(*stale),
                    filtered: near(floor, filtered),
                    dead_letters: failed()
                        .take(*letters)
                        .map(|seq| (seq, seq.to_string()))
                        .collect(),
                    latest_error: failed().max().map(error),
                    evaluated: (floor + marks.0).saturating_sub(6),
                    watermark: (floor + marks.1).saturating_sub(6),
                    errors,
                })
            }
            Kind::Unwanted { stale, members, events, marks } => {
                let channel = known.map_or(channel, |proxy| proxy.channel);
                let all = model.proxies.iter().filter(|(_, proxy)| proxy.channel == channel);
                let chosen =
                    all.filter(|(id, _)| members >> (id.0 % 8) & 1 == 1).map(|(id, proxy)| {
                        let revision = marks.map_or(proxy.revision(), |_| proxy.filter.revision);
                        (*id, revision.saturating_sub((*stale).into()))
                    });
                let place = |mark: u64| (floor + mark).saturating_sub(6);
                let marks =
                    marks.map(|(evaluated, watermark)| (place(evaluated), place(watermark)));
                let events = near(floor, events);
                Command::SettleUnwanted(Unwanted::new(channel, chosen.collect(), events, marks))
            }
            Kind::BeginProtocol14 => Command::BeginProtocol14,
            Kind::Purge(ranges) => Command::Purge { proxy, sequences: near(floor, ranges) },
            Kind::Seek(to) => {
                let start = match to {
                    0..=2 => Start::New,
                    3..=5 => Start::All,
                    _ => Start::Seq((floor + to).saturating_sub(12)),
                };
                Command::Seek { proxy, start }
            }
        }
    }
}
