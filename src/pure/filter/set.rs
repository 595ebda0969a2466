//! The evaluation of a batch of events for many selectors.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use aqueduct_types::unstable::shorten;

use super::index::{Group, Index};
use super::limits::CALL_STEPS_MAX;
use super::selector::Failure;
use super::{Origin, Selector, Subject};
use crate::types::{EventBytes, FilterError, OnFilterError, Seq, SeqRanges, limits};

/// Up to this many members are evaluated without the index.
const FEW: usize = 2;
/// The steps of putting an error into words, besides evaluating its operand again.
const MESSAGE_STEPS: usize = 1024;

/// The selectors of the consumers of one channel. Its *members* are named by their positions.
#[derive(Debug)]
pub struct SelectorSet {
    selectors: Vec<Arc<Selector>>,
    index: OnceLock<Index>,
}

/// A part of a [`SelectorSet`], as ascending positions.
#[derive(Debug, Clone)]
pub enum Members {
    /// All members but these.
    AllExcept(Vec<usize>),
    /// Only these members.
    Only(Vec<usize>),
}

impl Members {
    fn contains(&self, member: usize) -> bool {
        match self {
            Members::AllExcept(excluded) => excluded.binary_search(&member).is_err(),
            Members::Only(included) => included.binary_search(&member).is_ok(),
        }
    }
}

/// The results of one member for a batch of events.
#[derive(Debug, Default, Clone, PartialEq)]
pub struct Matches {
    /// The events that passed, and under [`OnFilterError::Deliver`] those whose evaluation failed.
    pub passed: SeqRanges,
    /// The events whose evaluation failed.
    pub errors: SeqRanges,
    /// The error of the last of them.
    pub latest_error: Option<FilterError>,
    /// Under [`OnFilterError::DeadLetter`], each event whose evaluation failed, with its reason.
    pub dead_letters: Vec<(Seq, String)>,
    /// The first event that was not evaluated for this member; nor were the later ones.
    pub stopped_at: Option<Seq>,
}

impl SelectorSet {
    /// Creates a set. Its index is built when it is first needed.
    pub fn new(selectors: Vec<Arc<Selector>>) -> SelectorSet {
        SelectorSet { selectors, index: OnceLock::new() }
    }

    /// Evaluates ascending events. Returns the members whose [`Matches`] is not the default, in
    /// ascending order.
    ///
    /// A member stops once it has taken [`CALL_STEPS_MAX`] steps, which is after one event at the
    /// earliest. A member whose filter does not parse stops at the first event.
    pub fn evaluate(
        &self,
        members: &Members,
        origin: &Origin,
        events: &[(Seq, EventBytes)],
    ) -> Vec<(usize, Matches)> {
        let Some((first, _)) = events.first() else { return Vec::new() };
        let few = self.few(members);
        let index = few.as_ref().unwrap_or_else(|| self.index());
        let mut batch = Batch { selectors: &self.selectors, members, progress: BTreeMap::new() };
        batch.stop(&index.unparsed, *first);
        let mut ungrouped = index.ungrouped.clone();
        ungrouped.retain(|member| members.contains(*member));
        let is_needed = |group: &&Group| group.members.iter().any(|m| members.contains(*m));
        let mut groups: Vec<_> = index.groups.iter().filter(is_needed).map(|g| (g, 0)).collect();
        for (at, (seq, event)) in events.iter().enumerate() {
            let event = Current { subject: &Subject::new(event, origin, *seq), seq: *seq, at };
            ungrouped.retain(|member| batch.evaluate(*member, event));
            groups.retain_mut(|(group, steps)| batch.evaluate_group(group, steps, event));
        }
        batch.finish(origin, events)
    }

    fn index(&self) -> &Index {
        self.index.get_or_init(|| Index::new(&self.selectors))
    }

    /// An index without groups, if the members are few.
    fn few(&self, members: &Members) -> Option<Index> {
        let Members::Only(only) = members else { return None };
        let known = only.iter().filter(|member| **member < self.selectors.len());
        (only.len() <= FEW).then(|| {
            let (ungrouped, unparsed) = known.partition(|m| self.selectors[**m].stages().is_ok());
            Index { groups: Vec::new(), ungrouped, unparsed }
        })
    }
}

/// The event that is being evaluated, which is at position `at` of the batch.
#[derive(Clone, Copy)]
struct Current<'s, 'e> {
    subject: &'s Subject<'e>,
    seq: Seq,
    at: usize,
}

/// The state of one call. It has entries only for the members that were evaluated.
struct Batch<'a> {
    selectors: &'a [Arc<Selector>],
    members: &'a Members,
    progress: BTreeMap<usize, Progress<'a>>,
}

#[derive(Default)]
struct Progress<'a> {
    matches: Matches,
    steps: usize,
    /// The latest failure, with the position of its event. Only that one is put into words.
    failure: Option<(usize, Failure<'a>)>,
}

impl Batch<'_> {
    /// Returns whether the group goes on. `steps` counts the work that its members share.
    fn evaluate_group(&mut self, group: &Group, steps: &mut usize, event: Current) -> bool {
        if *steps >= CALL_STEPS_MAX {
            self.stop(&group.members, event.seq);
            return false;
        }
        let candidates = group.candidates(event.subject, steps);
        // Members that are evaluated only for events that lack the key must learn that others have it.
        if candidates.len() < group.members.len()
            && (group.skipped.fetch_add(1, Ordering::Relaxed) + 1).is_power_of_two()
        {
            let sought = group.members.iter().filter_map(|m| self.selectors[*m].sought_names());
            *steps += sought.map(|names| names.note(event.subject)).sum::<usize>();
        }
        for &member in candidates {
            if self.members.contains(member) {
                self.evaluate(member, event);
            }
        }
        true
    }

    /// Returns whether the member goes on.
    fn evaluate(&mut self, member: usize, Current { subject, seq, at }: Current) -> bool {
        let selector = &self.selectors[member];
        let Progress { matches, steps, failure } = self.progress.entry(member).or_default();
        if *steps >= CALL_STEPS_MAX {
            matches.stopped_at.get_or_insert(seq);
            return false;
        }
        match selector.selects(subject, steps) {
            Ok(true) => matches.passed.insert(seq),
            Ok(false) => {}
            Err(failed) => {
                matches.errors.insert(seq);
                *failure = Some((at, failed));
                match selector.on_error() {
                    OnFilterError::Skip => {}
                    OnFilterError::Deliver => matches.passed.insert(seq),
                    OnFilterError::DeadLetter => {
                        *steps += MESSAGE_STEPS;
                        matches.dead_letters.push((seq, reason(&failed.describe(subject, seq))));
                    }
                }
            }
        }
        true
    }

    fn stop(&mut self, members: &[usize], seq: Seq) {
        for &member in members.iter().filter(|member| self.members.contains(**member)) {
            self.progress.entry(member).or_default().matches.stopped_at.get_or_insert(seq);
        }
    }

    fn finish(mut self, origin: &Origin, events: &[(Seq, EventBytes)]) -> Vec<(usize, Matches)> {
        let failed = self.progress.values_mut();
        let mut failed: Vec<_> =
            failed.filter_map(|p| Some((p.failure?, &mut p.matches))).collect();
        // By event, so that each is scanned once more at most.
        failed.sort_by_key(|((at, _), _)| *at);
        for same_event in failed.chunk_by_mut(|((one, _), _), ((other, _), _)| one == other) {
            let (seq, event) = &events[same_event[0].0.0];
            let subject = Subject::new(event, origin, *seq);
            for ((_, failure), matches) in same_event {
                matches.latest_error = Some(failure.describe(&subject, *seq));
            }
        }
        let all = self.progress.into_iter().map(|(member, progress)| (member, progress.matches));
        all.filter(|(_, matches)| *matches != Matches::default()).collect()
    }
}

const REASON_PREFIX: &str = "filter error (";

/// Whether a dead letter with this reason was made by `on_filter_error`.
pub fn is_error_reason(reason: &str) -> bool {
    reason.starts_with(REASON_PREFIX)
}

/// The reason that is stored with a dead letter.
fn reason(error: &FilterError) -> String {
    let reason = format!("{REASON_PREFIX}{}): {}", error.kind, error.message);
    shorten(&reason, limits::DEAD_LETTER_REASON_BYTES_MAX).into_owned()
}
