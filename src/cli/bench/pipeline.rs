//! `bench pipeline`: publishes in a closed loop while a durable consumer receives and acknowledges.
//! An event counts once its ack is confirmed, or it is settled as filtered. Latency is the time from
//! publish to delivery.

use std::sync::Arc;
use std::time::Instant;

use futures::FutureExt;
use indicatif::ProgressBar;
use tokio::task::JoinHandle;

use super::consume::until_confirmed;
use super::figures::Figures;
use super::goal::Goal;
use super::harness::{BenchCluster, progress};
use super::http::{self, Consumer, Endpoint};
use super::loops::{self, Outcome};
use super::pace::{Pace, Sender};
use super::publish::{create_proxies, create_proxy, subscriptions};
use super::selection::{Selection, until_settled};
use crate::args::{BenchPipeline, BenchSupply, Common};
use crate::client::{SubscribeOptions, Subscriber};
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::{Name, Right, Start, Subscription, limits};
use crate::wire::admin::ProxyReport;

/// The default of `--backlog`, as a multiple of the events in flight. An event passes through two
/// commits and a delivery, so this leaves room for a consumer that keeps up.
const BACKLOG_FACTOR: u64 = 8;
const PULL_EVENTS_MAX: u32 = 500;

/// Measures the pipeline.
pub async fn run(common: &Common, flags: &BenchPipeline) -> Result<Figures, Failure> {
    let BenchPipeline { supply, backlog } = flags;
    supply.check()?;
    let rights = [Right::Publish, Right::Consume];
    let bench = BenchCluster::with_access(common, &supply.target, supply.access, &rights).await?;
    measure(&bench, supply, *backlog).await
}

/// Measures the pipeline on an existing channel.
pub async fn measure(
    bench: &BenchCluster,
    flags: &BenchSupply,
    backlog: Option<u64>,
) -> Result<Figures, Failure> {
    let (channel, admin) = (&flags.target.channel, connect::admin(&bench.common)?);
    let (events, types) = (flags.events()?, flags.content.subscription(Subscription::default(), 0));
    let cycle = (&*events, flags.length.count.unwrap_or(u64::MAX));
    let selection = Selection::of(bench, channel, cycle, std::slice::from_ref(&types)).await?;
    let loops = loops::connect(bench, flags, &events).await?;
    let idle = subscriptions(flags, flags.proxies.unwrap_or(0))?;
    let idle = create_proxies(&admin, channel, &idle).await?;
    let proxy = create_proxy(&admin, channel, Start::New, types.clone()).await?;

    let suppliers = loops.len() as u64;
    let backlog = backlog.unwrap_or(BACKLOG_FACTOR * suppliers * flags.window() as u64);
    let bar = progress(flags.length.count.map(|count| selection.among(count)));
    let pace = Arc::new(Pace::new(backlog, suppliers, &selection, bar));
    let consumer = start_consumer(bench, flags, (&proxy, types), pace.clone()).await?;
    let run = Run { bench, flags, proxy: &proxy, selection, pace };
    let figures = run.timed(loops, consumer).await;
    for proxy in idle.iter().chain([&proxy]) {
        admin.remove_proxy(channel, proxy).await?;
    }
    figures
}

/// A pipeline whose consumer is attached.
struct Run<'a> {
    bench: &'a BenchCluster,
    flags: &'a BenchSupply,
    proxy: &'a Name,
    selection: Selection,
    pace: Arc<Pace>,
}

impl Run<'_> {
    /// Publishes, and measures the time until the last event is settled.
    async fn timed(
        &self,
        loops: Vec<loops::Loop>,
        consumer: JoinHandle<anyhow::Result<()>>,
    ) -> Result<Figures, Failure> {
        let Run { flags, pace, .. } = self;
        let (meter, started) = (self.bench.meter(), Instant::now());
        let goal = Goal::new(&flags.length, Some(pace.clone()));
        let outcomes = loops::run(loops, &goal, &ProgressBar::hidden()).await?;
        let selected = outcomes.iter().map(|o| self.selection.among(o.latencies.len())).sum();
        let confirmed = until_confirmed(&pace.bar, selected, std::slice::from_ref(&consumer)).await;
        let Outcome { latencies: accepted, errors } = Outcome::sum(&outcomes)?;
        let (accepted, mut elapsed) = (accepted.len(), started.elapsed());
        let has_filtered = confirmed == selected && selected < accepted;
        let ledger = self.ledger(if has_filtered { 0 } else { u64::MAX }).await;
        if has_filtered {
            elapsed = started.elapsed();
        }
        let used = meter.map(|meter| meter.stop());
        pace.bar.finish_and_clear();
        consumer.abort();
        consumer.await.unwrap_or(Ok(()))?;

        let ProxyReport { acked, filtered, .. } = ledger?;
        let settled = confirmed + filtered;
        let unaccounted = accepted.abs_diff(settled).max(acked.abs_diff(selected));
        if unaccounted > 0 {
            eprintln!(
                "note: {accepted} events were accepted and {confirmed} of {selected} acks were \
                 confirmed; the proxy counts {acked} as acknowledged and {filtered} as filtered"
            );
        }
        let figures = Figures::of("pipeline", settled, elapsed).latencies(&pace.latencies());
        let passed = flags.content.filter.as_ref().map(|_| confirmed);
        Ok(Figures { errors: errors + unaccounted, passed, ..figures.costs(used) })
    }

    /// The report of the consumer's proxy, once it has at most `pending` unsettled events.
    async fn ledger(&self, pending: u64) -> Result<ProxyReport, Failure> {
        let admin = connect::admin(&self.bench.common)?;
        let ours = (&self.flags.target.channel, std::slice::from_ref(self.proxy));
        let report = until_settled(&admin, ours, pending, &mut || ()).await?.pop();
        Ok(report.ok_or_else(|| anyhow::anyhow!("the proxy {} was removed", self.proxy))?)
    }
}

/// Attaches the consumer. Its task ends only with an error, and publishing then ends too.
async fn start_consumer(
    bench: &BenchCluster,
    flags: &BenchSupply,
    (proxy, types): (&Name, Subscription),
    pace: Arc<Pace>,
) -> Result<JoinHandle<anyhow::Result<()>>, Failure> {
    let channel = &flags.target.channel;
    let consuming = match Endpoint::if_chosen(bench, flags.access).await? {
        Some(endpoint) => {
            pull(Consumer::connect(&endpoint, channel, proxy).await?, pace.clone()).boxed()
        }
        None => {
            let options = SubscribeOptions {
                types,
                credit_events: limits::CREDIT_EVENTS_MAX,
                credit_bytes: limits::CREDIT_BYTES_MAX,
                ..SubscribeOptions::durable(proxy.clone())
            };
            let subscriber = bench.client().await?.subscribe(channel.clone(), options).await?;
            receive(subscriber, pace.clone()).boxed()
        }
    };
    Ok(tokio::spawn(consuming.inspect(move |_| pace.end())))
}

/// Receives and acknowledges until an error.
async fn receive(mut subscriber: Subscriber, pace: Arc<Pace>) -> anyhow::Result<()> {
    let (settler, mut known) = (subscriber.settler(), 0);
    loop {
        tokio::select! { biased;
            confirmed = settler.confirmed_beyond(known) => {
                let count = confirmed? - known;
                pace.confirmed(count);
                known += count;
            }
            batch = subscriber.next_batch() => {
                let batch = batch?;
                let new = batch.iter().filter(|d| d.delivery == 1);
                pace.delivered(new.map(|d| (Sender::Lane(d.lane), d.sequence)));
                settler.ack(&batch.iter().map(|d| d.seq).collect::<Vec<_>>()).await?;
            }
        }
    }
}

/// Like [`receive`], by long polling.
async fn pull(consumer: Consumer, pace: Arc<Pace>) -> anyhow::Result<()> {
    let pulling = consumer.run(
        PULL_EVENTS_MAX,
        |count| pace.confirmed(count),
        |batch| {
            let new = batch.iter().filter(|d| d.delivery == 1);
            pace.delivered(new.filter_map(|d| http::Supplier::position_of(d.event.get())));
        },
    );
    pulling.await
}
