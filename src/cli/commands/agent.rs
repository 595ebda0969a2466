//! `agent`: checks the flags, and runs an agent until it is told to stop.

use std::net::{SocketAddr, ToSocketAddrs};

use tokio::signal::unix::SignalKind;

use super::node::raise_open_file_limit;
use crate::args::{self, Common};
use crate::node::telemetry;
use crate::server::agent::{self, Agent, Check, Host, Settings, StartError};
use crate::server::env::load::LoadMeter;
use crate::server::node::notify::{self, Notifier};
use crate::support::exit::{Exit, Failure};
use crate::support::interrupt::{Interrupts, Shutdown};
use crate::support::own_token::OwnToken;
use crate::support::{connect, output};
use crate::transport::Network;
use crate::types::{Code, Name};
use aqueduct_client::unstable::destination;

/// The line that scripts wait for.
#[derive(serde::Serialize)]
#[serde(tag = "event", rename = "ready")]
struct Ready<'a> {
    name: Option<Name>,
    client_addr: &'a str,
    agent_check_addr: Option<&'a str>,
    pid: u32,
}

/// Runs `agent`.
pub async fn run(common: &Common, flags: &args::Agent) -> Result<Exit, Failure> {
    // A reload must not end the agent. It follows its files without one.
    let _hangups = Interrupts::of(&[SignalKind::hangup()])?;
    let token = OwnToken::of(common)?;
    let settings = settings(common, flags, token.clone())?;
    let name = settings.host.as_ref().map(|host| host.name.clone());
    telemetry::start(common.log.as_deref().unwrap_or("info,tarpc=off")).map_err(Failure::usage)?;
    raise_open_file_limit();
    let mut shutdown = Shutdown::catch_for_service()?;
    token.follow();
    let agent = tokio::select! { biased;
        () = shutdown.requested() => return Ok(Exit::Ok),
        started = Agent::start(settings) => started.map_err(|error| failure(error, flags))?,
    };
    let ready = Ready {
        name,
        client_addr: &agent.client_addr,
        agent_check_addr: agent.agent_check_addr.as_deref(),
        pid: std::process::id(),
    };
    output::say(output::to_json(&ready, false));
    Notifier::default().ready(&format!("listening on {}", agent.client_addr));
    let stop = async {
        shutdown.requested().await;
        notify::stopping();
    };
    agent.run(stop).await;
    Ok(Exit::Ok)
}

fn failure(error: StartError, flags: &args::Agent) -> Failure {
    match error {
        StartError::Listen(error) => Failure::from(error)
            .hint("give --listen and --agent-check free addresses of this machine"),
        StartError::Refused(rejection)
            if rejection.code == Code::NotAllowed && flags.name.is_none() && !flags.no_report =>
        {
            let hint = "without --name, the host has this machine's name: give --name the host that \
                the token is for, or give --no-report if the agent only serves a load balancer";
            rejection.hint(hint).into()
        }
        StartError::Refused(rejection) => rejection.into(),
    }
}

fn settings(
    common: &Common,
    flags: &args::Agent,
    token: OwnToken,
) -> Result<agent::Settings, Failure> {
    check_addresses(&common.servers, flags)?;
    if flags.pool.is_none() && flags.service.is_some() {
        eprintln!("note: without --pool, no load balancer gets a weight for this host's service");
    }
    Ok(Settings {
        servers: common.servers.clone(),
        network: connect::network(common)?,
        token: Box::new(move || token.latest()),
        listen: flags.listen.clone(),
        agent_check: flags.agent_check.clone(),
        pool: flags.pool.clone(),
        host: if flags.no_report { None } else { Some(host(flags)?) },
        balancer: balancer_name(flags),
    })
}

fn check_addresses(servers: &[String], flags: &args::Agent) -> Result<(), Failure> {
    if servers.is_empty() {
        return Err(Failure::usage("an agent needs the addresses of the nodes")
            .hint("give the client addresses of all nodes: --servers n1,n2,n3"));
    }
    let own = resolve(&flags.listen);
    if !flags.insecure_bind && own.iter().any(|addr| !addr.ip().to_canonical().is_loopback()) {
        let message = format!("--listen {} is not loopback, and takes no TLS", flags.listen);
        return Err(Failure::usage(message)
            .hint("listen on 127.0.0.1, or give --insecure-bind if that network is trusted"));
    }
    let port = flags.listen.rsplit(':').next();
    let is_own = |server: &&String| {
        let addr = destination(server).map(|(_, addr)| addr).unwrap_or_default();
        addr.rsplit(':').next() == port
            && resolve(&addr).iter().any(|addr| own.iter().any(|own| reaches(*addr, *own)))
    };
    servers.iter().find(is_own).map_or(Ok(()), |server| {
        Err(Failure::usage(format!("{server} is in --servers, and is the agent's own address"))
            .hint("give --listen another port, and --servers only the addresses of nodes"))
    })
}

/// A name that does not resolve has no addresses; listening or dialling reports it.
fn resolve(addr: &str) -> Vec<SocketAddr> {
    addr.to_socket_addrs().map(Iterator::collect).unwrap_or_default()
}

fn reaches(dialled: SocketAddr, listening: SocketAddr) -> bool {
    dialled == listening || listening.ip().is_unspecified() && dialled.ip().is_loopback()
}

fn host(flags: &args::Agent) -> Result<Host, Failure> {
    let stat = flags.proc_dir.as_ref().map(|dir| dir.join("stat"));
    for path in stat.iter().chain([&flags.disk]) {
        path.metadata().map_err(|error| Failure::unreadable(path, &error))?;
    }
    let network = match &flags.check_ca_file {
        Some(path) => Network::with_ca_file(path).map_err(|error| Failure::usage(error.message))?,
        None => Network::default(),
    };
    let get = flags.check.clone().map(|url| Check::Get(url, network));
    let proc_dir = flags.proc_dir.clone().unwrap_or_else(|| "/proc".into());
    Ok(Host {
        name: flags.name.clone().map_or_else(machine_name, Ok)?,
        service: flags.service.clone(),
        check: get.or_else(|| flags.service.clone().map(Check::Connect)),
        meter: LoadMeter::with_proc_dir(flags.disk.clone(), proc_dir),
    })
}

/// The machine's name and the agent-check port, since a machine may have several load balancers.
fn balancer_name(flags: &args::Agent) -> Option<Name> {
    let port = flags.agent_check.as_ref().filter(|_| flags.no_report)?.rsplit(':').next()?;
    Name::new(format!("{}.{port}", machine_name().ok()?)).ok()
}

fn machine_name() -> Result<Name, Failure> {
    let text = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    Name::new(text.trim()).map_err(|_| {
        Failure::usage("this machine has no host name that can be used").hint("give --name")
    })
}
