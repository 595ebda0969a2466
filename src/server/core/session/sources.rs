//! Polls pull suppliers, which clients serve as *sources*.
//!
//! A source publishes on an ordinary lane, so a failure of the client, the leader or the connection
//! neither loses nor duplicates events. The polling schedule belongs to the session and is not
//! replicated.

use std::time::Duration;

use super::protocol::Session;
use super::view::View;
use crate::types::{Code, LaneId, limits};
use crate::wire::{self, Poll};

/// A lane whose client serves a source.
#[derive(Debug)]
pub(super) struct Source {
    epoch: u32,
    /// The id of the `Serve` request, which a final `Failed` refers to.
    request: u32,
    /// Number of the latest poll.
    poll: u32,
    state: State,
}

#[derive(Debug)]
enum State {
    /// To be polled at this monotonic time.
    Due(Duration),
    /// A poll for up to `most` events was sent at `at` and is not answered yet.
    Asked { most: u32, at: Duration, interval: Duration },
}

impl Session {
    /// The client serves a source on a lane from now on.
    pub(super) fn serve_source(&mut self, serve: wire::Serve) {
        let wire::Serve { request, lane, epoch } = serve;
        if let Err(rejection) = self.check_epoch(lane, epoch) {
            return self.fail(request, rejection);
        }
        self.suppliers.pulled(lane, self.id);
        let state = State::Due(Duration::ZERO);
        self.sources.insert(lane, Source { epoch, request, poll: 0, state });
    }

    /// Schedules the next poll once the client has answered the latest. Other answers are ignored.
    pub(super) fn polled(&mut self, polled: wire::Polled) {
        let Some(source) = self.sources.get_mut(&polled.lane) else { return };
        let State::Asked { most, at, interval } = source.state else { return };
        if (polled.epoch, polled.poll) == (source.epoch, source.poll) {
            let full = polled.count >= most;
            source.state = State::Due(if full { Duration::ZERO } else { at + interval });
        }
    }

    /// Polls the sources that are due, if there is space for a full batch from each.
    pub fn poll_sources(&mut self, now: Duration, view: &impl View) {
        let due = self.sources.iter().filter(|(_, source)| source.is_due(now));
        let due: Vec<LaneId> = due.map(|(lane, _)| *lane).collect();
        for lane in due {
            self.poll_source(lane, now, view);
        }
    }

    fn poll_source(&mut self, lane: LaneId, now: Duration, view: &impl View) {
        let supply = view.supply(lane);
        let room = |most: u32| self.lanes.get(&lane).is_some_and(|l| l.has_room(most as usize));
        let (may, gone) = match &supply {
            Ok(supply) => (room(supply.batch_max), None),
            Err(rejection) if rejection.code == Code::UnknownLane => (false, supply.clone().err()),
            Err(_) => (false, None),
        };
        if let (Some(rejection), Some(source)) = (gone, self.sources.get(&lane)) {
            let request = source.request;
            self.sources.remove(&lane);
            return self.fail(request, rejection);
        }
        let Some(source) = self.sources.get_mut(&lane) else { return };
        let (Ok(supply), true) = (supply, may) else {
            source.state = State::Due(now + Duration::from_millis(limits::POLL_RETRY_MS));
            return;
        };
        let (most, interval) = (supply.batch_max, Duration::from_millis(supply.poll_ms));
        source.poll = source.poll.wrapping_add(1);
        source.state = State::Asked { most, at: now, interval };
        let Source { epoch, poll, .. } = *source;
        self.suppliers.polled(lane);
        self.send(Poll { lane, epoch, poll, most });
    }

    /// When the next source is due. Sources with an unanswered poll do not count.
    pub fn next_poll(&self) -> Option<Duration> {
        self.sources.values().filter_map(Source::due).min()
    }
}

impl Source {
    fn due(&self) -> Option<Duration> {
        match self.state {
            State::Due(at) => Some(at),
            State::Asked { .. } => None,
        }
    }

    fn is_due(&self, now: Duration) -> bool {
        self.due().is_some_and(|at| at <= now)
    }
}
