//! The global options, which every command takes.

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args};

use super::output::Format;
use super::token_command;
use super::values::{seconds, server};

/// The heading of [`Common`] in every help text. Each option sets it, because `next_help_heading`
/// on a flattened struct would also apply to whatever is declared after the struct.
const GLOBAL: &str = "Global options";

/// Options that every command takes.
#[derive(Debug, Clone, Args)]
pub struct Common {
    /// Client addresses of nodes, separated by commas. One is enough; more help if it is down at
    /// the start. Without a scheme or with rpc://: TLS if --ca-file is given or a token goes beyond
    /// loopback, else plain. quic:// and
    /// rpc:// take the address of the node's setting of that name [default: 127.0.0.1:7400].
    #[arg(
        long,
        global = true, help_heading = GLOBAL,
        env = "AQUEDUCT_SERVERS",
        value_delimiter = ',',
        value_name = "[tcp|tls|quic|rpc://]HOST[:PORT]",
        value_parser = server
    )]
    pub servers: Vec<String>,

    /// File with a user's token, a JWT, or the cluster's client token. It is read for each connection.
    #[arg(long, global = true, help_heading = GLOBAL, env = "AQUEDUCT_TOKEN_FILE", value_name = "FILE")]
    pub token_file: Option<PathBuf>,

    /// Shell command that prints the token, in place of --token-file. A new connection runs it again
    /// if its output is a minute old, or was refused.
    #[arg(long, global = true, help_heading = GLOBAL, env = token_command::VARIABLE, hide_env_values = true, value_name = "COMMAND")]
    pub token_command: Option<String>,

    /// File with the CA certificates (PEM) that the nodes' certificates are verified against
    /// [default for tls:// and quic://: the system's].
    #[arg(long, global = true, help_heading = GLOBAL, env = "AQUEDUCT_CA_FILE", value_name = "FILE")]
    pub ca_file: Option<PathBuf>,

    /// Format of results on stdout; logs and notes go to stderr.
    #[arg(long, short, global = true, help_heading = GLOBAL, value_enum, ignore_case = true, default_value_t = Format::Table)]
    pub output: Format,

    /// How long to keep trying to reach a node or a leader, in seconds or with a unit (500ms, 2m),
    /// or `forever`.
    #[arg(long, global = true, help_heading = GLOBAL, default_value_t = 15.0, value_name = "DURATION", value_parser = seconds)]
    pub timeout: f64,

    /// Filter for the log on stderr, such as `info` or `aqueduct=debug`.
    #[arg(long, global = true, help_heading = GLOBAL, env = "AQUEDUCT_LOG", value_name = "FILTER")]
    pub log: Option<String>,
}

impl Common {
    /// Lets `--token-file` and `--token-command` each override the other's variable.
    pub(crate) fn choose_token(&mut self, matches: &ArgMatches) {
        let is_flag = |id| matches.value_source(id) == Some(ValueSource::CommandLine);
        let (has_file, has_command) = (is_flag("token_file"), is_flag("token_command"));
        self.token_file.take_if(|_| has_command && !has_file);
        self.token_command.take_if(|command| command.is_empty() || has_file && !has_command);
    }
}
