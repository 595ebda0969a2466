//! The comparisons of `bench filters`. Side 0 is the baseline, and side 1 is compared with it.

use std::time::{Duration, Instant};

use futures::FutureExt;
use indicatif::ProgressBar;

use super::comparison::Comparison;
use crate::cli::args::{BenchContent, BenchPublish, BenchTarget, Common, FilterRow, LossBy};
use crate::cli::bench::consume::{fill_from, push, until_confirmed};
use crate::cli::bench::content::CYCLE;
use crate::cli::bench::failover::{disable_leader, restore_node};
use crate::cli::bench::harness::{BenchCluster, consumer, event, wait_until_healthy};
use crate::cli::bench::meter::Usage;
use crate::cli::bench::publish::{self, create_proxy};
use crate::cli::bench::selection::until_settled;
use crate::cli::support::exit::Failure;
use crate::cli::support::{connect, output};
use crate::client::{SubscribeOptions, Subscriber};
use crate::types::{Event, Name, Property, Qos, Start, Subscription, Value, limits};

/// The size of bodies that no filter reads.
const BODY_BYTES: usize = 256;
const JSON_BYTES: usize = 1024;
/// Filters that every event with attributes, or with a JSON body, passes.
const TWO_ATTRIBUTES: &str = "tier = 'gold' AND region IN ('eu', 'uk', 'us', 'jp')";
const JSON_PATH: &str = "data.total > 0";
/// Every fourth event passes, so the settlements of the others do not merge into long ranges.
const EVERY_FOURTH: &str = "region = 'eu'";
const WITHOUT_AND_WITH: [&str; 2] = ["no filter", "filter"];
const DELIVERY_WITHIN: Duration = Duration::from_secs(60);

/// The settings of a run.
pub struct Plan<'a> {
    pub common: &'a Common,
    pub nodes: u64,
    pub rounds: u32,
    pub scale: f64,
}

/// A cluster whose channel keeps a number of events as history, for new proxies to start on.
struct Backlog {
    bench: BenchCluster,
    channel: Name,
    count: u64,
}

impl Plan<'_> {
    /// Measures a row, which may yield several quantities.
    pub async fn measure(&self, row: FilterRow) -> Result<Vec<Comparison>, Failure> {
        let comparison = match row {
            FilterRow::Attributes => self.consume(false).boxed_local(),
            FilterRow::Json => self.consume(true).boxed_local(),
            FilterRow::Proxies => self.proxies().boxed_local(),
            FilterRow::Failover => self.failover().boxed_local(),
            FilterRow::Backlog => return self.new_filter().boxed_local().await,
        };
        Ok(vec![comparison.await?])
    }

    /// The sides in the order of their turns. They alternate in going first, so that a drift of the
    /// machine's speed favours neither.
    fn turns(&self) -> impl Iterator<Item = usize> + use<> {
        (0..self.rounds).flat_map(|round| if round % 2 == 0 { [0, 1] } else { [1, 0] })
    }

    fn scaled(&self, count: u64) -> u64 {
        ((count as f64 * self.scale) as u64).max(4)
    }

    fn target(&self, size: usize) -> BenchTarget {
        BenchTarget { spawn: Some(self.nodes), size, channel: Name::default_channel() }
    }

    /// Starts a cluster and publishes `count` events with attributes.
    async fn backlog(&self, count: u64, json: bool) -> Result<Backlog, Failure> {
        let size = if json { JSON_BYTES } else { BODY_BYTES };
        let bench = BenchCluster::new(self.common, &self.target(size)).await?;
        let channel = Name::new("backlog").map_err(anyhow::Error::from)?;
        let all = [Property::HistoryEvents, Property::HistoryBytes, Property::MaxQueueBytes]
            .map(|property| (property, Some(1 << 40)));
        connect::admin(&bench.common)?.create_channel(&channel, &all).await?;
        let content = BenchContent { filter: None, attributes: true, json };
        let events = content.events(vec![event(size)?])?;
        fill_from(&bench.client().await?, &channel, &events, count).await?;
        Ok(Backlog { bench, channel, count })
    }

    async fn consume(&self, json: bool) -> Result<Comparison, Failure> {
        let (row, count, filter) = match json {
            false => (("attributes", "events/s", "at least 0.7"), 500_000, TWO_ATTRIBUTES),
            true => (("json", "events/s", "at least 0.4"), 200_000, JSON_PATH),
        };
        let backlog = self.backlog(self.scaled(count), json).await?;
        let mut rates = [Vec::new(), Vec::new()];
        for side in self.turns() {
            rates[side].push(backlog.consume([None, Some(filter)][side]).await?);
        }
        Ok(Comparison::new(row, WITHOUT_AND_WITH, rates))
    }

    /// Both sides publish the same events, each of which exactly one proxy selects.
    async fn proxies(&self) -> Result<Comparison, Failure> {
        let bench = BenchCluster::new(self.common, &self.target(BODY_BYTES)).await?;
        let admin = connect::admin(&bench.common)?;
        let mut rates = [Vec::new(), Vec::new()];
        for side in self.turns() {
            let filter = [None, Some("customer = 'c{n}'".into())][side].clone();
            let mut flags = BenchPublish {
                target: self.target(BODY_BYTES),
                length: Default::default(),
                connections: 4,
                inflight: 512,
                proxies: CYCLE as u64,
                types: CYCLE as u64,
                pick: filter.is_none(),
                content: BenchContent { filter, attributes: true, json: false },
            };
            flags.length.count = Some(self.scaled(200_000));
            flags.target.channel = Name::new("proxies").map_err(anyhow::Error::from)?;
            admin.create_channel(&flags.target.channel, &[]).await?;
            let (figures, _) = publish::measure(&bench, &flags).await?;
            admin.remove_channel(&flags.target.channel).await?;
            expect("accepted", figures.events, figures.events + figures.errors)?;
            expect("passed", figures.passed.unwrap_or(figures.events), figures.events)?;
            rates[side].push(figures.rate);
        }
        Ok(Comparison::new(("proxies", "events/s", "at least 0.8"), ["types", "filters"], rates))
    }

    async fn failover(&self) -> Result<Comparison, Failure> {
        let mut backlog = self.backlog(self.scaled(1_000_000), false).await?;
        // Only this last event is filtered, so the ledger shows when the filter has reached the end.
        let mut last = Event::default();
        last.header.fields =
            ["tier", "region"].map(|name| (name.into(), Value::Text("".into()))).into();
        let last = last.encode().map_err(anyhow::Error::from)?;
        fill_from(&backlog.bench.client().await?, &backlog.channel, &[last], 1).await?;
        let mut times = [Vec::new(), Vec::new()];
        for side in self.turns() {
            let filter = [None, Some(TWO_ATTRIBUTES)][side];
            times[side].push(millis(backlog.fail_over(filter, self.nodes as usize).await?));
        }
        Ok(Comparison::new(("failover", "ms", "at most 2"), WITHOUT_AND_WITH, times))
    }

    /// Each size has its own cluster, because a process does not return all memory that it has used.
    async fn new_filter(&self) -> Result<Vec<Comparison>, Failure> {
        let count = self.scaled(200_000);
        let backlogs = [self.backlog(count, false).await?, self.backlog(10 * count, false).await?];
        let [mut times, mut before, mut peaks] = [(); 3].map(|()| [Vec::new(), Vec::new()]);
        for side in self.turns() {
            let backlog = &backlogs[side];
            let leader = wait_until_healthy(&backlog.bench, self.nodes as usize).await?;
            let pid = backlog.bench.processes().find(|(id, _)| *id == leader).map(|(_, pid)| pid);
            let resident = || pid.and_then(Usage::of).map(|usage| usage.rss_bytes as f64 / 1e6);
            let mut peak = resident();
            if times[side].is_empty() {
                before[side].extend(peak);
            }
            let mut sample = || peak = peak.into_iter().chain(resident()).reduce(f64::max);
            times[side].push(millis(backlog.apply_filter(&mut sample).await?));
            peaks[side].extend(peak);
        }
        let labels = [count, 10 * count].map(|count| format!("{} events", output::count(count)));
        let rows = [
            (("backlog", "ms", "at most 10"), times),
            (("backlog_memory", "MB, leader's peak", "about 1"), peaks),
            (("backlog_memory_before", "MB, before any filter", ""), before),
        ];
        // Without /proc there are no figures of memory.
        let measured = rows.into_iter().filter(|(_, values)| !values[0].is_empty());
        Ok(measured
            .map(|(row, values)| Comparison::new(row, [&labels[0], &labels[1]], values))
            .collect())
    }
}

impl Backlog {
    /// Consumes all events with a new proxy, whose creation is timed too. Returns events per second.
    async fn consume(&self, filter: Option<&str>) -> Result<f64, Failure> {
        let options = SubscribeOptions {
            from: Start::All,
            types: Subscription::default().with_filter(filter),
            credit_events: limits::CREDIT_EVENTS_MAX,
            credit_bytes: limits::CREDIT_BYTES_MAX,
            ..consumer(Qos::default())?
        };
        let (client, bar) = (self.bench.client().await?, ProgressBar::hidden());
        let started = Instant::now();
        let subscriber = client.subscribe(self.channel.clone(), options.clone()).await?;
        let tasks = [tokio::spawn(push(subscriber, bar.clone()))];
        let confirmed = until_confirmed(&bar, self.count, &tasks).await;
        let elapsed = started.elapsed();
        tasks[0].abort();
        // The task that counts confirmations would keep the connection open.
        client.close();
        expect("consumed", confirmed, self.count)?;
        for name in options.name.iter() {
            self.remove(name).await?;
        }
        Ok(self.count as f64 / elapsed.as_secs_f64())
    }

    /// The time from a leader kill to the next delivery of a proxy that has the backlog pending.
    async fn fail_over(&mut self, filter: Option<&str>, nodes: usize) -> Result<Duration, Failure> {
        let admin = connect::admin(&self.bench.common)?;
        let types = Subscription::default().with_filter(filter);
        let proxy = [create_proxy(&admin, &self.channel, Start::All, types).await?];
        let pending = self.count + u64::from(filter.is_none());
        let reports = until_settled(&admin, (&self.channel, &proxy), pending, &mut || ()).await?;
        expect("pending", reports.iter().map(|report| report.pending).sum(), pending)?;
        // The one event that it takes uses up its credit, so the next comes from the next leader.
        let options =
            SubscribeOptions { credit_events: 1, ..SubscribeOptions::durable(proxy[0].clone()) };
        let client = self.bench.client().await?;
        let mut subscriber = client.subscribe(self.channel.clone(), options).await?;
        next_delivery(&mut subscriber).await?;
        let leader = wait_until_healthy(&self.bench, nodes).await?;
        let killed = disable_leader(&mut self.bench, leader, LossBy::Kill).await?;
        next_delivery(&mut subscriber).await?;
        let took = killed.elapsed();
        drop(subscriber);
        restore_node(&mut self.bench, leader, LossBy::Kill).await?;
        wait_until_healthy(&self.bench, nodes).await?;
        self.remove(&proxy[0]).await?;
        Ok(took)
    }

    /// The time from creating a proxy with a filter until the events that do not pass are settled.
    async fn apply_filter(&self, sample: &mut dyn FnMut()) -> Result<Duration, Failure> {
        let admin = connect::admin(&self.bench.common)?;
        let (types, passing) =
            (Subscription::default().with_filter(Some(EVERY_FOURTH)), self.count.div_ceil(4));
        let started = Instant::now();
        let proxy = [create_proxy(&admin, &self.channel, Start::All, types).await?];
        let reports = until_settled(&admin, (&self.channel, &proxy), passing, sample).await?;
        let took = started.elapsed();
        expect(
            "filtered",
            reports.iter().map(|report| report.filtered).sum(),
            self.count - passing,
        )?;
        self.remove(&proxy[0]).await?;
        Ok(took)
    }

    async fn remove(&self, proxy: &Name) -> Result<(), Failure> {
        connect::admin(&self.bench.common)?.remove_proxy(&self.channel, proxy).await?;
        Ok(())
    }
}

async fn next_delivery(subscriber: &mut Subscriber) -> Result<(), Failure> {
    let delivery = tokio::time::timeout(DELIVERY_WITHIN, subscriber.next()).await;
    delivery
        .map_err(|_| anyhow::anyhow!("no event was delivered within {DELIVERY_WITHIN:?}"))??;
    Ok(())
}

/// Ends the run if a side did other work than it should, since its figure would mean nothing.
fn expect(what: &str, events: u64, expected: u64) -> Result<(), Failure> {
    match events == expected {
        true => Ok(()),
        false => Err(anyhow::anyhow!("{events} events were {what} instead of {expected}").into()),
    }
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}
