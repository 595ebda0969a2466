//! The machine's encoding in a snapshot.
//!
//! ```text
//! 0  4    magic "AQMS"
//! 4  u8   version: 5, or 7 to 23 if the state needs their sections
//! 5  u64  state hash, little endian
//! 13 ..   postcard: globals; then count and items of channels, proxies and lanes;
//!         from version 7: bridges, member clusters, reports and hop dedup;
//!         from version 8: sender histories and origin dedup;
//!         from version 9: delays and import bindings;
//!         from version 10: the state of protocol version 13, see `extension`;
//!         from version 11: webhooks;
//!         from version 12: hosts, and the rights of users may name hosts;
//!         from version 13: lease records;
//!         from version 14: the addresses that bridges have learned;
//!         from version 15: the shapes of thin chunks;
//!         from version 16: labels, what is left of start delays, and access keys;
//!         from version 17: changes of bridges, and more about member clusters;
//!         from version 18: the clusters that accepted the events of a restored channel;
//!         from version 19: whether protocol version 15 has begun, and the allowances of replays;
//!         from version 20: provenances and move tasks;
//!         from version 21: schedules;
//!         from version 22: the latest events of subjects, and cancelled events;
//!         from version 23: the answers to recent transactions
//! ```
//!
//! Derived state is not written. Decoding recomputes it and the state hash, and refuses a snapshot
//! whose contents do not match the stored hash.

mod allowances;
mod extension;
mod moves;
mod sections;
mod subjects;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use thiserror::Error;

use self::allowances::AllowanceSection;
use self::extension::Extension;
use self::moves::MoveSection;
use self::sections::{
    BridgeSection, LabelSection, LeaseSection, PredecessorSection, RetrySection, ThinSection,
    UpdateSection, WebhookSection,
};
use self::subjects::SubjectSection;
use super::federation::hop_dedup::Dated;
use super::{Channel, Lane, Machine, Proxy};
use crate::planted::{Bug, planted};
use crate::types::{ChannelId, Name, Tenure, Timestamp};

const MAGIC: &[u8; 4] = b"AQMS";
/// The version that builds without bridges can read.
const PLAIN: u8 = 5;
/// The latest version that builds before protocol version 11 can read.
const BRIDGED: u8 = 7;
/// The latest version that builds before protocol version 12 can read.
const DATED: u8 = 8;
/// The latest version that builds before protocol version 13 can read.
const RETRIED: u8 = 9;
/// The latest version that builds without webhooks can read.
const EXTENDED: u8 = 10;
/// The latest version that builds without hosts can read.
const WITH_WEBHOOKS: u8 = 11;
/// The latest version that builds before protocol version 14 can read.
const WITH_HOSTS: u8 = 12;
const WITH_LEASES: u8 = 13;
const WITH_LEARNED: u8 = 14;
const WITH_THIN: u8 = 15;
/// The latest version that builds before protocol version 15 can read.
const WITH_LABELS: u8 = 16;
const WITH_UPDATES: u8 = 17;
const WITH_PREDECESSORS: u8 = 18;
const WITH_ALLOWANCES: u8 = 19;
const WITH_MOVES: u8 = 20;
const WITH_SCHEDULES: u8 = 21;
const WITH_SUBJECTS: u8 = 22;
const WITH_TRANSACTIONS: u8 = 23;

/// Why bytes cannot be decoded as a machine.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SnapshotError {
    #[error("the snapshot state is cut short or does not begin with its magic bytes")]
    Magic,
    #[error(
        "the snapshot state has version {0}, this build reads versions {PLAIN} and {BRIDGED} to {WITH_TRANSACTIONS}: \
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
        let bridged = BridgeSection::of(self);
        let dated = self.channels().map(|channel| (channel.id(), &channel.hop_dedup.dated));
        let dated: BTreeMap<ChannelId, &Dated> = dated.filter(|(_, of)| !of.is_empty()).collect();
        let retried = RetrySection::of(self);
        let learned = self.bridges().map(|bridge| (bridge.name(), bridge.learned_servers()));
        let learned: BTreeMap<&Name, &[String]> =
            learned.filter(|(_, of)| !of.is_empty()).collect();
        let (thin, labels) = (ThinSection::of(self), LabelSection::of(self));
        let updates = UpdateSection::of(self);
        let version = match bridged {
            _ if !self.transaction_ids.is_empty() => WITH_TRANSACTIONS,
            _ if self.channels().any(Channel::has_subjects) => WITH_SUBJECTS,
            _ if self.has_schedules() => WITH_SCHEDULES,
            _ if MoveSection::is_needed(self) => WITH_MOVES,
            _ if self.needs_version_15 => WITH_ALLOWANCES,
            _ if self.has_predecessor() => WITH_PREDECESSORS,
            _ if !updates.is_empty() => WITH_UPDATES,
            _ if !labels.is_empty() => WITH_LABELS,
            _ if !thin.is_empty() => WITH_THIN,
            _ if !learned.is_empty() => WITH_LEARNED,
            _ if self.needs_version_14 => WITH_LEASES,
            _ if self.uses_hosts() => WITH_HOSTS,
            _ if !self.webhooks.is_empty() => WITH_WEBHOOKS,
            _ if self.extended => EXTENDED,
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
        if version >= RETRIED {
            put(&mut out, &retried.unwrap_or_default());
        }
        if version >= EXTENDED {
            put(&mut out, &Extension::of(self));
        }
        if version >= WITH_WEBHOOKS {
            put(&mut out, &WebhookSection::of(self));
        }
        if version >= WITH_HOSTS {
            put(&mut out, &*self.hosts);
        }
        if version >= WITH_LEASES {
            put(&mut out, &LeaseSection::of(self));
        }
        if version >= WITH_LEARNED {
            put(&mut out, &learned);
        }
        if version >= WITH_THIN {
            put(&mut out, &thin);
        }
        if version >= WITH_LABELS {
            put(&mut out, &labels);
        }
        if version >= WITH_UPDATES {
            put(&mut out, &updates);
        }
        if version >= WITH_PREDECESSORS {
            put(&mut out, &PredecessorSection::of(self));
        }
        if version >= WITH_ALLOWANCES {
            put(&mut out, &AllowanceSection::of(self));
        }
        if version >= WITH_MOVES {
            put(&mut out, &MoveSection::of(self));
        }
        if version >= WITH_SCHEDULES {
            put(&mut out, &*self.schedules);
        }
        if version >= WITH_SUBJECTS {
            put(&mut out, &SubjectSection::of(self));
        }
        if version >= WITH_TRANSACTIONS {
            put(&mut out, &self.transaction_ids);
        }
        out
    }

    /// Decodes a machine; refuses it if its contents do not match the stored hash.
    pub fn decode(bytes: &[u8]) -> Result<Machine, SnapshotError> {
        let rest = bytes.strip_prefix(MAGIC).ok_or(SnapshotError::Magic)?;
        let (version, rest) = rest.split_first().ok_or(SnapshotError::Magic)?;
        if *version != PLAIN && !(BRIDGED..=WITH_TRANSACTIONS).contains(version) {
            return Err(SnapshotError::Version(*version));
        }
        let (stored, mut rest) = rest.split_first_chunk().ok_or(SnapshotError::Magic)?;
        let mut machine = Machine::decode_core(&mut rest)?;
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
        if *version >= EXTENDED {
            take::<Extension>(&mut rest)?.restore(&mut machine)?;
        }
        if *version >= WITH_WEBHOOKS {
            take::<WebhookSection>(&mut rest)?.restore(&mut machine);
        }
        if *version >= WITH_HOSTS {
            machine.hosts = Arc::new(take(&mut rest)?);
        }
        if *version >= WITH_LEASES {
            take::<LeaseSection>(&mut rest)?.restore(&mut machine);
        }
        if *version >= WITH_LEARNED {
            let mut learned: BTreeMap<Name, Vec<String>> = take(&mut rest)?;
            for (name, bridge) in &mut machine.bridges {
                Arc::make_mut(bridge).learned_servers = learned.remove(name).unwrap_or_default();
            }
        }
        if *version >= WITH_THIN {
            take::<ThinSection>(&mut rest)?.restore(&mut machine)?;
        }
        if *version >= WITH_LABELS {
            take::<LabelSection>(&mut rest)?.restore(&mut machine);
        }
        if *version >= WITH_UPDATES {
            take::<UpdateSection>(&mut rest)?.restore(&mut machine);
        }
        if *version >= WITH_PREDECESSORS {
            take::<PredecessorSection>(&mut rest)?.restore(&mut machine);
        }
        if *version >= WITH_ALLOWANCES {
            take::<AllowanceSection>(&mut rest)?.restore(&mut machine);
        }
        if *version >= WITH_MOVES {
            take::<MoveSection>(&mut rest)?.restore(&mut machine);
        }
        if *version >= WITH_SCHEDULES {
            machine.schedules = Arc::new(take(&mut rest)?);
        }
        if *version >= WITH_SUBJECTS {
            take::<SubjectSection>(&mut rest)?.restore(&mut machine)?;
        }
        if *version >= WITH_TRANSACTIONS {
            machine.transaction_ids = take(&mut rest)?;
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
        if *version >= WITH_LEASES {
            machine.begin_version_14();
        }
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
