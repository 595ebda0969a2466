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

use std::sync::Arc;
use std::time::Duration;

use tracing::warn;

pub use self::allow::AllowedSenders;
pub use self::counts::{Counts, DropReason};
use self::queue::Queue;
pub use self::queue::{QUEUE_BYTES_MAX, QUEUE_EVENTS_MAX};
pub use self::socket::Socket;
pub use self::supplier::Supplier;
use crate::env::Watch;

/// How long a stopping node goes on publishing the datagrams that it has received.
pub const FLUSH_MAX: Duration = Duration::from_secs(2);

/// Publishes the datagrams that `socket` receives until `closing` turns true, and then those that
/// are still queued.
pub async fn serve(socket: Socket, supplier: Supplier, mut closing: Watch<bool>) {
    let counts = Arc::clone(socket.counts());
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

/// Counts what `socket` receives as dropped, while its node is out of service. Never completes.
pub async fn discard(socket: Socket) {
    socket.receive(None).await;
}
