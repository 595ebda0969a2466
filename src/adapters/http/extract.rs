//! Extractors that keep to the limits, and refuse in the API's own JSON.

use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::Body as _;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};

use super::error::json_response;
use super::{Api, ApiError, limits};

/// The parameters in a request's path.
pub struct Path<T>(pub T);

impl<T: DeserializeOwned + Send> FromRequestParts<Api> for Path<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Path<T>, ApiError> {
        let path = axum::extract::Path::from_request_parts(parts, api).await;
        path.map(|path| Path(path.0)).map_err(|error| invalid("path", &error.body_text()))
    }
}

/// The parameters in a request's query.
pub struct Query<T>(pub T);

impl<T: DeserializeOwned> FromRequestParts<Api> for Query<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &Api) -> Result<Query<T>, ApiError> {
        let query = axum::extract::Query::try_from_uri(&parts.uri);
        query.map(|query| Query(query.0)).map_err(|error| invalid("query", &error.body_text()))
    }
}

/// Words one of axum's refusals, which have the form `KIND: CAUSE`.
fn invalid(part: &str, refusal: &str) -> ApiError {
    let cause = refusal.split_once(": ").map_or(refusal, |(_, cause)| cause);
    ApiError::malformed(format!("the {part} is not valid: {cause}"))
}

/// A JSON body, of a request or of an answer with status 200.
///
/// A request's `Content-Type` is ignored, because `curl -d` sends that of a form. An empty body is `{}`.
pub struct Json<T>(pub T);

impl<T: DeserializeOwned> FromRequest<Api> for Json<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Api) -> Result<Json<T>, ApiError> {
        let body = Body::read(request.into_body(), limits::JSON_BYTES_MAX, api).await?;
        serde_json::from_slice(json_object(&body.bytes)?).map(Json).map_err(not_understood)
    }
}

fn json_object(body: &[u8]) -> Result<&[u8], ApiError> {
    let text = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    match text.trim_ascii_start().first() {
        None => Ok(b"{}"),
        // serde would read a struct from an array, too.
        Some(b'[') => Err(ApiError::malformed("the body is a JSON array, not an object")),
        Some(_) => Ok(text),
    }
}

fn not_understood(error: serde_json::Error) -> ApiError {
    match error.is_data() {
        true => ApiError::malformed(format!("the body is not valid: {error}"))
            .hint("/v1/openapi.json describes the body of each route"),
        false => ApiError::malformed(format!("the body is not JSON: {error}"))
            .hint("send a JSON object in UTF-8; in a shell, put it in single quotes"),
    }
}

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        json_response(StatusCode::OK, &self.0)
    }
}

/// The bytes of a request's body. They count towards [`limits::BODIES_BYTES_MAX`] until this is dropped.
pub struct Body {
    pub bytes: Bytes,
    _room: Option<OwnedSemaphorePermit>,
}

impl Body {
    /// Reads a body of at most `bytes_max`. One that announces more is refused unread.
    pub async fn read(
        mut body: axum::body::Body,
        bytes_max: usize,
        api: &Api,
    ) -> Result<Body, ApiError> {
        if body.size_hint().lower() > bytes_max as u64 {
            return Err(too_large(bytes_max));
        }
        let (mut first, mut joined) = (Bytes::new(), BytesMut::new());
        let mut room: Option<OwnedSemaphorePermit> = None;
        let deadline = Instant::now() + limits::BODY_TIME_MAX;
        while let Some(piece) = next_piece(&mut body, deadline).await? {
            if first.len() + joined.len() + piece.len() > bytes_max {
                return Err(too_large(bytes_max));
            }
            // Room is taken as bytes arrive, so that an announced length reserves nothing.
            let more = api.0.body_bytes.clone().try_acquire_many_owned(piece.len() as u32);
            let more = more.map_err(|_| no_room())?;
            match &mut room {
                Some(room) => {
                    room.merge(more);
                    joined.extend_from_slice(&std::mem::take(&mut first));
                    joined.extend_from_slice(&piece);
                }
                None => (first, room) = (piece, Some(more)),
            }
        }
        Ok(Body { bytes: if joined.is_empty() { first } else { joined.freeze() }, _room: room })
    }
}

async fn next_piece(
    body: &mut axum::body::Body,
    deadline: Instant,
) -> Result<Option<Bytes>, ApiError> {
    if body.is_end_stream() {
        return Ok(None);
    }
    match timeout_at(deadline.min(Instant::now() + limits::BODY_PAUSE_MAX), body.frame()).await {
        Ok(None) => Ok(None),
        // Only trailers are not data, and they come last.
        Ok(Some(Ok(frame))) => Ok(frame.into_data().ok()),
        Ok(Some(Err(error))) => Err(ApiError::malformed(format!("the body is cut off: {error}"))),
        Err(_) => Err(ApiError::malformed("the body did not arrive in time")
            .status(StatusCode::REQUEST_TIMEOUT)),
    }
}

fn too_large(bytes_max: usize) -> ApiError {
    ApiError::malformed(format!("the body is larger than the limit of {bytes_max} bytes"))
        .status(StatusCode::PAYLOAD_TOO_LARGE)
        .hint("send less in one request")
}

fn no_room() -> ApiError {
    let message = format!("this node holds {} bytes of requests", limits::BODIES_BYTES_MAX);
    ApiError::overloaded(StatusCode::SERVICE_UNAVAILABLE, message).hint("try again")
}
