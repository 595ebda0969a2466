//! Arguments of `events`, `explain`, `proxy purge` and `proxy seek`.

use clap::{Args, Subcommand};

use super::ProxyName;
use crate::support::values::{start, type_pattern};
use crate::types::{Name, Seq, Start, TypePattern};

/// A channel retains the events that are pending for a proxy, and its history.
#[derive(Debug, Subcommand)]
pub enum Events {
    /// List retained events, oldest first
    #[command(after_help = "Examples:
  aqueduct events ls orders --from -10m
  aqueduct events ls orders --filter \"customer = 'c-17'\" --output jsonl
  aqueduct events ls orders --proxy billing --max 5")]
    #[command(visible_alias = "list")]
    Ls(EventsLs),
    /// Show one retained event
    #[command(after_help = "Example:
  aqueduct events show orders 4211 --raw > order.json")]
    Show(EventsShow),
    /// Record the damaged events that no member can read as lost, so that backups work again
    ///
    /// It reads all retained events of the channel, and needs an answer from every member. Proxies count
    /// the lost events as discarded, and plain subscribers get a gap. All other events stay.
    #[command(after_help = "Examples:
  aqueduct events give-up-lost orders --dry-run
  aqueduct events give-up-lost orders")]
    GiveUpLost(EventsGiveUpLost),
    /// Erase the events of a key, or those that pass a filter, for good
    ///
    /// Their dead letters, forwarded copies and results go too, and so do the schedules that publish such events.
    /// Proxies count those that are pending as skipped. The bytes leave every
    /// running node within its erase_within. The result names the places that may still have copies.
    #[command(after_help = "Examples:
  aqueduct events erase orders --key customer-17 --dry-run
  aqueduct events erase orders --filter \"subject = 'invoice-4'\"")]
    Erase(EventsErase),
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("selection").required(true))]
#[non_exhaustive]
pub struct EventsErase {
    /// Name of the channel.
    pub channel: Name,
    /// Erase the events with this key.
    #[arg(long, group = "selection", allow_negative_numbers = true,
        value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub key: Option<String>,
    /// Erase the events that pass this filter. It reads all events of the channel.
    #[arg(long, group = "selection", value_name = "EXPR", allow_hyphen_values = true)]
    pub filter: Option<String>,
    /// Succeed even if the filter reads a name that no event has.
    #[arg(long, conflicts_with = "key")]
    pub if_any: bool,
    /// Count the events, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation. Without a terminal, nothing is asked.
    #[arg(long, short = 'y')]
    pub yes: bool,
}

#[derive(Debug, Args)]
#[non_exhaustive]
pub struct EventsGiveUpLost {
    /// Name of the channel.
    pub channel: Name,
    /// List the lost events, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation. Without a terminal, nothing is asked.
    #[arg(long, short = 'y')]
    pub yes: bool,
}

#[derive(Debug, Args)]
pub struct EventsLs {
    /// Name of the channel.
    pub channel: Name,
    /// First event: a sequence, last:N, or a time such as -10m or 2027-01-31T12:00:00Z; also all,
    /// seq:N and time:T.
    #[arg(long, default_value = "all", value_name = "POSITION", allow_hyphen_values = true, value_parser = start)]
    pub from: Start,
    /// Maximum number of events to list.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    pub max: u64,
    /// Print all events from --from on, delayed ones too, as the CloudEvents that `pub --rescued`
    /// takes. Those with a subject also get the time at which they were accepted. Replays of dead
    /// letters are left out, unless they are pending for --proxy.
    #[arg(long, conflicts_with_all = ["max", "raw"])]
    pub for_rescue: bool,
    #[command(flatten)]
    pub selection: EventSelection,
    #[command(flatten)]
    pub format: EventOutput,
}

#[derive(Debug, Args)]
pub struct EventsShow {
    /// Name of the channel.
    pub channel: Name,
    /// Sequence of the event in the channel.
    pub seq: Seq,
    #[command(flatten)]
    pub selection: EventSelection,
    #[command(flatten)]
    pub format: EventOutput,
}

/// The conditions that an event must meet to be shown.
#[derive(Debug, Default, Args)]
pub struct EventSelection {
    /// Only events that are pending for this proxy.
    #[arg(long, value_name = "NAME")]
    pub proxy: Option<Name>,
    /// Only events of these types, such as 'telecom::*'; repeatable [default: all].
    #[arg(long = "type", value_name = "PATTERN", value_parser = type_pattern)]
    pub types: Vec<TypePattern>,
    /// Only events that pass this filter, such as "region = 'eu'".
    #[arg(long, value_name = "EXPR", allow_hyphen_values = true)]
    pub filter: Option<String>,
}

/// Alternatives to printing a line per event.
#[derive(Debug, Args)]
pub struct EventOutput {
    /// Print each event as CloudEvents 1.0 JSON.
    #[arg(long, alias = "cloud-event")]
    pub cloud_events: bool,
    /// Print only the bodies, byte for byte, each followed by a line feed. With `show` or --max 1
    /// there is no line feed.
    #[arg(long, conflicts_with = "cloud_events")]
    pub raw: bool,
}

#[derive(Debug, Args)]
pub struct Explain {
    /// Name of the channel.
    pub channel: Name,
    /// Sequence of the event. Without it, explain why each proxy is idle or behind.
    pub seq: Option<Seq>,
    /// Find the event by its CloudEvents id, among the retained events and the dead letters.
    #[arg(long, conflicts_with = "seq", allow_hyphen_values = true)]
    pub id: Option<String>,
    /// Explain for this proxy only.
    #[arg(long, value_name = "NAME")]
    pub proxy: Option<Name>,
}

#[derive(Debug, Args)]
pub struct ProxyPurge {
    #[command(flatten)]
    pub of: ProxyName,
    /// Purge only the events that pass this filter, such as "region = 'test'" [default: all].
    #[arg(long, value_name = "EXPR", allow_hyphen_values = true)]
    pub filter: Option<String>,
    /// Keep the events after this sequence, which --dry-run shows [default: the newest event before the question].
    #[arg(long, value_name = "SEQUENCE")]
    pub through: Option<u64>,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    pub yes: bool,
    /// Show what would be lost, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Debug, Args)]
pub struct ProxySeek {
    #[command(flatten)]
    pub of: ProxyName,
    /// New position: a sequence, last:N, a time such as -10m or 2027-01-31T12:00:00Z, all (the oldest
    /// retained event) or new (after the last event); also seq:N and time:T.
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, value_parser = start)]
    pub from: Start,
    /// Do not ask for confirmation. Without a terminal, a move that skips pending events needs it.
    #[arg(long, short)]
    pub yes: bool,
    /// Show what would be lost, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
}
