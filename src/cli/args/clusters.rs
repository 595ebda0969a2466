//! Arguments of `clusters`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::users::patterns;
use crate::support::values::seconds;
use crate::types::{ChannelSet, Name, parse};

#[derive(Debug, Subcommand)]
pub enum Clusters {
    /// List the clusters with their leader, node health and bridge lag (the default)
    #[command(visible_alias = "list")]
    Ls,
    /// Register a cluster and print its token, which is shown only once
    Add(ClusterAdd),
    /// Change what a cluster may do; its token stays valid
    Set {
        /// Name of the cluster, as shown by `clusters ls`.
        name: Name,
        /// Channels it may publish to; `*` matches any text, and `none` clears [default: unchanged].
        #[arg(long, value_name = "CHANNEL,…", value_parser = patterns::<ChannelSet>, required_unless_present_any = ["consume", "relay"])]
        publish: Option<ChannelSet>,
        /// Channels it may consume from; `*` matches any text, and `none` clears [default: unchanged].
        #[arg(long, value_name = "CHANNEL,…", value_parser = patterns::<ChannelSet>)]
        consume: Option<ChannelSet>,
        /// Whether it may pass on the events of other clusters [default: unchanged].
        #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = parse::flag)]
        relay: Option<bool>,
    },
    /// Give a cluster a new token and print it; the old one keeps working for a while
    #[command(after_help = "Example:
  aqueduct clusters rotate eu > eu.token
  aqueduct bridge set hq --peer-token-file eu.token      # in eu")]
    Rotate {
        /// Name of the cluster, as shown by `clusters ls`.
        name: Name,
        /// How long the old token keeps working, in seconds or with a unit (10m, 7d); at most 30d.
        #[arg(long, default_value = "1h", value_name = "DURATION", value_parser = seconds)]
        overlap: f64,
        /// Write the token to this file, which only you can read, instead of printing it. An
        /// existing file is replaced.
        #[arg(long, value_name = "FILE")]
        token_out: Option<PathBuf>,
    },
    /// Remove a cluster and revoke its token
    #[command(visible_alias = "delete")]
    Rm {
        /// Name of the cluster, as shown by `clusters ls`.
        name: Name,
    },
    /// Accept a new cluster id under this name, for example after a restore from a backup
    Reseed {
        /// Name of the cluster, as shown by `clusters ls`.
        name: Name,
    },
}

#[derive(Debug, Clone, Args)]
pub struct ClusterAdd {
    /// Name to register the cluster under.
    pub name: Name,
    /// Channels it may publish to; `*` matches any text [default: none].
    #[arg(long, value_name = "CHANNEL,…", value_parser = patterns::<ChannelSet>, default_value = "", hide_default_value = true)]
    pub publish: ChannelSet,
    /// Channels it may consume from; `*` matches any text [default: none].
    #[arg(long, value_name = "CHANNEL,…", value_parser = patterns::<ChannelSet>, default_value = "", hide_default_value = true)]
    pub consume: ChannelSet,
    /// Let it pass on the events of other clusters. It can then name any origin.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = parse::flag)]
    pub relay: Option<bool>,
    /// Succeed if the cluster is registered with these rights. Its token stays, and is not printed.
    #[arg(long)]
    pub if_missing: bool,
}
