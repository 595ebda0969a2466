//! The HTTP client through which `object_store` reaches a bucket.
//!
//! It ends a request that has stalled, and passes on no answer whose status hides a failure.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::task::{Context, Poll};
use std::time::Duration;

use aqueduct_client::unstable::shorten;
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming};
use hyper::header::{CONTENT_LENGTH, HOST, HeaderValue};
use hyper::{Request, Response, Uri};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout, timeout_at};

use crate::server::{http_client, tls};

/// The longest wait for a connection, for the head of an answer, and for each further part of it.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// The bytes of an upload that may still be in buffers when nothing more is taken from it.
const BUFFERED_BYTES: u64 = 512 << 10;
/// They get as much more time as they take at this rate.
const SLOWEST_BYTES_PER_S: u64 = 32 << 10;
/// An upload is handed over in parts of this size, so that its progress shows.
const PART_BYTES: usize = 256 << 10;
/// No object is larger, not even the snapshot of the largest state.
const ANSWER_BYTES_MAX: usize = u32::MAX as usize;
/// The root element of an answer begins within these bytes.
const ROOT_WITHIN_BYTES: usize = 512;

/// The body of a request. Joining the parts would copy a whole object.
pub type Parts = VecDeque<Bytes>;

/// Clones share their idle connections, and what they have learned.
#[derive(Debug, Clone)]
pub struct Client {
    http: http_client::Client<Upload>,
    /// Doubles with each upload that seems to stall, because a slow path may have larger buffers.
    buffered_bytes: Arc<AtomicU64>,
    has_seen_versions: Arc<AtomicBool>,
}

impl Default for Client {
    fn default() -> Client {
        let http = http_client::client(|url: Uri| async move {
            let network = tls::network_of_environment(&url)?;
            timeout(SILENCE_MAX, http_client::dial(network, url)).await.map_err(silent)?
        });
        let buffered_bytes = Arc::new(AtomicU64::new(BUFFERED_BYTES));
        Client { http, buffered_bytes, has_seen_versions: Arc::default() }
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
        Box::pin(async move {
            let (head, mut body) = request.into_parts();
            let mut parts = Parts::new();
            while let Some(frame) = body.frame().await {
                parts.extend(frame?.into_data().ok().filter(|part| !part.is_empty()));
            }
            Ok(self.exchange(Request::from_parts(head, parts)).await?.map(Into::into))
        })
    }
}

impl Client {
    /// Whether an answer has named a version of an object, or a marker that hides one.
    pub fn has_seen_versions(&self) -> bool {
        self.has_seen_versions.load(Relaxed)
    }

    /// Makes one request. The body of a refusal is only its code and its message.
    pub async fn exchange(&self, request: Request<Parts>) -> Result<Response<Bytes>, HttpError> {
        self.checked(request).await.map_err(|error| HttpError::new(HttpErrorKind::Request, error))
    }

    async fn checked(&self, request: Request<Parts>) -> io::Result<Response<Bytes>> {
        let is_listing = is_listing(request.uri());
        let (head, mut body) = self.send(request).await?.into_parts();
        let mut read = Vec::new();
        while let Some(frame) = timeout(SILENCE_MAX, body.frame()).await.map_err(silent)? {
            read.extend_from_slice(
                &frame.map_err(io::Error::other)?.into_data().unwrap_or_default(),
            );
            if read.len() > ANSWER_BYTES_MAX {
                return Err(io::Error::other("the answer is larger than any object"));
            }
        }
        if !head.status.is_success() {
            return Ok(Response::from_parts(head, code_and_message(&read).into()));
        }
        check_success(is_listing, &read).map_err(io::Error::other)?;
        let has = |name: &str, none: &str| {
            head.headers.get(name).is_some_and(|value| !value.is_empty() && value != none)
        };
        if has("x-amz-version-id", "null") || has("x-amz-delete-marker", "false") {
            self.has_seen_versions.store(true, Relaxed);
        }
        Ok(Response::from_parts(head, read.into()))
    }

    /// Waits for the head of the answer for as long as the request moves.
    async fn send(&self, mut request: Request<Parts>) -> io::Result<Response<Incoming>> {
        let authority = request.uri().authority();
        let authority = authority.ok_or_else(|| io::Error::other("the URL has no host"))?;
        let host = HeaderValue::from_str(authority.as_str()).map_err(io::Error::other)?;
        request.headers_mut().entry(HOST).or_insert(host);
        let bytes = request.body().iter().map(Bytes::len).sum::<usize>() as u64;
        if bytes > 0 {
            request.headers_mut().entry(CONTENT_LENGTH).or_insert(bytes.into());
        }
        let buffered = self.buffered_bytes.load(Relaxed).min(bytes);
        let limit = SILENCE_MAX + Duration::from_secs(buffered / SLOWEST_BYTES_PER_S);
        let moved = Arc::new(Mutex::new(Instant::now()));
        let last_moved = || *moved.lock();
        let request = request.map(|rest| Upload { rest, moved: moved.clone() });
        let mut answer = pin!(self.http.request(request));
        let began = Instant::now();
        let answer = loop {
            match timeout_at(last_moved() + limit, &mut answer).await {
                Ok(answer) => break answer.map_err(|error| http_client::cause(&error))?,
                Err(_) if last_moved().elapsed() < limit => {}
                Err(elapsed) => {
                    self.buffered_bytes.fetch_max(buffered * 2, Relaxed);
                    return Err(silent(elapsed));
                }
            }
        };
        if bytes > BUFFERED_BYTES && began.elapsed() < SILENCE_MAX {
            self.buffered_bytes.store(BUFFERED_BYTES, Relaxed);
        }
        Ok(answer)
    }
}

/// The body of a request, which notes when a part of it was last taken.
#[derive(Debug)]
struct Upload {
    rest: Parts,
    moved: Arc<Mutex<Instant>>,
}

impl Body for Upload {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        *self.moved.lock() = Instant::now();
        let part = match self.rest.front_mut() {
            Some(large) if large.len() > PART_BYTES => Some(large.split_to(PART_BYTES)),
            _ => self.rest.pop_front(),
        };
        Poll::Ready(part.map(|part| Ok(Frame::data(part))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
    }
}

fn silent(_: tokio::time::error::Elapsed) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the store does not answer")
}

fn is_listing(url: &Uri) -> bool {
    let mut pairs = url.query().unwrap_or_default().split('&');
    pairs.any(|pair| matches!(pair.split('=').next(), Some("list-type" | "versions")))
}

/// Checks the body of an answer whose status means success. `object_store` takes any XML for a whole listing.
fn check_success(is_listing: bool, body: &[u8]) -> Result<(), String> {
    let start = String::from_utf8_lossy(&body[..body.len().min(ROOT_WITHIN_BYTES)]);
    let declared = start.trim_start().strip_prefix("<?xml").and_then(|rest| rest.split_once("?>"));
    let start = declared.map_or(&*start, |(_, rest)| rest).trim_start();
    if start.starts_with("<Error>") || start.starts_with("<Error ") {
        return Err(format!("the store has answered with an error: {}", code_and_message(body)));
    }
    if !is_listing {
        return Ok(());
    }
    let text = String::from_utf8_lossy(body);
    let is_broken_off = element(&text, "IsTruncated") == Some("true")
        && ["NextContinuationToken", "NextKeyMarker"]
            .iter()
            .all(|name| element(&text, name).is_none_or(str::is_empty));
    // Stores differ in the rest of the root's name, such as `ListBucketResult` or `ListBucketV2Result`.
    let last_tag = text.trim_end().rsplit_once("</").map_or("", |(_, tag)| tag);
    let is_closed = last_tag.starts_with("List") && last_tag.ends_with('>');
    if is_broken_off || !is_closed {
        return Err("the store's answer is not a whole listing".into());
    }
    Ok(())
}

/// The text of the first element of that name.
pub fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}

/// The code and the message of an S3 error. The rest can repeat the request's headers, with a session token.
fn code_and_message(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body);
    let parts = ["Code", "Message"].into_iter().filter_map(|name| element(&text, name));
    shorten(&Vec::from_iter(parts).join(": "), 300).into_owned()
}

/// The code of an S3 error, such as `NoSuchBucket`, in the body that this client gives for it.
pub fn error_code(body: &str) -> &str {
    body.split_once(": ").map_or(body, |(code, _)| code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_no_echo_of_the_request() {
        let body = "<Error><Code>SignatureDoesNotMatch</Code><Message>Check your key.</Message>\
                    <CanonicalRequest>x-amz-security-token:hidden</CanonicalRequest></Error>";
        assert_eq!(code_and_message(body.as_bytes()), "SignatureDoesNotMatch: Check your key.");
        assert_eq!(error_code(&code_and_message(body.as_bytes())), "SignatureDoesNotMatch");
        assert_eq!(code_and_message(b"<html>hidden</html>"), "");
    }

    #[tokio::test]
    async fn the_wait_for_the_answer_to_an_upload_does_not_grow_with_what_was_sent() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/bucket/object", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            tokio::io::copy(&mut socket, &mut tokio::io::sink()).await
        });
        let client = Client::default();
        // This spares the test the time for buffers.
        client.buffered_bytes.store(0, Relaxed);
        let request = Request::put(url).body(Parts::from([Bytes::from(vec![0; 8 << 20])])).unwrap();
        let error = timeout(SILENCE_MAX * 3, client.exchange(request)).await.unwrap().unwrap_err();
        assert!(error.to_string().contains("does not answer"), "{error}");
    }

    #[test]
    fn an_error_or_a_broken_listing_is_no_success_whatever_its_status() {
        let page =
            |inner: &str| format!("<ListBucketResult xmlns=\"x\">{inner}</ListBucketResult>\n");
        let more = "<IsTruncated>true</IsTruncated>";
        for (query, body, is_ok) in [
            ("", "<?xml version=\"1.0\"?>\n<Error><Code>SlowDown</Code></Error>".into(), false),
            ("", "an event with <Error> in it".into(), true),
            ("", String::new(), true),
            ("?list-type=2", String::new(), false),
            ("?list-type=2", "<html>Sign in</html>".into(), false),
            ("?prefix=a&versions=", "<ListVersionsResult><Version>".into(), false),
            ("?list-type=2", page(more), false),
            (
                "?list-type=2",
                page(&format!("{more}<NextContinuationToken>t</NextContinuationToken>")),
                true,
            ),
            ("?list-type=2", page("<IsTruncated>false</IsTruncated>"), true),
        ] {
            let is_listing = is_listing(&format!("http://store/bucket{query}").parse().unwrap());
            assert_eq!(
                check_success(is_listing, body.as_bytes()).is_ok(),
                is_ok,
                "{query}: {body}"
            );
        }
    }
}
