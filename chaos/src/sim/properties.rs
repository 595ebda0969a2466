//! The properties that only an administrator sets: a short history, a start delay, and another channel
//! for dead letters.

use std::time::Duration;

use anyhow::Context;
use aqueduct::types::{ChannelId, Code, Name, Outcome, Qos, QosKey, Start, Subscription};
use aqueduct::unstable::machine::{Channel, Command, Machine, Target};
use serde::{Deserialize, Serialize};

use super::cluster::Cluster;
use super::plan::{Plan, pick};
use super::quotas::Quotas;
use super::unique::SubjectMode;
use crate::workloads::keys::{self, KeysSpec};

/// The channel of the load, and the `dead_letter_channel` of its consumers.
pub(super) const CHANNEL: &str = "default";
const FAILED: &str = "failed";
/// How long one change may take. There are no faults yet.
pub(super) const CHANGE_MAX: Duration = Duration::from_secs(30);

/// What a plan sets before its faults begin.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Properties {
    /// If it is short, the chunks behind it are thinned while a consumer lags.
    pub history_events: Option<u32>,
    pub start_delay_ms: u32,
    /// The consumers that have a `dead_letter_channel`.
    pub diverting: Vec<String>,
    /// The `on_same_subject` of a further channel, with unique jobs.
    pub unique: Option<SubjectMode>,
    pub quotas: Quotas,
}

/// Gives each property to a quarter of the seeds, and jobs with keys and unique jobs to a fifth each.
/// Uses separate random numbers, so the rest of the plan is unaffected.
pub fn add_properties(mut plan: Plan) -> Plan {
    let rng = &mut fastrand::Rng::with_seed(plan.seed ^ 0x9e_0b_e7_15);
    if rng.u8(..4) == 0 {
        plan.properties.history_events = Some(*pick(rng, &[0, 16, 200]));
    }
    if rng.u8(..4) == 0 {
        plan.properties.start_delay_ms = *pick(rng, &[5, 80, 400]);
    }
    if rng.u8(..4) == 0 {
        let names = plan.load.consumers.iter().map(|consumer| consumer.name.clone());
        plan.properties.diverting = names.filter(|_| rng.u8(..4) > 0).collect();
    }
    plan.properties.unique = SubjectMode::of_seed(plan.seed, 5, 4);
    if plan.seed % 5 == 1 {
        plan.load.keys = Some(KeysSpec {
            fair: rng.u8(..4) > 0,
            limit: rng.u32(2..4),
            per_second: Some(*pick(rng, &[5, 8])),
        });
    }
    plan
}

impl Properties {
    /// Sets the properties of the channel, which must have no events yet.
    pub(super) async fn set_on_channel(&self, cluster: &Cluster) -> anyhow::Result<()> {
        let history =
            self.history_events.map(|events| (QosKey::HISTORY_EVENTS, Some(events.into())));
        let delay = (QosKey::START_DELAY, Some(self.start_delay_ms.into()));
        let settings =
            Vec::from_iter(history.into_iter().chain((self.start_delay_ms > 0).then_some(delay)));
        if !settings.is_empty() {
            let target = Target::Channel(channel_id(cluster, CHANNEL)?);
            cluster
                .propose_until_answered(Command::ChangeQos { target, settings }, CHANGE_MAX)
                .await?;
        }
        if self.start_delay_ms > 0 {
            cluster.note("start_delays", &format!("{} ms", self.start_delay_ms));
        }
        if !self.diverting.is_empty() {
            let create = Command::CreateChannel { name: Name::new(FAILED)?, qos: Qos::default() };
            cluster.propose_until_answered(create, CHANGE_MAX).await?;
            // A channel without a durable proxy gets no dead letters.
            let keeper = Command::CreateProxy {
                channel: channel_id(cluster, FAILED)?,
                name: Name::new("keeper")?,
                start: Start::All,
                admin: None,
                qos: Qos::default(),
                types: Subscription::default(),
            };
            cluster.propose_until_answered(keeper, CHANGE_MAX).await?;
        }
        Ok(())
    }

    /// Sets the properties of the consumers, which must exist.
    pub(super) async fn set_on_consumers(&self, cluster: &Cluster) -> anyhow::Result<()> {
        for consumer in &self.diverting {
            let consumer = Name::new(consumer)?;
            let proxy = read(cluster, |machine| channel(machine, CHANNEL)?.proxy(&consumer))?;
            let channel = Name::new(FAILED)?;
            let divert = Command::SetDeadLetterChannel { proxy, channel, settings: Vec::new() };
            cluster.propose_until_answered(divert, CHANGE_MAX).await?;
        }
        Ok(())
    }
}

/// Creates the channel for jobs with keys.
pub(super) async fn create_keys_channel(cluster: &Cluster) -> anyhow::Result<()> {
    let create = Command::CreateChannel { name: Name::new(keys::CHANNEL)?, qos: Qos::default() };
    match cluster.propose_until_answered(create, CHANGE_MAX).await {
        Err(refusal) if refusal.code != Code::ChannelExists => Err(refusal.into()),
        _ => Ok(()),
    }
}

/// The number of letters in the `dead_letter_channel`.
///
/// # Errors
/// The ledgers have counted another number of dead letters than the two channels have accepted.
pub(super) fn diverted_letters(machine: &Machine) -> Result<u64, String> {
    let Some((source, failed)) = channel(machine, CHANNEL).zip(channel(machine, FAILED)) else {
        return Ok(0);
    };
    let ledgers =
        machine.proxies(source.id()).map(|proxy| proxy.counts().get(Outcome::DeadLettered));
    let counted: u64 = ledgers.sum();
    let usual = channel(machine, &format!("{CHANNEL}.dead")).map_or(0, |dead| dead.accepted());
    let diverted = failed.accepted();
    if counted != usual + diverted {
        return Err(format!("of {counted} dead letters, the channels have {usual} and {diverted}"));
    }
    Ok(diverted)
}

fn channel<'a>(machine: &'a Machine, name: &str) -> Option<&'a Channel> {
    machine.channels().find(|channel| channel.name().as_str() == name)
}

pub(super) fn channel_id(cluster: &Cluster, name: &str) -> anyhow::Result<ChannelId> {
    read(cluster, |machine| Some(channel(machine, name)?.id()))
}

fn read<T>(cluster: &Cluster, find: impl FnOnce(&Machine) -> Option<T>) -> anyhow::Result<T> {
    let leader = cluster.leader().and_then(|leader| cluster.replica(leader));
    leader.and_then(|leader| leader.read(find)).context("no leader has the channel or the consumer")
}
