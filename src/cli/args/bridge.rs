//! The words of `bridge`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::cli::support::values::{item, property_value, server};
use crate::types::{Name, QosChange, TypePattern};

/// Bridges carry events between this cluster and others, over connections that this side makes.
#[derive(Debug, Subcommand)]
pub enum Bridge {
    /// Define a bridge; it runs where the leader is, from now on
    #[command(after_help = "Examples:
  aqueduct bridge add hq --to global.example.com:7400 --export orders --import prices
  aqueduct bridge add hq --to g1:7400,g2:7400 --export 'orders:eu::*' --import orders --as foreign
  aqueduct bridge add hq --to g1:7400 --export logs --rate 500 --qos max_events_per_consumer=100000

What is published from now on is exported. While the other cluster is out of reach it waits here, as for
any durable consumer: --qos says how much of it, and what goes when it is too much.")]
    Add(Box<BridgeAdd>),
    /// List bridges
    Ls,
    /// Show a bridge with its legs
    Show {
        /// Name of the bridge.
        name: Name,
    },
    /// Carry nothing for a while; what is to go waits
    Pause {
        /// Name of the bridge.
        name: Name,
    },
    /// Go on
    Resume {
        /// Name of the bridge.
        name: Name,
    },
    /// Begin anew with another cluster at either end, as after a restore from a backup
    #[command(
        after_help = "What was carried over before may be unknown to the new cluster, or come \
        again: look at both before."
    )]
    Reseed {
        /// Name of the bridge.
        name: Name,
    },
    /// Remove a bridge; what waited for it waits no more
    Rm {
        /// Name of the bridge.
        name: Name,
    },
}

#[derive(Debug, Args)]
pub struct BridgeAdd {
    /// Name of the bridge.
    pub name: Name,
    /// Client addresses of the other cluster, any of its nodes.
    #[arg(long, required = true, value_name = "HOST[:PORT]", value_delimiter = ',', value_parser = server)]
    pub to: Vec<String>,
    /// Channel here whose events go there, all or those of a type (`domain::type`, with `*`); may be
    /// repeated, also for more types of one channel.
    #[arg(long, value_name = "CHANNEL[:PATTERN]", value_parser = channel, required_unless_present_any = ["import", "standby_for"])]
    pub export: Vec<(Name, Option<TypePattern>)>,
    /// Name of the channel there, if it is another; with one exported channel.
    #[arg(long, value_name = "NAME", requires = "export")]
    pub export_as: Option<Name>,
    /// Channel there whose events come here; given like --export.
    #[arg(long, value_name = "CHANNEL[:PATTERN]", value_parser = channel)]
    pub import: Vec<(Name, Option<TypePattern>)>,
    /// Name of the channel here, if it is another; with one imported channel.
    #[arg(long = "as", value_name = "NAME", requires = "import")]
    pub import_as: Option<Name>,
    /// Name of this cluster in `pub --to`: events for others are not imported. Without it only those that
    /// are for all clusters are.
    #[arg(long, value_name = "NAME")]
    pub known_as: Option<Name>,
    /// Another bridge whose exports this one carries while that has had no link for some seconds.
    #[arg(long, value_name = "BRIDGE", conflicts_with = "export")]
    pub standby_for: Option<Name>,
    /// File with the other cluster's client token, or with the one that its `clusters add` printed; read
    /// now, once.
    #[arg(long, value_name = "FILE")]
    pub peer_token_file: Option<PathBuf>,
    /// Most events carried in a second, each way and channel.
    #[arg(long, value_name = "N")]
    pub rate: Option<u64>,
    /// Most events handed over at once.
    #[arg(long, value_name = "N")]
    pub batch: Option<u64>,
    /// Events of priority FROM have priority TO at the other end.
    #[arg(long, value_name = "FROM=TO", value_delimiter = ',', allow_hyphen_values = true,
        value_parser = priorities)]
    pub priority: Vec<(i16, i16)>,
    /// Property to set for the proxies that events wait at; may be repeated. `aqueduct qos properties`
    /// lists them.
    #[arg(long, value_name = "PROPERTY=VALUE", value_delimiter = ',', value_parser = property_value)]
    pub qos: Vec<QosChange>,
}

/// A channel, and which of its events.
fn channel(text: &str) -> Result<(Name, Option<TypePattern>), String> {
    let (name, pattern) = text.split_once(':').map_or((text, None), |(n, p)| (n, Some(p)));
    let name = name.parse::<Name>().map_err(|error| error.to_string())?;
    let pattern = pattern.map(str::parse::<TypePattern>).transpose();
    Ok((name, pattern.map_err(|error| error.to_string())?))
}

fn priorities(text: &str) -> Result<(i16, i16), String> {
    let number = |text: &str| text.trim().parse().ok();
    let pair = item(text)?.split_once('=').and_then(|(from, to)| number(from).zip(number(to)));
    pair.ok_or_else(|| format!("'{text}' names no priorities: write FROM=TO, as in 5=0"))
}
