//! `demo`: publishes and consumes on a local cluster while its leader is killed.
//!
//! By default it runs three node processes, a supplier at a steady rate, and three durable
//! consumers: one push, one pull, and one with a filter. Leaders are killed with SIGKILL and
//! restarted. At the end, every acknowledged event must have reached the first two, exactly the
//! matching ones the third, and the nodes' states must be equal. A second channel shows priority
//! order and dead letters (`alerts`), and a third a slow job that runs once (`job`).

mod alerts;
pub mod drill;
mod global;
mod job;
mod tally;
mod traffic;
mod view;

use std::time::{Duration, Instant};

use self::alerts::AlertReport;
use self::job::{JobReport, SlowJob};
use self::tally::{FilterReport, Report};
use self::traffic::{FILTERED, Outage, SharedTally, Traffic};
use self::view::{View, ViewState};
use super::args::{Common, Demo};
use super::local::{LocalCluster, Outlives};
use super::support::connect;
use super::support::exit::{Exit, Failure};
use super::support::output;
use crate::client::{Client, Options};
use crate::types::Name;

/// Refresh interval of the view.
const REFRESH_EVERY: Duration = Duration::from_secs(1);
/// How long a killed node stays down.
const DOWNTIME: Duration = Duration::from_secs(2);
/// How long consumers may take to receive the rest, and nodes to agree.
const DRAIN_WITHIN: Duration = Duration::from_secs(30);

const UNOPTIMIZED: &str = "The rates and times below are those of an unoptimized build. \
                           For servers and benchmarks, build with --release.";

/// Runs the demo.
pub async fn run(common: &Common, flags: &Demo) -> Result<Exit, Failure> {
    if flags.kills > 0 && flags.nodes < 3 {
        return Err(Failure::usage(
            "a cluster of fewer than 3 nodes does not survive a kill: use --nodes 3 or --kills 0",
        ));
    }
    if cfg!(debug_assertions) {
        eprintln!("{UNOPTIMIZED}");
    }
    if flags.global {
        return global::run(common, flags).await;
    }
    let mut view = View::new();
    view.say(&format!("starting {} nodes on this machine ...", flags.nodes));
    let outlives_us = if flags.keep { Outlives::Yes } else { Outlives::No };
    let mut cluster = LocalCluster::of_this_binary(flags.nodes as usize, outlives_us).await?;
    let common = cluster.options(common);
    let report = run_scenario(&common, flags, &mut cluster, &mut view).await?;
    let passed = report.passed(flags.kills) && report.slow_job.passed();
    print(&common, &report, passed);
    if flags.keep {
        say_what_to_try(&cluster);
        cluster.keep();
    }
    Ok(if passed { Exit::Ok } else { Exit::CheckFailed })
}

/// Starts the traffic, kills leaders, drains the consumers, and builds the report.
async fn run_scenario(
    common: &Common,
    flags: &Demo,
    cluster: &mut LocalCluster,
    view: &mut View,
) -> Result<Report, Failure> {
    let (tally, outage) = (SharedTally::new(), Outage::default());
    let client = Client::connect(Options::new(common.servers.clone()).name("demo")).await?;
    alerts::publish(common, &client).await?;
    let job = SlowJob::start(common, &client).await?;
    let channel = Name::default_channel();
    let mut traffic = Traffic::start(&client, &channel, flags.rate, (&tally, &outage)).await?;

    let mut context = DemoContext {
        common,
        tally: &tally,
        outage: &outage,
        view,
        state: ViewState::default(),
        acked: 0,
    };
    context.show_and_kill(flags, cluster, &client).await?;
    context.view.say("\nstopping the supplier; consumers receive the rest ...");
    traffic.stop_supplier().await?;
    let slow_job = job.finish().await;
    let audit_equal = context.drain_and_audit().await;
    drop(traffic);
    let alerts = alerts::consume(&client).await?;
    let report = tally.lock().report(audit_equal, alerts, cluster.servers());
    Ok(Report { slow_job, ..report })
}

/// The state of a running demo.
struct DemoContext<'a> {
    common: &'a Common,
    tally: &'a SharedTally,
    outage: &'a Outage,
    view: &'a mut View,
    state: ViewState,
    /// Events acknowledged at the last refresh.
    acked: u64,
}

impl DemoContext<'_> {
    /// Refreshes the view, kills the leader at even intervals, and restarts it after each kill.
    async fn show_and_kill(
        &mut self,
        flags: &Demo,
        cluster: &mut LocalCluster,
        client: &Client,
    ) -> Result<(), Failure> {
        let started = Instant::now();
        let end = started + seconds(flags.seconds);
        let interval = seconds(flags.seconds / (flags.kills + 1) as f64);
        let mut next_kill = (flags.kills > 0).then(|| started + interval);
        let mut down: Option<(u64, Instant)> = None;
        loop {
            let now = Instant::now();
            if let Some((id, since)) = down
                && (now >= since + DOWNTIME || now >= end)
            {
                self.restart(cluster, id).await?;
                down = None;
            }
            let kills = self.tally.lock().kills;
            if now >= end && kills >= flags.kills && down.is_none() {
                return Ok(());
            }
            if down.is_none() && next_kill.is_some_and(|at| now >= at) {
                down = Some((self.kill_leader(cluster).await?, Instant::now()));
                let kills = self.tally.lock().kills;
                next_kill = (kills < flags.kills).then(|| started + interval * (kills + 1) as u32);
            }
            self.refresh(started, client).await;
            tokio::time::sleep(REFRESH_EVERY).await;
        }
    }

    async fn kill_leader(&mut self, cluster: &mut LocalCluster) -> Result<u64, Failure> {
        let answer = connect::admin(self.common)?.status(false).await?;
        let leader = answer.value.leader.map(|id| id.0);
        let node = leader.and_then(|id| cluster.node(id));
        let node = node.ok_or_else(|| anyhow::anyhow!("the demo cluster has no leader"))?;
        let killed = node.kill().await?;
        let id = node.ready.node_id;
        *self.outage.lock() = Some(killed);
        self.tally.lock().kills += 1;
        self.state.news = format!("node {id}, the leader, was killed (SIGKILL)");
        Ok(id)
    }

    async fn restart(&mut self, cluster: &mut LocalCluster, id: u64) -> Result<(), Failure> {
        if let Some(node) = cluster.node(id) {
            node.restart().await?;
            self.state.news = format!("node {id} is back");
        }
        Ok(())
    }

    async fn refresh(&mut self, started: Instant, client: &Client) {
        let elapsed = started.elapsed().as_secs_f64();
        let quick = Common { timeout: 0.3, ..self.common.clone() };
        if let Ok(admin) = connect::admin(&quick)
            && let Ok(answer) = admin.status(true).await
        {
            // The answering node may be behind.
            self.state.term = self.state.term.max(answer.value.term);
        }
        self.state.leader = traffic::connected_to(client);
        let acked = self.tally.lock().acked();
        // The first refresh comes at once, and a few events must not look like thousands a second.
        let passed = (elapsed - self.state.elapsed_s).max(REFRESH_EVERY.as_secs_f64());
        self.state.rate = (acked - self.acked) as f64 / passed;
        (self.acked, self.state.elapsed_s) = (acked, elapsed);
        self.view.show(&self.state, &self.tally.lock());
    }

    /// Waits until all acknowledged events have arrived and the nodes agree. Returns whether they
    /// agree.
    async fn drain_and_audit(&mut self) -> bool {
        let deadline = Instant::now() + DRAIN_WITHIN;
        while self.tally.lock().missing() > 0 && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        while Instant::now() < deadline {
            if let Ok(admin) = connect::admin(self.common)
                && let Ok(answer) = admin.audit().await
                && answer.value.equal
            {
                return true;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        false
    }
}

fn seconds(value: f64) -> Duration {
    Duration::try_from_secs_f64(value).unwrap_or_default()
}

fn print(common: &Common, report: &Report, passed: bool) {
    if common.output != super::args::Format::Table {
        output::say(output::to_json(report, false));
        return;
    }
    let delivered: Vec<_> =
        report.delivered.iter().map(|(name, n)| format!("{name} {}", output::count(*n))).collect();
    let acked_again = match report.failover_ms.as_slice() {
        [] => String::new(),
        times => format!(", next ack after {}", output::millis(times)),
    };
    output::say(format_args!(
        "\nacknowledged        {}\ndelivered           {}\nwith a filter       {}\n\
         lost                {}\n\
         duplicates          {} ({} of them unmarked)\nrefused, unknown    {}, {}\n\
         leaders killed      {}{}\nnodes' states       {}\n\
         alerts by priority  {}\ndead letter         {}\nslow job            {}\n\n{}",
        output::count(report.acked),
        delivered.join(", "),
        filtered(&report.filtered),
        report.lost,
        report.duplicates,
        report.unmarked_duplicates,
        report.refused,
        report.unknown,
        report.kills,
        acked_again,
        if report.audit_equal { "equal, ledgers add up" } else { "NOT EQUAL" },
        priorities(&report.alerts),
        report.alerts.dead_letter.as_deref().unwrap_or("NONE"),
        slow_job(&report.slow_job),
        if passed { "PASSED: nothing acknowledged was lost" } else { "FAILED" },
    ));
}

/// What the consumer with the filter received, and whether that is right.
fn filtered(report: &FilterReport) -> String {
    let (delivered, filter) = (output::count(report.delivered), traffic::filter());
    if report.is_exact() {
        return format!("{FILTERED} {delivered}: exactly those with {filter}");
    }
    let (missing, unexpected) = (report.missing, report.unexpected);
    format!("{FILTERED} {delivered}: {missing} MISSING and {unexpected} UNEXPECTED for {filter}")
}

fn slow_job(job: &JobReport) -> String {
    match (job.starts, job.seconds) {
        (1, Some(seconds)) => {
            format!("ran once, for {seconds:.1} s; the other worker never got it")
        }
        (starts, Some(_)) => format!("STARTED {starts} TIMES"),
        (_, None) => "NOT FINISHED".into(),
    }
}

/// How many alerts of each priority came, in the order in which they came.
fn priorities(alerts: &AlertReport) -> String {
    let mut runs: Vec<(i16, usize)> = Vec::new();
    for priority in &alerts.priorities {
        match runs.last_mut().filter(|(last, _)| last == priority) {
            Some((_, count)) => *count += 1,
            None => runs.push((*priority, 1)),
        }
    }
    let runs: Vec<_> =
        runs.iter().map(|(priority, n)| format!("{priority} ({n} alerts)")).collect();
    let order = if alerts.in_order { "" } else { " (NOT IN ORDER)" };
    format!("{}{order}", runs.join(", "))
}

fn say_what_to_try(cluster: &LocalCluster) {
    let (servers, http) = (cluster.servers().join(","), cluster.http_addrs());
    let pids: Vec<_> =
        cluster.nodes.iter().filter_map(|n| n.pid()).map(|p| p.to_string()).collect();
    eprintln!(
        "\nThe cluster keeps running in {dir}. Try:\n\
         \n  export AQUEDUCT_SERVERS={servers}\
         \n  aqueduct status\
         \n  aqueduct sub default --name me --from all --max 3\
         \n  aqueduct pub default 'hello'\
         \n  aqueduct explain default 1\
         \n  aqueduct channel show alerts\
         \n  aqueduct audit\
         \n  curl -d 'hello' http://{first}/v1/channels/default/events\
         \n\nThe console is at http://{first}/\
         \nThe HTTP API is at {http}\
         \nStop it with: kill {pids}   and remove {dir}",
        dir = cluster.dir.display(),
        first = http.first().map_or("", String::as_str),
        http = http.iter().map(|at| format!("http://{at}")).collect::<Vec<_>>().join(", "),
        pids = pids.join(" "),
    );
}
