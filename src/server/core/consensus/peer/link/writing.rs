//! Writes a link's requests to its connection, within the window and in parts if they are large.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{Call, CallError, REQUEST, Shared, length};
use crate::core::consensus::peer::parts::take_front;
use crate::core::consensus::peer::rpc::{self, PartHead, Request};
use crate::support::env::Runtime;
use crate::support::planted::{Bug, planted};
use crate::transport::{ByteStream, FrameError, FrameOut, Writer};

/// The writing half of a connection.
pub(super) struct CallWriter<'a, S: ByteStream, E> {
    pub writer: &'a mut Writer<S>,
    pub shared: &'a Shared,
    pub env: &'a E,
}

impl<S: ByteStream, E: Runtime> CallWriter<'_, S, E> {
    /// Writes a request. An error ends the connection.
    pub async fn write(&mut self, call: Call) -> Result<(), String> {
        let Call { id, head, bulk } = call;
        let bytes = length(&bulk);
        let mut rest: VecDeque<Bytes> = std::iter::once(head).chain(bulk).collect();
        if bytes == 0 {
            self.feed(id, rest.into())?;
            return self.flush().await;
        }
        let mut part_bytes = self.part_bytes();
        if bytes <= part_bytes {
            return self.write_last(id, rest.into(), bytes).await;
        }
        let total = rest.iter().map(Bytes::len).sum::<usize>();
        let mut offset = 0;
        // The rest of a request is not sent when its caller has given up.
        while self.shared.lock().waiting.contains_key(&id) {
            let part = PartHead { request: id, offset: offset as u32, total: total as u32 };
            if total - offset <= part_bytes {
                rest.push_front(encode(id, part)?);
                return self.write_last(id, rest.into(), total - offset).await;
            }
            self.wait_for_room(part_bytes).await?;
            self.feed_part(part, take_front(&mut rest, part_bytes))?;
            self.flush().await?;
            offset += part_bytes;
            part_bytes = self.part_bytes();
        }
        Ok(())
    }

    /// Writes the message that gets the request's answer.
    async fn write_last(&mut self, id: u64, body: Vec<Bytes>, bytes: usize) -> Result<(), String> {
        self.wait_for_room(bytes).await?;
        if self.feed(id, body)? {
            self.shared.lock().window.sent_request(id, bytes);
        }
        if has_parts() && self.shared.lock().window.wants_receipt() {
            self.feed_part(PartHead::EMPTY, Vec::new())?;
        }
        self.flush().await
    }

    async fn wait_for_room(&mut self, bytes: usize) -> Result<(), String> {
        while !self.shared.lock().window.has_room(bytes) {
            self.shared.room.notified().await;
        }
        if has_parts() && self.shared.lock().window.wants_round_trip(self.env.monotonic()) {
            self.feed_part(PartHead::EMPTY, Vec::new())?;
        }
        Ok(())
    }

    fn part_bytes(&self) -> usize {
        if !has_parts() {
            return usize::MAX;
        }
        self.shared.lock().window.part_bytes(self.env.monotonic())
    }

    /// Queues a part that is answered on arrival.
    fn feed_part(&mut self, part: PartHead, mut body: Vec<Bytes>) -> Result<(), String> {
        let bytes = length(&body);
        let id = self.shared.lock().take_id();
        body.insert(0, encode(id, part)?);
        if self.feed(id, body)? {
            self.shared.lock().window.sent_part(id, bytes, self.env.monotonic());
        }
        Ok(())
    }

    /// Queues a frame, and returns whether it was taken.
    fn feed(&mut self, id: u64, body: Vec<Bytes>) -> Result<bool, String> {
        match self.writer.feed(FrameOut::new(REQUEST, body)) {
            Ok(()) => Ok(true),
            // The caller's fault, not the connection's.
            Err(error @ FrameError::Oversized { .. }) => {
                self.shared.answer(id, Err(CallError::Unreachable(error.to_string())));
                Ok(false)
            }
            Err(error) => Err(error.to_string()),
        }
    }

    async fn flush(&mut self) -> Result<(), String> {
        self.writer.flush().await.map_err(|error| error.to_string())
    }
}

fn has_parts() -> bool {
    !planted(Bug::PatienceIsFlat)
}

fn encode(id: u64, part: PartHead) -> Result<Bytes, String> {
    rpc::encode(id, &Request::Part(part)).map_err(|error| error.to_string())
}
