//! Requests to an issuer. They are bounded in time and size, and follow no redirect.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use aqueduct_client::unstable::tls::Connector;
use aqueduct_client::unstable::{ByScheme, shorten};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONNECTION, CONTENT_TYPE, HOST, USER_AGENT};
use hyper::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::files::{in_background, read_trust};
use super::limits::{ANSWER_BYTES_MAX, REQUEST_TIME_MAX};
use crate::support::http_client;
use crate::transport::Network;
use crate::types::{WebhookUrl, parse};

const CA_ADVICE: &str = "name the certificate of its CA with the issuer's `ca_file`";
/// How much of a parser's error a message shows.
const ERROR_BYTES_MAX: usize = 200;

/// A URL with HTTPS, or with HTTP on loopback.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(super) struct Url {
    /// Issuers compare a redirect URL as text, so its normal form would not do.
    written: String,
    parsed: WebhookUrl,
}

impl TryFrom<String> for Url {
    type Error = String;

    fn try_from(text: String) -> Result<Url, String> {
        let Ok(parsed) = text.parse::<WebhookUrl>() else {
            return Err("write a whole URL, such as \"https://login.example.com\"".into());
        };
        if parsed.authorization().is_some() {
            return Err("a URL must have no user or password: remove them".into());
        }
        let host = parsed.host();
        let host = if host.contains(':') { format!("[{host}]") } else { host.into() };
        if !parsed.is_https() && !parse::is_loopback(&format!("{host}:{}", parsed.port())) {
            return Err(format!("http:// is only for loopback: write https:// for {host}"));
        }
        Ok(Url { written: text.trim().into(), parsed })
    }
}

impl From<Url> for String {
    fn from(url: Url) -> String {
        url.written
    }
}

/// Leaves out the query.
impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parsed.fmt(f)
    }
}

impl Url {
    pub fn as_str(&self) -> &str {
        &self.written
    }

    pub fn is_https(&self) -> bool {
        self.parsed.is_https()
    }
}

/// A GET, or the POST of a form.
pub(super) struct Request<'a> {
    pub url: &'a Url,
    pub ca_file: Option<&'a Path>,
    /// The value of the header `Authorization`.
    pub authorization: Option<String>,
    pub form: Option<String>,
}

/// An answer with any status.
pub(super) struct Answer {
    pub status: StatusCode,
    pub body: Bytes,
}

impl Request<'_> {
    /// Sends the request. An error names the URL.
    pub async fn send(&self) -> Result<Answer, String> {
        let late = |_| Err(format!("no answer within {REQUEST_TIME_MAX:?}"));
        let answer = tokio::time::timeout(REQUEST_TIME_MAX, self.exchange()).await;
        answer.unwrap_or_else(late).map_err(|why| format!("{}: {why}", self.url))
    }

    /// Sends the request, and reads the JSON of a successful answer.
    pub async fn json<T: DeserializeOwned>(&self) -> Result<T, String> {
        self.send().await?.json().map_err(|why| format!("{}: {why}", self.url))
    }

    async fn exchange(&self) -> Result<Answer, String> {
        let request = self.build().map_err(|why| why.to_string())?;
        let connector = Connector::new(in_background(self.ca_file, read_trust).await?, CA_ADVICE);
        let dialer = ByScheme { tls_by_default: true, tls_for_rpc: true, connector };
        let network = Network::with_dialer(Arc::new(dialer));
        let client = http_client::client(move |url| http_client::dial(network.clone(), url));
        let answer = client.request(request).await;
        let (head, body) = answer.map_err(|why| http_client::cause(&why).to_string())?.into_parts();
        match Limited::new(body, ANSWER_BYTES_MAX).collect().await {
            Ok(body) => Ok(Answer { status: head.status, body: body.to_bytes() }),
            Err(why) if why.is::<LengthLimitError>() => {
                Err(format!("the answer is larger than {ANSWER_BYTES_MAX} bytes"))
            }
            Err(why) => Err(format!("the answer is cut off: {why}")),
        }
    }

    fn build(&self) -> hyper::http::Result<hyper::Request<Full<Bytes>>> {
        let url = &self.url.parsed;
        let mut request = hyper::Request::get(url.origin() + url.path_and_query())
            .header(HOST, url.authority())
            .header(USER_AGENT, concat!("aqueduct/", env!("CARGO_PKG_VERSION")))
            // Kubernetes refuses a request for its keys that accepts only `application/json`.
            .header(ACCEPT, "*/*")
            .header(CONNECTION, "close");
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        if self.form.is_some() {
            let form = "application/x-www-form-urlencoded";
            request = request.method(Method::POST).header(CONTENT_TYPE, form);
        }
        request.body(self.form.clone().unwrap_or_default().into())
    }
}

impl Answer {
    /// The body of an answer with status 200.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, String> {
        let status = self.status;
        if status.is_redirection() {
            return Err(format!("the answer is {status}, and redirects are not followed"));
        }
        if status != StatusCode::OK {
            return Err(format!("the answer is {status}"));
        }
        serde_json::from_slice(&self.body).map_err(|why| {
            let why = why.to_string();
            format!("the answer is not the expected JSON: {}", shorten(&why, ERROR_BYTES_MAX))
        })
    }
}
