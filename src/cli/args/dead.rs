//! Arguments of `dead`.

use clap::{Args, Subcommand};

use crate::support::values::item;
use crate::types::{Name, Seq, SeqRange};
use crate::wire::admin::DeadLetterFilter;

/// Dead letters are events that a proxy gave up, explicitly or after --max-deliveries.
#[derive(Debug, Subcommand)]
pub enum Dead {
    /// List dead letters, oldest first
    #[command(after_help = "Example:
  aqueduct dead ls orders --limit 20")]
    #[command(visible_alias = "list")]
    Ls {
        /// The original channel, or its dead-letter channel CHANNEL.dead.
        channel: Name,
        /// Maximum number of dead letters to list.
        #[arg(long, value_name = "N", default_value_t = 100)]
        limit: u64,
        /// First sequence to list.
        #[arg(long, value_name = "SEQ", default_value_t = 1)]
        from: Seq,
        #[command(flatten)]
        matching: DeadLetterMatch,
    },
    /// Show a dead letter with its event
    Show {
        /// The original channel, or its dead-letter channel CHANNEL.dead.
        channel: Name,
        /// Sequence of the dead letter, as shown by `dead ls`.
        seq: Seq,
    },
    /// Redeliver dead letters to the proxy that gave them up
    #[command(
        after_help = "Each dead letter is republished on its original channel and removed from the \
        dead-letter channel, atomically and once. Other proxies receive it only with --to-all. \
        If a dead letter cannot be replayed, it stays and the command exits with 3.

Examples:
  aqueduct dead replay orders 17 20..25
  aqueduct dead replay orders --proxy billing --reason timeout
  aqueduct dead replay orders --all --to-all"
    )]
    Replay {
        #[command(flatten)]
        letters: DeadLetterSelection,
        /// Redeliver to all proxies of the channel.
        #[arg(long)]
        to_all: bool,
        /// Do not ask, although a limit or a filter may drop events.
        #[arg(long, short)]
        yes: bool,
    },
    /// Delete dead letters permanently
    #[command(after_help = "Example:
  aqueduct dead drop orders 17 20..25")]
    Drop {
        #[command(flatten)]
        letters: DeadLetterSelection,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

/// The dead letters that a command applies to.
#[derive(Debug, Args)]
pub struct DeadLetterSelection {
    /// The original channel, or its dead-letter channel CHANNEL.dead.
    pub channel: Name,
    /// Sequences as shown by `dead ls`: single (17) or inclusive ranges (20..25).
    #[arg(required_unless_present_any = ["all", "proxy", "reason"], conflicts_with_all = ["proxy", "reason"], value_name = "SEQ", value_delimiter = ',', value_parser = range)]
    pub letters: Vec<SeqRange>,
    /// Select all dead letters that exist now. A replay goes on to the jobs that wait for their room.
    #[arg(long, conflicts_with = "letters")]
    pub all: bool,
    #[command(flatten)]
    pub matching: DeadLetterMatch,
}

#[derive(Debug, Args)]
pub struct DeadLetterMatch {
    /// Select the dead letters of this proxy.
    #[arg(long, value_name = "NAME")]
    pub proxy: Option<Name>,
    /// Select the dead letters whose reason contains this text, in either ASCII case.
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
}

impl DeadLetterMatch {
    pub(crate) fn filter(&self) -> DeadLetterFilter {
        DeadLetterFilter::new(self.proxy.clone(), self.reason.clone())
    }
}

/// Parses `SEQ` or the inclusive range `FIRST..LAST`.
pub(super) fn range(text: &str) -> Result<SeqRange, String> {
    let text = item(text)?;
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    let range = first.parse().ok().zip(last.parse().ok());
    let range = range.map(|(first, last)| SeqRange { first, last });
    range
        .filter(|range| !range.is_empty())
        .ok_or_else(|| format!("'{text}' is not a sequence: write 17, or a range such as 20..25"))
}
