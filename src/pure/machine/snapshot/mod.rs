//! The machine's encoding in a snapshot.
//!
//! ```text
//! 0  4    magic "AQMS"
//! 4  u8   version: that of the last section, or 5 without one
//! 5  u64  state hash, little endian
//! 13 ..   postcard: globals; then count and items of channels, proxies and lanes;
//!         then the sections that `versions` lists, up to the last one that the state needs
//! ```
//!
//! Derived state is not written. Decoding recomputes it and the state hash, and refuses a snapshot
//! whose contents do not match the stored hash.

mod allowances;
mod duplicates;
mod extension;
mod moves;
mod pages;
mod rates;
mod sections;
mod spent_jobs;
mod subjects;
mod versions;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use thiserror::Error;

use self::versions::{NEWEST, PLAIN, SECTIONS};
use super::{Channel, Lane, Machine, Proxy};
use crate::planted::{Bug, planted};
use crate::types::{ChannelId, Tenure, Timestamp};

const MAGIC: &[u8; 4] = b"AQMS";

/// Why bytes cannot be decoded as a machine.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SnapshotError {
    #[error("the snapshot state is cut short or does not begin with its magic bytes")]
    Magic,
    #[error(
        "the snapshot state has version {0}, this build reads versions {PLAIN} and 7 to {NEWEST}: \
         another build wrote it; use that build"
    )]
    Version(u8),
    #[error("the snapshot state does not parse: {0}")]
    Parse(String),
    #[error("the snapshot state has hash {stored:016x}, but its contents hash to {found:016x}")]
    Hash { stored: u64, found: u64 },
    #[error("the ledger of the snapshot state is wrong: {0}")]
    Ledger(String),
}

#[derive(Serialize, Deserialize)]
struct Globals {
    applied: u64,
    stamp: Timestamp,
    tenure: Tenure,
    last_id: u64,
}

impl Machine {
    /// Encodes the replicated state.
    pub fn encode(&self) -> Vec<u8> {
        if planted(Bug::LanesNotInSnapshot) && !self.lanes.is_empty() {
            return Machine { lanes: BTreeMap::new(), ..self.clone() }.encode();
        }
        let mut out = MAGIC.to_vec();
        let last = SECTIONS.iter().rfind(|section| (section.is_needed)(self));
        let version = last.map_or(PLAIN, |section| section.version);
        out.push(version);
        out.extend_from_slice(&self.hash().to_le_bytes());
        let Machine { applied, stamp, tenure, last_id, .. } = *self;
        put(&mut out, &Globals { applied, stamp, tenure, last_id });
        put(&mut out, &self.channels.len());
        self.channels.values().for_each(|channel| put(&mut out, &**channel));
        put(&mut out, &self.proxies.len());
        self.proxies.values().for_each(|proxy| put(&mut out, &**proxy));
        put(&mut out, &self.lanes.len());
        self.lanes.values().for_each(|lane| put(&mut out, &**lane));
        for section in versions::sections_of(version) {
            (section.write)(self, &mut out);
        }
        out
    }

    /// Decodes a machine; refuses it if its contents do not match the stored hash.
    pub fn decode(bytes: &[u8]) -> Result<Machine, SnapshotError> {
        let rest = bytes.strip_prefix(MAGIC).ok_or(SnapshotError::Magic)?;
        let (version, rest) = rest.split_first().ok_or(SnapshotError::Magic)?;
        if *version != PLAIN && SECTIONS.iter().all(|section| section.version != *version) {
            return Err(SnapshotError::Version(*version));
        }
        let (stored, mut rest) = rest.split_first_chunk().ok_or(SnapshotError::Magic)?;
        let mut machine = Machine::decode_core(&mut rest)?;
        for section in versions::sections_of(*version) {
            (section.read)(&mut machine, &mut rest)?;
        }
        if !rest.is_empty() {
            return Err(SnapshotError::Parse(format!("{} bytes follow its end", rest.len())));
        }
        machine.resum();
        let (mut stored, found) = (u64::from_le_bytes(*stored), machine.hash());
        if planted(Bug::SnapshotCrcIgnored) {
            stored = found;
        }
        if stored != found {
            return Err(SnapshotError::Hash { stored, found });
        }
        machine.derive();
        machine.recount_quotas();
        machine.check_ledger().map_err(SnapshotError::Ledger)?;
        machine.pass_level_to_channels();
        // What a quota may trim depends on the level of each channel.
        machine.recount_quotas();
        Ok(machine)
    }

    fn decode_core(rest: &mut &[u8]) -> Result<Machine, SnapshotError> {
        let globals: Globals = take(rest)?;
        let mut machine = Machine::new();
        machine.channels.clear();
        machine.names.clear();
        machine.touched.clear();
        machine.applied = globals.applied;
        machine.stamp = globals.stamp;
        machine.tenure = globals.tenure;
        machine.last_id = globals.last_id;
        for _ in 0..take::<usize>(rest)? {
            let channel: Channel = take(rest)?;
            if !channel.is_sound() {
                return Err(SnapshotError::Parse(format!("channel {} is malformed", channel.id())));
            }
            machine.channels.insert(channel.id(), Arc::new(channel));
        }
        for _ in 0..take::<usize>(rest)? {
            let mut proxy: Proxy = take(rest)?;
            if !proxy.is_sound() {
                return Err(SnapshotError::Parse(format!("proxy {} is malformed", proxy.id())));
            }
            proxy.begin_record(machine.channel(proxy.channel()).map_or(0, Channel::next_seq));
            machine.proxies.insert(proxy.id(), Arc::new(proxy));
        }
        for _ in 0..take::<usize>(rest)? {
            let lane: Lane = take(rest)?;
            machine.lanes.insert(lane.id(), Arc::new(lane));
        }
        Ok(machine)
    }

    /// Rebuilds the derived state: name lookups, channel membership, effective QoS and waiting
    /// counts.
    fn derive(&mut self) {
        let names = self.channels().map(|channel| (channel.name().clone(), channel.id()));
        self.names = names.collect();
        for proxy in self.proxies.values() {
            let Some(channel) = self.channels.get_mut(&proxy.channel()) else { continue };
            let channel = Arc::make_mut(channel);
            channel.proxies.insert(proxy.name().clone(), proxy.id());
            let last = channel.next_seq().saturating_sub(1);
            channel.slots.wait(proxy.settled.unsettled(proxy.start_seq(), last), false);
        }
        for lane in self.lanes.values() {
            self.lane_counts.add(lane);
            if let Some(channel) = self.channels.get_mut(&lane.channel()) {
                Arc::make_mut(channel).add_lane(lane.id(), lane.name());
            }
        }
        for channel in self.channels.values_mut() {
            Arc::make_mut(channel).take_defaults_of(self.level);
        }
        let ids: Vec<ChannelId> = self.channels.keys().copied().collect();
        for id in ids {
            self.resolve(id);
            if let Some(channel) = self.channels.get_mut(&id) {
                Arc::make_mut(channel).slots.refind_first();
            }
        }
    }
}

fn put<T: Serialize>(out: &mut Vec<u8>, value: &T) {
    // The state always serializes. If it did not, the hash check would fail at decoding.
    if let Ok(longer) = postcard::to_extend(value, std::mem::take(out)) {
        *out = longer;
    }
}

fn take<T: DeserializeOwned>(rest: &mut &[u8]) -> Result<T, SnapshotError> {
    let (value, after) =
        postcard::take_from_bytes(rest).map_err(|error| SnapshotError::Parse(error.to_string()))?;
    *rest = after;
    Ok(value)
}
