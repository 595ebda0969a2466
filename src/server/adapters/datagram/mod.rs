//! Publishes each UDP datagram as an event, so that `logger` and `nc -u` are suppliers.
//!
//! ```text
//! socket ─► allowed sender? ─► queue ─► a client inside the node ─► channel
//! ```
//!
//! A sender is never answered, and so cannot be slowed down. The queue holds datagrams while the
//! cluster takes none, and every datagram that is received is counted as published or as dropped.

mod allow;
mod counts;
mod queue;
mod socket;
mod supplier;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

pub use self::allow::AllowedSenders;
use self::counts::{Counts, DropReason};
use self::queue::Queue;
use self::socket::Receiver;
use self::supplier::Supplier;
use super::interface::{Adapter, BadSetting, InService, Socket};
use crate::support::env::Watch;
use crate::support::log::warn;
use crate::support::metrics::Sample;
use crate::types::Name;

/// How long a stopping node goes on publishing the datagrams that it has received.
const FLUSH_MAX: Duration = Duration::from_secs(2);

/// The adapter behind the listener `udp`.
pub struct Datagrams {
    channel: Name,
    allowed: AllowedSenders,
    counts: Arc<Counts>,
}

impl Datagrams {
    /// The adapter for the settings `udp_channel` and `udp_allow`.
    pub fn new(channel: Option<&str>, allow: &[String]) -> Result<Datagrams, BadSetting> {
        let allowed = AllowedSenders::parse(allow).map_err(|why| ("udp_allow", why))?;
        Ok(Datagrams { channel: Datagrams::channel(channel)?, allowed, counts: Arc::default() })
    }

    /// The channel that the setting `udp_channel` names.
    pub fn channel(setting: Option<&str>) -> Result<Name, BadSetting> {
        let Some(name) = setting else { return Ok(Name::default_channel()) };
        Name::new(name.trim()).map_err(|why| ("udp_channel", why.to_string()))
    }
}

impl Adapter for Datagrams {
    fn prepare(&self, socket: &Socket) -> io::Result<()> {
        let Socket::Udp(socket) = socket else { return Err(io::ErrorKind::Unsupported.into()) };
        socket::prepare(socket, &self.counts)
    }

    fn serve(&self, socket: Socket, service: Option<InService>) -> BoxFuture<'static, ()> {
        let Socket::Udp(socket) = socket else { return Box::pin(async {}) };
        let socket =
            Receiver { socket, allowed: self.allowed.clone(), counts: self.counts.clone() };
        let Some(InService { mut dialer, token, closing }) = service else {
            return Box::pin(async move { socket.receive(None).await });
        };
        dialer.options.name = "datagrams".into();
        Box::pin(publish(
            socket,
            Supplier { dialer, token, channel: self.channel.clone() },
            closing,
        ))
    }

    fn metrics(&self, sample: &mut Sample) {
        let counts = &self.counts;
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
}

/// Publishes the datagrams that `socket` receives until `closing` turns true, and then those that
/// are still queued.
async fn publish(socket: Receiver, supplier: Supplier, mut closing: Watch<bool>) {
    let counts = Arc::clone(&socket.counts);
    let queue = Queue::default();
    let receive = async {
        tokio::select! { biased;
            _ = closing.wait_for(|closing| *closing) => {}
            () = socket.receive(Some(&queue)) => {}
        }
        socket.close(&queue);
        queue.close();
        tokio::time::sleep(FLUSH_MAX).await;
    };
    tokio::select! {
        () = receive => {}
        () = supplier.publish(&queue, &counts) => {}
    }
    let left = counts.waiting();
    if left > 0 {
        counts.add_dropped(DropReason::OutOfService, left);
        warn!(datagrams = left, "the node stops with datagrams that may not have been published");
    }
}
