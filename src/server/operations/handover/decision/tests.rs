use proptest::prelude::*;

use super::*;

/// Delays in microseconds; a sync of 0 is none.
fn us(sync: u64, scheduling: u64) -> Delays {
    let sync = (sync > 0).then(|| Duration::from_micros(sync));
    Delays { sync, scheduling: Duration::from_micros(scheduling) }
}

/// A round with the voters 2, 3 and so on.
fn round(leader: Delays, voters: &[Delays]) -> Round {
    let voter = |delays: &Delays| Voter { delays: Some(*delays), cooldown: None };
    Round { leader, voters: (2..).map(NodeId).zip(voters.iter().map(voter)).collect() }
}

/// The number of rounds until the first handover, with its cause and successor.
fn first_handover(rounds: impl IntoIterator<Item = Round>) -> Option<(usize, Cause, u64)> {
    let mut history = History::default();
    rounds.into_iter().enumerate().find_map(|(at, round)| {
        history.record(round);
        let Decision::HandOver(overload, _) = history.decide() else { return None };
        Some((at + 1, overload.cause, overload.voter.0))
    })
}

#[test]
fn only_a_clearly_faster_voter_takes_over() {
    use Cause::{Scheduling, Sync};
    let (ssd, hdd) = (us(500, 100), us(15_000, 100));
    for (case, leader, voters, expected) in [
        ("equal", ssd, vec![ssd, ssd], None),
        ("equally bad", us(300_000, 80_000), vec![us(200_000, 50_000)], None),
        ("slow syncs", us(100_500, 100), vec![us(900, 100), ssd], Some((Sync, 3))),
        ("slow syncs among hard disks", us(115_000, 100), vec![hdd, hdd], Some((Sync, 2))),
        ("four times", us(60_000, 100), vec![hdd], Some((Sync, 2))),
        ("not quite four times", us(59_999, 100), vec![hdd], None),
        ("ten times next to nothing", us(1_000, 500), vec![us(100, 50)], None),
        ("starved", us(30_000, 40_000), vec![ssd], Some((Scheduling, 2))),
        ("sharing a processor", us(900, 1_500), vec![ssd], Some((Scheduling, 2))),
        ("starved and idle", us(0, 40_000), vec![us(0, 100)], Some((Scheduling, 2))),
        ("the faster disk is starved", us(20_000, 100), vec![us(500, 15_000)], None),
        ("the free processor has a slow disk", us(500, 5_000), vec![hdd], None),
        ("a slow follower", ssd, vec![us(100_000, 50_000), ssd], None),
        ("alone", us(900_000, 900_000), vec![], None),
    ] {
        let found = first_handover(vec![round(leader, &voters); 100]);
        assert_eq!(found, expected.map(|(cause, to)| (ROUNDS, cause, to)), "{case}");
    }
}

/// A letter a round. `s`: the leader syncs slowly; `.`: it does not; `i`: the log is idle; `?`: the
/// voters do not answer; `2` and `3`: only that voter is fast; `c`: as `s`, and 2 cools down; `C`:
/// as `s`, and both cool down.
fn script(letters: &str) -> Vec<Round> {
    let (fast, slow) = (us(500, 100), us(100_000, 100));
    let cooling = |count| {
        let mut round = round(slow, &[fast, fast]);
        round.voters.values_mut().take(count).for_each(|voter| voter.cooldown = Some(COOLDOWN));
        round
    };
    let of = |letter| match letter {
        's' => round(slow, &[fast, fast]),
        '.' => round(fast, &[fast, fast]),
        'i' => round(us(0, 100), &[us(0, 100); 2]),
        '?' => round(slow, &[]),
        '2' => round(slow, &[fast, slow]),
        '3' => round(slow, &[slow, fast]),
        'c' => cooling(1),
        'C' => cooling(2),
        other => panic!("{other} is no round"),
    };
    letters.chars().map(of).collect()
}

#[test]
fn an_overload_must_last() {
    let long_idle = format!("sssssssss{}s", "i".repeat(IDLE_ROUNDS_MAX));
    for (letters, expected) in [
        ("sssssssss..........", None),
        ("...ssssssssss", Some((13, 2))),
        ("sss.ss.sss", Some((10, 2))),
        ("ss.ss.ss.ss.ss.ss.ss.", None),
        ("sssss?ssss", Some((10, 2))),
        ("sssssssss???????????s", None),
        ("sssssssssiiiiiiiiiiii", None),
        ("sisisisisisisisisis", Some((19, 2))),
        (&long_idle, None),
        ("2323232323232323232323", None),
        ("222223333333333", Some((15, 3))),
        (".....cccccccccc", Some((15, 3))),
        (".....CCCCCCCCCCCCCCCs", Some((21, 2))),
        ("....ccccccccccccccccs", Some((21, 2))),
        ("?????ccccccccccccccc", None),
    ] {
        let found = first_handover(script(letters)).map(|(at, _, to)| (at, to));
        assert_eq!(found, expected, "{letters}");
    }
}

#[test]
fn a_decision_has_its_evidence_and_its_reason() {
    let overload = |voter| Overload {
        cause: Cause::Sync,
        voter: NodeId(voter),
        leader_delay: Duration::from_millis(100),
        voter_delay: Duration::from_micros(500),
    };
    for (letters, expected) in [
        ("ssssssssss", Decision::HandOver(overload(2), COOLDOWN)),
        (".....CCCCCCCCCC", Decision::Stay(overload(2), FASTER_COOLS_DOWN)),
        ("cccccccccc", Decision::Stay(overload(3), CAME_WITH_THE_ROLE)),
        ("ccccccccccs", Decision::HandOver(overload(2), 2 * COOLDOWN)),
        ("c.....ssssssssss", Decision::HandOver(overload(2), COOLDOWN)),
        ("ssssssssss.", Decision::NotOverloaded),
    ] {
        let mut history = History::default();
        script(letters).into_iter().for_each(|round| history.record(round));
        assert_eq!(history.decide(), expected, "{letters}");
    }
}

/// Runs a cluster that node 0 leads at first, with the delays that `of(node, leads)` gives each
/// second. Returns the second and the successor of each handover.
fn simulate(nodes: u64, seconds: u64, mut of: impl FnMut(u64, bool) -> Delays) -> Vec<(u64, u64)> {
    let (mut leader, mut history, mut handovers) = (0, History::default(), Vec::new());
    let mut cooldowns: BTreeMap<u64, (Duration, u64)> = BTreeMap::new();
    for now in 1..=seconds {
        cooldowns.retain(|_, (_, end)| now < *end);
        let cooldown = |id| cooldowns.get(&id).map(|(length, _)| *length);
        let voter =
            |id| (NodeId(id), Voter { delays: Some(of(id, false)), cooldown: cooldown(id) });
        let voters = (0..nodes).filter(|id| *id != leader).map(voter).collect();
        history.record(Round { leader: of(leader, true), voters });
        if let Decision::HandOver(overload, length) = history.decide() {
            cooldowns.insert(leader, (length, now + length.as_secs()));
            (leader, history) = (overload.voter.0, History::default());
            handovers.push((now, leader));
        }
    }
    handovers
}

#[test]
fn load_that_follows_the_leader_moves_it_ever_more_rarely() {
    let handovers = simulate(5, 4 * 3600, |_, leads| us(500, if leads { 50_000 } else { 100 }));
    let minutes: Vec<u64> = handovers.windows(2).map(|two| (two[1].0 - two[0].0) / 60).collect();
    assert_eq!(minutes, [5, 10, 20, 40, 80, 80]);
}

/// Delays from 10 µs to a second, equally many of each magnitude.
fn any_delay() -> impl Strategy<Value = u64> {
    (1..6u32, 1..=10u64).prop_map(|(magnitude, digit)| digit * 10u64.pow(magnitude))
}

/// Noise of up to a half either way, and a spike of thirty times in one round of twenty.
fn noisy(rng: &mut fastrand::Rng, delay: u64) -> u64 {
    delay * rng.u64(50..=150) / 100 * if rng.u8(..20) == 0 { 30 } else { 1 }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn equal_load_moves_nobody_on_any_machine(
        sync in any_delay(), scheduling in any_delay(), nodes in 2..=5u64, seed: u64,
    ) {
        let rng = &mut fastrand::Rng::with_seed(seed);
        let handovers = simulate(nodes, 600, |_, _| us(noisy(rng, sync), noisy(rng, scheduling)));
        prop_assert_eq!(handovers, []);
    }

    #[test]
    fn a_slow_node_hands_over_once_on_any_machine(
        sync in any_delay(), scheduling in any_delay(), starved: bool, nodes in 2..=5u64, seed: u64,
    ) {
        let rng = &mut fastrand::Rng::with_seed(seed);
        let excess = (15 * (sync + 4 * scheduling)).max(10_000);
        let handovers = simulate(nodes, 900, |node, _| {
            let extra = |applies: bool| if node == 0 && applies { excess } else { 0 };
            us(noisy(rng, sync + extra(!starved)), noisy(rng, scheduling + extra(starved)))
        });
        prop_assert!(matches!(handovers[..], [(10..=25, _)]), "{handovers:?}");
    }

    #[test]
    fn steady_delays_never_bring_a_leader_back(
        delays in prop::collection::vec((any_delay(), any_delay()), 2..=5),
    ) {
        let of = |node: u64, _| us(delays[node as usize].0, delays[node as usize].1);
        let handovers = simulate(delays.len() as u64, 1200, of);
        let mut leaders: Vec<u64> = handovers.iter().map(|(_, to)| *to).chain([0]).collect();
        leaders.sort_unstable();
        prop_assert!(leaders.windows(2).all(|two| two[0] != two[1]), "{handovers:?}");
    }

    #[test]
    fn under_any_delays_a_cooldown_has_fewer_handovers_than_nodes(nodes in 2..=5u64, seed: u64) {
        let rng = &mut fastrand::Rng::with_seed(seed);
        let mut is_slow = false;
        let handovers = simulate(nodes, 1200, |_, leads| {
            is_slow ^= leads && rng.u8(..15) == 0;
            us(500, if leads && is_slow { 50_000 } else { 100 })
        });
        prop_assert!(!handovers.is_empty());
        for some in handovers.windows(nodes as usize) {
            prop_assert!(some[some.len() - 1].0 - some[0].0 >= COOLDOWN.as_secs(), "{some:?}");
        }
    }

    #[test]
    fn of_two_nodes_at_most_one_is_slow(delays: [(u64, u64); 2], shift in 0..64u32) {
        let [a, b] = delays.map(|(sync, scheduling)| us(sync >> shift, scheduling >> shift));
        let is_slow = |leader, voter| {
            let slow = |cause| matches!(compare(cause, leader, voter), Comparison::Slow { .. });
            Cause::ALL.into_iter().any(slow)
        };
        prop_assert!(!(is_slow(a, b) && is_slow(b, a)));
    }
}
