//! Serves a stream that another protocol carries, as QUIC and rpc do.

use std::future::pending;

use futures::future::{BoxFuture, MaybeDone, maybe_done};

use super::{Acceptor, DROPPED};
use crate::node::handshakes::Place;
use crate::transport::Stream;
use crate::types::Rejection;

/// A connection whose adapter has finished its own handshake.
pub(super) struct Carried {
    pub stream: Stream,
    /// Moves the stream's bytes. It completes when the last of them have arrived, or at a time
    /// limit after the stream is dropped.
    pub carrier: BoxFuture<'static, ()>,
    pub is_plain: bool,
    /// If set, the answer to any hello.
    pub refusal: Option<Rejection>,
    /// Called when the hello has passed the checks.
    pub on_admission: Box<dyn FnOnce() + Send>,
}

type Carrier = MaybeDone<BoxFuture<'static, ()>>;

impl Acceptor {
    /// Serves the connection that `open` returns. Until its carrier ends, it holds a place among
    /// the handshakes or among the connections.
    pub(super) async fn serve_carried(
        &self,
        open: BoxFuture<'_, Option<Carried>>,
        from: &str,
        place: Place,
    ) {
        let deadline = place.deadline;
        let handshake = async {
            let Ok(opened) = tokio::time::timeout_at(deadline, open).await else {
                self.refused(from, &super::late());
                return None;
            };
            let Carried { stream, carrier, is_plain, refusal, on_admission } = opened?;
            let mut carrier = maybe_done(carrier);
            let greeting = self.greet(stream, from.into(), deadline, refusal);
            let Some(admitted) = beside(greeting, &mut carrier).await else {
                carrier.await;
                return None;
            };
            on_admission();
            Some((admitted, carrier, is_plain))
        };
        let Some(greeted) = place.hold(handshake).await else {
            return self.refused(from, &DROPPED);
        };
        let Some(((connection, _slot), mut carrier, is_plain)) = greeted else { return };
        tokio::select! { biased;
            () = beside(self.serve_while_admitted(connection), &mut carrier) => {}
            () = self.config.ports.credentials.plain_refused(), if is_plain => return,
        }
        carrier.await;
    }
}

/// Awaits `work` while `carrier` runs.
async fn beside<T>(work: impl Future<Output = T>, carrier: &mut Carrier) -> T {
    let carry = async {
        carrier.await;
        pending().await
    };
    tokio::select! { biased;
        done = work => done,
        never = carry => never,
    }
}
