//! Arguments of `subjects`.

use clap::{Args, Subcommand};

use super::events::EventOutput;
use crate::support::values::{seconds, start, type_pattern};
use crate::types::{Name, Seq, Start, TypePattern};

/// A channel with on_same_subject or keep_last knows the latest event of each subject.
#[derive(Debug, Subcommand)]
pub enum Subjects {
    /// List the last event of each subject, oldest first; needs keep_last
    #[command(after_help = "Example:
  aqueduct subjects ls devices --filter \"subject LIKE 'pump-%'\"")]
    #[command(visible_alias = "list")]
    Ls(SubjectsLs),
    /// Show the last event of a subject, or wait for it; needs keep_last
    #[command(after_help = "The exit code is 1 if there is none.

Example:
  aqueduct subjects get results job-17 --wait 30s --raw")]
    #[command(visible_alias = "show")]
    Get(SubjectsGet),
    /// Cancel the delayed event of a subject, and forget its last one
    #[command(
        after_help = "Without --pending, an event whose start time has come is still delivered.

Example:
  aqueduct subjects cancel reminders cart-7"
    )]
    Cancel(SubjectsCancel),
}

/// A subject in a channel.
#[derive(Debug, Args)]
pub struct SubjectName {
    /// Name of the channel.
    pub channel: Name,
    /// The subject, as given to `pub --subject`.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub subject: String,
}

#[derive(Debug, Args)]
pub struct SubjectsLs {
    /// Name of the channel.
    pub channel: Name,
    /// Only subjects that have changed since: a sequence, or a time such as -10m.
    #[arg(long, default_value = "all", value_name = "POSITION", allow_hyphen_values = true, value_parser = start)]
    pub from: Start,
    /// Maximum number of events to list.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    pub max: u64,
    /// Only events of these types, such as 'telecom::*'; repeatable [default: all].
    #[arg(long = "type", value_name = "PATTERN", value_parser = type_pattern)]
    pub types: Vec<TypePattern>,
    /// Only events that pass this filter, such as "region = 'eu'".
    #[arg(long, value_name = "EXPR", allow_hyphen_values = true)]
    pub filter: Option<String>,
    #[command(flatten)]
    pub format: EventOutput,
}

#[derive(Debug, Args)]
pub struct SubjectsGet {
    #[command(flatten)]
    pub of: SubjectName,
    /// How long to wait for the event, in seconds or with a unit (500ms, 2m), or `forever`.
    #[arg(long, default_value_t = 0.0, value_name = "DURATION", value_parser = seconds)]
    pub wait: f64,
    /// Only an event above this sequence, to wait for a change.
    #[arg(long, value_name = "SEQ")]
    pub after: Option<Seq>,
    #[command(flatten)]
    pub format: EventOutput,
}

#[derive(Debug, Args)]
pub struct SubjectsCancel {
    #[command(flatten)]
    pub of: SubjectName,
    /// Also cancel events that are due or wait for a retry; a running job may finish.
    #[arg(long)]
    pub pending: bool,
}
