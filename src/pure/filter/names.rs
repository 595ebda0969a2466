//! Looks in events for the names that a filter reads. One that no event has is probably mistyped.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use super::explain::{QUOTE_BYTES_MAX, one_line};
use super::syntax::{Kind, Place, Reference};
use super::{Filter, Subject};

/// The names that are looked for, from the first. Each has a bit in [`Names::unseen`].
const NAMES_MAX: usize = u32::BITS as usize;

/// Some names of filters, and which of them an event has had. The jobs of a filter share it, and run
/// one after another.
#[derive(Debug, Default)]
pub struct Names {
    /// Each place with its name as it is written.
    sought: Vec<(Place, String)>,
    unseen: AtomicU32,
    searched: AtomicU64,
}

impl Names {
    /// All names in the filter.
    pub fn read_by(filter: &Filter) -> Names {
        let mut names = Names::default();
        references(filter).into_iter().for_each(|(read, _)| names.add(filter, read));
        names
    }

    /// The names that the filters read, and never test with `EXISTS`.
    pub fn required_by(filters: &[&Filter]) -> Names {
        let all = Vec::from_iter(filters.iter().map(|filter| (*filter, references(filter))));
        let tested = all.iter().flat_map(|(_, reads)| reads).filter(|(_, is_test)| *is_test);
        let optional = Vec::from_iter(tested.map(|(read, _)| &read.place));
        let mut names = Names::default();
        for (filter, reads) in &all {
            let required = reads.iter().filter(|(read, _)| !optional.contains(&&read.place));
            required.for_each(|(read, _)| names.add(filter, read));
        }
        names
    }

    fn add(&mut self, filter: &Filter, read: &Reference) {
        let count = self.sought.len();
        if count < NAMES_MAX && self.sought.iter().all(|(place, _)| *place != read.place) {
            *self.unseen.get_mut() |= 1 << count;
            let name = one_line(read.span.of(&filter.text), QUOTE_BYTES_MAX);
            self.sought.push((read.place.clone(), name));
        }
    }

    /// Whether each name was in some event.
    #[inline]
    pub fn are_found(&self) -> bool {
        self.unseen.load(Ordering::Relaxed) == 0
    }

    /// Notes the names that the event has, and counts it. Returns the steps of that.
    pub fn search(&self, subject: &Subject) -> usize {
        self.searched.fetch_add(1, Ordering::Relaxed);
        self.note(subject)
    }

    /// The same without counting the event.
    pub(super) fn note(&self, subject: &Subject) -> usize {
        let mut steps = 0;
        for (at, (place, _)) in self.remaining() {
            // If the event cannot be read, the filter fails for it, which is reported otherwise.
            if subject.exists(place, &mut steps) != Ok(false) {
                self.unseen.fetch_and(!(1 << at), Ordering::Relaxed);
            }
        }
        steps
    }

    /// The number of events that were searched.
    pub fn searched(&self) -> u64 {
        self.searched.load(Ordering::Relaxed)
    }

    /// The names that no event has had, as they are written.
    pub fn unseen(&self) -> impl Iterator<Item = &str> {
        self.remaining().map(|(_, (_, name))| name.as_str())
    }

    fn remaining(&self) -> impl Iterator<Item = (usize, &(Place, String))> {
        let unseen = self.unseen.load(Ordering::Relaxed);
        self.sought.iter().enumerate().filter(move |(at, _)| unseen & (1 << at) != 0)
    }
}

/// Each name in the filter, and whether `EXISTS` stands before it.
pub(super) fn references(filter: &Filter) -> Vec<(&Reference, bool)> {
    let mut found = Vec::new();
    filter.root.walk(&mut |expr| match &expr.kind {
        Kind::Read(read) => found.push((read, false)),
        Kind::Exists(read) => found.push((read, true)),
        _ => {}
    });
    found
}
