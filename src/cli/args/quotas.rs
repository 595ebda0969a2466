//! Arguments of `quota`.

use clap::{Args, Subcommand};

use crate::types::{ChannelSet, Name, parse};

#[derive(Debug, Subcommand)]
pub enum Quota {
    /// Create a quota, or change some of its limits
    #[command(
        after_help = "A limit that is left out stays as it is. `none` removes a limit, and 0 allows nothing.

Examples:
  aqueduct quota set shop --channels 'shop.*' --max-bytes 10GiB --max-events-per-s 5000
  aqueduct quota set shop --max-events-per-s none"
    )]
    Set(Box<QuotaSet>),
    /// List the quotas with their use and their limits (the default)
    #[command(
        visible_alias = "list",
        after_help = "Example:
  aqueduct quota ls"
    )]
    Ls,
    /// Remove a quota; its channels stay
    #[command(visible_aliases = ["remove", "delete"], after_help = "Example:
  aqueduct quota rm shop")]
    Rm {
        /// Name of the quota.
        name: Name,
    },
}

#[derive(Debug, Args)]
pub struct QuotaSet {
    /// Name of the quota.
    pub name: Name,
    /// The channels that share the limits. `*` matches any text; repeatable, or with commas.
    #[arg(long, value_name = "PATTERN")]
    pub channels: Vec<ChannelSet>,
    /// Bytes of pending events, last values, dead letters and history, such as 10GiB.
    #[arg(long, value_name = "SIZE", value_parser = size_limit)]
    pub max_bytes: Option<QuotaLimit>,
    /// Number of channels.
    #[arg(long, value_name = "N", value_parser = count_limit)]
    pub max_channels: Option<QuotaLimit>,
    /// Number of proxies, private ones included.
    #[arg(long, value_name = "N", value_parser = count_limit)]
    pub max_proxies: Option<QuotaLimit>,
    /// Number of webhooks.
    #[arg(long, value_name = "N", value_parser = count_limit)]
    pub max_webhooks: Option<QuotaLimit>,
    /// Number of schedules.
    #[arg(long, value_name = "N", value_parser = count_limit)]
    pub max_schedules: Option<QuotaLimit>,
    /// Published events a second.
    #[arg(long, value_name = "N", value_parser = count_limit)]
    pub max_events_per_s: Option<QuotaLimit>,
    /// Go on even if events would be lost. Without a terminal, such a change needs it.
    #[arg(long, short)]
    pub yes: bool,
    /// Show what would be lost, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
}

/// A limit, or the word `none`.
#[derive(Debug, Clone, Copy)]
pub struct QuotaLimit(pub Option<u64>);

fn limit(text: &str, number: Result<u64, String>) -> Result<QuotaLimit, String> {
    let is_none = ["none", "unlimited"].iter().any(|word| parse::spells(text, word));
    Ok(QuotaLimit(if is_none { None } else { Some(number?) }))
}

fn size_limit(text: &str) -> Result<QuotaLimit, String> {
    limit(text, parse::size(text).map_err(|error| error.to_string()))
}

fn count_limit(text: &str) -> Result<QuotaLimit, String> {
    let number = text.trim().replace('_', "").parse::<u64>();
    limit(text, number.map_err(|_| "give a whole number, or `none` for no limit".to_string()))
}
