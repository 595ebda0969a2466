//! Finds the changes that give a channel its first proxies. The first step that creates one ends the wait of the
//! channel's events, so all of them must be in that step.

use std::collections::{BTreeMap, BTreeSet};

use super::model::{Cluster, Definition, Key, Kind};
use super::plan::Change;
use crate::types::{Direction, Name};

pub struct FirstProxies {
    /// The channels that have no proxy and get several. The export of a bridge counts as one.
    channels: BTreeSet<Name>,
    /// Those of them that are not new.
    existing: BTreeSet<Name>,
    /// Those of them that get an export.
    exported: BTreeSet<Name>,
}

impl FirstProxies {
    pub fn of(changes: &[Change], cluster: &Cluster) -> FirstProxies {
        let mut counts = BTreeMap::<&Name, usize>::new();
        changes.iter().flat_map(gaining).for_each(|name| *counts.entry(name).or_default() += 1);
        let proxies = cluster.definitions.keys().filter(|key| key.kind == Kind::Proxy);
        for channel in proxies.map(Key::channel) {
            counts.remove(channel);
        }
        let several = counts.into_iter().filter(|(_, count)| *count > 1);
        let channels = BTreeSet::from_iter(several.map(|(name, _)| name.clone()));
        let mut existing = channels.clone();
        for change in
            changes.iter().filter(|change| change.key.kind == Kind::Channel && change.old.is_none())
        {
            existing.remove(&change.key.name);
        }
        let bridges = changes.iter().filter(|change| change.key.kind == Kind::Bridge);
        let exported = bridges.flat_map(gaining).filter(|name| channels.contains(*name));
        let exported = exported.cloned().collect();
        FirstProxies { channels, existing, exported }
    }

    /// Whether a bridge is among them.
    pub fn has_bridges(&self) -> bool {
        !self.exported.is_empty()
    }

    /// Leaves bridges out, for a cluster in which no events wait, and no step can add a bridge.
    pub fn forget_bridges(&mut self) {
        self.exported.clear();
    }

    /// Whether the change is that of such a bridge, or belongs to a channel that one exports.
    pub fn is_bridged(&self, change: &Change) -> bool {
        let mut names = gaining(change).into_iter().chain(&change.key.channel);
        names.any(|name| self.exported.contains(name))
    }

    /// Whether the change creates one of them.
    pub fn adds_one(&self, change: &Change) -> bool {
        gaining(change).into_iter().any(|name| self.channels.contains(name))
    }

    /// Whether it must be in the first step that creates one. A proxy of a new channel can begin with all events.
    pub fn cannot_wait(&self, change: &Change) -> bool {
        match change.key.kind {
            Kind::Bridge => self.is_bridged(change),
            _ => gaining(change).into_iter().any(|name| self.existing.contains(name)),
        }
    }
}

/// The channels in which a change creates a proxy.
fn gaining(change: &Change) -> Vec<&Name> {
    match (change.key.kind, &change.old, &change.new) {
        (Kind::Proxy, None, Some(_)) => vec![change.key.channel()],
        (Kind::Bridge, old, new) => {
            exports(new.as_ref()).difference(&exports(old.as_ref())).copied().collect()
        }
        _ => Vec::new(),
    }
}

/// A standby has no proxies of its own.
fn exports(bridge: Option<&Definition>) -> BTreeSet<&Name> {
    match bridge {
        Some(Definition::Bridge(spec, _)) if spec.standby_for.is_none() => {
            let legs = spec.legs.iter().filter(|leg| leg.way == Direction::Export);
            legs.map(|leg| &leg.local).collect()
        }
        _ => BTreeSet::new(),
    }
}
