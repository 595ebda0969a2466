//! The leader's in-memory state of best-effort channels: a machine, its payloads, and change
//! notifications. The state lasts for one tenure and is never written to disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::MachinePair;
use super::quotas::{Charge, Rates};
use crate::core::consensus::{ChangeHub, Changes};
use crate::core::machine::{
    Batch, Command, Machine, Publish, Reply, Target, events, largest_share,
};
use crate::types::{
    Code, EventBytes, Payload, PayloadKey, Rejection, Seq, Tenure, Timestamp, limits,
};

/// Payload keys from this index on belong to best-effort events. No log grows that long.
const FIRST_INDEX: u64 = 1 << 63;
/// Unreferenced payloads of fewer bytes are not worth a scan of all.
const UNREFERENCED_MIN: u64 = 1 << 20;

/// Gives the reason for which a publish cannot be taken now.
type Refuse<'a> = &'a dyn Fn(&Command) -> Option<Rejection>;

/// A handle to the in-memory state. Clones share it.
#[derive(Clone, Default)]
pub struct Transient(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// The state of the current tenure, if any.
    memory: Mutex<Option<Memory>>,
    changes: ChangeHub,
    rates: Mutex<Rates>,
}

struct Memory {
    machine: Machine,
    payloads: BTreeMap<PayloadKey, Payload>,
    /// Bytes of the payloads, including the overhead per event.
    payload_bytes: u64,
    next_index: u64,
    /// An upper bound of the sequences assigned so far.
    highest: Seq,
    /// Sequences from this one on may not be assigned yet.
    ceiling: Seq,
    /// A log entry to raise the ceiling has been requested.
    asked: bool,
}

impl Transient {
    /// Whether the key belongs to a best-effort event.
    pub(super) fn holds(key: PayloadKey) -> bool {
        key.index >= FIRST_INDEX
    }

    /// The payload under this key, unless it has been freed.
    pub(super) fn payload(&self, key: PayloadKey) -> Option<Payload> {
        self.lock().as_ref()?.payloads.get(&key).cloned()
    }

    /// Reads the replicated machine `replicated` together with the in-memory one. `tenure` returns the
    /// current tenure and time, and is called only if there are best-effort channels.
    pub(crate) fn read_pair<T>(
        &self,
        replicated: &Machine,
        tenure: impl FnOnce() -> (Option<Tenure>, Timestamp),
        read: impl FnOnce(MachinePair<'_>) -> T,
    ) -> T {
        self.mirror(replicated, tenure, |machine| {
            read(MachinePair::new(replicated, machine.map(|m| &*m)))
        })
    }

    /// Updates the in-memory machine with the definitions in `replicated`, then passes it to the
    /// closure.
    pub(super) fn mirror<T>(
        &self,
        replicated: &Machine,
        tenure: impl FnOnce() -> (Option<Tenure>, Timestamp),
        read: impl FnOnce(Option<&mut Machine>) -> T,
    ) -> T {
        let mut memory = self.lock();
        if memory.is_none() && !replicated.has_best_effort() {
            return read(None);
        }
        let (tenure, now) = tenure();
        if tenure.is_none() || memory.as_ref().is_some_and(|m| Some(m.machine.tenure()) != tenure) {
            *memory = None;
        }
        let Some(tenure) = tenure else { return read(None) };
        let memory = memory.get_or_insert_with(|| Memory::new(tenure, now));
        if !memory.machine.mirrors(replicated) {
            memory.machine.mirror(replicated);
            memory.trim();
        }
        // Entries of a later tenure are not ours.
        if replicated.tenure() == tenure {
            memory.raise_ceiling(replicated.sequence_ceiling());
        }
        let seen = read(Some(&mut memory.machine));
        self.0.changes.mark(&memory.machine.take_touched());
        seen
    }

    /// Applies a command that concerns only best-effort events, and returns any other as the error.
    /// The flag is true if sequences are running out and a log entry should raise the ceiling.
    /// `refuse` is asked before a publish is taken.
    #[allow(
        clippy::result_large_err,
        reason = "the error is the usual case, and is only passed on"
    )]
    pub(super) fn apply(
        &self,
        command: Command,
        tenure: impl FnOnce() -> (Option<Tenure>, Timestamp),
        refuse: Refuse<'_>,
    ) -> Result<(Reply, bool), Command> {
        let mut locked = self.lock();
        let Some(memory) = locked.as_mut().filter(|memory| memory.concerns(&command)) else {
            return Err(command);
        };
        let (tenure, now) = tenure();
        if Some(memory.machine.tenure()) != tenure {
            return Err(command);
        }
        let reply = memory.apply(command, now, refuse);
        let short = memory.is_short();
        let touched = memory.machine.take_touched();
        drop(locked);
        self.0.changes.mark(&touched);
        Ok((reply, short))
    }

    /// The rates of the quotas, which persistent and best-effort channels share.
    pub(crate) fn rates(&self) -> MutexGuard<'_, Rates> {
        self.0.rates.lock()
    }

    /// Checks a command with events against the quotas.
    pub(super) fn admit(
        &self,
        replicated: &Machine,
        command: &mut Command,
        whole: bool,
        now: Timestamp,
    ) -> Result<Charge, Rejection> {
        let mut locked = self.lock();
        if let (Some(memory), Command::Publish(publish)) = (locked.as_mut(), &*command) {
            // Even if this publish is refused, so that the next is not taken for the lane's first.
            memory.machine.begin_lane(publish);
        }
        let transient = locked.as_ref().map(|memory| &memory.machine);
        let transient = transient.filter(|machine| machine.tenure() == replicated.tenure());
        self.rates().admit(&MachinePair::new(replicated, transient), command, whole, now)
    }

    /// The bytes that the events of each best-effort channel take.
    pub(crate) fn memory_by_channel(&self) -> Vec<(String, u64)> {
        let memory = self.lock();
        let channels = memory.iter().flat_map(|memory| memory.machine.memory_by_channel());
        channels.map(|(name, bytes)| (name.to_string(), bytes as u64)).collect()
    }

    /// Frees the payloads of events that are gone, which would otherwise wait for further publishes.
    pub(crate) fn release_memory(&self) {
        if let Some(memory) = self.lock().as_mut()
            && memory.payload_bytes > memory.needed_bytes() + UNREFERENCED_MIN
        {
            memory.free_unreferenced();
        }
    }

    /// How many payloads there are, and their bytes.
    #[cfg(test)]
    pub fn payload_count(&self) -> (usize, u64) {
        self.lock().as_ref().map_or((0, 0), |m| (m.payloads.len(), m.payload_bytes))
    }

    /// The channels that change from now on.
    pub(super) fn changes(&self) -> Changes {
        self.0.changes.subscribe()
    }

    fn lock(&self) -> MutexGuard<'_, Option<Memory>> {
        // Apply has no failure half way.
        self.0.memory.lock()
    }
}

impl Memory {
    fn new(tenure: Tenure, now: Timestamp) -> Memory {
        Memory {
            machine: Machine::transient(tenure, now),
            payloads: BTreeMap::new(),
            payload_bytes: 0,
            next_index: FIRST_INDEX,
            highest: 0,
            ceiling: 0,
            asked: false,
        }
    }

    fn concerns(&self, command: &Command) -> bool {
        command.facts().best_effort.is_some_and(|target| match target {
            Target::Channel(id) | Target::Admin(id, ..) => self.machine.channel(id).is_some(),
            Target::Proxy(id) => self.machine.proxy(id).is_some(),
            Target::Lane(id) => self.machine.lane(id).is_some(),
        })
    }

    /// Allows sequences below `ceiling`.
    fn raise_ceiling(&mut self, ceiling: Seq) {
        if ceiling > self.ceiling {
            (self.ceiling, self.asked) = (ceiling, false);
        }
    }

    /// Whether to request a log entry that raises the ceiling. True once for each ceiling.
    fn is_short(&mut self) -> bool {
        let short = self.highest.saturating_add(self.machine.sequence_block() / 2) > self.ceiling;
        short && !std::mem::replace(&mut self.asked, true)
    }

    fn apply(&mut self, command: Command, stamp: Timestamp, refuse: Refuse<'_>) -> Reply {
        if let Command::Publish(publish) = &command {
            // Even if this publish is refused, so that the next is not taken for the lane's first.
            self.machine.begin_lane(publish);
            if let Some(refusal) = refuse(&command).or_else(|| self.admit(publish).err()) {
                return Reply::Rejected(refusal);
            }
            self.keep(publish, stamp);
        }
        let (index, tenure) = (self.next_index, self.machine.tenure());
        self.next_index += 1;
        let batch = Batch { tenure, stamp, commands: vec![command] };
        let reply = self.machine.apply_batch(index, &batch).pop();
        self.trim();
        // There is one reply to each command.
        reply.unwrap_or(Reply::Done)
    }

    fn admit(&mut self, publish: &Publish) -> Result<(), Rejection> {
        let next = self.machine.channel(publish.channel).map_or(0, |channel| channel.next_seq());
        self.highest = self.highest.max(next.saturating_add(publish.count.into()));
        let refuse = |message: &str| {
            Err(Rejection::new(Code::Overloaded, message).hint("send it again after a moment"))
        };
        if self.highest > self.ceiling {
            // The requested entry may have been refused, so allow another request.
            self.asked = false;
            return refuse("a best-effort channel is waiting for new sequence numbers");
        }
        let max = limits::BEST_EFFORT_MEMORY_BYTES;
        let is_full = |own: &Memory| own.payload_bytes + publish.events.len() as u64 > max;
        // A full scan is worthwhile only if it frees space for many more events.
        if is_full(self) && self.payload_bytes.saturating_sub(self.needed_bytes()) > max / 16 {
            self.free_unreferenced();
        }
        if is_full(self) {
            let most = largest_share("channel", self.machine.memory_by_channel());
            return refuse(&format!("best-effort channels have reached their memory limit{most}"));
        }
        Ok(())
    }

    /// Stores a copy of each event, so that one unsettled event does not keep its whole frame
    /// alive.
    fn keep(&mut self, publish: &Publish, accepted: Timestamp) {
        for (position, bytes) in events(publish).enumerate() {
            let bytes = Bytes::copy_from_slice(&bytes);
            let Ok(event) = EventBytes::check(bytes, limits::EVENT_BYTES_CEILING) else { continue };
            let key = PayloadKey { index: self.next_index, position: position as u32 };
            let sequence = publish.first_sequence.saturating_add(position as u64);
            self.payload_bytes += cost(&event);
            let payload = Payload { lane: publish.lane, sequence, accepted, event };
            self.payloads.insert(key, payload);
        }
    }

    /// Frees unreferenced payloads once they take more memory than the live ones.
    fn trim(&mut self) {
        if self.payload_bytes > 2 * self.needed_bytes() + UNREFERENCED_MIN {
            self.free_unreferenced();
        }
    }

    /// Memory used by the live payloads.
    fn needed_bytes(&self) -> u64 {
        self.machine.memory_by_channel().map(|(_, bytes)| bytes as u64).sum()
    }

    fn free_unreferenced(&mut self) {
        let live: BTreeSet<PayloadKey> =
            self.machine.live_runs().flat_map(|run| run.keys()).collect();
        self.payloads.retain(|key, _| live.contains(key));
        self.payload_bytes = self.payloads.values().map(|payload| cost(&payload.event)).sum();
    }
}

/// The memory that a payload uses.
fn cost(event: &EventBytes) -> u64 {
    event.len() as u64 + limits::BEST_EFFORT_EVENT_OVERHEAD
}
