//! Jobs with keys, on a channel of their own: one proxy limits each key, one orders it, and one gives it
//! out in batches. The workers commit their leases, so the rules hold through every crash. Two more proxies
//! give each key a rate.

use std::time::Duration;

use anyhow::{Context, Result};
use aqueduct::client::{Client, LeaseTerms, PublishOptions, SubscribeOptions, Verdict};
use aqueduct::transport::Net;
use aqueduct::types::{Event, Name};
use aqueduct::unstable::env::Runtime;
use aqueduct::unstable::wire::LeaseRule;
use serde::{Deserialize, Serialize};

use super::actor::{Actor, LoadPhase};
use super::{ConsumerSpec, Mode};
use crate::history::What;

pub const CHANNEL: &str = "keys";
const LIMITED: &str = "keys-limited";
const ORDERED: &str = "keys-ordered";
const BATCHED: &str = "keys-batched";
const RATED: &str = "keys-rated";
const RATED_BATCHES: &str = "keys-rated-batches";
const LEASE_MS: u64 = 8_000;
/// For this long a lease runs even if the clock of the next leader is 5.3 s ahead.
const CERTAIN_MS: u64 = 2_500;
const PULL_WAIT: Duration = Duration::from_millis(500);
/// Pause after a request that failed.
const AGAIN: Duration = Duration::from_millis(200);

/// The properties of the proxies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeysSpec {
    pub fair: bool,
    /// The `max_in_flight_per_key` of the proxy that has no order.
    pub limit: u32,
    /// The `rate_limit_per_key` of two further proxies, if they exist.
    #[serde(default)]
    pub per_second: Option<u32>,
}

impl KeysSpec {
    pub(super) fn consumers(self) -> Vec<ConsumerSpec> {
        let consumer = |name, rate: Option<u32>| {
            let rule = match name {
                LIMITED => ("max_in_flight_per_key".into(), self.limit.to_string()),
                _ => ("order_by_key".into(), (name != RATED).to_string()),
            };
            let fair = ("fair_by_key".into(), self.fair.to_string());
            let rate = rate.map(|count| ("rate_limit_per_key".into(), format!("{count}/s")));
            ConsumerSpec {
                channel: CHANNEL.into(),
                mode: Mode::Pull,
                clients: 3,
                ack_wait_ms: LEASE_MS,
                qos: [rule, fair].into_iter().chain(rate).collect(),
                ..ConsumerSpec::new(name)
            }
        };
        let mut all = Vec::from([LIMITED, ORDERED, BATCHED].map(|name| consumer(name, None)));
        if self.per_second.is_some() {
            all.extend([RATED, RATED_BATCHES].map(|name| consumer(name, self.per_second)));
        }
        all
    }
}

/// Publishes until the load is quiet. The body of an event is its key.
pub(super) async fn supply<N: Net, E: Runtime>(mut actor: Actor<N, E>) {
    while let Some(client) = actor.client(LoadPhase::Quiet).await {
        let stop = actor.until(LoadPhase::Stop);
        let ended = tokio::select! { biased;
            () = stop => Ok(()),
            ended = publish(&mut actor, &client) => ended,
        };
        if let Err(error) = ended {
            actor.note("key_clients_failed", error.to_string());
        }
        client.close();
        actor.pause(AGAIN, LoadPhase::Quiet).await;
    }
}

async fn publish<N: Net, E: Runtime>(actor: &mut Actor<N, E>, client: &Client) -> Result<()> {
    let publisher = client.publisher(Name::new(CHANNEL)?, PublishOptions::default()).await?;
    while actor.pause(Duration::from_millis(150), LoadPhase::Quiet).await {
        let key = ["busy", "busy", "busy", "a", "b"][actor.rng.usize(..5)];
        let seq = publisher.publish(&Event::of_body(key).with_key(key)).await?.seq;
        actor.record(What::KeyJobPublished { key: key.into(), seq });
    }
    Ok(())
}

/// Works for a proxy until the load stops.
pub(super) async fn work<N: Net, E: Runtime>(
    mut actor: Actor<N, E>,
    proxy: String,
    spec: KeysSpec,
) {
    while let Some(client) = actor.client(LoadPhase::Stop).await {
        let stop = actor.until(LoadPhase::Stop);
        tokio::select! { biased;
            () = stop => {}
            Err(error) = take_jobs(&mut actor, &client, &proxy, spec) => {
                actor.note("key_clients_failed", error.to_string());
            }
        }
        client.close();
        actor.pause(AGAIN, LoadPhase::Stop).await;
    }
}

async fn take_jobs<N: Net, E: Runtime>(
    actor: &mut Actor<N, E>,
    client: &Client,
    proxy: &str,
    spec: KeysSpec,
) -> Result<()> {
    let options = SubscribeOptions::durable(Name::new(proxy)?);
    let mut puller = client.puller(Name::new(CHANNEL)?, options).await?;
    let takes_batches = [BATCHED, RATED_BATCHES].contains(&proxy);
    let per_second = spec.per_second.filter(|_| [RATED, RATED_BATCHES].contains(&proxy));
    let rule = if takes_batches { LeaseRule::Strict } else { LeaseRule::Native };
    puller.name_pulls(None, None, rule);
    let limit = match proxy {
        LIMITED => spec.limit,
        ORDERED => 1,
        _ => u32::MAX,
    };
    loop {
        let asked = actor.now();
        let batch = puller.fetch_with(3, PULL_WAIT, LeaseTerms::default().commit(true)).await?;
        let jobs = batch
            .iter()
            .map(|job| (String::from_utf8_lossy(&job.event.body()).into_owned(), job.seq));
        if let Some(count) = per_second {
            actor.record(What::RatedPull {
                consumer: proxy.into(),
                jobs: jobs.clone().collect(),
                took_us: actor.now().saturating_sub(asked).as_micros() as u64,
                interval_us: 1_000_000 / u64::from(count),
                is_ordered: takes_batches,
            });
        }
        if batch.is_empty() {
            continue;
        }
        actor.record(What::KeysTaken {
            consumer: proxy.into(),
            jobs: jobs.collect(),
            limit,
            is_ordered: ![LIMITED, RATED].contains(&proxy),
            leased_ms: CERTAIN_MS
                .saturating_sub(actor.now().saturating_sub(asked).as_millis() as u64),
        });
        for job in &batch {
            let token = puller.token(job).context("a job has no token")?;
            // Where keys have a rate, it must be what they wait for.
            let work_ms_max = if per_second.is_some() { 50 } else { 1_000 };
            let work = Duration::from_millis(actor.rng.u64(..work_ms_max));
            let is_done = !actor.pause(work, LoadPhase::Quiet).await || actor.rng.u8(..5) > 0;
            let delay_ms = 300 * actor.rng.u64(..2);
            let verdict = if is_done { Verdict::Ack } else { Verdict::Nack { delay_ms } };
            actor.record(What::KeyJobEnded { consumer: proxy.into(), seq: job.seq, is_done });
            // If this fails, the job comes again when its lease ends.
            client.settle_tokens(&[token], verdict).await;
        }
    }
}
