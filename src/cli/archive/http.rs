//! The HTTP client through which `object_store` reaches a bucket.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::Response;
use hyper::header::{CONTENT_LENGTH, HOST, HeaderValue};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpService,
};
use tokio::time::timeout;

use crate::server::http_client;
use crate::transport::Network;

/// The longest wait for a connection, for the head of an answer, and for each further part of it.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// An upload gets as much more time as it takes at this rate.
const SLOWEST_BYTES_PER_S: u64 = 32 << 10;
/// No object is larger, not even the snapshot of the largest state.
const ANSWER_BYTES_MAX: usize = u32::MAX as usize;

/// Clones share their idle connections.
#[derive(Debug, Clone)]
pub struct Client(http_client::Client<HttpRequestBody>);

impl Default for Client {
    fn default() -> Client {
        let network = Network::default();
        Client(http_client::client(move |url| {
            let dial = timeout(SILENCE_MAX, http_client::dial(network.clone(), url));
            async { dial.await.map_err(silent)? }
        }))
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
        let limit = SILENCE_MAX + Duration::from_secs(bytes / SLOWEST_BYTES_PER_S);
        let answer = timeout(limit, self.0.request(request)).await.map_err(silent)?;
        let (head, mut body) = answer.map_err(|error| http_client::cause(&error))?.into_parts();
        let mut read = Vec::new();
        while let Some(frame) = timeout(SILENCE_MAX, body.frame()).await.map_err(silent)? {
            read.extend_from_slice(
                &frame.map_err(io::Error::other)?.into_data().unwrap_or_default(),
            );
            if read.len() > ANSWER_BYTES_MAX {
                return Err(io::Error::other("the answer is larger than any object"));
            }
        }
        let body =
            if head.status.is_success() { read } else { code_and_message(&read).into_bytes() };
        Ok(Response::from_parts(head, Bytes::from(body).into()))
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
}
