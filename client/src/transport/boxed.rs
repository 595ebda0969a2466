//! [`BoxedNet`]: any network under one type, for code that should be compiled only once.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;

use super::{ByteStream, Listener, Net};

type Stream = Box<dyn ByteStream>;

/// A network that only dials.
#[derive(Clone)]
pub struct BoxedNet(Arc<dyn Dial>);

trait Dial: Send + Sync {
    fn dial_boxed<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Stream>>;
    fn dial_for_token_boxed<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Stream>>;
    fn resolve_boxed<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, Vec<SocketAddr>>;
}

impl<N: Net> Dial for N {
    fn dial_boxed<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Stream>> {
        Box::pin(async move { Ok(Box::new(self.dial(addr).await?) as Stream) })
    }

    fn dial_for_token_boxed<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Stream>> {
        Box::pin(async move { Ok(Box::new(self.dial_for_token(addr).await?) as Stream) })
    }

    fn resolve_boxed<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, Vec<SocketAddr>> {
        Box::pin(self.resolve(addr))
    }
}

impl BoxedNet {
    pub fn new(net: impl Net) -> BoxedNet {
        BoxedNet(Arc::new(net))
    }
}

impl Net for BoxedNet {
    type Stream = Stream;
    type Listener = NoListener;

    async fn dial(&self, addr: &str) -> io::Result<Stream> {
        self.0.dial_boxed(addr).await
    }

    async fn dial_for_token(&self, addr: &str) -> io::Result<Stream> {
        self.0.dial_for_token_boxed(addr).await
    }

    async fn listen(&self, addr: &str) -> io::Result<NoListener> {
        Err(io::Error::new(io::ErrorKind::Unsupported, format!("a client cannot listen on {addr}")))
    }

    async fn resolve(&self, addr: &str) -> Vec<SocketAddr> {
        self.0.resolve_boxed(addr).await
    }
}

pub enum NoListener {}

impl Listener for NoListener {
    type Stream = Stream;

    async fn accept(&mut self) -> io::Result<(Stream, String)> {
        match *self {}
    }

    fn local_addr(&self) -> String {
        match *self {}
    }
}
