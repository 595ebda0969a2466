//! Chooses which answers of a store are wrong.

use std::collections::BTreeSet;

use super::requests::Asked;

/// The message of every error that is injected.
pub const ERROR_TEXT: &str = "the store has a fault";

/// What a store does instead of answering rightly and at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreFault {
    /// Status 500 or 503. The request may have taken effect.
    Error,
    /// An error with status 200. The request has no effect.
    ErrorAsSuccess,
    /// Status 404 for a read, whether or not the object exists.
    NotFound,
    /// A listing ends early, and says that it is complete.
    ShortListing,
    /// A listing lacks the last changes.
    StaleListing,
    /// The request waits for up to a second.
    Delay,
    /// The connection closes without an answer. The request may have taken effect.
    Close,
    /// The connection stays open without an answer. The request may have taken effect.
    Silence,
}

impl StoreFault {
    /// Every kind.
    pub const ALL: [StoreFault; 8] = [
        StoreFault::Error,
        StoreFault::ErrorAsSuccess,
        StoreFault::NotFound,
        StoreFault::ShortListing,
        StoreFault::StaleListing,
        StoreFault::Delay,
        StoreFault::Close,
        StoreFault::Silence,
    ];

    fn fits(self, asked: &Asked) -> bool {
        match self {
            StoreFault::NotFound => matches!(asked, Asked::Get { .. }),
            StoreFault::ShortListing => matches!(asked, Asked::List(_)),
            StoreFault::StaleListing => matches!(asked, Asked::List(page) if page.is_first),
            _ => true,
        }
    }

    /// Whether nothing in the answer shows that it is wrong.
    fn looks_right(self, asked: &Asked) -> bool {
        match self {
            StoreFault::NotFound | StoreFault::ShortListing | StoreFault::StaleListing => true,
            StoreFault::ErrorAsSuccess => matches!(asked, Asked::Get { is_head: true, .. }),
            _ => false,
        }
    }
}

/// The faults of one endpoint.
pub(super) struct Faults {
    rng: fastrand::Rng,
    kinds: Vec<StoreFault>,
    percent: u8,
    /// The keys and prefixes whose last answer was wrong and looked right. Their next one is not, because no
    /// program can tell a store that repeats such an answer from one that has lost the objects.
    misreported: BTreeSet<String>,
}

impl Faults {
    pub fn new(seed: u64, kinds: &[StoreFault], percent: u8) -> Faults {
        let rng = fastrand::Rng::with_seed(seed);
        Faults { rng, kinds: kinds.to_vec(), percent, misreported: BTreeSet::new() }
    }

    /// The fault for a request, and a random number for its details.
    pub fn draw(&mut self, asked: &Asked) -> Option<(StoreFault, usize)> {
        if self.rng.u8(..100) >= self.percent {
            return None;
        }
        let fitting = Vec::from_iter(self.kinds.iter().copied().filter(|kind| kind.fits(asked)));
        let fault = self.rng.choice(fitting)?;
        if fault.looks_right(asked) && !self.misreported.insert(asked.subject().into()) {
            return None;
        }
        // Each one costs a client its whole timeout.
        if fault == StoreFault::Silence {
            self.kinds.retain(|kind| *kind != fault);
        }
        Some((fault, usize::from(self.rng.u16(..))))
    }

    /// Notes that an object, or a listing up to its end, was reported rightly.
    pub fn note_right(&mut self, asked: &Asked) {
        self.misreported.remove(asked.subject());
    }
}
