//! Arguments of `jobs`.

use clap::{Args, Subcommand};

use super::ProxyName;
use super::dead::range;
use crate::support::values::seconds;
use crate::types::{JobState, Name, Seq, SeqRange};

/// A job is an event that a proxy's workers are to process.
#[derive(Debug, Subcommand)]
pub enum Jobs {
    /// List the jobs of a proxy, oldest first, with their ids, workers, progress and last errors
    #[command(after_help = "Example:
  aqueduct jobs ls orders billing --state retrying")]
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        of: ProxyName,
        /// Only jobs in this state: waiting, delayed, running, retrying, spent or finished, of which the
        /// newest come first [default: running, retrying, delayed and spent].
        #[arg(long, value_parser = state)]
        state: Option<JobState>,
        /// First sequence to list.
        #[arg(long, value_name = "SEQ", default_value_t = 0, hide_default_value = true)]
        from: Seq,
        /// Maximum number of jobs to list.
        #[arg(long, alias = "limit", value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
        max: u64,
    },
    /// Show the state of one job, with its progress and its result
    #[command(
        after_help = "The phase is waiting, delayed, running, retrying, succeeded, failed, cancelled or \
        unknown. With --wait, the exit status is 3 unless the job has succeeded.

Examples:
  aqueduct jobs show mails workers 17
  aqueduct jobs show mails workers --id A-17 --wait 30s"
    )]
    #[command(alias = "status")]
    Show {
        #[command(flatten)]
        of: ProxyName,
        /// The job's sequence as shown by `jobs ls`. With --id, it only chooses among the jobs with that id.
        #[arg(required_unless_present = "id", value_name = "SEQ")]
        seq: Option<Seq>,
        /// The job's id. Without a sequence, it means a pending job, or else the latest.
        #[arg(long, allow_hyphen_values = true)]
        id: Option<String>,
        /// The channel of results [default: CHANNEL.results].
        #[arg(long, value_name = "CHANNEL")]
        results: Option<Name>,
        /// How long to wait until the job has ended, in seconds or with a unit (500ms, 2m), or `forever`.
        #[arg(long, default_value_t = 0.0, value_name = "DURATION", value_parser = seconds)]
        wait: f64,
    },
    /// Deliver jobs again now: end their leases, or their waits for a retry
    #[command(after_help = "No failure is counted. A worker that had the job cannot renew its \
        lease. Without `interrupt` it goes on, and its acknowledgement still counts.

Examples:
  aqueduct jobs retry orders billing 17 20..25
  aqueduct jobs retry orders billing --all")]
    Retry {
        #[command(flatten)]
        of: ProxyName,
        /// Up to 1,000 sequences as shown by `jobs ls`: single (17) or inclusive ranges (20..25).
        #[arg(required_unless_present = "all", value_name = "SEQ", value_delimiter = ',', value_parser = range)]
        seqs: Vec<SeqRange>,
        /// Retry all jobs that wait for a retry. Running and delayed jobs stay as they are.
        #[arg(long, conflicts_with = "seqs")]
        all: bool,
    },
    /// Start delayed jobs now
    #[command(after_help = "The events become due for all proxies of the channel.

Example:
  aqueduct jobs start orders billing 17")]
    Start(JobSelection),
    /// Cancel jobs, whether they wait or run
    #[command(
        after_help = "The jobs become `skipped`, and publish nothing. A worker with `interrupt` \
        tells its handler within five seconds. Sequences need the right `manage`; for --id, `publish` \
        is enough.

Examples:
  aqueduct jobs cancel orders billing 17
  aqueduct jobs cancel orders billing --id A-17"
    )]
    Cancel {
        #[command(flatten)]
        of: ProxyName,
        /// Up to 1,000 sequences as shown by `jobs ls`: single (17) or inclusive ranges (20..25).
        #[arg(required_unless_present = "id", value_name = "SEQ", value_delimiter = ',', value_parser = range_not_id)]
        seqs: Vec<SeqRange>,
        /// The job's id.
        #[arg(long, conflicts_with = "seqs", allow_hyphen_values = true)]
        id: Option<String>,
    },
    /// Make pending events dead letters
    #[command(after_help = "`aqueduct dead replay` brings them back.

Example:
  aqueduct jobs give-up orders billing 17 --reason 'the customer is gone'")]
    GiveUp {
        #[command(flatten)]
        jobs: JobSelection,
        /// A note for the dead letters.
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
}

/// The jobs that a command applies to.
#[derive(Debug, Args)]
pub struct JobSelection {
    #[command(flatten)]
    pub of: ProxyName,
    /// Up to 1,000 sequences as shown by `jobs ls`: single (17) or inclusive ranges (20..25).
    #[arg(required = true, value_name = "SEQ", value_delimiter = ',', value_parser = range)]
    pub seqs: Vec<SeqRange>,
}

fn state(text: &str) -> Result<JobState, String> {
    [
        JobState::Waiting,
        JobState::Delayed,
        JobState::Running,
        JobState::Retrying,
        JobState::Spent,
        JobState::Finished,
    ]
    .into_iter()
    .find(|state| state.as_str().eq_ignore_ascii_case(text.trim()))
    .ok_or_else(|| {
        "use waiting, delayed, running, retrying, spent or finished; `dead ls` lists dead jobs"
            .into()
    })
}

fn range_not_id(text: &str) -> Result<SeqRange, String> {
    range(text).map_err(|why| format!("{why}; give an id with --id"))
}
