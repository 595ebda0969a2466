//! The framing of admin messages: a big-endian `u32` length, then JSON.
//!
//! If a request has `"pages": true`, a long answer is sent as consecutive pages, which the client's
//! transport joins. Paging is thus the same for every operation, and all pages of an answer show
//! the same state.
//!
//! A request also names the newest protocol version that its client knows. The answer leaves out
//! the QoS properties of later versions, which that client could not parse.
//!
//! A page has 1 MiB. The node holds the whole answer in memory until the last page, about 480 bytes
//! for each proxy.
//!
//! Long answers are encoded and decoded on a blocking thread, one at a time for each connection.
//! Short ones overtake them at both ends, or the client would miss the answers to its probes and
//! take the node for hung.

mod requests;

use std::collections::BTreeSet;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{Sink, SinkExt, Stream, StreamExt, sink, stream};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tarpc::{ClientMessage, Request, Response, Transport, trace};
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio_util::codec::{Encoder, FramedRead, FramedWrite, LengthDelimitedCodec};

pub(crate) use self::requests::Received;
use super::{AdminServiceRequest, AdminServiceResponse};
use crate::room::{Room, Taken};
use crate::types::{Code, Rejection, limits};
use crate::wire::PROTOCOL_VERSION;

type ClientRequest = ClientMessage<AdminServiceRequest>;
type Reply = Response<AdminServiceResponse>;

/// First byte of a page that is followed by another one.
const MORE: u8 = b'+';
/// First byte of the last page of an answer.
const LAST: u8 = b'=';
/// A longer answer is encoded and decoded on a blocking thread.
const SHORT_BYTES_MAX: usize = 32 << 10;
/// The replies that one end of a connection holds: one for each request that runs, and a probe's.
const REPLIES_MAX: usize = limits::ADMIN_REQUESTS_MAX + 1;

/// Held while a long answer is encoded or decoded, and granted in the order of arrival.
type Turn = Arc<tokio::sync::Mutex<()>>;

/// The client's tarpc transport over a stream whose handshake is done.
pub fn client_transport<S>(
    stream: S,
) -> impl Transport<ClientRequest, Reply, TransportError = io::Error> + Send + 'static
where
    S: AsyncRead + AsyncWrite + Send + 'static,
{
    let (reader, writer) = tokio::io::split(stream);
    let texts = stream::try_unfold(FramedRead::new(reader, frames()), |mut frames| async {
        Ok(read_reply(&mut frames).await?.map(|text| (text, frames)))
    });
    let turn = Turn::default();
    let replies =
        texts.map(move |text| decode_reply(text, turn.clone())).buffer_unordered(REPLIES_MAX);
    let requests = FramedWrite::new(writer, RequestEncoder);
    Duplex { incoming: Box::pin(replies), outgoing: Box::pin(requests) }
}

/// The server's tarpc transport over a stream whose handshake is done.
pub fn server_transport<S>(
    stream: S,
    room: Room,
) -> impl Transport<Reply, ClientMessage<Received>, TransportError = io::Error> + Send + 'static
where
    S: AsyncRead + AsyncWrite + Send + 'static,
{
    let (reader, writer) = tokio::io::split(stream);
    let paged = PagedRequests::default();
    let protocol = Arc::new(AtomicU16::new(0));
    let noted = (paged.clone(), protocol.clone());
    let requests = stream::try_unfold(BufReader::new(reader), move |mut reader| {
        let (mut taken, (paged, protocol)) = (room.enter(), noted.clone());
        async move {
            let text = requests::read(&mut reader, &mut taken).await?;
            let request = text.map(|text| decode_request(&text, taken, &paged, &protocol));
            io::Result::Ok(request.transpose()?.map(|request| (request, reader)))
        }
    });
    let out = Box::pin(sink::unfold(FramedWrite::new(writer, frames()), |mut out, reply| async {
        write_reply(&mut out, reply).await.map(|()| out)
    }));
    let encoding = FuturesUnordered::new();
    let replies = ReplySink { paged, protocol, turn: Turn::default(), encoding, out };
    Duplex { incoming: Box::pin(requests), outgoing: Box::pin(replies) }
}

fn frames() -> LengthDelimitedCodec {
    LengthDelimitedCodec::builder().max_frame_length(limits::ADMIN_BYTES_MAX).new_codec()
}

/// The JSON of tarpc's `ClientMessage`, with `pages` and `protocol` added.
#[derive(Serialize, Deserialize)]
enum WireRequest {
    Request {
        context: WireContext,
        id: u64,
        message: Box<AdminServiceRequest>,
        #[serde(default)]
        pages: bool,
        #[serde(default)]
        protocol: u16,
    },
    Cancel {
        #[serde(default)]
        trace_context: trace::Context,
        request_id: u64,
    },
}

/// The JSON of tarpc's `Context`. tarpc itself panics on a deadline that is years away.
#[derive(Serialize, Deserialize)]
struct WireContext {
    #[serde(default = "default_deadline")]
    deadline: Duration,
    trace_context: trace::Context,
}

fn default_deadline() -> Duration {
    Duration::from_secs(10)
}

struct RequestEncoder;

impl Encoder<ClientRequest> for RequestEncoder {
    type Error = io::Error;

    fn encode(&mut self, request: ClientRequest, out: &mut BytesMut) -> io::Result<()> {
        let request = match request {
            ClientMessage::Request(Request { context, id, message }) => {
                let deadline = context.deadline.saturating_duration_since(Instant::now());
                let context = WireContext { deadline, trace_context: context.trace_context };
                let (message, protocol) = (Box::new(message), PROTOCOL_VERSION);
                WireRequest::Request { context, id, message, pages: true, protocol }
            }
            ClientMessage::Cancel { trace_context, request_id } => {
                WireRequest::Cancel { trace_context, request_id }
            }
            _ => return Err(io::Error::other("an admin message of an unknown kind")),
        };
        frames().encode(Bytes::from(serde_json::to_vec(&request)?), out)
    }
}

/// The ids of the unanswered requests that accept pages.
#[derive(Clone, Default)]
struct PagedRequests(Arc<Mutex<BTreeSet<u64>>>);

impl PagedRequests {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.0.lock()
    }
}

fn decode_request(
    frame: &[u8],
    mut room: Taken,
    paged: &PagedRequests,
    client_protocol: &AtomicU16,
) -> io::Result<ClientMessage<Received>> {
    if let Some((id, refusal)) = requests::admit(frame, &mut room)? {
        let message = Received { request: Err(Box::new(refusal)), room };
        let context = tarpc::context::current();
        return Ok(ClientMessage::Request(Request { context, id, message }));
    }
    let mut paged = paged.lock();
    Ok(match requests::parse::<WireRequest>(frame)? {
        WireRequest::Request { context: sent, id, message, pages, protocol } => {
            client_protocol.store(protocol, Ordering::Relaxed);
            if pages {
                paged.insert(id);
            }
            // An expired request is never answered, so its id would stay for ever.
            if paged.len() > limits::ADMIN_PAGED_REQUESTS_MAX {
                paged.pop_first();
            }
            let longest = Duration::from_millis(limits::ADMIN_DEADLINE_MS_MAX);
            let mut context = tarpc::context::current();
            context.deadline = Instant::now() + sent.deadline.min(longest);
            context.trace_context = sent.trace_context;
            ClientMessage::Request(Request {
                context,
                id,
                message: Received { request: Ok(message), room },
            })
        }
        WireRequest::Cancel { trace_context, request_id } => {
            paged.remove(&request_id);
            ClientMessage::Cancel { trace_context, request_id }
        }
    })
}

/// Encodes replies, and writes each as soon as it is encoded.
struct ReplySink {
    paged: PagedRequests,
    /// The newest protocol version that the client knows.
    protocol: Arc<AtomicU16>,
    turn: Turn,
    encoding: FuturesUnordered<BoxFuture<'static, io::Result<EncodedReply>>>,
    out: Pin<Box<dyn Sink<EncodedReply, Error = io::Error> + Send>>,
}

impl Sink<Reply> for ReplySink {
    type Error = io::Error;

    fn poll_ready(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = self.as_mut().poll_flush(cx)?;
        if self.encoding.len() < REPLIES_MAX { Poll::Ready(Ok(())) } else { flushed.map(Ok) }
    }

    fn start_send(self: Pin<&mut Self>, mut reply: Reply) -> io::Result<()> {
        if let Ok(response) = &mut reply.message {
            response.retain_known_properties(self.protocol.load(Ordering::Relaxed));
        }
        let pages = self.paged.lock().remove(&reply.request_id);
        self.encoding.push(Box::pin(EncodedReply::of(reply, pages, self.turn.clone())));
        Ok(())
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            ready!(self.out.as_mut().poll_ready(cx))?;
            match ready!(self.encoding.poll_next_unpin(cx)) {
                Some(reply) => self.out.as_mut().start_send(reply?)?,
                None => return self.out.as_mut().poll_flush(cx),
            }
        }
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.as_mut().poll_flush(cx))?;
        self.out.as_mut().poll_close(cx)
    }
}

struct EncodedReply {
    text: Vec<u8>,
    /// Whether the client accepts pages.
    pages: bool,
}

impl EncodedReply {
    async fn of(reply: Reply, pages: bool, turn: Turn) -> io::Result<EncodedReply> {
        use AdminServiceResponse::{BackupLog, BackupPiece, DeadLetter};
        // serde_json scans a whole string before it writes any of it, and so before the limit applies.
        let has_long_string =
            matches!(reply.message, Ok(BackupLog(_) | BackupPiece(_) | DeadLetter(_)));
        if !has_long_string && let Some(text) = encode_reply(&reply, SHORT_BYTES_MAX as u64) {
            return Ok(EncodedReply { text, pages });
        }
        let max =
            if pages { limits::ADMIN_PAGED_BYTES_MAX } else { limits::ADMIN_BYTES_MAX as u64 };
        let encode = move || match encode_reply(&reply, max) {
            Some(text) => Ok(text),
            None => too_large(reply, pages),
        };
        let _turn = turn.lock().await;
        Ok(EncodedReply { text: off_runtime(encode).await??, pages })
    }
}

async fn write_reply(
    out: &mut (impl Sink<Bytes, Error = io::Error> + Unpin),
    EncodedReply { text, pages }: EncodedReply,
) -> io::Result<()> {
    if !pages || text.len() <= limits::ADMIN_PAGE_BYTES {
        return out.send(text.into()).await;
    }
    let mut pages = text.chunks(limits::ADMIN_PAGE_BYTES);
    while let Some(page) = pages.next() {
        let mark = if pages.len() > 0 { MORE } else { LAST };
        out.send([&[mark][..], page].concat().into()).await?;
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// The JSON of a reply, or `None` if it has more than `max` bytes.
fn encode_reply(reply: &Reply, max: u64) -> Option<Vec<u8>> {
    struct Bounded(Vec<u8>, u64);
    impl io::Write for Bounded {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            if (self.0.len() + bytes.len()) as u64 > self.1 {
                return Err(io::ErrorKind::FileTooLarge.into());
            }
            self.0.extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut text = Bounded(Vec::new(), max);
    serde_json::to_writer(&mut text, reply).ok()?;
    Some(text.0)
}

/// The JSON of the rejection that replaces a reply which is too large for the client.
fn too_large(mut reply: Reply, pages: bool) -> io::Result<Vec<u8>> {
    let (code, size, hint) = match pages {
        true => (Code::NotAllowed, limits::ADMIN_PAGED_BYTES_MAX, "ask for one channel at a time"),
        false => (
            Code::VersionMismatch,
            limits::ADMIN_BYTES_MAX as u64,
            "add \"pages\": true to the request",
        ),
    };
    let why =
        format!("the answer has more than {} MiB, the most that this client takes", size >> 20);
    reply.message = reply.message.map(|response| {
        let operation = response.operation();
        let rejection = match operation.kind().changes() {
            // Any other code would tell the client that nothing was changed.
            true => Rejection::new(Code::TenureLost, format!("the change was made, but {why}")),
            false => Rejection::new(code, why),
        };
        operation.reject(rejection.hint(hint))
    });
    encode_reply(&reply, u64::MAX).ok_or_else(|| io::Error::other("a reply cannot be encoded"))
}

/// The JSON of the next reply, joined from its pages; `None` if the connection ends between replies.
async fn read_reply(
    frames: &mut (impl Stream<Item = io::Result<BytesMut>> + Unpin),
) -> io::Result<Option<Vec<u8>>> {
    let mut text = Vec::new();
    loop {
        let frame = match frames.next().await.transpose()? {
            Some(frame) => frame,
            None if text.is_empty() => return Ok(None),
            None => return Err(io::Error::other("the connection ended between two pages")),
        };
        let (page, is_last) = match frame.split_first() {
            Some((&MORE, page)) => (page, false),
            Some((&LAST, page)) => (page, true),
            _ => (&frame[..], true),
        };
        if (text.len() + page.len()) as u64 > limits::ADMIN_PAGED_BYTES_MAX {
            return Err(io::Error::other("the pages of an answer exceed their limit"));
        }
        text.try_reserve(page.len()).map_err(io::Error::other)?;
        text.extend_from_slice(page);
        if is_last {
            return Ok(Some(text));
        }
        tokio::task::yield_now().await;
    }
}

async fn decode_reply(text: io::Result<Vec<u8>>, turn: Turn) -> io::Result<Reply> {
    if let Ok(text) = &text
        && text.len() <= SHORT_BYTES_MAX
    {
        return Ok(serde_json::from_slice(text)?);
    }
    // An error waits too, because it would discard the answers that arrived before it.
    let _turn = turn.lock().await;
    let text = text?;
    Ok(off_runtime(move || serde_json::from_slice::<Reply>(&text)).await??)
}

/// Runs `work` on a blocking thread. Encoding or decoding a long answer takes too long for a thread
/// that also moves events.
async fn off_runtime<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)
}

/// A stream and a sink as one transport.
struct Duplex<In, Out> {
    incoming: Pin<Box<dyn Stream<Item = io::Result<In>> + Send>>,
    outgoing: Pin<Box<dyn Sink<Out, Error = io::Error> + Send>>,
}

impl<In, Out> Stream for Duplex<In, Out> {
    type Item = io::Result<In>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.incoming.as_mut().poll_next(cx)
    }
}

impl<In, Out> Sink<Out> for Duplex<In, Out> {
    type Error = io::Error;

    fn poll_ready(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.outgoing.as_mut().poll_ready(cx)
    }

    fn start_send(mut self: Pin<&mut Self>, item: Out) -> io::Result<()> {
        self.outgoing.as_mut().start_send(item)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.outgoing.as_mut().poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.outgoing.as_mut().poll_close(cx)
    }
}

#[cfg(test)]
mod tests;
