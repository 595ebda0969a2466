//! Admin values about the events of one key, the index of keys, and erasure.

use serde::{Deserialize, Serialize};

use super::{EventPage, UnreadableEvent};
use crate::types::{
    ChannelId, Code, FilterErrors, Name, NodeId, Rejection, Seq, SeqRange, SeqRanges, Start,
};

/// Selects the retained events of one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyQuery {
    pub key: String,
    /// The position or time at which to begin.
    pub from: Start,
    /// Only events below this sequence. `None` means those that exist when the query arrives.
    pub end: Option<Seq>,
    /// The most events to return. `None` means no limit but that of a page.
    pub max: Option<u64>,
}

impl KeyQuery {
    /// Selects all events of a key.
    pub fn new(key: impl Into<String>) -> KeyQuery {
        KeyQuery { key: key.into(), from: Start::All, end: None, max: None }
    }

    /// The query for the page after this one, or `None` if that was the last.
    pub fn after(&self, KeyPage { page, .. }: &KeyPage) -> Option<KeyQuery> {
        let max = self.max.map(|max| max.saturating_sub(page.events.len() as u64));
        let (from, end) = (Start::Seq(page.next), Some(page.end));
        (page.next < page.end && max != Some(0)).then(|| KeyQuery {
            from,
            end,
            max,
            ..self.clone()
        })
    }
}

/// The result of `key_events`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyPage {
    /// The events. One that cannot be read fails the request. Those in `lost` may have had any key. Events may
    /// also be missing if `history_start` has passed the sequence in the query's `from`.
    pub page: EventPage,
    /// The sequence of the key's last event before the page's `end`, or 0.
    pub version: Seq,
}

impl KeyPage {
    /// Creates the result.
    pub fn new(page: EventPage, version: Seq) -> KeyPage {
        KeyPage { page, version }
    }
}

/// Collects, page by page, the sequences at which a key's events may be missing.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct KeyGaps {
    missing: SeqRanges,
    /// The sequence from which the next page must be whole.
    due: Option<Seq>,
}

impl KeyGaps {
    /// For a list that begins at `from`. A sequence asks for all events from there on, retained or not.
    pub fn starting_at(from: Start) -> KeyGaps {
        let due = match from {
            Start::Seq(seq) if from.last_count().is_none() => Some(seq.max(1)),
            _ => None,
        };
        KeyGaps { due, ..KeyGaps::default() }
    }

    /// Notes what a page lacks.
    pub fn note(&mut self, page: &EventPage) {
        let start = page.history_start.unwrap_or(0);
        if let Some(first) = self.due.filter(|due| *due < start.min(page.end)) {
            self.missing.insert_range(SeqRange { first, last: start.min(page.end) - 1 });
        }
        page.lost.iter().for_each(|range| self.missing.insert_range(range));
        self.due = (start <= page.next).then_some(page.next);
    }

    /// Fails if the pages may lack an event of the key.
    pub fn check(&self, channel: &Name) -> Result<(), Rejection> {
        let Some(SeqRange { first, last }) = self.missing.iter().next() else { return Ok(()) };
        let more = if self.missing.iter().nth(1).is_some() { " and later ones" } else { "" };
        let message = format!(
            "the key may lack events: channel '{channel}' is missing events {first} to {last}{more}"
        );
        Err(Rejection::new(Code::StorageFailed, message).hint(
            "they were given up as lost, or have left the history; see docs/operate/damage.md",
        ))
    }
}

/// How far one node has indexed the keys of a channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct KeyIndexBuild {
    pub node: NodeId,
    pub channel: Name,
    /// The events that are indexed, and all from the oldest retained one on.
    pub indexed: u64,
    pub events: u64,
    /// Why the build does not advance, if that is known.
    pub obstacle: Option<String>,
}

impl KeyIndexBuild {
    /// A build that has not begun.
    pub fn new(node: NodeId, channel: Name, events: u64) -> KeyIndexBuild {
        KeyIndexBuild { node, channel, indexed: 0, events, obstacle: None }
    }
}

/// Which events to erase.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Erasure {
    /// Those with this key.
    Key(String),
    /// Those that pass this filter.
    Filter(String),
}

/// Names an erasure that the leader goes on with. The fields are those of protocol 18, whose leaders keep their
/// position in them.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasureCursor {
    pub channel: ChannelId,
    pub from: Seq,
    pub end: Seq,
    pub searches: u8,
    pub previous_end: Seq,
}

/// The result of an erasure, or of its dry run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Erased {
    /// Whether the events were only counted.
    pub dry_run: bool,
    /// The number of the channel's events that were erased.
    pub erased: u64,
    /// The number of its dead letters that were erased too.
    pub dead_letters: u64,
    /// The number of copies that were erased in other channels, to which dead letters were forwarded or events moved.
    #[serde(default)]
    pub forwarded: u64,
    /// The number of events that were erased in channels of results: results, failures, progress, and Django's records.
    #[serde(default)]
    pub results: u64,
    /// The number of attempts that were erased from the history of the jobs.
    #[serde(default)]
    pub attempts: u64,
    /// The channel's schedules that were removed, because their events match.
    #[serde(default)]
    pub schedules: Vec<Name>,
    /// The places that may have copies of the events, and need an erasure of their own.
    pub not_reached: Vec<String>,
    /// The events for which the filter has failed. They are not erased.
    pub filter_errors: FilterErrors,
    /// The events that may match, but cannot be read. They are not erased.
    pub unreadable: Vec<UnreadableEvent>,
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(ignore, value_type = Option<Object>))]
    pub next: Option<ErasureCursor>,
    /// The names in the filter that no event of this request has had, unless it has read none.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(ignore, value_type = Option<Object>))]
    pub unseen_names: Option<Vec<String>>,
    /// The leader did not know the cursor, as after a failover, and has begun at the start.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(ignore))]
    pub has_begun_again: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ClusterId;

    #[test]
    fn only_a_history_that_was_trimmed_past_the_next_page_is_a_gap() {
        let name = Name::new("c").unwrap();
        let check = |starts_and_nexts: [(Seq, Seq); 2]| {
            let mut gaps = KeyGaps::default();
            for (start, next) in starts_and_nexts {
                let mut page = EventPage::new(ClusterId(1), name.clone(), ChannelId(1));
                (page.history_start, page.next, page.end) = (Some(start), next, 100);
                gaps.note(&page);
            }
            gaps.check(&name).map_err(|why| why.message)
        };
        assert_eq!(check([(1, 10), (10, 100)]), Ok(()));
        assert_eq!(check([(20, 10), (30, 100)]), Ok(()));
        assert!(check([(1, 10), (30, 100)]).unwrap_err().ends_with("events 10 to 29"));
    }
}
