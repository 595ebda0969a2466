//! Arguments of `agent`.

use std::path::PathBuf;

use clap::Args;

use crate::types::{Name, WebhookUrl, parse};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  aqueduct agent --servers n1,n2,n3
  aqueduct agent --servers n1,n2,n3 --token-file web1.token --name web1 --pool web \\
      --service 10.0.1.1:8080 --check http://127.0.0.1:8080/health
  aqueduct agent --servers n1,n2,n3 --token-file balancer.token --no-report --pool web \\
      --agent-check 127.0.0.1:7410

--token-file is only for the agent's reports (`aqueduct user add web1 --host web1`). Programs that \
connect to --listen present their own tokens.")]
pub struct Agent {
    /// Address to listen on for this host's programs. It takes plain TCP.
    #[arg(long, default_value = "127.0.0.1:7400", value_name = "HOST:PORT", value_parser = listen)]
    pub listen: String,
    /// Name of this host: letters, digits, `.`, `_` and `-` [default: the machine's host name].
    #[arg(long)]
    pub name: Option<Name>,
    /// Pool of hosts among which a load balancer divides requests.
    #[arg(long)]
    pub pool: Option<Name>,
    /// Address of this host's service, as load balancers reach it. Without --check, the host is down
    /// while that address accepts no connection.
    #[arg(long, value_name = "HOST:PORT", value_parser = service)]
    pub service: Option<String>,
    /// URL to GET every second. The host is down while the answer is not 2xx or 3xx.
    #[arg(long, value_name = "URL")]
    pub check: Option<WebhookUrl>,
    /// File with the CA certificates (PEM) for an https:// --check [default: the system's].
    #[arg(long, value_name = "FILE", requires = "check")]
    pub check_ca_file: Option<PathBuf>,
    /// Address to answer HAProxy's agent checks on: for this host, or for the host of the pool that
    /// `agent-send` names.
    #[arg(long, value_name = "HOST:PORT", value_parser = agent_check)]
    pub agent_check: Option<String>,
    /// Report no host, and only answer agent checks for the pool. The token needs the role monitor.
    #[arg(long, requires_all = ["pool", "agent_check"], conflicts_with_all = ["name", "service", "check"])]
    pub no_report: bool,
    /// A path on the file system whose use is reported.
    #[arg(long, default_value = "/", value_name = "PATH")]
    pub disk: PathBuf,
    /// Where the host's /proc is mounted, for an agent in a container [default: /proc].
    #[arg(long, value_name = "DIR")]
    pub proc_dir: Option<PathBuf>,
    /// Allow a --listen address other than loopback. Tokens and events then reach it unencrypted.
    #[arg(long)]
    pub insecure_bind: bool,
}

fn listen(text: &str) -> Result<String, parse::ParseError> {
    parse::address(text, 7400)
}

fn agent_check(text: &str) -> Result<String, parse::ParseError> {
    parse::address(text, 7410)
}

fn service(text: &str) -> Result<String, String> {
    let address = parse::address(text, 0).ok().filter(|address| !address.ends_with(":0"));
    address.ok_or_else(|| "write HOST:PORT, as in 10.0.1.1:8080; a URL belongs to --check".into())
}
