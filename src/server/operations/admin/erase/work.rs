//! The steps that an erasure has yet to take, and their order.
//!
//! A result may be found only through its job. So found events are *held* until all that is linked to them has gone,
//! and an erasure that is interrupted anywhere finds the rest when it is repeated.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::places::Reach;
use crate::core::erasure::{KeptJobs, Links, Pass, Place, Role};
use crate::types::{ChannelId, Seq, SeqRanges};
use crate::wire::admin::ErasureCursor;

/// A replay can move an event into a channel that was searched. So each round searches what has come since the last,
/// and a further one follows while they find something.
const ROUNDS_MIN: u8 = 2;
const ROUNDS_MAX: u8 = 4;
/// With so many held events or links, they are erased before the search goes on.
const HELD_MAX: u64 = 65_536;
/// The most erasures that wait for their next request, and how long one does.
const PAUSED_MAX: usize = 64;
const PAUSE_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Clone)]
pub(super) enum Step {
    /// Removes the schedules that would publish such an event again.
    Schedules,
    /// Begins a round of searches, after this many.
    Round(u8),
    /// Begins to search what a pass has not seen of a channel.
    Search(Place, Pass),
    /// Goes on with that.
    Read(Place, Pass, ChannelId, Range<Seq>),
    /// Erases what is linked to the held events, and then those.
    Release,
    /// Erases the held events.
    EraseHeld,
    /// Erases what their jobs have stored until then. The machine refuses what comes later.
    Recheck,
    /// Forgets their links.
    Unlink,
    Erase(Role, ChannelId, SeqRanges),
    /// Deletes a channel's texts of failures, which may quote events that are long gone.
    Texts(Place),
}

/// One erasure.
pub(super) struct Work {
    channel: ChannelId,
    /// The hash of its caller and arguments.
    request: u64,
    pub reach: Reach,
    pub steps: VecDeque<Step>,
    pub links: Arc<Links>,
    /// Where the next search of each pass begins.
    pub searched: BTreeMap<(ChannelId, Pass), Seq>,
    /// What a dry run has counted in the channels that it searches more than once.
    pub counted: BTreeMap<ChannelId, SeqRanges>,
    /// The jobs of the channel whose attempts are being searched, once a note has needed them.
    pub kept_jobs: Option<KeptJobs>,
    /// Whether a linked event may be unreadable. The held events then stay, so that a repeat can find it.
    pub keeps_held: bool,
    /// Whether nothing has shown yet that there ever was a channel with this name.
    pub is_unknown: bool,
    /// The key or the filter, until it is in the log.
    pub note: Option<String>,
    held: Vec<Step>,
    held_count: u64,
    is_by_key: bool,
    has_released: bool,
    has_found: bool,
}

impl Work {
    pub fn new((channel, request): (ChannelId, u64), reach: Reach, is_by_key: bool) -> Work {
        let mut steps = VecDeque::from_iter(reach.has_schedules.then_some(Step::Schedules));
        steps.push_back(Step::Round(0));
        let with_texts = |place: &&Place| reach.has_texts && place.has_jobs();
        steps.extend(reach.places.iter().filter(with_texts).cloned().map(Step::Texts));
        // The leader may have stored an error of an erased job until its texts were deleted.
        steps.extend(reach.with(Role::Attempts).map(|it| Step::Search(it.clone(), Pass::Attempts)));
        Work {
            channel,
            request,
            reach,
            steps,
            links: Arc::default(),
            searched: BTreeMap::new(),
            counted: BTreeMap::new(),
            kept_jobs: None,
            keeps_held: false,
            is_unknown: false,
            note: None,
            held: Vec::new(),
            held_count: 0,
            is_by_key,
            has_released: false,
            has_found: false,
        }
    }

    /// Puts steps before all others.
    pub fn do_next(&mut self, steps: impl IntoIterator<Item = Step>) {
        let rest = std::mem::replace(&mut self.steps, steps.into_iter().collect());
        self.steps.extend(rest);
    }

    pub fn begin_round(&mut self, done: u8) {
        let has_found = std::mem::take(&mut self.has_found);
        if done >= ROUNDS_MAX || (done >= ROUNDS_MIN && !has_found) {
            return;
        }
        let of_jobs = self.reach.places.iter().filter(|place| place.has_jobs());
        let mut steps =
            Vec::from_iter(of_jobs.map(|place| Step::Search(place.clone(), Pass::Selected)));
        if !self.is_by_key {
            steps.extend(self.with_records().map(|place| Step::Search(place.clone(), Pass::Tasks)));
        }
        steps.extend([Step::Release, Step::Round(done + 1)]);
        self.do_next(steps);
    }

    /// Takes what a search of the selected events has found.
    pub fn found(&mut self, role: Role, channel: ChannelId, events: SeqRanges, links: Links) {
        let count = events.count();
        let erase = (count > 0).then_some(Step::Erase(role, channel, events));
        self.has_found |= count > 0;
        let at_once = if self.linked_searches().is_empty() {
            erase
        } else {
            self.held.extend(erase);
            self.held_count += count;
            None
        };
        Arc::make_mut(&mut self.links).add(links);
        if self.held_count.max(self.links.count() as u64) >= HELD_MAX {
            self.do_next([Step::Release]);
        }
        self.do_next(at_once);
    }

    pub fn release(&mut self) {
        // A result with the key needs no link.
        if std::mem::replace(&mut self.has_released, true) && self.links.count() == 0 {
            return;
        }
        self.searched.retain(|(_, pass), _| matches!(pass, Pass::Selected | Pass::Tasks));
        let mut steps = self.linked_searches();
        steps.extend([Step::EraseHeld, Step::Recheck, Step::Unlink]);
        self.do_next(steps);
    }

    pub fn erase_held(&mut self) {
        let held = std::mem::take(&mut self.held);
        self.held_count = 0;
        if !self.keeps_held {
            self.do_next(held);
        }
    }

    pub fn linked_searches(&self) -> Vec<Step> {
        let copies = self.reach.with(Role::Forwarded).filter(|_| !self.is_by_key);
        let passes = copies
            .map(|place| (place, Pass::Copies))
            .chain(self.reach.with(Role::Results).map(|place| (place, Pass::Results)))
            .chain(self.with_records().map(|place| (place, Pass::Records)))
            .chain(self.reach.with(Role::Attempts).map(|place| (place, Pass::Attempts)));
        passes.map(|(place, pass)| Step::Search(place.clone(), pass)).collect()
    }

    fn with_records(&self) -> impl Iterator<Item = &Place> {
        self.reach.with(Role::Results).filter(|place| place.has_records())
    }
}

/// The erasures that wait for their next request, oldest first. A cursor only names one, because its links
/// would tell the caller about events.
#[derive(Default)]
pub(in crate::operations::admin) struct PausedErasures(Mutex<Paused>);

#[derive(Default)]
struct Paused {
    count: u64,
    all: VecDeque<(ErasureCursor, Instant, Work)>,
}

/// Whether a cursor was made for another channel of the same name. One of protocol 18 does not tell.
pub(super) fn is_of_other_channel(cursor: ErasureCursor, channel: ChannelId) -> bool {
    cursor.channel == ChannelId::SYSTEM && cursor.previous_end != channel.0
}

impl PausedErasures {
    /// `process` tells this node's cursors from those of other leaders.
    pub(super) fn pause(&self, work: Work, process: u64) -> ErasureCursor {
        let mut paused = self.0.lock();
        paused.all.retain(|(_, since, _)| since.elapsed() < PAUSE_MAX);
        if paused.all.len() >= PAUSED_MAX {
            paused.all.pop_front();
        }
        paused.count += 1;
        // A leader of protocol 18 refuses a cursor with this channel, and so cannot take it for a position.
        let cursor = ErasureCursor {
            channel: ChannelId::SYSTEM,
            from: paused.count,
            end: process & u64::from(u32::MAX),
            searches: 0,
            previous_end: work.channel.0,
        };
        paused.all.push_back((cursor, Instant::now(), work));
        cursor
    }

    pub(super) fn resume(&self, cursor: ErasureCursor, request: u64) -> Option<Work> {
        let all = &mut self.0.lock().all;
        let at = all.iter().position(|(own, _, work)| *own == cursor && work.request == request)?;
        all.remove(at).map(|(.., work)| work)
    }
}
