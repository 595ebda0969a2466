//! Connects the datagram listener to a node: its settings, its client and its metrics.

use std::sync::Arc;

use super::config::Settings;
use super::context::NodeContext;
use super::error::{NodeError, bad_setting};
use super::listener::{self, ListenerConfig, Requires};
use super::local;
use super::metrics::Sample;
use super::router::Router;
use crate::client::Options;
use crate::datagram::{AllowedSenders, Counts, DropReason, Socket, Supplier};
use crate::env::Watch;
use crate::transport::Network;
use crate::types::Name;

/// The datagram listener of a node, bound but not read yet.
pub struct Datagrams {
    socket: Socket,
    channel: Name,
    /// Whether a token says who publishes. Otherwise root does.
    has_token: bool,
}

impl Datagrams {
    /// Binds `address`, for the channel and the senders that `settings` name.
    pub async fn bind(
        address: &str,
        settings: &Settings,
        counts: Arc<Counts>,
    ) -> Result<Datagrams, NodeError> {
        let channel = settings.datagram_channel().map_err(|why| bad_setting("udp_channel", why))?;
        let allowed = AllowedSenders::parse(&settings.udp_allow)
            .map_err(|why| bad_setting("udp_allow", why))?;
        let socket = Socket::bind(address, allowed, counts).await;
        let socket = socket.map_err(|error| NodeError::Listen(error, "udp"))?;
        Ok(Datagrams { socket, channel, has_token: settings.udp_token_file.is_some() })
    }

    /// The bound address.
    pub fn address(&self) -> String {
        self.socket.address().to_string()
    }

    /// Publishes datagrams through `router` until `closing` turns true and the queue is flushed.
    pub fn serve(
        self,
        context: &NodeContext,
        router: Router<Network>,
        closing: Watch<bool>,
    ) -> impl Future<Output = ()> + use<> {
        let requires = if self.has_token { Requires::ClientToken } else { Requires::Nothing };
        let port = ListenerConfig { requires, ..context.client_listener(listener::CLIENT) };
        let (version_max, token) = (port.version_max, context.ports.credentials.udp_token());
        let options = Options::new([local::ADDRESS]).name("datagrams");
        let net = local::network_for("udp", port, router);
        let supplier = Supplier::new(net, options, token, version_max, self.channel);
        crate::datagram::serve(self.socket, supplier, closing)
    }

    /// Counts datagrams as dropped, while the node is out of service. Never completes.
    pub async fn discard(self) {
        crate::datagram::discard(self.socket).await;
    }
}

/// Adds the series of the datagram listener, if the node has one.
pub fn metrics(counts: &Counts, sample: &mut Sample) {
    if !counts.is_in_use() {
        return;
    }
    sample.counter("datagrams_received", "Datagrams read.", counts.received() as f64);
    sample.counter("datagrams_published", "Datagrams published.", counts.published() as f64);
    sample.gauge("datagrams_waiting", "Datagrams not published yet.", counts.waiting() as f64);
    for reason in DropReason::ALL {
        let (help, labels) = ("Datagrams read and dropped.", [("reason", reason.as_str())]);
        sample.counter_of("datagrams_dropped", help, &labels, counts.dropped(reason) as f64);
    }
    if let Some(dropped) = counts.dropped_by_kernel() {
        let help = "Datagrams that the kernel dropped before they were read.";
        sample.counter("datagrams_kernel_dropped", help, dropped as f64);
    }
}
