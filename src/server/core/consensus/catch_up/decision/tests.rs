use super::*;

const LOAD: u64 = 1_200;
const FOLLOWER: NodeId = NodeId(2);

/// A leader under a load that takes what it is allowed, and a follower of a fixed speed.
struct Model {
    decider: Decider,
    load: u64,
    speed: u64,
    behind: u64,
    has_returned: bool,
    limit: Option<u64>,
}

impl Model {
    /// The follower comes back after an absence of so many periods.
    fn after_absence(periods: u64, speed: u64) -> Model {
        let decider = Decider::default();
        let behind = periods * LOAD;
        Model { decider, load: LOAD, speed, behind, has_returned: true, limit: None }
    }

    /// Runs so many periods, and returns the limit in each.
    fn run(&mut self, periods: usize) -> Vec<Option<u64>> {
        (0..periods).map(|_| self.step()).collect()
    }

    fn step(&mut self) -> Option<u64> {
        let growth = self.limit.map_or(self.load, |limit| limit.min(self.load));
        let rate = self.speed.min(self.behind + growth);
        self.behind = self.behind + growth - rate;
        let has_returned = std::mem::take(&mut self.has_returned);
        let follower = Follower { rate, is_near: self.behind <= growth, has_returned };
        let period = Period { growth, followers: BTreeMap::from([(FOLLOWER, follower)]) };
        let next = self.decider.decide(&period).map(|slowdown| slowdown.bytes_per_s);
        std::mem::replace(&mut self.limit, next)
    }
}

fn slowed(limits: &[Option<u64>]) -> usize {
    limits.iter().flatten().count()
}

#[test]
fn a_follower_as_fast_as_the_load_catches_up_and_then_the_limit_ends() {
    let mut model = Model::after_absence(10, LOAD);
    let limits = model.run(35);
    assert_eq!(model.behind, 0);
    assert!(limits.iter().flatten().all(|limit| *limit == LOAD * 2 / 3), "{limits:?}");
    assert_eq!(slowed(&model.run(100)), 0);
}

#[test]
fn a_follower_that_outpaces_the_log_gets_no_help() {
    let mut model = Model::after_absence(10, LOAD * 5 / 4);
    assert_eq!(slowed(&model.run(50)), 0);
    assert_eq!(model.behind, 0);
}

#[test]
fn a_slow_follower_that_was_not_away_gets_no_help() {
    let mut model = Model { has_returned: false, ..Model::after_absence(0, LOAD * 3 / 4) };
    assert_eq!(slowed(&model.run(100)), 0);
}

#[test]
fn a_slow_follower_is_helped_only_until_it_has_caught_up_once() {
    let mut model = Model::after_absence(3, LOAD * 3 / 4);
    assert!(slowed(&model.run(30)) > 0);
    assert_eq!(slowed(&model.run(100)), 0);
    assert!(model.behind > 20 * LOAD);
}

#[test]
fn a_follower_that_falls_back_soon_after_its_return_is_helped() {
    let slowed_after = |periods| {
        let mut model = Model::after_absence(0, LOAD);
        model.run(periods);
        model.behind = 5 * LOAD;
        slowed(&model.run(10))
    };
    assert!(slowed_after(NEAR_PERIODS as usize - 1) > 0);
    assert_eq!(slowed_after(NEAR_PERIODS as usize), 0);
}

#[test]
fn the_limit_is_never_below_half_of_the_load() {
    for speed in (0..2 * LOAD).step_by(50) {
        let limits = Model::after_absence(20, speed).run(400);
        assert!(limits.iter().flatten().all(|limit| *limit >= LOAD / 2), "{speed}: {limits:?}");
    }
}

#[test]
fn the_limit_follows_a_load_that_rises() {
    let mut model = Model::after_absence(100, LOAD * 3 / 4);
    model.run(5);
    model.load = LOAD * 4 / 3;
    model.run(RUN_MAX as usize);
    assert_eq!(model.limit, Some(model.load / 2));
}

#[test]
fn a_stall_of_the_load_does_not_lower_the_limit() {
    let mut model = Model::after_absence(100, LOAD * 3 / 5);
    model.run(1);
    model.load = LOAD * 3 / 5;
    model.run(1);
    assert_eq!(model.limit, Some(LOAD / 2));
}

#[test]
fn attempts_without_a_gain_last_one_period_and_become_rare() {
    let limits = Model::after_absence(10, LOAD * 2 / 5).run(100);
    let attempts: Vec<usize> = (0..limits.len()).filter(|at| limits[*at].is_some()).collect();
    assert_eq!(attempts, [2, 5, 10, 19, 36, 69]);
}

#[test]
fn a_follower_far_too_slow_to_gain_gets_no_attempt() {
    assert_eq!(slowed(&Model::after_absence(10, LOAD / 4).run(100)), 0);
}

#[test]
fn one_absence_slows_the_suppliers_for_a_bounded_time() {
    let mut model = Model::after_absence(10_000, LOAD);
    assert_eq!(slowed(&model.run(1_000)), ALLOWANCE as usize);
}

#[test]
fn the_limit_ends_when_the_follower_stops_answering() {
    let mut model = Model::after_absence(10, LOAD);
    model.run(3);
    assert!(model.limit.is_some());
    let period = Period { growth: LOAD / 2, followers: BTreeMap::new() };
    assert_eq!(model.decider.decide(&period), None);
}

#[test]
fn limits_for_two_followers_do_not_compound() {
    let mut decider = Decider::default();
    let mut growth = LOAD;
    let mut lowest = LOAD;
    for number in 0..100 {
        let has_returned = number == 0;
        let at = |rate| Follower { rate, is_near: false, has_returned };
        let followers = BTreeMap::from([(NodeId(2), at(LOAD / 3)), (NodeId(3), at(LOAD * 3 / 5))]);
        growth = decider.decide(&Period { growth, followers }).map_or(LOAD, |s| s.bytes_per_s);
        lowest = lowest.min(growth);
    }
    assert_eq!(lowest, LOAD / 2);
}
