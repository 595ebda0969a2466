//! Starts and stops a worker for each webhook on the leader, and tells it what has changed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::AbortHandle;

use super::Handle;
use super::context::Context;
use super::plan::{Plan, plans};
use super::status::Record;
use super::worker::Worker;
use crate::adapters::interface::LocalDialer;
use crate::core::delivery::Cluster;
use crate::types::{ProxyId, Tenure};

/// How often the definitions and their owners' rights are checked, in addition to
/// [`Handle::notify_changed`].
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A running worker. Dropping this stops it, and ends its requests.
struct Running {
    plan: watch::Sender<Plan>,
    task: AbortHandle,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Runs the webhooks whenever this node leads. Never completes. `dialer` must name the cluster, and let
/// them consume from every channel.
pub async fn supervise<C: Cluster>(cluster: C, dialer: LocalDialer, handle: Handle) {
    let mut tenure = None;
    loop {
        tenure = cluster.tenure_after(tenure).await;
        if tenure.is_none() {
            continue;
        }
        let context =
            Arc::new(Context::new(dialer.clone(), handle.clone(), Box::new(cluster.clone())));
        lead(&cluster, &context, tenure).await;
        handle.records.lock().clear();
        tokio::spawn(async move { context.close().await });
    }
}

/// Keeps the workers in line with the definitions until the tenure ends.
async fn lead(cluster: &impl Cluster, context: &Arc<Context>, tenure: Option<Tenure>) {
    let handle = &context.handle;
    let mut running: BTreeMap<ProxyId, Running> = BTreeMap::new();
    while cluster.tenure() == tenure {
        let policy = handle.policy();
        let plans = cluster.read(|machine| plans(machine, &policy));
        running.retain(|id, _| plans.contains_key(id));
        handle.records.lock().retain(|id, _| plans.contains_key(id));
        for (id, plan) in plans {
            match running.get(&id) {
                Some(worker) if *worker.plan.borrow() == plan => {}
                Some(worker) => drop(worker.plan.send_replace(plan)),
                None => drop(running.insert(id, start(context, id, plan))),
            }
        }
        tokio::select! { biased;
            _ = cluster.tenure_after(tenure) => return,
            () = handle.changed.notified() => {}
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
    }
}

fn start(context: &Arc<Context>, id: ProxyId, plan: Plan) -> Running {
    let record = Arc::new(Mutex::new(Record::new(plan.channel.clone(), plan.name.clone())));
    context.handle.records.lock().insert(id, record.clone());
    let (plan, plans) = watch::channel(plan);
    let task = tokio::spawn(Worker::new(context.clone(), plans, record).run()).abort_handle();
    Running { plan, task }
}
