//! hyper's HTTP client, over connections that this project opens.
//!
//! So its requests get our resolver, keepalive probes and trusted CAs.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use hyper::Uri;
use hyper::body::Body;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::client::legacy::{self, Builder};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};

use crate::transport::{ByteStream, Net, Network, TlsError};

/// A server or a firewall may have dropped a connection that was idle for longer.
const IDLE_MAX: Duration = Duration::from_secs(5);

/// Clones share their idle connections.
pub type Client<B> = legacy::Client<Connector<Box<dyn Socket>>, B>;

/// A client that opens its connections with `dial`. It adds no `Host` header, because a signature
/// may cover that.
pub fn client<B, F>(dial: impl Fn(Uri) -> F + Send + Sync + 'static) -> Client<B>
where
    B: Body<Data: Send> + Send,
    F: Future<Output = io::Result<Box<dyn Socket>>> + Send + 'static,
{
    let mut builder = Builder::new(TokioExecutor::new());
    builder.set_host(false).pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_MAX);
    builder.build(Connector::new(dial))
}

/// Connects to the server of a URL, with TLS unless its scheme is `http`.
pub async fn dial(network: Network, url: Uri) -> io::Result<Box<dyn Socket>> {
    let (scheme, port) = if url.scheme_str() == Some("http") { ("tcp", 80) } else { ("tls", 443) };
    let (host, port) = (url.host().unwrap_or_default(), url.port_u16().unwrap_or(port));
    Ok(Box::new(network.dial(&format!("{scheme}://{host}:{port}")).await?))
}

/// The cause of a failed request. The client's own error names only the step that failed.
pub fn cause(error: &dyn Error) -> io::Error {
    let cause = error.source();
    let Some(io) = cause.and_then(|cause| cause.downcast_ref::<io::Error>()) else {
        return io::Error::other(cause.map_or_else(|| error.to_string(), ToString::to_string));
    };
    match TlsError::of(io) {
        Some(tls) => io::Error::new(io.kind(), tls.clone()),
        None => io::Error::new(io.kind(), io.to_string()),
    }
}

/// Any connection.
pub trait Socket: ByteStream {}

impl<S: ByteStream> Socket for S {}

impl Connection for Box<dyn Socket> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

/// A function that dials, as the service that hyper asks for connections.
pub struct Connector<S>(Arc<dyn Fn(Uri) -> BoxFuture<'static, io::Result<S>> + Send + Sync>);

impl<S> Connector<S> {
    pub(crate) fn new<F>(dial: impl Fn(Uri) -> F + Send + Sync + 'static) -> Connector<S>
    where
        F: Future<Output = io::Result<S>> + Send + 'static,
    {
        Connector(Arc::new(move |url| dial(url).boxed()))
    }
}

impl<S> Clone for Connector<S> {
    fn clone(&self) -> Connector<S> {
        Connector(self.0.clone())
    }
}

impl<S: 'static> tower_service::Service<Uri> for Connector<S> {
    type Response = TokioIo<S>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<TokioIo<S>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        self.0(url).map_ok(TokioIo::new).boxed()
    }
}
