//! The section of snapshot version 10: the state that came with protocol version 13.
//!
//! It has one part for each feature. Data directories hold it, so it cannot change: a new feature
//! gets a snapshot version of its own, and a stored sample (`machine/tests/stored.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{SnapshotError, put};
use crate::machine::proxy::filter::FilterState;
use crate::machine::proxy::outcomes::OutcomeRecord;
use crate::machine::{Machine, ProtocolLevel};
use crate::types::{LaneId, Name, ProxyId, User};

#[derive(Serialize, Deserialize)]
pub(super) struct Extension {
    filters: Filters,
    seeks: Seeks,
    outcomes: Outcomes,
    users: Users,
}

impl Extension {
    pub fn of(machine: &Machine) -> Extension {
        Extension {
            filters: Filters::of(machine),
            seeks: Seeks::of(machine),
            outcomes: Outcomes::of(machine),
            users: Users::of(machine),
        }
    }

    pub fn restore(self, machine: &mut Machine) -> Result<(), SnapshotError> {
        machine.level = ProtocolLevel::V13;
        self.filters.restore(machine);
        self.seeks.restore(machine);
        self.users.restore(machine);
        self.outcomes.restore(machine)
    }
}

/// The marks and errors of the proxies that have any.
#[derive(Serialize, Deserialize)]
struct Filters(BTreeMap<ProxyId, FilterState>);

impl Filters {
    fn of(machine: &Machine) -> Filters {
        let filtered = machine.all_proxies().filter(|proxy| !proxy.filter.is_empty());
        Filters(filtered.map(|proxy| (proxy.id(), proxy.filter.clone())).collect())
    }

    /// Entries without an owner are dropped, which the hash check then detects.
    fn restore(mut self, machine: &mut Machine) {
        for (id, proxy) in &mut machine.proxies {
            Arc::make_mut(proxy).filter = self.0.remove(id).unwrap_or_default();
        }
    }
}

/// The first id of each proxy that a seek has made.
#[derive(Serialize, Deserialize)]
struct Seeks(BTreeMap<ProxyId, ProxyId>);

impl Seeks {
    fn of(machine: &Machine) -> Seeks {
        Seeks(
            machine.all_proxies().filter_map(|proxy| Some((proxy.id(), proxy.first_id?))).collect(),
        )
    }

    fn restore(mut self, machine: &mut Machine) {
        for (id, proxy) in &mut machine.proxies {
            Arc::make_mut(proxy).first_id = self.0.remove(id);
        }
    }
}

/// The outcome records. The state hash does not cover them, so they have a checksum.
#[derive(Serialize, Deserialize)]
struct Outcomes {
    /// The encoded records by proxy. One set has several encodings, so these bytes are checked.
    records: Bytes,
    checksum: u64,
}

impl Outcomes {
    fn of(machine: &Machine) -> Outcomes {
        let records = machine.all_proxies().map(|proxy| (proxy.id(), &proxy.settled.record));
        let mut bytes = Vec::new();
        put(&mut bytes, &records.collect::<BTreeMap<_, _>>());
        Outcomes { checksum: xxh3_64(&bytes), records: bytes.into() }
    }

    fn restore(self, machine: &mut Machine) -> Result<(), SnapshotError> {
        if self.checksum != xxh3_64(&self.records) {
            return Err(SnapshotError::Parse("the outcome records have a wrong checksum".into()));
        }
        let records: BTreeMap<ProxyId, OutcomeRecord> = postcard::from_bytes(&self.records)
            .map_err(|error| SnapshotError::Parse(format!("the outcome records: {error}")))?;
        for (id, record) in records {
            if let Some(proxy) = machine.proxies.get_mut(&id) {
                Arc::make_mut(proxy).settled.record = record;
            }
        }
        Ok(())
    }
}

/// The users, and the owner of each lane that has one.
#[derive(Serialize, Deserialize)]
struct Users {
    users: Vec<User>,
    lane_owners: BTreeMap<LaneId, Name>,
}

impl Users {
    fn of(machine: &Machine) -> Users {
        let owners = machine.lanes().filter_map(|lane| Some((lane.id(), lane.owner()?.clone())));
        Users {
            users: machine.users().map(|user| User::clone(user)).collect(),
            lane_owners: owners.collect(),
        }
    }

    fn restore(mut self, machine: &mut Machine) {
        for user in self.users {
            Arc::make_mut(&mut machine.users).put(user);
        }
        for (id, lane) in &mut machine.lanes {
            Arc::make_mut(lane).owner = self.lane_owners.remove(id);
        }
    }
}
