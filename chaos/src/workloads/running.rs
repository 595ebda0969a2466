//! Starts a load and takes it through its phases.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use anyhow::{Context, bail};
use aqueduct::client::AdminClient;
use aqueduct::transport::{Net, Network};
use aqueduct::types::{Name, Qos};
use aqueduct::unstable::env::{Runtime, TokioRuntime, Watch, WatchSender, watch};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::actor::{Actor, LoadPhase};
use super::attachment::Attachment;
use super::cancellations::{self, Call, CancelAdmin, JobActor};
use super::consumer::ConsumerClient;
use super::defaults::{self, DefaultsSpec, OrderActor, Seen};
use super::histories::{self, HistoryActor, HistoryAdmin};
use super::http::{HttpPuller, HttpSupplier, Nodes, Receiver};
use super::keys::{self, KeysSpec};
use super::listener::Listener;
use super::observer::{NodePoller, Probe, StatusPoller, ask};
use super::once::{self, OnceAdmin, pipeline, schedule, subjects};
use super::operator::{Control, Operator};
use super::supplier::Supplier;
use super::versions::{self, KeysAdmin, Reader, ReaderClient, Replayer, Writer};
use super::{
    ClientTimeouts, Load, Mode, SupplierSpec, World, bad_jobs, dead_letters, expiring_tokens,
    replay,
};
use crate::history::{ClusterView, Once, What};
use crate::testbed::Testbed;

/// How long creating the durable consumers may take.
const SETUP_MAX: Duration = Duration::from_secs(30);
/// Pause between looks at what is pending.
const DRAIN_LOOK: Duration = Duration::from_millis(200);

/// How long reading dead letters or results may take.
const READ_MAX: Duration = Duration::from_secs(20);

/// A running load. Dropping it stops all actors without waiting.
pub struct Running<N, E> {
    world: World<N, E>,
    load: Load,
    seed: u64,
    /// Not tokio's watch channel, whose wake-up order is random.
    phase: WatchSender<LoadPhase>,
    news: Watch<LoadPhase>,
    /// Each supplier holds a ticket while it runs.
    suppliers: WaitGroup,
    others: WaitGroup,
    asks: Arc<AtomicU64>,
    /// What the actors of [`cancellations`] have done.
    job_calls: Arc<Mutex<Vec<Call>>>,
    /// What the actors of [`histories`] have done.
    history_calls: Arc<Mutex<Vec<histories::Call>>>,
    /// What the actors of [`versions`] have done.
    key_calls: versions::Calls,
    /// Each of them that adds events has a reference until its last call is answered.
    key_writers: Arc<()>,
    /// What the actors of [`defaults`] have seen.
    orders: Arc<Mutex<Vec<Seen>>>,
}

impl<N, E> Drop for Running<N, E> {
    fn drop(&mut self) {
        self.phase.set(LoadPhase::Stop);
    }
}

/// Waits until all tasks of a group have ended.
struct WaitGroup {
    ticket: Option<mpsc::Sender<()>>,
    gone: mpsc::Receiver<()>,
}

impl WaitGroup {
    fn new() -> WaitGroup {
        let (ticket, gone) = mpsc::channel(1);
        WaitGroup { ticket: Some(ticket), gone }
    }

    /// Waits until all tasks have ended. No task may be added afterwards.
    async fn gone(&mut self) {
        self.ticket = None;
        while self.gone.recv().await.is_some() {}
    }
}

impl Load {
    /// Creates the durable consumers, then starts all actors. Random choices derive from `seed`.
    ///
    /// # Errors
    /// A consumer cannot be created in 30 s.
    pub async fn start<N: Net, E: Runtime>(
        self,
        world: World<N, E>,
        seed: u64,
    ) -> anyhow::Result<Running<N, E>> {
        let (phase, news) = watch(LoadPhase::Load);
        let running = Running {
            world,
            load: self,
            seed,
            phase,
            news,
            suppliers: WaitGroup::new(),
            others: WaitGroup::new(),
            asks: Arc::default(),
            history_calls: Arc::default(),
            job_calls: Arc::default(),
            key_calls: versions::Calls::default(),
            key_writers: Arc::default(),
            orders: Arc::default(),
        };
        running.prepare().await?;
        running.record_filters();
        if let Some(ms) = running.load.head_start_ms {
            running.begin_suppliers(|spec| spec.events_max > 0);
            running.world.env.sleep(Duration::from_millis(ms)).await;
        }
        running.begin();
        Ok(running)
    }

    /// Names of the durable consumers.
    pub fn durable(&self) -> BTreeSet<String> {
        self.consumers.iter().map(|consumer| consumer.name.clone()).collect()
    }
}

impl Running<Network, TokioRuntime> {
    /// Starts a hung job, a failing job and poison jobs, and checks what the leaders report of them.
    ///
    /// # Errors
    /// Their channels or jobs cannot be created.
    pub async fn begin_bad_jobs(&self, admin: AdminClient<Network>) -> anyhow::Result<()> {
        let actor = self.actor("bad-jobs".into());
        bad_jobs::prepare(&actor, &admin).await?;
        self.spawn(bad_jobs::run(actor, admin));
        Ok(())
    }

    /// Starts workers whose JWTs expire during their jobs. `http` has the nodes' addresses.
    ///
    /// # Errors
    /// The testbed has no issuer, or their user or jobs cannot be created.
    pub async fn begin_expiring_tokens(
        &self,
        testbed: &Testbed,
        http: Vec<String>,
    ) -> anyhow::Result<()> {
        expiring_tokens::prepare(testbed).await?;
        let actor = self.actor("expiring-tokens".into());
        self.spawn(expiring_tokens::run(actor, testbed.sign_in()?.clone(), http));
        Ok(())
    }

    /// Starts the actors that use HTTP, at the nodes with these addresses (`host:port`).
    ///
    /// # Errors
    /// A webhook cannot be defined.
    pub async fn begin_http(&self, addresses: &[String]) -> anyhow::Result<()> {
        let nodes = |first: u32| Nodes::new((self.world.net)("http"), addresses, first as usize);
        for spec in self.load.consumers.iter().filter(|spec| spec.mode == Mode::Webhook) {
            let actor = self.actor(format!("{}/1", spec.name));
            self.spawn(Receiver::start(actor, spec.clone(), nodes(0)).await?.run());
        }
        for spec in self
            .load
            .consumers
            .iter()
            .filter(|spec| matches!(spec.mode, Mode::HttpPull | Mode::Sqs))
        {
            for client in 1..=spec.clients.max(1) {
                let actor = self.actor(format!("{}/{client}", spec.name));
                let (pull_at, settle_at) = (nodes(client - 1), nodes(client));
                self.spawn(HttpPuller { actor, spec: spec.clone(), pull_at, settle_at }.run());
            }
        }
        let suppliers = (1..).zip(&self.load.suppliers);
        for (number, spec) in suppliers.filter(|(_, spec)| spec.lane.uses_http()) {
            let actor = self.actor(format!("supplier-{number}"));
            let supplier = HttpSupplier::new(actor, spec.clone(), number, nodes(number));
            self.spawn_in(&self.suppliers, supplier.run());
        }
        Ok(())
    }
}

impl<N: Net, E: Runtime> Running<N, E> {
    fn actor(&self, by: String) -> Actor<N, E> {
        let seed = xxhash_rust::xxh3::xxh3_64_with_seed(by.as_bytes(), self.seed);
        Actor {
            world: self.world.clone(),
            by,
            patience: self.load.patience.clone(),
            rng: fastrand::Rng::with_seed(seed),
            phase: self.news.clone(),
        }
    }

    /// Creates the durable consumers.
    async fn prepare(&self) -> anyhow::Result<()> {
        let until = self.world.env.monotonic() + SETUP_MAX;
        let by = "setup".to_string();
        for spec in &self.load.consumers {
            while let Err(error) = self.create(&by, spec).await {
                if self.world.env.monotonic() >= until {
                    bail!(error.context(format!("create consumer '{}'", spec.name)));
                }
                self.world.env.sleep(DRAIN_LOOK).await;
            }
            self.world.recorder.record(
                &by,
                What::Subscribed {
                    consumer: spec.name.clone(),
                    channel: spec.channel.clone(),
                    after: 0,
                    max_deliveries: Some(spec.max_deliveries).filter(|max| *max > 0),
                    ack_wait_ms: spec.ack_wait_ms,
                    max_in_flight: spec.max_in_flight,
                    credit: if spec.mode == Mode::Webhook { 0 } else { spec.credit },
                    qos: spec.qos.clone(),
                },
            );
        }
        Ok(())
    }

    fn record_filters(&self) {
        let consumers = self.load.consumers.iter().map(|c| (&c.name, &c.channel, &c.filter));
        let listeners = self.load.listeners.iter().map(|l| (&l.name, &l.channel, &l.filter));
        for (name, channel, filter) in consumers.chain(listeners) {
            let Some(filter) = filter.clone() else { continue };
            let (consumer, channel) = (name.clone(), channel.clone());
            self.world.recorder.record("setup", What::Filtering { consumer, channel, filter });
        }
    }

    async fn create(&self, by: &str, spec: &super::ConsumerSpec) -> anyhow::Result<()> {
        let client = self.world.client(by, &self.load.patience).await.context("connect")?;
        let opened = Attachment::create(&client, spec).await;
        client.close();
        opened.map(|_| ()).context("attach")
    }

    /// Starts the jobs with keys.
    ///
    /// # Errors
    /// Their consumers cannot be created.
    pub async fn begin_keys(&self, spec: KeysSpec) -> anyhow::Result<()> {
        for consumer in spec.consumers() {
            self.create("setup", &consumer).await?;
            for client in 1..=consumer.clients {
                let actor = self.actor(format!("{}/{client}", consumer.name));
                self.spawn(keys::work(actor, consumer.name.clone(), spec));
            }
        }
        self.spawn_in(&self.suppliers, keys::supply(self.actor("keys".into())));
        Ok(())
    }

    fn begin(&self) {
        let load = self.load.clone();
        for spec in load.consumers.iter().filter(|c| matches!(c.mode, Mode::Push | Mode::Pull)) {
            for client in 1..=spec.clients.max(1) {
                let actor = self.actor(format!("{}/{client}", spec.name));
                self.spawn(ConsumerClient::new(actor, spec.clone()).run());
            }
        }
        if load.replay {
            self.spawn(replay::run(self.actor("replay".into())));
        }
        for spec in load.listeners {
            let actor = self.actor(spec.name.clone());
            self.spawn(Listener { actor, spec }.run());
        }
        self.begin_suppliers(|spec| load.head_start_ms.is_none() || spec.events_max == 0);
    }

    fn begin_suppliers(&self, is_due: impl Fn(&SupplierSpec) -> bool) {
        let suppliers = (1..).zip(self.load.suppliers.clone());
        for (number, spec) in suppliers.filter(|(_, spec)| is_due(spec) && !spec.lane.uses_http()) {
            let supplier = Supplier::new(self.actor(format!("supplier-{number}")), spec, number);
            self.spawn_in(&self.suppliers, supplier.run());
        }
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.spawn_in(&self.others, work);
    }

    fn spawn_in(&self, group: &WaitGroup, work: impl Future<Output = ()> + Send + 'static) {
        let ticket = group.ticket.clone();
        self.world.env.spawn(async move {
            work.await;
            drop(ticket);
        });
    }

    /// Starts the workloads of [`once`], if the load has them.
    ///
    /// # Errors
    /// Their channels, consumers or schedule cannot be created.
    pub async fn begin_once<A: OnceAdmin>(&self, admin: &Arc<A>) -> anyhow::Result<()> {
        if !self.load.once {
            return Ok(());
        }
        self.world.recorder.record("setup", What::Once(Once::Began));
        once::prepare(&**admin).await?;
        let watcher = schedule::watch(self.actor("schedule".into()), admin.clone());
        self.spawn_in(&self.suppliers, watcher);
        for (spec, to) in pipeline::stages() {
            self.create("setup", &spec).await?;
            for client in 1..=spec.clients {
                let actor = self.actor(format!("{}/{client}", spec.name));
                self.spawn(pipeline::work(actor, spec.clone(), to));
            }
        }
        for writer in ["writer-1", "writer-2"] {
            self.spawn_in(&self.suppliers, subjects::write(self.actor(writer.into())));
        }
        for position in 0..admin.nodes().len() {
            let actor = self.actor(format!("reader-{position}"));
            self.spawn(subjects::read(actor, admin.clone(), position));
        }
        Ok(())
    }

    /// Starts the workload of [`cancellations`], if the load has it.
    ///
    /// # Errors
    /// Its channel or its consumer cannot be created.
    pub async fn begin_cancellations<A: CancelAdmin>(&self, admin: &Arc<A>) -> anyhow::Result<()> {
        if !self.load.cancellations {
            return Ok(());
        }
        admin.create_channel(&Name::new(cancellations::CHANNEL)?, Qos::default()).await?;
        self.create("setup", &cancellations::consumer()).await?;
        let actor = |name: &str| JobActor {
            actor: self.actor(format!("{}/{name}", cancellations::CHANNEL)),
            admin: admin.clone(),
            calls: self.job_calls.clone(),
        };
        self.spawn_in(&self.suppliers, actor("supplier").supply());
        self.spawn_in(&self.suppliers, actor("1").work(LoadPhase::Quiet));
        self.spawn_in(&self.suppliers, actor("2").work(LoadPhase::Quiet));
        self.spawn(actor("3").work(LoadPhase::Stop));
        Ok(())
    }

    /// Starts the workload of [`histories`], if the load has it.
    ///
    /// # Errors
    /// Its channel or its consumer cannot be created.
    pub async fn begin_histories<A: HistoryAdmin>(&self, admin: &Arc<A>) -> anyhow::Result<()> {
        if !self.load.histories {
            return Ok(());
        }
        admin.create_channel(&Name::new(histories::CHANNEL)?, histories::qos()).await?;
        self.create("setup", &histories::consumer()).await?;
        let actor = |name: &str| HistoryActor {
            actor: self.actor(format!("{}/{name}", histories::CHANNEL)),
            admin: admin.clone(),
            calls: self.history_calls.clone(),
        };
        self.spawn_in(&self.suppliers, actor("supplier").supply());
        ["1", "2", "3"].into_iter().for_each(|name| self.spawn(actor(name).work()));
        self.spawn(actor("reader").read());
        Ok(())
    }

    /// Starts the workload of [`versions`], if the load has it.
    ///
    /// # Errors
    /// Its channel cannot be created.
    pub async fn begin_versions<A: KeysAdmin>(&self, admin: &Arc<A>) -> anyhow::Result<()> {
        if !self.load.versions {
            return Ok(());
        }
        let (channel, history_once) = (Name::new(versions::CHANNEL)?, self.load.history_once);
        admin.create_channel(&channel, versions::qos()?).await?;
        for number in 1..=3 {
            let actor = self.actor(format!("{}/{number}", versions::CHANNEL));
            let (admin, calls) = (admin.clone(), self.key_calls.clone());
            self.spawn_key_writer(Writer { actor, admin, calls, history_once }.run());
        }
        if history_once {
            for reader in Reader::ALL {
                let actor = self.actor(format!("{channel}/{reader:?}").to_lowercase());
                self.spawn(ReaderClient { actor, reader, calls: self.key_calls.clone() }.run());
            }
            let actor = self.actor(format!("{channel}/replayer"));
            let (admin, calls) = (admin.clone(), self.key_calls.clone());
            self.spawn_key_writer(Replayer { actor, admin, calls, channel }.run());
        }
        Ok(())
    }

    fn spawn_key_writer(&self, work: impl Future<Output = ()> + Send + 'static) {
        let writing = self.key_writers.clone();
        self.spawn_in(&self.suppliers, async move {
            work.await;
            drop(writing);
        });
    }

    /// Starts the workload of [`defaults`], if the load has it.
    ///
    /// # Errors
    /// Its channel cannot be created.
    pub async fn begin_defaults<A: OnceAdmin>(&self, admin: &Arc<A>) -> anyhow::Result<()> {
        let Some(spec) = self.load.defaults else { return Ok(()) };
        admin.create_channel(&Name::new(defaults::CHANNEL)?, Qos::default()).await?;
        self.spawn_in(&self.suppliers, self.order_actor("supplier", spec).supply());
        for worker in ["1", "2"] {
            self.spawn(self.order_actor(worker, spec).work());
        }
        Ok(())
    }

    fn order_actor(&self, name: &str, spec: DefaultsSpec) -> OrderActor<N, E> {
        let actor = self.actor(format!("{}/{name}", defaults::CHANNEL));
        OrderActor { actor, spec, seen: self.orders.clone() }
    }

    /// Lets the operator of the load begin, if it has one.
    pub fn operate<H: Control>(&self, control: &Arc<H>) {
        if let Some(spec) = self.load.operator.clone() {
            let (actor, consumers) = (self.actor("operator".into()), self.load.consumers.clone());
            self.spawn(Operator::new(actor, control.clone(), spec, consumers).run());
        }
    }

    /// Polls each of these nodes every `look`, and a status every `ask`, until the load stops.
    pub fn watch<Y: Probe>(&self, probe: &Arc<Y>, nodes: &[u64], look: Duration, ask: Duration) {
        let (asks, actor) = (self.asks.clone(), self.actor("observer".into()));
        self.spawn(StatusPoller { actor, probe: probe.clone(), asks, every: ask }.run());
        nodes.iter().for_each(|&node| self.watch_node(probe, node, look));
    }

    /// Starts polling one more node.
    pub fn watch_node<Y: Probe>(&self, probe: &Arc<Y>, node: u64, every: Duration) {
        let actor = self.actor(format!("node-{node}"));
        self.spawn(NodePoller { actor, probe: probe.clone(), every, node }.run());
    }

    /// Stops publishing and waits up to `within` for the suppliers' last answers. Returns whether
    /// all suppliers finished.
    pub async fn quiet(&mut self, within: Duration) -> bool {
        self.phase.set(LoadPhase::Quiet);
        tokio::select! {
            biased;
            () = self.suppliers.gone() => true,
            () = self.world.env.sleep(within) => false,
        }
    }

    /// Makes consumers settle everything, and waits up to `within` until no durable consumer has
    /// pending events. Returns whether that happened.
    pub async fn drain(&mut self, within: Duration, probe: &impl Probe) -> bool {
        self.phase.set(LoadPhase::Drain);
        let until = self.world.env.monotonic() + within;
        let recorder = self.world.recorder.clone();
        for turn in 0.. {
            let nodes = probe.nodes();
            if let Some(&via) = nodes.get(turn % nodes.len().max(1)) {
                let is_writing = Arc::strong_count(&self.key_writers) > 1;
                let view = ask(probe, &*recorder, "drain", &self.asks, via).await;
                if let Some(view) = view.filter(|view| !is_writing && self.is_drained(view)) {
                    self.read_dead_letters(&view).await;
                    if self.load.once {
                        self.read_results(&view).await;
                    }
                    if let Some(ledger) = cancellations::ledger(&view) {
                        cancellations::record_verdict(&self.job_calls.lock(), ledger, &*recorder);
                    }
                    if self.load.histories {
                        histories::record_verdict(&self.history_calls.lock(), &*recorder);
                    }
                    if let Some(events) = versions::events(&view) {
                        versions::record_verdict(&self.key_calls, &self.load, events, &*recorder);
                    }
                    if let Some(spec) = self.load.defaults {
                        self.judge_orders(spec, &view).await;
                    }
                    if self.load.replay {
                        replay::finish(self.actor("replay".into()), &view).await;
                    }
                    return true;
                }
            }
            if self.world.env.monotonic() >= until {
                break;
            }
            self.world.env.sleep(DRAIN_LOOK).await;
        }
        false
    }

    /// Reads the dead letters. The invariants detect unread ones by comparing counts.
    async fn read_dead_letters(&self, view: &ClusterView) {
        let (env, recorder) = (&self.world.env, &*self.world.recorder);
        let has_own_judge = |name: &str| defaults::has_channel(name) || versions::has_channel(name);
        let recorded = view.channels.iter().filter(|channel| !has_own_judge(&channel.name));
        for channel in recorded.filter(|channel| dead_letters::has_any(channel)) {
            let reading = async {
                let client = self.world.client("coroner", &self.load.patience).await?;
                let read = dead_letters::read(&client, channel, recorder).await;
                client.close();
                read
            };
            tokio::select! {
                biased;
                _ = reading => {}
                () = env.sleep(READ_MAX) => {}
            }
        }
    }

    /// Reads the results of [`once`]. The invariants count unread ones as lost.
    async fn read_results(&self, view: &ClusterView) {
        let actor = self.actor("drain".into());
        let reading = async {
            let client = actor.client(LoadPhase::Stop).await.context("connect")?;
            once::read_results(&client, view, &*self.world.recorder).await
        };
        let read = tokio::select! {
            biased;
            read = reading => read,
            () = self.world.env.sleep(READ_MAX) => Err(anyhow::anyhow!("no answer")),
        };
        if let Err(error) = read {
            actor.note("results_unread", format!("{error:#}"));
        }
    }

    /// Reads the dead letters of [`defaults`], and judges that workload.
    async fn judge_orders(&self, spec: DefaultsSpec, view: &ClusterView) {
        let reader = self.order_actor("letters", spec);
        let reading = async {
            let client = reader.actor.client(LoadPhase::Stop).await.context("connect")?;
            defaults::read_letters(&reader, &client, view).await
        };
        let read = tokio::select! {
            biased;
            read = reading => read,
            () = self.world.env.sleep(READ_MAX) => Err(anyhow::anyhow!("no answer")),
        };
        let verdict = read
            .context("read the dead letters")
            .and_then(|()| defaults::judge(&self.orders.lock()));
        super::record_verdict(defaults::INVARIANT, verdict, &*self.world.recorder);
    }

    fn is_drained(&self, view: &ClusterView) -> bool {
        if self.load.defaults.is_some() && !defaults::is_drained(view) {
            return false;
        }
        if self.load.history_once && !versions::is_drained(view) {
            return false;
        }
        let keyed = self.load.keys.map(KeysSpec::consumers);
        let stages = pipeline::stages().map(|(spec, _)| spec);
        let stages = stages.iter().filter(|_| self.load.once);
        let cancelled = self.load.cancellations.then(cancellations::consumer);
        let failing = self.load.histories.then(histories::consumer);
        let others = keyed.iter().flatten().chain(stages).chain(&cancelled).chain(&failing);
        self.load.consumers.iter().chain(others).all(|spec| {
            let channel = view.channels.iter().find(|channel| channel.name == spec.channel);
            let proxies = channel.map(|channel| &channel.proxies[..]).unwrap_or_default();
            proxies.iter().any(|proxy| proxy.name == spec.name && proxy.pending == 0)
        })
    }

    /// Stops all actors and waits for them.
    pub async fn stop(mut self) {
        self.phase.set(LoadPhase::Stop);
        self.suppliers.gone().await;
        self.others.gone().await;
    }

    /// The load that runs.
    pub fn load(&self) -> &Load {
        &self.load
    }

    /// The timeouts of its clients.
    pub fn patience(&self) -> &ClientTimeouts {
        &self.load.patience
    }
}
