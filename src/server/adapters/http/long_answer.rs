//! Answers that grow with the cluster or hold large events. They are encoded on a blocking thread, one
//! at a time, and sent in pieces, so that the runtime's thread keeps moving events. They count towards
//! the memory for requests until their clients have taken them.

use std::convert::Infallible;
use std::sync::Arc;

use aqueduct_client::unstable::{NoRoom, Taken};
use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::CONTENT_LENGTH;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{StreamExt, stream};
use http_body_util::{BodyDataStream, BodyExt};
use hyper::body::Body as _;
use serde::Serialize;

use super::error::json_response;
use super::{Api, ApiError, Caller, Peer};

/// The most bytes that are written before other tasks run.
const PIECE_BYTES: usize = 256 << 10;
/// An answer of up to this size counts as a buffer of its connection.
const UNCOUNTED_BYTES_MAX: u64 = 16 << 10;

impl Api {
    /// The answer 200 with the JSON of `value`.
    pub(super) async fn long_answer(&self, value: impl Serialize + Send + 'static) -> Response {
        let turn = self.0.long_answers.turn().await;
        in_pieces(turn.run(move || json_response(StatusCode::OK, &value)).await)
    }
}

impl Caller {
    /// The answer that `encode` makes of `bytes` of events. A short one does not wait for long ones.
    pub(super) async fn events_answer<R: IntoResponse>(
        &self,
        bytes: usize,
        encode: impl FnOnce() -> R + Send + 'static,
    ) -> Response {
        if bytes <= PIECE_BYTES {
            return encode().into_response();
        }
        if let Err(error) = self.reserve(bytes) {
            return error.into_response();
        }
        let turn = self.api().0.long_answers.turn().await;
        in_pieces(turn.run(move || encode().into_response()).await)
    }
}

/// Gives back the room of the request of `peer`, and takes room for its answer until that is written. If there
/// is none, only a request that `has_no_effect` is refused.
pub(super) fn counted(response: Response, peer: &Peer, has_no_effect: bool) -> Response {
    // A request that is dropped ends its connection, and with it `peer`.
    peer.keep_room(None);
    let stated = || response.headers().get(CONTENT_LENGTH)?.to_str().ok()?.parse::<u64>().ok();
    let length = response.body().size_hint().exact().or_else(stated);
    let Some(length) = length.filter(|length| *length > UNCOUNTED_BYTES_MAX) else {
        return response;
    };
    let Some(mut room) = peer.share().map(|share| share.enter()) else { return response };
    if has_no_effect && let Err(why) = room.fit_answer(length as usize) {
        return ApiError::from(why).into_response();
    }
    room.force(length as usize);
    let (mut response, room) = (in_pieces(response), Arc::new(room));
    response.headers_mut().insert(CONTENT_LENGTH, length.into());
    let hold = move |bytes: Bytes| Bytes::from_owner(Held { bytes, _room: room.clone() });
    response.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(&hold))))
}

/// A piece of a stream, which takes room until it is written.
pub(super) fn counted_piece(bytes: Bytes, mut room: Taken) -> Result<Bytes, NoRoom> {
    if bytes.len() as u64 <= UNCOUNTED_BYTES_MAX {
        return Ok(bytes);
    }
    // The stream's subscriber may have received as much again.
    room.fit_answer(2 * bytes.len())?;
    Ok(Bytes::from_owner(Held { bytes, _room: Arc::new(room) }))
}

/// Bytes with their room. hyper drops a body before it has written the last piece.
struct Held {
    bytes: Bytes,
    _room: Arc<Taken>,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Makes the connection's task yield between the pieces of a long body.
pub(crate) fn in_pieces(mut response: Response) -> Response {
    let length = response.body().size_hint().exact();
    let Some(length) = length.filter(|length| *length > PIECE_BYTES as u64) else {
        return response;
    };
    response.headers_mut().insert(CONTENT_LENGTH, length.into());
    response.map(|body| {
        // A body of known length is in memory, and cannot fail.
        let whole = BodyDataStream::new(body).map(Result::unwrap_or_default);
        Body::from_stream(whole.flat_map(|bytes| stream::unfold(bytes, next_piece)))
    })
}

async fn next_piece(mut rest: Bytes) -> Option<(Result<Bytes, Infallible>, Bytes)> {
    if rest.is_empty() {
        return None;
    }
    tokio::task::yield_now().await;
    Some((Ok(rest.split_to(rest.len().min(PIECE_BYTES))), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_body_keeps_its_bytes_and_its_length() {
        for (length, count) in [(1, 1), (PIECE_BYTES, 1), (2 * PIECE_BYTES + 1, 3)] {
            let bytes: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            let (head, body) = in_pieces(Response::new(bytes.clone().into())).into_parts();
            let stated = head.headers.get(CONTENT_LENGTH).map(|n| n.to_str().unwrap().parse());
            assert_eq!(
                stated.map(Result::unwrap).or(body.size_hint().exact()),
                Some(length as u64)
            );
            let pieces: Vec<_> = BodyDataStream::new(body).map(Result::unwrap).collect().await;
            assert_eq!((pieces.len(), pieces.concat()), (count, bytes));
        }
    }
}
