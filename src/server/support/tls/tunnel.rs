//! Connections through an HTTP proxy, with the method CONNECT (RFC 9110, section 9.3.6).

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::transport::{Net, TcpNet};
use crate::types::WebhookUrl;

/// The longest head of a proxy's answer.
const HEAD_BYTES_MAX: usize = 16 << 10;

/// The setting `bridge_http_proxy`.
#[derive(Debug, Clone)]
pub(crate) struct HttpProxy(WebhookUrl);

impl HttpProxy {
    /// Parses `[http://][USER:PASSWORD@]HOST[:PORT]`. The error never quotes the text.
    pub fn parse(text: &str) -> Result<HttpProxy, String> {
        let text = text.trim();
        let url =
            if text.contains("://") { text.parse() } else { format!("http://{text}").parse() };
        match url {
            Ok(url) if !WebhookUrl::is_https(&url) => Ok(HttpProxy(url)),
            Ok(_) => Err("the proxy itself is reached without TLS: write http://HOST:PORT".into()),
            Err(error) => Err(format!("{error}; write http://HOST:PORT")),
        }
    }

    /// Opens a tunnel to `addr`, whose name the proxy resolves.
    pub async fn dial(&self, addr: &str) -> io::Result<TcpStream> {
        self.connect(addr).await.map_err(|error| {
            let proxy = self.0.origin();
            io::Error::new(
                error.kind(),
                format!("cannot connect to {addr} through {proxy}: {error}"),
            )
        })
    }

    async fn connect(&self, addr: &str) -> io::Result<TcpStream> {
        // The address may come from the peer, and must not add lines to the request.
        if !addr.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(io::Error::other("this is no address"));
        }
        let host = self.0.host().trim_matches(['[', ']']);
        let host = if host.contains(':') { format!("[{host}]") } else { host.into() };
        let mut stream = TcpNet.dial(&format!("{host}:{}", self.0.port())).await?;
        let credentials =
            self.0.authorization().map(|value| format!("Proxy-Authorization: {value}\r\n"));
        let credentials = credentials.unwrap_or_default();
        let request = format!("CONNECT {addr} HTTP/1.1\r\nHost: {addr}\r\n{credentials}\r\n");
        stream.write_all(request.as_bytes()).await?;
        // Byte by byte, so that nothing of the tunnel is read.
        let mut head = Vec::new();
        while !(head.ends_with(b"\n\r\n") || head.ends_with(b"\n\n")) {
            if head.len() == HEAD_BYTES_MAX {
                return Err(io::Error::other("its answer is not HTTP"));
            }
            head.push(stream.read_u8().await?);
        }
        let head = String::from_utf8_lossy(&head);
        let status = head.strip_prefix("HTTP/").and_then(|rest| rest.split_whitespace().nth(1));
        let why = match status.and_then(|status| status.parse::<u16>().ok()) {
            Some(200..=299) => return Ok(stream),
            Some(407) => "it answers 407: write USER:PASSWORD@ into bridge_http_proxy".into(),
            Some(status) => {
                format!("it answers {status}: it must allow CONNECT to this host and port")
            }
            None => "its answer is not HTTP".into(),
        };
        Err(io::Error::other::<String>(why))
    }
}
