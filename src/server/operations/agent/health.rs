//! Checks the health of the host's service.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::Empty;
use hyper::header::{AUTHORIZATION, CONNECTION, HOST, USER_AGENT};
use hyper::{Request, StatusCode};
use tokio::time::timeout;

use crate::support::http_client;
use crate::transport::{Net, Network, TcpNet, TlsError};
use crate::types::WebhookUrl;

/// The time limit of one check.
const CHECK_TIME_MAX: Duration = Duration::from_secs(2);

/// How a service is checked.
pub enum Check {
    /// It is healthy if this address accepts a TCP connection.
    Connect(String),
    /// It is healthy if a `GET` is answered with 2xx or 3xx. The network verifies its certificate.
    Get(WebhookUrl, Network),
}

impl Check {
    /// Checks once, and returns the problem if there is one.
    pub(super) async fn problem(&self) -> Option<String> {
        let checked = async {
            match self {
                Check::Connect(addr) => TcpNet.dial(addr).await.err().map(|e| e.to_string()),
                Check::Get(url, network) => match get(url, network).await {
                    Ok(status) if status.is_success() || status.is_redirection() => None,
                    Ok(status) => Some(format!("the check is answered with {status}")),
                    Err(problem) => Some(problem),
                },
            }
        };
        let late = |_| Some(format!("the check is not answered within {CHECK_TIME_MAX:?}"));
        timeout(CHECK_TIME_MAX, checked).await.unwrap_or_else(late)
    }
}

async fn get(url: &WebhookUrl, network: &Network) -> Result<StatusCode, String> {
    let mut request = Request::get(url.origin() + url.path_and_query())
        .header(HOST, url.authority())
        .header(USER_AGENT, concat!("aqueduct-agent/", env!("CARGO_PKG_VERSION")))
        .header(CONNECTION, "close");
    if let Some(credentials) = url.authorization() {
        request = request.header(AUTHORIZATION, credentials);
    }
    let request = request.body(Empty::<Bytes>::new()).map_err(|error| error.to_string())?;
    let network = network.clone();
    let client = http_client::client(move |url| http_client::dial(network.clone(), url));
    // The connection ends when the answer, with its unread body, is dropped.
    client.request(request).await.map(|answer| answer.status()).map_err(|error| {
        let cause = http_client::cause(&error);
        match TlsError::of(&cause) {
            // Its hint is about nodes.
            Some(tls) => tls.message.clone(),
            None if error.is_connect() => cause.to_string(),
            None => format!("the check gets no valid answer: {cause}"),
        }
    })
}

/// The health that follows from a series of checks. It takes two in a row to change it.
pub(super) struct Health {
    pub problem: Option<String>,
    /// Whether the last check disagreed.
    is_in_doubt: bool,
}

impl Health {
    /// The health after the first check.
    pub fn new(problem: Option<String>) -> Health {
        Health { problem, is_in_doubt: false }
    }

    pub fn record(&mut self, problem: Option<String>) {
        self.is_in_doubt = problem.is_some() != self.problem.is_some() && !self.is_in_doubt;
        if !self.is_in_doubt {
            self.problem = problem;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn one_odd_check_changes_nothing() {
        for (checks, wanted) in [("+-+-+", "+++++"), ("+--+-++", "++----+"), ("-++", "--+")] {
            let mut problems = checks.chars().map(|check| (check == '-').then(String::new));
            let mut health = Health::new(problems.next().unwrap());
            let sign = |health: &Health| if health.problem.is_some() { '-' } else { '+' };
            let mut found = String::from(sign(&health));
            for problem in problems {
                health.record(problem);
                found.push(sign(&health));
            }
            assert_eq!(found, wanted, "{checks}");
        }
    }

    #[tokio::test]
    async fn the_status_of_the_answer_decides() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let url = format!("http://u:p@{addr}/health?deep=1").parse().unwrap();
        let check = Check::Get(url, Network::default());
        for (answer, problem) in [
            ("HTTP/1.1 204 No Content\r\n\r\n", None),
            ("HTTP/1.0 200 OK\r\n\r\na body without an end", None),
            ("HTTP/1.1 302 Found\r\ncontent-length: 9\r\n\r\n", None),
            ("HTTP/1.1 503 Busy\r\ncontent-length: 0\r\n\r\n", Some("answered with 503")),
            ("SSH-2.0\r\n", Some("no valid answer")),
            ("", Some("not answered within 2s")),
        ] {
            let served = async {
                let (mut socket, _) = listener.accept().await.unwrap();
                let mut request = String::new();
                while !request.ends_with("\r\n\r\n") {
                    request.push(socket.read_u8().await.unwrap().into());
                }
                assert!(request.starts_with("GET /health?deep=1 HTTP/1.1\r\n"), "{request}");
                assert!(request.contains("authorization: Basic dTpw\r\n"), "{request}");
                socket.write_all(answer.as_bytes()).await.unwrap();
                socket
            };
            let (found, _open) = tokio::join!(check.problem(), served);
            assert_eq!(found.is_some(), problem.is_some(), "{answer:?}: {found:?}");
            assert!(found.unwrap_or_default().contains(problem.unwrap_or_default()), "{answer:?}");
        }
        assert_eq!(Check::Connect(addr.to_string()).problem().await, None);
    }
}
