//! A simulated network of TCP-like streams. Each directed link between hosts can delay, lose or
//! block traffic, or stall large writes.
//!
//! A blocked link buffers its data and delivers it when unblocked. A host that crashes either
//! resets its streams or leaves them half open. The peer of a half-open stream finds out when the
//! host returns and answers with a reset, or when TCP times out.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use aqueduct::transport::{Listener, Net};
use aqueduct::unstable::types::limits;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::mpsc;

use super::env::{SharedRng, now};
use super::executor;
use super::link_profile::LinkProfile;
use super::pipe::{End, Pipe};
use super::stream::SimStream;

/// Connect timeout for a host that does not answer.
const DIAL_MAX: Duration = Duration::from_secs(3);
/// The TCP timeout for a silent host, as `aqueduct::transport` configures it.
const GIVEN_UP_AFTER: Duration = Duration::from_millis(limits::SESSION_STALL_MS);
/// The interval between keepalive probes.
const ASKED_EVERY: Duration = Duration::from_secs(5);
/// Streams that wait to be accepted; a dial beyond it is refused.
const BACKLOG: usize = 128;

/// One host's view of the network. The host of an address is the part before the colon.
#[derive(Clone)]
pub struct SimNet {
    host: String,
    fabric: Fabric,
    /// Addresses that stand for other ones.
    aliases: BTreeMap<String, String>,
}

/// The control interface of the simulated network. Clones share it.
#[derive(Clone)]
pub struct Fabric(Arc<Mutex<State>>);

pub(super) struct State {
    chance: SharedRng,
    /// The profile without faults.
    baseline: LinkProfile,
    weather: LinkProfile,
    /// Added to the delay between two nodes, one way.
    distance: Duration,
    /// Links that differ from the rest.
    local: BTreeMap<Link, LinkProfile>,
    /// The bytes a second of each stream on a narrow link.
    pub(super) rates: BTreeMap<Link, u64>,
    /// Blocked links, and the number of blocks on each.
    blocked: BTreeMap<Link, u32>,
    /// Links that stall large writes, and the number of such faults on each.
    pub(super) stalling: BTreeMap<Link, u32>,
    /// Hosts that do not answer at all.
    dark: BTreeSet<String>,
    clients: BTreeSet<String>,
    /// Domains that may be dialled from others.
    public: BTreeSet<String>,
    listeners: BTreeMap<String, mpsc::Sender<(SimStream, String)>>,
    pub(super) pipes: BTreeMap<u64, Pipe>,
    next_pipe: u64,
    next_port: u32,
}

/// A directed link between two hosts.
pub type Link = (String, String);

fn host_of(addr: &str) -> &str {
    addr.split(':').next().unwrap_or(addr)
}

/// The part of a host name after the first dot, which identifies its network.
fn domain_of(host: &str) -> &str {
    host.split_once('.').map_or("", |(_, domain)| domain)
}

impl Fabric {
    pub fn new(chance: SharedRng, weather: LinkProfile) -> Fabric {
        Fabric(Arc::new(Mutex::new(State {
            chance,
            baseline: weather,
            weather,
            distance: Duration::ZERO,
            local: BTreeMap::new(),
            rates: BTreeMap::new(),
            blocked: BTreeMap::new(),
            stalling: BTreeMap::new(),
            dark: BTreeSet::new(),
            clients: BTreeSet::new(),
            public: BTreeSet::new(),
            listeners: BTreeMap::new(),
            pipes: BTreeMap::new(),
            next_pipe: 0,
            next_port: 40_000,
        })))
    }

    /// The network as a host of this name sees it.
    pub fn host(&self, host: impl Into<String>) -> SimNet {
        SimNet { host: host.into(), fabric: self.clone(), aliases: BTreeMap::new() }
    }

    /// The same for a host that runs clients.
    pub fn client_host(&self, host: String) -> SimNet {
        self.lock().clients.insert(host.clone());
        self.host(host)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Lets hosts of other domains dial into this one. Nobody else is reached from outside.
    pub fn publish(&self, domain: &str) {
        self.lock().public.insert(domain.into());
    }

    /// Sets the profile of all links that have none of their own.
    pub fn set_profile(&self, weather: LinkProfile) {
        self.lock().weather = weather;
    }

    /// Adds this round trip to the links between nodes, whatever their profile.
    pub fn set_round_trip(&self, round_trip: Duration) {
        self.lock().distance = round_trip / 2;
    }

    /// Restores the baseline profile.
    pub fn reset_profile(&self) {
        let mut state = self.lock();
        state.weather = state.baseline;
    }

    /// Sets the profile of one directed link; `None` restores the common profile.
    pub fn set_link(&self, link: Link, weather: Option<LinkProfile>) {
        let mut state = self.lock();
        match weather {
            Some(weather) => state.local.insert(link, weather),
            None => state.local.remove(&link),
        };
    }

    /// Limits each stream on these links to so many bytes a second; `None` lifts the limit.
    pub fn narrow(&self, links: &[Link], rate: Option<u64>) {
        let mut state = self.lock();
        for link in links {
            match rate {
                Some(rate) => state.rates.insert(link.clone(), rate),
                None => state.rates.remove(link),
            };
        }
    }

    /// Blocks directed links; what is on them waits.
    pub fn block(&self, links: impl IntoIterator<Item = Link>) {
        let mut state = self.lock();
        for link in links {
            *state.blocked.entry(link).or_default() += 1;
        }
    }

    /// Takes one block off each of these links.
    pub fn unblock(&self, links: impl IntoIterator<Item = Link>) {
        let mut state = self.lock();
        for link in links {
            if let Some(count) = state.blocked.get_mut(&link) {
                *count -= 1;
            }
        }
        state.blocked.retain(|_, count| *count > 0);
        state.pipes.values_mut().for_each(Pipe::wake);
    }

    /// Makes each stream on these links carry nothing from its next large write on, as a wrong MTU does.
    pub fn stall_large(&self, links: &[Link]) {
        let mut state = self.lock();
        for link in links {
            *state.stalling.entry(link.clone()).or_default() += 1;
        }
    }

    /// Takes one such fault off each of these links.
    pub fn pass_large(&self, links: &[Link]) {
        let mut state = self.lock();
        let State { stalling, pipes, .. } = &mut *state;
        stalling.retain(|link, count| {
            *count -= u32::from(links.contains(link));
            *count > 0
        });
        for pipe in pipes.values_mut().filter(|pipe| !stalling.contains_key(&pipe.link)) {
            pipe.stalled = 0;
            pipe.wake_reader();
        }
    }

    /// Whether a stream on this link has stalled at a large write.
    pub fn has_stalled(&self, link: &Link) -> bool {
        self.lock().pipes.values().any(|pipe| pipe.stalled > 0 && pipe.link == *link)
    }

    /// Delays existing streams on these links, but not new ones. This models TCP's retransmission
    /// backoff after a partition.
    pub fn hold_up(&self, links: &[Link], by: Duration) {
        let until = now() + by;
        let mut state = self.lock();
        let held = state.pipes.values_mut().filter(|pipe| links.contains(&pipe.link));
        held.for_each(|pipe| pipe.hold_up(until));
    }

    /// The hosts that run clients.
    pub fn clients(&self) -> BTreeSet<String> {
        self.lock().clients.clone()
    }

    /// Kills a host's processes. Normally their peers get a reset. If `silently`, the host answers
    /// nothing until [`Fabric::end_silence`], and peers notice only when TCP times out.
    pub fn die(&self, host: &str, silently: bool) {
        let mut state = self.lock();
        state.listeners.retain(|addr, _| host_of(addr) != host);
        if silently {
            state.dark.insert(host.to_owned());
        }
        let later: Vec<(u64, Duration)> = (state.pipes.iter())
            .filter(|(_, pipe)| pipe.link.0 == host)
            .map(|(id, pipe)| (*id, pipe.link.clone()))
            .collect::<Vec<_>>()
            .into_iter()
            .map(|(id, link)| (id, state.arrival(&link)))
            .collect();
        for (id, due) in later {
            let Some(pipe) = state.pipes.get_mut(&id) else { continue };
            pipe.writer_gone = true;
            let unheard = if silently { GIVEN_UP_AFTER } else { Duration::ZERO };
            pipe.finish(End::Reset, due + unheard);
        }
        for pipe in state.pipes.values_mut().filter(|pipe| pipe.link.1 == host) {
            pipe.reader_gone = true;
            pipe.wake();
        }
        state.sweep();
    }

    /// Makes a silent host answer again. It refuses dials, and resets the old streams that peers
    /// probe.
    pub fn end_silence(&self, host: &str) {
        let mut state = self.lock();
        if state.dark.remove(host) {
            let lost = |pipe: &&mut Pipe| pipe.link.0 == host && pipe.writer_gone;
            let resets = state.pipes.values_mut().filter(lost).filter(|pipe| pipe.is_reset());
            resets.for_each(|pipe| pipe.finish(End::Reset, now() + ASKED_EVERY));
        }
    }
}

impl State {
    pub fn is_blocked(&self, link: &Link) -> bool {
        self.blocked.contains_key(link)
    }

    pub fn is_silent(&self, host: &str) -> bool {
        self.dark.contains(host)
    }

    /// When a segment sent now over the link arrives, if the link is open.
    pub fn arrival(&self, link: &Link) -> Duration {
        let weather = self.local.get(link).copied().unwrap_or(self.weather);
        let has_client = self.clients.contains(&link.0) || self.clients.contains(&link.1);
        let distance = if has_client { Duration::ZERO } else { self.distance };
        now() + distance + self.chance.draw(|chance| weather.delay(chance))
    }

    /// Forgets streams that nobody holds any more.
    pub fn sweep(&mut self) {
        let gone = |pipe: &Pipe| pipe.writer_gone && pipe.reader_gone;
        let done: BTreeSet<u64> =
            self.pipes.iter().filter(|(_, pipe)| gone(pipe)).map(|(id, _)| *id).collect();
        self.pipes.retain(|id, pipe| !(done.contains(id) && done.contains(&pipe.reverse)));
    }

    fn connect(&mut self, from: &str, to: &str) -> [u64; 2] {
        let [there, back] = [self.next_pipe, self.next_pipe + 1];
        self.next_pipe += 2;
        let link = (from.to_owned(), to.to_owned());
        let reverse = (to.to_owned(), from.to_owned());
        self.pipes.insert(there, Pipe::new(link, back));
        self.pipes.insert(back, Pipe::new(reverse, there));
        [there, back]
    }
}

impl SimNet {
    /// The same network, in which each key of `aliases` stands for its value.
    pub fn aliased(self, aliases: BTreeMap<String, String>) -> SimNet {
        SimNet { aliases, ..self }
    }

    fn real<'a>(&'a self, addr: &'a str) -> &'a str {
        self.aliases.get(addr).map_or(addr, String::as_str)
    }

    /// Whether a segment could cross both ways now.
    fn is_reachable(&self, host: &str) -> bool {
        let state = self.fabric.lock();
        let there = (self.host.clone(), host.to_owned());
        let back = (host.to_owned(), self.host.clone());
        let domain = domain_of(host);
        let is_open = domain == domain_of(&self.host) || state.public.contains(domain);
        is_open && !state.is_blocked(&there) && !state.is_blocked(&back) && !state.is_silent(host)
    }

    fn one_way(&self, from: &str, to: &str) -> Duration {
        let state = self.fabric.lock();
        state.arrival(&(from.to_owned(), to.to_owned())).saturating_sub(now())
    }
}

impl Net for SimNet {
    type Stream = SimStream;
    type Listener = SimListener;

    async fn dial(&self, addr: &str) -> io::Result<SimStream> {
        let failed =
            |kind, why: &str| Err(io::Error::new(kind, format!("cannot connect to {addr}: {why}")));
        let addr = self.real(addr.strip_prefix("tcp://").unwrap_or(addr));
        let host = host_of(addr);
        executor::sleep(self.one_way(&self.host, host)).await;
        if !self.is_reachable(host) {
            executor::sleep(DIAL_MAX).await;
            return failed(io::ErrorKind::TimedOut, "no answer");
        }
        let accepted = {
            let mut state = self.fabric.lock();
            let listener = state.listeners.get(addr).cloned();
            listener.and_then(|listener| {
                let [there, back] = state.connect(&self.host, host);
                state.next_port += 1;
                let from = format!("{}:{}", self.host, state.next_port);
                drop(state);
                let far = SimStream::new(self.fabric.clone(), there, back);
                let near = SimStream::new(self.fabric.clone(), back, there);
                listener.try_send((far, from)).ok().map(|()| near)
            })
        };
        executor::sleep(self.one_way(host, &self.host)).await;
        match accepted {
            Some(stream) => Ok(stream),
            None => failed(io::ErrorKind::ConnectionRefused, "refused"),
        }
    }

    async fn listen(&self, addr: &str) -> io::Result<SimListener> {
        let (sender, queue) = mpsc::channel(BACKLOG);
        self.fabric.lock().listeners.insert(addr.to_owned(), sender);
        Ok(SimListener { addr: addr.to_owned(), queue })
    }

    /// The bytes of a host's name are its IP address.
    async fn resolve(&self, addr: &str) -> Vec<SocketAddr> {
        let mut ip = [0u8; 16];
        ip.iter_mut().zip(self.real(addr).bytes()).for_each(|(to, byte)| *to = byte);
        vec![(ip, 1).into()]
    }
}

/// Accepts streams on one address.
pub struct SimListener {
    addr: String,
    queue: mpsc::Receiver<(SimStream, String)>,
}

impl Listener for SimListener {
    type Stream = SimStream;

    async fn accept(&mut self) -> io::Result<(SimStream, String)> {
        match self.queue.recv().await {
            Some(accepted) => Ok(accepted),
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> String {
        self.addr.clone()
    }
}
