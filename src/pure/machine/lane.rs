//! A lane: one supplier's numbered stream of publishes, and the results of the latest ones.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::state_hash::{self, HashKind, HashSum};
use super::{PublishRun, Published};
use crate::types::{ChannelId, LaneId, Name, Opener, Qos, Rejection, Seq, Timestamp, limits};

/// Consecutive lane sequences with the same result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Run {
    first_sequence: u64,
    count: u64,
    /// Channel sequence of the first event; `None` if they were skipped, 0 if accepted at unknown
    /// sequences.
    first_seq: Option<Seq>,
}

impl Run {
    fn next_sequence(&self) -> u64 {
        self.first_sequence.saturating_add(self.count)
    }

    /// Accepted events that it stands for.
    fn weight(&self) -> u64 {
        if self.first_seq.is_some() { self.count } else { 0 }
    }

    /// Whether `other` continues this run, in the lane and in the channel.
    fn continues_in(&self, other: &Run) -> bool {
        let seq = match (self.first_seq, other.first_seq) {
            (Some(seq), Some(next)) => seq_after(seq, self.count) == next,
            (None, None) => true,
            _ => false,
        };
        seq && self.next_sequence() == other.first_sequence
    }
}

/// A lane of a channel.
///
/// - It has one supplier at a time: the last opener, under the epoch that it began.
/// - Sequences below `next_sequence` were accepted or skipped; later ones were not.
/// - It remembers the channel sequences of the last [`limits::LANE_IN_FLIGHT_MAX`] accepted events,
///   in at most [`limits::LANE_RUNS_MAX`] runs, and the last [`limits::LANE_SKIPS_MAX`] skipped
///   ranges. Anything else counts as accepted at an unknown sequence.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Lane {
    id: LaneId,
    channel: ChannelId,
    name: Option<Name>,
    admin: Name,
    pub(super) qos: Qos,
    pub(super) suspended: bool,
    epoch: u32,
    /// Who opened it last.
    opener: Opener,
    /// The epoch since which only that client has opened it.
    held_since: u32,
    pub(super) last_used: Timestamp,
    pub(super) next_sequence: u64,
    pub(super) runs: VecDeque<Run>,
    /// Stored in the snapshot's extension.
    #[serde(skip)]
    pub(super) owner: Option<Name>,
    #[serde(skip)]
    pub(super) remembered: u64,
    /// Runs of accepted events.
    #[serde(skip)]
    pub(super) places: usize,
    #[serde(skip)]
    pub(super) sum: HashSum,
}

impl Lane {
    /// A lane that `opener` opens first.
    pub(super) fn new(
        id: LaneId,
        (channel, admin): (ChannelId, Name),
        name: Option<Name>,
        opener: Opener,
        now: Timestamp,
    ) -> Lane {
        Lane {
            id,
            channel,
            name,
            admin,
            qos: Qos::default(),
            suspended: false,
            epoch: 1,
            opener,
            held_since: 1,
            last_used: now,
            next_sequence: 1,
            runs: VecDeque::new(),
            owner: None,
            remembered: 0,
            places: 0,
            sum: HashSum::default(),
        }
    }

    pub fn id(&self) -> LaneId {
        self.id
    }

    pub fn channel(&self) -> ChannelId {
        self.channel
    }

    pub fn name(&self) -> Option<&Name> {
        self.name.as_ref()
    }

    /// Its supplier admin, which never changes.
    pub fn admin(&self) -> &Name {
        &self.admin
    }

    /// The user who made it or last took it over. `None` for a lane of root or a member cluster.
    pub fn owner(&self) -> Option<&Name> {
        self.owner.as_ref()
    }

    /// The QoS set on the lane itself.
    pub fn qos(&self) -> &Qos {
        &self.qos
    }

    /// Whether it is suspended itself; its admin may be, too.
    pub fn is_suspended(&self) -> bool {
        self.suspended
    }

    /// Only publishes of this epoch are taken.
    pub fn epoch(&self) -> u32 {
        self.epoch
    }

    /// Who opened it last.
    pub fn opener(&self) -> Opener {
        self.opener
    }

    /// The epoch since which only that client has opened it.
    pub fn held_since(&self) -> u32 {
        self.held_since
    }

    /// The lane sequence expected next.
    pub fn next_sequence(&self) -> u64 {
        self.next_sequence
    }

    /// When it was opened or published on last.
    pub fn last_used(&self) -> Timestamp {
        self.last_used
    }

    /// Whether it has been idle for [`limits::LANE_IDLE_MS`] and may expire. A lane with settings
    /// never does, because it would be recreated without them.
    pub fn is_idle(&self, now: Timestamp) -> bool {
        let unset = self.qos.is_empty() && !self.suspended;
        unset && self.last_used.plus_millis(limits::LANE_IDLE_MS) <= now
    }

    /// Whether it may be evicted early when lanes run short: it has no name to reopen it by, and a
    /// connected supplier would have used it by `now`.
    pub(super) fn is_spare(&self, now: Timestamp) -> bool {
        self.is_plain() && self.last_used.plus_millis(limits::LANE_SPARE_MS) <= now
    }

    /// Whether it has neither a name nor settings.
    pub(super) fn is_plain(&self) -> bool {
        self.name.is_none() && self.qos.is_empty() && !self.suspended
    }

    /// `opener` opens it again under `epoch`, a later one: everybody else is fenced.
    pub(super) fn reopen(&mut self, epoch: u32, opener: Opener, now: Timestamp) {
        if opener.client != self.opener.client {
            self.held_since = epoch;
        }
        self.epoch = epoch;
        self.opener = opener;
        self.last_used = now;
    }

    /// Takes note that the next `count` sequences were accepted from `first_seq` on.
    pub(super) fn accepted(&mut self, count: u64, first_seq: Seq) {
        self.push(Run { first_sequence: self.next_sequence, count, first_seq: Some(first_seq) });
    }

    /// Continues after `through`, which lies below `u64::MAX`; does nothing if it is already past.
    pub(super) fn skip(&mut self, through: u64) {
        if through >= self.next_sequence {
            let count = through - self.next_sequence + 1;
            self.push(Run { first_sequence: self.next_sequence, count, first_seq: None });
        }
    }

    fn push(&mut self, run: Run) {
        if run.count == 0 {
            return;
        }
        self.next_sequence = run.next_sequence();
        match self.runs.back_mut() {
            Some(last) if last.continues_in(&run) => {
                self.sum.remove(run_term(self.id, last));
                self.remembered -= last.weight();
                last.count = last.count.saturating_add(run.count);
            }
            _ => {
                self.places += usize::from(run.first_seq.is_some());
                self.runs.push_back(run);
            }
        }
        if let Some(last) = self.runs.back() {
            self.sum.add(run_term(self.id, last));
            self.remembered += last.weight();
        }
        // Skipped runs stay, so that they are never mistaken for accepted.
        while let Some(oldest) = self.runs.iter().position(|run| run.first_seq.is_some())
            && self.remembers_enough_without(&self.runs[oldest])
        {
            self.forget(oldest);
        }
        if run.first_seq.is_none() {
            let is_skip = |at: &usize| self.runs[*at].first_seq.is_none();
            let skips: Vec<usize> = (0..self.runs.len()).filter(is_skip).collect();
            if skips.len() > limits::LANE_SKIPS_MAX {
                self.forget(skips[0]);
            }
        }
    }

    /// Whether a run can be forgotten. The number of runs is bounded too, since a supplier
    /// interleaved with many others has one per publish.
    fn remembers_enough_without(&self, run: &Run) -> bool {
        let rest = self.remembered - run.weight();
        rest >= limits::LANE_IN_FLIGHT_MAX as u64 || rest > 0 && self.places > limits::LANE_RUNS_MAX
    }

    fn forget(&mut self, at: usize) {
        if let Some(run) = self.runs.remove(at) {
            self.sum.remove(run_term(self.id, &run));
            self.remembered -= run.weight();
            self.places -= usize::from(run.first_seq.is_some());
        }
    }

    /// Forgets the result of the last sequence. Only a planted bug calls this.
    pub(super) fn forget_last(&mut self) {
        if let Some(last) = self.runs.back_mut() {
            last.count -= 1;
            self.next_sequence -= 1;
            self.runs.retain(|run| run.count > 0);
            self.resum();
        }
    }

    /// Answers repeated sequences `first..first + count`, all below the expected one. Repeats of
    /// skipped sequences are refused: they never were accepted.
    pub(super) fn repeat(&self, first: u64, count: u32, answer: &mut Published) {
        let end = first.saturating_add(u64::from(count));
        let mut sequence = first;
        let mut at = self.runs.partition_point(|run| run.next_sequence() <= first);
        while sequence < end {
            let run = self.runs.get(at).copied().unwrap_or(Run {
                first_sequence: end,
                count: 0,
                first_seq: None,
            });
            if sequence < run.first_sequence {
                let until = end.min(run.first_sequence);
                answer.runs.push(duplicate(sequence, until, 0));
                sequence = until;
                continue;
            }
            let Some(first_seq) = run.first_seq else {
                answer.refused = Some(Rejection::out_of_sequence(sequence, self.next_sequence));
                return;
            };
            let until = end.min(run.next_sequence());
            let seq = seq_after(first_seq, sequence - run.first_sequence);
            answer.runs.push(duplicate(sequence, until, seq));
            sequence = until;
            at += 1;
        }
    }

    /// This part of the state hash, from the cached sum.
    pub(super) fn hash(&self) -> u64 {
        let definition =
            (self.id, self.channel, &self.name, &self.admin, &self.qos, self.suspended);
        let progress = [
            self.id.index,
            u64::from(self.id.position),
            u64::from(self.epoch),
            self.opener.client,
            self.opener.attempt,
            u64::from(self.held_since),
            self.last_used.0,
            self.next_sequence,
        ];
        let owner = |owner| state_hash::of_value(HashKind::LaneOwner, &(self.id, owner));
        self.sum
            .value()
            .wrapping_add(self.owner().map_or(0, owner))
            .wrapping_add(state_hash::of_value(HashKind::LaneDefinition, &definition))
            .wrapping_add(state_hash::of_words(HashKind::LaneProgress, progress))
    }

    /// Recomputes the derived fields, as after decoding.
    pub(super) fn resum(&mut self) {
        self.remembered = self.runs.iter().fold(0, |n, run| n.saturating_add(run.weight()));
        self.places = self.runs.iter().filter(|run| run.first_seq.is_some()).count();
        self.sum = self.runs.iter().map(|run| run_term(self.id, run)).collect();
    }
}

/// The sequence of the `nth` event after `seq`; 0 (unknown) if `seq` is 0.
pub(super) fn seq_after(seq: Seq, nth: u64) -> Seq {
    if seq == 0 { 0 } else { seq.saturating_add(nth) }
}

fn duplicate(first: u64, until: u64, first_seq: Seq) -> PublishRun {
    PublishRun { first_sequence: first, count: (until - first) as u32, first_seq, duplicate: true }
}

fn run_term(lane: LaneId, run: &Run) -> u64 {
    // No channel sequence is 0 or `Seq::MAX`, so these can stand for skipped and unknown.
    let seq = run.first_seq.map_or(0, |seq| if seq == 0 { Seq::MAX } else { seq });
    let position = u64::from(lane.position);
    state_hash::of_words(
        HashKind::LaneRun,
        [lane.index, position, run.first_sequence, run.count, seq],
    )
}
