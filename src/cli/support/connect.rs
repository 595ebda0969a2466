//! Creates clients from the global options, and reports connection trouble on stderr.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Once;
use std::time::Duration;

use futures::future::select_ok;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::exit::Failure;
use super::options::Common;
use super::own_token::OwnToken;
use super::{output, values};
use crate::client::{AdminClient, AdminOptions, Client, ConnectionEvent, Options, TokenSource};
use crate::server::env::TokioRuntime;
use crate::transport::{Net, Network};
use crate::types::parse::{self, Scheme};
use crate::types::{Cause, ClusterId, Code, Name, NodeId, Right, TokenDigest};
use crate::wire::admin::{ClusterInfo, Member};
use aqueduct_client::unstable::handshake::{self, HandshakeError};

/// The admin client of all commands, which dials the addresses of every adapter.
pub type Admin = AdminClient<Network>;

/// The server that is used without `--servers`.
const DEFAULT_SERVER: &str = "127.0.0.1:7400";

/// The servers to connect to.
pub fn servers(common: &Common) -> Vec<String> {
    match common.servers.as_slice() {
        [] => vec![DEFAULT_SERVER.into()],
        given => given.to_vec(),
    }
}

/// The value of `--timeout`.
pub fn timeout(common: &Common) -> Result<Duration, Failure> {
    seconds("--timeout", common.timeout)
}

/// Converts the seconds given for the flag `what`.
pub fn seconds(what: &str, value: f64) -> Result<Duration, Failure> {
    Duration::try_from_secs_f64(value)
        .map_err(|_| Failure::usage(format!("{what} {value} is not a number of seconds")))
}

static NETWORKS: Mutex<BTreeMap<PathBuf, Network>> = Mutex::new(BTreeMap::new());

/// Makes later clients use what `--ca-file` has now. A pipe cannot be read again.
pub fn read_ca_file_again(common: &Common) {
    if let Some(path) = common.ca_file.as_ref().filter(|path| path.is_file()) {
        NETWORKS.lock().remove(path);
    }
}

/// The latest token from `--token-file` or `--token-command`; empty without those options.
pub fn token(common: &Common) -> Result<String, Failure> {
    Ok(OwnToken::of(common)?.latest())
}

/// The network that dials `--servers`, and trusts the certificates of `--ca-file`. That is read only
/// once, because a command connects several times, and the file may be a pipe.
pub fn network(common: &Common) -> Result<Network, Failure> {
    let Some(path) = &common.ca_file else { return Ok(Network::default()) };
    let mut known = NETWORKS.lock();
    let network = known.get(path).cloned().map_or_else(|| Network::with_ca_file(path), Ok);
    let network = network.map_err(|error| Failure::usage(error.message).hint(error.hint))?;
    known.insert(path.clone(), network.clone());
    Ok(network)
}

/// Splits a valid address into its scheme, if it has one, and `HOST:PORT`.
fn split_scheme(server: &str) -> (Option<Scheme>, &str) {
    parse::scheme(server).unwrap_or((None, server))
}

/// How long an outage lasts before the user is told about it.
const NOTE_AFTER: Duration = Duration::from_secs(1);

/// The address whose dial shows that a server listens. Only QUIC needs a handshake for that.
fn probed(server: &str) -> String {
    match split_scheme(server) {
        (Some(Scheme::Quic), _) => server.into(),
        (_, address) => format!("{}://{address}", Scheme::Tcp),
    }
}

/// Prints a note, once per process, if no server accepts a connection after [`NOTE_AFTER`].
fn note_if_unreachable(common: &Common) {
    static STARTED: Once = Once::new();
    let (servers, seconds) = (servers(common), common.timeout);
    // The caller reports why there is no network.
    let Ok(network) = network(common) else { return };
    STARTED.call_once(|| {
        tokio::spawn(async move {
            tokio::time::sleep(NOTE_AFTER).await;
            let addresses: Vec<String> = servers.iter().map(|server| probed(server)).collect();
            let dials = addresses.iter().map(|address| Box::pin(network.dial(address)));
            let why = match tokio::time::timeout(NOTE_AFTER, select_ok(dials)).await {
                Ok(Ok(_)) => return,
                Ok(Err(error)) => error.to_string(),
                Err(_) => addresses.iter().fold("no answer".into(), |why, address| {
                    aqueduct_client::unstable::cause_of_silence(address, why)
                }),
            };
            let servers = servers.join(", ");
            let how_long = match seconds < values::FOREVER_SECS {
                true => format!("for {seconds} s"),
                false => "indefinitely".into(),
            };
            eprintln!("note: no connection to {servers} ({why}); retrying {how_long}");
        });
    });
}

/// Prints a note when the connection is lost for longer than [`NOTE_AFTER`], and when it is back.
pub fn note_reconnects(client: &Client) {
    async fn reconnected(events: &mut mpsc::Receiver<ConnectionEvent>) -> Option<()> {
        while !matches!(events.recv().await?, ConnectionEvent::Connected { .. }) {}
        Some(())
    }
    let mut events = client.observe();
    tokio::spawn(async move {
        while let Some(event) = events.recv().await {
            let ConnectionEvent::Reconnecting { reason, .. } = event else { continue };
            if tokio::time::timeout(NOTE_AFTER, reconnected(&mut events)).await.is_ok() {
                continue;
            }
            eprintln!("note: connection lost ({reason}); reconnecting");
            if reconnected(&mut events).await.is_some() {
                eprintln!("note: connected again");
            }
        }
    });
}

/// Connects a client for publishing and consuming.
pub async fn client(common: &Common) -> Result<Client, Failure> {
    let token = OwnToken::of(common)?;
    note_if_unreachable(common);
    let options =
        Options { token_source: token.source(), ..client_options(common, token.latest())? };
    let network = network(common)?;
    let note = tokio::spawn(note_if_at_limit(network.clone(), options.clone()));
    let connected = Client::connect_with(network, TokioRuntime::new(), options).await;
    note.abort();
    let client = connected?;
    tokio::spawn(note_closes(client.observe()));
    if let Some(source) = token.source() {
        tokio::spawn(note_refusals(client.observe(), source));
    }
    Ok(client)
}

fn client_options(common: &Common, token: String) -> Result<Options, Failure> {
    let mut options = Options::new(servers(common)).token(token).name("cli");
    options.connect_timeout = timeout(common)?;
    // A command whose user was removed must end, so that its caller learns of that.
    options.token_wait = options.connect_timeout;
    Ok(options)
}

/// Prints a note if a limit refuses connections after [`NOTE_AFTER`]. It dials by itself, because a
/// client cannot be observed before its first connection.
async fn note_if_at_limit(network: Network, options: Options) {
    tokio::time::sleep(NOTE_AFTER).await;
    let runtime = TokioRuntime::new();
    for server in &options.servers {
        match handshake::dial(&network, &runtime, server, &options, false).await {
            Err(HandshakeError::Refused(why)) if why.code == Code::Overloaded => {
                eprintln!("note: waiting for a connection: {}", output::escape(&why.message));
                return;
            }
            Err(_) => {}
            Ok(_) => return,
        }
    }
}

/// Whether the cluster lets a client with this token connect. The nodes log a refusal.
pub async fn accepts_token(common: &Common, token: &str) -> Result<bool, Failure> {
    let options = client_options(common, token.to_string())?;
    match Client::connect_with(network(common)?, TokioRuntime::new(), options).await {
        Ok(_) => Ok(true),
        Err(why) if matches!(why.code, Code::Unauthorized | Code::UnknownCluster) => Ok(false),
        Err(why) => Err(why.into()),
    }
}

/// Prints a note for each `connections close`, after which the client is back too soon for any other.
async fn note_closes(mut events: mpsc::Receiver<ConnectionEvent>) {
    while let Some(event) = events.recv().await {
        if let ConnectionEvent::Reconnecting {
            cause: Some(cause @ Cause::ClosedByOperator), ..
        } = event
        {
            eprintln!("note: {}; reconnecting", cause.rejection().message);
        }
    }
}

/// Prints a note when the client begins to wait for a new token.
async fn note_refusals(mut events: mpsc::Receiver<ConnectionEvent>, source: TokenSource) {
    let mut is_noted = false;
    while let Some(event) = events.recv().await {
        match event {
            ConnectionEvent::Reconnecting { reason, .. } if !is_noted && source.is_refused() => {
                is_noted = true;
                eprintln!("note: {}", output::escape(&reason));
            }
            ConnectionEvent::Connected { .. } => is_noted = false,
            _ => {}
        }
    }
}

/// Creates an admin client, which connects on its first request.
pub fn admin(common: &Common) -> Result<Admin, Failure> {
    let admin = admin_with(common, AdminOptions::new(servers(common)))?;
    note_if_unreachable(common);
    Ok(admin)
}

/// Creates an admin client for many requests, and returns it with the id of its cluster. A follower
/// forwards each request over a new connection, so the client tries the leader first.
pub async fn admin_at_leader(common: &Common) -> Result<(Admin, ClusterId), Failure> {
    let info = admin(common)?.cluster_info().await?;
    Ok((admin_preferring(common, &info, info.leader.as_ref())?, info.cluster_id))
}

/// Creates an admin client that first tries the member that `choose` picks among all.
pub async fn admin_at_member(
    common: &Common,
    cluster: ClusterId,
    choose: impl FnOnce(&[NodeId]) -> Option<NodeId>,
) -> Result<Admin, Failure> {
    let info = admin_of_cluster(common, cluster)?.cluster_info().await?;
    let chosen = choose(&Vec::from_iter(info.members.iter().map(|member| member.id)));
    admin_preferring(common, &info, info.members.iter().find(|member| Some(member.id) == chosen))
}

/// Creates an admin client that uses no node of another cluster.
pub fn admin_of_cluster(common: &Common, cluster: ClusterId) -> Result<Admin, Failure> {
    let mut options = AdminOptions::new(servers(common));
    options.cluster = Some(cluster);
    admin_with(common, options)
}

/// The client tries `first` before the given servers, if the members are dialled at their own addresses.
fn admin_preferring(
    common: &Common,
    info: &ClusterInfo,
    first: Option<&Member>,
) -> Result<Admin, Failure> {
    let given = servers(common);
    let scheme = given.iter().find_map(|server| {
        let address = split_scheme(server).1;
        let is_member = info.members.iter().any(|member| member.client_addr == address);
        server.strip_suffix(address).filter(|_| is_member)
    });
    let first = scheme.zip(first).map(|(scheme, first)| format!("{scheme}{}", first.client_addr));
    let others = given.iter().filter(|server| Some(*server) != first.as_ref());
    let mut options = AdminOptions::new(first.iter().chain(others));
    options.cluster = Some(info.cluster_id);
    admin_with(common, options)
}

fn admin_with(common: &Common, mut options: AdminOptions) -> Result<Admin, Failure> {
    let token = OwnToken::of(common)?;
    (options.token, options.token_source) = (token.latest(), token.source());
    options.patience = timeout(common)?;
    Ok(AdminClient::over(network(common)?, options))
}

/// Whether the token is known to lack a right. A command asks before a step that it can do without,
/// because the nodes log every refusal.
pub async fn lacks_right(common: &Common, right: Right, channel: &Name) -> bool {
    let is_user = token(common).is_ok_and(|token| TokenDigest::of_user(&token).is_some());
    let (true, Ok(admin)) = (is_user, admin(common)) else { return false };
    admin.whoami().await.is_ok_and(|caller| !caller.rights.allow(right, channel))
}
