//! The encoding of calls and answers: a length of four bytes, then postcard.

use std::io;
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tarpc::context::Context;
use tarpc::{ClientMessage, Request, Response};
use tokio_util::codec::{Decoder, Encoder};

use super::CALL_BYTES_MAX;
use super::service::{FramesRequest, FramesResponse};

const LENGTH_BYTES: usize = 4;
/// The frames of one call, with its id, method and length.
const MESSAGE_BYTES_MAX: usize = CALL_BYTES_MAX + 32;
/// tarpc needs a deadline, but a call should wait for as long as its connection lives.
const CALL_TIME_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// The context of every call. It is not sent, because tarpc panics on some deadlines.
pub(super) fn context() -> Context {
    let mut context = Context::current();
    context.deadline = Instant::now() + CALL_TIME_MAX;
    context
}

/// Writes calls and reads answers.
pub(super) struct ClientCodec;

/// Reads calls and writes answers.
pub(super) struct ServerCodec;

impl Encoder<ClientMessage<FramesRequest>> for ClientCodec {
    type Error = io::Error;

    fn encode(&mut self, call: ClientMessage<FramesRequest>, to: &mut BytesMut) -> io::Result<()> {
        match call {
            ClientMessage::Request(Request { id, message, .. }) => write(&(id, message), to),
            // A call is cancelled only when the connection closes.
            _ => Ok(()),
        }
    }
}

impl Decoder for ClientCodec {
    type Item = Response<FramesResponse>;
    type Error = io::Error;

    fn decode(&mut self, from: &mut BytesMut) -> io::Result<Option<Self::Item>> {
        Ok(read(from)?.map(|(request_id, answer)| Response { request_id, message: Ok(answer) }))
    }
}

impl Encoder<Response<FramesResponse>> for ServerCodec {
    type Error = io::Error;

    fn encode(&mut self, answer: Response<FramesResponse>, to: &mut BytesMut) -> io::Result<()> {
        write(&(answer.request_id, answer.message.map_err(io::Error::other)?), to)
    }
}

impl Decoder for ServerCodec {
    type Item = ClientMessage<FramesRequest>;
    type Error = io::Error;

    fn decode(&mut self, from: &mut BytesMut) -> io::Result<Option<Self::Item>> {
        let call = |(id, message)| Request { context: context(), id, message };
        Ok(read(from)?.map(call).map(ClientMessage::Request))
    }

    /// The end is an error, because tarpc would otherwise wait for the open calls to be answered.
    fn decode_eof(&mut self, from: &mut BytesMut) -> io::Result<Option<Self::Item>> {
        self.decode(from)?.map(Some).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }
}

fn write(message: &impl Serialize, to: &mut BytesMut) -> io::Result<()> {
    let start = to.len();
    to.put_u32_le(0);
    postcard::to_io(message, (&mut *to).writer()).map_err(io::Error::other)?;
    let length = (to.len() - start - LENGTH_BYTES) as u32;
    to[start..start + LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
    Ok(())
}

fn read<T: DeserializeOwned>(from: &mut BytesMut) -> io::Result<Option<T>> {
    let Some(length) = from.first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
    let length = u32::from_le_bytes(*length) as usize;
    if length > MESSAGE_BYTES_MAX {
        return Err(io::Error::other(format!("an rpc message announces {length} bytes")));
    }
    let end = LENGTH_BYTES + length;
    if from.len() < end {
        from.reserve(end - from.len());
        return Ok(None);
    }
    let message = postcard::from_bytes(&from[LENGTH_BYTES..end]).map_err(io::Error::other)?;
    from.advance(end);
    Ok(Some(message))
}
