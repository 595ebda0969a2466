//! Addresses of servers, which may begin with a scheme.

use std::fmt;

use super::{ParseError, address};

/// How a server is dialled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Scheme {
    /// `tcp://`: without encryption.
    Tcp,
    /// `tls://`: TLS over TCP.
    Tls,
}

impl fmt::Display for Scheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Scheme::Tcp => "tcp",
            Scheme::Tls => "tls",
        })
    }
}

/// Splits `[SCHEME://]REST` into its scheme, in any letter case, and the rest. A slash at the end of
/// an address with a scheme is dropped.
pub fn scheme(text: &str) -> Result<(Option<Scheme>, &str), ParseError> {
    let Some((name, rest)) = text.trim().split_once("://") else { return Ok((None, text.trim())) };
    let mut known = [Scheme::Tcp, Scheme::Tls].into_iter();
    match known.find(|scheme| name.eq_ignore_ascii_case(&scheme.to_string())) {
        Some(scheme) => Ok((Some(scheme), rest.strip_suffix('/').unwrap_or(rest))),
        None => Err(ParseError::new(text, "an address", "the schemes are tls:// and tcp://")),
    }
}

/// Normalizes a server's address to `[SCHEME://]HOST:PORT`, as [`address`] does without a scheme.
pub fn server(text: &str, default_port: u16) -> Result<String, ParseError> {
    let (Some(scheme), rest) = scheme(text)? else { return address(text, default_port) };
    let advice = "write SCHEME://HOST or SCHEME://HOST:PORT, as in tls://node1:7400";
    let rest = address(rest, default_port);
    Ok(format!("{scheme}://{}", rest.map_err(|_| ParseError::new(text, "an address", advice))?))
}
