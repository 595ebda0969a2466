//! The memory that a node has for the requests that it receives, on all its ports together.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// A request of up to this size may use an eighth more than the limit, so that large ones cannot keep it out.
const SMALL_BYTES_MAX: usize = 64 << 10;

/// A limit on bytes, and how many of them are taken. Clones share both.
#[derive(Debug, Clone)]
pub struct Room(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    max: AtomicUsize,
    used: AtomicUsize,
}

/// One request's part of a [`Room`], until it is dropped.
#[derive(Debug)]
pub struct Taken {
    room: Room,
    bytes: usize,
}

/// Why a request does not get the bytes that it needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoRoom {
    /// Other requests have them.
    #[error("this node's {max} bytes of memory for requests are in use")]
    Busy { max: usize },
    /// It needs more than the whole room.
    #[error("the request would take {bytes} bytes of memory, and this node has {max} for requests")]
    TooLarge { bytes: usize, max: usize },
}

impl Room {
    /// Creates a room of `max` bytes.
    pub fn new(max: usize) -> Room {
        Room(Arc::new(Shared { max: max.into(), used: 0.into() }))
    }

    /// Changes the limit. What is taken stays taken.
    pub fn set_max(&self, max: usize) {
        self.0.max.store(max, Relaxed);
    }

    /// A part that has no bytes yet.
    pub fn enter(&self) -> Taken {
        Taken { room: self.clone(), bytes: 0 }
    }
}

impl Taken {
    /// The size of this part.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Makes this part `bytes` large. It never waits, because parts that wait to grow could block each other.
    pub fn resize(&mut self, bytes: usize) -> Result<(), NoRoom> {
        let Shared { max, used } = &*self.room.0;
        if bytes < self.bytes {
            used.fetch_sub(self.bytes - bytes, Relaxed);
        } else if bytes > self.bytes {
            let (max, more) = (max.load(Relaxed), bytes - self.bytes);
            if bytes > max {
                return Err(NoRoom::TooLarge { bytes, max });
            }
            let allowed = if bytes <= SMALL_BYTES_MAX { max + max / 8 } else { max };
            if used.fetch_add(more, Relaxed) + more > allowed {
                used.fetch_sub(more, Relaxed);
                return Err(NoRoom::Busy { max });
            }
        }
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        self.room.0.used.fetch_sub(self.bytes, Relaxed);
    }
}

impl NoRoom {
    /// What the sender can do.
    pub fn hint(self) -> &'static str {
        match self {
            NoRoom::Busy { .. } => "try again",
            NoRoom::TooLarge { .. } => "send less in one request, or give the node more memory",
        }
    }
}

impl From<NoRoom> for std::io::Error {
    fn from(why: NoRoom) -> std::io::Error {
        std::io::Error::other(why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_room_admits_only_small_requests_until_bytes_are_given_back() {
        let max = 8 * SMALL_BYTES_MAX;
        let room = Room::new(max);
        let [mut first, mut second, mut third] = [(); 3].map(|()| room.enter());
        assert_eq!(first.resize(max + 1), Err(NoRoom::TooLarge { bytes: max + 1, max }));
        assert_eq!(first.resize(max), Ok(()));
        assert_eq!(second.resize(SMALL_BYTES_MAX + 1), Err(NoRoom::Busy { max }));
        assert_eq!(second.resize(SMALL_BYTES_MAX), Ok(()));
        assert_eq!(third.resize(1), Err(NoRoom::Busy { max }));
        drop(first);
        assert_eq!((second.resize(0), third.resize(max)), (Ok(()), Ok(())));
    }
}
