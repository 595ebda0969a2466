//! Sends the host's load and health to the leader every second, and takes weights from the answers.
//!
//! Load and health are measured in tasks of their own, so a disk or a service that hangs delays no
//! report.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::health::{Check, Health};
use super::weights::Weights;
use super::{Host, Settings, TokenSource};
use crate::client::{AdminClient, AdminError, AdminOptions};
use crate::support::env::load::LoadMeter;
use crate::support::log::{info, warn};
use crate::transport::Network;
use crate::types::{Code, HOST_DOWN_AFTER_MS, HOST_REPORT_EVERY_MS, HostLoad, Name, Rejection};
use crate::wire::admin::HostReport;
use aqueduct_client::unstable::KnownMembers;

/// The interval of reports and measurements, and the time limit of a report.
const INTERVAL: Duration = Duration::from_millis(HOST_REPORT_EVERY_MS);
/// The least time from an attempt that got no answer to the next.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The interval at which a balancer's agent says that its weights are current.
const BALANCER_INTERVAL: Duration = Duration::from_secs(3);
/// The time over which the first processor load is measured.
const FIRST_MEASUREMENT: Duration = Duration::from_millis(200);

/// The agent's own client of the cluster.
pub struct Reporter {
    network: Network,
    options: AdminOptions,
    token: TokenSource,
    admin: AdminClient<Network>,
    members: KnownMembers,
    /// Whether the cluster has refused the token of an agent that only relays.
    is_unknown: bool,
    /// The next report, which the measuring tasks keep current. `None`: only weights are read.
    report: Option<Arc<Mutex<HostReport>>>,
    pool: Option<Name>,
    balancer: Option<Name>,
    /// When to say next that the weights are current.
    balancer_due: Instant,
    weights: Arc<Weights>,
    /// When the weights that were last read were current.
    weights_at: Option<Instant>,
    next: Instant,
    /// While attempts fail: the code of the refusal that was logged, or `None` for no answer.
    failing: Option<Option<Code>>,
}

impl Reporter {
    /// Takes the first measurements, and adds the tasks that repeat them.
    pub async fn start(
        settings: Settings,
        weights: Arc<Weights>,
        tasks: &mut JoinSet<()>,
    ) -> Reporter {
        let Settings { mut servers, network, token, agent_check, pool, host, balancer, .. } =
            settings;
        // Spreads the agents over the nodes.
        fastrand::shuffle(&mut servers);
        let mut options = AdminOptions::new(servers);
        (options.token, options.name, options.patience) = (token(), "agent".into(), INTERVAL);
        let mut shared = None;
        if let Some(Host { name, service, check, meter }) = host {
            let mut report = HostReport::new(name);
            (report.pool, report.service) = (pool.clone(), service);
            (report.instance, report.with_pool) = (fastrand::u64(1..), agent_check.is_some());
            let report = shared.insert(Arc::new(Mutex::new(report)));
            tasks.spawn(measure(meter, report.clone()));
            let measured = sleep(FIRST_MEASUREMENT * 3 / 2);
            if let Some(check) = check {
                let health = Health::new(check.problem().await);
                set_health(&health, report, &weights);
                tasks.spawn(watch_health(check, health, report.clone(), weights.clone()));
            }
            measured.await;
        }
        let members = KnownMembers::new(&options.servers);
        Reporter {
            admin: AdminClient::over(network.clone(), options.clone()).knowing(members.clone()),
            members,
            is_unknown: false,
            network,
            options,
            token,
            report: shared,
            pool,
            balancer,
            balancer_due: Instant::now(),
            weights,
            weights_at: None,
            next: Instant::now(),
            failing: None,
        }
    }

    /// Learns the members' addresses for the holders of `members` too.
    pub fn share(&mut self, members: KnownMembers) {
        self.members = members;
        self.reconnect();
    }

    /// Tries for about `wait` to get a first answer. Fails if only a person can mend the cause.
    pub async fn first(&mut self, wait: Duration) -> Result<(), Rejection> {
        let deadline = Instant::now() + wait;
        loop {
            match self.attempt().await {
                Err(AdminError::Refused(refusal)) if self.is_misconfigured(&refusal) => {
                    return Err(refusal);
                }
                Err(error) if is_transient(&error) && Instant::now() < deadline => {}
                outcome => {
                    self.log(outcome);
                    return Ok(());
                }
            }
        }
    }

    /// A pool without hosts is a bad request too, but its hosts may yet come.
    fn is_misconfigured(&self, refusal: &Rejection) -> bool {
        matches!(refusal.code, Code::Unauthorized | Code::NotAllowed)
            || refusal.code == Code::BadRequest && self.report.is_some()
    }

    /// Reports until it is dropped.
    pub async fn run(&mut self) {
        loop {
            let outcome = self.attempt().await;
            if matches!(&outcome, Err(error) if !is_transient(error)) {
                self.reconnect();
            }
            self.log(outcome);
        }
    }

    /// Tells the cluster that the agent stops, so that it need not wait for the silence.
    pub async fn last(&self) {
        self.report_balancer(true).await;
        let Some(mut report) = self.report.as_ref().map(|report| report.lock().clone()) else {
            return;
        };
        (report.problem, report.with_pool) = (Some(HostReport::STOPPED.into()), false);
        let _ = timeout(INTERVAL, self.admin.report_host(&report)).await;
    }

    /// Waits until the next attempt is due, and makes it.
    async fn attempt(&mut self) -> Result<(), AdminError> {
        sleep_until(self.next).await;
        let (begun, token) = (Instant::now(), (self.token)());
        if token != self.options.token {
            (self.options.token, self.is_unknown) = (token, false);
            self.reconnect();
        }
        let outcome = match self.report.as_ref().map(|report| report.lock().clone()) {
            Some(report) => self.send(&report).await,
            None => self.read_weights().await,
        };
        let is_urgent = outcome.as_ref().is_err_and(is_transient);
        self.next = begun + if is_urgent { RETRY_INTERVAL } else { INTERVAL };
        outcome
    }

    async fn send(&self, report: &HostReport) -> Result<(), AdminError> {
        let answer = self.admin.report_host(report).await?;
        self.weights.set_own(&answer.host);
        if let Some(pool) = answer.pool {
            self.weights.set_pool(pool);
        }
        Ok(())
    }

    /// A node answers also when it is cut off, so old weights are a reason to ask another.
    async fn read_weights(&mut self) -> Result<(), AdminError> {
        let Some(pool) = &self.pool else {
            // The connection keeps the members' addresses current. An agent that only relays needs no
            // token, so a refusal is no error, and is not provoked again.
            self.is_unknown = self.is_unknown
                || self.admin.whoami().await.is_err_and(|error| !is_transient(&error));
            return Ok(());
        };
        let answer = self.admin.traffic(pool).await;
        if matches!(&answer, Err(AdminError::Refused(why)) if why.code == Code::BadRequest) {
            // Only the leader says that no host is in the pool.
            self.weights.empty_pool();
        }
        let answer = answer?;
        let at = Instant::now().checked_sub(Duration::from_millis(answer.stale_ms));
        if at >= self.weights_at {
            self.weights_at = at;
            self.weights.set_pool(answer.value);
        }
        if answer.stale_ms > HOST_DOWN_AFTER_MS {
            self.reconnect();
        } else if self.balancer_due <= Instant::now() {
            self.balancer_due = Instant::now() + BALANCER_INTERVAL;
            self.report_balancer(false).await;
        }
        Ok(())
    }

    /// A failure needs no handling: the leader then calls the weights stale.
    async fn report_balancer(&self, stops: bool) {
        if let Some((name, pool)) = self.balancer.as_ref().zip(self.pool.as_ref()) {
            let _ = timeout(INTERVAL, self.admin.report_balancer(name, pool, stops)).await;
        }
    }

    /// Moves to the next server.
    fn reconnect(&mut self) {
        self.options.servers.rotate_left(1);
        let admin = AdminClient::over(self.network.clone(), self.options.clone());
        self.admin = admin.knowing(self.members.clone());
    }

    /// Logs only changes, since an outage may last.
    fn log(&mut self, outcome: Result<(), AdminError>) {
        let failing = outcome.as_ref().err().map(|error| match error {
            AdminError::Refused(refusal) if !is_transient(error) => Some(refusal.code),
            _ => None,
        });
        if std::mem::replace(&mut self.failing, failing) == failing {
            return;
        }
        match outcome {
            Ok(()) => info!("the cluster answers the agent again"),
            Err(error) if is_transient(&error) => {
                warn!(%error, "no leader answers the agent; the last weights hold");
            }
            Err(error) => warn!(%error, "the cluster refuses the agent; the last weights hold"),
        }
    }
}

fn is_transient(error: &AdminError) -> bool {
    !matches!(error, AdminError::Refused(refusal) if !refusal.code.retryable())
}

async fn measure(mut meter: LoadMeter, report: Arc<Mutex<HostReport>>) {
    sleep(FIRST_MEASUREMENT).await;
    while let Ok((load, returned)) = spawn_blocking(move || (meter.measure(), meter)).await {
        meter = returned;
        report.lock().load = HostLoad::new(load.cpu, load.memory, load.disk);
        sleep(INTERVAL).await;
    }
}

async fn watch_health(
    check: Check,
    mut health: Health,
    report: Arc<Mutex<HostReport>>,
    weights: Arc<Weights>,
) {
    let mut begun = Instant::now();
    loop {
        sleep_until(begun + INTERVAL).await;
        begun = Instant::now();
        health.record(check.problem().await);
        set_health(&health, &report, &weights);
    }
}

fn set_health(health: &Health, report: &Mutex<HostReport>, weights: &Weights) {
    weights.set_healthy(health.problem.is_none());
    let before = std::mem::replace(&mut report.lock().problem, health.problem.clone());
    match (before, &health.problem) {
        (None, Some(problem)) => warn!(problem, "the service is not healthy"),
        (Some(_), None) => info!("the service is healthy again"),
        _ => {}
    }
}
