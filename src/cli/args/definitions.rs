//! The arguments of `export` and `apply`.

use std::path::PathBuf;

use clap::Args;

use crate::types::ChannelSet;

#[derive(Debug, Args)]
#[non_exhaustive]
pub struct DefinitionScope {
    /// Only these channels, and no quotas, users, member clusters or bridges; repeatable.
    #[arg(long, value_name = "PATTERN")]
    pub channels: Vec<ChannelSet>,
    /// Only quotas, users, member clusters and bridges.
    #[arg(long, conflicts_with = "channels")]
    pub no_channels: bool,
}

#[derive(Debug, Args)]
#[non_exhaustive]
pub struct Export {
    /// Write the URLs of webhooks, whose paths can be secrets, into the directory `secrets` of this
    /// one, where `apply` reads them [default: write no files].
    #[arg(long, value_name = "DIR")]
    pub base_dir: Option<PathBuf>,
    #[command(flatten)]
    pub scope: DefinitionScope,
}

#[derive(Debug, Args)]
#[non_exhaustive]
pub struct Apply {
    /// The TOML file, or - for stdin.
    pub file: PathBuf,
    /// Check the file and show the difference, but change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Like --dry-run, but exit with 1 if the cluster differs from the file.
    #[arg(long)]
    pub check: bool,
    /// Also remove what the file does not name, as far as the caller manages it.
    #[arg(long)]
    pub prune: bool,
    /// Suspend the file's proxies, and pause its schedules and bridges, as for a move to this cluster.
    #[arg(long)]
    pub paused: bool,
    /// Read and write the files with secrets and URLs relative to this directory; give each cluster
    /// its own [default: the directory of FILE].
    #[arg(long, value_name = "DIR")]
    pub base_dir: Option<PathBuf>,
    /// Do not ask before something is lost or stopped, or tokens are revoked or reused. Also create a
    /// quota that the file exceeds, with a warning.
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub scope: DefinitionScope,
}
