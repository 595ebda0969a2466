//! The plan of a multi-cluster simulation, generated from a seed.

use serde::{Deserialize, Serialize};

use crate::global::traffic::is_rare;
use crate::sim::link_profile::LinkProfile;
use crate::sim::plan::{
    Cut, Founding, Left, OUTAGES, Step, Who, founding, journal_and_poll_ns, pick,
};
use crate::sim::unique::SubjectMode;

/// Faults end, and healing begins, this long after the load began.
pub const FAULTS_FOR_MS: u64 = 10_000;

/// The plan of a multi-cluster run.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    #[serde(with = "crate::sim::json_u64")]
    pub seed: u64,
    pub weather: LinkProfile,
    /// The global cluster first.
    pub clusters: Vec<Member>,
    pub steps: Vec<Timed>,
    /// Where leaders hang before the other faults begin. Events must keep crossing meanwhile.
    #[serde(default)]
    pub hang: Option<Place>,
    /// The `on_same_subject` of a channel with unique jobs, which the first member exports.
    #[serde(default)]
    pub unique: Option<SubjectMode>,
    /// How long each poll of a task takes, in nanoseconds.
    #[serde(default)]
    pub poll_ns: u64,
}

/// One cluster and its traffic.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Member {
    pub cluster: Founding,
    /// Pause between publishes in this cluster; 0 means no publishing.
    pub pause_ms: u64,
    /// Padding bytes per event.
    pub ballast: usize,
    /// The channel's queue limit, above which publishes are refused; 0 means none.
    pub queue: i64,
    /// The events that it exports to the global cluster.
    pub exports: EventSelection,
    /// The events that it imports from the global cluster.
    pub imports: EventSelection,
}

/// The events that a bridge forwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventSelection {
    Nothing,
    /// Those of a type that one in four has.
    Rare,
    Everything,
}

/// A fault and its start time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Timed {
    /// After the load began.
    pub at_ms: u64,
    pub trouble: GlobalFault,
}

/// A fault, including its duration.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum GlobalFault {
    /// The same fault in several clusters at once.
    Within { place: Place, step: Step },
    /// Blocks traffic between members and the global cluster. Afterwards existing streams stay
    /// stalled for a while, but new ones work.
    Cut { place: Place, way: Direction, for_ms: u64, late_ms: u64 },
    /// Bridges are paused.
    Pause { place: Place, for_ms: u64 },
    /// The proxies of imports are removed from the global cluster, which retains their events.
    LoseProxy { place: Place },
    /// The links to the global cluster carry only so many bytes a second.
    Narrow { place: Place, rate: u64, for_ms: u64 },
    /// Bridges get another token and their addresses in another order.
    Change { place: Place },
}

/// The clusters that a fault affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Place {
    Global,
    /// One of the others, by number.
    Member(usize),
    Members,
    Everywhere,
}

/// A direction of traffic, from a member's point of view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    Both,
    Out,
    In,
}

impl EventSelection {
    /// Whether the event of this number is among them.
    pub fn has(self, number: u64) -> bool {
        match self {
            EventSelection::Nothing => false,
            EventSelection::Rare => is_rare(number),
            EventSelection::Everything => true,
        }
    }
}

impl Plan {
    /// Whether an event published in cluster `from` should reach cluster `to`.
    pub fn reaches(&self, from: usize, to: usize, number: u64) -> bool {
        let out = from == 0 || self.clusters[from].exports.has(number);
        from == to || out && (to == 0 || self.clusters[to].imports.has(number))
    }

    /// The numbers of the clusters at a place.
    pub fn at(&self, place: Place) -> Vec<usize> {
        let members = self.clusters.len() - 1;
        match place {
            Place::Global => vec![0],
            Place::Member(number) => vec![1 + number % members],
            Place::Members => (1..=members).collect(),
            Place::Everywhere => (0..=members).collect(),
        }
    }
}

/// Draws the plan of a seed; with this many members, of a node each, if the number is given.
pub fn draw(seed: u64, members: Option<u16>) -> Plan {
    let rng = &mut fastrand::Rng::with_seed(seed ^ 0x91_0b_a1);
    let weather = LinkProfile {
        latency_us: rng.u64(50..5_000),
        jitter_us: rng.u64(0..2_000),
        loss_per_mille: 0,
    };
    let mut clusters = match members {
        Some(members) => many_members(rng, members),
        None => few(rng),
    };
    let mut steps = steps(rng);
    let hang = rng.bool().then(|| place(rng));
    // Every batch must have a partition, and chance gives one to only one seed in twenty.
    if seed % 10 == 5 {
        steps.push(timed(rng, &[leaders_isolated]));
    }
    steps.sort_by_key(|timed| timed.at_ms);
    let (journal, poll_ns) = journal_and_poll_ns(seed);
    clusters.iter_mut().for_each(|member| member.cluster.journal = journal);
    // All clusters share one simulated processor, which many of them would use up.
    let poll_ns = poll_ns / clusters.len() as u64;
    let unique = SubjectMode::of_seed(seed, 3, 1);
    Plan { seed, weather, clusters, steps, hang, unique, poll_ns }
}

fn few(rng: &mut fastrand::Rng) -> Vec<Member> {
    let members = *pick(rng, &[2, 2, 2, 3, 4]);
    let member = |number: usize| {
        let nodes = *pick(rng, &[1, 1, 3]);
        let nodes = if number == 0 { *pick(rng, &[1, 3]) } else { nodes };
        // The first two members always exchange events.
        let selections: &[EventSelection] = match number {
            0..=2 => {
                &[EventSelection::Everything, EventSelection::Everything, EventSelection::Rare]
            }
            _ => &[EventSelection::Everything, EventSelection::Rare, EventSelection::Nothing],
        };
        let exports = *pick(rng, selections);
        Member {
            cluster: busy(founding(rng, nodes), rng),
            ballast: *pick(rng, &[0, 200, 1_500]),
            pause_ms: match number {
                0 => *pick(rng, &[0, 0, 20]),
                _ => rng.u64(3..30),
            },
            queue: *pick(rng, &[0, 0, 0, 100, 400]),
            exports,
            imports: if exports == EventSelection::Nothing {
                EventSelection::Everything
            } else {
                *pick(rng, selections)
            },
        }
    };
    (0..=members).map(member).collect()
}

/// The same cluster, with snapshots often enough for one that was away to need one.
fn busy(mut founding: Founding, rng: &mut fastrand::Rng) -> Founding {
    founding.sizes.snapshot_log_bytes = 1 << rng.u32(14..19);
    founding
}

/// Many small clusters, which publish about 200 events a second together.
fn many_members(rng: &mut fastrand::Rng, members: u16) -> Vec<Member> {
    let member = |_| Member {
        cluster: founding(rng, 1),
        pause_ms: 5 * u64::from(members),
        ballast: 0,
        queue: 0,
        exports: EventSelection::Everything,
        imports: EventSelection::Everything,
    };
    let mut clusters: Vec<Member> = (0..=members).map(member).collect();
    clusters[0].pause_ms = 0;
    clusters
}

/// Draws the kinds of faults in a run, independently of each other, and their frequency.
fn steps(rng: &mut fastrand::Rng) -> Vec<Timed> {
    let mut kinds: Vec<fn(&mut fastrand::Rng) -> GlobalFault> = Vec::new();
    for kind in KINDS {
        if rng.u8(0..100) < 40 {
            kinds.push(*kind);
        }
    }
    if kinds.is_empty() {
        kinds.push(leaders_at_once);
    }
    let count = rng.u64(2..12);
    (0..count).map(|_| timed(rng, &kinds)).collect()
}

/// Draws a fault of one of these kinds, and its start time.
fn timed(rng: &mut fastrand::Rng, kinds: &[fn(&mut fastrand::Rng) -> GlobalFault]) -> Timed {
    Timed { at_ms: rng.u64(0..FAULTS_FOR_MS - 500), trouble: pick(rng, kinds)(rng) }
}

const KINDS: &[fn(&mut fastrand::Rng) -> GlobalFault] = &[
    leaders_at_once,
    |rng| GlobalFault::Within { place: place(rng), step: pick(rng, OUTAGES)(rng) },
    |rng| GlobalFault::Within { place: place(rng), step: pick(rng, OUTAGES)(rng) },
    cut,
    cut,
    absence,
    |rng| GlobalFault::Within { place: place(rng), step: Step::Grow },
    |rng| GlobalFault::Pause { place: member(rng), for_ms: rng.u64(1..2_000) },
    |rng| GlobalFault::LoseProxy { place: member(rng) },
    |rng| GlobalFault::Narrow {
        place: member(rng),
        rate: *pick(rng, &[8_000, 32_000, 250_000]),
        for_ms: rng.u64(1_000..9_000),
    },
    |rng| GlobalFault::Change { place: member(rng) },
];

fn member(rng: &mut fastrand::Rng) -> Place {
    if rng.u8(0..3) == 0 { Place::Members } else { Place::Member(rng.usize(0..64)) }
}

fn place(rng: &mut fastrand::Rng) -> Place {
    match rng.u8(0..10) {
        0 => Place::Everywhere,
        1..=4 => Place::Global,
        _ => member(rng),
    }
}

fn leaders_at_once(rng: &mut fastrand::Rng) -> GlobalFault {
    let step = Step::Crash {
        who: Who::Leader,
        left: *pick(rng, &[Left::Everything, Left::Nothing, Left::Some]),
        silent: rng.bool(),
        for_ms: rng.u64(1..3_000),
    };
    GlobalFault::Within { place: *pick(rng, &[Place::Everywhere, Place::Members]), step }
}

fn leaders_isolated(rng: &mut fastrand::Rng) -> GlobalFault {
    let step = Step::Partition { cut: Cut::Around(Who::Leader), for_ms: rng.u64(100..5_000) };
    GlobalFault::Within { place: Place::Everywhere, step }
}

/// A node is away for so long that it may need a snapshot.
fn absence(rng: &mut fastrand::Rng) -> GlobalFault {
    let step = Step::Crash {
        who: Who::Follower(rng.u64(0..8)),
        left: Left::Everything,
        silent: false,
        for_ms: rng.u64(3_000..8_000),
    };
    GlobalFault::Within { place: Place::Everywhere, step }
}

fn cut(rng: &mut fastrand::Rng) -> GlobalFault {
    let for_ms = rng.u64(100..9_000);
    GlobalFault::Cut {
        place: member(rng),
        way: *pick(rng, &[Direction::Both, Direction::Both, Direction::Out, Direction::In]),
        for_ms,
        // The pauses between attempts double.
        late_ms: rng.u64(for_ms / 2..for_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_ten_seeds_in_a_row_have_a_partition_around_a_node() {
        let isolates = |timed: &Timed| match &timed.trouble {
            GlobalFault::Within { step, .. } => {
                matches!(step, Step::Partition { cut: Cut::Around(_), .. })
            }
            _ => false,
        };
        for first in 0..200 {
            let mut steps = (first..first + 10).flat_map(|seed| draw(seed, None).steps);
            assert!(steps.any(|timed| isolates(&timed)), "from seed {first}");
        }
    }
}
