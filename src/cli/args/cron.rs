//! Arguments of `cron`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::publish::assignment;
use crate::support::values::{event_timeout, priority, seconds};
use crate::types::{Name, Value};

/// A schedule publishes one event for each of its times.
#[derive(Debug, Subcommand)]
pub enum Cron {
    /// Create or replace a schedule, and show its next three times
    #[command(
        after_help = "Each event has the id NAME@TIME. After an outage only the latest time is \
        published, and the others count as missed. A schedule that exists is replaced as a whole, so \
        give its body and its flags again. If you leave one out, a terminal is asked first, and a \
        script gets a warning.

Examples:
  aqueduct cron set reports nightly '30 2 * * MON-FRI' build --zone Europe/Berlin
  aqueduct cron set feeds poll '@every 5m' --no-overlap"
    )]
    Set(Box<CronSet>),
    /// List schedules with their next times and their counts
    #[command(
        visible_alias = "list",
        after_help = "Example:
  aqueduct cron ls reports"
    )]
    Ls {
        /// Only those of this channel.
        channel: Option<Name>,
    },
    /// Show a schedule with its next three times and its event
    #[command(after_help = "Example:
  aqueduct cron show reports nightly")]
    Show(ScheduleName),
    /// Pause a schedule; its times are neither published nor counted
    #[command(after_help = "Example:
  aqueduct cron pause reports nightly")]
    Pause(ScheduleName),
    /// Resume a schedule with its next time from now
    #[command(after_help = "Example:
  aqueduct cron resume reports nightly")]
    Resume(ScheduleName),
    /// Remove a schedule; its events stay
    #[command(
        visible_alias = "delete",
        after_help = "Example:
  aqueduct cron rm reports nightly"
    )]
    Rm(ScheduleName),
    /// Publish a schedule's event now, also while it is paused; its times stay
    #[command(after_help = "Example:
  aqueduct cron run reports nightly")]
    Run(ScheduleName),
}

/// The schedule that a command applies to.
#[derive(Debug, Args)]
pub struct ScheduleName {
    /// Channel that it publishes to.
    pub channel: Name,
    /// Name of the schedule.
    pub name: Name,
}

/// Arguments of `cron set`.
#[derive(Debug, Args)]
pub struct CronSet {
    #[command(flatten)]
    pub of: ScheduleName,
    /// In quotes: minute, hour, day, month and weekday, with seconds first if there are six fields.
    /// Or @hourly, @daily, @weekly, @monthly, @yearly, or '@every DURATION'.
    pub schedule: String,
    /// Event body [default: empty].
    pub body: Option<String>,
    /// Take the body from this file, which is read now.
    #[arg(long, value_name = "FILE", conflicts_with = "body")]
    pub file: Option<PathBuf>,
    /// Time zone of the expression, such as Europe/Berlin [default: its TZ= prefix, or UTC].
    #[arg(long, aliases = ["timezone", "tz"])]
    pub zone: Option<String>,
    /// Skip a time while a proxy has the last event pending.
    #[arg(long)]
    pub no_overlap: bool,
    /// Count a time as missed if it would fire more than this late. A bare number is seconds.
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    pub deadline: Option<f64>,
    /// Event type.
    #[arg(long = "type", value_name = "TYPE")]
    pub kind: Option<String>,
    /// Event subject.
    #[arg(long, alias = "event-name")]
    pub subject: Option<String>,
    /// The event's key.
    #[arg(long)]
    pub key: Option<String>,
    /// Add an entry to the variable header, as for `pub`; repeatable.
    #[arg(long, value_name = "NAME=VALUE", value_parser = assignment)]
    pub header: Vec<(String, Value)>,
    /// Add a filterable field, as for `pub`; repeatable.
    #[arg(long, value_name = "NAME=VALUE", value_parser = assignment)]
    pub field: Vec<(String, Value)>,
    /// Priority from -32767 to 32767; higher is more urgent.
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = priority)]
    pub priority: Option<i16>,
    /// Expire each event this long after it is published.
    #[arg(long, alias = "ttl", value_name = "DURATION", value_parser = event_timeout)]
    pub event_timeout: Option<u32>,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    pub yes: bool,
}
