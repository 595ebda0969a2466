//! Implements `CancelAdmin` for a simulated cluster, with the steps that the admin service takes.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use aqueduct::types::{Name, Rejection, Seq};
use aqueduct::unstable::delivery::committed_cancellation;
use aqueduct::wire::admin::CancelledJob;

use super::cluster::Cluster;
use super::executor;
use crate::workloads::cancellations::CancelAdmin;

/// How long an answer may take, and how many commits a slow placement adds to that.
const ANSWER_MAX: Duration = Duration::from_secs(3);
const ANSWER_COMMITS: u32 = 5;
/// How often the settlement is checked for being committed.
const COMMIT_CHECK: Duration = Duration::from_millis(5);

impl CancelAdmin for Cluster {
    async fn cancel_job(&self, name: &Name, seq: Seq) -> Result<CancelledJob> {
        tokio::select! { biased;
            answer = cancel_at_leader(self, name, seq) => answer,
            () = executor::sleep(self.allow(ANSWER_MAX, ANSWER_COMMITS)) => bail!("no answer"),
        }
    }
}

async fn cancel_at_leader(cluster: &Cluster, name: &Name, seq: Seq) -> Result<CancelledJob> {
    let leader =
        cluster.leader().and_then(|slot| cluster.replica(slot).zip(cluster.delivery(slot)));
    let (replica, delivery) = leader.context("nobody leads")?;
    replica.linearize().await.map_err(Rejection::from)?;
    let proxy = replica.read(|machine| machine.channel_by_name(name)?.proxy(name));
    let proxy = proxy.context("the proxy is gone")?;
    let begun = delivery.begin_cancellations(proxy, vec![seq]).await;
    let (stages, tenure) = begun.context("the node no longer leads")?;
    let mut is_settling = true;
    while is_settling {
        executor::sleep(COMMIT_CHECK).await;
        let asked = delivery.with_dispatcher(move |dispatcher, _, _| {
            (dispatcher.tenure() == tenure).then(|| dispatcher.is_settling(proxy, seq))
        });
        is_settling = asked.await.flatten().context("the leader has changed")?;
    }
    replica.read(|machine| {
        let proxy = machine.proxy(proxy).context("the proxy is gone")?;
        Ok(committed_cancellation(machine, proxy, seq, stages[0])?)
    })
}
