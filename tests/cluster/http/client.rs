//! A small HTTP client: one connection for each request.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpStream;

/// No answer of a test takes longer.
const PATIENCE: Duration = Duration::from_secs(90);

/// The address of a node's HTTP port, and the headers of every request to it.
#[derive(Debug, Clone)]
pub struct Http {
    addr: String,
    headers: Vec<(String, String)>,
}

/// A whole answer.
#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Answer {
    /// The body as JSON. Panics unless the answer has this status.
    #[track_caller]
    pub fn json(&self, status: u16) -> Value {
        assert_eq!(self.status, status, "{self:?}");
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

impl Http {
    pub fn new(addr: impl Into<String>) -> Http {
        Http { addr: addr.into(), headers: Vec::new() }
    }

    /// A client that sends one more header.
    pub fn header(&self, name: &str, value: &str) -> Http {
        let mut http = self.clone();
        http.headers.push((name.into(), value.into()));
        http
    }

    pub fn token(&self, token: &str) -> Http {
        self.header("authorization", &format!("Bearer {token}"))
    }

    pub async fn get(&self, path: &str) -> Answer {
        self.send("GET", path, "").await
    }

    /// Sends `body` as `application/json`.
    pub async fn json(&self, method: &str, path: &str, body: Value) -> Answer {
        self.header("content-type", "application/json").send(method, path, body.to_string()).await
    }

    pub async fn send(&self, method: &str, path: &str, body: impl Into<Bytes>) -> Answer {
        let answer = self.try_send(method, path, body).await;
        answer.unwrap_or_else(|error| panic!("{method} {path}: {error}"))
    }

    /// Like [`Http::send`], for a node that may be down.
    pub async fn try_send(
        &self,
        method: &str,
        path: &str,
        body: impl Into<Bytes>,
    ) -> anyhow::Result<Answer> {
        let (head, body) = self.open(method, path, body).await?.into_parts();
        let body = tokio::time::timeout(PATIENCE, body.collect()).await??.to_bytes();
        Ok(Answer { status: head.status.as_u16(), headers: head.headers, body })
    }

    /// Returns when the head of the answer has arrived. Dropping the answer closes the connection.
    pub async fn open(
        &self,
        method: &str,
        path: &str,
        body: impl Into<Bytes>,
    ) -> anyhow::Result<Response<Incoming>> {
        let socket = TokioIo::new(TcpStream::connect(&self.addr).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(socket).await?;
        tokio::spawn(connection);
        let mut request = Request::builder().method(method).uri(path);
        if !self.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("host")) {
            request = request.header("host", &self.addr);
        }
        for (name, value) in &self.headers {
            request = request.header(name, value.as_bytes());
        }
        let sent = sender.send_request(request.body(Full::new(body.into()))?);
        Ok(tokio::time::timeout(PATIENCE, sent).await??)
    }
}
