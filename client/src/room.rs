//! The memory that a node has for requests and their answers, on all its ports together.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

use crate::types::{Code, Rejection};

/// A request of up to this size may use an eighth more than the limit, so that large ones cannot keep it out.
const SMALL_BYTES_MAX: usize = 64 << 10;

tokio::task_local! {
    /// The part for the answer that this task is making, if that may be refused.
    static ANSWER: RefCell<Taken>;
}

/// A limit on bytes, and how many of them are taken. Clones share both.
#[derive(Debug, Clone)]
pub struct Room {
    shared: Arc<Shared>,
    /// What its user has taken, if it is the share of one.
    own: Option<Arc<AtomicUsize>>,
}

#[derive(Debug)]
struct Shared {
    max: AtomicUsize,
    used: AtomicUsize,
    users: Mutex<BTreeMap<String, Arc<AtomicUsize>>>,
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
    /// Other requests of its user have that user's share.
    #[error("this user has taken its half of the node's {max} bytes of memory for requests")]
    Share { max: usize },
    /// It needs more than the whole room.
    #[error("the request would take {bytes} bytes of memory, and this node has {max} for requests")]
    TooLarge { bytes: usize, max: usize },
}

impl Room {
    /// Creates a room of `max` bytes.
    pub fn new(max: usize) -> Room {
        let shared = Shared { max: max.into(), used: 0.into(), users: Mutex::default() };
        Room { shared: Arc::new(shared), own: None }
    }

    /// Changes the limit. What is taken stays taken.
    pub fn set_max(&self, max: usize) {
        self.shared.max.store(max, Relaxed);
    }

    /// The same room for a user, whose parts take at most half of it together. A single one may take more.
    pub fn of_user(&self, name: &str) -> Room {
        let mut users = self.shared.users.lock();
        let own = users.get(name).cloned().unwrap_or_else(|| {
            users.retain(|_, own| Arc::strong_count(own) > 1);
            users.entry(name.into()).or_default().clone()
        });
        Room { shared: self.shared.clone(), own: Some(own) }
    }

    /// A part that has no bytes yet.
    pub fn enter(&self) -> Taken {
        Taken { room: self.clone(), bytes: 0 }
    }

    /// Runs the work of a request that may be refused. What it [reserves](Room::reserve) is taken until it ends.
    pub fn answering<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        ANSWER.scope(RefCell::new(self.enter()), work)
    }

    /// Takes room to make an answer of these events. It does nothing outside [`Room::answering`].
    pub fn reserve(event_bytes: usize) -> Result<(), NoRoom> {
        let reserve = |part: &RefCell<Taken>| part.borrow_mut().fit_events(event_bytes);
        ANSWER.try_with(reserve).unwrap_or(Ok(()))
    }

    fn counters(&self) -> impl Iterator<Item = &AtomicUsize> {
        std::iter::once(&self.shared.used).chain(self.own.as_deref())
    }
}

impl Taken {
    /// The size of this part.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The room that it is a part of.
    pub fn room(&self) -> &Room {
        &self.room
    }

    /// Makes this part `bytes` large. It never waits, because parts that wait to grow could block each other.
    pub fn resize(&mut self, bytes: usize) -> Result<(), NoRoom> {
        let (before, max) = (self.bytes, self.room.shared.max.load(Relaxed));
        if bytes > before && bytes > max {
            return Err(NoRoom::TooLarge { bytes, max });
        }
        self.force(bytes);
        if bytes <= before {
            return Ok(());
        }
        let allowed = if bytes <= SMALL_BYTES_MAX { max + max / 8 } else { max };
        let own = self.room.own.as_ref().map_or(0, |own| own.load(Relaxed));
        // The small requests of its user do not count against a single large one.
        let why = if own > allowed / 2 && own - bytes > SMALL_BYTES_MAX {
            NoRoom::Share { max }
        } else if self.room.shared.used.load(Relaxed) > allowed {
            NoRoom::Busy { max }
        } else {
            return Ok(());
        };
        self.force(before);
        Err(why)
    }

    /// Makes this part as large as an answer. Its caller cannot make that smaller, so a quarter of the room is
    /// enough for any size.
    pub fn fit_answer(&mut self, bytes: usize) -> Result<(), NoRoom> {
        self.resize(bytes.min(self.room.shared.max.load(Relaxed) / 4))?;
        self.force(bytes);
        Ok(())
    }

    /// Makes this part large enough for events of this size, and for the text that is made of them.
    pub fn fit_events(&mut self, event_bytes: usize) -> Result<(), NoRoom> {
        self.fit_answer(self.bytes.max(3 * event_bytes))
    }

    /// Makes this part `bytes` large even beyond the limit, for what cannot be refused any more.
    pub fn force(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        for counter in self.room.counters().filter(|_| bytes != before) {
            // The sum wraps if the part shrinks.
            counter.fetch_add(bytes.wrapping_sub(before), Relaxed);
        }
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        self.force(0);
    }
}

impl NoRoom {
    /// What the sender can do.
    pub fn hint(self) -> &'static str {
        match self {
            NoRoom::Busy { .. } => "try again",
            NoRoom::Share { .. } => "try again, with fewer requests at a time",
            NoRoom::TooLarge { .. } => "send less in one request, or give the node more memory",
        }
    }
}

impl From<NoRoom> for Rejection {
    fn from(why: NoRoom) -> Rejection {
        let code = match why {
            NoRoom::Busy { .. } | NoRoom::Share { .. } => Code::Overloaded,
            NoRoom::TooLarge { .. } => Code::BadRequest,
        };
        Rejection::new(code, why.to_string()).hint(why.hint())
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

    #[test]
    fn a_user_takes_more_than_half_only_with_a_single_request() {
        let max = 64 * SMALL_BYTES_MAX;
        let room = Room::new(max);
        let [mut first, mut second, mut other] =
            ["anna", "anna", "bert"].map(|name| room.of_user(name).enter());
        assert_eq!((first.resize(max), first.resize(max / 4)), (Ok(()), Ok(())));
        assert_eq!(second.resize(max / 4 + 1), Err(NoRoom::Share { max }));
        assert_eq!((second.resize(max / 4), other.resize(max / 2)), (Ok(()), Ok(())));
        assert_eq!(room.of_user("anna").enter().resize(SMALL_BYTES_MAX), Ok(()));
    }

    #[test]
    fn one_answer_may_exceed_the_room_and_then_keeps_out_the_next() {
        let max = 8 * SMALL_BYTES_MAX;
        let room = Room::new(max);
        let [mut small, mut first, mut second] = [(); 3].map(|()| room.enter());
        assert_eq!((small.resize(1), first.fit_answer(2 * max)), (Ok(()), Ok(())));
        assert_eq!(second.fit_answer(2 * max), Err(NoRoom::Busy { max }));
        drop(first);
        assert_eq!(second.fit_answer(2 * max), Ok(()));
    }
}
