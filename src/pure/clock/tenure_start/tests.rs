use proptest::prelude::*;

use super::*;
use crate::machine::TimeOffset;

const HOUR: i64 = 3_600_000;
const BEGUN: Event = Event::TenureBegun(Tenure(1));
const ALL_ASKED: Event = Event::AnswersEnded { voters: 3 };

/// The timestamp of a true time. All times here are in milliseconds since the test began.
fn stamp(time: i64) -> Timestamp {
    Timestamp((1_000 * HOUR + time) as u64 * 1_000)
}

/// A new leader among three voters.
#[derive(Default)]
struct Leader {
    start: TenureStart,
    clock: Clock,
    time: i64,
    wall_error: i64,
}

impl Leader {
    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.time as u64)
    }

    fn wall(&self) -> Duration {
        Duration::from_micros(stamp(self.time + self.wall_error).0)
    }

    fn hear(&mut self, event: Event) -> Step {
        let monotonic = self.monotonic();
        let wall = self.wall();
        self.start.handle(event, &mut self.clock, monotonic, wall)
    }

    fn apply(&mut self, stamp: Timestamp) {
        self.clock.observe(stamp, self.monotonic());
    }

    fn now(&mut self) -> Timestamp {
        self.clock.now(self.monotonic(), self.wall())
    }

    /// A leader whose newest entry is an hour old, and which has begun to ask the voters.
    fn after_an_outage() -> Leader {
        let mut leader = Leader::default();
        leader.apply(stamp(-HOUR));
        assert_eq!(leader.hear(Event::Ready), Step::AwaitLog);
        assert_eq!(leader.hear(Event::LogApplied), Step::AskVoters);
        leader
    }
}

#[test]
fn a_leader_with_a_recent_entry_waits_for_nothing() {
    let mut leader = Leader::default();
    leader.apply(stamp(-5));
    assert_eq!(leader.hear(Event::Ready), Step::Propose(stamp(-5)));
}

#[test]
fn the_time_that_a_late_entry_takes_off_the_clock_is_regained() {
    let mut leader = Leader::default();
    leader.apply(stamp(-400));
    leader.hear(Event::Ready);
    leader.time = 2_000;
    leader.apply(stamp(-100));
    assert_eq!(leader.hear(BEGUN), Step::Serve(Tenure(1)));
    assert_eq!(leader.now(), stamp(1_600));
}

#[test]
fn an_answer_ages_while_the_leader_waits_for_the_others() {
    let mut leader = Leader::after_an_outage();
    leader.hear(Event::Answer(stamp(0)));
    leader.time = 1_500;
    assert_eq!(leader.hear(ALL_ASKED), Step::Propose(stamp(1_500)));
}

#[test]
fn silent_voters_are_asked_ten_times_and_then_the_clock_stays_behind() {
    let mut leader = Leader::after_an_outage();
    for _ in 1..10 {
        assert_eq!(leader.hear(ALL_ASKED), Step::Pause);
        leader.hear(Event::Ready);
        assert_eq!(leader.hear(Event::LogApplied), Step::AskVoters);
    }
    assert_eq!(leader.hear(ALL_ASKED), Step::Propose(stamp(-HOUR)));
}

#[test]
fn an_unapplied_entry_that_sets_the_time_prevents_the_jump() {
    let mut leader = Leader::default();
    leader.apply(stamp(-HOUR));
    assert_eq!(leader.hear(Event::Ready), Step::AwaitLog);
    leader.clock.set_offset(TimeOffset::ZERO.plus_millis(HOUR));
    assert_eq!(leader.hear(Event::LogApplied), Step::Propose(stamp(-HOUR)));
}

#[test]
fn one_wrong_clock_is_not_believed() {
    for (times, voters, expected) in [
        (&[7][..], 1, Some(7)),
        (&[900, 7], 3, Some(7)),
        (&[900, 7, 8], 3, Some(8)),
        (&[900, 901, 8], 3, Some(900)),
        (&[900], 3, None),
        (&[900, 901], 4, None),
        (&[], 1, None),
    ] {
        let times = times.iter().copied().map(Timestamp).collect();
        assert_eq!(median(times, voters), expected.map(Timestamp));
    }
}

/// The circumstances of one election.
#[derive(Debug, Clone)]
struct Election {
    /// The ages of the earlier leaders' entries.
    ages: Vec<i64>,
    /// Before each event, so much time passes, and then so many of those entries are applied.
    gaps: Vec<(i64, usize)>,
    /// The rounds of questions that nobody answers.
    silent_rounds: u32,
    failed_proposals: u32,
}

fn elections() -> impl Strategy<Value = Election> {
    let ages = prop::collection::vec(prop_oneof![0..1_500i64, 0..HOUR], 1..5);
    let gaps = prop::collection::vec((prop_oneof![0..20i64, 0..3_000i64], 0..3usize), 1..12);
    (ages, gaps, 0..ATTEMPTS_MAX, 0..3u32).prop_map(
        |(ages, gaps, silent_rounds, failed_proposals)| Election {
            ages,
            gaps,
            silent_rounds,
            failed_proposals,
        },
    )
}

impl Election {
    /// Runs the steps until the leader serves. The voters that answer have these errors in their clocks.
    fn run(mut self, wall_error: i64, voters_errors: &[i64]) -> Leader {
        let mut leader = Leader { wall_error, ..Leader::default() };
        self.ages.sort_unstable();
        let mut entries = self.ages.iter().rev().map(|age| stamp(-age));
        let mut gaps = self.gaps.iter().cycle();
        let mut wait = |leader: &mut Leader, applies_all: bool| {
            let (time, count) = *gaps.next().unwrap();
            leader.time += time;
            let count = if applies_all { usize::MAX } else { count };
            entries.by_ref().take(count).for_each(|entry| leader.apply(entry));
        };
        let mut step = Step::Pause;
        loop {
            let event = match step {
                Step::Pause => Event::Ready,
                Step::AwaitLog => Event::LogApplied,
                Step::AskVoters if self.silent_rounds > 0 => {
                    self.silent_rounds -= 1;
                    ALL_ASKED
                }
                Step::AskVoters => {
                    for error in voters_errors {
                        wait(&mut leader, false);
                        leader.hear(Event::Answer(stamp(leader.time + error)));
                    }
                    ALL_ASKED
                }
                Step::Propose(_) if self.failed_proposals > 0 => {
                    self.failed_proposals -= 1;
                    Event::Ready
                }
                Step::Propose(_) => BEGUN,
                Step::Serve(_) => break,
            };
            wait(&mut leader, matches!(event, Event::LogApplied | BEGUN));
            if let (Step::Propose(own), BEGUN) = (step, event) {
                leader.apply(own);
            }
            step = leader.hear(event);
        }
        assert!(leader.now() >= stamp(-self.ages[0]), "the clock is behind the log");
        leader
    }
}

proptest! {
    #[test]
    fn in_any_order_a_leader_with_a_right_clock_begins_at_most_a_second_behind(
        election in elections(),
        errors in prop::sample::select(vec![vec![0], vec![HOUR], vec![0, HOUR], vec![-HOUR, 0]]),
    ) {
        let mut leader = election.run(0, &errors);
        let allowed = stamp(leader.time - 1_000)..=stamp(leader.time);
        prop_assert!(allowed.contains(&leader.now()), "{:?} at {}", leader.now(), leader.time);
    }

    #[test]
    fn in_any_order_a_leader_with_a_wrong_clock_gains_only_a_second_and_what_it_slews(
        election in elections(),
        wall_error in -HOUR..HOUR,
        answers in 0..3usize,
    ) {
        let mut leader = election.run(wall_error, &vec![0; answers]);
        prop_assert!(leader.now() <= stamp(leader.time + 1_001 + leader.time / 10));
    }
}
