//! Implements `HistoryAdmin` for a simulated cluster, with the calls that the admin service makes.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use aqueduct::types::{Name, Rejection};
use aqueduct::unstable::delivery::JobRun;

use super::cluster::Cluster;
use super::executor;
use crate::workloads::histories::{HistoryAdmin, JobHistory};

/// How long an answer may take, and how many commits a slow placement adds to that.
const ANSWER_MAX: Duration = Duration::from_secs(3);
const ANSWER_COMMITS: u32 = 2;

impl HistoryAdmin for Cluster {
    async fn job_history(&self, name: &Name, id: &str) -> Result<JobHistory> {
        tokio::select! { biased;
            answer = ask_leader(self, name, id) => answer,
            () = executor::sleep(self.allow(ANSWER_MAX, ANSWER_COMMITS)) => bail!("no answer"),
        }
    }
}

async fn ask_leader(cluster: &Cluster, name: &Name, id: &str) -> Result<JobHistory> {
    let leader =
        cluster.leader().and_then(|slot| cluster.replica(slot).zip(cluster.delivery(slot)));
    let (replica, delivery) = leader.context("nobody leads")?;
    replica.linearize().await.map_err(Rejection::from)?;
    let found = replica.read(|machine| {
        let channel = machine.channel_by_name(name)?;
        Some((machine.tenure(), (channel.id(), channel.next_seq()), channel.proxy(name)?))
    });
    let (tenure, channel, proxy) = found.context("the proxy is gone")?;
    let keys = replica.keys();
    let Some((seq, _)) = keys.with_id(channel, id, 1, |_, _| false).await?.pop() else {
        return Ok(JobHistory { tenure, seq: None, attempts: Vec::new() });
    };
    let job = JobRun { first: seq, seq, ended_attempts: 0, has_succeeded: false };
    let attempts = delivery.job_history((&replica, &keys), proxy, job).await?;
    let is_same = replica.read(|machine| machine.tenure() == tenure);
    let attempts = attempts.filter(|_| is_same).context("the leader has changed")?;
    Ok(JobHistory { tenure, seq: Some(seq), attempts })
}
