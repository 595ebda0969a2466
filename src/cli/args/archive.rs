//! Arguments of `archive`, and those of `restore` that are about an archive.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::archive::reader::Until;
use crate::support::values::start;
use crate::types::{ClusterId, Start, parse};

#[derive(Debug, Subcommand)]
pub enum Archive {
    /// Write a new key, with which `archive run --key-file` encrypts an archive
    Keygen {
        /// File to create, which only its owner can read. `-` writes to stdout.
        file: PathBuf,
    },
    /// Keep an archive current: copy the log each second, and take a base every six hours
    #[command(after_help = "Examples:
  aqueduct archive run file:///mnt/backups/aqueduct --keep 7d
  AWS_ACCESS_KEY_ID=... AWS_SECRET_ACCESS_KEY=... AWS_REGION=eu-west-1 \\
      aqueduct archive run s3://backups/aqueduct --key-file archive.key --keep 7d")]
    Run(ArchiveRun),
    /// Show the periods that can be restored, and the keys that are still needed
    Show {
        #[command(flatten)]
        place: ArchivePlace,
        /// Also list the commands that can have removed events within a minute of this time (-10m,
        /// 2027-01-31T12:00:00Z), each with its log index.
        #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = date)]
        around: Option<u64>,
    },
    /// Read the newest base, and replay the log after it; exits with 1 unless the archive can be restored
    Verify {
        #[command(flatten)]
        place: ArchivePlace,
        /// Read every base, and replay all of the log. Otherwise older objects are only listed.
        #[arg(long)]
        full: bool,
    },
    /// Delete what only old moments need; the two newest bases always stay
    Prune {
        #[command(flatten)]
        place: ArchivePlace,
        /// Keep every moment up to this long before the archive's newest one (7d, 36h).
        #[arg(long, value_name = "DURATION", value_parser = age)]
        keep: u64,
        /// Say what would be deleted, and delete nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Make the cluster stop reporting an archive's lag; the archive itself stays
    Forget {
        /// The URL, as `status` shows it.
        url: String,
    },
}

#[derive(Debug, Args)]
pub struct ArchiveRun {
    /// file:///DIR or s3://BUCKET/PREFIX. A bucket needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY,
    /// and AWS_REGION or AWS_ENDPOINT_URL.
    pub url: String,
    /// Encrypt with the first key in this file, which `archive keygen` writes. Further keys open older
    /// objects. An archive that was begun without a key takes none.
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// Begin an archive in a bucket without a key, although it gets all events and secrets.
    #[arg(long, conflicts_with = "key_file")]
    pub no_encryption: bool,
    /// Delete what only moments older than this need (7d, 36h) [default: delete nothing].
    #[arg(long, value_name = "DURATION", value_parser = age)]
    pub keep: Option<u64>,
    /// Take one base, and end. The cluster does not watch the lag of such an archive.
    #[arg(long)]
    pub once: bool,
    /// Time between bases. A restore replays up to this much of the log.
    #[arg(long, value_name = "DURATION", default_value = "6h", value_parser = age)]
    pub base_every: u64,
    /// Without keys in the environment, ask the cloud for those of this machine's or pod's role.
    #[arg(long)]
    pub cloud_credentials: bool,
}

#[derive(Debug, Args)]
pub struct ArchivePlace {
    /// file:///DIR or s3://BUCKET/PREFIX.
    pub url: String,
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

pub(super) fn cluster_id(text: &str) -> Result<ClusterId, String> {
    ClusterId::try_from(text.trim().to_string())
}

/// Parses a duration into milliseconds. A bare `7` is refused, because it would delete a week if it meant days.
fn age(text: &str) -> Result<u64, String> {
    if text.trim().parse::<f64>().is_ok() {
        return Err(format!("give it a unit, as in {}d or {0}h", text.trim()));
    }
    let ms = parse::millis(text).map_err(|error| error.to_string())?;
    if ms < 1000 { Err("it must be at least 1s".into()) } else { Ok(ms) }
}

fn date(text: &str) -> Result<u64, String> {
    match start(text) {
        Ok(Start::Time(ms)) => Ok(ms),
        _ => Err("write a time, as 2027-01-31T12:00:00Z, or -10m for ten minutes ago".into()),
    }
}

pub(super) fn until(text: &str) -> Result<Until, String> {
    let lower = text.trim().to_ascii_lowercase();
    let until = match lower.strip_prefix("index:") {
        Some(digits) => digits.trim().replace(',', "").parse().ok().map(Until::Index),
        None if lower == "now" => Some(Until::Newest),
        None => date(text).ok().map(Until::Date),
    };
    until.ok_or_else(|| {
        "write a time (2027-01-31T12:00:00Z, or -10m for ten minutes ago), or index:N".into()
    })
}
