//! Finds that the node behind an admin connection hangs.
//!
//! A request may take long, so silence alone proves nothing. After a short silence a task sends a probe
//! that every node answers at once. The task goes on when the request is cancelled.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use tarpc::client::RpcError;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Notify, watch};

use super::call::context;
use crate::wire::admin::server::AdminStream;
use crate::wire::admin::{AdminServiceClient, AdminServiceRequest, AdminServiceResponse, Kind};

/// Silence is counted in checks and not in time, so that a stall of this program does not count.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// The silent checks after which the probe is sent, and after which the node counts as hung.
const CHECKS_TO_PROBE: u32 = 2;
const CHECKS_TO_HUNG: u32 = 7;
/// How much longer a change waits for its answer, since it cannot be sent again.
const CHANGE_GRACE: Duration = Duration::from_secs(3);

/// A request that the node answers by itself, for every caller.
pub(super) const PROBE: AdminServiceRequest = AdminServiceRequest::ClusterInfo {};

/// An admin connection whose node is watched while requests are open.
#[derive(Debug, Clone)]
pub(super) struct Watched {
    pub service: AdminServiceClient,
    activity: Arc<Activity>,
    /// Its sender is dropped when the node hangs.
    alive: watch::Receiver<()>,
}

#[derive(Debug, Default)]
struct Activity {
    /// How often bytes have arrived. On a narrow link the probe's answer waits behind a long one.
    reads: AtomicU64,
    open_requests: AtomicU64,
    requested: Notify,
}

struct OpenRequest<'a>(&'a Activity);

impl Drop for OpenRequest<'_> {
    fn drop(&mut self) {
        self.0.open_requests.fetch_sub(1, Relaxed);
    }
}

impl Watched {
    /// Starts a client on a stream whose handshake is done.
    pub fn start(stream: Box<dyn AdminStream>) -> Watched {
        let activity = Arc::<Activity>::default();
        let service = AdminServiceClient::start(Box::new(Counted(stream, activity.clone())));
        let (sender, alive) = watch::channel(());
        let hung = until_hung(service.clone(), activity.clone());
        tokio::spawn(async move {
            tokio::select! { biased;
                () = sender.closed() => {}
                () = hung => {}
            }
        });
        Watched { service, activity, alive }
    }

    /// Whether a request of this kind should use the connection. A follow-up has no other.
    pub fn serves(&self, kind: Kind) -> bool {
        kind == Kind::FollowUp || self.alive.has_changed().is_ok()
    }

    /// Sends a request. `None` if the node hangs.
    pub async fn send(
        &self,
        deadline: Instant,
        request: AdminServiceRequest,
    ) -> Option<Result<AdminServiceResponse, RpcError>> {
        self.activity.open_requests.fetch_add(1, Relaxed);
        let _open = OpenRequest(&self.activity);
        self.activity.requested.notify_one();
        let kind = request.kind();
        let hung = async {
            let _ = self.alive.clone().changed().await;
            if kind == Kind::Change {
                tokio::time::sleep(CHANGE_GRACE).await;
            }
        };
        tokio::select! { biased;
            answer = self.service.send(context(deadline), request) => Some(answer),
            () = hung, if kind != Kind::FollowUp => None,
        }
    }
}

async fn until_hung(service: AdminServiceClient, activity: Arc<Activity>) {
    loop {
        activity.requested.notified().await;
        let mut reads = activity.reads.load(Relaxed);
        let mut silent_checks = 0;
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            let before = std::mem::replace(&mut reads, activity.reads.load(Relaxed));
            silent_checks = if reads == before { silent_checks + 1 } else { 0 };
            match silent_checks {
                0 if activity.open_requests.load(Relaxed) == 0 => break,
                CHECKS_TO_PROBE => {
                    let service = service.clone();
                    let deadline = Instant::now() + CHECK_EVERY * CHECKS_TO_HUNG;
                    tokio::spawn(async move { service.send(context(deadline), PROBE).await });
                }
                CHECKS_TO_HUNG => return,
                _ => {}
            }
        }
    }
}

/// A stream that counts its reads.
struct Counted(Box<dyn AdminStream>, Arc<Activity>);

impl AsyncRead for Counted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.0).poll_read(cx, buf);
        self.1.reads.fetch_add(read.is_ready().into(), Relaxed);
        read
    }
}

impl AsyncWrite for Counted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
