//! Arguments of `keys`.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use super::events::EventOutput;
use crate::support::values::start;
use crate::types::{Name, Start};

/// A channel with index_keys=true finds the events of a key without a search.
#[derive(Debug, Subcommand)]
pub enum Keys {
    /// List the events of a key, oldest first
    ///
    /// The sequence of the last one is the key's version, which `pub --expect` takes.
    #[command(after_help = "Examples:
  aqueduct keys get orders 4711
  aqueduct keys get orders 4711 --from -1d --cloud-events")]
    #[command(visible_alias = "show")]
    Get(KeysGet),
}

#[derive(Debug, Args)]
#[non_exhaustive]
pub struct KeysGet {
    /// Name of the channel.
    pub channel: Name,
    /// The key, as given to `pub --key`.
    #[arg(allow_negative_numbers = true, value_parser = NonEmptyStringValueParser::new())]
    pub key: String,
    /// First event: a sequence of the channel, or a time such as -10m or 2027-01-31T12:00:00Z.
    #[arg(long, default_value = "all", value_name = "POSITION", allow_hyphen_values = true, value_parser = start)]
    pub from: Start,
    /// Maximum number of events to list [default: all].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub max: Option<u64>,
    #[command(flatten)]
    pub format: EventOutput,
}
