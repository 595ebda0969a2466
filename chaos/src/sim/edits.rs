//! Executes the steps of a plan that edit filters.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::cluster::Cluster;
use super::env::now;
use super::executor;
use super::plan::{Plan, Step};
use crate::history::{Definition, Outcome, What};
use crate::workloads::{ConsumerSpec, Control};

/// The actor's name in histories.
const BY: &str = "editor";
/// The number of the first request, above those of the operator.
const FIRST_ASK: u64 = 1 << 32;
/// An edit is repeated until it is confirmed, because an unknown outcome allows both filters.
const AGAIN: Duration = Duration::from_millis(100);
/// An edit is given up after this long.
const EDIT_MAX: Duration = Duration::from_secs(4);
/// A confirmed edit is counted as followed by a failover if its leader is gone this much later.
const SOON: Duration = Duration::from_millis(300);

/// One edit, and the consumers whose selection it changes.
struct Edit {
    cluster: Cluster,
    asks: Arc<AtomicU64>,
    consumers: Vec<ConsumerSpec>,
    to: Definition,
}

/// Spawns a task for each edit of the plan.
pub fn schedule_edits(cluster: &Cluster, plan: &Plan) {
    let asks = Arc::new(AtomicU64::new(FIRST_ASK));
    for timed in &plan.steps {
        let Step::Edit { consumer, to } = &timed.step else { continue };
        let consumers = affected(&plan.load.consumers, consumer, to);
        let edit = Edit { cluster: cluster.clone(), asks: asks.clone(), consumers, to: to.clone() };
        executor::spawn(edit.run(Duration::from_millis(timed.at_ms)));
    }
}

/// All consumers of a channel belong to its default admin.
fn affected(all: &[ConsumerSpec], name: &str, to: &Definition) -> Vec<ConsumerSpec> {
    let Some(named) = all.iter().find(|spec| spec.name == name) else { return Vec::new() };
    match to {
        Definition::AdminFilter(_) => {
            all.iter().filter(|spec| spec.channel == named.channel).cloned().collect()
        }
        _ => vec![named.clone()],
    }
}

impl Edit {
    async fn run(self, after: Duration) {
        executor::sleep(after).await;
        let deadline = now() + EDIT_MAX;
        while !self.attempt().await {
            if now() >= deadline {
                return self.cluster.note("filter_edits_given_up", "");
            }
            executor::sleep(AGAIN).await;
        }
        self.cluster.note("filter_edits", "");
        let leader = self.cluster.leader();
        executor::sleep(SOON).await;
        if self.cluster.leader() != leader {
            self.cluster.note("filter_edits_before_failover", "");
        }
    }

    /// Requests the edit, and records it for each consumer. Returns whether it was confirmed.
    async fn attempt(&self) -> bool {
        let Some(first) = self.consumers.first() else { return false };
        let asks = self.asks.fetch_add(self.consumers.len() as u64, Ordering::Relaxed)..;
        for (ask, spec) in asks.clone().zip(&self.consumers) {
            let (consumer, to) = (spec.name.clone(), self.to.clone());
            self.cluster.record(BY, What::Redefine { ask, consumer, to });
        }
        let outcome = self.cluster.redefine(&first.channel, &first.name, &self.to).await;
        for ask in asks.take(self.consumers.len()) {
            self.cluster.record(BY, What::Redefined { ask, outcome: outcome.clone() });
        }
        if matches!(outcome, Outcome::Unknown(_)) {
            self.cluster.note("filter_edits_unknown", "");
        }
        matches!(outcome, Outcome::Ok(_))
    }
}
