//! The input is a stream of frames, and also the kind and the body of one message.
#![no_main]

use std::fmt::Debug;

use aqueduct::unstable::transport::{Frame, FrameOut, FrameReader, FrameWriter};
use aqueduct::unstable::types::limits::{EVENT_BYTES_CEILING, FRAME_BYTES_MAX};
use aqueduct::unstable::wire::{
    ClientMessage, Encoded, EventsBlock, Greeting, Hello, ServerMessage, WireError,
};
use bytes::Bytes;
use futures::FutureExt;
use tokio::io::AsyncReadExt;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    aqueduct_fuzz::limit_memory(input, aqueduct_fuzz::MEMORY_BYTES);
    let Some((&kind, body)) = input.split_first() else { return };
    let body = Bytes::copy_from_slice(body);
    assert_eq!(read(input, 0), read(input, input.len() / 2));

    let mut stream = Vec::new();
    let frame = FrameOut::new(kind, vec![body.clone()]);
    FrameWriter::new(&mut stream, FRAME_BYTES_MAX).write([frame]).now_or_never().unwrap().unwrap();
    assert_eq!(read(&stream, stream.len() / 2), [Frame { kind, flags: 0, body: body.clone() }]);

    round_trip(kind, &body, Hello::decode, Hello::encode);
    round_trip(kind, &body, Greeting::decode, Greeting::encode);
    round_trip(kind, &body, ServerMessage::decode, ServerMessage::encode);
    let message = round_trip(kind, &body, ClientMessage::decode, ClientMessage::encode);
    if let Some(ClientMessage::Publish(publish)) = message
        && let Ok(block) = EventsBlock::check(publish.events, publish.count, EVENT_BYTES_CEILING)
    {
        assert_eq!(block.events().count(), publish.count as usize);
        for event in block.events() {
            assert_eq!(event.unrouted().undated().untimed().unkeyed().sections(), event.sections());
            assert_eq!(event.decode().is_ok(), event.header().is_ok());
        }
    }
});

/// The frames before the first error, of a stream that arrives in two pieces.
fn read(stream: &[u8], cut: usize) -> Vec<Frame> {
    let (first, second) = stream.split_at(cut);
    let mut reader = FrameReader::new(first.chain(second), FRAME_BYTES_MAX);
    std::iter::from_fn(|| reader.read().now_or_never().unwrap().ok()?).collect()
}

fn round_trip<T: Debug + PartialEq>(
    kind: u8,
    body: &Bytes,
    decode: fn(u8, Bytes) -> Result<T, WireError>,
    encode: fn(&T) -> Encoded,
) -> Option<T> {
    let message = decode(kind, body.clone()).ok()?;
    let (kind, parts) = encode(&message);
    assert_eq!(decode(kind, parts.concat().into()).as_ref(), Ok(&message));
    Some(message)
}
