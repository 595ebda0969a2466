//! Arguments of `bridge`.

use std::path::PathBuf;

use aqueduct_client::unstable::QosEntry;
use clap::{Args, Subcommand};

use crate::support::values::{item, property_value, server};
use crate::types::{Name, TypePattern};

/// A bridge transfers events between this cluster and another, over a connection that this one
/// opens.
#[derive(Debug, Subcommand)]
pub enum Bridge {
    /// Create a bridge and start it on the leader
    #[command(after_help = "Examples:
  aqueduct bridge add hq --to tls://global.example.com --export orders --import prices
  aqueduct bridge add hq --to g1:7400,g2:7400 --export 'orders:eu::*' --import orders --as foreign
  aqueduct bridge add hq --to g1:7400 --export orders --filter 'data.total > 100'
  aqueduct bridge add hq --to g1:7400 --export logs --rate 500 --qos max_events_per_consumer=100000

Events published from now on are exported, and those that wait for a channel's first proxy. While the remote cluster is unreachable they queue \
here, as for any proxy; --qos sets the queue's limit and its discard policy.")]
    Add(Box<BridgeAdd>),
    /// Change a bridge; the events that wait for it stay
    #[command(after_help = "Examples:
  aqueduct bridge set hq --peer-token-file new.token
  aqueduct bridge set hq --to new1:7400,new2:7400
  aqueduct bridge set hq --export invoices --remove-import prices
  aqueduct bridge set hq --import-filter \"orders:region = 'eu'\"

Only what the flags name is changed. A filter without CHANNEL: is for the channels that this command \
names, or else for all; an empty one removes the filter.")]
    Set(Box<BridgeSet>),
    /// List bridges
    #[command(visible_alias = "list")]
    Ls,
    /// Show a bridge and its legs, one per channel and direction
    Show {
        /// Name of the bridge.
        name: Name,
    },
    /// Pause a bridge; events queue until it resumes
    Pause {
        /// Name of the bridge.
        name: Name,
    },
    /// Resume a paused bridge
    Resume {
        /// Name of the bridge.
        name: Name,
    },
    /// Accept a new cluster id at either end, for example after a restore from a backup
    #[command(
        after_help = "Events that were transferred earlier may be missing from the new cluster, or \
        arrive again. Check both clusters first."
    )]
    Reseed {
        /// Name of the bridge.
        name: Name,
    },
    /// Remove a bridge, and drop the events that wait for it
    #[command(visible_alias = "delete")]
    Rm {
        /// Name of the bridge.
        name: Name,
        /// Do not ask for confirmation if something would be lost.
        #[arg(long, short)]
        yes: bool,
        /// Show what would be lost, and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args)]
pub struct BridgeAdd {
    /// Name of the bridge.
    pub name: Name,
    /// Client addresses of any nodes of the remote cluster, separated by commas. With tls:// and
    /// quic://, the nodes here verify them against their setting tls_bridge_ca_file.
    #[arg(long, required = true, value_name = "[tcp|tls|quic|rpc://]HOST[:PORT]", value_delimiter = ',', value_parser = server)]
    pub to: Vec<String>,
    /// Local channel to export, optionally only the event types that match PATTERN (`domain::type`,
    /// with `*`); repeatable, also for more types of one channel.
    #[arg(long, value_name = "CHANNEL[:PATTERN]", value_parser = channel, required_unless_present_any = ["import", "standby_for"])]
    pub export: Vec<(Name, Option<TypePattern>)>,
    /// Remote name of the exported channel; needs exactly one [default: the same name].
    #[arg(long, value_name = "NAME", requires = "export")]
    pub export_as: Option<Name>,
    /// Remote channel to import, written as for --export; repeatable.
    #[arg(long, value_name = "CHANNEL[:PATTERN]", value_parser = channel)]
    pub import: Vec<(Name, Option<TypePattern>)>,
    /// Local name of the imported channel; needs exactly one [default: the same name].
    #[arg(long = "as", value_name = "NAME", requires = "import")]
    pub import_as: Option<Name>,
    /// Transfer only the events that pass this filter; it is applied before they cross. With
    /// CHANNEL: it is for that channel only; repeatable.
    #[arg(long, value_name = "[CHANNEL:]EXPR", allow_hyphen_values = true)]
    pub filter: Vec<String>,
    /// As --filter, for exports only.
    #[arg(long, value_name = "[CHANNEL:]EXPR", allow_hyphen_values = true, requires = "export")]
    pub export_filter: Vec<String>,
    /// As --filter, for imports only.
    #[arg(long, value_name = "[CHANNEL:]EXPR", allow_hyphen_values = true, requires = "import")]
    pub import_filter: Vec<String>,
    /// Name of this cluster in `pub --to`. Events addressed only to other clusters are not
    /// imported [default: the name of the member cluster that the token belongs to].
    #[arg(long, value_name = "NAME")]
    pub known_as: Option<Name>,
    /// Take over the exports of BRIDGE while it has been disconnected for several seconds.
    #[arg(long, value_name = "BRIDGE", conflicts_with = "export")]
    pub standby_for: Option<Name>,
    /// File with the remote cluster's client token, or the token that its `clusters add` printed.
    /// The file is read once, by this command.
    #[arg(long, value_name = "FILE")]
    pub peer_token_file: Option<PathBuf>,
    /// Rate limit per channel and direction, in events per second
    /// [default: inherited, else no limit].
    #[arg(long, value_name = "N")]
    pub rate: Option<u64>,
    /// Maximum number of events per batch [default: inherited, else 4096].
    #[arg(long, value_name = "N")]
    pub batch: Option<u64>,
    /// Map priority FROM to priority TO at the destination; repeatable.
    #[arg(long, value_name = "FROM=TO", value_delimiter = ',', allow_hyphen_values = true,
        value_parser = priorities)]
    pub priority: Vec<(i16, i16)>,
    /// Set a QoS property on the proxies that queue the bridge's events; repeatable. `aqueduct qos
    /// properties` lists them.
    #[arg(long, value_name = "PROPERTY=VALUE", value_delimiter = ',', value_parser = property_value)]
    pub qos: Vec<QosEntry>,
    /// Succeed if the bridge exists with these settings. Its token is not compared, and stays.
    #[arg(long)]
    pub if_missing: bool,
}

#[derive(Debug, Args)]
pub struct BridgeSet {
    /// Name of the bridge.
    pub name: Name,
    /// Replace the addresses of the remote cluster. They must lead to the same cluster.
    #[arg(long, value_name = "[tcp|tls|quic|rpc://]HOST[:PORT]", value_delimiter = ',', value_parser = server)]
    pub to: Vec<String>,
    /// Add a local channel to export, or replace its type patterns (`*::*` for all); repeatable.
    #[arg(long, value_name = "CHANNEL[:PATTERN]", value_parser = channel)]
    pub export: Vec<(Name, Option<TypePattern>)>,
    /// Remote name of the exported channel; needs exactly one.
    #[arg(long, value_name = "NAME", requires = "export")]
    pub export_as: Option<Name>,
    /// Add a remote channel to import, or replace its type patterns; repeatable.
    #[arg(long, value_name = "CHANNEL[:PATTERN]", value_parser = channel)]
    pub import: Vec<(Name, Option<TypePattern>)>,
    /// Local name of the imported channel; needs exactly one.
    #[arg(long = "as", value_name = "NAME", requires = "import")]
    pub import_as: Option<Name>,
    /// Stop exporting this local channel, and drop its waiting events; repeatable.
    #[arg(long, value_name = "CHANNEL", value_delimiter = ',')]
    pub remove_export: Vec<Name>,
    /// Stop importing this remote channel, and drop its waiting events; repeatable.
    #[arg(long, value_name = "CHANNEL", value_delimiter = ',')]
    pub remove_import: Vec<Name>,
    /// Replace the filter, which also applies to the events that wait; repeatable.
    #[arg(long, value_name = "[CHANNEL:]EXPR", allow_hyphen_values = true)]
    pub filter: Vec<String>,
    /// As --filter, for exports only.
    #[arg(long, value_name = "[CHANNEL:]EXPR", allow_hyphen_values = true)]
    pub export_filter: Vec<String>,
    /// As --filter, for imports only.
    #[arg(long, value_name = "[CHANNEL:]EXPR", allow_hyphen_values = true)]
    pub import_filter: Vec<String>,
    /// Name of this cluster in `pub --to`.
    #[arg(long, value_name = "NAME")]
    pub known_as: Option<Name>,
    /// Make a bridge without exports the standby of BRIDGE.
    #[arg(long, value_name = "BRIDGE", conflicts_with = "export")]
    pub standby_for: Option<Name>,
    /// File with the new token, such as `clusters rotate` printed in the remote cluster. The file is
    /// read once, by this command.
    #[arg(long, value_name = "FILE")]
    pub peer_token_file: Option<PathBuf>,
    /// Rate limit per channel and direction, in events per second; 0 for none.
    #[arg(long, value_name = "N")]
    pub rate: Option<u64>,
    /// Maximum number of events per batch.
    #[arg(long, value_name = "N")]
    pub batch: Option<u64>,
    /// Map priority FROM to priority TO at the destination; FROM=FROM ends that; repeatable.
    #[arg(long, value_name = "FROM=TO", value_delimiter = ',', allow_hyphen_values = true,
        value_parser = priorities)]
    pub priority: Vec<(i16, i16)>,
    /// Set a QoS property on the proxies that queue the bridge's events, or unset it with `inherit`;
    /// repeatable.
    #[arg(long, value_name = "PROPERTY=VALUE", value_delimiter = ',', value_parser = property_value)]
    pub qos: Vec<QosEntry>,
    /// Go on even if events would be lost. Without a terminal, such a change needs it.
    #[arg(long, short)]
    pub yes: bool,
    /// Show what would be lost, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
}

/// Parses `CHANNEL[:PATTERN]`.
fn channel(text: &str) -> Result<(Name, Option<TypePattern>), String> {
    let (name, pattern) = text.split_once(':').map_or((text, None), |(n, p)| (n, Some(p)));
    let name = name.parse::<Name>().map_err(|error| error.to_string())?;
    let pattern = pattern.map(str::parse::<TypePattern>).transpose();
    Ok((name, pattern.map_err(|error| error.to_string())?))
}

fn priorities(text: &str) -> Result<(i16, i16), String> {
    let number = |text: &str| text.trim().parse().ok();
    let pair = item(text)?.split_once('=').and_then(|(from, to)| number(from).zip(number(to)));
    pair.ok_or_else(|| format!("'{text}' is not a priority mapping: write FROM=TO, as in 5=0"))
}
