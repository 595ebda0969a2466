//! The accept loop of the agent's ports.

use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::support::log::warn;
use crate::transport::Listener;

/// Pause after a failed accept, which would fail again at once while file descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(250);

/// Serves each connection in a task of its own, `most` at a time. Further ones wait in the kernel's
/// queue. Dropping the future closes them all.
pub async fn each<F>(mut listener: TcpListener, most: usize, serve: impl Fn(TcpStream) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    let mut open = JoinSet::new();
    loop {
        tokio::select! { biased;
            Some(_) = open.join_next() => {}
            accepted = Listener::accept(&mut listener), if open.len() < most => match accepted {
                Ok((socket, _)) => drop(open.spawn(serve(socket))),
                Err(error) => {
                    warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
}
