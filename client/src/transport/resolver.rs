//! Looks up host names, so that a slow name server delays as little as possible.
//!
//! The system's resolver blocks and cannot be cancelled. Each name therefore has at most one lookup at a
//! time, on a thread of its own. The lookup outlives the dial that began it, so the next dial has its
//! answer however short the time limits are.

use std::collections::HashMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::Shared;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{timeout, timeout_at};

/// The most names that are looked up at a time or remembered, for webhooks and for other connections each.
pub const LOOKUPS_MAX: usize = 512;
/// How long a result also serves later connections.
const REUSE_FOR: Duration = Duration::from_secs(1);
/// How long a dial waits for a lookup before it takes the name's last answer.
const FRESH_WAIT: Duration = Duration::from_millis(200);
/// How long [`await_name`] waits. A resolver leaves a name server that is down after 5 s.
const FIRST_WAIT: Duration = Duration::from_secs(6);

/// The resolver of all connections to nodes.
static NODES: LazyLock<Resolver> = LazyLock::new(Resolver::default);

/// The addresses of a host, with port 0, or why there are none.
type Answer = Result<Vec<SocketAddr>, String>;
type Source = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// The latest lookup of a name.
#[derive(Clone)]
struct Lookup {
    began: Instant,
    ended: Option<Instant>,
    answer: Shared<oneshot::Receiver<Answer>>,
    /// The addresses of the latest lookup that has found some.
    known: Option<Vec<SocketAddr>>,
}

impl Lookup {
    async fn answer(&self) -> Answer {
        self.answer.clone().await.map_err(|error| error.to_string())?
    }
}

/// Looks up names. Clones share the lookups. The default asks the system.
#[derive(Clone)]
pub struct Resolver {
    source: Arc<Source>,
    lookups: Arc<Mutex<HashMap<String, Lookup>>>,
}

impl Default for Resolver {
    fn default() -> Resolver {
        Resolver::asking(|host| Ok((host, 0).to_socket_addrs()?.collect()))
    }
}

impl Resolver {
    /// A resolver that calls `source`, which may block, in place of the system's.
    pub fn asking(
        source: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Resolver {
        Resolver { source: Arc::new(source), lookups: Arc::default() }
    }

    /// The present addresses of a host, with port 0. The caller applies a time limit.
    pub async fn fresh(&self, host: &str) -> Result<Vec<SocketAddr>, String> {
        self.lookup(host)?.answer().await
    }

    /// Like [`Resolver::fresh`], but takes the last answer if the lookup is slow. That is only for
    /// connections whose handshake rejects a stranger at an old address.
    async fn fresh_or_known(&self, host: &str) -> Answer {
        let lookup = self.lookup(host)?;
        let Some(known) = lookup.known.clone() else { return lookup.answer().await };
        let patience_ends = lookup.began + FRESH_WAIT;
        if lookup.ended.is_some_and(|ended| ended > patience_ends) {
            // A lookup that fails slowly has not reached a name server.
            return Ok(known);
        }
        timeout_at(patience_ends.into(), lookup.answer()).await.unwrap_or(Ok(known))
    }

    /// The lookup that is under way or has just ended, or else a new one.
    fn lookup(&self, host: &str) -> Result<Lookup, String> {
        let mut lookups = self.lookups.lock();
        let is_current = |lookup: &Lookup| lookup.ended.is_none_or(|at| at.elapsed() < REUSE_FOR);
        let known = match lookups.get(host) {
            Some(lookup) if is_current(lookup) => return Ok(lookup.clone()),
            Some(lookup) => lookup.known.clone(),
            None => {
                make_room(&mut lookups)?;
                None
            }
        };
        let (sender, answer) = oneshot::channel();
        let resolver = self.clone();
        let name = host.to_string();
        let look_up = move || {
            let answer = (resolver.source)(&name).map_err(|error| error.to_string());
            if let Some(lookup) = resolver.lookups.lock().get_mut(&name) {
                lookup.ended = Some(Instant::now());
                lookup.known = answer.clone().ok().or(lookup.known.take());
            }
            drop(sender.send(answer));
        };
        let thread = std::thread::Builder::new().name("aqueduct-lookup".into());
        thread.spawn(look_up).map_err(|error| error.to_string())?;
        let lookup = Lookup { began: Instant::now(), ended: None, answer: answer.shared(), known };
        lookups.insert(host.into(), lookup.clone());
        Ok(lookup)
    }

    /// Whether a dial of this host has been waiting for a lookup.
    fn holds_up(&self, host: &str) -> bool {
        let lookups = self.lookups.lock();
        lookups.get(host).is_some_and(|lookup| lookup.ended.is_none() && lookup.known.is_none())
    }
}

/// Forgets the name whose lookup has ended first, if there is no room for another.
fn make_room(lookups: &mut HashMap<String, Lookup>) -> Result<(), String> {
    if lookups.len() < LOOKUPS_MAX {
        return Ok(());
    }
    let ended = lookups.iter().filter_map(|(name, lookup)| Some((lookup.ended?, name.clone())));
    let (_, oldest) =
        ended.min().ok_or(format!("{LOOKUPS_MAX} other names are being looked up"))?;
    lookups.remove(&oldest);
    Ok(())
}

/// The host and port of `[SCHEME://]HOST:PORT`, if the host is a name.
fn name_and_port(addr: &str) -> Option<(&str, u16)> {
    let plain = addr.split_once("://").map_or(addr, |(_, plain)| plain);
    let (host, port) = plain.rsplit_once(':').filter(|_| plain.parse::<SocketAddr>().is_err())?;
    Some((host, port.parse().ok()?))
}

/// The socket addresses of a node at `HOST:PORT`.
pub(super) async fn addresses(addr: &str) -> io::Result<Vec<SocketAddr>> {
    let Some((host, port)) = name_and_port(addr) else {
        // An IP address or an error, so nothing blocks.
        return Ok(addr.to_socket_addrs()?.collect());
    };
    let failed = |why| io::Error::other(format!("the DNS lookup of {host} has failed ({why})"));
    let mut all = NODES.fresh_or_known(host).await.map_err(failed)?;
    all.iter_mut().for_each(|address| address.set_port(port));
    Ok(all)
}

/// Waits until the name in a node's address has been looked up once, for a few seconds at most. A caller
/// that dials only once does this before its time limit begins, or it would take the node for absent.
pub async fn await_name(addr: &str) {
    let Some((host, _)) = name_and_port(addr) else { return };
    if NODES.lookups.lock().get(host).is_none_or(|lookup| lookup.known.is_none()) {
        let _ = timeout(FIRST_WAIT, NODES.fresh(host)).await;
    }
}

/// Says why a dial of `addr` has run out of time: it is `otherwise`, unless DNS was the cause.
pub fn cause_of_silence(addr: &str, otherwise: impl Into<String>) -> String {
    match name_and_port(addr) {
        Some((host, _)) if NODES.holds_up(host) => {
            format!("the DNS lookup of {host} has not been answered yet; check the name servers")
        }
        _ => otherwise.into(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const SHORT: Duration = Duration::from_millis(10);

    fn at(last: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([127, 0, 0, last], 0))]
    }

    /// A resolver each of whose lookups waits for its answer from the sender.
    fn scripted() -> (Resolver, mpsc::Sender<io::Result<Vec<SocketAddr>>>) {
        let (sender, answers) = mpsc::channel();
        let answers = Mutex::new(answers);
        (Resolver::asking(move |_| answers.lock().recv().map_err(io::Error::other)?), sender)
    }

    /// Lets the next dial of `n` begin a new lookup.
    fn outdate(resolver: &Resolver) {
        let mut lookups = resolver.lookups.lock();
        lookups.get_mut("n").unwrap().ended = Some(Instant::now() - REUSE_FOR);
    }

    #[tokio::test]
    async fn a_slow_lookup_outlives_its_dial_and_its_answer_serves_while_the_next_is_slow() {
        let (resolver, answers) = scripted();
        for _ in 0..2 {
            assert!(timeout(SHORT, resolver.fresh_or_known("n")).await.is_err());
            assert!(resolver.holds_up("n"));
        }
        answers.send(Ok(at(1))).unwrap();
        assert_eq!(resolver.fresh_or_known("n").await, Ok(at(1)));

        outdate(&resolver);
        assert_eq!(resolver.fresh_or_known("n").await, Ok(at(1)));
        assert!(!resolver.holds_up("n"));
        assert!(timeout(SHORT, resolver.fresh("n")).await.is_err(), "it takes no old answer");
        answers.send(Ok(at(2))).unwrap();
        assert_eq!(resolver.fresh("n").await, Ok(at(2)));
        assert_eq!(resolver.fresh_or_known("n").await, Ok(at(2)));

        outdate(&resolver);
        assert_eq!(resolver.fresh_or_known("n").await, Ok(at(2)));
        answers.send(Err(io::Error::other("timed out"))).unwrap();
        assert!(resolver.fresh("n").await.is_err());
        assert_eq!(resolver.fresh_or_known("n").await, Ok(at(2)));
    }

    #[tokio::test]
    async fn old_names_make_room_for_new_ones() {
        let resolver = Resolver::asking(|_| Ok(at(1)));
        for name in 0..=LOOKUPS_MAX {
            assert_eq!(resolver.fresh(&name.to_string()).await, Ok(at(1)));
        }
        assert_eq!(resolver.lookups.lock().len(), LOOKUPS_MAX);
    }

    #[test]
    fn only_names_are_looked_up() {
        for (addr, wanted) in [
            ("tls://node-1.example:7400", Some(("node-1.example", 7400))),
            ("127.0.0.1:7400", None),
            ("[::1]:7400", None),
            ("node-1", None),
        ] {
            assert_eq!(name_and_port(addr), wanted);
        }
    }
}
