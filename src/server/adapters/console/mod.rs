//! The console: the files in `assets`, served from the program itself.
//!
//! `index.html` is at `/`, and every other file at `/console/NAME`. They need no token, because they
//! have no data: the pages get that from the public HTTP API.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use xxhash_rust::xxh3::xxh3_64;

use crate::types::unstable::ADVICE;

/// The name and content of each file, as `build.rs` lists them.
const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/console_files.rs"));

/// Only the console's own files run or load. With trusted types and no policy that makes one, the
/// browser refuses to turn a string into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

const SECURITY_HEADERS: &[(&str, &str)] = &[
    ("content-security-policy", POLICY),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

const MEDIA_TYPES: &[(&str, &str)] = &[
    (".html", "text/html; charset=utf-8"),
    (".css", "text/css; charset=utf-8"),
    (".js", "text/javascript; charset=utf-8"),
    (".json", "application/json"),
    (".svg", "image/svg+xml"),
    (".png", "image/png"),
    (".ico", "image/x-icon"),
];

static ASSETS: LazyLock<BTreeMap<String, Asset>> = LazyLock::new(|| {
    let path = |name| if name == "index.html" { "/".into() } else { format!("/console/{name}") };
    let files = FILES.iter().copied().chain([(ADVICE_FILE, ADVICE_SCRIPT.as_bytes())]);
    files.filter_map(|(name, bytes)| Some((path(name), Asset::new(name, bytes)?))).collect()
});

/// The one file that is not in `assets`. It gives the pages the commands that they may advise.
const ADVICE_FILE: &str = "lib/advice.js";
static ADVICE_SCRIPT: LazyLock<String> = LazyLock::new(|| {
    let texts =
        serde_json::Value::from_iter(ADVICE.iter().map(|advice| (advice.name, advice.text)));
    format!("export const advice = {texts};\n")
});

/// One file of the console.
pub struct Asset {
    bytes: &'static [u8],
    media_type: &'static str,
    etag: HeaderValue,
}

/// The file that is served at `path`.
pub fn asset(path: &str) -> Option<&'static Asset> {
    ASSETS.get(path)
}

impl Asset {
    fn new(name: &str, bytes: &'static [u8]) -> Option<Asset> {
        let (_, media_type) = MEDIA_TYPES.iter().find(|(suffix, _)| name.ends_with(suffix))?;
        let etag = format!("\"{:016x}\"", xxh3_64(bytes)).try_into().ok()?;
        Some(Asset { bytes, media_type, etag })
    }

    /// Answers a `GET` or `HEAD` request that has these headers.
    pub fn answer(&self, request: &HeaderMap) -> Response {
        let mut response = Response::default();
        if self.is_cached(request) {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
        } else {
            *response.body_mut() = Body::from(self.bytes);
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(self.media_type));
        }
        let headers = response.headers_mut();
        headers.insert(ETAG, self.etag.clone());
        // The browser asks each time, so an upgraded node never meets the pages of the old one.
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        for (name, value) in SECURITY_HEADERS {
            headers.insert(*name, HeaderValue::from_static(value));
        }
        response
    }

    fn is_cached(&self, request: &HeaderMap) -> bool {
        let lists = request.get_all(IF_NONE_MATCH).iter().filter_map(|list| list.to_str().ok());
        // A reverse proxy that compresses the file makes its tag weak.
        let mut tags = lists.flat_map(|list| list.split(',')).map(str::trim);
        tags.any(|tag| tag == "*" || self.etag == tag.trim_start_matches("W/"))
    }
}
