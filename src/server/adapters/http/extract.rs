//! Extractors that keep to the limits, and refuse in the API's own JSON.

use std::error::Error;
use std::fmt::Display;
use std::sync::Arc;

use aqueduct_client::unstable::shortened;
use axum::extract::rejection::PathRejection;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::header::ACCEPT;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use utoipa::IntoParams;

use super::body::Body;
use super::error::json_response;
use super::warning::Warnings;
use super::{Api, ApiError, Peer, limits, query};

/// The parameters in a request's path.
pub struct Path<T>(pub T);

impl<T: DeserializeOwned + Send> FromRequestParts<Api> for Path<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Path<T>, ApiError> {
        let path = axum::extract::Path::from_request_parts(parts, api).await;
        path.map(|path| Path(path.0)).map_err(|error| match error {
            PathRejection::FailedToDeserializePathParams(error) => invalid("path", error.kind()),
            other => invalid("path", other),
        })
    }
}

/// The parameters in the query of a route that reads, and warnings about those that it ignores.
pub struct Query<T>(pub T, pub Warnings);

impl<T: DeserializeOwned + IntoParams> FromRequestParts<Api> for Query<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &Api) -> Result<Query<T>, ApiError> {
        let known: Vec<String> = T::into_params(|| None).into_iter().map(|it| it.name).collect();
        let known: Vec<&str> = known.iter().map(String::as_str).collect();
        let mut warnings = Warnings::default();
        for parameter in query::parameters(&parts.uri) {
            match known.contains(&parameter.name.as_str()) {
                true => drop(parameter.value()?),
                false => warnings.add(parameter.ignore_in_reading(&known)?),
            }
        }
        let query = axum::extract::Query::try_from_uri(&parts.uri);
        query
            .map(|query| Query(query.0, warnings))
            .map_err(|error| invalid("query", error.source().unwrap_or(&error)))
    }
}

/// The media type of server-sent events.
pub const EVENT_STREAM: &str = "text/event-stream";

/// Whether a request asks for a stream.
pub fn wants_stream(headers: &HeaderMap) -> bool {
    let lists = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let mut types =
        lists.flat_map(|list| list.split(',')).filter_map(|item| item.split(';').next());
    types.any(|media_type| media_type.trim().eq_ignore_ascii_case(EVENT_STREAM))
}

fn invalid(part: &str, cause: impl Display) -> ApiError {
    ApiError::malformed(format!("the {part} is not valid: {cause}"))
}

/// A JSON body, of a request or of an answer with status 200.
///
/// A request's `Content-Type` is ignored, because `curl -d` sends that of a form. An empty body is `{}`.
pub struct Json<T>(pub T);

impl<T: DeserializeOwned> FromRequest<Api> for Json<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Api) -> Result<Json<T>, ApiError> {
        let (head, body) = request.into_parts();
        let peer = head.extensions.get::<Arc<Peer>>();
        let room = peer.and_then(|peer| peer.share()).unwrap_or_else(|| api.options().room.clone());
        let body = Body::read(&head.headers, body, limits::JSON_BYTES_MAX, (api, &room)).await?;
        let (parsed, room) = body.into_json(usize::MAX, parse_json::<T>)?;
        if let Some(peer) = peer {
            peer.keep_room(Some(room));
        }
        Ok(Json(parsed))
    }
}

/// The body of a route that changes something and has no options. It refuses any field by name.
pub type NoOptions = Json<Option<NoFields>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NoFields {}

/// Reads a body as [`Json`] does.
pub fn parse_json<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    let text = json_object(body)?;
    serde_json::from_slice(text).map_err(|error| match error.is_data() {
        true => not_valid::<T>(text, error),
        false => ApiError::malformed(format!("the body is not JSON: {}", shortened(&error)))
            .hint("send a JSON object in UTF-8; in a shell, put it in single quotes"),
    })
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

/// Names the field that `error` is about. Only a refused body is read again to find it, because
/// following the path costs time.
fn not_valid<T: DeserializeOwned>(text: &[u8], error: serde_json::Error) -> ApiError {
    let why = shortened(&error);
    let position = format!(" at line {} column {}", error.line(), error.column());
    // It can quote a long value, and the request has room for one such error.
    drop(error);
    let mut reader = serde_json::Deserializer::from_slice(text);
    let part = match serde_path_to_error::deserialize::<_, T>(&mut reader) {
        Err(error) if error.path().iter().next().is_some() => {
            format!("field `{}`", shortened(error.path()))
        }
        _ => "body".to_string(),
    };
    invalid(&part, why.strip_suffix(position.as_str()).unwrap_or(&why))
        .hint("/v1/openapi.json describes the body of each route")
}

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        json_response(StatusCode::OK, &self.0)
    }
}
