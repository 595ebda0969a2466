//! Reads the body of a request within the limits of size, time and memory.

use std::sync::Arc;

use axum::http::{HeaderMap, StatusCode};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::Body as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use super::{Api, ApiError, coding, limits};

/// The bytes of a request's body. They count towards [`limits::BODIES_BYTES_MAX`] until this is dropped.
pub struct Body {
    pub bytes: Bytes,
    room: Option<OwnedSemaphorePermit>,
}

impl Body {
    /// Reads a body of at most `bytes_max`, before and after it is unpacked. One that announces more is
    /// refused unread.
    pub async fn read(
        headers: &HeaderMap,
        mut body: axum::body::Body,
        bytes_max: usize,
        api: &Api,
    ) -> Result<Body, ApiError> {
        let layers = coding::gzip_layers(headers)?;
        if body.size_hint().lower() > bytes_max as u64 {
            return Err(too_large("body", bytes_max));
        }
        let (mut read, mut joined) = (Body { bytes: Bytes::new(), room: None }, BytesMut::new());
        let deadline = Instant::now() + limits::BODY_TIME_MAX;
        while let Some(piece) = next_piece(&mut body, deadline).await? {
            if read.bytes.len() + joined.len() + piece.len() > bytes_max {
                return Err(too_large("body", bytes_max));
            }
            let is_first = read.room.is_none();
            // Room is taken as bytes arrive, so that an announced length reserves nothing.
            read.take_room(&api.0.body_bytes, piece.len())?;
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
        let (turn, all) = (api.0.unpacking.turn().await, api.0.body_bytes.clone());
        turn.run(move || (0..layers).try_fold(read, |body, _| body.unpacked(bytes_max, &all))).await
    }

    fn unpacked(mut self, bytes_max: usize, all: &Arc<Semaphore>) -> Result<Body, ApiError> {
        let packed = std::mem::take(&mut self.bytes);
        let unpacked = coding::unpack(&packed, &mut |length, piece| match length > bytes_max {
            true => Err(too_large("unpacked body", bytes_max)),
            false => self.take_room(all, piece),
        })?;
        Ok(Body { bytes: unpacked.into(), ..self })
    }

    fn take_room(&mut self, all: &Arc<Semaphore>, bytes: usize) -> Result<(), ApiError> {
        let more = all.clone().try_acquire_many_owned(bytes as u32).map_err(|_| no_room())?;
        match &mut self.room {
            Some(room) => room.merge(more),
            None => self.room = Some(more),
        }
        Ok(())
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

fn no_room() -> ApiError {
    let message = format!("this node holds {} bytes of requests", limits::BODIES_BYTES_MAX);
    ApiError::overloaded(StatusCode::SERVICE_UNAVAILABLE, message).hint("try again")
}
