//! `bench filters`: the cost of filters, as ratios.

use std::time::{Duration, Instant};

use futures::FutureExt;

use super::consume::fill_from;
use super::content::CYCLE;
use super::failover::{disable_leader, restore_node};
use super::harness::{BenchCluster, event, wait_until_healthy};
use super::meter::Usage;
use super::publish::{self, create_proxy};
use super::ratios::{BODY_BYTES, Backlog, Comparison, Plan, expect, millis};
use super::selection::until_settled;
use crate::args::{BenchContent, BenchFilters, BenchSupply, Common, FilterRow, LossBy};
use crate::client::{SubscribeOptions, Subscriber};
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, output};
use crate::types::{Event, Name, Start, Subscription, Tenure, Value};

const JSON_BYTES: usize = 1024;
/// Filters that every event with attributes, or with a JSON body, passes.
const TWO_ATTRIBUTES: &str = "tier = 'gold' AND region IN ('eu', 'uk', 'us', 'jp')";
const JSON_PATH: &str = "data.total > 0";
/// Every fourth event passes, so the settlements of the others do not merge into long ranges.
const EVERY_FOURTH: &str = "region = 'eu'";
const WITHOUT_AND_WITH: [&str; 2] = ["no filter", "filter"];
const DELIVERY_WITHIN: Duration = Duration::from_secs(60);

/// Runs the comparisons and prints them.
pub async fn run(common: &Common, flags: &BenchFilters) -> Result<Exit, Failure> {
    let plan = Plan::new("filters", common, flags.spawn, flags.rounds, flags.scale)?;
    plan.run(&flags.rows, Some(FilterRow::Failover), async |row| measure(&plan, row).await).await
}

/// Measures a row, which may yield several quantities.
async fn measure(plan: &Plan<'_>, row: FilterRow) -> Result<Vec<Comparison>, Failure> {
    let comparison = match row {
        FilterRow::Attributes => consume(plan, false).boxed_local(),
        FilterRow::Json => consume(plan, true).boxed_local(),
        FilterRow::Proxies => proxies(plan).boxed_local(),
        FilterRow::Failover => failover(plan).boxed_local(),
        FilterRow::Backlog => return new_filter(plan).boxed_local().await,
    };
    Ok(vec![comparison.await?])
}

/// Starts a cluster and publishes `count` events with attributes.
async fn with_attributes(plan: &Plan<'_>, count: u64, json: bool) -> Result<Backlog, Failure> {
    let size = if json { JSON_BYTES } else { BODY_BYTES };
    let bench = BenchCluster::new(plan.common, &plan.target(size)).await?;
    let content = BenchContent { filter: None, attributes: true, json };
    let events = content.events(vec![event(size)?])?;
    Backlog::fill(bench, &events, count).await
}

async fn consume(plan: &Plan<'_>, json: bool) -> Result<Comparison, Failure> {
    let (row, count, filter) = match json {
        false => (("attributes", "events/s", "at least 0.7"), 500_000, TWO_ATTRIBUTES),
        true => (("json", "events/s", "at least 0.4"), 200_000, JSON_PATH),
    };
    let backlog = with_attributes(plan, plan.scaled(count), json).await?;
    let mut rates = [Vec::new(), Vec::new()];
    for side in plan.turns() {
        rates[side].push(backlog.consume([None, Some(filter)][side]).await?);
    }
    Ok(Comparison::new(row, WITHOUT_AND_WITH, rates))
}

/// Both sides publish the same events, each of which exactly one proxy selects.
async fn proxies(plan: &Plan<'_>) -> Result<Comparison, Failure> {
    let bench = BenchCluster::new(plan.common, &plan.target(BODY_BYTES)).await?;
    let admin = connect::admin(&bench.common)?;
    let mut rates = [Vec::new(), Vec::new()];
    for side in plan.turns() {
        let filter = [None, Some("customer = 'c{n}'".into())][side].clone();
        let mut flags = BenchSupply {
            proxies: Some(CYCLE as u64),
            types: CYCLE as u64,
            pick: filter.is_none(),
            content: BenchContent { filter, attributes: true, json: false },
            ..plan.supply(plan.scaled(200_000))
        };
        flags.target.channel = Name::new("proxies").map_err(anyhow::Error::from)?;
        admin.create_channel_with(&flags.target.channel, &Default::default()).await?;
        let figures = publish::measure(&bench, &flags).await?;
        admin.remove_channel(&flags.target.channel).await?;
        expect("accepted", figures.events, figures.events + figures.errors)?;
        expect("passed", figures.passed.unwrap_or(figures.events), figures.events)?;
        rates[side].push(figures.rate);
    }
    Ok(Comparison::new(("proxies", "events/s", "at least 0.8"), ["types", "filters"], rates))
}

async fn failover(plan: &Plan<'_>) -> Result<Comparison, Failure> {
    let mut backlog = with_attributes(plan, plan.scaled(1_000_000), false).await?;
    // Only this last event is filtered, so the ledger shows when the filter has reached the end.
    let mut last = Event::default();
    last.header.fields =
        ["tier", "region"].map(|name| (name.into(), Value::Text("".into()))).into();
    let last = last.encode().map_err(anyhow::Error::from)?;
    fill_from(&backlog.bench.client().await?, &backlog.channel, &[last], 1).await?;
    let mut times = [Vec::new(), Vec::new()];
    for side in plan.turns() {
        let filter = [None, Some(TWO_ATTRIBUTES)][side];
        times[side].push(millis(backlog.fail_over(filter, plan.nodes as usize).await?));
    }
    Ok(Comparison::new(("failover", "ms", "at most 2"), WITHOUT_AND_WITH, times))
}

/// Each size has its own cluster, because a process does not return all memory that it has used.
async fn new_filter(plan: &Plan<'_>) -> Result<Vec<Comparison>, Failure> {
    let count = plan.scaled(200_000);
    let backlogs = [
        with_attributes(plan, count, false).await?,
        with_attributes(plan, 10 * count, false).await?,
    ];
    let [mut times, mut before, mut peaks] = [(); 3].map(|()| [Vec::new(), Vec::new()]);
    for side in plan.turns() {
        let backlog = &backlogs[side];
        let leader = wait_until_healthy(&backlog.bench, plan.nodes as usize).await?;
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

impl Backlog {
    /// The time from a leader kill to the next delivery of a proxy that has the backlog pending.
    async fn fail_over(&mut self, filter: Option<&str>, nodes: usize) -> Result<Duration, Failure> {
        let admin = connect::admin(&self.bench.common)?;
        let types = Subscription::default().with_filter(filter);
        let proxy = [create_proxy(&admin, &self.channel, Start::All, types).await?];
        let pending = self.count + u64::from(filter.is_none());
        let reports = until_settled(&admin, (&self.channel, &proxy), pending, &mut || ()).await?;
        expect("pending", reports.iter().map(|report| report.pending).sum(), pending)?;
        let options =
            SubscribeOptions { credit_events: 1, ..SubscribeOptions::durable(proxy[0].clone()) };
        let client = self.bench.client().await?;
        let mut subscriber = client.subscribe(self.channel.clone(), options).await?;
        let before = next_delivery(&mut subscriber).await?;
        let leader = wait_until_healthy(&self.bench, nodes).await?;
        let killed = disable_leader(&mut self.bench, leader, LossBy::Kill).await?;
        // An event that the old leader sent ahead does not count.
        while next_delivery(&mut subscriber).await? == before {}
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
}

/// Waits for a delivery, and returns its tenure.
async fn next_delivery(subscriber: &mut Subscriber) -> Result<Tenure, Failure> {
    let delivery = tokio::time::timeout(DELIVERY_WITHIN, subscriber.next()).await;
    let late = |_| anyhow::anyhow!("no event was delivered within {DELIVERY_WITHIN:?}");
    Ok(delivery.map_err(late)??.tenure)
}
