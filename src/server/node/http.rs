//! The HTTP port, with or without TLS: `/livez` and `/readyz` for orchestrators, `/metrics` for
//! monitors, the API under `/v1`, the console at `/`, and SQS at any path.
//!
//! A connection passes three limits, so that strangers keep neither users nor probes out:
//!
//! ```text
//! accept ─► a handshake ─► first request ─► anonymous ─► authenticated request ─► admitted by the API
//! ```

mod input;

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use futures::future::BoxFuture;
use hyper::body::Incoming;
use hyper::header::{ALLOW, CONNECTION, CONTENT_TYPE, HeaderValue, ORIGIN, X_CONTENT_TYPE_OPTIONS};
use hyper::service::service_fn;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{sleep, sleep_until, timeout};

use self::input::WatchedInput;
use super::accept::{DROPPED, HTTP, OUT_OF_DESCRIPTORS};
use super::handshakes::Place;
use super::ports::Ports;
use crate::adapters::console;
use crate::adapters::http::{self as api, ApiError, Peer, sqs};
use crate::support::log::debug;
use crate::support::tls::{AcceptError, Port, TlsMode};
use crate::transport::Listener;
use crate::types::limits;
use crate::types::unstable::NodeTrouble;

const NEEDS_TLS: &str = "this port requires TLS: use https://";
/// A connection without an authenticated request takes no further requests after this time.
const ANONYMOUS_TIME_MAX: Duration = Duration::from_secs(5);
/// How long its last request may take then.
const LAST_REQUEST_MAX: Duration = Duration::from_secs(20);
/// How long unread input is discarded before a connection is closed. Closing at once would reset the
/// connection, and the client might lose the answer that says why.
const LINGER_MAX: Duration = Duration::from_secs(2);
/// How long a node that has stopped waits for its clients to take the answers that it has begun.
const LAST_ANSWERS_MAX: Duration = Duration::from_secs(2);
const METRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The source of the health endpoints' answers.
pub trait HealthSource: Send + Sync + 'static {
    /// Whether clients should be sent here now; if not, why.
    fn ready(&self) -> Result<(), String>;
    /// All metrics in OpenMetrics text.
    fn metrics(&self) -> BoxFuture<'_, String>;
}

/// Ends the connections of a server, each after its answer in progress.
#[derive(Clone, Default)]
pub struct Shutdown(watch::Sender<bool>);

impl Shutdown {
    /// Completes when all answers are written, or after [`LAST_ANSWERS_MAX`].
    pub async fn run(&self) {
        self.0.send_replace(true);
        let _ = timeout(LAST_ANSWERS_MAX, self.0.closed()).await;
    }
}

/// Serves until dropped. At most [`limits::HTTP_CONNECTIONS_MAX`] anonymous connections are kept open;
/// further ones are closed after one answer.
pub async fn serve(
    mut listener: TcpListener,
    ports: Ports,
    health: Arc<dyn HealthSource>,
    shutdown: Shutdown,
) {
    let mut handshakes = ports.handshakes();
    let anonymous = Semaphore::new(limits::HTTP_CONNECTIONS_MAX);
    let server = Arc::new(HttpServer { ports, health, anonymous, shutdown });
    let mut connections = tokio::task::JoinSet::new();
    loop {
        let accepted = tokio::select! { biased;
            Some(_) = connections.join_next() => continue,
            accepted = Listener::accept(&mut listener) => accepted,
        };
        match accepted {
            Ok((socket, from)) => {
                let (place, server) = (handshakes.enter().await, server.clone());
                connections.spawn(async move { server.serve_socket(socket, from, place).await });
            }
            Err(error) => {
                debug!(%error, "cannot accept an http connection");
                sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

struct HttpServer {
    ports: Ports,
    health: Arc<dyn HealthSource>,
    anonymous: Semaphore,
    shutdown: Shutdown,
}

/// What the two halves of a connection's task tell each other.
struct Connection {
    peer: Arc<Peer>,
    /// A request has arrived.
    requested: Notify,
    /// The connection is to end after the request in progress.
    closing: Notify,
}

impl HttpServer {
    async fn serve_socket(&self, socket: TcpStream, from: String, place: Place) {
        let peer = Arc::new(Peer::new(from));
        let connection = Connection { peer, requested: Notify::new(), closing: Notify::new() };
        let mut served = pin!(self.serve_requests(socket, &connection));
        tokio::select! { biased;
            () = &mut served => return,
            () = connection.peer.admitted() => {}
            () = self.limit_anonymous(&connection, place) => return,
        }
        tokio::select! { biased;
            () = served => {}
            () = connection.peer.closed() => {}
        }
    }

    /// Completes when a connection that is not admitted must be dropped.
    async fn limit_anonymous(&self, connection: &Connection, place: Place) {
        let (deadline, from) = (place.deadline, &connection.peer.addr);
        let entered = place.hold(async {
            connection.requested.notified().await;
            if let Ok(slot) = self.anonymous.try_acquire() {
                return Some(slot);
            }
            connection.closing.notify_one();
            self.anonymous.acquire().await.ok()
        });
        let _slot = tokio::select! { biased;
            entered = entered => match entered {
                Some(slot) => slot,
                None => return self.ports.refused(HTTP, from, &DROPPED),
            },
            () = sleep_until(deadline) => {
                return debug!(from, "an http connection sent no request in time");
            }
        };
        sleep(ANONYMOUS_TIME_MAX).await;
        connection.closing.notify_one();
        sleep(LAST_REQUEST_MAX).await;
    }

    /// Performs the TLS handshake, if the caller begins one, and answers requests.
    async fn serve_requests(&self, socket: TcpStream, connection: &Connection) {
        let tls = self.ports.credentials.tls();
        // Boxed, because the state of a handshake is large and the task of a waiting poll lives long.
        let mut stream = match Box::pin(tls.accept(socket, Port::Http)).await {
            Ok(stream) | Err(AcceptError::Plain { stream, .. }) => stream,
            Err(AcceptError::Closed) => return,
            Err(error) => return self.ports.refused(HTTP, &connection.peer.addr, &error),
        };
        let _counted = self.ports.count(HTTP, stream.adapter());
        let is_plain = stream.adapter() == "tcp";
        let answer = service_fn(|request| async move {
            connection.requested.notify_one();
            // Decided for each request, because a reload can change the mode.
            if is_plain && tls.mode() == TlsMode::Required {
                self.ports.refused(HTTP, &connection.peer.addr, &NEEDS_TLS);
                return Ok(last(plain(StatusCode::BAD_REQUEST, format!("{NEEDS_TLS}\n"))));
            }
            Ok::<_, Infallible>(self.answer(request, &connection.peer, is_plain).await)
        });
        let outcome = {
            let input = WatchedInput::new(&mut stream);
            let mut served = pin!(
                hyper::server::conn::http1::Builder::new()
                    .timer(TokioTimer::new())
                    .header_read_timeout(api::limits::IDLE_MAX)
                    .max_buf_size(api::limits::HEAD_BYTES_MAX)
                    .half_close(true)
                    .serve_connection(TokioIo::new(&input), answer)
            );
            let mut has_input = true;
            // The shutdown waits until this is dropped.
            let mut shutdown = self.shutdown.0.subscribe();
            loop {
                tokio::select! { biased;
                    outcome = served.as_mut() => break outcome,
                    () = connection.closing.notified() => served.as_mut().graceful_shutdown(),
                    Ok(()) = shutdown.changed() => served.as_mut().graceful_shutdown(),
                    () = input.ended(), if has_input => {
                        has_input = false;
                        connection.peer.end_input();
                    }
                }
            }
        };
        if let Err(error) = outcome {
            debug!(%error, "an http connection ended badly");
        }
        let _ = timeout(LINGER_MAX, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await;
    }

    async fn answer(
        &self,
        request: Request<Incoming>,
        peer: &Arc<Peer>,
        is_plain: bool,
    ) -> Response {
        if sqs::is_request(request.headers()) {
            let response = match self.routes(peer) {
                Ok(routes) => {
                    sqs::answer(routes.api(), request.map(Body::new), peer, is_plain).await
                }
                Err(why) => sqs::unavailable(&why),
            };
            return self.finish(response);
        }
        if request.uri().path() == "/metrics" && is_read(request.method()) {
            return self.metrics(&request.into_parts().0, peer).await;
        }
        if !request.uri().path().starts_with("/v1/") {
            return without_token(&request.into_parts().0, self.health.as_ref());
        }
        let (mut origin, mut preflight) = (None, None);
        if request.headers().contains_key(ORIGIN) {
            let origins = self.ports.credentials.current().peek().origins.clone();
            origin = origins.allowed(request.headers()).cloned();
            preflight = origins.preflight(request.method(), request.headers());
        }
        let mut response = match preflight {
            Some(response) => response,
            None => self.finish(match self.routes(peer) {
                Ok(routes) => routes.answer(request.map(Body::new), peer.clone()).await,
                Err(why) => api::unavailable(&why),
            }),
        };
        if let Some(origin) = origin {
            api::share_with(origin, &mut response);
        }
        response
    }

    /// The whole page or a refusal. A shorter page would silence the alerts.
    async fn metrics(&self, request: &Parts, peer: &Peer) -> Response {
        let trouble = self.health.ready().err().and_then(|why| NodeTrouble::of(&why));
        if let Err(why) = super::api::admit_monitor(&self.ports, request, trouble.is_none()).await {
            if !why.code.retryable() {
                self.ports.access.log.refused(None, &peer.addr, "read the metrics", &why);
            }
            return self.finish(ApiError::from(why).into_response());
        }
        api::in_pieces(with_type(StatusCode::OK, self.health.metrics().await, METRICS_TYPE))
    }

    /// The API's routes, or why they cannot take a request of this connection.
    fn routes(&self, peer: &Peer) -> Result<api::Routes, String> {
        match self.ports.api.routes() {
            Some(_) if !peer.is_admitted() && self.ports.is_out_of_descriptors() => {
                Err(OUT_OF_DESCRIPTORS.into())
            }
            Some(routes) => Ok(routes),
            None => Err(self.health.ready().err().unwrap_or("starting".into())),
        }
    }

    fn finish(&self, mut response: Response) -> Response {
        self.ports.api.count_answer(response.status().as_u16());
        response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        // A load balancer should choose again for the next request.
        if response.status() == StatusCode::SERVICE_UNAVAILABLE { last(response) } else { response }
    }
}

fn is_read(method: &Method) -> bool {
    matches!(*method, Method::GET | Method::HEAD)
}

/// Answers a request outside the API and the metrics.
fn without_token(request: &Parts, health: &dyn HealthSource) -> Response {
    if let Some(refusal) = sqs::refuse_other_protocol(request) {
        return refusal;
    }
    let path = request.uri.path();
    let asset = console::asset(path);
    let exists = asset.is_some() || matches!(path, "/livez" | "/readyz" | "/metrics");
    if exists && !is_read(&request.method) {
        let mut refused = plain(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD\n".into());
        refused.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return refused;
    }
    if let Some(asset) = asset {
        return asset.answer(&request.headers);
    }
    match path {
        "/livez" => plain(StatusCode::OK, "ok\n".into()),
        "/readyz" => match health.ready() {
            Ok(()) => plain(StatusCode::OK, "ok\n".into()),
            Err(reason) => plain(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
        },
        _ => {
            let known =
                "the console at /, /livez, /readyz, /metrics, and the routes in /v1/openapi.json";
            let path = api::shown_path(&request.uri);
            plain(StatusCode::NOT_FOUND, format!("there is no {path}, but there are {known}\n"))
        }
    }
}

/// Makes `response` the last one of its connection.
fn last(mut response: Response) -> Response {
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

fn plain(status: StatusCode, text: String) -> Response {
    with_type(status, text, "text/plain; charset=utf-8")
}

fn with_type(status: StatusCode, text: String, kind: &'static str) -> Response {
    let mut response = Response::new(Body::from(text));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::node::Settings;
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

    fn ports(dir: &tempfile::TempDir) -> Ports {
        let config = Settings { data_dir: dir.path().into(), ..Settings::default() };
        Ports::new(Credentials::new(config).unwrap(), 8)
    }

    #[tokio::test]
    async fn a_shutdown_waits_until_an_answer_is_written() {
        // More than the buffers of a connection hold.
        let reason = "x".repeat(16 << 20);
        let dir = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let shutdown = Shutdown::default();
        let health = Arc::new(Fake(Err(reason.clone())));
        let server = tokio::spawn(serve(listener, ports(&dir), health, shutdown.clone()));
        stream.write_all(b"GET /readyz HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
        stream.read_u8().await.unwrap();
        let mut answer = Vec::new();
        let stop = async {
            shutdown.run().await;
            server.abort();
        };
        tokio::join!(stop, stream.read_to_end(&mut answer)).1.unwrap();
        assert!(answer.ends_with(format!("{reason}\n").as_bytes()), "{} bytes", answer.len());
    }

    #[tokio::test]
    async fn paths_are_answered() {
        let dir = tempfile::tempdir().unwrap();
        let ports = ports(&dir);
        let unready = || Err("no leader is known".to_string());
        for (health, line, status, body) in [
            (Ok(()), "GET /livez", "200 OK", "ok"),
            (unready(), "GET /livez", "200 OK", "ok"),
            (Ok(()), "GET /readyz", "200 OK", "ok"),
            (unready(), "GET /readyz?verbose", "503 Service Unavailable", "no leader is known"),
            (Ok(()), "GET /metrics", "200 OK", "aqueduct_up 1"),
            (unready(), "GET /?from=mail", "200 OK", "<html"),
            (Ok(()), "HEAD /", "200 OK", "content-security-policy: default-src 'none'"),
            (Ok(()), "POST /", "405 Method Not Allowed", "only GET"),
            (Ok(()), "GET /status", "404 Not Found", "/metrics"),
            (Ok(()), "GET /console/../mod.rs", "404 Not Found", "the console at /"),
            (unready(), "GET /v1/status", "503 Service Unavailable", "no leader is known"),
            (Ok(()), "POST //v1/status", "404 Not Found", "no //v1/status"),
            (Ok(()), "POST /readyz", "405 Method Not Allowed", "only GET"),
            (Ok(()), "\u{1}\u{2}", "400 Bad Request", ""),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            let health = Arc::new(Fake(health));
            let server = tokio::spawn(serve(listener, ports.clone(), health, Shutdown::default()));
            let request =
                format!("{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
            let answer = ask(address, &request).await;
            assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{line}: {answer}");
            assert!(answer.contains(body), "{line}: {answer}");
            server.abort();
        }
    }
}
