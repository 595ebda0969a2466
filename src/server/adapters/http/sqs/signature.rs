//! Verifies Signature Version 4 in the header `Authorization`.

use std::time::{Duration, SystemTime};

use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use ring::hmac;
use subtle::ConstantTimeEq;

use super::error::Kind;
use super::{Result, TARGET, header, hex, sha256_hex};
use crate::types::advice;

pub const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// How far the time of a signature may be from this node's.
const SKEW_MAX: Duration = Duration::from_secs(15 * 60);
const DATE: &str = "x-amz-date";
/// Without these, a signature would also fit another node, time or action.
const MUST_BE_SIGNED: [&str; 3] = ["host", DATE, TARGET];
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// What the header `Authorization` says.
#[derive(Debug)]
pub struct Signature<'a> {
    pub key_id: &'a str,
    pub region: &'a str,
    /// The day, the region, the service and a fixed word, separated by `/`.
    scope: &'a str,
    signed_headers: &'a str,
    value: &'a str,
}

impl<'a> Signature<'a> {
    pub fn of(request: &'a Parts) -> Result<Signature<'a>> {
        let Some(text) = header(&request.headers, AUTHORIZATION.as_str()) else {
            let message = concat!(
                "The request is not signed. ",
                advice!(user_key_add),
                " makes an access key."
            );
            return Err(Kind::NoCredentials.says(message));
        };
        Signature::parse(text).ok_or_else(|| {
            Kind::IncompleteSignature.says(format!(
                "The header Authorization must have {ALGORITHM}, Credential, SignedHeaders and Signature."
            ))
        })
    }

    fn parse(text: &'a str) -> Option<Signature<'a>> {
        let fields = text.strip_prefix(ALGORITHM)?.split(',');
        let field = |name: &str| fields.clone().find_map(|field| field.trim().strip_prefix(name));
        let (key_id, scope) = field("Credential=")?.split_once('/')?;
        let (signed_headers, value) = (field("SignedHeaders=")?, field("Signature=")?);
        Some(Signature { key_id, region: scope.split('/').nth(1)?, scope, signed_headers, value })
    }

    /// The service of AWS that the request is meant for.
    pub fn service(&self) -> Option<&'a str> {
        self.scope.split('/').nth(2)
    }

    /// Checks everything that needs neither the secret nor the body.
    pub fn check_head(&self, request: &Parts, now: SystemTime) -> Result<()> {
        let is_signed = |name: &&str| self.signed_headers.split(';').any(|signed| signed == *name);
        let stamp = header(&request.headers, DATE).unwrap_or_default();
        let Some(time) = time_of(stamp).filter(|_| MUST_BE_SIGNED.iter().all(is_signed)) else {
            return Err(Kind::IncompleteSignature.says(
                "The signature must cover Host, X-Amz-Target and X-Amz-Date, a time like 20270131T120000Z.",
            ));
        };
        let scope = format!("{}/{}/sqs/aws4_request", &stamp[..8], self.region);
        if self.scope != scope {
            return Err(
                Kind::WrongSignature.says(format!("The credential's scope must be {scope}."))
            );
        }
        if now.duration_since(time).unwrap_or_else(|ahead| ahead.duration()) > SKEW_MAX {
            let now = humantime::format_rfc3339_seconds(now);
            return Err(Kind::Expired.says(format!(
                "The request was signed at {stamp}, more than 15 minutes from the node's time {now}. \
                 Check both clocks."
            )));
        }
        Ok(())
    }

    /// Checks that `secret` has signed this request with this body.
    pub fn verify(&self, request: &Parts, body: &[u8], secret: &str) -> Result<()> {
        let sign = |key: &[u8], text: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
        };
        let first = format!("AWS4{secret}").into_bytes();
        let key = self.scope.split('/').fold(first, |key, part| sign(&key, part));
        let stamp = header(&request.headers, DATE).unwrap_or_default();
        let digest = sha256_hex(&self.canonical_request(request, body));
        let expected = hex(&sign(&key, &format!("{ALGORITHM}\n{stamp}\n{}\n{digest}", self.scope)));
        if expected.as_bytes().ct_eq(self.value.as_bytes()).into() {
            return Ok(());
        }
        Err(Kind::WrongSignature.says(
            "The signature does not match the request. Check the secret access key, and that no proxy \
             changes the header Host, the path or the body.",
        ))
    }

    fn canonical_request(&self, request: &Parts, body: &[u8]) -> Vec<u8> {
        let (path, query) = (request.uri.path(), request.uri.query().unwrap_or_default());
        let (path, query) = (canonical_path(path), canonical_query(query));
        let mut text = format!("{}\n{path}\n{query}\n", request.method).into_bytes();
        for name in self.signed_headers.split(';') {
            let values = request.headers.get_all(name).iter().map(|value| {
                let words = value.as_bytes().split(u8::is_ascii_whitespace);
                words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(&b' ')
            });
            text.extend(
                [name.as_bytes(), b":", &values.collect::<Vec<_>>().join(&b','), b"\n"].concat(),
            );
        }
        text.extend(format!("\n{}\n{}", self.signed_headers, sha256_hex(body)).bytes());
        text
    }
}

/// Reads a time such as `20270131T120000Z`.
fn time_of(stamp: &str) -> Option<SystemTime> {
    let part = |from: usize, to: usize| stamp.get(from..to).filter(|_| stamp.len() == 16);
    let (year, month, day_and_hour) = (part(0, 4)?, part(4, 6)?, part(6, 11)?);
    let text = format!("{year}-{month}-{day_and_hour}:{}:{}", part(11, 13)?, part(13, 16)?);
    humantime::parse_rfc3339(&text).ok()
}

/// The path without empty segments, and percent-encoded a second time.
fn canonical_path(path: &str) -> String {
    let segments = path.split('/').filter(|segment| !segment.is_empty());
    let encoded: String = segments
        .map(|segment| format!("/{}", percent_encode(segment.as_bytes(), ESCAPED)))
        .collect();
    if path.ends_with('/') { encoded + "/" } else { encoded }
}

fn canonical_query(query: &str) -> String {
    let encode =
        |text| percent_encode(&percent_decode_str(text).collect::<Vec<_>>(), ESCAPED).to_string();
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let mut pairs: Vec<_> = pairs.map(|(name, value)| [encode(name), encode(value)]).collect();
    pairs.sort();
    pairs.iter().map(|pair| pair.join("=")).collect::<Vec<_>>().join("&")
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "SECRETSECRETSECRETSECRETSECRETSECRET2345";
    const BODY: &str = r#"{"QueueUrl":"jobs","MessageBody":"é"}"#;
    /// The URIs and signatures of requests that botocore has signed at 20270131T120000Z.
    const SIGNED: [(&str, &str); 3] = [
        ("/", "76bf9336ee9115b7007401c559b3ec9f044e05da38548b9dc24408493659339e"),
        (
            "/123456789012/jobs.fifo",
            "8f46d103496e5fde1a7dc94e431e412d0bc1d9e135fbbb059f275966901915d2",
        ),
        (
            "//a%20b/%40system/?b=%2F&a=2&a=1&c",
            "2c1f20a14a1d7eb7a3d96f73f98a3e9acf9b088344d55df97f0dfb45f875c658",
        ),
    ];

    fn request(uri: &str, value: &str) -> Parts {
        let authorization = format!(
            "{ALGORITHM} Credential=AQKEY/20270131/eu-west-1/sqs/aws4_request, \
             SignedHeaders=content-type;host;x-amz-date;x-amz-target;x-note, Signature={value}"
        );
        let request = axum::http::Request::post(uri)
            .header("host", "localhost:7403")
            .header("content-type", "application/x-amz-json-1.0")
            .header("x-note", " two   spaces ")
            .header("user-agent", "not signed")
            .header(DATE, "20270131T120000Z")
            .header(TARGET, "AmazonSQS.SendMessage")
            .header(AUTHORIZATION, authorization);
        request.body(()).unwrap().into_parts().0
    }

    fn check(request: &Parts, body: &str, secret: &str, now: &str) -> Option<Kind> {
        let checked = Signature::of(request).and_then(|signature| {
            signature.check_head(request, time_of(now).unwrap())?;
            signature.verify(request, body.as_bytes(), secret)
        });
        checked.err().map(|error| error.kind)
    }

    #[test]
    fn signatures_of_botocore_hold_for_fifteen_minutes() {
        for (uri, value) in SIGNED {
            for (now, refusal) in [
                ("20270131T114459Z", Some(Kind::Expired)),
                ("20270131T114500Z", None),
                ("20270131T121500Z", None),
                ("20270131T121501Z", Some(Kind::Expired)),
            ] {
                assert_eq!(check(&request(uri, value), BODY, SECRET, now), refusal, "{uri} {now}");
            }
        }
    }

    #[test]
    fn any_change_is_refused() {
        let ((uri, value), now) = (SIGNED[0], "20270131T120000Z");
        let (good, wrong) = (request(uri, value), Some(Kind::WrongSignature));
        assert_eq!(check(&good, "{}", SECRET, now), wrong);
        assert_eq!(check(&good, BODY, &SECRET[1..], now), wrong);
        assert_eq!(check(&request("/other", value), BODY, SECRET, now), wrong);
        assert_eq!(check(&request(uri, ""), BODY, SECRET, now), wrong);
        let authorization = header(&good.headers, "authorization").unwrap();
        let incomplete = Some(Kind::IncompleteSignature);
        for (name, value, refusal) in [
            (TARGET, "AmazonSQS.DeleteQueue", wrong),
            ("host", "other:7403", wrong),
            (DATE, "20270131T120001Z", wrong),
            (DATE, "2027-01-31T12:00Z", incomplete),
            ("authorization", &authorization.replace("/sqs/", "/s3/"), wrong),
            ("authorization", &authorization.replace(";x-amz-target", ""), incomplete),
            ("authorization", &authorization.replace(";x-note", ";no header"), wrong),
            ("authorization", "Bearer token", incomplete),
        ] {
            let mut changed = good.clone();
            changed.headers.insert(name, value.parse().unwrap());
            assert_eq!(check(&changed, BODY, SECRET, now), refusal, "{name}: {value}");
        }
    }
}
