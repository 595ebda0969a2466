//! The bounded, fair queue from which the leader forms log entries.
//!
//! The next entry fills here while the previous one is in flight, so batching needs no timer.
//!
//! Each item has a *source*, which is charged for its bytes, and a [`Submitter`], which waits for a
//! turn: the lane for a publish, otherwise the source itself.
//!
//! Invariants:
//! - Items of one submitter leave in the order in which they were offered.
//! - Channels take turns, and all other submitters together count as one more channel. A turn
//!   belongs to one submitter and ends with the item that reaches [`limits::INTAKE_QUANTUM_BYTES`].
//!   The channel's [`Policy`] picks its next lane and bounds the wait.
//! - Under `round_robin`, the default, a submitter carries its unused quantum over and never
//!   exceeds it. A head item of charge `c` therefore waits for at most
//!   `ceil(c / quantum) * quantum + largest item` bytes of each other submitter, however much they
//!   have queued.
//! - The queue never exceeds its bound, except for a single item larger than the bound.
//! - A source may hold no more than is still free. One flooding source stops at half of the bound,
//!   `n` of them at `n / (n + 1)`, so there is always room for another, and the largest holders are
//!   refused first.
//! - An accepted item is never dropped.
//!
//! Items are opaque here, and policies are set by the caller.

mod source;

use std::collections::{BTreeMap, VecDeque};

use thiserror::Error;

pub use self::source::SourceId;
use crate::fairness::{Policy, Precedence, RoundRobin, Scheduler};
use crate::types::{ChannelId, LaneId, Timestamp, limits};

#[cfg(test)]
mod tests;

/// The emptied queues of each kind that are kept, and the most items that a kept one has room for.
const SPARE_QUEUES_MAX: usize = 1024;
const SPARE_ITEMS_MAX: usize = 4;

/// The queue has no room for this item now; offer it again later, or refuse it upstream as
/// `overloaded`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error(
    "source {source_id} holds {source_bytes} of {held_bytes} queued bytes and may not add \
     {item_bytes}: wait for answers, then send again"
)]
pub struct Full {
    pub source_id: u64,
    /// Bytes that this source has queued.
    pub source_bytes: usize,
    /// Bytes that all sources have queued.
    pub held_bytes: usize,
    /// Charge of the refused item.
    pub item_bytes: usize,
}

/// The unit that waits for a turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Submitter {
    /// A lane; it competes with the other lanes of its channel.
    Lane(ChannelId, LaneId),
    /// A source of commands other than publishes; it competes with the other such sources.
    Source(u64),
}

impl Submitter {
    /// The channel whose policy applies; `None` for a source.
    fn group(self) -> Option<ChannelId> {
        match self {
            Submitter::Lane(channel, _) => Some(channel),
            Submitter::Source(_) => None,
        }
    }
}

/// Scheduler statistics of a lane since the queue was created.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LaneTurns {
    pub turns: u64,
    /// How long it waits for its next turn, in milliseconds; 0: it has nothing to send.
    pub waiting_ms: u64,
    /// The longest that it waited for one.
    pub longest_wait_ms: u64,
}

/// A bounded queue of `T` that is fair between submitters.
#[derive(Debug)]
pub struct Intake<T> {
    bytes_max: usize,
    bytes: usize,
    items: usize,
    /// Bytes of each source that has items.
    held: BTreeMap<u64, usize>,
    /// Exactly the submitters that have items.
    queues: BTreeMap<Submitter, Queue<T>>,
    /// Exactly the groups that have such submitters.
    policy_queues: BTreeMap<Option<ChannelId>, Box<PolicyQueue>>,
    turns: RoundRobin<Option<ChannelId>>,
    /// Statistics of the newest lanes.
    stats: BTreeMap<LaneId, LaneTurns>,
    /// Emptied queues, for reuse. With many channels, each item would otherwise allocate both kinds.
    spare_queues: Vec<VecDeque<(u64, usize, T)>>,
    spare_policy_queues: VecDeque<Box<PolicyQueue>>,
}

/// The submitters that wait under one policy.
#[derive(Debug)]
struct PolicyQueue {
    order: Scheduler<Submitter>,
    /// The submitter whose turn was interrupted by the end of a batch.
    current: Option<Submitter>,
}

impl Default for PolicyQueue {
    fn default() -> PolicyQueue {
        let order = Scheduler::with_turn(Policy::default(), limits::INTAKE_QUANTUM_BYTES);
        PolicyQueue { order, current: None }
    }
}

#[derive(Debug)]
struct Queue<T> {
    /// With source and charge.
    items: VecDeque<(u64, usize, T)>,
    /// What it may still send in this turn; under round robin carried over while it has items.
    deficit: usize,
    /// What it has sent in this turn.
    used: usize,
}

impl<T> Default for Intake<T> {
    fn default() -> Intake<T> {
        Intake::new(limits::INTAKE_BYTES_MAX)
    }
}

impl<T> Intake<T> {
    /// An empty queue that holds up to `bytes_max` bytes.
    pub fn new(bytes_max: usize) -> Intake<T> {
        Intake {
            bytes_max,
            bytes: 0,
            items: 0,
            held: BTreeMap::new(),
            queues: BTreeMap::new(),
            policy_queues: BTreeMap::new(),
            turns: RoundRobin::default(),
            stats: BTreeMap::new(),
            spare_queues: Vec::new(),
            spare_policy_queues: VecDeque::new(),
        }
    }

    /// Queues an item, or returns it if there is no room. Each item is charged an extra
    /// [`limits::INTAKE_ITEM_BYTES`], so that empty items are bounded too.
    pub fn offer(
        &mut self,
        (source, submitter): (u64, Submitter),
        cost_bytes: usize,
        item: T,
        now: Timestamp,
    ) -> Result<(), (Full, T)> {
        let charge = cost_bytes.saturating_add(limits::INTAKE_ITEM_BYTES);
        let queued = self.held.get(&source).copied().unwrap_or(0);
        if !self.admits(queued, charge) {
            let full = Full {
                source_id: source,
                source_bytes: queued,
                held_bytes: self.bytes,
                item_bytes: charge,
            };
            return Err((full, item));
        }
        let new =
            || Queue { items: self.spare_queues.pop().unwrap_or_default(), deficit: 0, used: 0 };
        self.queues.entry(submitter).or_insert_with(new).items.push_back((source, charge, item));
        *self.held.entry(source).or_default() += charge;
        self.bytes += charge;
        self.items += 1;
        let policy_queue = || self.spare_policy_queues.pop_back().unwrap_or_default();
        let policy_queue = self.policy_queues.entry(submitter.group()).or_insert_with(policy_queue);
        if !policy_queue.order.contains(submitter) {
            policy_queue.order.insert(submitter, Precedence::default(), now);
        }
        self.turns.insert(submitter.group());
        Ok(())
    }

    fn admits(&self, queued: usize, charge: usize) -> bool {
        let free = self.bytes_max.saturating_sub(self.bytes);
        let fair = queued == 0 || queued.saturating_add(charge) <= free;
        self.bytes == 0 || (charge <= free && fair)
    }

    /// The channels with more than one waiting lane, where the policy matters.
    pub fn contended(&self) -> Vec<ChannelId> {
        let policy_queues =
            self.policy_queues.iter().filter(|(_, policy_queue)| policy_queue.order.len() > 1);
        policy_queues.filter_map(|(channel, _)| *channel).collect()
    }

    /// The waiting lanes of a channel, each with the start of its wait and its first item.
    pub fn waiting(&self, channel: ChannelId) -> Vec<(LaneId, Timestamp, &T)> {
        let policy_queue = self.policy_queues.get(&Some(channel)).into_iter();
        let submitters = policy_queue.flat_map(|policy_queue| policy_queue.order.waiting());
        let head = |(submitter, since)| match submitter {
            Submitter::Lane(_, lane) => {
                self.queues.get(&submitter)?.items.front().map(|(.., item)| (lane, since, item))
            }
            Submitter::Source(_) => None,
        };
        submitters.filter_map(head).collect()
    }

    /// Sets the policy of a channel and the precedences of its waiting lanes.
    pub fn set_order(
        &mut self,
        channel: ChannelId,
        policy: Policy,
        precedences: impl IntoIterator<Item = (LaneId, Precedence)>,
        now: Timestamp,
    ) {
        let Some(policy_queue) = self.policy_queues.get_mut(&Some(channel)) else { return };
        policy_queue.order.set_policy(policy);
        for (lane, precedence) in precedences {
            let submitter = Submitter::Lane(channel, lane);
            if policy_queue.order.contains(submitter) {
                policy_queue.order.insert(submitter, precedence, now);
            }
        }
    }

    /// Takes the next items: at most `count_max`, and as many as fit into `bytes_target` charged
    /// bytes. An item larger than the target goes alone.
    pub fn take(&mut self, bytes_target: usize, count_max: usize, now: Timestamp) -> Vec<T> {
        let mut taken = Vec::new();
        let mut room = bytes_target;
        while let (true, Some(group)) = (taken.len() < count_max, self.turns.front()) {
            let Some(submitter) = self.whose_turn(group, now) else {
                self.policy_queues.remove(&group);
                self.turns.pop();
                continue;
            };
            let saves_up = self.saves_up(group);
            let Some(queue) = self.queues.get_mut(&submitter) else { break };
            let head = queue.items.front().map_or(0, |(_, charge, _)| *charge);
            let over = match saves_up {
                true => head > queue.deficit,
                false => queue.used >= limits::INTAKE_QUANTUM_BYTES,
            };
            if over {
                self.end_turn(group, submitter, now);
                continue;
            }
            if head > room && !taken.is_empty() {
                break;
            }
            if let Some(item) = self.pop(submitter) {
                room = room.saturating_sub(head);
                taken.push(item);
            }
            if self.queues.get(&submitter).is_some_and(|queue| queue.items.is_empty()) {
                self.end_turn(group, submitter, now);
            }
        }
        taken
    }

    /// The submitter that has the group's turn. Starts a new turn unless one was interrupted.
    fn whose_turn(&mut self, group: Option<ChannelId>, now: Timestamp) -> Option<Submitter> {
        let policy_queue = self.policy_queues.get_mut(&group)?;
        if let Some(submitter) = policy_queue.current {
            return Some(submitter);
        }
        let submitter = policy_queue.order.front()?;
        policy_queue.current = Some(submitter);
        let since = policy_queue.order.since(submitter).unwrap_or(now);
        if let Submitter::Lane(_, lane) = submitter {
            let stats = self.stats.entry(lane).or_default();
            stats.turns += 1;
            stats.longest_wait_ms = stats.longest_wait_ms.max(millis(since, now));
            if self.stats.len() > limits::INTAKE_LANES_TOLD_MAX {
                self.stats.pop_first();
            }
        }
        let queue = self.queues.get_mut(&submitter)?;
        queue.deficit += limits::INTAKE_QUANTUM_BYTES;
        queue.used = 0;
        Some(submitter)
    }

    fn saves_up(&self, group: Option<ChannelId>) -> bool {
        self.policy_queues
            .get(&group)
            .is_some_and(|policy_queue| policy_queue.order.policy() == Policy::RoundRobin)
    }

    fn end_turn(&mut self, group: Option<ChannelId>, submitter: Submitter, now: Timestamp) {
        let saves_up = self.saves_up(group);
        let Some(queue) = self.queues.get_mut(&submitter) else { return };
        let (still, used) = (!queue.items.is_empty(), queue.used as u64);
        if !saves_up {
            queue.deficit = 0;
        }
        if !still
            && let Some(Queue { items, .. }) = self.queues.remove(&submitter)
            && items.capacity() <= SPARE_ITEMS_MAX
            && self.spare_queues.len() < SPARE_QUEUES_MAX
        {
            self.spare_queues.push(items);
        }
        if let Some(policy_queue) = self.policy_queues.get_mut(&group) {
            policy_queue.current = None;
            policy_queue.order.served(submitter, used, still, now);
            if policy_queue.order.is_empty() {
                policy_queue.order.set_policy(Policy::default());
                let has_room = self.spare_policy_queues.len() < SPARE_QUEUES_MAX;
                self.spare_policy_queues
                    .extend(self.policy_queues.remove(&group).filter(|_| has_room));
                self.turns.pop();
                return;
            }
        }
        self.turns.rotate();
    }

    fn pop(&mut self, submitter: Submitter) -> Option<T> {
        let queue = self.queues.get_mut(&submitter)?;
        let (source, charge, item) = queue.items.pop_front()?;
        queue.deficit = queue.deficit.saturating_sub(charge);
        queue.used += charge;
        self.bytes -= charge;
        self.items -= 1;
        if let Some(held) = self.held.get_mut(&source) {
            *held -= charge;
            if *held == 0 {
                self.held.remove(&source);
            }
        }
        Some(item)
    }

    /// The scheduler statistics of a lane.
    pub fn lane_turns(&self, channel: ChannelId, lane: LaneId, now: Timestamp) -> LaneTurns {
        let policy_queue = self.policy_queues.get(&Some(channel));
        let since = policy_queue
            .and_then(|policy_queue| policy_queue.order.since(Submitter::Lane(channel, lane)));
        let stats = self.stats.get(&lane).copied().unwrap_or_default();
        LaneTurns { waiting_ms: since.map_or(0, |since| millis(since, now)), ..stats }
    }

    /// Charged bytes waiting.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Items waiting.
    pub fn len(&self) -> usize {
        self.items
    }

    pub fn is_empty(&self) -> bool {
        self.items == 0
    }
}

fn millis(since: Timestamp, now: Timestamp) -> u64 {
    now.0.saturating_sub(since.0) / 1000
}
