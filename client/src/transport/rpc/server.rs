//! The answering side.

use std::future::pending;
use std::io;

use bytes::Bytes;
use futures::channel::mpsc as answers;
use futures::future::BoxFuture;
use futures::{SinkExt, StreamExt};
use tarpc::server::{BaseChannel, TrackedRequest};
use tarpc::{ChannelError, Request, Response};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio_util::codec::Framed;

use super::codec::ServerCodec;
use super::pipe::{LINGER_MAX, Outgoing, pipe};
use super::service::{FramesRequest, FramesResponse};
use super::{CALLS_MAX, PREFACE};
use crate::transport::Stream;

type Call = Result<TrackedRequest<FramesRequest>, ChannelError<io::Error>>;
type Answers = answers::Sender<Response<FramesResponse>>;

/// Exchanges the preface on a new connection. The caller applies a timeout.
///
/// Returns the stream of the caller's frames and the future that answers its calls, which must be
/// polled for the stream to work. It completes when the caller leaves, or soon after the stream is
/// dropped. If the caller begins with other bytes, the inner error returns the connection.
pub async fn accept(
    mut carrier: Stream,
) -> io::Result<Result<(Stream, BoxFuture<'static, ()>), Stream>> {
    let mut first = [0; PREFACE.len()];
    carrier.read_exact(&mut first).await?;
    if first != *PREFACE {
        return Ok(Err(carrier));
    }
    carrier.write_all(PREFACE).await?;
    carrier.flush().await?;
    let (stream, outgoing, incoming, abandoned) = pipe();
    let served = async move {
        let (sink, calls) = BaseChannel::with_defaults(Framed::new(carrier, ServerCodec)).split();
        let (answers, to_send) = answers::channel(CALLS_MAX);
        let ((sends, queued_sends), (receives, queued_receives)) =
            (mpsc::channel(CALLS_MAX), mpsc::channel(CALLS_MAX));
        let read = async {
            queue_calls(calls, sends, receives).await;
            tokio::time::sleep(LINGER_MAX).await;
        };
        let sent = answer_sends(queued_sends, incoming, answers.clone());
        let write = async {
            let received = answer_receives(queued_receives, outgoing, answers);
            let _ = tokio::join!(biased; received, to_send.map(Ok).forward(sink));
            pending().await
        };
        tokio::select! { biased;
            () = read => {}
            () = sent => {}
            () = write => {}
            () = abandoned => {}
        }
    };
    Ok(Ok((stream, Box::pin(served))))
}

/// Sorts calls into a queue for each method, until the caller leaves, sends calls out of order, or
/// exceeds [`CALLS_MAX`].
async fn queue_calls(
    mut calls: impl futures::Stream<Item = Call> + Unpin,
    sends: mpsc::Sender<(u64, Bytes)>,
    receives: mpsc::Sender<u64>,
) {
    let mut previous = None;
    while let Some(Ok(call)) = calls.next().await {
        let Request { id, message, .. } = call.request;
        let is_queued = previous.replace(id) < Some(id)
            && match message {
                FramesRequest::Send { frames } => sends.try_send((id, frames)).is_ok(),
                FramesRequest::Receive {} => receives.try_send(id).is_ok(),
            };
        if !is_queued {
            return;
        }
    }
}

async fn answer_sends(
    mut calls: mpsc::Receiver<(u64, Bytes)>,
    mut incoming: impl AsyncWrite + Unpin,
    mut answers: Answers,
) {
    while let Some((request_id, frames)) = calls.recv().await {
        // If the user has left, its last bytes may still be on their way.
        let _ = match frames.is_empty() {
            true => incoming.shutdown().await,
            false => incoming.write_all(&frames).await,
        };
        let _ = answers.feed(Response { request_id, message: Ok(FramesResponse::Send(())) }).await;
    }
}

async fn answer_receives(
    mut calls: mpsc::Receiver<u64>,
    mut outgoing: Outgoing,
    mut answers: Answers,
) {
    while let Some(request_id) = calls.recv().await {
        let frames = outgoing.next().await;
        let is_last = frames.is_empty();
        let answer = Response { request_id, message: Ok(FramesResponse::Receive(frames)) };
        if answers.feed(answer).await.is_err() || is_last {
            // The queue stays open: closing with calls unread would reset the connection.
            return pending().await;
        }
    }
}
