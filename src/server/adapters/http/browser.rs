//! Keeps web pages out of a node that asks for no token.
//!
//! Any page that a user visits can send requests to loopback. Such a request has a foreign `Origin`, or,
//! if the page's own name was made to resolve to this machine, a foreign `Host`.

use std::net::IpAddr;

use axum::http::HeaderMap;
use axum::http::header::{HOST, ORIGIN};
use axum::http::uri::Authority;

use super::{AllowedOrigins, WithoutToken};
use crate::types::{Code, Rejection};

/// Checks a request that has no token.
pub fn check(
    headers: &HeaderMap,
    serves: WithoutToken,
    origins: &AllowedOrigins,
) -> Result<(), Rejection> {
    let text = |name| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
    let refuse = |message: String, hint: &str| {
        let hint = format!("{hint}, or give the node a client_token_file");
        Err(Rejection::new(Code::NotAllowed, message).hint(hint))
    };
    let host = text(HOST).unwrap_or_default();
    if serves != WithoutToken::Anybody && !host.is_empty() && !is_fixed(&host) {
        return refuse(
            format!("a node without a token does not answer under the name {host:?}"),
            "use the node's IP address or localhost",
        );
    }
    match text(ORIGIN) {
        Some(origin) if !is_same_origin(&origin, &host) && origins.allowed(headers).is_none() => {
            refuse(
                format!("a node without a token takes no requests from the page {origin:?}"),
                "add it to cors_allow, make a reverse proxy pass on the header Host",
            )
        }
        _ => Ok(()),
    }
}

/// Whether a `Host` header has a name that nobody else can point at this machine.
fn is_fixed(host: &str) -> bool {
    let Ok(authority) = host.parse::<Authority>() else { return false };
    let name = authority.host().trim_end_matches('.').to_ascii_lowercase();
    name == "localhost"
        || name.ends_with(".localhost")
        || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
}

fn is_same_origin(origin: &str, host: &str) -> bool {
    origin.split_once("://").is_some_and(|(_, authority)| authority.eq_ignore_ascii_case(host))
}

#[cfg(test)]
mod tests {
    use super::WithoutToken::{Anybody, ThisMachine};
    use super::*;

    #[test]
    fn only_programs_and_own_pages_pass() {
        let origins = AllowedOrigins::parse(&["https://shop.example".into()]).unwrap();
        for (host, origin, serves, passes) in [
            ("127.0.0.1:7403", None, ThisMachine, true),
            ("LocalHost:7403", None, ThisMachine, true),
            ("[::1]:7403", Some("http://[::1]:7403"), ThisMachine, true),
            ("localhost.example:7403", None, ThisMachine, false),
            ("127.0.0.1.example", Some("http://127.0.0.1.example"), ThisMachine, false),
            ("localhost:7403", Some("http://localhost:3000"), ThisMachine, false),
            ("localhost:7403", Some("null"), ThisMachine, false),
            ("localhost:7403", Some("https://shop.example"), ThisMachine, true),
            ("shop.example", Some("https://shop.example"), ThisMachine, false),
            ("events:7403", None, Anybody, true),
            ("events:7403", Some("https://page.example"), Anybody, false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(HOST, host.parse().unwrap());
            headers.extend(origin.map(|origin| (ORIGIN, origin.parse().unwrap())));
            assert_eq!(check(&headers, serves, &origins).is_ok(), passes, "{host} {origin:?}");
        }
    }
}
