//! Serves `/livez`, `/readyz` and `/metrics` over HTTP/1.1, with or without TLS, for orchestrators and Prometheus. All
//! endpoints are read-only.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::Full;
use hyper::header::{ALLOW, CONNECTION, CONTENT_TYPE, HeaderValue};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, Semaphore};
use tracing::debug;

use super::handshakes::Place;
use super::listener::DROPPED;
use super::ports::Ports;
use crate::tls::{AcceptError, Port, TlsMode};
use crate::transport::Listener;
use crate::types::limits;

/// The port's name in logs.
const PORT: &str = "http";
const NEEDS_TLS: &str = "this port requires TLS: use https://";
/// Time limit for receiving a request's headers.
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);
const METRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The source of the endpoints' answers.
pub trait HealthSource: Send + Sync + 'static {
    /// Whether clients should be sent here now; if not, why.
    fn ready(&self) -> Result<(), String>;
    /// All metrics in OpenMetrics text.
    fn metrics(&self) -> BoxFuture<'_, String>;
}

/// Serves until dropped. At most [`limits::HTTP_CONNECTIONS_MAX`] connections; more wait. Until its
/// first request a connection counts as an unfinished handshake instead.
pub async fn serve(mut listener: TcpListener, ports: Ports, health: Arc<dyn HealthSource>) {
    let mut handshakes = ports.handshakes();
    let slots = Semaphore::new(limits::HTTP_CONNECTIONS_MAX);
    let server = Arc::new(HttpServer { ports, health, slots });
    let mut connections = tokio::task::JoinSet::new();
    loop {
        match Listener::accept(&mut listener).await {
            Ok((socket, from)) => {
                let (place, server) = (handshakes.enter().await, server.clone());
                connections.spawn(async move { server.serve_socket(socket, &from, place).await });
            }
            Err(error) => {
                debug!(%error, "cannot accept an http connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        while connections.try_join_next().is_some() {}
    }
}

struct HttpServer {
    ports: Ports,
    health: Arc<dyn HealthSource>,
    slots: Semaphore,
}

impl HttpServer {
    async fn serve_socket(&self, socket: TcpStream, from: &str, place: Place) {
        let requested = Notify::new();
        let mut served = std::pin::pin!(self.serve_requests(socket, from, &requested));
        let deadline = place.deadline;
        let admitted = place.hold(async {
            tokio::select! { biased;
                () = &mut served => return None,
                () = requested.notified() => {}
                () = tokio::time::sleep_until(deadline) => {
                    debug!(from, "an http connection sent no request in time");
                    return None;
                }
            }
            self.slots.acquire().await.ok()
        });
        match admitted.await {
            Some(Some(_slot)) => served.await,
            Some(None) => {}
            None => self.ports.refused(PORT, from, &DROPPED),
        }
    }

    /// Performs the TLS handshake, if the caller begins one, and notifies `requested` at each request.
    async fn serve_requests(&self, socket: TcpStream, from: &str, requested: &Notify) {
        let tls = self.ports.credentials.tls();
        let stream = match tls.accept(socket, Port::Http).await {
            Ok(stream) | Err(AcceptError::Plain { stream, .. }) => stream,
            Err(AcceptError::Closed) => return,
            Err(error) => return self.ports.refused(PORT, from, &error),
        };
        let is_plain = stream.adapter() == "tcp";
        let answer = service_fn(|request| async move {
            requested.notify_one();
            // Decided for each request, because a reload can change the mode.
            if is_plain && tls.mode() == TlsMode::Required {
                self.ports.refused(PORT, from, &NEEDS_TLS);
                let mut refused = plain(StatusCode::BAD_REQUEST, format!("{NEEDS_TLS}\n"));
                refused.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                return Ok(refused);
            }
            Ok::<_, Infallible>(answer(&request, self.health.as_ref()).await)
        });
        let served = hyper::server::conn::http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEAD_TIMEOUT)
            .serve_connection(TokioIo::new(stream), answer);
        if let Err(error) = served.await {
            debug!(%error, "an http connection ended badly");
        }
    }
}

async fn answer<B>(request: &Request<B>, health: &dyn HealthSource) -> Response<Full<Bytes>> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        let mut refused = plain(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD\n".into());
        refused.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return refused;
    }
    match request.uri().path() {
        "/livez" => plain(StatusCode::OK, "ok\n".into()),
        "/readyz" => match health.ready() {
            Ok(()) => plain(StatusCode::OK, "ok\n".into()),
            Err(reason) => plain(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
        },
        "/metrics" => with_type(StatusCode::OK, health.metrics().await, METRICS_TYPE),
        _ => plain(StatusCode::NOT_FOUND, "there are /livez, /readyz and /metrics\n".into()),
    }
}

fn plain(status: StatusCode, text: String) -> Response<Full<Bytes>> {
    with_type(status, text, "text/plain; charset=utf-8")
}

fn with_type(status: StatusCode, text: String, kind: &'static str) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(text)));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::node::Config;
    use crate::node::credentials::Credentials;

    struct Fake(Result<(), String>);

    impl HealthSource for Fake {
        fn ready(&self) -> Result<(), String> {
            self.0.clone()
        }

        fn metrics(&self) -> BoxFuture<'_, String> {
            Box::pin(async { "aqueduct_up 1\n".into() })
        }
    }

    async fn ask(address: std::net::SocketAddr, request: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    #[tokio::test]
    async fn paths_are_answered() {
        let dir = tempfile::tempdir().unwrap();
        let config = Config { data_dir: dir.path().into(), ..Config::default() };
        let ports = Ports::new(Credentials::new(config.into()).unwrap(), 8);
        let unready = || Err("no leader is known".to_string());
        for (health, line, status, body) in [
            (Ok(()), "GET /livez", "200 OK", "ok"),
            (unready(), "GET /livez", "200 OK", "ok"),
            (Ok(()), "GET /readyz", "200 OK", "ok"),
            (unready(), "GET /readyz?verbose", "503 Service Unavailable", "no leader is known"),
            (Ok(()), "GET /metrics", "200 OK", "aqueduct_up 1"),
            (Ok(()), "GET /", "404 Not Found", "/metrics"),
            (Ok(()), "POST /readyz", "405 Method Not Allowed", "only GET"),
            (Ok(()), "\u{1}\u{2}", "400 Bad Request", ""),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            let server = tokio::spawn(serve(listener, ports.clone(), Arc::new(Fake(health))));
            let request = format!("{line} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
            let answer = ask(address, &request).await;
            assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{line}: {answer}");
            assert!(answer.contains(body), "{line}: {answer}");
            server.abort();
        }
    }
}
