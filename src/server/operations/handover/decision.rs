//! Decides from rounds of measurements whether a leader hands over. It has no clock and no I/O.
//!
//! Three rules keep leadership from flapping:
//! - The same voter must be clearly faster in nearly all of the last [`ROUNDS`].
//! - A node that has handed over is no successor during its cooldown.
//! - A leader that has been slow from its start stays while any voter cools down, because the load
//!   has evidently come with the role. If it hands over afterwards, its cooldown is twice as long.

#![deny(clippy::disallowed_types, clippy::disallowed_methods)]

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::types::NodeId;

/// A leader is slow when a delay of its own is this many times that of a voter.
pub const FACTOR: u32 = 4;
/// A publish waits for one sync, and about this often for a processor: when it arrives, before and
/// after its sync, and when a follower answers.
pub const WAITS_PER_PUBLISH: u32 = 4;
/// A handover holds all clients up for a moment, so it must save each publish at least this much.
pub const EXCESS_MIN: Duration = Duration::from_millis(2);
/// The number of rounds, of a second each, that a decision rests on.
pub const ROUNDS: usize = 10;
/// In how many of them the leader must be slow, including the first and the last.
pub const ROUNDS_SLOW: usize = 8;
/// A leader that is not slow for this many rounds in a row has shown that it can carry the load.
pub const SETTLED_AFTER: usize = 5;
/// How long a node that has handed over is no successor.
pub const COOLDOWN: Duration = Duration::from_secs(5 * 60);
/// The longest cooldown, after several handovers that did not help.
pub const COOLDOWN_MAX: Duration = Duration::from_secs(80 * 60);
/// An idle log has no syncs to compare. After this many such rounds the earlier ones are forgotten.
const IDLE_ROUNDS_MAX: usize = 60;

/// What a leader is slow at.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Cause {
    /// The syncs of its log.
    Sync,
    /// Getting a processor.
    Scheduling,
}

impl Cause {
    /// All causes. A starved node also syncs slowly, so scheduling comes first.
    pub const ALL: [Cause; 2] = [Cause::Scheduling, Cause::Sync];

    /// Its name in logs, metrics and events.
    pub fn as_str(self) -> &'static str {
        match self {
            Cause::Sync => "sync",
            Cause::Scheduling => "scheduling",
        }
    }
}

/// A node's mean delays in one round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Delays {
    /// `None` if it had nothing to sync.
    pub sync: Option<Duration>,
    pub scheduling: Duration,
}

impl Delays {
    /// What they add to the latency of a publish, if their node leads.
    fn per_publish(self) -> Duration {
        let waits = self.scheduling.saturating_mul(WAITS_PER_PUBLISH);
        waits.saturating_add(self.sync.unwrap_or_default())
    }
}

/// Another voter in one round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Voter {
    /// `None` if they are unknown, or it is not fit to lead.
    pub delays: Option<Delays>,
    /// The whole length of its cooldown, while that lasts.
    pub cooldown: Option<Duration>,
}

/// The measurements of about one second. Voters that gave none are absent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Round {
    pub leader: Delays,
    pub voters: BTreeMap<NodeId, Voter>,
}

/// The evidence that a leader is overloaded: the median of one delay, there and on a faster voter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Overload {
    pub cause: Cause,
    pub voter: NodeId,
    pub leader_delay: Duration,
    pub voter_delay: Duration,
}

/// What a leader should do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    NotOverloaded,
    /// It is overloaded, and stays for this reason.
    Stay(Overload, &'static str),
    /// It hands over to the voter, and then has a cooldown of this length.
    HandOver(Overload, Duration),
}

const FASTER_COOLS_DOWN: &str = "the faster voter was overloaded as leader a short while ago";
const CAME_WITH_THE_ROLE: &str = "the last handover did not help";

/// The leader against one voter, for one cause, in one round.
#[derive(Debug, Clone, Copy)]
enum Comparison {
    Slow {
        leader: Duration,
        voter: Duration,
    },
    NotSlow,
    /// One of them had nothing to sync.
    Idle,
}

fn compare(cause: Cause, leader: Delays, voter: Delays) -> Comparison {
    let syncs = leader.sync.zip(voter.sync);
    let ((ours, theirs), waits) = match (cause, syncs) {
        (Cause::Scheduling, _) => ((leader.scheduling, voter.scheduling), WAITS_PER_PUBLISH),
        (Cause::Sync, Some(syncs)) => (syncs, 1),
        (Cause::Sync, None) => return Comparison::Idle,
    };
    // The voter must not lose on the other delay what it gains on this one.
    let our_cost = Delays { sync: voter.sync.and(leader.sync), ..leader }.per_publish();
    let is_slow = ours / FACTOR >= theirs
        && ours - theirs >= EXCESS_MIN / waits
        && our_cost / 2 >= voter.per_publish();
    if is_slow { Comparison::Slow { leader: ours, voter: theirs } } else { Comparison::NotSlow }
}

/// The latest comparisons with one voter for one cause.
#[derive(Debug, Clone, Default)]
struct Series {
    /// Oldest first: both delays of a slow round, and `None` for another.
    rounds: VecDeque<Option<(Duration, Duration)>>,
    /// Idle rounds since the last of them.
    idle: usize,
}

impl Series {
    fn push(&mut self, comparison: Comparison) {
        self.idle = if matches!(comparison, Comparison::Idle) { self.idle + 1 } else { 0 };
        match comparison {
            Comparison::Slow { leader, voter } => self.rounds.push_back(Some((leader, voter))),
            Comparison::NotSlow => self.rounds.push_back(None),
            Comparison::Idle if self.idle >= IDLE_ROUNDS_MAX => self.rounds.clear(),
            Comparison::Idle => {}
        }
        if self.rounds.len() > ROUNDS {
            self.rounds.pop_front();
        }
    }

    fn is_slow_now(&self) -> bool {
        matches!(self.rounds.back(), Some(Some(_)))
    }

    /// The median delays of leader and voter in the slow rounds, if those are enough.
    fn overload(&self) -> Option<(Duration, Duration)> {
        let (mut leader, mut voter): (Vec<_>, Vec<_>) =
            self.rounds.iter().flatten().copied().unzip();
        let spans = self.rounds.len() == ROUNDS && self.rounds[0].is_some() && self.is_slow_now();
        if !spans || leader.len() < ROUNDS_SLOW {
            return None;
        }
        leader.sort();
        voter.sort();
        Some((leader[leader.len() / 2], voter[voter.len() / 2]))
    }
}

/// What a leader has measured since its election.
#[derive(Debug, Clone, Default)]
pub(super) struct History {
    series: BTreeMap<(Cause, NodeId), Series>,
    /// The voters of the latest round.
    voters: BTreeMap<NodeId, Voter>,
    /// Rounds in a row in which it was slow against nobody. It stops at [`SETTLED_AFTER`].
    calm: usize,
    /// The longest cooldown that a voter has reported.
    longest_cooldown: Duration,
}

impl History {
    /// Adds the next round.
    pub fn record(&mut self, round: Round) {
        // A voter without measurements counts as not faster, and is forgotten in time.
        let known = self.series.keys().map(|(_, id)| *id).chain(round.voters.keys().copied());
        for id in known.collect::<std::collections::BTreeSet<_>>() {
            let delays = round.voters.get(&id).and_then(|voter| voter.delays);
            for cause in Cause::ALL {
                let comparison = delays.map(|voter| compare(cause, round.leader, voter));
                let series = self.series.entry((cause, id)).or_default();
                series.push(comparison.unwrap_or(Comparison::NotSlow));
            }
        }
        self.series.retain(|_, series| series.rounds.iter().any(Option::is_some));
        let has_compared = round.voters.values().any(|voter| voter.delays.is_some());
        if has_compared && self.calm < SETTLED_AFTER {
            let is_slow = self.series.values().any(Series::is_slow_now);
            self.calm = if is_slow { 0 } else { self.calm + 1 };
        }
        let cooldowns = round.voters.values().filter_map(|voter| voter.cooldown);
        self.longest_cooldown = cooldowns.fold(self.longest_cooldown, Duration::max);
        self.voters = round.voters;
    }

    /// What follows from the rounds so far.
    pub fn decide(&self) -> Decision {
        let cools_down = |id| self.voters.get(&id).is_some_and(|voter| voter.cooldown.is_some());
        let rank = |found: &Overload| {
            let cause = Cause::ALL.iter().position(|cause| *cause == found.cause);
            (cools_down(found.voter), cause, found.voter_delay)
        };
        let Some(overload) = self.overloads().min_by_key(rank) else {
            return Decision::NotOverloaded;
        };
        if cools_down(overload.voter) {
            return Decision::Stay(overload, FASTER_COOLS_DOWN);
        }
        if self.calm >= SETTLED_AFTER {
            return Decision::HandOver(overload, COOLDOWN);
        }
        if self.voters.values().any(|voter| voter.cooldown.is_some()) {
            return Decision::Stay(overload, CAME_WITH_THE_ROLE);
        }
        let doubled = self.longest_cooldown.saturating_mul(2);
        Decision::HandOver(overload, doubled.clamp(COOLDOWN, COOLDOWN_MAX))
    }

    fn overloads(&self) -> impl Iterator<Item = Overload> {
        self.series.iter().filter_map(|(&(cause, voter), series)| {
            let (leader_delay, voter_delay) = series.overload()?;
            Some(Overload { cause, voter, leader_delay, voter_delay })
        })
    }
}

#[cfg(test)]
mod tests;
