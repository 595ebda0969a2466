//! Slow disks and long links that last for a whole run, from the founding of its cluster on.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::plan::{Plan, pick};

/// One seed in this many has slow disks, long links or both.
const ONE_IN: u8 = 5;
/// The suppliers' rates are divided by one more for each this much of a commit.
const RATE_STEP: Duration = Duration::from_millis(50);

/// The delays that all nodes of a cluster have. Its clients are near every node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Placement {
    /// Added to the round trip between nodes.
    pub round_trip_ms: u64,
    /// Added to each round of a log's writer.
    pub sync_ms: u64,
}

impl Placement {
    /// What the delays add to `count` commits in a row. A time limit grows by that.
    pub fn commits(self, count: u32) -> Duration {
        count * Duration::from_millis(self.round_trip_ms + self.sync_ms)
    }
}

/// Gives some seeds a placement, and a load that it can carry. Uses separate random numbers, so the
/// rest of the plan is unaffected.
pub fn place(mut plan: Plan) -> Plan {
    let rng = &mut fastrand::Rng::with_seed(plan.seed ^ 0x51_0d_15_c5);
    if rng.u8(..ONE_IN) > 0 {
        return plan;
    }
    let round_trip_ms = *pick(rng, &[10, 70, 150, 300]);
    let sync_ms = *pick(rng, &[50, 150, 400, 1_000]);
    let placement = *pick(
        rng,
        &[
            Placement { round_trip_ms, sync_ms: 0 },
            Placement { round_trip_ms: 0, sync_ms },
            Placement { round_trip_ms, sync_ms },
        ],
    );
    let divisor = 1 + placement.commits(1).div_duration_f64(RATE_STEP) as u64;
    for supplier in &mut plan.load.suppliers {
        supplier.rate = supplier.rate.div_ceil(divisor);
    }
    // A consumer takes its next events when the last are settled. Through a follower that takes a commit
    // and another round trip, so its credit must hold what is published meanwhile.
    let settling = placement.commits(1) + Duration::from_millis(placement.round_trip_ms);
    let rate: u64 = plan.load.suppliers.iter().map(|supplier| supplier.rate).sum();
    let published = (rate as f64 * settling.as_secs_f64()) as u32;
    for consumer in &mut plan.load.consumers {
        let is_exclusive = consumer.qos.contains_key("exclusive_consumer");
        let receivers = if is_exclusive { 1 } else { consumer.clients.max(1) };
        consumer.credit = consumer.credit.max(published / receivers);
    }
    plan.cluster.placement = placement;
    plan
}

#[cfg(test)]
mod tests {
    use crate::sim::plan::draw;

    #[test]
    fn the_holder_of_an_exclusive_proxy_has_credit_for_the_whole_load() {
        let mut checked = 0;
        for plan in (0..2_000).map(draw) {
            let placement = plan.cluster.placement;
            let settling_ms = 2 * placement.round_trip_ms + placement.sync_ms;
            let rate: u64 = plan.load.suppliers.iter().map(|supplier| supplier.rate).sum();
            for consumer in &plan.load.consumers {
                if settling_ms > 0 && consumer.qos.contains_key("exclusive_consumer") {
                    let credit = u64::from(consumer.credit);
                    assert!((credit + 1) * 1_000 >= rate * settling_ms, "seed {}", plan.seed);
                    checked += 1;
                }
            }
        }
        assert!(checked > 0);
    }
}
