//! Arguments of `clusters`.

use clap::{Args, Subcommand};

use crate::types::{ChannelSet, Name};

#[derive(Debug, Subcommand)]
pub enum Clusters {
    /// List the clusters with their leader, node health and bridge lag (the default)
    #[command(visible_alias = "list")]
    Ls,
    /// Register a cluster and print its token, which is shown only once
    Add(ClusterAdd),
    /// Change the channels that a cluster may use; its token stays valid
    Set {
        /// Name of the cluster, as shown by `clusters ls`.
        name: Name,
        /// Channels it may publish to; `*` matches any text [default: unchanged].
        #[arg(long, value_name = "CHANNEL,…", required_unless_present = "consume")]
        publish: Option<ChannelSet>,
        /// Channels it may consume from; `*` matches any text [default: unchanged].
        #[arg(long, value_name = "CHANNEL,…")]
        consume: Option<ChannelSet>,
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
    /// Channels it may publish to; `*` matches any text.
    #[arg(long, value_name = "CHANNEL,…", default_value = "*")]
    pub publish: ChannelSet,
    /// Channels it may consume from; `*` matches any text.
    #[arg(long, value_name = "CHANNEL,…", default_value = "*")]
    pub consume: ChannelSet,
}
