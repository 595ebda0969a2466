//! The traffic weight of a host.

use crate::types::{HostLoad, HostState, WEIGHT_MAX};

/// Memory costs no weight up to this percentage in use.
const MEMORY_FREE_UP_TO: u8 = 80;
/// The same for the disk.
const DISK_FREE_UP_TO: u8 = 90;

/// The weight that a load allows: the idle share of the processors, reduced further when memory or
/// disk is nearly full. It is at least 1, so that a pool of busy hosts still takes requests. What was
/// not measured costs nothing.
pub fn weight_of_load(load: HostLoad) -> u32 {
    let left = |used: Option<u8>, free_up_to: u8| {
        let used = used.unwrap_or(0).clamp(free_up_to, 100);
        f64::from(100 - used) / f64::from(100 - free_up_to)
    };
    let share =
        left(load.cpu, 0) * left(load.memory, MEMORY_FREE_UP_TO) * left(load.disk, DISK_FREE_UP_TO);
    ((share * f64::from(WEIGHT_MAX)).round() as u32).max(1)
}

/// Moves a weight half-way to `target`. Load follows the weight, so a weight that followed the load at
/// once would oscillate.
pub fn smoothed(previous: u32, target: u32) -> u32 {
    let step = previous.abs_diff(target).div_ceil(2);
    if previous < target { previous + step } else { previous - step }
}

/// The weight of a host in this state, whose load allows `of_load`.
pub fn weight(state: HostState, of_load: u32) -> u32 {
    if state == HostState::Up { of_load } else { 0 }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn of([cpu, memory, disk]: [u8; 3]) -> u32 {
        weight_of_load(HostLoad::new(Some(cpu), Some(memory), Some(disk)))
    }

    #[test]
    fn weights_of_typical_loads() {
        for (load, expected) in [
            ([0, 0, 0], 100),
            ([25, 80, 90], 75),
            ([0, 90, 0], 50),
            ([0, 0, 95], 50),
            ([20, 90, 95], 20),
            ([100, 0, 0], 1),
            ([0, 100, 100], 1),
        ] {
            assert_eq!(of(load), expected, "{load:?}");
        }
        assert_eq!(weight_of_load(HostLoad::default()), WEIGHT_MAX);
        let states = [HostState::Up, HostState::Draining, HostState::Down];
        assert_eq!(states.map(|state| weight(state, 40)), [40, 0, 0]);
    }

    proptest! {
        #[test]
        fn more_load_never_gives_more_weight(load: [u8; 3], more: [u8; 3]) {
            let higher = [0, 1, 2].map(|at| load[at].saturating_add(more[at] % 16));
            prop_assert!(1 <= of(higher) && of(higher) <= of(load) && of(load) <= WEIGHT_MAX);
        }

        #[test]
        fn a_weight_reaches_a_steady_target_in_seven_reports(from in 1..=100u32, to in 1..=100u32) {
            let mut weight = from;
            for _ in 0..7 {
                weight = smoothed(weight, to);
                prop_assert!((from.min(to)..=from.max(to)).contains(&weight));
            }
            prop_assert_eq!(weight, to);
        }
    }
}
