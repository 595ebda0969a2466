//! The command line as clap parses it. The doc comments on commands and fields are the `--help`
//! texts.
//!
//! Arguments are checked here for syntax only; each command checks how they combine.

mod agent;
mod archive;
mod bench;
mod bridge;
mod clusters;
mod cron;
mod dead;
mod definitions;
mod events;
mod filter;
mod hosts;
mod jobs;
mod keys;
mod node;
mod offline;
mod publish;
mod qos;
mod quotas;
mod receive;
mod shell;
mod subjects;
mod users;
mod webhook;

use std::path::PathBuf;

use aqueduct_client::unstable::QosEntry;
use clap::{Args, Parser, Subcommand};
use serde::Serialize;

pub(crate) use self::{
    agent::*, archive::*, bench::*, bridge::*, clusters::*, cron::*, dead::*, definitions::*,
    events::*, filter::*, hosts::*, jobs::*, keys::*, node::*, offline::*, publish::*, qos::*,
    quotas::*, receive::*, shell::*, subjects::*, users::*, webhook::*,
};
pub use super::support::options::Common;
pub use super::support::output::Format;
use super::support::values::{history_age, property_value, retention, seconds};
use crate::node::ByteSize;
use crate::types::Name;

/// A replicated message broker for events and jobs.
///
/// Start here:  aqueduct demo
#[derive(Debug, Parser)]
#[command(
    name = "aqueduct",
    version = crate::server::version::long(),
    after_help = "Exit codes: 0 success, 1 a check or the command failed, 2 outcome unknown, \
                  3 refused by the cluster, 4 no node or no leader reachable, 64 usage error."
)]
pub struct Cli {
    #[command(flatten)]
    pub common: Common,
    #[command(subcommand)]
    pub command: Command,
}

/// The commands. Each one needs a group in `help.rs`.
#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process has one, and programs match its variants")]
pub enum Command {
    /// Publish events from an argument, a file or stdin
    #[command(after_help = "Examples:
  aqueduct pub orders 'first order'
  aqueduct pub orders --file order.json --header datacontenttype=application/json")]
    Pub(Publish),
    /// Subscribe to a channel and print events as they arrive
    #[command(after_help = "Examples:
  aqueduct sub orders --from all
  aqueduct sub orders --name billing --exec ./bill.sh")]
    Sub(Subscribe),
    /// Fetch one batch of events for a proxy
    Pull(Pull),
    /// Acknowledge an event that was received with --ack manual
    Ack(Token),
    /// Reject an event that was received with --ack manual: redeliver it, or dead-letter it
    Nack(Nack),
    /// Renew or shorten the lease of an event that was received with --ack manual
    Touch(Touch),
    /// Act as a pull supplier: the cluster polls for the lines of a file or of stdin
    #[command(after_help = "Examples:
  aqueduct serve orders --lane meter --file readings.txt
  tail -f readings.txt | aqueduct serve orders --admin sensors

The cluster polls every poll_interval (a QoS property, 100 ms by default), and again at once after a \
full batch. With --file and --lane, a later run resumes after the last accepted line.")]
    Serve(Serve),
    /// List and show a channel's retained events without consuming them, or erase some
    #[command(subcommand)]
    Events(Events),
    /// List the events of one key; needs index_keys
    #[command(subcommand)]
    Keys(Keys),
    /// Read, await and list the last events of subjects; cancel a delayed event
    #[command(subcommand)]
    Subjects(Subjects),
    /// Show the outcome of an event for each proxy, or why a proxy is idle or behind
    #[command(after_help = "Examples:
  aqueduct explain orders 4211
  aqueduct explain orders --id A-17
  aqueduct explain orders --proxy billing

`aqueduct events ls CHANNEL --filter EXPR` finds the sequence of an event.")]
    Explain(Explain),
    /// List running, retrying and delayed events; retry them, or give them up
    #[command(subcommand)]
    Jobs(Jobs),
    /// List, show, replay and drop dead letters
    #[command(subcommand)]
    Dead(Dead),
    /// Publish events on a schedule: a cron expression or an interval
    #[command(subcommand, visible_alias = "schedule", alias = "schedules")]
    Cron(Cron),
    /// Create, list, show and remove channels
    #[command(subcommand, visible_aliases = ["queue", "topic"], aliases = ["queues", "topics"])]
    Channel(Channel),
    /// Manage a channel's proxies (its durable consumers) and its suppliers' lanes
    #[command(subcommand, visible_alias = "consumer", alias = "consumers")]
    Proxy(Proxy),
    /// Manage admins: groups of proxies or lanes that share QoS settings
    #[command(subcommand)]
    Admin(Admin),
    /// Set, clear, list and test filters, which select events by their content
    #[command(subcommand)]
    Filter(Filter),
    /// Change, remove and list webhooks, which post the events of a proxy to a URL
    #[command(subcommand)]
    Webhook(Webhook),
    /// Show, set and validate quality of service (QoS) properties
    #[command(subcommand)]
    Qos(Qos),
    /// Show scheduling policies and the wait times of proxies and lanes
    #[command(subcommand)]
    Scheduler(Scheduler),
    /// Print the definitions of the cluster as TOML, without secrets
    #[command(after_help = "Examples:
  aqueduct export --base-dir . > cluster.toml
  aqueduct export --channels 'shop.*' > shop.toml

A user without a role gets the channels that it manages.")]
    Export(Export),
    /// Make the cluster match a file of definitions
    #[command(after_help = "Examples:
  aqueduct apply cluster.toml --dry-run
  aqueduct apply shop.toml --prune --channels 'shop.*'

`aqueduct export` writes such a file. The whole file is checked before anything changes.")]
    Apply(Apply),
    /// Manage bridges, which export events to and import events from other clusters
    #[command(subcommand)]
    Bridge(Bridge),
    /// Manage member clusters: those whose bridges connect to this one
    Clusters {
        #[command(subcommand)]
        command: Option<Clusters>,
    },
    /// Limit what the channels of a team use together
    #[command(alias = "quotas")]
    Quota {
        #[command(subcommand)]
        command: Option<Quota>,
    },
    /// Manage users: their tokens, and their rights on channels
    User {
        #[command(subcommand)]
        command: Option<User>,
    },
    /// List and close the connections of clients
    Connections {
        #[command(subcommand)]
        command: Option<Connections>,
    },
    /// Create certificates for TLS
    #[command(subcommand)]
    Cert(Cert),
    /// Run a node
    #[command(visible_alias = "server")]
    #[command(after_help = "Examples:
  aqueduct node --bootstrap
  aqueduct node --config /etc/aqueduct/node.toml")]
    Node(Node),
    /// Run a host's agent: a local address for the cluster, and reports of load and health
    Agent(Agent),
    /// List hosts with their load and traffic weight, and drain them
    Hosts {
        #[command(subcommand)]
        command: Option<Hosts>,
    },
    /// Check that the local node is live, or ready; for probes in images without curl
    Health(Health),
    /// Check a node's configuration file
    #[command(subcommand)]
    Config(Config),
    /// Show nodes, channels, proxies and bridges
    Status(Status),
    /// List or remove the nodes of this cluster, or transfer leadership
    // Who types a plural wants a list, and must not start a node.
    #[command(aliases = ["servers", "nodes"])]
    Cluster(Cluster),
    /// Compare all nodes' state hashes and ledgers at one log index; exits with 1 unless all agree
    Audit,
    /// Write a backup of the cluster to a file, without the events of best-effort channels
    Backup(Backup),
    /// Keep a continuous archive in a directory or an S3 bucket, from which any moment can be restored
    #[command(subcommand)]
    Archive(Archive),
    /// Create the data directory of a new cluster from a backup or an archive
    Restore(Restore),
    /// Turn a stopped node into a new one-node cluster, after a majority is permanently lost
    Recover(Recover),
    /// Inspect the Raft log of a stopped node
    #[command(subcommand)]
    Log(Log),
    /// Inspect the snapshots of a stopped node
    #[command(subcommand)]
    Snapshot(Snapshot),
    /// Start a local cluster, kill its leader, and check that no acknowledged event is lost
    Demo(Demo),
    /// Take the leader of your cluster away under test traffic, and check that nothing is lost
    #[command(after_help = "Examples:
  aqueduct drill
  aqueduct drill --fault 'ssh \"$DRILL_NODE_HOST\" sudo systemctl kill -s KILL aqueduct'

The commands run in sh, with the leader's DRILL_NODE_ID, DRILL_NODE_HOST and DRILL_NODE_ADDR.
Exit codes: 0 passed, 1 a check failed, 2 a fault had no effect or the cluster did not heal, \
3 the cluster cannot spare a node.")]
    Drill(Drill),
    /// Measure throughput, latency and failover
    #[command(subcommand)]
    Bench(Bench),
    /// Print a script that completes commands and flags in a shell
    Completions(Completions),
    /// Write a manual page for each command
    Manual(Manual),
}

#[derive(Debug, Args)]
#[non_exhaustive]
pub struct Drill {
    /// How often to take the leader away.
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub rounds: u32,
    /// The command that kills or stops the leader [default: hand leadership over].
    #[arg(long, value_name = "COMMAND")]
    pub fault: Option<String>,
    /// The command that brings the node back; not needed if a supervisor restarts it.
    #[arg(long, value_name = "COMMAND", requires = "fault")]
    pub heal: Option<String>,
    /// The longest time for each command, and for the node to be healthy again.
    #[arg(long, default_value = "2m", value_name = "DURATION", value_parser = seconds)]
    pub wait: f64,
    /// Do not ask before the first round.
    #[arg(short, long)]
    pub yes: bool,
}

#[derive(Debug, Args)]
pub struct Demo {
    /// How long to publish, in seconds or with a unit (500ms, 2m).
    #[arg(long, default_value_t = 15.0, value_name = "DURATION", value_parser = seconds)]
    pub seconds: f64,
    /// Number of nodes, 1 to 9.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=9))]
    pub nodes: u64,
    /// Number of times to kill the leader (SIGKILL) and restart it.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(..=1_000_000))]
    pub kills: u64,
    /// Publish rate, in events per second.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    pub rate: u64,
    /// Keep the cluster running afterwards, and print commands to try on it.
    #[arg(long, conflicts_with = "global")]
    pub keep: bool,
    /// Run two clusters that are bridged through the global channels of a third, kill each one's
    /// leader, and cut one link for a while.
    #[arg(long)]
    pub global: bool,
}

#[derive(Debug, Clone, Args)]
pub struct Node {
    /// Configuration file (TOML); see examples/node.toml. Flags override environment variables,
    /// which override the file.
    #[arg(long, env = "AQUEDUCT_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    #[command(flatten)]
    pub overrides: NodeOverrides,
    /// Kill this node when its parent, the process PID, exits. Used by `demo` and `bench`.
    #[arg(long, value_name = "PID", hide = true)]
    pub end_with_parent: Option<u32>,
}

/// Flags that override a node's settings from the environment and the file.
#[derive(Debug, Clone, Default, Args, Serialize)]
pub struct NodeOverrides {
    /// Directory for the node's log, snapshots and identity [default: aqueduct-data].
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Address to listen on for clients [default: 127.0.0.1:7400].
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// Address to listen on for other nodes [default: 127.0.0.1:7401].
    #[arg(long, value_name = "HOST:PORT")]
    pub peer: Option<String>,
    /// Address to listen on for admin requests [default: 127.0.0.1:7402].
    #[arg(long, value_name = "HOST:PORT")]
    pub admin: Option<String>,
    /// Address to serve the HTTP API, /livez, /readyz and /metrics on [default: 127.0.0.1:7403].
    #[arg(long, value_name = "HOST:PORT")]
    pub http: Option<String>,
    /// Create a new cluster with this node as its first member, unless the data directory already
    /// belongs to one.
    #[arg(long, conflicts_with = "join")]
    pub bootstrap: bool,
    /// Join an existing cluster through any of these peer addresses, separated by commas.
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT")]
    pub join: Vec<String>,
    /// The peer addresses of all founding nodes, the same on each, separated by commas. They form a
    /// cluster once, and a node that has lost its disk joins it again.
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT", conflicts_with_all = ["bootstrap", "join"])]
    pub initial_cluster: Vec<String>,
    /// The name or IP address at which others reach all ports of this node [default: the addresses
    /// that it listens on].
    #[arg(long, value_name = "HOST")]
    pub advertise_host: Option<String>,
    /// File with the token that nodes authenticate each other with. A node with a client token needs it,
    /// or a certificate, to admit other nodes.
    #[arg(long, value_name = "FILE")]
    pub cluster_token_file: Option<PathBuf>,
    /// File with a second cluster token that is accepted, while the token is changed node by node.
    #[arg(long, value_name = "FILE")]
    pub cluster_token_also_file: Option<PathBuf>,
    /// File with the token of the user `root`. With it, every client must present a token.
    #[arg(long, value_name = "FILE")]
    pub client_token_file: Option<PathBuf>,
    /// File with a second token of `root` that is accepted, while the token is changed.
    #[arg(long, value_name = "FILE")]
    pub client_token_also_file: Option<PathBuf>,
    /// File (TOML) with the OIDC issuers whose JWTs are accepted; needs --client-token-file.
    #[arg(long, value_name = "FILE")]
    pub oidc_file: Option<PathBuf>,
    /// File with this node's certificate (PEM), followed by any intermediate ones; turns on TLS.
    #[arg(long, value_name = "FILE")]
    pub tls_cert_file: Option<PathBuf>,
    /// File with the private key (PEM) of that certificate.
    #[arg(long, value_name = "FILE")]
    pub tls_key_file: Option<PathBuf>,
    /// File with the CA certificates (PEM) that other nodes are verified against.
    #[arg(long, value_name = "FILE")]
    pub tls_ca_file: Option<PathBuf>,
    /// `required` refuses plain connections, `optional` takes both, `off` takes only plain ones
    /// [default with a certificate: required]. Without a certificate, tokens beyond loopback need `off`.
    #[arg(long, value_name = "MODE")]
    pub tls_mode: Option<String>,
    /// File with the certificate for connections between nodes [default: --tls-cert-file].
    #[arg(long, value_name = "FILE")]
    pub tls_peer_cert_file: Option<PathBuf>,
    /// File with the private key of that certificate [default: --tls-key-file].
    #[arg(long, value_name = "FILE")]
    pub tls_peer_key_file: Option<PathBuf>,
    /// File with the CA certificates that the remote clusters of bridges are verified against
    /// [default: --tls-ca-file and the system's].
    #[arg(long, value_name = "FILE")]
    pub tls_bridge_ca_file: Option<PathBuf>,
    /// Allow non-loopback addresses without tokens. Anyone who can connect is then trusted.
    #[arg(long)]
    pub insecure_bind: bool,
    /// Highest protocol version to use; a lower one than the newest holds back `cluster finish-upgrade`
    /// [default: the newest].
    #[arg(long, value_name = "VERSION")]
    pub protocol_version_max: Option<u16>,
    /// Take a snapshot each time the log has grown by this size, in bytes or with a unit
    /// [default: 64MiB].
    #[arg(long, value_name = "SIZE")]
    pub snapshot_log_bytes: Option<ByteSize>,
    #[command(flatten)]
    #[serde(flatten)]
    pub adapters: NodeAdapters,
}

#[derive(Debug, Subcommand)]
pub enum Config {
    /// Load a file as `aqueduct node` would and report problems; exits with 1 on errors
    Check {
        /// Configuration file (TOML).
        file: PathBuf,
    },
}

#[derive(Debug, Args)]
pub struct Cluster {
    #[command(subcommand)]
    pub action: Option<ClusterAction>,
}

#[derive(Debug, Subcommand)]
pub enum ClusterAction {
    /// List the members, the nodes that belong to the cluster (the default)
    #[command(visible_alias = "list")]
    Ls,
    /// Print how to create a cluster; changes nothing
    Init,
    /// Print how to add a node; changes nothing
    Join,
    /// Remove the first node in --servers from the cluster and stop it
    Leave,
    /// Remove a member permanently; if it is running, it stops
    Remove {
        /// Node id, as shown by `cluster ls`.
        id: u64,
    },
    /// Transfer leadership to another member
    Transfer {
        /// Node id of the new leader [default: any up-to-date member].
        id: Option<u64>,
    },
    /// List the users and the outgoing work of a restored or recovered cluster, and let them go on
    ///
    /// Until then, the cluster accepts only the nodes' client token, and runs no webhook, schedule or bridge.
    Release {
        /// Only list them.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
    /// Begin the newest protocol and its defaults; the cluster can then not go back to an earlier release
    FinishUpgrade {
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
    /// Set the cluster's time to the median of the nodes' clocks, also backwards
    SetTime {
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub struct Status {
    /// Refresh every second.
    #[arg(long)]
    pub watch: bool,
    /// Show the answering node's own view, which may be stale but needs no leader.
    #[arg(long)]
    pub stale: bool,
}

#[derive(Debug, Subcommand)]
pub enum Channel {
    /// Create a channel
    Create(ChannelCreate),
    /// List channels
    #[command(visible_alias = "list")]
    Ls,
    /// Show one channel and its proxies
    Show {
        /// Name of the channel.
        name: Name,
    },
    /// List the event types among a channel's retained events
    Types {
        /// Name of the channel.
        name: Name,
    },
    /// Remove a channel with its events and proxies
    #[command(visible_alias = "delete")]
    Rm {
        /// Name of the channel.
        name: Name,
        /// Do not ask for confirmation if something would be lost.
        #[arg(long, short)]
        yes: bool,
        /// Show what would be lost, and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Set, remove or list the labels of a channel
    #[command(after_help = "Examples:
  aqueduct channel label orders team=shop 'contact=shop@example.com'
  aqueduct channel label orders --remove team
  aqueduct channel label orders")]
    Label {
        /// Name of the channel.
        name: Name,
        /// Labels to set. The others stay.
        #[arg(value_name = "KEY=VALUE", value_parser = crate::support::values::label)]
        set: Vec<(String, String)>,
        /// Remove the label with this key; repeatable.
        #[arg(long, value_name = "KEY")]
        remove: Vec<String>,
    },
}

#[derive(Debug, Args)]
pub struct ChannelCreate {
    /// Name of the channel: letters, digits, `.`, `_` and `-`.
    pub name: Name,
    /// Limit on unsettled events, in bytes or with a unit (10MiB, 1.5GB). At the limit, publishes
    /// are by default refused (channel_full) and nothing is dropped [default: 4GiB].
    #[arg(long, value_name = "SIZE")]
    pub max_bytes: Option<ByteSize>,
    /// Number of newest events to keep for replay, even after all proxies have settled them
    /// [default: 10000].
    #[arg(long, value_name = "N")]
    pub history_events: Option<u64>,
    /// Size limit of that history, in bytes or with a unit; the first limit reached applies
    /// [default: 16MiB].
    #[arg(long, value_name = "SIZE")]
    pub history_bytes: Option<ByteSize>,
    /// Keep every event for this long (90s, 2h, 7d), like --retention [default: off].
    #[arg(long, value_name = "DURATION", value_parser = history_age)]
    pub history_age: Option<u64>,
    /// Keep every event for this long (2h, 7d, forever), without the default limits on the events and bytes
    /// of the history. A limit that is set still applies [default: off].
    #[arg(long, value_name = "DURATION", value_parser = retention)]
    pub retention: Option<u64>,
    /// Set a QoS property, such as max_queue_length=1000; repeatable. `aqueduct qos properties`
    /// lists them.
    #[arg(long, value_name = "PROPERTY=VALUE", value_delimiter = ',', value_parser = property_value)]
    pub qos: Vec<QosEntry>,
    /// Succeed if the channel exists with these properties.
    #[arg(long)]
    pub if_missing: bool,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::Cli;

    /// Checks `command` and every command below it, and returns the number of aliases checked.
    fn check_aliases(command: &clap::Command, path: &str) -> usize {
        let mut checked = 0;
        for (name, alias) in [("ls", "list"), ("rm", "delete")] {
            if command.find_subcommand(name).is_some() {
                let found = command.find_subcommand(alias).map(clap::Command::get_name);
                assert_eq!(found, Some(name), "{path} {alias}");
                checked += 1;
            }
        }
        for inner in command.get_subcommands() {
            checked += check_aliases(inner, &format!("{path} {}", inner.get_name()));
        }
        checked
    }

    #[test]
    fn pull_and_sub_take_proxy_for_name() {
        for verb in ["pull", "sub"] {
            let words = ["aqueduct", verb, "orders", "--proxy", "billing"];
            let all = Cli::command().try_get_matches_from(words).unwrap();
            let name = all.subcommand().unwrap().1.get_raw("name").unwrap().next().unwrap();
            assert_eq!(name, "billing");
        }
    }

    #[test]
    fn list_and_delete_are_aliases_of_every_ls_and_rm() {
        assert!(check_aliases(&Cli::command(), "aqueduct") > 0);
    }
}
