//! Serves a bucket on loopback, and injects the faults.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio::sync::Notify;
use tokio::task::{JoinHandle, JoinSet};

use super::Bucket;
use super::faults::{ERROR_TEXT, Faults, StoreFault};
use super::requests::{Asked, Page, error, no_such_key};

const DELAY_MS_MAX: usize = 1_000;
/// A stale listing lacks at most this many changes.
const BEHIND_MAX: usize = 8;

/// An S3 server for one bucket. It has no faults at first, and ends when it is dropped.
pub struct Endpoint {
    address: SocketAddr,
    server: Arc<Server>,
    task: JoinHandle<()>,
}

struct Server {
    bucket: Bucket,
    faults: Mutex<Option<Faults>>,
    /// Each fault with its request.
    injected: Mutex<Vec<String>>,
    faults_ended: Notify,
}

impl Endpoint {
    /// Serves the bucket on a free port.
    pub async fn start(bucket: &Bucket) -> Result<Endpoint> {
        let listener = TcpListener::bind("127.0.0.1:0").await.context("listen as a store")?;
        let address = listener.local_addr()?;
        let server = Arc::new(Server {
            bucket: bucket.clone(),
            faults: Mutex::default(),
            injected: Mutex::default(),
            faults_ended: Notify::new(),
        });
        Ok(Endpoint { address, task: tokio::spawn(server.clone().serve(listener)), server })
    }

    /// Gives a command this endpoint and keys, and takes away the user's own account and proxy.
    pub fn direct(&self, command: &mut Command) {
        for (name, _) in std::env::vars_os() {
            let upper = name.to_string_lossy().to_uppercase();
            if upper.starts_with("AWS_") || upper.ends_with("_PROXY") {
                command.env_remove(name);
            }
        }
        command.env("AWS_ENDPOINT_URL", format!("http://{}", self.address));
        command.env("AWS_ALLOW_HTTP", "true").env("AWS_ACCESS_KEY_ID", "the-key-of-the-tests");
        command.env("AWS_SECRET_ACCESS_KEY", "the-secret-of-the-tests");
    }

    /// From now on, about `percent` of the requests meet one of these faults, and at most one meets silence.
    pub fn misbehave(&self, seed: u64, kinds: &[StoreFault], percent: u8) {
        *self.server.faults.lock() = Some(Faults::new(seed, kinds, percent));
    }

    /// Ends the faults, and closes a connection that is silent. Returns each fault since the last call, with its
    /// request.
    pub fn behave(&self) -> Vec<String> {
        *self.server.faults.lock() = None;
        self.server.faults_ended.notify_waiters();
        std::mem::take(&mut *self.server.injected.lock())
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Server {
    async fn serve(self: Arc<Self>, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            let Ok((socket, _)) = listener.accept().await else { continue };
            let _ = socket.set_nodelay(true);
            let server = self.clone();
            let service = service_fn(move |request| server.clone().answer(request));
            connections
                .spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
            while connections.try_join_next().is_some() {}
        }
    }

    /// An error closes the connection.
    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Result<Response<Full<Bytes>>> {
        let (head, body) = request.into_parts();
        let asked = Asked::parse(&head, body.collect().await?.to_bytes());
        let faults_ended = self.faults_ended.notified();
        let drawn = self.faults.lock().as_mut().and_then(|faults| faults.draw(&asked));
        let Some((fault, number)) = drawn else { return self.answer_rightly(&asked) };
        self.injected.lock().push(format!("{fault:?} at {} {}", head.method, head.uri));
        let may_take_effect =
            matches!(fault, StoreFault::Error | StoreFault::Close | StoreFault::Silence);
        if may_take_effect && number & 1 == 0 {
            drop(asked.answer(&self.bucket));
        }
        let changed = |change: &dyn Fn(&mut Page)| -> Result<Response<Full<Bytes>>> {
            let Asked::List(page) = &asked else { bail!("only a listing has pages") };
            let mut page = page.clone();
            change(&mut page);
            Ok(Asked::List(page).answer(&self.bucket).0?)
        };
        match fault {
            StoreFault::Error if number & 2 == 0 => Ok(error(503, "SlowDown", ERROR_TEXT)?),
            StoreFault::Error => Ok(error(500, "InternalError", ERROR_TEXT)?),
            StoreFault::ErrorAsSuccess => Ok(error(200, "InternalError", ERROR_TEXT)?),
            StoreFault::NotFound => Ok(no_such_key()?),
            StoreFault::ShortListing => changed(&|page| page.cut = Some(number)),
            StoreFault::StaleListing => changed(&|page| page.behind = 1 + number % BEHIND_MAX),
            StoreFault::Delay => {
                tokio::time::sleep(Duration::from_millis((number % DELAY_MS_MAX) as u64)).await;
                self.answer_rightly(&asked)
            }
            StoreFault::Close => bail!("the store closes the connection"),
            StoreFault::Silence => {
                faults_ended.await;
                bail!("the store has been silent")
            }
        }
    }

    fn answer_rightly(&self, asked: &Asked) -> Result<Response<Full<Bytes>>> {
        let (answer, is_right) = asked.answer(&self.bucket);
        if let Some(faults) = self.faults.lock().as_mut().filter(|_| is_right) {
            faults.note_right(asked);
        }
        Ok(answer?)
    }
}
