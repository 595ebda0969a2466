//! The setting `cors_allow`: the origins whose pages may use the API (Fetch standard, "CORS protocol").
//!
//! A page sends its token itself, so no answer allows credentials that a browser adds.

use std::sync::Arc;

use axum::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};

use super::ApiError;
use crate::types::{Code, Rejection, WebhookUrl};

const ANY: &str = "*";
/// The seconds for which a browser may remember the answer to a preflight request.
const MAX_AGE: &str = "600";

/// Origins as browsers write them, or `*`. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct AllowedOrigins(Arc<[String]>);

impl AllowedOrigins {
    /// Takes an origin also in capitals, with its default port, or with a slash at its end.
    pub fn parse(entries: &[String]) -> Result<AllowedOrigins, String> {
        let origin = |entry: &str| match entry.parse::<WebhookUrl>() {
            Ok(url) if url == url.without_credentials() => Ok(url.origin()),
            _ if entry == ANY => Ok(ANY.into()),
            _ => Err(format!(
                "'{entry}' is not an origin: write the scheme, the host and any port, and no path, \
                 such as https://shop.example.com or http://localhost:3000"
            )),
        };
        let entries = entries.iter().map(|entry| entry.trim()).filter(|entry| !entry.is_empty());
        entries.map(origin).collect::<Result<_, _>>().map(AllowedOrigins)
    }

    /// Whether the list has `*`.
    pub fn allows_any(&self) -> bool {
        self.0.iter().any(|origin| origin == ANY)
    }

    /// The `Origin` of a request, if it is allowed.
    pub fn allowed<'a>(&self, headers: &'a HeaderMap) -> Option<&'a HeaderValue> {
        let is_listed = |origin: &HeaderValue| self.0.iter().any(|listed| origin == listed);
        headers.get(ORIGIN).filter(|origin| is_listed(origin) || self.allows_any())
    }

    /// The answer to a request by which a browser asks whether it may send another.
    pub fn preflight(&self, method: &Method, headers: &HeaderMap) -> Option<Response> {
        let wanted = headers.get(ACCESS_CONTROL_REQUEST_METHOD);
        let wanted = wanted.filter(|_| method == Method::OPTIONS)?;
        if self.allowed(headers).is_none() {
            let refusal = Rejection::new(Code::NotAllowed, "the page's origin is not allowed")
                .hint("add it to the setting cors_allow of every node");
            return Some(ApiError::from(refusal).into_response());
        }
        let mut response = StatusCode::NO_CONTENT.into_response();
        let (granted, names) =
            (response.headers_mut(), headers.get(ACCESS_CONTROL_REQUEST_HEADERS));
        granted.insert(ACCESS_CONTROL_ALLOW_METHODS, wanted.clone());
        granted.extend(names.map(|names| (ACCESS_CONTROL_ALLOW_HEADERS, names.clone())));
        granted.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static(MAX_AGE));
        Some(response)
    }
}

/// Lets the pages of `origin` read an answer.
pub fn share_with(origin: HeaderValue, response: &mut Response) {
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(
        ACCESS_CONTROL_EXPOSE_HEADERS,
        HeaderValue::from_static("Retry-After, Aqueduct-Until"),
    );
    headers.append(VARY, HeaderValue::from_static("Origin"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_allows_exactly_its_origin() {
        for (entry, origin, is_allowed) in [
            (" HTTPS://Shop.example:443/ ", "https://shop.example", Some(true)),
            ("http://[::1]:3000", "http://[::1]:3000", Some(true)),
            ("*", "null", Some(true)),
            ("https://shop.example", "http://shop.example", Some(false)),
            ("https://shop.example", "https://shop.example:8443", Some(false)),
            ("https://shop.example", "https://shop.example.test", Some(false)),
            ("https://shop.example/cart", "", None),
            ("https://*.example", "", None),
            ("shop.example", "", None),
            ("null", "", None),
        ] {
            let headers = HeaderMap::from_iter([(ORIGIN, origin.parse().unwrap())]);
            let list = AllowedOrigins::parse(&[entry.into()]).ok();
            assert_eq!(list.map(|list| list.allowed(&headers).is_some()), is_allowed, "{entry}");
        }
    }
}
