//! The URL of a webhook.

use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// An absolute `http` or `https` URL, in a normal form.
///
/// `Display` and `Debug` leave out its user, password and query, which often hold credentials. It
/// is serialized in full.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct WebhookUrl {
    is_https: bool,
    /// `user:password`, percent-encoded.
    credentials: Option<String>,
    host: String,
    port: u16,
    path_and_query: String,
}

/// Why a text is not a [`WebhookUrl`]. The message never quotes the text.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum WebhookUrlError {
    #[error("the URL must begin with http:// or https://")]
    Scheme,
    #[error("the URL is longer than {} bytes", WebhookUrl::BYTES_MAX)]
    Length,
    #[error("the URL contains a line break or another control character")]
    Control,
    #[error(
        "the URL needs a host: a name in ASCII, an IPv4 address, or an IPv6 address in brackets"
    )]
    Host,
    #[error(
        "the port of the URL must be 1 to 65535; in a password, write / ? and # as %2F %3F and %23"
    )]
    Port,
}

impl WebhookUrl {
    /// The longest URL, in bytes of its normal form. A longer one is refused.
    pub const BYTES_MAX: usize = 2048;

    /// Whether its scheme is `https`.
    pub fn is_https(&self) -> bool {
        self.is_https
    }

    /// The host in lower case. An IPv6 address has no brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The port, which is 80 or 443 if the URL names none.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The host and, unless it is the scheme's default, the port: the value of the `Host` header.
    pub fn authority(&self) -> String {
        let WebhookUrl { host, port, .. } = self;
        let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
        if *port == default_port(self.is_https) { host } else { format!("{host}:{port}") }
    }

    /// The scheme and the authority.
    pub fn origin(&self) -> String {
        format!("{}://{}", self.scheme(), self.authority())
    }

    /// The target of a request. It begins with `/`, and is percent-encoded.
    pub fn path_and_query(&self) -> &str {
        &self.path_and_query
    }

    /// The value of the `Authorization` header, if the URL has a user or a password.
    pub fn authorization(&self) -> Option<String> {
        let credentials = self.credentials.as_ref()?;
        let separator = if credentials.contains(':') { "" } else { ":" };
        Some(format!("Basic {}", STANDARD.encode(decode(&format!("{credentials}{separator}")))))
    }

    /// The whole URL, with its credentials and query.
    pub fn expose(&self) -> String {
        let credentials = self.credentials.as_ref().map_or(String::new(), |c| format!("{c}@"));
        format!("{}://{credentials}{}{}", self.scheme(), self.authority(), self.path_and_query)
    }

    /// The URL of its origin, without the parts that can be credentials: user, password, path and
    /// query.
    pub fn without_credentials(&self) -> WebhookUrl {
        WebhookUrl { credentials: None, path_and_query: "/".into(), ..self.clone() }
    }

    fn scheme(&self) -> &'static str {
        if self.is_https { "https" } else { "http" }
    }
}

/// Ignores surrounding white space and a fragment, and percent-encodes what a request cannot carry.
impl FromStr for WebhookUrl {
    type Err = WebhookUrlError;

    fn from_str(text: &str) -> Result<WebhookUrl, WebhookUrlError> {
        let text = text.trim();
        if text.len() > WebhookUrl::BYTES_MAX {
            return Err(WebhookUrlError::Length);
        }
        if text.contains(char::is_control) {
            return Err(WebhookUrlError::Control);
        }
        let (scheme, rest) = text.split_once("://").ok_or(WebhookUrlError::Scheme)?;
        let is_https = scheme.eq_ignore_ascii_case("https");
        if !is_https && !scheme.eq_ignore_ascii_case("http") {
            return Err(WebhookUrlError::Scheme);
        }
        let rest = rest.split_once('#').map_or(rest, |(before, _)| before);
        let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (credentials, address) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (host, port) = host_and_port(address)?;
        let root = if target.starts_with('/') { "" } else { "/" };
        let url = WebhookUrl {
            is_https,
            credentials: (!credentials.is_empty()).then(|| encode(credentials)),
            host,
            port: port.unwrap_or(default_port(is_https)),
            path_and_query: format!("{root}{}", encode(target)),
        };
        match url.expose().len() <= WebhookUrl::BYTES_MAX {
            true => Ok(url),
            false => Err(WebhookUrlError::Length),
        }
    }
}

fn default_port(is_https: bool) -> u16 {
    if is_https { 443 } else { 80 }
}

fn host_and_port(address: &str) -> Result<(String, Option<u16>), WebhookUrlError> {
    let (host, rest) = match address.strip_prefix('[') {
        Some(bracketed) => {
            let (host, rest) = bracketed.split_once(']').ok_or(WebhookUrlError::Host)?;
            (host.parse::<Ipv6Addr>().map_err(|_| WebhookUrlError::Host)?.to_string(), rest)
        }
        None => {
            let (host, rest) = address.split_at(address.find(':').unwrap_or(address.len()));
            if !is_host_name(host) || rest.matches(':').count() > 1 {
                return Err(WebhookUrlError::Host);
            }
            (host.to_ascii_lowercase(), rest)
        }
    };
    if rest.is_empty() {
        return Ok((host, None));
    }
    let digits = rest.strip_prefix(':').filter(|port| port.bytes().all(|b| b.is_ascii_digit()));
    let port = digits.and_then(|port| port.parse().ok()).filter(|port| *port > 0);
    Ok((host, Some(port.ok_or(WebhookUrlError::Port)?)))
}

/// Whether this is a DNS name or an IPv4 address.
fn is_host_name(host: &str) -> bool {
    let is_label = |label: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        (1..=63).contains(&label.len()) && label.bytes().all(is_allowed)
    };
    host.len() <= 254 && host.strip_suffix('.').unwrap_or(host).split('.').all(is_label)
}

/// Percent-encodes the bytes that RFC 3986 does not allow, and leaves existing escapes.
fn encode(text: &str) -> String {
    let byte = |byte: u8| match byte.is_ascii_graphic() && !b"\"<>\\^`{|}".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(byte).collect()
}

/// Decodes percent escapes. A `%` that begins none stays.
fn decode(text: &str) -> Vec<u8> {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let escape = part.split_at_checked(2).filter(|(digits, _)| !digits.starts_with('+'));
        let decoded =
            escape.and_then(|(hex, rest)| Some((u8::from_str_radix(hex, 16).ok()?, rest)));
        let (byte, rest) = decoded.unwrap_or((b'%', part));
        bytes.push(byte);
        bytes.extend(rest.bytes());
    }
    bytes
}

impl TryFrom<String> for WebhookUrl {
    type Error = WebhookUrlError;

    fn try_from(text: String) -> Result<WebhookUrl, WebhookUrlError> {
        text.parse()
    }
}

impl From<WebhookUrl> for String {
    fn from(url: WebhookUrl) -> String {
        url.expose()
    }
}

impl fmt::Display for WebhookUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let credentials = if self.credentials.is_some() { "***@" } else { "" };
        let (path, query) = match self.path_and_query.split_once('?') {
            Some((path, _)) => (path, "?***"),
            None => (self.path_and_query.as_str(), ""),
        };
        write!(f, "{}://{credentials}{}{path}{query}", self.scheme(), self.authority())
    }
}

impl fmt::Debug for WebhookUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_url_is_taken_as_people_type_it() {
        for (typed, whole, host, port) in [
            ("http://shop.test", "http://shop.test/", "shop.test", 80),
            (" HTTPS://Shop.Test:443/In\r\n", "https://shop.test/In", "shop.test", 443),
            ("http://127.0.0.1:8080?a=b#top", "http://127.0.0.1:8080/?a=b", "127.0.0.1", 8080),
            ("http://[0::1]:81/a%20b", "http://[::1]:81/a%20b", "::1", 81),
            ("http://my_app/grüße an", "http://my_app/gr%C3%BC%C3%9Fe%20an", "my_app", 80),
            ("http://a.test@b.test/@c.test", "http://a.test@b.test/@c.test", "b.test", 80),
        ] {
            let url: WebhookUrl = typed.parse().unwrap();
            assert_eq!((url.expose().as_str(), url.host(), url.port()), (whole, host, port));
        }
    }

    #[test]
    fn anything_else_is_refused_with_its_cause() {
        use WebhookUrlError::*;
        let long = |text: &str, times| format!("http://a.test/{}", text.repeat(times));
        for (typed, error) in [
            ("", Scheme),
            ("shop.test/in", Scheme),
            ("ftp://shop.test", Scheme),
            ("http:///in", Host),
            ("http://a..test", Host),
            ("http://grüße.test", Host),
            ("http://::1/", Host),
            ("http://[::1/", Host),
            ("http://a.test:/", Port),
            ("http://a.test:0", Port),
            ("http://a.test:+80", Port),
            ("http://a.test:65536", Port),
            ("http://me:pass/word@a.test", Port),
            ("http://a.test/\r\nHost: b.test", Control),
            (&long("a", 2048), Length),
            (&long("ü", 400), Length),
        ] {
            assert_eq!(typed.parse::<WebhookUrl>(), Err(error), "{typed}");
        }
    }

    #[test]
    fn credentials_and_the_query_are_sent_but_not_shown() {
        let url: WebhookUrl = "https://me:p%40ss%@shop.test/in?token=t".parse().unwrap();
        assert_eq!(url.to_string(), "https://***@shop.test/in?***");
        assert_eq!(format!("{url:?}"), url.to_string());
        assert_eq!(url.path_and_query(), "/in?token=t");
        assert_eq!(url.authorization(), Some(format!("Basic {}", STANDARD.encode("me:p@ss%"))));
        let authorization = |text: &str| text.parse::<WebhookUrl>().unwrap().authorization();
        assert_eq!(authorization("http://me@a.test"), Some("Basic bWU6".into()));
        assert_eq!(authorization("http://a.test"), None);
    }

    proptest! {
        /// Logs and snapshots hold the normal form, and are read with the parser.
        #[test]
        fn the_normal_form_parses_to_the_same_url(
            text in "https?://([a-z%:@ ü]{0,6}@)?([a-zA-Z.]{1,5}|\\[::1\\])(:[0-9]{1,3})?([/?#]\\PC{0,12})?",
        ) {
            if let Ok(url) = text.parse::<WebhookUrl>() {
                prop_assert!(url.expose().bytes().all(|byte| byte.is_ascii_graphic()));
                prop_assert_eq!(url.expose().parse(), Ok(url));
            }
        }
    }
}
