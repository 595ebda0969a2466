//! Checks throughout a run that bridges settle only events that the destination has.
//!
//! A bridge may settle an event at its source only after a majority of the destination has stored
//! it. The check asks the destination's leader, which has applied everything that it or an earlier
//! leader acknowledged; without a leader the check is deferred. An event excluded by the bridge's
//! filter is settled without arriving, so such cases are resolved at the end, when the readers have
//! reported the contents of each channel.
//!
//! An export must also skip the events that have been at its destination. Only its ledger shows
//! that, because the destination would drop them as duplicates.

use std::collections::{BTreeMap, BTreeSet};

use aqueduct::types::{ClusterId, Direction, Name, Outcome, ProxyId, Route, Seq, Timestamp};
use aqueduct::unstable::consensus::Replica;

use super::plan::Plan;
use super::world::{World, name};
use crate::global::traffic::Read;
use crate::sim::cluster::Cluster;
use crate::sim::env::{SimEnv, now};
use crate::verdict::Violation;

/// The most events that one violation lists.
const NAMED: usize = 5;

/// The cursors of all legs.
pub struct Cursors {
    legs: Vec<Leg>,
    /// The latest term seen on any node of each cluster.
    terms: Vec<u64>,
}

struct Leg {
    from: usize,
    to: usize,
    /// Where the events wait at their source.
    proxy: Name,
    /// All that have had this name.
    proxies: BTreeSet<ProxyId>,
    channel: Name,
    /// All events below this sequence are settled and have been checked.
    seen: Seq,
    /// Settled events that were absent from the destination when checked.
    missing: Vec<(Seq, u64)>,
    /// The highest count of skipped events seen on any node of the source.
    skipped: u64,
}

impl Cursors {
    /// Cursors for all currently defined bridges.
    pub fn new(world: &World) -> Cursors {
        let mut legs = Vec::new();
        for number in 1..world.clusters.len() {
            let bridge = world.bridge(number);
            let of_traffic =
                bridge.spec().legs.iter().filter(|leg| leg.local == Name::default_channel());
            legs.extend(of_traffic.map(|leg| {
                let (from, to) =
                    if leg.way == Direction::Export { (number, 0) } else { (0, number) };
                let (proxy, channel) = (bridge.proxy_name(leg), leg.source().clone());
                Leg {
                    from,
                    to,
                    proxy,
                    proxies: BTreeSet::new(),
                    channel,
                    seen: 0,
                    missing: Vec::new(),
                    skipped: 0,
                }
            }));
        }
        Cursors { legs, terms: vec![0; world.clusters.len()] }
    }

    /// Checks all cursors.
    pub fn look(&mut self, world: &World) {
        let replicas: Vec<Vec<Replica<SimEnv>>> = world.clusters.iter().map(running).collect();
        let leaders: Vec<Option<&Replica<SimEnv>>> = (replicas.iter().zip(&mut self.terms))
            .map(|(replicas, term)| authority(replicas, term))
            .collect();
        for leg in &mut self.legs {
            leg.count_skipped(&replicas[leg.from]);
            let Some(leader) = leaders[leg.to] else { continue };
            let path = vec![world.clusters[leg.from].site().cluster];
            leg.look(&replicas[leg.from], leader, path);
        }
    }

    /// Reports events that were settled before they arrived, and events that were exported back.
    pub fn judge(&self, plan: &Plan, reads: &[Read]) -> Vec<Violation> {
        let events: Vec<BTreeMap<Seq, Event>> = reads.iter().map(by_place).collect();
        let sent_back = |leg: &Leg| {
            let exports = plan.clusters[leg.from].exports;
            let returns = |event: &&Event| {
                exports.has(event.number) && event.path.contains(&reads[leg.to].home)
            };
            let returning = events[leg.from].values().filter(returns).count() as u64;
            let (skipped, from, to) = (leg.skipped, name(leg.from), name(leg.to));
            (skipped < returning).then(|| Violation {
                invariant: "crossed-not-back".into(),
                at: now().as_micros() as u64,
                detail: format!("{from} got {returning} from {to}; its export skipped {skipped}"),
            })
        };
        let settled_early = |leg: &Leg| {
            let early = leg.missing.iter().filter_map(|(seq, at)| {
                let event = events[leg.from].get(seq)?;
                let selections = match leg.from {
                    0 => plan.clusters[leg.to].imports,
                    from => plan.clusters[from].exports,
                };
                let goes =
                    selections.has(event.number) && !event.path.contains(&reads[leg.to].home);
                goes.then_some((*at, event.body))
            });
            let early: Vec<(u64, &str)> = early.collect();
            let bodies: Vec<&str> = early.iter().take(NAMED).map(|(_, body)| *body).collect();
            let (count, from, to) = (early.len(), name(leg.from), name(leg.to));
            let detail = format!(
                "{count} were settled in {from} before {to} had them, such as: {}",
                bodies.join(", ")
            );
            let invariant = "crossed-before-settled".into();
            early.first().map(|(at, _)| Violation { invariant, at: *at, detail })
        };
        let exports = self.legs.iter().filter(|leg| leg.to == 0);
        self.legs.iter().filter_map(settled_early).chain(exports.filter_map(sent_back)).collect()
    }
}

impl Leg {
    fn count_skipped(&mut self, source: &[Replica<SimEnv>]) {
        let skipped = |replica: &Replica<SimEnv>| {
            replica.read(|machine| {
                let proxy = machine.channel_by_name(&self.channel)?.proxy(&self.proxy)?;
                Some(machine.proxy(proxy)?.counts().get(Outcome::Skipped))
            })
        };
        self.skipped = source.iter().filter_map(skipped).fold(self.skipped, u64::max);
    }

    fn look(&mut self, source: &[Replica<SimEnv>], there: &Replica<SimEnv>, path: Vec<ClusterId>) {
        let cursor = |replica: &Replica<SimEnv>| {
            replica.read(|machine| {
                let proxy = machine.channel_by_name(&self.channel)?.proxy(&self.proxy)?;
                Some((machine.proxy(proxy)?.floor(), proxy))
            })
        };
        let Some((floor, proxy)) = source.iter().filter_map(cursor).max() else { return };
        self.proxies.extend(source.iter().filter_map(cursor).map(|(_, proxy)| proxy));
        if floor <= self.seen {
            return;
        }
        let mut route =
            Route { path, proxy, seq: 0, floor: 0, accepted: Timestamp(0), first: None };
        let at = now().as_micros() as u64;
        there.read(|machine| {
            // Bridges here join channels of one name.
            let Some(channel) = machine.channel_by_name(&self.channel) else { return };
            for seq in self.seen.max(1)..floor {
                let came_from = |proxy: &ProxyId| {
                    (route.proxy, route.seq) = (*proxy, seq);
                    channel.crossed(&route)
                };
                if !self.proxies.iter().any(came_from) {
                    self.missing.push((seq, at));
                }
            }
        });
        self.seen = floor;
    }
}

fn running(cluster: &Cluster) -> Vec<Replica<SimEnv>> {
    cluster.slots().into_iter().filter_map(|slot| cluster.replica(slot)).collect()
}

/// The leader of the latest known term, if it is serving.
fn authority<'a>(replicas: &'a [Replica<SimEnv>], latest: &mut u64) -> Option<&'a Replica<SimEnv>> {
    let terms: Vec<u64> = replicas.iter().map(|replica| replica.status().term).collect();
    *latest = terms.iter().copied().fold(*latest, u64::max);
    let leads = |(replica, term): &(&Replica<SimEnv>, &u64)| {
        **term == *latest && replica.leadership().peek().tenure.is_some()
    };
    replicas.iter().zip(&terms).find(leads).map(|(replica, _)| replica)
}

/// An event as its reader saw it.
struct Event<'a> {
    body: &'a str,
    number: u64,
    path: &'a [ClusterId],
}

fn by_place(read: &Read) -> BTreeMap<Seq, Event<'_>> {
    let events = read.places.iter().flat_map(|(body, places)| {
        let number = body.rsplit(' ').next().and_then(|number| number.parse().ok());
        places.iter().filter_map(move |place| {
            Some((place.seq, Event { body, number: number?, path: &place.path }))
        })
    });
    events.collect()
}
