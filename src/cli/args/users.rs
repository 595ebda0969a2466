//! Arguments of `user`, `connections` and `cert`.

use std::path::PathBuf;
use std::str::FromStr;

use clap::{Args, Subcommand, ValueEnum};

use crate::server::tls::CERTIFICATE_DAYS_MAX;
use crate::support::values::{item, lifetime, seconds};
use crate::types::parse::spells;
use crate::types::{ChannelSet, ConsumeSet, Name, Validity};

#[derive(Debug, Subcommand)]
pub enum User {
    /// Add a user and print its token, which is shown only once
    #[command(after_help = "Examples:
  aqueduct user add shop --publish orders --token-out shop.token
  aqueduct user add billing --consume 'orders,eu-*' --manage 'billing-*'
  aqueduct user add mailer --consume orders/mail
  aqueduct user add grafana --role monitor
  aqueduct user add web1 --host web1
  aqueduct user add ci --manage '*' --expires-in 90d
  aqueduct user add ops --role operator --no-token

A user may do only what is granted here. Quote a pattern with `*`, or the shell expands it. Clients \
present the token with --token-file.")]
    Add {
        /// Name of the user: letters, digits, `.`, `_` and `-`.
        name: Name,
        #[command(flatten)]
        rights: UserRights,
        /// Write the token to this new file, which only you can read, instead of printing it.
        #[arg(long, value_name = "FILE")]
        token_out: Option<PathBuf>,
        /// How long the token works, with a unit (12h, 90d) [default: never].
        #[arg(long, value_name = "DURATION", value_parser = lifetime)]
        expires_in: Option<Validity>,
        /// Give it no token, so that only sign-in rules and access keys lead to it.
        #[arg(long, conflicts_with_all = ["expires_in", "token_out"])]
        no_token: bool,
        /// Succeed if the user exists with these rights. Its token stays, and is not printed.
        #[arg(long)]
        if_missing: bool,
    },
    /// Change a user's rights; its token stays valid
    #[command(after_help = "Examples:
  aqueduct user set shop --publish orders,returns
  aqueduct user set billing --manage none --role none

Each flag replaces what the user had of that kind; the rest stays. Taking a right away closes the \
user's connections within a second.")]
    Set {
        /// Name of the user.
        name: Name,
        #[command(flatten)]
        rights: UserRights,
        /// Do not ask for confirmation if something would be lost.
        #[arg(long, short)]
        yes: bool,
        /// Show what would be lost, and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// List users and their rights (the default)
    #[command(visible_alias = "list")]
    Ls,
    /// Show one user
    Show {
        /// Name of the user.
        name: Name,
    },
    /// Give a user a new token and print it; the old one works for a while longer
    #[command(after_help = "Examples:
  aqueduct user rotate shop --overlap 1d --token-out shop.token
  aqueduct user rotate shop --overlap 0

Give the user's clients the new token before the overlap ends. After a leak, use --overlap 0.")]
    Rotate {
        /// Name of the user.
        name: Name,
        /// How long the old token keeps working, in seconds or with a unit (10m, 7d); at most 30d.
        #[arg(long, default_value = "1h", value_name = "DURATION", value_parser = seconds)]
        overlap: f64,
        /// Write the token to this file, which only you can read, instead of printing it. An
        /// existing file is replaced.
        #[arg(long, value_name = "FILE")]
        token_out: Option<PathBuf>,
        /// How long the new token works, with a unit (12h, 90d), or `never` [default: as long as the
        /// old one was given].
        #[arg(long, value_name = "DURATION", value_parser = lifetime)]
        expires_in: Option<Validity>,
        /// Give it no new token, so that only sign-in rules and access keys lead to it.
        #[arg(long, conflicts_with_all = ["expires_in", "token_out"])]
        no_token: bool,
    },
    /// Remove a user, revoke its token and close its connections
    #[command(visible_alias = "delete")]
    Rm {
        /// Name of the user.
        name: Name,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
        /// Show what would be lost, and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Show the user that the token belongs to, and its rights
    Whoami,
    /// Manage the access keys with which clients of Amazon SQS act as a user
    #[command(subcommand)]
    Key(UserKey),
}

#[derive(Debug, Subcommand)]
pub enum UserKey {
    /// Give a user an access key and print it; its secret is shown only once
    #[command(after_help = "Example:
  aqueduct user key add worker

Clients take the two values as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.")]
    Add {
        /// Name of the user.
        name: Name,
        /// How long the key works, with a unit (12h, 90d) [default: never].
        #[arg(long, value_name = "DURATION", value_parser = lifetime)]
        expires_in: Option<Validity>,
    },
    /// List access keys, without their secrets
    #[command(visible_alias = "list")]
    Ls {
        /// List only the keys of this user.
        name: Option<Name>,
    },
    /// Revoke an access key
    #[command(allow_missing_positional = true)]
    #[command(visible_alias = "delete")]
    Rm {
        /// The user that the key must belong to.
        name: Option<Name>,
        /// The key's access_key_id.
        id: String,
    },
}

/// The flags that say what a user may do.
#[derive(Debug, Clone, Args)]
pub struct UserRights {
    /// Channels it may publish to, and in which it may cancel or replace anybody's events; or `none`.
    /// `*` matches any text; repeatable, or with commas.
    #[arg(long, value_name = "PATTERN", value_parser = patterns::<ChannelSet>)]
    pub publish: Vec<ChannelSet>,
    /// Channels that it may only add events to, as a third party should; written as for --publish.
    #[arg(long, value_name = "PATTERN", value_parser = patterns::<ChannelSet>)]
    pub append: Vec<ChannelSet>,
    /// Channels whose events it may receive, read and settle; written as for --publish. CHANNEL/PROXY
    /// allows only that proxy.
    #[arg(long, value_name = "PATTERN", value_parser = patterns::<ConsumeSet>)]
    pub consume: Vec<ConsumeSet>,
    /// Channels that it may create, change and remove, with their admins and proxies; written as
    /// for --publish.
    #[arg(long, value_name = "PATTERN", value_parser = patterns::<ChannelSet>)]
    pub manage: Vec<ChannelSet>,
    /// Channels whose events and last values it may browse and stream, without taking any from a proxy;
    /// written as for --publish.
    #[arg(long, value_name = "PATTERN", value_parser = patterns::<ChannelSet>)]
    pub read: Vec<ChannelSet>,
    /// Hosts that it may report as an agent; written as for --publish.
    #[arg(long, value_name = "PATTERN", value_parser = patterns::<ChannelSet>)]
    pub host: Vec<ChannelSet>,
    /// Its role in the cluster as a whole.
    #[arg(long, value_enum, ignore_case = true)]
    pub role: Option<RoleChoice>,
    /// Limit on its connections to one node, or `default`: half of the node's limit.
    #[arg(long, value_name = "N", value_parser = connection_limit)]
    pub max_connections: Option<ConnectionLimit>,
}

/// The value of `--role`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum RoleChoice {
    /// Reads the state of the cluster and of all channels, but no events.
    Monitor,
    /// Has all rights.
    Operator,
    /// Has only its rights on channels.
    #[value(alias = "")]
    None,
}

/// The value of `--max-connections`; `None` is the default limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectionLimit(pub Option<u32>);

#[derive(Debug, Subcommand)]
pub enum Connections {
    /// List the connected clients, with what they publish and consume (the default)
    #[command(visible_alias = "list")]
    Ls {
        /// List only the connections of this user.
        #[arg(long, value_name = "NAME")]
        user: Option<Name>,
    },
    /// Close a client's connection
    #[command(after_help = "Its unsettled events are delivered again, and the client may connect \
    again at once. To keep it out, use `aqueduct user rm`, or `aqueduct user rotate --overlap 0`.")]
    Close {
        /// Id of the connection, as shown by `connections ls`.
        id: String,
    },
}

#[derive(Debug, Subcommand)]
pub enum Cert {
    /// Create a certificate authority (CA) and a certificate for the nodes; needs no cluster
    #[command(after_help = "Examples:
  aqueduct cert init certs --host localhost --host 127.0.0.1
  aqueduct cert init certs --host n1.example.com,n2.example.com,n3.example.com --days 365

It writes ca.pem, ca.key, node.pem and node.key, and prints the settings that use them. If DIR \
already has a CA, that is kept, and the nodes' certificate is renewed.")]
    Init(CertInit),
}

#[derive(Debug, Args)]
pub struct CertInit {
    /// Directory for the files; it is created if necessary.
    pub dir: PathBuf,
    /// A name or IP address by which clients or other nodes reach a node; repeatable, or with
    /// commas. Give those of all nodes [default: those of the certificate in DIR, else loopback].
    #[arg(long, value_name = "NAME_OR_IP", value_delimiter = ',', value_parser = host)]
    pub host: Vec<String>,
    /// Number of days for which the nodes' certificate is valid.
    #[arg(long, default_value_t = 825, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(CERTIFICATE_DAYS_MAX)))]
    pub days: u32,
}

/// Parses a set of patterns. The word `none` alone is the empty set, not a channel of that name.
pub(super) fn patterns<T: FromStr<Err: ToString>>(text: &str) -> Result<T, String> {
    let patterns = if text.trim().eq_ignore_ascii_case("none") { "" } else { text };
    patterns.parse::<T>().map_err(|error| error.to_string())
}

fn connection_limit(text: &str) -> Result<ConnectionLimit, String> {
    match text.trim().parse() {
        Ok(limit @ 1..) => Ok(ConnectionLimit(Some(limit))),
        _ if spells(text, "default") => Ok(ConnectionLimit(None)),
        _ => Err(format!("write a number from 1 to {}, or `default`", u32::MAX)),
    }
}

fn host(text: &str) -> Result<String, String> {
    item(text).map(String::from)
}
