//! The flags of `node` for its further ways in and out: QUIC, RPC, webhooks and datagrams.

use std::path::PathBuf;

use clap::Args;

/// Flags that override the settings of the same names.
#[derive(Debug, Clone, Default, Args)]
pub struct NodeAdapters {
    /// UDP address to listen on for quic:// clients; needs a certificate [default: off].
    #[arg(long, value_name = "HOST:PORT")]
    pub quic: Option<String>,
    /// Address to listen on for rpc:// clients [default: off].
    #[arg(long, value_name = "HOST:PORT")]
    pub rpc: Option<String>,
    /// Hosts and networks that webhooks may call, separated by commas [default: none].
    #[arg(long, value_delimiter = ',', value_name = "HOST|NETWORK")]
    pub webhook_allow: Vec<String>,
    /// File with the CA certificates (PEM) that https:// webhooks are verified against, besides
    /// the system's.
    #[arg(long, value_name = "FILE")]
    pub webhook_ca_file: Option<PathBuf>,
    /// Address at which each UDP datagram becomes an event; needs --udp-allow [default: off].
    #[arg(long, value_name = "HOST:PORT")]
    pub udp: Option<String>,
    /// Channel that datagrams are published to [default: default].
    #[arg(long, value_name = "CHANNEL")]
    pub udp_channel: Option<String>,
    /// Addresses and networks whose datagrams are taken, separated by commas.
    #[arg(long, value_delimiter = ',', value_name = "NETWORK")]
    pub udp_allow: Vec<String>,
    /// File with the token of the user who publishes the datagrams [default: root does].
    #[arg(long, value_name = "FILE")]
    pub udp_token_file: Option<PathBuf>,
}
