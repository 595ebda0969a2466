//! The HTTP client through which `object_store` reaches a bucket.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::client::conn::http1;
use hyper::header::{CONTENT_LENGTH, HOST, HeaderValue};
use hyper::{Response, Uri};
use hyper_util::rt::TokioIo;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpService,
};
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::timeout;

use crate::transport::{Net, Network};

/// The longest wait for a connection, for the head of an answer, and for each further part of it.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// An upload gets as much more time as it takes at this rate.
const SLOWEST_BYTES_PER_S: u64 = 32 << 10;
/// A server or a firewall may have dropped a connection that was idle for longer.
const IDLE_MAX: Duration = Duration::from_secs(5);
/// No object is larger, not even the snapshot of the largest state.
const ANSWER_BYTES_MAX: usize = u32::MAX as usize;

/// Clones share their idle connections.
#[derive(Debug, Clone, Default)]
pub struct Client {
    network: Network,
    idle: Arc<Mutex<Vec<Connection>>>,
}

/// Dropping it closes the socket.
#[derive(Debug)]
struct Connection {
    address: String,
    sender: http1::SendRequest<HttpRequestBody>,
    task: AbortHandle,
    used: Instant,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl HttpConnector for Client {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl HttpService for Client {
    fn call<'a, 'b>(
        &'a self,
        request: HttpRequest,
    ) -> BoxFuture<'b, Result<HttpResponse, HttpError>>
    where
        'a: 'b,
    {
        // All our requests may be repeated, and this kind of error lets `object_store` do so.
        let repeatable = |error| HttpError::new(HttpErrorKind::Request, error);
        Box::pin(async move { self.exchange(request).await.map_err(repeatable) })
    }
}

impl Client {
    async fn exchange(&self, mut request: HttpRequest) -> io::Result<HttpResponse> {
        let uri = request.uri().clone();
        let authority = uri.authority().ok_or_else(|| io::Error::other("the URL has no host"))?;
        let host = HeaderValue::from_str(authority.as_str()).map_err(io::Error::other)?;
        request.headers_mut().entry(HOST).or_insert(host);
        let bytes = request.body().content_length() as u64;
        if bytes > 0 {
            request.headers_mut().entry(CONTENT_LENGTH).or_insert(bytes.into());
        }
        *request.uri_mut() = uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
        let address = match uri.scheme_str() {
            Some("http") => format!("tcp://{}:{}", authority.host(), uri.port_u16().unwrap_or(80)),
            _ => format!("tls://{}:{}", authority.host(), uri.port_u16().unwrap_or(443)),
        };

        let mut connection =
            timeout(SILENCE_MAX, self.connection(address)).await.map_err(silent)??;
        let limit = SILENCE_MAX + Duration::from_secs(bytes / SLOWEST_BYTES_PER_S);
        let answer =
            timeout(limit, connection.sender.send_request(request)).await.map_err(silent)?;
        let (head, mut body) = answer.map_err(io::Error::other)?.into_parts();
        let mut read = Vec::new();
        while let Some(frame) = timeout(SILENCE_MAX, body.frame()).await.map_err(silent)? {
            read.extend_from_slice(
                &frame.map_err(io::Error::other)?.into_data().unwrap_or_default(),
            );
            if read.len() > ANSWER_BYTES_MAX {
                return Err(io::Error::other("the answer is larger than any object"));
            }
        }
        connection.used = Instant::now();
        self.idle.lock().push(connection);
        let body =
            if head.status.is_success() { read } else { code_and_message(&read).into_bytes() };
        Ok(Response::from_parts(head, Bytes::from(body).into()))
    }

    async fn connection(&self, address: String) -> io::Result<Connection> {
        while let Some(mut idle) = self.take_idle(&address) {
            if idle.sender.ready().await.is_ok() {
                return Ok(idle);
            }
        }
        let stream = self.network.dial(&address).await?;
        let (sender, driver) =
            http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        Ok(Connection {
            address,
            sender,
            task: tokio::spawn(driver).abort_handle(),
            used: Instant::now(),
        })
    }

    fn take_idle(&self, address: &str) -> Option<Connection> {
        let mut idle = self.idle.lock();
        idle.retain(|connection| connection.used.elapsed() < IDLE_MAX);
        let found = idle.iter().rposition(|connection| connection.address == address)?;
        Some(idle.remove(found))
    }
}

fn silent(_: tokio::time::error::Elapsed) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the store does not answer")
}

/// The code and the message of an S3 error. The rest can repeat the request's headers, with a session token.
fn code_and_message(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body);
    let element = |name| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let parts = Vec::from_iter(["Code", "Message"].into_iter().filter_map(element));
    parts.join(": ").chars().take(300).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_no_echo_of_the_request() {
        let body = "<Error><Code>SignatureDoesNotMatch</Code><Message>Check your key.</Message>\
                    <CanonicalRequest>x-amz-security-token:hidden</CanonicalRequest></Error>";
        assert_eq!(code_and_message(body.as_bytes()), "SignatureDoesNotMatch: Check your key.");
        assert_eq!(code_and_message(b"<html>hidden</html>"), "");
    }
}
