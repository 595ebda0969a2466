//! Arguments of `bench`.

use aqueduct_client::unstable::QosEntry;
use clap::{Args, Subcommand, ValueEnum};

use crate::node::ByteSize;
use crate::support::values;
use crate::types::Name;

#[derive(Debug, Subcommand)]
pub enum Bench {
    /// Measure publish throughput: events per second that a majority has synced and the channel keeps
    Publish(BenchPublish),
    /// Measure consume throughput: events per second delivered and acknowledged
    Consume(BenchConsume),
    /// Measure publishing and consuming at once: events per second kept, delivered and acknowledged
    Pipeline(BenchPipeline),
    /// Measure the time from publish to delivery at a steady rate
    Latency(BenchLatency),
    /// Measure the time from losing the leader to the next acknowledged publish
    Failover(BenchFailover),
    /// Build a large backlog, restart the leader and drain it; report rates, memory and disk use
    Backlog(BenchBacklog),
    /// Measure how long a follower takes to catch up from a snapshot under steady load
    CatchUp(BenchCatchUp),
    /// Build a long history, restart the leader and replay it; report memory, rates and latency
    History(BenchHistory),
    /// Measure deliveries per second to many proxies of one channel
    Fanout(BenchFanout),
    /// Measure the creation time, memory and CPU use of many idle channels
    Channels(BenchChannels),
    /// Measure what filters cost, as ratios to the same work without them
    Filters(BenchFilters),
    /// Measure what TLS and permissions cost, as ratios to the same work without them
    Security(BenchSecurity),
    /// Measure HTTP, QUIC, RPC and webhooks, as ratios to the native client
    Adapters(BenchAdapters),
    /// Measure how cost grows with kept events, channels, proxies, users and more, as ratios
    Workloads(BenchWorkloads),
    /// Measure what a lost site loses with an archive, and what archiving and restoring cost
    Archive(BenchArchive),
    /// Measure what an index of keys costs, and how quickly it is built, read and used to erase
    Keys(BenchKeys),
}

#[derive(Debug, Args)]
#[non_exhaustive]
pub struct BenchKeys {
    /// Number of nodes of the temporary local clusters [default: 3].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=9))]
    pub spawn: Option<u64>,
    /// Comparisons to run [default: all].
    #[arg(long, value_enum, ignore_case = true, value_name = "ROW,...", value_delimiter = ',')]
    pub rows: Vec<KeysRow>,
    /// How often to measure each side of `publish`, `expect` and `jobs`. The other rows run once.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Multiply the numbers of events by this factor, from 0.0001 to 10.
    #[arg(long, default_value_t = 1.0, value_name = "FACTOR", value_parser = scale)]
    pub scale: f64,
}

/// A comparison of `bench keys`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum KeysRow {
    /// Index a history of 5,000,000 events with a tenth as many keys; list keys, restart, and erase a key.
    History,
    /// Publish 1,000,000 events with an index, and without.
    Publish,
    /// Commit 50,000 transactions from 64 writers with an expected version, and without.
    Expect,
    /// Keep 10,000,000 jobs with `job_history`, and ask for known and unknown ids.
    Ids,
    /// Run 1,000,000 jobs that succeed at once with `job_history`, and without.
    Jobs,
}

#[derive(Debug, Args)]
pub struct BenchArchive {
    /// Number of nodes of the temporary local clusters [default: 3].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=9))]
    pub spawn: Option<u64>,
    /// Comparisons to run [default: all].
    #[arg(long, value_enum, ignore_case = true, value_name = "ROW,...", value_delimiter = ',')]
    pub rows: Vec<ArchiveRow>,
    /// How often to measure `loss`, and each side of `pipeline` and `encryption`. The other rows run once.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Multiply the numbers of events and their rate by this factor, from 0.0001 to 10.
    #[arg(long, default_value_t = 1.0, value_name = "FACTOR", value_parser = scale)]
    pub scale: f64,
    /// Size of the history of `base`, `memory` and `encryption`. Each node, the archive and the restore keep a copy.
    #[arg(long, default_value = "1GiB", value_name = "SIZE")]
    pub history: ByteSize,
    /// Size of the event bodies in that history, in bytes or with a unit (4KiB).
    #[arg(long, default_value_t = 2048, value_parser = values::body_size)]
    pub size: usize,
}

/// A comparison of `bench archive`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ArchiveRow {
    /// Kill all nodes and the archiver at 5,000 events a second, and count what a restore lacks.
    Loss,
    /// Publish and consume 1,000,000 events with an archiver, and without.
    Pipeline,
    /// Take a base of the history, and another after 1 % of new events; compare the bytes sent.
    Base,
    /// Measure the peak memory of the archiver, and of a restore that replays half of the history.
    Memory,
    /// Take a base of the history and restore it, with a key and without; compare rates and memory.
    Encryption,
}

#[derive(Debug, Args)]
pub struct BenchWorkloads {
    /// Number of nodes of the temporary local clusters [default: 3].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=9))]
    pub spawn: Option<u64>,
    /// Comparisons to run [default: all].
    #[arg(long, value_enum, ignore_case = true, value_name = "ROW,...", value_delimiter = ',')]
    pub rows: Vec<WorkloadRow>,
    /// How often to measure each side. The sides take turns, and the ratio is that of their medians.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Multiply the numbers of events, channels, proxies and so on by this factor, from 0.0001 to 10.
    #[arg(long, default_value_t = 1.0, value_name = "FACTOR", value_parser = scale)]
    pub scale: f64,
}

/// A comparison of `bench workloads`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum WorkloadRow {
    /// Publish 1,000,000 events while a proxy keeps them, and without a proxy.
    Kept,
    /// Publish 1,000,000 events while a proxy's consumer acknowledges them, and without a consumer.
    Pipeline,
    /// Publish 1,000,000 events to 1,000 channels in turn, and to one, while proxies keep them.
    Channels,
    /// Time steady publishing beside 10,000 proxies while /metrics is read, and while it is not.
    Metrics,
    /// Time steady publishing beside 10,000 proxies while the status is read, and while it is not.
    Status,
    /// Create 1,000 proxies with different filters on one channel: the last quarter against the first.
    Proxies,
    /// Hold and consume 1,000,000 delayed events, and a tenth as many.
    Delayed,
    /// Hold and consume events of 1,000,000 keys, and of a tenth as many.
    Keys,
    /// Add 1,024 users who each publish 200 events, and a tenth as many.
    Users,
    /// Post 200 events to each of 256 webhooks, and to a tenth as many.
    Webhooks,
    /// Consume 2,000,000 jobs of 100 keys with fair_by_key, from disk and from memory; then of 1,000 keys.
    Fair,
}

/// How a benchmark's load connects, and as whom.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct BenchAccess {
    /// How to connect. With --servers this sets their scheme, except for `http`. A spawned cluster
    /// with `tls` or `quic` gets certificates and uses TLS between its nodes too.
    #[arg(long, value_enum, ignore_case = true)]
    pub via: Option<Via>,
    /// With --via http: the HTTP port on the host of the first of --servers [default: 7403].
    #[arg(long, value_name = "PORT", requires = "via", conflicts_with = "spawn")]
    pub http_port: Option<u16>,
    /// Give the spawned cluster a client token, and run the load as a user who has only the rights
    /// that it needs.
    #[arg(long)]
    pub as_user: bool,
}

/// The way from a client to the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum Via {
    /// Plain TCP.
    Tcp,
    /// TLS over TCP.
    Tls,
    /// QUIC.
    Quic,
    /// Remote procedure calls over TCP.
    Rpc,
    /// The HTTP API: CloudEvents with ids, one request at a time on each connection, and pulling.
    Http,
}

#[derive(Debug, Args)]
pub struct BenchAdapters {
    /// Number of nodes of the temporary local clusters [default: 3].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=9))]
    pub spawn: Option<u64>,
    /// Comparisons to run [default: all].
    #[arg(long, value_enum, ignore_case = true, value_name = "ROW,...", value_delimiter = ',')]
    pub rows: Vec<AdapterRow>,
    /// How often to measure each side. The sides take turns, and the ratio is that of their medians.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Multiply the numbers of events and of waiting requests by this factor, from 0.0001 to 10.
    #[arg(long, default_value_t = 1.0, value_name = "FACTOR", value_parser = scale)]
    pub scale: f64,
}

/// A comparison of `bench adapters`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AdapterRow {
    /// Publish 60,000 events one at a time on each of 256 connections, over HTTP and natively.
    #[value(alias = "http-single")]
    HttpSingle,
    /// Publish 150,000 events in batches of 100 on 5 connections, and natively with 512 in flight.
    #[value(alias = "http-batch")]
    HttpBatch,
    /// Pull and acknowledge 300,000 events, 500 at a time, over HTTP and natively.
    #[value(alias = "http-pull")]
    HttpPull,
    /// Publish and consume over QUIC, and over TLS.
    Quic,
    /// Publish and consume over RPC, and over TCP.
    Rpc,
    /// Post 60,000 events to a local receiver; compare with HTTP publishing and the receiver alone.
    Webhook,
    /// Measure the leader's memory and idle processor time with 5,000 waiting polls.
    Polls,
    /// Measure the leader's memory and idle processor time with 5,000 open streams.
    Streams,
}

#[derive(Debug, Args)]
pub struct BenchSecurity {
    /// Number of nodes of the temporary local clusters [default: 3].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=9))]
    pub spawn: Option<u64>,
    /// Comparisons to run [default: all].
    #[arg(long, value_enum, ignore_case = true, value_name = "ROW,...", value_delimiter = ',')]
    pub rows: Vec<SecurityRow>,
    /// How often to measure each side. The sides take turns, and the ratio is that of their medians.
    #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Multiply the numbers of events by this factor, from 0.0001 to 10.
    #[arg(long, default_value_t = 1.0, value_name = "FACTOR", value_parser = scale)]
    pub scale: f64,
}

/// A comparison of `bench security`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
pub enum SecurityRow {
    /// Publish 150,000 events with TLS everywhere, and without.
    #[value(alias = "tls-publish")]
    TlsPublish,
    /// Time the first acknowledgement after a leader kill, with TLS everywhere and without.
    #[value(alias = "tls-failover")]
    TlsFailover,
    /// Publish 150,000 events as a user, and as root.
    #[value(alias = "user-publish")]
    UserPublish,
    /// Consume 500,000 events as a user, and as root.
    #[value(alias = "user-consume")]
    UserConsume,
}

/// What the events of a benchmark contain, and the filter that selects them.
#[derive(Debug, Clone, Default, Args)]
pub struct BenchContent {
    /// Select events by this filter, such as "region = 'eu'"; implies --attributes. With `publish`
    /// each of the --proxies has it (there is at least one), and {n} in it is the proxy's number.
    #[arg(long, value_name = "EXPR", allow_hyphen_values = true)]
    pub filter: Option<String>,
    /// Give events these attributes, whose values repeat in order: region ('eu', 'uk', 'us', 'jp'),
    /// tier (always 'gold'), customer ('c0' to 'c999') and number (0 to 999). The time then includes
    /// the filtering, so use this flag for the run to compare a --filter with.
    #[arg(long)]
    pub attributes: bool,
    /// Make the bodies JSON, with data.region, data.customer, `data.items[N].sku` (as many items as
    /// fit in --size) and, at the end, data.total (0.5 to 999.5); implies --attributes.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct BenchFilters {
    /// Number of nodes of the temporary local clusters [default: 3].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=9))]
    pub spawn: Option<u64>,
    /// Comparisons to run [default: all].
    #[arg(long, value_enum, ignore_case = true, value_name = "ROW,...", value_delimiter = ',')]
    pub rows: Vec<FilterRow>,
    /// How often to measure each side. The sides take turns, and the ratio is that of their medians.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Multiply the numbers of events by this factor, from 0.0001 to 10.
    #[arg(long, default_value_t = 1.0, value_name = "FACTOR", value_parser = scale)]
    pub scale: f64,
}

fn scale(text: &str) -> Result<f64, String> {
    let factor = text.trim().parse().ok().filter(|factor| (0.0001..=10.0).contains(factor));
    factor.ok_or_else(|| "write a number from 0.0001 to 10, such as 0.1".into())
}

/// A comparison of `bench filters`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum FilterRow {
    /// Consume 500,000 events through a filter of two attributes that all pass.
    Attributes,
    /// Consume 200,000 events through a filter that reads the end of a JSON body of 1 KiB.
    Json,
    /// Publish 200,000 events to 1,000 proxies that select by customer, or else by type.
    Proxies,
    /// Time the first delivery after a leader kill, with 1,000,000 events pending.
    Failover,
    /// Apply a new filter that every fourth event passes to 200,000 and to 2,000,000 events.
    Backlog,
}

/// The cluster, channel and event size of a benchmark.
#[derive(Debug, Clone, Args)]
pub struct BenchTarget {
    /// Start a temporary local cluster of N nodes instead of using --servers. The benchmarks that
    /// kill nodes always do, with 3 by default.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=9))]
    pub spawn: Option<u64>,
    /// Size of event bodies, in bytes or with a unit (4KiB).
    #[arg(long, default_value_t = 256, value_parser = values::body_size)]
    pub size: usize,
    /// Channel to use; created if it does not exist.
    #[arg(long, default_value = "bench")]
    pub channel: Name,
}

/// When a benchmark stops.
#[derive(Debug, Clone, Default, Args)]
pub struct BenchLength {
    /// Stop after N events instead of after --seconds.
    #[arg(long, value_name = "N", conflicts_with = "seconds")]
    pub count: Option<u64>,
    /// How long to publish, in seconds or with a unit (500ms, 2m) [default: 10].
    #[arg(long, value_name = "DURATION", value_parser = values::seconds)]
    pub seconds: Option<f64>,
}

#[derive(Debug, Args)]
pub struct BenchPublish {
    #[command(flatten)]
    pub supply: BenchSupply,
    /// Number of channels: --channel, and temporary ones for the rest. Each event goes to the next
    /// channel. A cluster has at most 10,000, including `default`.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub channels: u64,
}

#[derive(Debug, Args)]
pub struct BenchPipeline {
    #[command(flatten)]
    pub supply: BenchSupply,
    /// Maximum number of events that were sent and whose ack is not confirmed; at the limit,
    /// publishing waits. With --filter it is an estimate [default: 8 times --inflight].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub backlog: Option<u64>,
}

/// Publishing in a closed loop.
#[derive(Debug, Args)]
pub struct BenchSupply {
    #[command(flatten)]
    pub target: BenchTarget,
    #[command(flatten)]
    pub access: BenchAccess,
    #[command(flatten)]
    pub length: BenchLength,
    /// Number of connections, each with its own lane.
    #[arg(long, default_value_t = 1)]
    pub connections: usize,
    /// Maximum number of unacknowledged events, over all connections. With --via http it is
    /// --connections times --batch instead.
    #[arg(long, default_value_t = 64)]
    pub inflight: usize,
    /// Number of events in each request, with --via http [default: 1].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1000))]
    pub batch: Option<u64>,
    /// Number of proxies to create, with no clients attached. They keep the events until
    /// the run ends, up to the channel's max_queue_bytes. With 0, `publish` lets the channel drop
    /// its events [default: 1 for each channel with `publish`, 0 with `pipeline`].
    #[arg(long, value_parser = clap::value_parser!(u64).range(0..=1000))]
    pub proxies: Option<u64>,
    /// Number of event types to cycle through; 0 publishes events without a type.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=10_000))]
    pub types: u64,
    /// Subscribe each proxy to one of the types instead of to all.
    #[arg(long, requires = "types", requires = "proxies")]
    pub pick: bool,
    #[command(flatten)]
    pub content: BenchContent,
}

#[derive(Debug, Args)]
pub struct BenchConsume {
    #[command(flatten)]
    pub target: BenchTarget,
    #[command(flatten)]
    pub access: BenchAccess,
    /// Number of events to publish and consume.
    #[arg(long, default_value_t = 500_000)]
    pub count: u64,
    /// Stop after this long even if events remain, in seconds or with a unit (500ms, 2m)
    /// [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = values::seconds)]
    pub seconds: Option<f64>,
    /// Consume while publishing instead of afterwards.
    #[arg(long)]
    pub live: bool,
    /// Number of connections that share one proxy.
    #[arg(long, default_value_t = 1)]
    pub connections: usize,
    /// Maximum number of unacknowledged deliveries, over all connections
    /// [default: the proxy's max_in_flight].
    #[arg(long, value_name = "N")]
    pub inflight: Option<u32>,
    /// How events reach the consumer. With --via http it always pulls.
    #[arg(long, value_enum, ignore_case = true, default_value_t = BenchMode::Push)]
    pub mode: BenchMode,
    /// Maximum number of events per fetch, with --mode pull or --via http.
    #[arg(long, default_value_t = 256)]
    pub batch: u32,
    #[command(flatten)]
    pub order: BenchOrder,
    #[command(flatten)]
    pub content: BenchContent,
}

/// Event priorities and timeouts, and the proxy's QoS, which may order by them.
#[derive(Debug, Clone, Default, Args)]
pub struct BenchOrder {
    /// Number of different priorities to cycle through.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub priorities: u16,
    /// Number of different event timeouts to cycle through, each an hour or more; 0 sets none.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u16).range(..=1000))]
    pub timeouts: u16,
    /// Set a QoS property of the proxy, such as order_policy=priority; repeatable.
    #[arg(long = "qos", value_name = "PROPERTY=VALUE", value_delimiter = ',', value_parser = values::property_value)]
    pub qos: Vec<QosEntry>,
}

/// How events reach a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum BenchMode {
    /// The cluster pushes events.
    Push,
    /// The consumer fetches batches.
    Pull,
}

#[derive(Debug, Args)]
pub struct BenchLatency {
    #[command(flatten)]
    pub target: BenchTarget,
    #[command(flatten)]
    pub access: BenchAccess,
    /// Publish rate, in events per second.
    #[arg(long, default_value_t = 1000)]
    pub rate: u64,
    /// How long to publish, in seconds or with a unit (500ms, 2m).
    #[arg(long, default_value_t = 10.0, value_name = "DURATION", value_parser = values::seconds)]
    pub seconds: f64,
    /// Stop after N events instead of after --seconds.
    #[arg(long, value_name = "N", conflicts_with = "seconds")]
    pub count: Option<u64>,
    /// Number of connections that publish in turn; with --via http at least 16.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1000))]
    pub connections: u64,
    /// Maximum number of unacknowledged events, over all connections; at the limit, publishing
    /// falls behind --rate.
    #[arg(long, default_value_t = 8192)]
    pub inflight: usize,
    /// Consume from these nodes of another cluster, to which a bridge forwards the channel.
    #[arg(long, value_name = "ADDR,...", value_delimiter = ',', value_parser = values::server)]
    pub across: Vec<String>,
    #[command(flatten)]
    pub content: BenchContent,
}

#[derive(Debug, Args)]
pub struct BenchBacklog {
    #[command(flatten)]
    pub target: BenchTarget,
    /// Number of events in the backlog.
    #[arg(long, default_value_t = 5_000_000)]
    pub count: u64,
    /// Leave every Nth event unsettled while draining [default: settle all].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(2..))]
    pub leave_one_in: Option<u64>,
}

#[derive(Debug, Args)]
#[command(mut_arg("size", |size| size.default_value("32")))]
pub struct BenchHistory {
    #[command(flatten)]
    pub target: BenchTarget,
    /// Number of events in the history. Each has a type, a key and an id, and a tenth of them are
    /// published singly.
    #[arg(long, default_value_t = 5_000_000, value_parser = clap::value_parser!(u64).range(1..=1 << 40))]
    pub count: u64,
    /// Give each node this `memory_bytes_max`, such as 256MiB.
    #[arg(long, value_name = "SIZE")]
    pub memory: Option<ByteSize>,
    /// How long to measure another channel's latency before the replay, in seconds or with a unit
    /// (500ms, 2m).
    #[arg(long, default_value_t = 10.0, value_name = "DURATION", value_parser = values::seconds)]
    pub seconds: f64,
}

#[derive(Debug, Args)]
pub struct BenchFanout {
    #[command(flatten)]
    pub target: BenchTarget,
    /// Number of events to publish; each proxy receives all of them.
    #[arg(long, default_value_t = 20_000)]
    pub count: u64,
    /// Number of proxies, each with one consumer.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=1000))]
    pub consumers: u64,
    /// Number of connections that the consumers share.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u64).range(1..=1000))]
    pub connections: u64,
}

#[derive(Debug, Args)]
pub struct BenchChannels {
    #[command(flatten)]
    pub target: BenchTarget,
    /// Number of channels to create.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    pub count: u64,
    /// Number of concurrent requests.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(1..=256))]
    pub inflight: u64,
}

#[derive(Debug, Args)]
pub struct BenchCatchUp {
    #[command(flatten)]
    pub target: BenchTarget,
    /// Number of events to publish, and leave unconsumed, while the follower is down.
    #[arg(long, default_value_t = 2_000_000)]
    pub pending: u64,
    /// Publish rate before, during and after the catch-up, in events per second.
    #[arg(long, default_value_t = 1000)]
    pub rate: u64,
    /// How long to measure latency before and after the catch-up, in seconds or with a unit (500ms,
    /// 2m).
    #[arg(long, default_value_t = 10.0, value_name = "DURATION", value_parser = values::seconds)]
    pub seconds: f64,
}

#[derive(Debug, Args)]
pub struct BenchFailover {
    #[command(flatten)]
    pub target: BenchTarget,
    #[command(flatten)]
    pub access: BenchAccess,
    /// Number of failovers.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(..=1_000_000))]
    pub runs: u64,
    /// How to take the leader away.
    #[arg(long, value_enum, ignore_case = true, default_value_t = LossBy::Kill)]
    pub by: LossBy,
    /// Background load, as the number of publishes kept in flight; 0 leaves the cluster idle.
    #[arg(long, default_value_t = 0)]
    pub inflight: usize,
    /// Number of connections for the background load.
    #[arg(long, default_value_t = 1)]
    pub connections: usize,
    /// Backlog of a proxy whose next delivery is also timed; 0 creates no proxy.
    #[arg(long, default_value_t = 0, value_name = "EVENTS", value_parser = clap::value_parser!(u64).range(..=1 << 40))]
    pub pending: u64,
    /// Number of proxies, each with the whole --pending backlog. All get --qos, and all but the
    /// first also a mix of policies. The time reported is that of the slowest.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1000))]
    pub consumers: u64,
    #[command(flatten)]
    pub order: BenchOrder,
}

/// How a leader is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum LossBy {
    /// Kill it with SIGKILL.
    Kill,
    /// Freeze it with SIGSTOP, and continue it later.
    Pause,
    /// Transfer leadership, as before maintenance.
    Transfer,
}
