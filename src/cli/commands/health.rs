//! `health`: asks the local node for `/livez` or `/readyz`. It finds the port in the node's own settings.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::{Request, Version};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use serde_json::json;
use tokio::net::TcpStream;

use super::node::environment;
use crate::args::{Common, Health};
use crate::node::config::load_settings;
use crate::server::http_client::{self, Socket};
use crate::server::tls::TlsMode;
use crate::support::exit::{Exit, Failure};
use crate::support::output;
use aqueduct_client::unstable::tls::{Verifier, provider};

/// The longest answer that is read.
const ANSWER_BYTES_MAX: usize = 16 << 10;

/// Exits with 0 if the node passes, and with 1 otherwise: Docker reserves other codes.
pub async fn run(common: &Common, flags: &Health) -> Result<Exit, Failure> {
    let overrides: Vec<_> = flags.http.iter().map(|http| ("http", http.clone())).collect();
    let loaded = load_settings(flags.config.as_deref(), environment()?, &overrides);
    let settings = loaded.map_err(|error| Failure::usage(error.to_string()))?.settings;
    let address = local(&settings.http);
    // Not an error, because a node's container often has AQUEDUCT_SERVERS for other commands.
    if !common.servers.is_empty() {
        eprintln!(
            "note: `health` does not use --servers or AQUEDUCT_SERVERS, and asks the node at {}; for \
             another node, give its HTTP address with --http",
            output::escape(&address)
        );
    }
    let path = if flags.ready { "/readyz" } else { "/livez" };
    let asking = async {
        let with_tls = settings.effective_tls_mode() == TlsMode::Required;
        match get(&address, path, with_tls).await? {
            // The node may have its certificate from flags, which this command does not see.
            (400, _) if !with_tls => get(&address, path, true).await,
            answer => Ok(answer),
        }
    };
    let most = Duration::try_from_secs_f64(common.timeout).unwrap_or(Duration::MAX);
    let late = |_| Err(anyhow!("no answer within {most:?}"));
    let (ok, state) = match tokio::time::timeout(most, asking).await.unwrap_or_else(late) {
        Ok((status, text)) => (status == 200, text),
        Err(error) => (false, format!("no node answers at {address}: {error:#}")),
    };
    let text = output::escape(&state);
    output::result(common.output, &json!({ "ok": ok, "state": state }), |_| text.to_string());
    Ok(if ok { Exit::Ok } else { Exit::CheckFailed })
}

/// Where this machine reaches a listen address.
fn local(listen: &str) -> String {
    match listen.parse::<SocketAddr>() {
        Ok(bound) if bound.ip().is_unspecified() => {
            // A container without IPv6 has no `::1`, and its listener on `[::]` takes IPv4.
            let has_ipv6 = || UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
            let ip: IpAddr = if bound.is_ipv6() && has_ipv6() {
                Ipv6Addr::LOCALHOST.into()
            } else {
                Ipv4Addr::LOCALHOST.into()
            };
            SocketAddr::new(ip, bound.port()).to_string()
        }
        _ => listen.to_string(),
    }
}

/// The status and the text of an answer.
async fn get(address: &str, path: &str, with_tls: bool) -> Result<(u16, String)> {
    let address = address.to_string();
    let client = http_client::client(move |_| connect(address.clone(), with_tls));
    // This version needs no `Host` header.
    let request = Request::get(format!("http://localhost{path}")).version(Version::HTTP_10);
    let answer = client.request(request.body(Empty::<Bytes>::new())?).await;
    let answer = answer.map_err(|error| match http_client::cause(&error) {
        cause if error.is_connect() => anyhow!(cause),
        cause => anyhow!("the answer is not HTTP ({cause}); give the node's `http` address"),
    })?;
    let status = answer.status().as_u16();
    let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect().await;
    let body = body.map_err(|error| anyhow!(error))?.to_bytes();
    Ok((status, String::from_utf8_lossy(&body).trim().into()))
}

async fn connect(address: String, with_tls: bool) -> io::Result<Box<dyn Socket>> {
    let socket = TcpStream::connect(address).await?;
    if !with_tls {
        return Ok(Box::new(socket));
    }
    // Takes any certificate, as Kubernetes' own probes do. The request carries no secret, the
    // certificate rarely names the loopback address, and a restart would not renew an expired one.
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Verifier::new(|_| Ok(())))
        .with_no_client_auth();
    let name = ServerName::from(socket.peer_addr()?.ip());
    Ok(Box::new(tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, socket).await?))
}
