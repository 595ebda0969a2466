//! The flags of `health`, and those of `node` for its adapters.

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

/// Flags that override the settings of the same names.
#[derive(Debug, Clone, Default, Args, Serialize)]
pub struct NodeAdapters {
    /// UDP address to listen on for quic:// clients; needs a certificate [default: off].
    #[arg(long, value_name = "HOST:PORT")]
    pub quic: Option<String>,
    /// Address to listen on for rpc:// clients [default: off].
    #[arg(long, value_name = "HOST:PORT")]
    pub rpc: Option<String>,
    /// Origins whose web pages may use the HTTP API, separated by commas [default: none].
    #[arg(long, value_delimiter = ',', value_name = "ORIGIN")]
    pub cors_allow: Vec<String>,
    /// Account in the URLs and ARNs of SQS queues [default: 123456789012].
    #[arg(long, value_name = "DIGITS")]
    pub sqs_account: Option<String>,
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

#[derive(Debug, Clone, Args)]
pub struct Health {
    /// Succeed only if the node takes part in its cluster (/readyz), and not whenever it runs (/livez).
    #[arg(long)]
    pub ready: bool,
    /// The node's configuration file; its AQUEDUCT_ variables are read too. Unless they show that the
    /// node requires TLS, the first request is plain, and the node logs its refusal.
    #[arg(long, env = "AQUEDUCT_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// The node's HTTP address, if it was started with this flag or runs elsewhere. --servers does not
    /// choose the node [default: 127.0.0.1:7403].
    #[arg(long, value_name = "HOST:PORT")]
    pub http: Option<String>,
}
