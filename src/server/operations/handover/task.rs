//! The task that polls the voters while this node leads, and carries the decision out.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::decision::{Cause, Decision, History, Overload};
use super::probe::Probe;
use super::round::{self, Poll};
use crate::core::consensus::{Replica, TimingsPoll};
use crate::core::system::{Announcer, Kind};
use crate::support::env::TokioRuntime;
use crate::support::log::{info, trace, warn};

/// How long a handover waits for its announcement, so that it precedes that of the next leader.
const ANNOUNCE_MAX: Duration = Duration::from_secs(1);
/// Pause after a handover that failed: each attempt holds publishes up.
const RETRY_PAUSE: Duration = Duration::from_secs(60);
/// The least time between two log lines of a leader that is overloaded and stays.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// The state of the task, for metrics. Clones share it.
#[derive(Clone, Default)]
pub struct Handle(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    overloaded: Option<Cause>,
    handovers: BTreeMap<Cause, u64>,
}

impl Handle {
    /// Why this node is overloaded, if it leads and is.
    pub fn overloaded(&self) -> Option<Cause> {
        self.0.lock().overloaded
    }

    /// How often this node has handed over for `cause`.
    pub fn handovers(&self, cause: Cause) -> u64 {
        self.0.lock().handovers.get(&cause).copied().unwrap_or(0)
    }
}

/// What the task needs of its node.
pub struct Options {
    pub replica: Replica<TokioRuntime>,
    pub announcer: Announcer,
    pub handle: Handle,
    /// The current value of the setting `stay_if_overloaded`.
    pub stays: Box<dyn Fn() -> bool + Send + Sync>,
}

/// Measures this node, and watches for overload whenever it leads. Runs until it is dropped or the
/// replica stops.
pub async fn run(options: Options) {
    let probe = Probe::start(options.replica.timings_recorder().clone());
    if let Err(error) = &probe {
        return warn!(%error, "cannot measure scheduling delay: no handover for overload");
    }
    let mut task = Task { options, retry_at: Instant::now(), warn_at: Instant::now() };
    let mut leadership = task.options.replica.leadership();
    while let Some(began) = leadership.wait_for(|now| now.tenure.is_some()).await {
        // By term, not by tenure: a starved leader loses and regains its majority.
        let deposed = leadership.wait_for(|now| {
            now.term != began.term || now.leader.as_ref().is_some_and(|other| other.id != now.me)
        });
        let (overload, cooldown) = tokio::select! { biased;
            deposed = deposed => {
                task.options.handle.0.lock().overloaded = None;
                if deposed.is_some() { continue } else { return }
            }
            due = task.wait_until_due() => due,
        };
        task.hand_over(overload, cooldown).await;
    }
}

struct Task {
    options: Options,
    retry_at: Instant,
    warn_at: Instant,
}

impl Task {
    /// Completes when this leader is to hand over, with the evidence and its cooldown.
    async fn wait_until_due(&mut self) -> (Overload, Duration) {
        let replica = self.options.replica.clone();
        let mut voters = TimingsPoll::new(replica.clone());
        let (mut history, mut before) = (History::default(), None);
        loop {
            let poll = Poll { leader: replica.timings(), voters: voters.ask().await };
            if let Some(round) = before.as_ref().and_then(|before| round::between(before, &poll)) {
                trace!(?round, "measured the voters");
                history.record(round);
                if let Some(due) = self.consider(history.decide()) {
                    return due;
                }
            }
            before = Some(poll);
            sleep(round::EVERY).await;
        }
    }

    /// Publishes a decision, and returns it if it is a handover that may begin now.
    fn consider(&mut self, decision: Decision) -> Option<(Overload, Duration)> {
        let Options { replica, handle, stays, .. } = &self.options;
        let (Decision::Stay(overload, _) | Decision::HandOver(overload, _)) = decision else {
            handle.0.lock().overloaded = None;
            return None;
        };
        handle.0.lock().overloaded = Some(overload.cause);
        let now = Instant::now();
        let why = match decision {
            _ if stays() => "stay_if_overloaded is set",
            Decision::Stay(_, why) => why,
            _ if now < self.retry_at => "the last handover failed",
            Decision::HandOver(_, cooldown) if replica.leadership().peek().tenure.is_some() => {
                return Some((overload, cooldown));
            }
            _ => return None,
        };
        if now >= self.warn_at {
            self.warn_at = now + WARN_EVERY;
            warn!("this leader is overloaded: {}; it stays, because {why}", describe(&overload));
        }
        None
    }

    async fn hand_over(&mut self, overload: Overload, cooldown: Duration) {
        let Options { replica, announcer, handle, .. } = &self.options;
        let (cause, reason) = (overload.cause.as_str(), describe(&overload));
        warn!(cause, to = %overload.voter, "this leader is overloaded: {reason}; handing over");
        let data = json!({
            "cause": cause,
            "reason": reason,
            "successor": overload.voter.0,
            "delay_ms": millis(overload.leader_delay),
            "successor_delay_ms": millis(overload.voter_delay),
        });
        announcer.announce(Kind::LeaderOverloaded, &replica.me().to_string(), data);
        // If this takes too long, the announcement goes to the next leader.
        let _ = timeout(ANNOUNCE_MAX, announcer.flushed()).await;
        replica.begin_cooldown(cooldown);
        match replica.transfer(Some(overload.voter)).await {
            Ok(leader) => {
                info!(%leader, "leadership handed over");
                *handle.0.lock().handovers.entry(overload.cause).or_default() += 1;
            }
            Err(error) => {
                warn!(%error, "leadership could not be handed over");
                self.retry_at = Instant::now() + RETRY_PAUSE;
            }
        }
        handle.0.lock().overloaded = None;
    }
}

fn describe(overload: &Overload) -> String {
    let (ours, theirs) = (millis(overload.leader_delay), millis(overload.voter_delay));
    let voter = overload.voter;
    match overload.cause {
        Cause::Sync => format!("its syncs take {ours} ms, those of node {voter} {theirs} ms"),
        Cause::Scheduling => {
            format!("it waits {ours} ms for a processor, node {voter} {theirs} ms")
        }
    }
}

/// Milliseconds with two decimals.
fn millis(delay: Duration) -> f64 {
    (delay.as_secs_f64() * 100_000.0).round() / 100.0
}
