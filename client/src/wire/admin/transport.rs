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

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures::{Sink, Stream, StreamExt, sink, stream};
use serde::{Deserialize, Serialize};
use tarpc::{ClientMessage, Request, Response, Transport, trace};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::time::timeout;
use tokio_util::codec::{Encoder, FramedRead, FramedWrite, LengthDelimitedCodec};

pub(crate) use self::requests::Received;
use super::{AdminServiceRequest, AdminServiceResponse, Kind};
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
/// The bytes that the server reads or writes at a time. Each such piece has a time limit.
const PIECE_BYTES: usize = 64 << 10;
/// The replies that a client decodes at a time: one for each request that runs, and a probe's.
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
) -> impl Transport<Response<EncodedReply>, ClientMessage<Received>, TransportError = io::Error>
+ Send
+ 'static
where
    S: AsyncRead + AsyncWrite + Send + 'static,
{
    let pauses = [limits::SESSION_STALL_MS, limits::ANSWER_STALL_MS].map(Duration::from_millis);
    transport_with_pauses(stream, room, pauses)
}

/// The same, with the longest pauses of a client inside a request and inside an answer.
fn transport_with_pauses<S>(
    stream: S,
    room: Room,
    [in_request, in_answer]: [Duration; 2],
) -> impl Transport<Response<EncodedReply>, ClientMessage<Received>, TransportError = io::Error>
+ Send
+ 'static
where
    S: AsyncRead + AsyncWrite + Send + 'static,
{
    let (reader, writer) = tokio::io::split(stream);
    let turn = Turn::default();
    let requests = stream::try_unfold(BufReader::new(reader), move |mut reader| {
        let (mut taken, turn) = (room.enter(), turn.clone());
        async move {
            let text = requests::read(&mut reader, &mut taken, in_request).await?;
            let request = text.map(|text| decode_request(&text, taken, turn));
            io::Result::Ok(request.transpose()?.map(|request| (request, reader)))
        }
    });
    let replies = sink::unfold(writer, move |mut out, reply: Response<EncodedReply>| async move {
        let reply = reply.message.map_err(io::Error::other)?;
        write_reply(&mut out, reply, in_answer).await.map(|()| out)
    });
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

fn decode_request(
    frame: &[u8],
    mut room: Taken,
    turn: Turn,
) -> io::Result<ClientMessage<Received>> {
    let mut context = tarpc::context::current();
    if let Some((id, refusal)) = requests::admit(frame, &mut room)? {
        let form = ReplyForm { id, pages: false, protocol: 0, turn };
        let message = Received { request: Err(Box::new(refusal)), room, form };
        return Ok(ClientMessage::Request(Request { context, id, message }));
    }
    Ok(match requests::parse::<WireRequest>(frame)? {
        WireRequest::Request { context: sent, id, message, pages, protocol } => {
            let longest = Duration::from_millis(limits::ADMIN_DEADLINE_MS_MAX);
            context.deadline = Instant::now() + sent.deadline.min(longest);
            context.trace_context = sent.trace_context;
            let form = ReplyForm { id, pages, protocol, turn };
            let message = Received { request: Ok(message), room, form };
            ClientMessage::Request(Request { context, id, message })
        }
        WireRequest::Cancel { trace_context, request_id } => {
            ClientMessage::Cancel { trace_context, request_id }
        }
    })
}

/// How the reply to one request is encoded.
struct ReplyForm {
    id: u64,
    /// Whether the client accepts pages.
    pages: bool,
    /// The newest protocol version that the client knows.
    protocol: u16,
    turn: Turn,
}

/// A reply, which keeps its room until it is written.
pub struct EncodedReply {
    text: Vec<u8>,
    pages: bool,
    _room: Taken,
}

impl Received {
    /// Has `handle` answer the request, and encodes that. A read whose answer finds no room is refused.
    pub(crate) async fn answer<F: Future<Output = AdminServiceResponse>>(
        self,
        handle: impl FnOnce(AdminServiceRequest) -> F,
    ) -> io::Result<EncodedReply> {
        let Received { request, mut room, form } = self;
        let operation = request.as_ref().ok().map(|request| request.operation());
        let read = operation.filter(|operation| operation.kind() == Kind::Read);
        let work = async {
            let response = match request {
                Ok(request) => handle(*request).await,
                Err(refusal) => *refusal,
            };
            form.encode(response).await
        };
        let mut text = match read {
            Some(_) => room.room().answering(work).await?,
            None => work.await?,
        };
        if let Some(operation) = read
            && let Err(why) = room.fit_answer(text.len())
        {
            text = form.encode(operation.reject(why.into())).await?;
        }
        room.force(text.len());
        Ok(EncodedReply { text, pages: form.pages, _room: room })
    }
}

impl ReplyForm {
    async fn encode(&self, mut response: AdminServiceResponse) -> io::Result<Vec<u8>> {
        use AdminServiceResponse::{BackupLog, BackupPiece, DeadLetter, NodeLog};
        response.retain_known_properties(self.protocol);
        // serde_json scans a whole string before it writes any of it, and so before the limit applies.
        let has_long_string =
            matches!(response, BackupLog(_) | NodeLog(_) | BackupPiece(_) | DeadLetter(_));
        let (reply, pages) = (Reply { request_id: self.id, message: Ok(response) }, self.pages);
        if !has_long_string && let Some(text) = encode_reply(&reply, SHORT_BYTES_MAX as u64) {
            return Ok(text);
        }
        let max =
            if pages { limits::ADMIN_PAGED_BYTES_MAX } else { limits::ADMIN_BYTES_MAX as u64 };
        let encode = move || match encode_reply(&reply, max) {
            Some(text) => Ok(text),
            None => too_large(reply, pages),
        };
        let _turn = self.turn.lock().await;
        off_runtime(encode).await?
    }
}

async fn write_reply(
    out: &mut (impl AsyncWrite + Unpin),
    reply: EncodedReply,
    pause: Duration,
) -> io::Result<()> {
    if !reply.pages || reply.text.len() <= limits::ADMIN_PAGE_BYTES {
        return write_frame(out, &[], &reply.text, pause).await;
    }
    let mut pages = reply.text.chunks(limits::ADMIN_PAGE_BYTES);
    while let Some(page) = pages.next() {
        let mark = if pages.len() > 0 { MORE } else { LAST };
        write_frame(out, &[mark], page, pause).await?;
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// Fails if the client stops reading, because it would keep its room from the others.
async fn write_frame(
    out: &mut (impl AsyncWrite + Unpin),
    mark: &[u8],
    text: &[u8],
    pause: Duration,
) -> io::Result<()> {
    let length = ((mark.len() + text.len()) as u32).to_be_bytes();
    let (start, rest) = text.split_at(text.len().min(PIECE_BYTES));
    timeout(pause, out.write_all(&[&length[..], mark, start].concat())).await??;
    for piece in rest.chunks(PIECE_BYTES) {
        timeout(pause, out.write_all(piece)).await??;
    }
    timeout(pause, out.flush()).await?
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
