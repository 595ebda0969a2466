//! Cuts a request that is too large for the [window](super::window) into parts, and joins them.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

use crate::types::limits::PEER_FRAME_BYTES_MAX;

use super::rpc::PartHead;

/// Removes the first `bytes` bytes from `buffers` and returns them, without copying.
pub(super) fn take_front(buffers: &mut VecDeque<Bytes>, mut bytes: usize) -> Vec<Bytes> {
    let mut taken = Vec::new();
    while bytes > 0
        && let Some(mut buffer) = buffers.pop_front()
    {
        if buffer.len() > bytes {
            buffers.push_front(buffer.split_off(bytes));
        }
        bytes -= buffer.len();
        taken.push(buffer);
    }
    taken
}

/// Joins the parts that arrive on one connection. It holds one request, of at most a frame's size.
#[derive(Debug, Default)]
pub(super) struct Assembler {
    /// The number and the length of the request, and what has arrived of it.
    begun: Option<((u64, u32), BytesMut)>,
}

impl Assembler {
    /// Adds a part, and returns the encoded request if that completes it. A first part replaces an
    /// unfinished request, whose sender has given up.
    pub fn add(&mut self, head: PartHead, part: &[u8]) -> Result<Option<Bytes>, String> {
        let PartHead { request, offset, total } = head;
        let end = offset as usize + part.len();
        if total as usize > PEER_FRAME_BYTES_MAX || end > total as usize {
            return Err(format!("a part ends at byte {end} of a request of {total} bytes"));
        }
        if part.is_empty() {
            return Ok(None);
        }
        if offset == 0 {
            self.begun = Some(((request, total), BytesMut::with_capacity(total as usize)));
        }
        match &mut self.begun {
            Some((of, arrived)) if *of == (request, total) && arrived.len() == offset as usize => {
                arrived.extend_from_slice(part);
            }
            _ => return Err(format!("the parts before byte {offset} of the request are missing")),
        }
        Ok(self.begun.take_if(|_| end == total as usize).map(|(_, whole)| whole.freeze()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_of_any_size_add_up_to_the_request() {
        for size in 1..9 {
            let mut rest = VecDeque::from(["abc", "", "d", "efgh"].map(Bytes::from));
            let (mut assembler, mut whole) = (Assembler::default(), None);
            for offset in (0..8).step_by(size) {
                assert_eq!(whole, None);
                let head = PartHead { request: 1, offset, total: 8 };
                assert_eq!(assembler.add(head, &[]), Ok(None));
                whole = assembler.add(head, &take_front(&mut rest, size).concat()).unwrap();
            }
            assert_eq!(whole, Some(Bytes::from("abcdefgh")));
        }
    }

    #[test]
    fn a_part_that_does_not_continue_the_request_is_refused() {
        let mut assembler = Assembler::default();
        let mut add = |request, offset, total, part: &str| {
            assembler.add(PartHead { request, offset, total }, part.as_bytes())
        };
        assert!(add(1, 2, 4, "cd").is_err(), "it began on another connection");
        assert!(add(1, 0, u32::MAX, "ab").is_err(), "no frame is so large");
        assert_eq!(add(1, 0, 4, "ab"), Ok(None));
        assert_eq!(add(2, 0, 4, "AB"), Ok(None));
        assert!(add(1, 2, 4, "cd").is_err(), "it was replaced");
        assert!(add(2, 3, 4, "D").is_err(), "a gap");
        assert!(add(2, 2, 4, "CDE").is_err(), "beyond the end");
        assert!(add(2, 2, 3, "C").is_err(), "another length");
        assert_eq!(add(2, 2, 4, "CD"), Ok(Some("ABCD".into())));
    }
}
