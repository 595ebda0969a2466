//! Checks the addresses that a running client is asked to move to.

use futures::future::{BoxFuture, join_all};

use super::Options;
use super::handshake::{HandshakeError, dial};
use crate::runtime::Runtime;
use crate::transport::{Net, destination};
use crate::types::{ClusterId, Code, Rejection};

/// Checks that these servers accept the client, and belong to this cluster.
pub(super) type Check = Box<
    dyn Fn(Vec<String>, Option<ClusterId>) -> BoxFuture<'static, Result<(), Rejection>>
        + Send
        + Sync,
>;

/// The check for a client with this network, runtime and options.
pub(super) fn checker<N: Net, E: Runtime>(net: N, env: E, options: Options) -> Check {
    Box::new(move |servers, cluster| {
        let (net, env) = (net.clone(), env.clone());
        let options = Options { servers, cluster, ..options.clone() };
        Box::pin(async move { check(&net, &env, &options).await })
    })
}

async fn check<N: Net, E: Runtime>(net: &N, env: &E, options: &Options) -> Result<(), Rejection> {
    if options.servers.is_empty() {
        return Err(Rejection::new(Code::BadRequest, "there is no server to switch to"));
    }
    for server in &options.servers {
        destination(server).map_err(|error| error.rejection())?;
    }
    let deadline = env.monotonic().saturating_add(options.connect_timeout);
    if let Some(source) = &options.token_source {
        source.fetch(env, options.connect_timeout).await?;
    }
    let mut round = 0u32;
    loop {
        let dials = options
            .servers
            .iter()
            .map(|server| async move { dial(net, env, server, options, false).await.err() });
        let errors = join_all(dials).await;
        let mut by_server = options.servers.iter().zip(&errors);
        if let Some(refusal) = by_server.find_map(|(at, error)| lasting(at, error.as_ref()?)) {
            return Err(refusal);
        }
        let all_failed = errors.into_iter().collect::<Option<Vec<_>>>();
        let Some(last) = all_failed.and_then(|mut errors| errors.pop()) else { return Ok(()) };
        let pause = options.backoff.pause(round, env.random());
        if env.monotonic() + pause >= deadline {
            let message = format!("none of the new servers accepted the client in time: {last}");
            return Err(Rejection::new(Code::NoLeader, message)
                .hint("check the addresses; the client still uses the old ones"));
        }
        env.sleep(pause).await;
        round = round.saturating_add(1);
    }
}

/// The rejection for an error that every later attempt at `server` would meet too.
fn lasting(server: &str, error: &HandshakeError) -> Option<Rejection> {
    use Code::{NotAllowed, Unauthorized, UnknownCluster, VersionMismatch, WrongCluster};
    let HandshakeError::Refused(refusal) = error else { return Some(error.tls()?.rejection()) };
    let lasts = [NotAllowed, Unauthorized, UnknownCluster, VersionMismatch, WrongCluster];
    lasts.contains(&refusal.code).then(|| {
        let message = format!("{server} refuses the client: {}", refusal.message);
        Rejection::new(refusal.code, message).hint(&refusal.hint)
    })
}
