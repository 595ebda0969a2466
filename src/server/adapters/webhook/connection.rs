//! One HTTP/1.1 connection to an endpoint.

use std::error::Error;
use std::time::SystemTime;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::AbortHandle;
use tokio::time::timeout;

use super::limits::{
    ANSWER_BODY_TIME_MAX, ANSWER_BYTES_MAX, ANSWER_HEAD_BYTES_MAX, ANSWER_HEADERS_MAX,
};
use super::outcome::Outcome;
use crate::types::WebhookUrl;

/// Dropping it closes the socket.
pub(super) struct Connection {
    sender: http1::SendRequest<Full<Bytes>>,
    task: AbortHandle,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Connection {
    pub async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> hyper::Result<Connection> {
        let mut builder = http1::Builder::new();
        builder.max_buf_size(ANSWER_HEAD_BYTES_MAX).max_headers(ANSWER_HEADERS_MAX);
        // The status says whether the event was taken, however sloppy the headers are.
        builder.allow_spaces_after_header_name_in_responses(true);
        builder.allow_obsolete_multiline_headers_in_responses(true);
        builder.ignore_invalid_headers_in_responses(true);
        let (sender, driver) = builder.handshake(TokioIo::new(stream)).await?;
        Ok(Connection { sender, task: tokio::spawn(driver).abort_handle() })
    }

    pub fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }

    /// Sends a request, and waits for the head of its answer.
    pub async fn send(
        &mut self,
        request: Request<Full<Bytes>>,
    ) -> hyper::Result<Response<Incoming>> {
        self.sender.ready().await?;
        self.sender.send_request(request).await
    }

    /// Reads the rest of an answer from `url`. Returns the connection if it can carry another request.
    pub async fn finish(
        mut self,
        answer: Response<Incoming>,
        url: &WebhookUrl,
    ) -> (Outcome, Option<Connection>) {
        let (head, body) = answer.into_parts();
        let mut read = Vec::new();
        let finish =
            async { read_body(body, &mut read).await && self.sender.ready().await.is_ok() };
        let is_reusable = timeout(ANSWER_BODY_TIME_MAX, finish).await == Ok(true);
        let outcome = Outcome::of(url, head.status, &head.headers, &read, SystemTime::now());
        (outcome, is_reusable.then_some(self))
    }
}

/// Reads a body up to the limit. Returns whether it has ended.
async fn read_body(mut body: Incoming, read: &mut Vec<u8>) -> bool {
    while let Some(frame) = body.frame().await {
        let Ok(frame) = frame else { return false };
        let data = frame.into_data().unwrap_or_default();
        let room = ANSWER_BYTES_MAX - read.len();
        read.extend_from_slice(&data[..data.len().min(room)]);
        if data.len() > room {
            return false;
        }
    }
    true
}

/// An error with its cause, which hyper's messages leave out.
pub(super) fn describe(error: &hyper::Error) -> String {
    match error.source() {
        Some(cause) => format!("no valid answer: {error}: {cause}"),
        None => format!("no valid answer: {error}"),
    }
}
