//! Admin values for purging a proxy, moving it to another position, and giving up lost events.

use serde::{Deserialize, Serialize};

use super::{ProxyReport, UnreadableEvent};
use crate::types::{FilterErrors, Name, ProxyId, Seq, SeqRanges};

/// The result of `purge`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Purged {
    pub channel: Name,
    /// The number of pending events that were settled as `skipped`.
    pub purged: u64,
    /// The events for which the purge's filter failed. They stay pending.
    pub filter_errors: FilterErrors,
    /// Events that the filter could not evaluate, because they cannot be read. They stay pending.
    pub unreadable: Vec<UnreadableEvent>,
    /// The proxy and its ledger after the purge.
    pub proxy: ProxyReport,
    /// Where the next request continues, or `None` if the purge is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<PurgeCursor>,
}

impl Purged {
    /// A complete purge of `purged` events.
    pub fn new(channel: Name, proxy: ProxyReport, purged: u64) -> Purged {
        let (filter_errors, unreadable) = (FilterErrors::default(), Vec::new());
        Purged { channel, purged, filter_errors, unreadable, proxy, next: None }
    }
}

/// The rest of a purge that takes several requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PurgeCursor {
    /// The proxy. The purge does not continue on another one of the same name.
    pub proxy: ProxyId,
    /// The first sequence that has not been considered.
    pub from: Seq,
    /// The channel's next sequence when the purge began. Later events are not purged.
    pub end: Seq,
}

impl PurgeCursor {
    /// The cursor for the events `from..end`.
    pub fn new(proxy: ProxyId, from: Seq, end: Seq) -> PurgeCursor {
        PurgeCursor { proxy, from, end }
    }
}

/// The result of `seek`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ProxyMoved {
    pub channel: Name,
    /// The proxy and its ledger when the request arrived.
    pub before: Box<ProxyReport>,
    /// The proxy that replaces it, with a new ledger. Its `skipped` counts the events that the seek
    /// jumped over, and those after the new position that are no longer retained.
    pub proxy: ProxyReport,
    /// The sequence from which the proxy continues.
    pub position: Seq,
    /// A sentence that says so, if events at the requested position are no longer retained.
    pub warning: Option<String>,
}

impl ProxyMoved {
    /// A seek without a warning.
    pub fn new(channel: Name, before: ProxyReport, proxy: ProxyReport, position: Seq) -> Self {
        ProxyMoved { channel, before: Box::new(before), proxy, position, warning: None }
    }
}

/// The result of `give_up_lost`.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EventsLost {
    /// The number of lost events, and ranges that have no other retained ones.
    pub events: u64,
    pub sequences: SeqRanges,
    /// How many of them were recorded as lost.
    pub given_up: u64,
    /// The `from` and `end` of the next request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<(Seq, Seq)>,
}
