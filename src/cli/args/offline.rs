//! Arguments of `log dump`, `snapshot dump`, `backup`, `restore` and `recover`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::archive::{cluster_id, until};
use crate::archive::reader::Until;
use crate::types::ClusterId;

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
    /// File written by `aqueduct backup`, or `-` for stdin; it may be compressed with gzip. Or the
    /// URL of an archive: file:///DIR or s3://BUCKET/PREFIX.
    #[arg(value_name = "FILE|URL")]
    pub file: PathBuf,
    /// Data directory to create, for `aqueduct node --data-dir`; must be absent or empty, like a new
    /// volume.
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Make a copy that can run beside the original, as for staging: its bridges get an identity of
    /// their own, and take no events away from the original's.
    #[arg(long)]
    pub as_copy: bool,
    /// The moment of an archive to restore: a time (2027-01-31T12:00:00Z, -2h), or the last log entry
    /// as index:N [default: the newest].
    #[arg(long, value_name = "TIME|index:N", allow_hyphen_values = true, value_parser = until)]
    pub(crate) until: Option<Until>,
    /// Bring back the events that were erased after that moment. Otherwise the restore reads the rest of
    /// the archive, and applies its erasures.
    #[arg(long)]
    pub with_erased: bool,
    /// Raise every retention, history_age and keep_last_age to 3650d. Otherwise the node deletes the
    /// history that is past those limits as soon as it starts.
    #[arg(long)]
    pub keep_history: bool,
    /// If events are damaged or missing in the backup, or in all bases of the archive, restore the
    /// rest and record those as lost. `archive verify` lists them beforehand.
    #[arg(long)]
    pub give_up_lost: bool,
    /// Restore even if a channel then loses its whole history, because all of it is past its limit.
    #[arg(long, short)]
    pub yes: bool,
    /// The cluster's id, if the archive has several clusters.
    #[arg(long, value_name = "ID", value_parser = cluster_id)]
    pub cluster: Option<ClusterId>,
    /// File with the keys of an encrypted archive.
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// Without keys in the environment, ask the cloud for those of this machine's or pod's role.
    #[arg(long)]
    pub cloud_credentials: bool,
}

#[derive(Debug, Args)]
pub struct Recover {
    /// Data directory of the stopped node. Its old files are kept unchanged in DIR.before-N, or in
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
    /// Make a copy that can run beside the original, as for staging: its bridges get an identity of
    /// their own, and take no events away from the original's.
    #[arg(long)]
    pub as_copy: bool,
}
