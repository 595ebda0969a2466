//! Finds who sends a request, and reads its body.
//!
//! A signature covers the body, so the body is read before its sender is known. That happens only for a
//! key that exists, and within the limits of size, time and memory that all requests share.

use std::sync::Arc;
use std::time::SystemTime;

use axum::http::HeaderMap;
use axum::http::request::Parts;

use super::Result;
use super::error::{Error, Kind};
use super::signature::Signature;
use crate::adapters::http::body::Body;
use crate::adapters::http::{Api, Caller, Peer};
use crate::core::machine::KeyRecord;
use crate::types::advice;

/// A message of 1 MiB in which JSON escapes every character, and room for the rest.
const BODY_BYTES_MAX: usize = 7 << 20;
/// The region in ARNs if the request names none.
const REGION: &str = "us-east-1";

/// The sender of a request, its region, and its body.
pub async fn admit(
    api: &Api,
    parts: &Parts,
    body: axum::body::Body,
    peer: &Peer,
) -> Result<(Caller, String, Body)> {
    let signature = Signature::of(parts);
    let region = signature.as_ref().map_or(REGION, |signature| signature.region).into();
    let logged =
        |error: &Error| api.options().log.refused(None, &peer.addr, "use SQS", &error.message);
    // No headers, so that the body stays as it was signed.
    let headers = HeaderMap::new();
    let accounts = &api.0.sqs_accounts;
    let Some((signature, record)) = key_of(api, signature).await.inspect_err(logged)? else {
        let caller = Caller::admit_to(accounts, parts, None, api).await?;
        let body = Body::read(&headers, body, BODY_BYTES_MAX, (api, caller.room())).await?;
        return Ok((caller, region, body));
    };
    signature.check_head(parts, SystemTime::now()).inspect_err(logged)?;
    let room = api.options().room.of_user(record.user.as_str());
    let body = Body::read(&headers, body, BODY_BYTES_MAX, (api, &room)).await?;
    signature.verify(parts, &body.bytes, &record.key.secret_access_key).inspect_err(logged)?;
    Ok((Caller::admit_to(accounts, parts, Some(&record.token), api).await?, region, body))
}

/// The signature to verify, with its key. `None` if the node has no token and knows no such key: the
/// request then counts as one without credentials.
async fn key_of<'a>(
    api: &Api,
    signature: Result<Signature<'a>>,
) -> Result<Option<(Signature<'a>, Arc<KeyRecord>)>> {
    let authenticator = &api.options().authenticator;
    let find = |signature: &Signature| authenticator.access_key(signature.key_id);
    if !authenticator.requires_token() {
        return Ok(signature
            .ok()
            .and_then(|signature| find(&signature).map(|record| (signature, record))));
    }
    let signature = signature?;
    let mut record = find(&signature);
    if record.is_none() {
        // It may have been added a moment ago, through another node.
        authenticator.catch_up().await;
        let caught_up = authenticator.check_caught_up();
        record = find(&signature);
        if record.is_none() {
            caught_up?;
        }
    }
    // The id is not quoted, because people swap it with the secret.
    let unknown =
        concat!("No user has this access key id. ", advice!(user_key_ls), " lists the keys.");
    Ok(Some((signature, record.ok_or_else(|| Kind::UnknownKey.says(unknown))?)))
}
