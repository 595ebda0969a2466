//! The machine as bytes, for snapshots.
//!
//! ```text
//! 0  4    magic "AQMS"
//! 4  u8   version (5; 7, 8 or 9 if something of these is in it)
//! 5  u64  state hash, little endian
//! 13 ..   postcard: globals; then number and items of channels, proxies, lanes; in version 7 then
//!         bridges, and what came over those of others; in version 8 then what was said of when;
//!         in version 9 then delays and moorings
//! ```
//!
//! Only facts are written. What is derived from them is computed anew, and the hash with it: an
//! image whose facts do not add up to its hash is refused.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use thiserror::Error;

use super::federation::hop_dedup::{Dated, HopDedup};
use super::{
    Bridge, Channel, ClusterReportRecord, ImportBinding, Lane, Machine, Proxy, ReporterId,
};
use crate::planted::{Bug, planted};
use crate::types::{ChannelId, Delay, MemberCluster, Name, ProxyId, Seq, Tenure, Timestamp};

const MAGIC: &[u8; 4] = b"AQMS";
/// What builds before bridges read, too.
const PLAIN: u8 = 5;
/// What builds before protocol version 11 read, too.
const BRIDGED: u8 = 7;
/// What builds before protocol version 12 read, too.
const DATED: u8 = 8;
const RETRIED: u8 = 9;

/// Why bytes are not an image of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SnapshotError {
    #[error("the image is cut short or does not begin with its magic bytes")]
    Magic,
    #[error(
        "the image has version {0}, this build reads versions {PLAIN} and {BRIDGED} to {RETRIED}: \
         another build wrote it; use that build"
    )]
    Version(u8),
    #[error("the image does not parse: {0}")]
    Parse(String),
    #[error("the image names state hash {stored:016x}, but its facts add up to {found:016x}")]
    Hash { stored: u64, found: u64 },
    #[error("the ledger of the image is wrong: {0}")]
    Ledger(String),
}

#[derive(Serialize, Deserialize)]
struct Globals {
    applied: u64,
    stamp: Timestamp,
    tenure: Tenure,
    last_id: u64,
}

/// What only clusters have that have bridges, or that bridges lead to.
#[derive(Default, Serialize, Deserialize)]
struct BridgeSection {
    crossings: BTreeMap<ChannelId, HopDedup>,
    members: Vec<MemberCluster>,
    bridges: Vec<Bridge>,
    sightings: BTreeMap<ReporterId, ClusterReportRecord>,
    spared: BTreeMap<ProxyId, u64>,
}

impl BridgeSection {
    fn of(machine: &Machine) -> Option<BridgeSection> {
        let crossed = machine.channels().filter(|channel| !channel.crossings.is_empty());
        let crossings: BTreeMap<_, _> =
            crossed.map(|channel| (channel.id(), channel.crossings.clone())).collect();
        let members: Vec<_> = machine.member_clusters().map(|m| MemberCluster::clone(m)).collect();
        let bridges: Vec<Bridge> = machine.bridges().cloned().collect();
        let (sightings, spared) = (machine.sightings.clone(), machine.spared.clone());
        let undefined = members.is_empty() && bridges.is_empty() && sightings.is_empty();
        let none = undefined && crossings.is_empty() && spared.is_empty();
        (!none).then_some(BridgeSection { crossings, members, bridges, sightings, spared })
    }

    fn restore(self, machine: &mut Machine) -> Result<(), SnapshotError> {
        let members = self.members.into_iter().map(|m| (m.name.clone(), Arc::new(m)));
        machine.member_clusters = members.collect();
        for (id, crossings) in self.crossings {
            let channel = machine.channels.get_mut(&id).filter(|_| crossings.is_sound());
            let misshapen =
                || SnapshotError::Parse(format!("crossings of channel {id} are misshapen"));
            Arc::make_mut(channel.ok_or_else(misshapen)?).crossings = crossings;
        }
        let bridges = self.bridges.into_iter();
        machine.bridges = bridges.map(|bridge| (bridge.name().clone(), Arc::new(bridge))).collect();
        (machine.sightings, machine.spared) = (self.sightings, self.spared);
        Ok(())
    }
}

/// How it goes on after failures: delays by proxy, moorings by bridge.
#[derive(Serialize, Deserialize)]
struct RetrySection {
    delays: BTreeMap<ProxyId, BTreeMap<Seq, Delay>>,
    moorings: BTreeMap<Name, BTreeMap<Name, ImportBinding>>,
}

impl RetrySection {
    fn of(machine: &Machine) -> Option<RetrySection> {
        let delayed = machine.all_proxies().filter(|proxy| !proxy.delays.is_empty());
        let moored = machine.bridges().filter(|bridge| !bridge.moorings.is_empty());
        let retried = RetrySection {
            delays: delayed.map(|proxy| (proxy.id(), proxy.delays.clone())).collect(),
            moorings: moored.map(|bridge| (bridge.name.clone(), bridge.moorings.clone())).collect(),
        };
        (!retried.delays.is_empty() || !retried.moorings.is_empty()).then_some(retried)
    }

    /// What belongs to nobody is missed in the hash.
    fn restore(mut self, machine: &mut Machine) {
        for (id, proxy) in &mut machine.proxies {
            Arc::make_mut(proxy).delays = self.delays.remove(id).unwrap_or_default();
        }
        for (name, bridge) in &mut machine.bridges {
            Arc::make_mut(bridge).moorings = self.moorings.remove(name).unwrap_or_default();
        }
    }
}

impl Machine {
    /// Encodes all facts.
    pub fn encode(&self) -> Vec<u8> {
        if planted(Bug::LanesNotInSnapshot) && !self.lanes.is_empty() {
            return Machine { lanes: BTreeMap::new(), ..self.clone() }.encode();
        }
        let mut out = MAGIC.to_vec();
        let bridged = BridgeSection::of(self);
        let dated = self.channels().map(|channel| (channel.id(), &channel.crossings.dated));
        let dated: BTreeMap<ChannelId, &Dated> = dated.filter(|(_, of)| !of.is_empty()).collect();
        let retried = RetrySection::of(self);
        let version = match bridged {
            _ if retried.is_some() => RETRIED,
            None => PLAIN,
            Some(_) if dated.is_empty() => BRIDGED,
            Some(_) => DATED,
        };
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
        if version >= BRIDGED {
            put(&mut out, &bridged.unwrap_or_default());
        }
        if version >= DATED {
            put(&mut out, &dated);
        }
        retried.iter().for_each(|retried| put(&mut out, retried));
        out
    }

    /// Decodes an image; refuses one whose facts do not add up to its hash.
    pub fn decode(image: &[u8]) -> Result<Machine, SnapshotError> {
        let rest = image.strip_prefix(MAGIC).ok_or(SnapshotError::Magic)?;
        let (version, rest) = rest.split_first().ok_or(SnapshotError::Magic)?;
        if ![PLAIN, BRIDGED, DATED, RETRIED].contains(version) {
            return Err(SnapshotError::Version(*version));
        }
        let (stored, mut rest) = rest.split_first_chunk().ok_or(SnapshotError::Magic)?;
        let mut machine = Machine::from_facts(&mut rest)?;
        if *version >= BRIDGED {
            let mut bridged: BridgeSection = take(&mut rest)?;
            if *version >= DATED {
                for (id, dated) in take::<BTreeMap<ChannelId, Dated>>(&mut rest)? {
                    bridged.crossings.entry(id).or_default().dated = dated;
                }
            }
            bridged.restore(&mut machine)?;
        }
        if *version >= RETRIED {
            take::<RetrySection>(&mut rest)?.restore(&mut machine);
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
        machine.check_ledger().map_err(SnapshotError::Ledger)?;
        Ok(machine)
    }

    fn from_facts(rest: &mut &[u8]) -> Result<Machine, SnapshotError> {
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
                return Err(SnapshotError::Parse(format!("channel {} is misshapen", channel.id())));
            }
            machine.channels.insert(channel.id(), Arc::new(channel));
        }
        for _ in 0..take::<usize>(rest)? {
            let proxy: Proxy = take(rest)?;
            if !proxy.is_sound() {
                return Err(SnapshotError::Parse(format!("proxy {} is misshapen", proxy.id())));
            }
            machine.proxies.insert(proxy.id(), Arc::new(proxy));
        }
        for _ in 0..take::<usize>(rest)? {
            let lane: Lane = take(rest)?;
            machine.lanes.insert(lane.id(), Arc::new(lane));
        }
        Ok(machine)
    }

    /// Finds what follows from the facts: names, who belongs to whom, who waits for what.
    fn derive(&mut self) {
        let names = self.channels().map(|channel| (channel.name().clone(), channel.id()));
        self.names = names.collect();
        for proxy in self.proxies.values() {
            let Some(channel) = self.channels.get_mut(&proxy.channel()) else { continue };
            let channel = Arc::make_mut(channel);
            channel.proxies.insert(proxy.name().clone(), proxy.id());
            let last = channel.next_seq().saturating_sub(1);
            for range in proxy.settled.unsettled(proxy.start_seq(), last) {
                channel.slots.wait(range);
            }
        }
        for lane in self.lanes.values() {
            if let Some(channel) = self.channels.get_mut(&lane.channel()) {
                Arc::make_mut(channel).add_lane(lane.id(), lane.name());
            }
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
    // Facts of ours always serialize; a hole would not survive the hash at decoding.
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
