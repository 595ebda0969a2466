//! The patterns of `LIKE`, matched in one pass over the text.
//!
//! A pattern is a list of *runs* with `%` between them. The first and the last run are anchored. A
//! run between them can take its leftmost match, because `%` absorbs whatever lies before the next.

use std::collections::BTreeMap;

use super::limits::WILDCARD_RUN_MAX;

/// The characters of a run; `None` is the wildcard `_`.
type Run = Vec<Option<char>>;

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Pattern {
    first: Run,
    middle: Vec<Search>,
    /// `None` if the pattern has no `%`.
    last: Option<Run>,
}

/// A run that may match anywhere.
#[derive(Debug, Clone, PartialEq)]
enum Search {
    Literal(String),
    /// The shift-and algorithm: bit `i` of a mask says that a character can be the run's `i`th.
    Wildcards {
        masks: Vec<(char, u128)>,
        any: u128,
        length: usize,
    },
}

impl Pattern {
    /// Returns `None` if a run exceeds [`WILDCARD_RUN_MAX`].
    pub fn new(pattern: &str) -> Option<Pattern> {
        let (mut runs, mut run) = (Vec::new(), Run::new());
        let mut chars = pattern.chars().peekable();
        while let Some(c) = chars.next() {
            match c {
                '%' => runs.push(std::mem::take(&mut run)),
                '_' => run.push(None),
                '\\' => run.push(chars.next_if(|c| matches!(c, '%' | '_')).or(Some(c))),
                _ => run.push(Some(c)),
            }
        }
        let Some((first, middle)) = runs.split_first() else {
            return Some(Pattern { first: run, middle: Vec::new(), last: None });
        };
        let middle = middle.iter().filter(|run| !run.is_empty()).map(Search::new);
        let middle = middle.collect::<Option<_>>()?;
        Some(Pattern { first: first.clone(), middle, last: Some(run) })
    }

    /// Whether matching may read the whole text.
    pub fn scans(&self) -> bool {
        !self.middle.is_empty()
    }

    /// The most steps that a text of this many bytes can take.
    pub fn steps(&self, bytes: usize) -> usize {
        let per_byte = |search: &Search| if let Search::Literal(_) = search { 1 } else { 3 };
        let scan = self.middle.iter().map(per_byte).max().unwrap_or(0) * bytes;
        scan + 32 * self.middle.len() + self.first.len() + self.last.as_ref().map_or(0, Vec::len)
    }

    pub fn matches(&self, text: &str) -> bool {
        let fits = |expected: &Option<char>, found: Option<char>| {
            found.is_some() && (expected.is_none() || *expected == found)
        };
        let mut chars = text.chars();
        if !self.first.iter().all(|expected| fits(expected, chars.next())) {
            return false;
        }
        let Some(last) = &self.last else { return chars.next().is_none() };
        last.iter().rev().all(|expected| fits(expected, chars.next_back()))
            && self.middle.iter().try_fold(chars.as_str(), |rest, run| run.skip(rest)).is_some()
    }
}

impl Search {
    fn new(run: &Run) -> Option<Search> {
        if let Some(literal) = run.iter().copied().collect() {
            return Some(Search::Literal(literal));
        }
        if run.len() > WILDCARD_RUN_MAX {
            return None;
        }
        let (mut masks, mut any) = (BTreeMap::new(), 0);
        for (at, c) in run.iter().enumerate() {
            *c.map_or(&mut any, |c| masks.entry(c).or_default()) |= 1 << at;
        }
        Some(Search::Wildcards { masks: masks.into_iter().collect(), any, length: run.len() })
    }

    /// The text after the leftmost match.
    fn skip<'a>(&self, text: &'a str) -> Option<&'a str> {
        match self {
            Search::Literal(literal) if literal.len() > text.len() => None,
            Search::Literal(literal) => text.split_once(literal.as_str()).map(|(_, rest)| rest),
            Search::Wildcards { masks, any, length } => {
                let (mut chars, mut matched) = (text.chars(), 0_u128);
                while matched >> (length - 1) == 0 {
                    let c = chars.next()?;
                    let mask = masks.binary_search_by_key(&c, |(known, _)| *known);
                    matched = (matched << 1 | 1) & (any | mask.map_or(0, |at| masks[at].1));
                }
                Some(chars.as_str())
            }
        }
    }
}
