//! Reads the body of a request within the limits of size, time and memory.

use aqueduct_client::unstable::{JsonSize, NoRoom, Room, Taken};
use axum::http::{HeaderMap, StatusCode};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::Body as _;
use tokio::time::{Instant, timeout_at};

use super::{Api, ApiError, coding, limits};
use crate::support::env::OneAtATime;

/// The longest body that is parsed on the runtime's thread, which takes about 4 ms for a MiB.
const SHORT_BODY_BYTES: usize = 2 << 20;

/// The bytes of a request's body, and the room for them or for what is made of them.
pub struct Body {
    pub bytes: Bytes,
    pub room: Taken,
}

impl Body {
    /// Reads a body of at most `bytes_max`, before and after it is unpacked. One that announces more is
    /// refused unread.
    pub async fn read(
        headers: &HeaderMap,
        mut body: axum::body::Body,
        bytes_max: usize,
        (api, room): (&Api, &Room),
    ) -> Result<Body, ApiError> {
        let layers = coding::gzip_layers(headers)?;
        if body.size_hint().lower() > bytes_max as u64 {
            return Err(too_large("body", bytes_max));
        }
        let (mut read, mut joined) =
            (Body { bytes: Bytes::new(), room: room.enter() }, BytesMut::new());
        let deadline = Instant::now() + limits::BODY_TIME_MAX;
        while let Some(piece) = next_piece(&mut body, deadline).await? {
            if read.bytes.len() + joined.len() + piece.len() > bytes_max {
                return Err(too_large("body", bytes_max));
            }
            let is_first = read.room.bytes() == 0;
            // Room is taken as bytes arrive, so that an announced length reserves nothing.
            read.room.resize(read.room.bytes() + piece.len())?;
            if is_first {
                read.bytes = piece;
            } else {
                joined.extend_from_slice(&std::mem::take(&mut read.bytes));
                joined.extend_from_slice(&piece);
            }
        }
        if !joined.is_empty() {
            read.bytes = joined.freeze();
        }
        if layers == 0 || read.bytes.is_empty() {
            return Ok(read);
        }
        // A crafted body takes seconds to unpack, which must not hold up the runtime's thread.
        let turn = api.0.unpacking.turn().await;
        turn.run(move || (0..layers).try_fold(read, |body, _| body.unpacked(bytes_max))).await
    }

    fn unpacked(mut self, bytes_max: usize) -> Result<Body, ApiError> {
        let packed = std::mem::take(&mut self.bytes);
        let unpacked = coding::unpack(&packed, &mut |length| match length > bytes_max {
            true => Err(too_large("unpacked body", bytes_max)),
            false => self.room.resize(packed.len() + length).map_err(ApiError::from),
        })?;
        self.room.resize(unpacked.len())?;
        Ok(Body { bytes: unpacked.into(), ..self })
    }

    /// Has `parse` read the body as JSON, if there is room for its values. Returns them with that room.
    ///
    /// `parse` must build nothing of what is inside more than `depth_max` lists and objects.
    pub fn into_json<T, E: From<ApiError>>(
        self,
        depth_max: usize,
        parse: impl FnOnce(&[u8]) -> Result<T, E>,
    ) -> Result<(T, Taken), E> {
        let Body { bytes, mut room } = self;
        let size = JsonSize::to_depth(&bytes, depth_max);
        if size.values > limits::JSON_VALUES_MAX {
            let (values, max) = (size.values, limits::JSON_VALUES_MAX);
            let message = format!("the body has {values} JSON values, and the limit is {max}");
            return Err(ApiError::malformed(message).hint("send less in one request").into());
        }
        let parsed_bytes = bytes.len() + size.value_bytes();
        room.resize(bytes.len() + parsed_bytes + size.error_bytes()).map_err(ApiError::from)?;
        let parsed = parse(&bytes)?;
        room.resize(parsed_bytes).map_err(ApiError::from)?;
        Ok((parsed, room))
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

fn too_large(what: &str, bytes_max: usize) -> ApiError {
    ApiError::malformed(format!("the {what} is larger than the limit of {bytes_max} bytes"))
        .status(StatusCode::PAYLOAD_TOO_LARGE)
        .hint("send less in one request")
}

impl From<NoRoom> for ApiError {
    fn from(why: NoRoom) -> ApiError {
        let error = match why {
            NoRoom::Busy { .. } | NoRoom::Share { .. } => {
                ApiError::overloaded(StatusCode::SERVICE_UNAVAILABLE, why.to_string())
            }
            NoRoom::TooLarge { .. } => {
                ApiError::malformed(why.to_string()).status(StatusCode::PAYLOAD_TOO_LARGE)
            }
        };
        error.hint(why.hint())
    }
}

/// Runs `parse` for a body of this length: at once, or for a long one on a blocking thread, in its turn.
pub async fn parse_in_turn<T: Send + 'static>(
    long_bodies: &OneAtATime,
    length: usize,
    parse: impl FnOnce() -> T + Send + 'static,
) -> T {
    if length <= SHORT_BODY_BYTES {
        return parse();
    }
    // Boxed, so that it does not add to the size of every request.
    Box::pin(async move { long_bodies.turn().await.run(parse).await }).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_long_body_is_parsed_on_another_thread() {
        let (queue, thread) = (OneAtATime::default(), || std::thread::current().id());
        assert_eq!(parse_in_turn(&queue, SHORT_BODY_BYTES, thread).await, thread());
        assert_ne!(parse_in_turn(&queue, SHORT_BODY_BYTES + 1, thread).await, thread());
    }
}
