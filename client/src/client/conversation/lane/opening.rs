//! Opening a lane, and detecting that another publisher has taken it over.

use super::{Lane, LaneIdentity};
use crate::client::LaneChoice;
use crate::types::{Code, LaneId, Name, Rejection};
use crate::wire::{LaneOpened, LaneTarget};

impl Lane {
    /// The target of the lane's open request, or `None` if the lane has failed.
    pub fn ask(&self) -> Option<LaneTarget> {
        if self.failed.is_some() {
            return None;
        }
        Some(match self.identity {
            Some(identity) => LaneTarget::Reopened(identity.lane),
            None => match &self.options.lane {
                LaneChoice::Fresh => self.spare.map_or(LaneTarget::Fresh, LaneTarget::Existing),
                LaneChoice::Named(name) => LaneTarget::Named(name.clone()),
                LaneChoice::Existing(lane) => LaneTarget::Existing(*lane),
            },
        })
    }

    /// Whether this released lane must finish publishing before `by` opens `target`, which would
    /// fence it. A polled lane need not, because its source offers the events again. Nor does a
    /// lane that the server keeps refusing, which could block the other indefinitely.
    pub fn is_meant(&self, by: &Lane, target: &LaneTarget) -> bool {
        self.channel == by.channel
            && !self.options.polled
            && !self.flow.is_held_up()
            && match target {
                LaneTarget::Fresh => false,
                LaneTarget::Existing(lane) | LaneTarget::Reopened(lane) => {
                    self.identity.is_some_and(|own| own.lane == *lane)
                }
                LaneTarget::Named(name) => {
                    matches!(&self.options.lane, LaneChoice::Named(own) if own == name)
                }
            }
    }

    /// The channel and supplier admin, if any unnamed lane of theirs serves this publisher as well.
    pub(in crate::client) fn place_of_any(&self) -> Option<(Name, Option<Name>)> {
        let options = &self.options;
        let is_any = options.lane == LaneChoice::Fresh
            && options.first_sequence.is_none()
            && !(options.polled || options.bridged || self.is_reserved)
            && self.failed.is_none();
        is_any.then(|| (self.channel.clone(), self.admin()))
    }

    /// The supplier admin to ask for.
    pub fn admin(&self) -> Option<Name> {
        self.options.admin.clone()
    }

    /// Handles `LaneOpened`, which fences earlier publishes and reports the last accepted or
    /// skipped sequence.
    pub fn opened(&mut self, answer: &LaneOpened) {
        let found = answer.last_sequence;
        let answer = &self.adjust_for_best_effort(answer);
        let last = answer.last_sequence;
        self.interest = answer.channel_interest;
        self.best_effort = answer.best_effort;
        match self.identity.replace(LaneIdentity { lane: answer.lane, epoch: answer.epoch }) {
            None => self.begin(last),
            Some(before) => {
                if let Some(rejection) = self.foreign(before, answer, found) {
                    return self.fail(rejection);
                }
            }
        }
        if self.failed.is_none() {
            self.accepted_through = last;
            self.maybe_through = last;
            self.flow.open(self.base, last + 1);
        }
    }

    /// Corrects the answer for a best-effort channel, whose new leader knows nothing of earlier
    /// events. Outcomes already reported stand, and unanswered events are resent.
    fn adjust_for_best_effort(&self, answer: &LaneOpened) -> LaneOpened {
        let mut answer = answer.clone();
        if answer.best_effort {
            let told = match self.identity {
                Some(_) => self.base - 1,
                None => self.options.first_sequence.map_or(0, |first| first.saturating_sub(1)),
            };
            answer.last_sequence = answer.last_sequence.max(told);
        }
        answer
    }

    /// Sets the first sequence, when the lane is first opened.
    fn begin(&mut self, last: u64) {
        let first = self.options.first_sequence.unwrap_or(last + 1);
        self.base = first;
        self.earlier_through = last;
        if first == 0 || first > last + 1 {
            self.fail(Rejection::out_of_sequence(first, last + 1));
        }
    }

    /// Detects lost data, or another publisher's use of the lane since this one had it, after which
    /// the two publishers' events cannot be told apart. `found` is the server's own last sequence.
    fn foreign(&self, before: LaneIdentity, answer: &LaneOpened, found: u64) -> Option<Rejection> {
        let last = answer.last_sequence;
        if last < self.accepted_high {
            let message = format!(
                "lane {} ends at {last} on the server although {} was acknowledged",
                answer.lane, self.accepted_high
            );
            return Some(
                Rejection::new(Code::StorageFailed, message)
                    .hint("the cluster lost data or was restored from a backup: audit it"),
            );
        }
        let taken_over = answer.held_since > before.epoch;
        let foreign = answer.lane != before.lane || taken_over || found > self.maybe_through;
        foreign.then(|| fenced(before.lane, "somebody else"))
    }

    /// Handles the opening of a lane by another handle of this client. Returns true, and fails this
    /// lane, if it is the same lane.
    pub fn overtaken(&mut self, answer: &LaneOpened) -> bool {
        let same = |ours: &LaneIdentity| ours.lane == answer.lane && ours.epoch < answer.epoch;
        let Some(ours) = self.identity.filter(same).filter(|_| self.failed.is_none()) else {
            return false;
        };
        self.maybe_through = self.maybe_through.min(answer.last_sequence);
        if answer.held_since <= ours.epoch {
            // Only this handle can have published the events that the lane now has.
            self.accepted_through = self.maybe_through;
        }
        self.fail(fenced(ours.lane, "another publisher of this client"));
        true
    }
}

fn fenced(lane: LaneId, by: &str) -> Rejection {
    Rejection::new(Code::LaneFenced, format!("lane {lane} was opened by {by}"))
        .hint("let one supplier at a time use a named lane")
}
