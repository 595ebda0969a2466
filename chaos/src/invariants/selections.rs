//! Infers which filters and which `on_filter_error` a consumer can have had, and what they do with
//! an event.
//!
//! Changes take effect in the order of their requests, or never. So the possible values of a setting
//! are that of the last change that is certain, and those of later changes that are doubtful.

use super::definitions::{Change, Effect, Moment};
use crate::history::{Content, Definition, Ending, ON_FILTER_ERROR, Predicate};

/// The part of a run in which a selection was in force.
#[derive(Debug, Clone, Copy)]
pub(super) enum When {
    /// A delivery was decided, by a leader that had accepted an event published at `after`.
    Delivering(Moment),
    /// A log entry was applied, no later than `before`.
    Applying { index: u64, before: u64 },
    /// Any time from this one on.
    Since(u64),
}

impl When {
    fn effect(self, change: &Change) -> Effect {
        let (has_begun, is_ahead) = match (self, change.told) {
            (When::Delivering(moment), Some((at, cut))) => (
                moment.tenure > cut.index || moment.after > at,
                moment.before < change.asked || (1..cut.tenure).contains(&moment.tenure),
            ),
            (When::Applying { index, .. }, Some((_, cut))) => {
                (cut.index < index, cut.index > index)
            }
            (When::Since(time), Some((at, _))) => (at < time, false),
            (When::Delivering(Moment { before, .. }) | When::Applying { before, .. }, None) => {
                (false, before < change.asked)
            }
            (When::Since(_), None) => (false, false),
        };
        match (has_begun, is_ahead) {
            (_, true) => Effect::None,
            (true, false) => Effect::Certain,
            (false, false) => Effect::Doubtful,
        }
    }
}

/// The history of one consumer's selection.
pub(super) struct Selections<'a> {
    /// The filter that the consumer began with.
    pub first: Option<&'a Predicate>,
    pub changes: &'a [Change],
}

impl<'a> Selections<'a> {
    /// Whether a selection that can have been in force gives this content this ending. `None`: it
    /// delivers it.
    pub fn allow(&self, when: When, content: &Content, ending: Option<Ending>) -> bool {
        let on_errors = self.possible(when, "skip", |to| to.property(ON_FILTER_ERROR));
        self.filters(when).into_iter().any(|filters| match evaluate(filters, content) {
            Some(true) => ending.is_none(),
            Some(false) => ending == Some(Ending::Filtered),
            None => on_errors.iter().any(|on_error| ending == after_error(on_error)),
        })
    }

    /// The result of the filters in force, if there were any and it is certain which.
    pub fn certain_result(&self, when: When, content: &Content) -> Option<Option<bool>> {
        match self.filters(when)[..] {
            [filters] if filters != [None, None] => Some(evaluate(filters, content)),
            _ => None,
        }
    }

    /// The possible pairs of the admin's filter and the consumer's own.
    fn filters(&self, when: When) -> Vec<[Option<&'a Predicate>; 2]> {
        let admins = self.possible(when, None, |to| match to {
            Definition::AdminFilter(filter) => Some(filter.as_ref()),
            _ => None,
        });
        let owns = self.possible(when, self.first, |to| match to {
            Definition::Filter(filter) => Some(filter.as_ref()),
            _ => None,
        });
        admins.iter().flat_map(|admin| owns.iter().map(move |own| [*admin, *own])).collect()
    }

    /// The values that a setting can have had.
    fn possible<T>(
        &self,
        when: When,
        first: T,
        read: impl Fn(&'a Definition) -> Option<T>,
    ) -> Vec<T> {
        let mut values = Vec::new();
        for change in self.changes.iter().rev() {
            let Some(value) = read(&change.to) else { continue };
            match when.effect(change) {
                Effect::None => {}
                Effect::Doubtful => values.push(value),
                Effect::Certain => {
                    values.push(value);
                    return values;
                }
            }
        }
        values.push(first);
        values
    }
}

/// The result of the first filter that the content does not pass; `None` is unknown.
fn evaluate(filters: [Option<&Predicate>; 2], content: &Content) -> Option<bool> {
    let mut results = filters.into_iter().flatten().map(|filter| filter.evaluate(content));
    results.find(|result| *result != Some(true)).unwrap_or(Some(true))
}

/// What becomes of an event whose result is unknown. Runs set `on_filter_error` only on proxies, and where
/// nobody has set it, such an event is filtered.
fn after_error(on_error: &str) -> Option<Ending> {
    match on_error {
        "deliver" => None,
        "dead_letter" => Some(Ending::DeadLettered),
        _ => Some(Ending::Filtered),
    }
}
