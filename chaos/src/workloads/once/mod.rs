//! The workloads for transactions, schedules and subjects, on channels of their own.
//!
//! ```text
//! writers ─► once-0 ─► stage ─► once-1 ─► stage ─► once-2 ─► stage ─► once-3
//!              └─► readers of each subject's last event
//! a schedule of every second ─► once-seconds
//! ```
//!
//! No event has a dedup key, so the cluster hides no repeat.

pub(super) mod pipeline;
pub(super) mod schedule;
pub(super) mod subjects;

use std::time::Duration;

use anyhow::{Context, Result};
use aqueduct::client::{Client, Delivery, SubscribeOptions};
use aqueduct::types::{Event, EventBytes, Name, Qos, QosKey, Start};
use aqueduct::wire::admin::ScheduleSpec;

use super::Probe;
use crate::history::{ClusterView, Once, Recorder, ScheduleCounts, What};

/// The channels of the pipeline, in order.
const PIPELINE: [&str; 4] = ["once-0", "once-1", "once-2", "once-3"];
const INPUTS: &str = PIPELINE[0];
const OUTPUTS: &str = PIPELINE[3];
/// The name of the schedule, and of its channel.
const SECONDS: &str = "once-seconds";
/// Pause after a request that failed.
const AGAIN: Duration = Duration::from_millis(200);

/// The requests that real nodes take through the admin service, and simulated ones directly. Every
/// call completes in bounded time. A schedule has the name of its channel.
pub trait OnceAdmin: Probe {
    fn create_channel(&self, name: &Name, qos: Qos) -> impl Future<Output = Result<()>>;

    fn set_schedule(&self, name: &Name, spec: &ScheduleSpec) -> impl Future<Output = Result<()>>;

    fn pause_schedule(&self, name: &Name) -> impl Future<Output = Result<()>> + Send;

    /// A linearizable read of a schedule.
    fn schedule_counts(&self, name: &Name) -> impl Future<Output = Result<ScheduleCounts>> + Send;

    /// Asks the node `via` for a subject's last event and its sequence.
    fn last_event(
        &self,
        via: u64,
        channel: &Name,
        subject: &str,
    ) -> impl Future<Output = Result<Option<(u64, EventBytes)>>> + Send;
}

/// Whether the channel belongs to these workloads.
pub fn has_channel(name: &str) -> bool {
    name == SECONDS || PIPELINE.contains(&name)
}

/// The seconds since the Unix epoch of an RFC 3339 time in UTC.
pub fn unix_seconds(time: &str) -> Result<u64> {
    let parsed = humantime::parse_rfc3339(&time.replace("+00:00", "Z"))?;
    Ok(parsed.duration_since(std::time::UNIX_EPOCH)?.as_secs())
}

/// Creates the channels and the schedule.
pub(super) async fn prepare(admin: &impl OnceAdmin) -> Result<()> {
    for name in PIPELINE.into_iter().chain([SECONDS]) {
        let mut qos = Qos::default();
        if name == INPUTS {
            // Without a history, only `keep_last` retains an event that the first stage has settled.
            qos.apply(&[(QosKey::KEEP_LAST, Some(1)), (QosKey::HISTORY_EVENTS, Some(0))]);
        } else {
            qos.apply(&[(QosKey::HISTORY_EVENTS, Some(1_000_000))]);
        }
        admin.create_channel(&Name::new(name)?, qos).await.context("create a channel")?;
    }
    let spec = ScheduleSpec::new("@every 1s", &Event::default())?;
    admin.set_schedule(&Name::new(SECONDS)?, &spec).await.context("set the schedule")
}

/// Records what the pipeline and the schedule have published, up to a view of the drained cluster.
pub(super) async fn read_results(
    client: &Client,
    view: &ClusterView,
    recorder: &dyn Recorder,
) -> Result<()> {
    let record = |once| recorder.record("drain", What::Once(once));
    let count = |name: &str| {
        let channel = view.channels.iter().find(|channel| channel.name == name);
        channel.map_or(0, |channel| channel.last_seq)
    };
    record(Once::Inputs { count: count(INPUTS) });
    for output in read(client, OUTPUTS, count(OUTPUTS)).await? {
        record(Once::Output { input: str::from_utf8(&output.event.body())?.parse()? });
    }
    for event in read(client, SECONDS, count(SECONDS)).await? {
        record(schedule::fired(&event)?);
    }
    Ok(())
}

async fn read(client: &Client, channel: &str, count: u64) -> Result<Vec<Delivery>> {
    let options = SubscribeOptions { from: Start::All, ..SubscribeOptions::default() };
    let mut subscriber = client.subscribe(Name::new(channel)?, options).await?;
    let mut events = Vec::new();
    for _ in 0..count {
        events.push(subscriber.next().await?);
    }
    Ok(events)
}
