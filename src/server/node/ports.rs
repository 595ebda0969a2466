//! What a node's ports share: credentials, the access log, limits, and the counts of open connections.
//!
//! The client, admin and HTTP ports share their file descriptors, and HTTP takes at most half. So a
//! low limit on open files costs the native ports nothing while HTTP is unused.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::accept::{ADMIN, CLIENT, PEER};
use super::api::ApiSlot;
use super::credentials::Credentials;
use super::formation::second_cluster::ForeignCalls;
use super::handshakes::{HANDSHAKES_MAX, Handshakes};
use super::sockets::Adapters;
use crate::core::access::Access;
use crate::support::metrics::Sample;

/// The fewest unfinished handshakes that a port has room for.
const HANDSHAKES_MIN: usize = 8;

/// Open connections by port and adapter.
type Counts = Arc<Mutex<BTreeMap<(&'static str, &'static str), u64>>>;

/// The state that all ports of a node share. It outlives restarts within the process.
#[derive(Clone)]
pub struct Ports {
    pub credentials: Credentials,
    pub access: Access,
    pub api: ApiSlot,
    /// The file descriptors that the client, admin and HTTP ports share.
    pub descriptors: usize,
    pub adapters: Adapters,
    pub foreign_calls: ForeignCalls,
    handshakes_max: usize,
    open: Counts,
}

/// Counts one connection until it is dropped.
pub struct Counted(Counts, (&'static str, &'static str));

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.lock().entry(self.1).and_modify(|count| *count -= 1);
    }
}

impl Ports {
    /// `connections_max` is the connection limit of one port.
    pub fn new(credentials: Credentials, connections_max: usize) -> Ports {
        // Present from the start, so that a query for plain connections finds 0 and not nothing.
        let series = [CLIENT, ADMIN, PEER].map(|port| ["tcp", "tls"].map(|by| ((port, by), 0)));
        Ports {
            credentials,
            access: Access::default(),
            api: ApiSlot::default(),
            descriptors: usize::MAX,
            adapters: Adapters::new(),
            foreign_calls: ForeignCalls::default(),
            handshakes_max: (connections_max / 8).clamp(HANDSHAKES_MIN, HANDSHAKES_MAX),
            open: Arc::new(Mutex::new(series.into_iter().flatten().collect())),
        }
    }

    /// Whether the client, admin and HTTP ports have used up their file descriptors.
    pub fn is_out_of_descriptors(&self) -> bool {
        self.used_descriptors() > self.descriptors
    }

    /// The file descriptors that those ports use.
    pub fn used_descriptors(&self) -> usize {
        let each = |port, adapter| match (port, adapter) {
            (PEER, _) => 0,
            // A follower needs a second one to relay.
            (CLIENT, "tcp" | "tls" | "rpc") => 2,
            _ => 1,
        };
        let open = self.open.lock();
        let used: u64 = open.iter().map(|((port, by), count)| each(*port, *by) * count).sum();
        used as usize
    }

    /// The places for the unfinished handshakes of one port.
    pub fn handshakes(&self) -> Handshakes {
        Handshakes::new(self.handshakes_max)
    }

    /// Counts a connection that has finished its handshake.
    pub fn count(&self, port: &'static str, adapter: &'static str) -> Counted {
        *self.open.lock().entry((port, adapter)).or_default() += 1;
        Counted(self.open.clone(), (port, adapter))
    }

    /// Logs the refusal of a connection whose user is not known.
    pub fn refused(&self, port: &str, from: &str, why: &dyn std::fmt::Display) {
        self.access.log.refused(None, from, &format!("connect to the {port} port"), why);
    }

    pub fn metrics(&self, sample: &mut Sample) {
        for ((port, adapter), count) in self.open.lock().iter() {
            let (help, labels) =
                ("Connections now, by adapter.", [("port", *port), ("adapter", *adapter)]);
            sample.gauge_of("port_connections", help, &labels, *count as f64);
        }
        self.api.metrics(sample);
        self.credentials.issuers().metrics(sample);
        super::system::announcer_metrics(self.access.announcer(), sample);
        self.adapters.values().for_each(|adapter| adapter.metrics(sample));
        let refusals = self.access.log.refusals() as f64;
        sample.counter("access_refusals", "Connections and requests refused.", refusals);
        let help = "Whether the latest reload of the settings has succeeded; 1 before the first.";
        sample.gauge("last_reload_successful", help, (!self.credentials.reload_failed()).into());
        for certificate in self.credentials.tls().certificates() {
            let help = "When a certificate expires, in seconds since 1970.";
            let (labels, end) = ([("setting", certificate.setting)], certificate.not_after as f64);
            sample.gauge_of("certificate_expiry_timestamp_seconds", help, &labels, end);
        }
    }
}
