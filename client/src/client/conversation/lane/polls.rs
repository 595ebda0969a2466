//! The polling state of a pull supplier's lane.

use super::{Lane, LaneIdentity, LaneOutput};

/// A poll from the server, valid only on the connection that it arrived on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PollToAnswer {
    connection: u32,
    poll: u32,
    /// The most events wanted.
    pub most: u32,
}

/// The polling state on the current connection.
#[derive(Debug, Default)]
pub(super) struct Polls {
    connection: u32,
    /// Whether `Serve` was sent.
    told: bool,
    asked: Option<PollToAnswer>,
    /// The number of a poll, and how many events were given for it.
    answer: Option<(u32, u32)>,
}

impl Polls {
    /// Forgets the polls of a lost connection.
    pub fn close(&mut self) {
        *self = Polls { connection: self.connection.wrapping_add(1), ..Polls::default() };
    }
}

impl Lane {
    /// Returns the lane's identity if `Serve` must be sent, which is once per connection.
    pub fn tell_of_source(&mut self) -> Option<LaneIdentity> {
        let tell = self.options.polled && !self.polls.told && self.flow.is_open();
        self.polls.told |= tell;
        self.identity.filter(|_| tell)
    }

    /// Handles `Poll`.
    pub fn asked(&mut self, poll: u32, most: u32) {
        let connection = self.polls.connection;
        self.polls.asked = Some(PollToAnswer { connection, poll, most });
    }

    /// The unanswered poll, if any.
    pub fn poll_to_answer(&self) -> Option<PollToAnswer> {
        self.polls.asked
    }

    /// Completes a poll with `count` queued events. `Polled` is sent after them.
    pub fn answer_poll(&mut self, poll: PollToAnswer, count: u32) {
        if self.polls.asked.take_if(|asked| *asked == poll).is_some() {
            self.polls.answer = Some((poll.poll, count));
        }
    }

    /// Returns `Polled` once all events of the poll have been sent.
    pub(super) fn next_polled(&mut self) -> Option<LaneOutput> {
        let identity = self.identity?;
        if !self.flow.has_sent(self.base, self.next_sequence()) {
            return None;
        }
        let (poll, count) = self.polls.answer.take()?;
        Some(LaneOutput::Polled { identity, poll, count })
    }
}
