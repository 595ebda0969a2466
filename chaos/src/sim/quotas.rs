//! Quotas: one on the bytes and the rate of the load's channel, which `quota-kept` judges from the history,
//! and one on the definitions of a team, which is judged here by the team's own count.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use aqueduct::types::{
    ChannelId, Code, Event, Name, Qos, QuotaResource, QuotaSpec, Start, Subscription, Timestamp,
};
use aqueduct::unstable::cron;
use aqueduct::unstable::machine::{Command, Machine};
use aqueduct::wire::admin::ScheduleSpec;
use serde::{Deserialize, Serialize};

use super::cluster::Cluster;
use super::env::{date, now};
use super::executor;
use super::once::in_time;
use super::plan::{Plan, pick};
use super::properties::{CHANGE_MAX, CHANNEL, channel_id};
use super::recorder::SimRecorder;
use crate::history::What;
use crate::verdict::Violation;
use crate::workloads::once::OnceAdmin;
use crate::workloads::{ConsumerSpec, Mode, SupplierSpec};

const INVARIANT: &str = "quota-kept";
/// The name of the team's quota, and of the channel that has its proxies and schedules.
pub(super) const TEAM: &str = "team";
/// The team's pause between two requests.
const PAUSE: Duration = Duration::from_millis(150);

/// The limits of a plan.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Quotas {
    pub max_bytes: Option<u64>,
    pub max_events_per_s: Option<u64>,
    /// The team may add so many channels, and as many proxies and schedules.
    pub max_definitions: Option<u64>,
}

/// Gives a quarter of the seeds limits that their load exceeds. Uses separate random numbers.
pub fn add_quotas(mut plan: Plan) -> Plan {
    let rng = &mut fastrand::Rng::with_seed(plan.seed ^ 0x90_07_a5_e7);
    if rng.u8(..4) > 0 {
        return plan;
    }
    let suppliers = &plan.load.suppliers;
    let rate: u64 = suppliers.iter().map(|supplier| supplier.rate).sum();
    let bytes_per_s =
        |supplier: &SupplierSpec| supplier.rate * (supplier.bytes.least + supplier.bytes.most) / 2;
    let bytes: u64 = suppliers.iter().map(bytes_per_s).sum();
    let (has_bytes, has_rate) = *pick(rng, &[(true, false), (false, true), (true, true)]);
    plan.properties.quotas = Quotas {
        max_bytes: has_bytes.then(|| (bytes / rng.u64(1..5)).max(2_000)),
        max_events_per_s: has_rate.then(|| (rate * rng.u64(4..9) / 10).max(1)),
        max_definitions: rng.bool().then(|| rng.u64(1..4)),
    };
    if has_bytes {
        let slow = ConsumerSpec::of_jobs("backlog", Mode::Push, 1_500);
        plan.load.consumers.push(ConsumerSpec { clients: 1, ..slow });
    }
    plan
}

/// The quotas of a run.
pub struct Limits {
    cluster: Cluster,
    quotas: Quotas,
    is_lifted: Arc<AtomicBool>,
}

impl Quotas {
    /// Sets the limits, before the load begins, and starts the team.
    pub(super) async fn set(self, cluster: &Cluster, scribe: &SimRecorder) -> Result<Limits> {
        let Quotas { max_bytes, max_events_per_s, max_definitions } = self;
        if self.limits_the_load() {
            let mut spec = QuotaSpec::new(CHANNEL.parse()?);
            spec.max_bytes = max_bytes;
            spec.max_events_per_s = max_events_per_s;
            set(cluster, CHANNEL, spec).await?;
            let channel = CHANNEL.into();
            cluster.record("setup", What::Quota { channel, max_bytes, max_events_per_s });
        }
        let is_lifted = Arc::new(AtomicBool::new(false));
        if let Some(max) = max_definitions {
            let team = Team::begin(cluster, max).await?;
            executor::spawn(team.work(scribe.clone(), is_lifted.clone()));
        }
        Ok(Limits { cluster: cluster.clone(), quotas: self, is_lifted })
    }

    fn limits_the_load(self) -> bool {
        self.max_bytes.is_some() || self.max_events_per_s.is_some()
    }
}

impl Limits {
    /// Stops the team, and lets the suppliers finish: dead letters can fill a quota for good.
    pub async fn lift(&self) -> Result<()> {
        self.is_lifted.store(true, Ordering::Relaxed);
        if !self.quotas.limits_the_load() {
            return Ok(());
        }
        // A change of the quota computes its sums anew, which would hide an error in them.
        self.cluster.audit_states();
        self.cluster.record("nemesis", What::QuotaLifted);
        set(&self.cluster, CHANNEL, QuotaSpec::new(CHANNEL.parse()?)).await
    }
}

async fn set(cluster: &Cluster, name: &str, spec: QuotaSpec) -> Result<()> {
    let command = Command::SetQuota { name: Name::new(name)?, spec };
    cluster.propose_until_answered(command, CHANGE_MAX).await?;
    Ok(())
}

/// Adds and removes definitions, one at a time and each until it knows the outcome.
struct Team {
    cluster: Cluster,
    channel: ChannelId,
    max: u64,
}

impl Team {
    async fn begin(cluster: &Cluster, max: u64) -> Result<Team> {
        let mut spec = QuotaSpec::new(format!("{TEAM}*").parse()?);
        spec.max_channels = Some(max + 1);
        spec.max_proxies = Some(max);
        spec.max_schedules = Some(max);
        set(cluster, TEAM, spec).await?;
        cluster.create_channel(&Name::new(TEAM)?, Qos::default()).await?;
        Ok(Team { cluster: cluster.clone(), channel: channel_id(cluster, TEAM)?, max })
    }

    async fn work(self, scribe: SimRecorder, is_lifted: Arc<AtomicBool>) {
        if let Err(error) = self.take_turns(&is_lifted).await {
            let at = now().as_micros() as u64;
            let detail = format!("{error:#}");
            scribe.report_violation(Violation { invariant: INVARIANT.into(), at, detail });
        }
    }

    async fn take_turns(&self, is_lifted: &AtomicBool) -> Result<()> {
        use QuotaResource::{Channels, Proxies, Schedules};
        let mut owned = [Channels, Proxies, Schedules].map(|kind| (kind, VecDeque::new()));
        for turn in (0..).take_while(|_| !is_lifted.load(Ordering::Relaxed)) {
            let (kind, names) = &mut owned[turn % 3];
            let name = Name::new(format!("{TEAM}-{turn}"))?;
            let is_added = self.ask(|_| self.addition(*kind, &name).map(Some)).await?;
            check_count(*kind, names.len() as u64, self.max, is_added)?;
            if is_added {
                names.push_back(name);
            } else if let Some(oldest) = names.pop_front() {
                self.cluster.note("quota_counts_refused", kind.as_str());
                self.ask(|machine| Ok(self.removal(machine, *kind, &oldest))).await?;
            }
            executor::sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Proposes a command until it has taken effect or is needless. Returns false if a quota refuses it.
    async fn ask(&self, command: impl Fn(&Machine) -> Result<Option<Command>>) -> Result<bool> {
        loop {
            let leader = self.cluster.leader().and_then(|leader| self.cluster.replica(leader));
            // A deposed leader may not know of the team's last addition.
            if let Some(leader) = leader
                && matches!(in_time(leader.linearize()).await, Ok(Ok(_)))
            {
                let Some(command) = leader.read(&command)? else { return Ok(true) };
                match self.cluster.propose_until_answered(command, PAUSE).await {
                    Err(refusal) if refusal.quota().is_some() => return Ok(false),
                    Err(refusal) if refusal.code != Code::ChannelExists => {}
                    _ => return Ok(true),
                }
            }
            executor::sleep(PAUSE).await;
        }
    }

    fn addition(&self, kind: QuotaResource, name: &Name) -> Result<Command> {
        let name = name.clone();
        Ok(match kind {
            QuotaResource::Channels => Command::CreateChannel { name, qos: Qos::default() },
            QuotaResource::Proxies => Command::CreateProxy {
                channel: self.channel,
                name,
                start: Start::New,
                admin: None,
                qos: Qos::default(),
                types: Subscription::default(),
            },
            _ => {
                let never_in_a_run = ScheduleSpec::new("0 0 1 7 *", &Event::default())?;
                let today = Timestamp(date().as_micros() as u64);
                cron::set_command(self.channel, name, &never_in_a_run, today, None)
                    .context("define a schedule")?
            }
        })
    }

    /// `None` if the definition is gone.
    fn removal(&self, machine: &Machine, kind: QuotaResource, name: &Name) -> Option<Command> {
        Some(match kind {
            QuotaResource::Channels => {
                Command::DeleteChannel { channel: machine.channel_by_name(name)?.id() }
            }
            QuotaResource::Proxies => {
                Command::DeleteProxy { proxy: machine.channel(self.channel)?.proxy(name)? }
            }
            _ => {
                machine.schedule(self.channel, name)?;
                Command::RemoveSchedule { channel: self.channel, name: name.clone() }
            }
        })
    }
}

/// An addition succeeds exactly if the team owns fewer than its limit.
fn check_count(kind: QuotaResource, owned: u64, max: u64, is_added: bool) -> Result<()> {
    let answer = if is_added { "got another" } else { "was refused another" };
    anyhow::ensure!(
        is_added == (owned < max),
        "the team had {owned} of {max} {kind}, and {answer}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_is_refused_at_its_limit_and_not_before() {
        let is_right =
            |owned, is_added| check_count(QuotaResource::Proxies, owned, 2, is_added).is_ok();
        assert!(is_right(1, true) && is_right(2, false));
        assert!(!is_right(2, true) && !is_right(1, false));
    }
}
