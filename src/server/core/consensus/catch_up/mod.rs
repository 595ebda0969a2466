//! Lets a follower that was away catch up while the load goes on.
//!
//! A follower gains only if it takes bytes faster than the log grows. Three things see to that:
//!
//! 1. Entries that come from the disk are read while the previous ones travel ([`read_ahead`]).
//! 2. The rate limit of a snapshot transfer rises with the load ([`super::snapshot::send`]).
//! 3. If the follower's own disk, processors or link are the limit, the leader slows the suppliers.
//!    [`progress`] measures, [`decision`] decides, and [`throttle`] spaces the entries.

mod decision;
pub mod progress;
pub mod read_ahead;
pub mod throttle;

use std::sync::Arc;
use std::time::Duration;

use self::decision::{Decider, Period, Slowdown};
use super::shared_state::SharedState;
use crate::support::env::Runtime;
use crate::support::log::info;

/// The interval between decisions.
const PERIOD: Duration = Duration::from_secs(1);

/// Measures and decides until it is dropped. Only a leader has followers to measure.
pub(super) async fn run(shared: Arc<SharedState>, env: impl Runtime) {
    let mut decider = Decider::default();
    let mut slowdown = None;
    loop {
        let began = env.monotonic();
        let applied = shared.read().applied();
        let applied_bytes = shared.applied_bytes();
        env.sleep(PERIOD).await;
        let ended = env.monotonic().max(began + PERIOD);

        let log = &shared.payloads.log;
        let last = log.state().last.map_or(0, |last| last.index);
        let is_near = |confirmed: u64| {
            confirmed >= last || (confirmed >= applied && log.cached(confirmed + 1).is_some())
        };
        let period = Period {
            growth: progress::per_second(shared.applied_bytes() - applied_bytes, ended - began),
            followers: shared.progress.end_period(began..ended, is_near),
        };
        shared.progress.set_growth(period.growth);
        let next = decider.decide(&period);
        shared.throttle.set(next.map(|slowdown| slowdown.bytes_per_s));
        log_change(std::mem::replace(&mut slowdown, next), next);
    }
}

fn log_change(before: Option<Slowdown>, after: Option<Slowdown>) {
    match (before, after) {
        (None, Some(Slowdown { follower, bytes_per_s })) => info!(
            node = follower.0,
            bytes_per_s, "slowing the suppliers, so that a node that was away catches up"
        ),
        (Some(Slowdown { follower, .. }), None) => {
            info!(node = follower.0, "the suppliers are no longer slowed");
        }
        _ => {}
    }
}
