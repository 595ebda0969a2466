//! The messages between the dispatcher and its driver about filters.

use std::sync::Arc;

use crate::dispatch::ConsumerKey;
use crate::filter::{Matches, Members, SelectorSet};
use crate::types::{
    ChannelId, FilterError, FilterErrors, PayloadKey, ProxyId, Seq, SeqRanges, limits,
};

/// The two kinds of job that a channel can have at the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobKind {
    /// New events, for all filters that keep up.
    Live,
    /// Older events, for filters that are behind.
    CatchUp,
}

impl JobKind {
    pub(super) const ALL: [JobKind; 2] = [JobKind::Live, JobKind::CatchUp];
}

/// Events to be read and evaluated.
#[derive(Debug)]
pub struct FilterJob {
    pub channel: ChannelId,
    pub kind: JobKind,
    pub selectors: Arc<SelectorSet>,
    pub members: Members,
    /// Ascending, and not empty.
    pub events: Vec<(Seq, PayloadKey)>,
}

/// The result of a [`FilterJob`].
#[derive(Debug)]
pub struct FilterJobResult {
    pub channel: ChannelId,
    pub kind: JobKind,
    /// The first event whose payload could not be read. It and later events were not evaluated.
    pub unreadable: Option<Seq>,
    /// By position in the job's selectors. A member that is absent had no match and no error.
    pub matches: Vec<(usize, Matches)>,
}

/// The progress of a proxy's filter, to be committed in one step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FilterReport {
    /// The filter revision that the events were evaluated under.
    pub revision: u64,
    pub filtered: SeqRanges,
    /// Events to dead-letter because their evaluation failed, each with the reason.
    pub dead_letters: Vec<(Seq, String)>,
    /// The events whose evaluation failed.
    pub errors: SeqRanges,
    pub latest_error: Option<FilterError>,
    /// Events before this sequence are evaluated.
    pub evaluated: Seq,
    /// Once this report is applied, every unsettled event before this sequence has passed.
    pub watermark: Seq,
}

/// An instruction to the driver about filters.
#[derive(Debug)]
pub enum FilterAction {
    /// Run the job, then call [`Dispatcher::evaluated`](crate::dispatch::Dispatcher::evaluated).
    Evaluate(FilterJob),
    /// Propose the report, then call [`Dispatcher::reported`](crate::dispatch::Dispatcher::reported).
    Report { proxy: ProxyId, report: FilterReport },
    /// Tell a plain subscriber the errors of its filter so far.
    Failed { consumer: ConsumerKey, errors: FilterErrors },
}

/// The sequence, key and size of an event.
pub(super) type JobEvent = (Seq, PayloadKey, u32);

/// The events of one job, and the sequence after the range that they cover. `events` are ascending,
/// and `end` is the channel's next sequence.
pub(super) fn take_events(
    events: impl Iterator<Item = JobEvent>,
    end: Seq,
) -> (Vec<(Seq, PayloadKey)>, Seq) {
    let (mut taken, mut bytes) = (Vec::new(), 0);
    // An erased event has the size 0, and passes no filter.
    for (seq, key, size) in events.filter(|(_, _, size)| *size > 0) {
        if taken.len() >= limits::FILTER_JOB_EVENTS_MAX || bytes >= limits::FILTER_JOB_BYTES {
            return (taken, seq);
        }
        bytes += size as usize;
        taken.push((seq, key));
    }
    (taken, end)
}
