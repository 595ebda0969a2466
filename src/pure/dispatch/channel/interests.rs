//! An index from event types to the proxies and plain subscribers that filter by type. It is
//! derived from the replicated state.
//!
//! A type is matched once, when its first event arrives: by name against exact patterns and those
//! without a domain, then against each other pattern. After that its id gives the matching owners. Owners without a
//! filter are not indexed, so a channel without patterns costs nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::dispatch::owner::Owner;
use crate::dispatch::{ConsumerKey, StateView};
use crate::types::{
    ChannelId, EventType, Interest, ProxyId, SeqRange, Subscription, TypeId, TypePattern,
};

/// The type filters of one channel.
#[derive(Debug, Default)]
pub(crate) struct Interests {
    owners: BTreeMap<Owner, Interest>,
    /// Owners by their leading patterns: their own, or their admin's if they have none.
    exact: BTreeMap<EventType, BTreeSet<Owner>>,
    wild: BTreeMap<TypePattern, BTreeSet<Owner>>,
    /// The types that retained events have, or had.
    types: BTreeMap<TypeId, TypeMatches>,
}

#[derive(Debug)]
struct TypeMatches {
    name: Arc<EventType>,
    /// The owners whose patterns match the type.
    wanted_by: BTreeSet<Owner>,
}

impl Interests {
    /// Whether no owner has type patterns.
    pub fn is_empty(&self) -> bool {
        self.owners.is_empty()
    }

    /// Whether the owner has type patterns.
    pub fn has_patterns(&self, owner: Owner) -> bool {
        self.owners.contains_key(&owner)
    }

    /// Whether the owner wants events of a type. The type must already be registered.
    pub fn wants(&self, owner: Owner, kind: TypeId) -> bool {
        let wanted = |known: &TypeMatches| known.wanted_by.contains(&owner);
        !self.has_patterns(owner) || self.types.get(&kind).is_some_and(wanted)
    }

    /// The owners whose patterns match a type.
    pub fn wanted_by(&self, kind: TypeId) -> impl Iterator<Item = Owner> + '_ {
        self.types.get(&kind).into_iter().flat_map(|known| known.wanted_by.iter().copied())
    }

    /// The durable proxies that have type patterns.
    pub fn proxies(&self) -> impl Iterator<Item = ProxyId> + '_ {
        self.owners.keys().filter_map(|owner| owner.proxy())
    }

    /// Reads the subscriptions of these proxies, and forgets those that are gone. Returns the others whose
    /// patterns changed.
    pub fn define(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        proxies: &[ProxyId],
    ) -> Vec<ProxyId> {
        let mut changed = Vec::new();
        for &id in proxies {
            let (owner, picks) =
                (Owner::Proxy(id), view.proxy(id).map(|proxy| proxy.selects_by_type));
            let interest =
                if picks == Some(true) { view.interest(id) } else { Interest::default() };
            if self.owners.get(&owner).unwrap_or(&Interest::default()) != &interest {
                self.set(owner, interest);
                changed.extend(picks.map(|_| id));
            }
        }
        self.register_all_types(view, channel);
        changed
    }

    /// Adds the filter of a plain subscriber.
    pub fn join(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        consumer: ConsumerKey,
        own: Subscription,
    ) {
        self.set(Owner::Volatile(consumer), Interest { own, ..Interest::default() });
        self.register_all_types(view, channel);
    }

    /// Removes the filter of a plain subscriber.
    pub fn leave(&mut self, consumer: ConsumerKey) {
        self.set(Owner::Volatile(consumer), Interest::default());
    }

    fn set(&mut self, owner: Owner, interest: Interest) {
        if let Some(old) = self.owners.remove(&owner) {
            for pattern in leading(&old).iter() {
                self.index(pattern, |owners| owners.remove(&owner));
            }
        }
        for known in self.types.values_mut() {
            match !interest.is_whole() && interest.wants(known.name.borrow()) {
                true => known.wanted_by.insert(owner),
                false => known.wanted_by.remove(&owner),
            };
        }
        if interest.is_whole() {
            return;
        }
        for pattern in leading(&interest).iter() {
            self.index(pattern, |owners| owners.insert(owner));
        }
        self.owners.insert(owner, interest);
    }

    /// Changes the set of owners of a pattern.
    fn index(&mut self, pattern: &TypePattern, change: impl FnOnce(&mut BTreeSet<Owner>) -> bool) {
        match pattern.exact().or_else(|| of_any_domain(pattern)) {
            Some(name) => {
                let owners = self.exact.entry(name.clone()).or_default();
                change(owners);
                if owners.is_empty() {
                    self.exact.remove(&name);
                }
            }
            None => {
                let owners = self.wild.entry(pattern.clone()).or_default();
                change(owners);
                if owners.is_empty() {
                    self.wild.remove(pattern);
                }
            }
        }
    }

    /// Registers the types of all retained events.
    fn register_all_types(&mut self, view: &impl StateView, channel: ChannelId) {
        if self.is_empty() {
            self.types.clear();
            return;
        }
        for (id, name) in view.types(channel) {
            self.register_type(id, name);
        }
        self.register_type(TypeId::default(), &Arc::default());
    }

    /// Registers the types of these events; returns the events in runs of one type.
    pub fn register_types(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        range: SeqRange,
    ) -> Vec<(SeqRange, TypeId)> {
        let stretches: Vec<(SeqRange, TypeId)> = view.types_in(channel, range).collect();
        for (_, id) in &stretches {
            if let Some(name) = view.event_type(channel, *id) {
                self.register_type(*id, name);
            }
        }
        stretches
    }

    /// Registers `id` as the type `name`. Ids are reused, so this may replace another type.
    fn register_type(&mut self, id: TypeId, name: &Arc<EventType>) {
        let same = |known: &TypeMatches| Arc::ptr_eq(&known.name, name) || known.name == *name;
        if self.types.get(&id).is_some_and(same) {
            return;
        }
        let qualified = EventType::borrow(name).qualified().map(EventType::from);
        let names = std::iter::once(&**name).chain(&qualified);
        let in_any_domain =
            |name: &EventType| EventType { domain: "*".into(), kind: name.kind.clone() };
        let names = names.flat_map(|name| [name.clone(), in_any_domain(name)]);
        let exact = names.filter_map(|name| self.exact.get(&name)).flatten();
        let wild = self.wild.iter().filter(|(pattern, _)| pattern.picks(name.borrow()));
        let candidates = exact.chain(wild.flat_map(|(_, owners)| owners));
        let wants = |owner: &&Owner| self.owners.get(owner).is_some_and(|i| i.wants(name.borrow()));
        let wanted_by = candidates.filter(wants).copied().collect();
        self.types.insert(id, TypeMatches { name: name.clone(), wanted_by });
    }
}

/// The key of a pattern that names a type without its domain.
fn of_any_domain(pattern: &TypePattern) -> Option<EventType> {
    let text = pattern.to_string();
    let kind = text.strip_prefix("*::").filter(|kind| !kind.contains('*'))?;
    Some(EventType { domain: "*".into(), kind: kind.into() })
}

/// The patterns that an owner is indexed by: its own, or its admin's if it has none.
fn leading(interest: &Interest) -> &Subscription {
    if interest.own.is_empty() { &interest.admin } else { &interest.own }
}
