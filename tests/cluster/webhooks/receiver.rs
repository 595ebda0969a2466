//! An endpoint on loopback that records its requests, and answers as a test says.

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aqueduct::unstable::client::tls::{Pem, provider};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio_rustls::TlsAcceptor;

use crate::support::SOON;

/// A request as it arrived.
#[derive(Debug, Clone)]
pub struct Post {
    pub at: Instant,
    /// The number of its connection.
    pub connection: usize,
    pub target: String,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Post {
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().expect("ASCII"))
    }

    pub fn seq(&self) -> u64 {
        self.header("aqueduct-seq").parse().expect("a sequence")
    }

    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).expect("JSON")
    }
}

/// What the receiver answers, and how much later.
#[derive(Default)]
pub struct Reply {
    pub status: u16,
    pub header: Option<(&'static str, String)>,
    pub body: &'static str,
    pub after: Duration,
}

pub fn status(status: u16) -> Reply {
    Reply { status, ..Reply::default() }
}

/// Chooses the reply to a request, given the number of earlier requests.
type Script = Arc<dyn Fn(&Post, usize) -> Reply + Send + Sync>;

pub struct Receiver {
    pub port: u16,
    pub url: String,
    posts: watch::Receiver<Vec<Post>>,
    task: JoinHandle<()>,
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Receiver {
    pub async fn start(script: impl Fn(&Post, usize) -> Reply + Send + Sync + 'static) -> Receiver {
        Receiver::listen(Arc::new(script), None).await
    }

    pub async fn accepting() -> Receiver {
        Receiver::start(|_, _| status(204)).await
    }

    /// Accepts every event over TLS, with the files of `cert init` in `dir`.
    pub async fn with_tls(dir: &Path) -> Receiver {
        let read = |name| Pem::read("a test's file", &dir.join(name)).unwrap();
        let (chain, key) = (read("node.pem").certificates(), read("node.key").key());
        let config = rustls::ServerConfig::builder_with_provider(provider());
        let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let config = config.with_single_cert(chain.unwrap(), key.unwrap()).unwrap();
        Receiver::listen(Arc::new(|_, _| status(204)), Some(Arc::new(config).into())).await
    }

    async fn listen(script: Script, tls: Option<TlsAcceptor>) -> Receiver {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let url =
            format!("{}://127.0.0.1:{port}/hook", if tls.is_some() { "https" } else { "http" });
        let (log, posts) = watch::channel(Vec::new());
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((socket, _)) = listener.accept().await {
                let (number, script, log) = (connections.len(), script.clone(), log.clone());
                match &tls {
                    None => drop(connections.spawn(serve(socket, number, script, log))),
                    Some(tls) => {
                        let Ok(socket) = tls.accept(socket).await else { continue };
                        connections.spawn(serve(socket, number, script, log));
                    }
                }
            }
        });
        Receiver { port, url, posts, task }
    }

    pub fn posts(&self) -> Vec<Post> {
        self.posts.borrow().clone()
    }

    /// Waits until at least `count` requests have arrived, and returns all.
    pub async fn after(&self, count: usize) -> Vec<Post> {
        let mut posts = self.posts.clone();
        let wait = async { posts.wait_for(|posts| posts.len() >= count).await.map(drop) };
        let arrived = tokio::time::timeout(SOON, wait).await;
        assert!(arrived.is_ok(), "only {} of {count} requests came", self.posts().len());
        self.posts()
    }
}

async fn serve(
    socket: impl AsyncRead + AsyncWrite + Unpin,
    connection: usize,
    script: Script,
    log: watch::Sender<Vec<Post>>,
) {
    let answer = |request: Request<Incoming>| {
        let (script, log) = (script.clone(), log.clone());
        async move {
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await else { return std::future::pending().await };
            let (at, target, body) = (Instant::now(), head.uri.to_string(), body.to_bytes());
            let post = Post { at, connection, target, headers: head.headers, body };
            let Reply { status, header, body, after } = script(&post, log.borrow().len());
            log.send_modify(|posts| posts.push(post));
            tokio::time::sleep(after).await;
            let mut response = Response::builder().status(status);
            if let Some((name, value)) = header {
                response = response.header(name, value);
            }
            Ok::<_, Infallible>(response.body(Full::new(Bytes::from(body))).unwrap())
        }
    };
    // Nodes hang up when they are killed, or have waited long enough.
    let _ = http1::Builder::new().serve_connection(TokioIo::new(socket), service_fn(answer)).await;
}
