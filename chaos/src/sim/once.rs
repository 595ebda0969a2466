//! Implements `OnceAdmin` for a simulated cluster, without the admin service.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use aqueduct::types::{Code, EventBytes, Name, Qos, Rejection};
use aqueduct::unstable::consensus::Replica;
use aqueduct::unstable::cron;
use aqueduct::unstable::machine::Command;
use aqueduct::wire::admin::ScheduleSpec;

use super::cluster::Cluster;
use super::env::SimEnv;
use super::executor;
use super::properties::{CHANGE_MAX, channel_id};
use crate::history::ScheduleCounts;
use crate::workloads::once::OnceAdmin;

/// How long a read may take.
const READ_MAX: Duration = Duration::from_secs(3);

impl OnceAdmin for Cluster {
    async fn create_channel(&self, name: &Name, qos: Qos) -> Result<()> {
        let create = Command::CreateChannel { name: name.clone(), qos };
        match self.propose_until_answered(create, CHANGE_MAX).await {
            // On slow disks the command can be proposed twice.
            Err(refusal) if refusal.code != Code::ChannelExists => Err(refusal.into()),
            _ => Ok(()),
        }
    }

    async fn set_schedule(&self, name: &Name, spec: &ScheduleSpec) -> Result<()> {
        let channel = channel_id(self, name.as_str())?;
        let set = cron::set_command(channel, name.clone(), spec, leader(self)?.wall(), None)?;
        self.propose_until_answered(set, CHANGE_MAX).await?;
        Ok(())
    }

    async fn pause_schedule(&self, name: &Name) -> Result<()> {
        let channel = channel_id(self, name.as_str())?;
        let pause = Command::PauseSchedule { channel, name: name.clone(), overdue: None };
        self.propose_until_answered(pause, CHANGE_MAX).await?;
        Ok(())
    }

    async fn schedule_counts(&self, name: &Name) -> Result<ScheduleCounts> {
        let leader = leader(self)?;
        in_time(leader.linearize()).await?.map_err(Rejection::from)?;
        let counts = leader.read(|machine| {
            let schedule = machine.schedule(machine.channel_by_name(name)?.id(), name)?;
            let next = schedule.next.map(|next| Duration::from_micros(next.0).as_secs());
            Some(ScheduleCounts { fired: schedule.fired, missed: schedule.missed, next })
        });
        counts.context("the schedule is gone")
    }

    async fn last_event(
        &self,
        via: u64,
        channel: &Name,
        subject: &str,
    ) -> Result<Option<(u64, EventBytes)>> {
        let replica = self.replica(via).context("the node is down")?;
        let last = in_time(replica.last_of_subject(channel, subject)).await??;
        Ok(last.map(|(seq, payload)| (seq, payload.event)))
    }
}

pub(super) fn leader(cluster: &Cluster) -> Result<Replica<SimEnv>> {
    cluster.leader().and_then(|leader| cluster.replica(leader)).context("nobody leads")
}

pub(super) async fn in_time<T>(read: impl Future<Output = T>) -> Result<T> {
    tokio::select! { biased;
        answer = read => Ok(answer),
        () = executor::sleep(READ_MAX) => bail!("no answer"),
    }
}
