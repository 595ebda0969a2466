//! Arguments of `log dump`, `snapshot dump`, `backup`, `restore` and `recover`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum Log {
    /// Print log entries and their commands; read-only. Exits with 1 if it finds corruption
    Dump(LogDump),
}

#[derive(Debug, Args)]
pub struct LogDump {
    /// Data directory of the stopped node.
    pub dir: PathBuf,
    /// First log index to print [default: the first entry].
    #[arg(long, value_name = "INDEX", default_value_t = 0, hide_default_value = true)]
    pub from: u64,
    /// Last log index to print [default: the last entry].
    #[arg(long, value_name = "INDEX", default_value_t = u64::MAX, hide_default_value = true)]
    pub to: u64,
    /// Also print event bodies, in base64.
    #[arg(long)]
    pub bodies: bool,
}

#[derive(Debug, Subcommand)]
pub enum Snapshot {
    /// Print snapshots, their state and the event segments; read-only. Exits with 1 if it finds
    /// corruption
    Dump(SnapshotDump),
}

#[derive(Debug, Args)]
pub struct SnapshotDump {
    /// Data directory of the stopped node.
    pub dir: PathBuf,
}

#[derive(Debug, Args)]
pub struct Backup {
    /// File to create, or a directory in which to create CLUSTER-INDEX.backup. `-` writes to
    /// stdout, and the report to stderr.
    pub file: PathBuf,
}

#[derive(Debug, Args)]
pub struct Restore {
    /// File written by `aqueduct backup`, or `-` for stdin. It may be compressed with gzip.
    pub file: PathBuf,
    /// Data directory to create, for `aqueduct node --data-dir`; must be absent or empty, like a new
    /// volume.
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Make a copy that can run beside the original, as for staging: webhooks, bridges and schedules
    /// start paused.
    #[arg(long)]
    pub as_copy: bool,
}

#[derive(Debug, Args)]
pub struct Recover {
    /// Data directory of the stopped node. Its contents are kept unchanged in DIR.before-N, or in
    /// DIR/before-N if DIR is a mount point or its parent is not writable.
    pub dir: PathBuf,
    /// Write the new data directory here instead of replacing DIR.
    #[arg(long, value_name = "NEW")]
    pub into: Option<PathBuf>,
    /// Report what would be kept and lost, and write nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Confirm the recovery. Data that only the lost members had is lost permanently.
    #[arg(long)]
    pub yes_data_may_be_lost: bool,
    /// Make a copy that can run beside the original, as for staging: webhooks, bridges and schedules
    /// start paused.
    #[arg(long)]
    pub as_copy: bool,
}
