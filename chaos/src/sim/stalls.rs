//! Links that pass small messages and stall large ones, and the check that a leader behind them is replaced.

use std::time::Duration;

use super::cluster::{Cluster, until};
use super::env::now;
use super::executor;
use super::placement::Placement;
use super::plan::{Cut, FAULTS_FOR, Plan, Step, Timed, Who, pick};
use super::recorder::SimRecorder;
use crate::verdict::Violation;

/// Invariant: if the leader's links stall and nothing else is wrong, another node commits in time.
const REPLACED: &str = "stalled-leader-replaced";
const REPLACED_WITHIN: Duration = Duration::from_secs(10);

/// The stall that is judged. It allows a second for the first large write.
const JUDGED_AT_MS: u64 = 200;
const JUDGED_FOR_MS: u64 = 11_000;

/// Gives a fifth of the seeds a stall among their other faults. Every eleventh seed begins with one that
/// is judged, and has its other steps afterwards. Uses separate random numbers.
pub fn add_stalls(mut plan: Plan) -> Plan {
    let rng = &mut fastrand::Rng::with_seed(plan.seed ^ 0x57_a1_1e_d5);
    let steps_before = plan.steps.len();
    if rng.u8(..5) == 0 {
        let follower = Who::Follower(rng.u64(0..8));
        let cut = *pick(rng, &[Cut::From(Who::Leader), Cut::To(follower), Cut::From(Who::All)]);
        let for_ms = *pick(rng, &[500, 3_000, 8_000, 10_000]);
        let at_ms = rng.u64(0..FAULTS_FOR.as_millis() as u64 - for_ms);
        plan.steps.push(Timed { at_ms, step: Step::StallLarge { cut, for_ms } });
    }
    if plan.seed % 11 == 10 && can_hand_over_quickly(&plan) {
        plan.steps.iter_mut().for_each(|timed| timed.at_ms += JUDGED_AT_MS + JUDGED_FOR_MS);
        let step = Step::StallLarge { cut: Cut::From(Who::Leader), for_ms: JUDGED_FOR_MS };
        plan.steps.push(Timed { at_ms: JUDGED_AT_MS, step });
    }
    if plan.steps.len() > steps_before {
        // Small events alone might all pass.
        plan.load.suppliers[0].bytes.most = 2_000;
        plan.steps.sort_by_key(|timed| timed.at_ms);
    }
    plan
}

fn can_hand_over_quickly(plan: &Plan) -> bool {
    plan.cluster.nodes >= 3
        && plan.cluster.placement == Placement::default()
        && plan.weather.loss_per_mille == 0
}

/// The beginning and the length of a stall of the leader's links that ends before any other step begins.
fn judged_stall(plan: &Plan) -> Option<(Duration, Duration)> {
    let (first, others) = plan.steps.split_first()?;
    let Step::StallLarge { cut: Cut::From(Who::Leader), for_ms } = first.step else { return None };
    let is_alone = others.iter().all(|other| other.at_ms >= first.at_ms + for_ms);
    let times = (Duration::from_millis(first.at_ms), Duration::from_millis(for_ms));
    (is_alone && can_hand_over_quickly(plan)).then_some(times)
}

/// Spawns the check, if the plan has a stall to judge.
pub fn watch_stalled_leader(cluster: &Cluster, plan: &Plan, scribe: &SimRecorder) {
    let Some((begins, lasts)) = judged_stall(plan) else { return };
    let cluster = cluster.clone();
    let scribe = scribe.clone();
    executor::spawn(async move {
        executor::sleep(begins).await;
        if let Some(detail) = judge(&cluster, now() + lasts).await {
            let at = now().as_micros() as u64;
            scribe.report_violation(Violation { invariant: REPLACED.into(), at, detail });
        }
    });
}

/// Follows the leader through a stall that lasts until `ends_at`, and says what is wrong, if anything.
///
/// The stream that stalls first may carry a relayed client's deliveries, while all entries are small and
/// pass. So the time counts from when the leader has an entry that it never commits.
async fn judge(cluster: &Cluster, ends_at: Duration) -> Option<String> {
    let old = cluster.leader()?;
    let links = cluster.links(Cut::From(Who::Leader), &[old]);
    let status = |slot| cluster.replica(slot).map(|replica| replica.status());
    let committed = |slot| status(slot).map(|status| status.committed);
    let is_stalled = || {
        links.iter().all(|link| cluster.fabric().has_stalled(link))
            && status(old).is_some_and(|status| status.committed < status.last_log)
    };
    while until(ends_at.checked_sub(now() + REPLACED_WITHIN)?, is_stalled).await {
        let stalled_at = now();
        let before = status(old)?;
        let is_replaced = || {
            cluster
                .leader()
                .is_some_and(|new| new != old && committed(new) > Some(before.committed))
        };
        let has_caught_up = || {
            status(old).is_some_and(|status| {
                status.term == before.term && status.committed >= before.last_log
            })
        };
        if !until(REPLACED_WITHIN, || is_replaced() || has_caught_up()).await {
            return Some(format!(
                "no other node commits {REPLACED_WITHIN:?} after the links of n{old} stalled: {}",
                cluster.describe()
            ));
        }
        if is_replaced() {
            cluster.note("stalled_leaders_replaced", &format!("after {:?}", now() - stalled_at));
            break;
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::plan::draw;

    #[test]
    fn a_few_dozen_seeds_have_a_stall_that_is_judged_only_while_it_is_alone() {
        let is_judged =
            |plan: &Plan| judged_stall(plan).is_some_and(|(_, lasts)| lasts > REPLACED_WITHIN);
        let mut plan = (0..36).map(draw).find(is_judged).unwrap();
        plan.steps.push(Timed { at_ms: 5_000, step: Step::Transfer });
        assert!(!is_judged(&plan));
    }
}
