//! The pages of one channel, found by sequence.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::page::Page;
use super::recent::Recent;
use super::sealed::SealedPage;
use super::waits::Places;
use crate::types::{Seq, SeqRange};

/// The most changes that are remembered. A reader that is further behind reads the whole channel.
const CHANGES_MAX: usize = 64;

/// Sealed pages by their last sequence.
type Sealed = BTreeMap<Seq, Arc<SealedPage>>;

/// The sealed and the loaded pages of a channel. No two overlap.
#[derive(Debug, Clone, Default)]
pub(crate) struct Pages {
    /// Shared as a whole, because a transaction clones its channels.
    pub(super) sealed: Arc<Sealed>,
    /// The pages whose records are in memory too, by their last sequence. Such a page ends with the first of
    /// its events that is no longer retained, and its chunks are then like any other.
    pub(super) loaded: BTreeMap<Seq, Arc<Page>>,
    /// The retained events in sealed pages; derived.
    pub(super) sealed_events: u64,
    /// The ranges of the pages that were sealed or loaded.
    changed: Recent<SeqRange, CHANGES_MAX>,
}

/// The pages of a channel in a snapshot.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoredPages {
    sealed: Vec<SealedPage>,
    loaded: Vec<Page>,
}

impl Pages {
    pub fn is_empty(&self) -> bool {
        self.sealed.is_empty() && self.loaded.is_empty()
    }

    /// The sealed pages that end at or after `from`, ascending.
    pub fn sealed_from(&self, from: Seq) -> impl Iterator<Item = &SealedPage> {
        self.sealed.range(from..).map(|(_, sealed)| &**sealed)
    }

    /// The sealed page whose range has this sequence.
    pub fn sealed_at(&self, seq: Seq) -> Option<&SealedPage> {
        self.sealed_from(seq).next().filter(|sealed| sealed.page.range.first <= seq)
    }

    /// The loaded pages that end at or after `from`, ascending.
    pub fn loaded_from(&self, from: Seq) -> impl Iterator<Item = &Page> {
        self.loaded.range(from..).map(|(_, page)| &**page)
    }

    /// The loaded page whose range has this sequence.
    pub fn loaded_at(&self, seq: Seq) -> Option<&Page> {
        self.loaded_from(seq).next().filter(|page| page.range.first <= seq)
    }

    /// The sealed pages, and then the loaded ones.
    pub fn all(&self) -> impl Iterator<Item = &Page> {
        self.sealed_from(0).map(|sealed| &sealed.page).chain(self.loaded_from(0))
    }

    /// Ends the loaded page that has this sequence, if there is one.
    pub fn end_loaded(&mut self, seq: Seq) {
        if let Some(last) = self.loaded_at(seq).map(|page| page.range.last) {
            self.loaded.remove(&last);
        }
    }

    /// The parts of `range` outside the sealed pages, ascending.
    pub fn unsealed(&self, range: SeqRange) -> Vec<SeqRange> {
        let mut parts = Vec::new();
        let mut first = range.first;
        for sealed in self.sealed_from(range.first) {
            parts.push(SeqRange { first, last: range.last.min(sealed.page.range.first - 1) });
            first = sealed.page.range.last + 1;
        }
        parts.push(SeqRange { first, last: range.last });
        parts.retain(|part| !part.is_empty());
        parts
    }

    pub(super) fn note_change(&mut self, range: SeqRange) {
        self.changed.push(range);
    }

    /// A number that rises whenever a page is sealed or loaded.
    pub fn changes(&self) -> u64 {
        self.changed.count()
    }

    /// The pages that were sealed or loaded since that number was `known`, if they are all remembered.
    pub fn changed_since(&self, known: u64) -> Option<Vec<SeqRange>> {
        self.changed.since(known)
    }

    /// This part of the state hash; 0 without pages.
    pub fn hash(&self) -> u64 {
        let loaded = self.loaded_from(0).map(|page| page.term);
        self.sealed_from(0).map(SealedPage::hash).chain(loaded).fold(0, u64::wrapping_add)
    }

    pub fn stored(&self) -> StoredPages {
        StoredPages {
            sealed: self.sealed_from(0).cloned().collect(),
            loaded: self.loaded_from(0).cloned().collect(),
        }
    }

    /// Notes that the records of the decoded page that ends at `last` have provenances.
    pub fn restore_provenances(&mut self, last: Seq) {
        let sealed = Arc::make_mut(&mut self.sealed).get_mut(&last);
        let sealed = sealed.map(|sealed| &mut Arc::make_mut(sealed).page);
        if let Some(page) = sealed.or(self.loaded.get_mut(&last).map(Arc::make_mut)) {
            page.has_provenances = true;
        }
    }

    /// Decoded pages, without their derived fields.
    pub fn restored(stored: StoredPages) -> Pages {
        let sealed =
            stored.sealed.into_iter().map(|sealed| (sealed.page.range.last, Arc::new(sealed)));
        let loaded = stored.loaded.into_iter().map(|page| (page.range.last, Arc::new(page)));
        Pages { sealed: Arc::new(sealed.collect()), loaded: loaded.collect(), ..Pages::default() }
    }
}

/// Sorts ranges of sequences into the sealed pages that they touch, so that each page is changed once.
pub(super) struct PageParts {
    /// `None` for a channel without sealed pages, which then pays nothing.
    sealed: Option<Arc<Sealed>>,
    parts: BTreeMap<Seq, Places>,
}

impl PageParts {
    pub fn new(pages: &Pages) -> PageParts {
        let sealed = (!pages.sealed.is_empty()).then(|| pages.sealed.clone());
        PageParts { sealed, parts: BTreeMap::new() }
    }

    pub fn add(&mut self, range: SeqRange) {
        let Some(pages) = self.sealed.as_ref().filter(|_| !range.is_empty()) else { return };
        let later = pages.range(range.first..);
        for (last, sealed) in later.take_while(|(_, sealed)| sealed.page.range.first <= range.last)
        {
            let from = sealed.place(range.first.max(sealed.page.range.first));
            let to = sealed.place(range.last.min(*last)) + 1;
            self.parts.entry(*last).or_insert_with(|| Places::none(sealed.len())).insert(from..to);
        }
    }

    /// The places in each page, by the page's last sequence.
    pub fn finish(self) -> BTreeMap<Seq, Places> {
        self.parts
    }
}
