//! Addresses of servers, which may begin with a scheme.

use std::fmt;
use std::net::SocketAddr;

use super::{ParseError, address};

/// The port of an `rpc://` address that names none.
const RPC_PORT: u16 = 7404;

/// How a server is dialled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Scheme {
    /// `tcp://`: without encryption.
    Tcp,
    /// `tls://`: TLS over TCP.
    Tls,
    /// `quic://`: QUIC over UDP, which is always encrypted.
    Quic,
    /// `rpc://`: tarpc calls over TCP; over TLS if the client was given a CA, or sends a token beyond
    /// loopback.
    Rpc,
    /// `rpc+tls://`: tarpc calls, always over TLS.
    RpcTls,
    /// `rpc+tcp://`: tarpc calls, without encryption.
    RpcTcp,
}

impl Scheme {
    /// The port of an address that names none. `usual` is the one for TCP, TLS and QUIC.
    #[doc(hidden)]
    pub fn default_port(self, usual: u16) -> u16 {
        if matches!(self, Scheme::Rpc | Scheme::RpcTls | Scheme::RpcTcp) { RPC_PORT } else { usual }
    }
}

impl fmt::Display for Scheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Scheme::Tcp => "tcp",
            Scheme::Tls => "tls",
            Scheme::Quic => "quic",
            Scheme::Rpc => "rpc",
            Scheme::RpcTls => "rpc+tls",
            Scheme::RpcTcp => "rpc+tcp",
        })
    }
}

/// Splits `[SCHEME://]REST` into its scheme, in any letter case, and the rest. A slash at the end of
/// an address with a scheme is dropped.
pub fn scheme(text: &str) -> Result<(Option<Scheme>, &str), ParseError> {
    let Some((name, rest)) = text.trim().split_once("://") else { return Ok((None, text.trim())) };
    let mut known =
        [Scheme::Tcp, Scheme::Tls, Scheme::Quic, Scheme::Rpc, Scheme::RpcTls, Scheme::RpcTcp]
            .into_iter();
    match known.find(|scheme| name.eq_ignore_ascii_case(&scheme.to_string())) {
        Some(scheme) => Ok((Some(scheme), rest.strip_suffix('/').unwrap_or(rest))),
        None => {
            let advice =
                "the schemes are quic://, rpc://, rpc+tcp://, rpc+tls://, tls:// and tcp://";
            Err(ParseError::new(text, "an address", advice))
        }
    }
}

/// Normalizes a server's address to `[SCHEME://]HOST:PORT`, as [`address`] does without a scheme.
pub fn server(text: &str, default_port: u16) -> Result<String, ParseError> {
    let (Some(scheme), rest) = scheme(text)? else { return address(text, default_port) };
    let advice = "write SCHEME://HOST or SCHEME://HOST:PORT, as in tls://node1:7400";
    let rest = address(rest, scheme.default_port(default_port));
    Ok(format!("{scheme}://{}", rest.map_err(|_| ParseError::new(text, "an address", advice))?))
}

/// Whether `HOST:PORT` is on this machine by its text. No name is resolved, because whoever answers
/// for a name would then decide whether a token is encrypted.
#[doc(hidden)]
pub fn is_loopback(address: &str) -> bool {
    match address.parse::<SocketAddr>() {
        Ok(address) => address.ip().to_canonical().is_loopback(),
        Err(_) => {
            let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
            host.eq_ignore_ascii_case("localhost")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_addresses_and_localhost_are_on_this_machine() {
        for address in ["127.0.0.2:1", "[::1]:1", "[::ffff:127.0.0.1]:1", "LocalHost:1"] {
            assert!(is_loopback(address), "{address}");
        }
        for address in ["192.0.2.1:1", "localhost.example.com:1", "127.0.0.1.example.com:1", "a:1"]
        {
            assert!(!is_loopback(address), "{address}");
        }
    }
}
