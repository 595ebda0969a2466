//! The agent, which runs on a host that does not vote. It has no state on disk.
//!
//! ```text
//! programs ─► relay ─► upstream ─────────────────► a node     (the program's token)
//! load, health ─► report ────────────────────────► the leader (the agent's token)
//! load balancer ─► agent_check ◄─ weights ◄─ the report's answer
//! ```
//!
//! The parts are independent: the relay works while reports are refused, and the agent-check port
//! answers with the last weights while there is no leader.

mod accept;
mod agent_check;
mod health;
mod relay;
mod report;
mod upstream;
mod weights;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::task::JoinSet;

pub use self::health::Check;
use self::report::Reporter;
use self::upstream::Upstream;
use self::weights::Weights;
use crate::support::env::load::LoadMeter;
use crate::transport::{Listener, Net, Network, TcpNet};
use crate::types::{Name, Rejection};

/// Clients that an agent relays at once. One more is refused with `overloaded`.
pub const CLIENTS_MAX: usize = 4096;
/// How long the start waits for the answer to the first report.
const FIRST_REPORT_WAIT: Duration = Duration::from_secs(3);

/// Returns the token of the agent's own requests. It is called before each report, so it should be
/// quick.
pub type TokenSource = Box<dyn Fn() -> String + Send + Sync>;

/// What an agent is to do.
pub struct Settings {
    /// Client addresses of nodes; at least one.
    pub servers: Vec<String>,
    pub network: Network,
    pub token: TokenSource,
    /// The address for the host's programs.
    pub listen: String,
    /// The address for load balancers.
    pub agent_check: Option<String>,
    pub pool: Option<Name>,
    /// The host to report. Without one, the agent only reads the weights of the pool.
    pub host: Option<Host>,
    /// The name under which an agent without a host says that its weights are current.
    pub balancer: Option<Name>,
}

/// The host that an agent reports.
pub struct Host {
    pub name: Name,
    /// The address of its service.
    pub service: Option<String>,
    pub check: Option<Check>,
    pub meter: LoadMeter,
}

/// Why an agent does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// An address cannot be listened on.
    #[error(transparent)]
    Listen(#[from] io::Error),
    /// The cluster has refused the first report for good.
    #[error(transparent)]
    Refused(Rejection),
}

/// A running agent. Dropping it closes its ports and connections.
pub struct Agent {
    pub client_addr: String,
    pub agent_check_addr: Option<String>,
    reporter: Reporter,
    _tasks: JoinSet<()>,
}

impl Agent {
    /// Opens the ports and sends the first report. A cluster that does not answer is no error.
    pub async fn start(settings: Settings) -> Result<Agent, StartError> {
        let clients = TcpNet.listen(&settings.listen).await?;
        let balancers = match &settings.agent_check {
            Some(addr) => Some(TcpNet.listen(addr).await?),
            None => None,
        };
        let client_addr = Listener::local_addr(&clients);
        let agent_check_addr = balancers.as_ref().map(<TcpListener as Listener>::local_addr);

        let mut tasks = JoinSet::new();
        let upstream = Upstream::new(settings.network.clone(), settings.servers.clone());
        let members = upstream.members();
        tasks.spawn(relay::serve(clients, upstream));
        let weights = Arc::new(Weights::new(settings.host.as_ref().map(|host| host.name.clone())));
        let mut reporter = Reporter::start(settings, weights.clone(), &mut tasks).await;
        reporter.share(members);
        if let Some(listener) = balancers {
            tasks.spawn(agent_check::serve(listener, weights));
        }
        reporter.first(FIRST_REPORT_WAIT).await.map_err(StartError::Refused)?;
        Ok(Agent { client_addr, agent_check_addr, reporter, _tasks: tasks })
    }

    /// Reports until `stop` completes, and then tells the cluster so.
    pub async fn run(mut self, stop: impl Future<Output = ()>) {
        tokio::select! { biased;
            () = stop => {}
            () = self.reporter.run() => {}
        }
        self.reporter.last().await;
    }
}
