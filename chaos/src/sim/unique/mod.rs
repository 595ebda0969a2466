//! Unique jobs, on a channel of their own: subjects together with types, a filter, retries, dead
//! letters, cancellations, transactions, a schedule without overlaps and, between clusters, a bridge.
//!
//! The channel retains every event, so the run is judged by its final state and not by the history.

mod actors;
mod judge;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use aqueduct::types::{
    ChannelId, Event, Header, Name, Qos, QosKey, Start, Subscription, TypePattern,
};
use aqueduct::unstable::machine::Command;
use aqueduct::wire::admin::ScheduleSpec;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::cluster::Cluster;
use super::env::now;
use super::executor;
use super::net::SimNet;
use super::properties::{CHANGE_MAX, channel_id};
use super::recorder::SimRecorder;
use crate::verdict::Violation;
use crate::workloads::once::OnceAdmin;

/// The name of the channel and of its schedule.
pub const CHANNEL: &str = "unique";
/// The proxies.
const ALL: &str = "all";
const TYPED: &str = "typed";
const FILTERED: &str = "filtered";
/// The types of jobs.
const MAIL: &str = "mail";
const KINDS: [&str; 3] = [MAIL, "index", "thumbnail"];

/// The values of `on_same_subject`, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SubjectMode {
    KeepAll,
    KeepFirst,
    Replace,
    KeepLatest,
}

impl SubjectMode {
    /// Gives the modes in turn to the seeds that leave this remainder.
    pub fn of_seed(seed: u64, divisor: u64, remainder: u64) -> Option<SubjectMode> {
        use SubjectMode::*;
        let turns = [KeepLatest, KeepFirst, Replace, KeepLatest, KeepAll];
        (seed % divisor == remainder).then_some(turns[(seed / divisor % 5) as usize])
    }
}

/// Whether it is the channel of the jobs, or that of their dead letters.
pub fn has_channel(name: &str) -> bool {
    name.trim_end_matches(".dead") == CHANNEL
}

/// Whether a proxy selects jobs of this type. That of a bridge selects all.
fn selects(proxy: &str, kind: &str) -> bool {
    match proxy {
        TYPED => kind == MAIL,
        FILTERED => kind != MAIL,
        _ => true,
    }
}

fn job(kind: &str, subject: &str) -> Event {
    let header = Header { kind: kind.into(), name: subject.into(), ..Header::default() };
    Event { header, ..Event::default() }
}

/// The unique jobs of one cluster.
pub struct UniqueJobs {
    cluster: Cluster,
    scribe: SimRecorder,
    /// The network of a new client.
    net: fn(&Cluster) -> SimNet,
    mode: SubjectMode,
    name: Name,
    channel: ChannelId,
    /// While it is false, workers only acknowledge.
    is_supplied: AtomicBool,
    /// The cancellations that were asked for: each subject, and whether with `pending`.
    cancelled: Mutex<BTreeSet<(String, bool)>>,
}

impl UniqueJobs {
    /// Creates the channel and its proxies, and starts their workers.
    pub async fn begin(
        cluster: &Cluster,
        scribe: &SimRecorder,
        mode: SubjectMode,
        net: fn(&Cluster) -> SimNet,
    ) -> Result<Arc<UniqueJobs>> {
        let name = Name::new(CHANNEL)?;
        let lease = cluster.allow(Duration::from_millis(1_500), 6);
        let qos = Qos::from_iter([
            (QosKey::ON_SAME_SUBJECT, Some(mode as i64)),
            (QosKey::KEEP_LAST, Some(1)),
            (QosKey::HISTORY_EVENTS, Some(1_000_000)),
        ]);
        cluster.create_channel(&name, qos).await?;
        let channel = channel_id(cluster, CHANNEL)?;
        let jobs = Arc::new(UniqueJobs {
            cluster: cluster.clone(),
            scribe: scribe.clone(),
            net,
            mode,
            name,
            channel,
            is_supplied: AtomicBool::new(false),
            cancelled: Mutex::default(),
        });
        let pattern: TypePattern = MAIL.parse().ok().context("a type is no pattern")?;
        let filter = format!("type <> '{MAIL}'");
        for (proxy, types) in [
            (ALL, Subscription::default()),
            (TYPED, Subscription::from_iter([pattern])),
            (FILTERED, Subscription::default().with_filter(Some(filter.as_str()))),
        ] {
            let name = Name::new(proxy)?;
            let qos = Qos::from_iter([(QosKey::ACK_WAIT, Some(lease.as_millis() as i64))]);
            let create = Command::CreateProxy {
                channel,
                name: name.clone(),
                start: Start::All,
                admin: None,
                qos,
                types,
            };
            cluster.propose_until_answered(create, CHANGE_MAX).await?;
            executor::spawn(jobs.clone().work(name));
        }
        Ok(jobs)
    }

    /// Starts the schedule and the supplier.
    pub async fn supply(self: &Arc<Self>) -> Result<()> {
        let mut spec = ScheduleSpec::new("@every 1s", &job(MAIL, "scheduled"))?;
        spec.no_overlap = true;
        self.cluster.set_schedule(&self.name, &spec).await?;
        self.is_supplied.store(true, Ordering::Relaxed);
        executor::spawn(self.clone().publish());
        executor::spawn(self.clone().watch_schedule());
        Ok(())
    }

    /// Lets the schedule and the supplier end.
    pub fn quiet(&self) {
        self.is_supplied.store(false, Ordering::Relaxed);
    }

    fn is_supplied(&self) -> bool {
        self.is_supplied.load(Ordering::Relaxed)
    }

    fn violate(&self, invariant: &str, detail: String) {
        let at = now().as_micros() as u64;
        self.scribe.report_violation(Violation { invariant: invariant.into(), at, detail });
    }
}
