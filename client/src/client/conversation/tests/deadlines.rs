//! Tests of an event whose deadline passes while a retry of it waits for its answer.

use super::{Duration, LaneId, MS, PublishOutcome, event};
use crate::client::PublishOptions;
use crate::client::conversation::lane::Lane;
use crate::types::{Code, Name, Rejection};
use crate::wire::{AckRun, LaneOpened};

const SECOND: Duration = Duration::from_secs(1);

/// A lane that has sent one event at time zero.
fn sending(deadline: Duration) -> Lane {
    let options = PublishOptions { deadline, ..PublishOptions::default() };
    let mut lane = Lane::new(Name::default_channel(), options);
    lane.opened(&LaneOpened {
        request: 1,
        lane: LaneId { index: 1, position: 0 },
        epoch: 1,
        held_since: 1,
        last_sequence: 0,
        channel_interest: true,
        best_effort: false,
    });
    lane.push(event(1), Duration::ZERO, Duration::ZERO);
    assert!(lane.say(Duration::ZERO).is_some());
    lane
}

fn refuse(lane: &mut Lane, now: Duration) {
    let full = Rejection::new(Code::ChannelFull, "the channel is full");
    lane.answered(&[], Some(full), now, |_| MS).unwrap();
}

/// A lane whose event was refused, and sent again just before its deadline, which has now passed.
fn retrying(deadline: Duration) -> Lane {
    let mut lane = sending(deadline);
    refuse(&mut lane, MS);
    assert!(lane.say(deadline - MS).is_some());
    assert_eq!(outcome_at(&mut lane, deadline), None);
    lane
}

fn outcome_at(lane: &mut Lane, now: Duration) -> Option<PublishOutcome> {
    lane.tick(now);
    lane.report().map(|report| report.fate)
}

#[test]
fn a_retry_that_is_refused_just_after_the_deadline_ends_as_refused() {
    let mut lane = retrying(SECOND);
    refuse(&mut lane, SECOND + MS);
    assert_eq!(lane.wake_at(), Some(SECOND));
    let outcome = outcome_at(&mut lane, SECOND + MS);
    assert!(matches!(outcome, Some(PublishOutcome::Refused(r)) if r.code == Code::ChannelFull));
}

#[test]
fn a_retry_that_is_accepted_just_after_the_deadline_ends_as_accepted() {
    let mut lane = retrying(SECOND);
    let run = AckRun { first_sequence: 1, count: 1, first_seq: 9, duplicate: false };
    lane.answered(&[run], None, SECOND + MS, |_| MS).unwrap();
    let accepted = PublishOutcome::Accepted { first_seq: 9, duplicate: false };
    assert_eq!(outcome_at(&mut lane, SECOND + MS), Some(accepted));
}

#[test]
fn a_retry_without_an_answer_is_unknown_after_half_the_deadline_or_a_second_more() {
    for (deadline, end) in [(MS * 200, MS * 300), (SECOND * 30, SECOND * 31)] {
        let mut lane = retrying(deadline);
        assert_eq!(lane.wake_at(), Some(end));
        assert_eq!(outcome_at(&mut lane, end - MS), None);
        assert!(matches!(outcome_at(&mut lane, end), Some(PublishOutcome::Unknown(_))));
    }
}

#[test]
fn a_retry_whose_connection_is_lost_after_the_deadline_is_unknown_at_once() {
    let mut lane = retrying(SECOND);
    lane.disconnected();
    assert!(matches!(outcome_at(&mut lane, SECOND + MS), Some(PublishOutcome::Unknown(_))));
}

#[test]
fn a_first_attempt_without_an_answer_is_unknown_at_the_deadline() {
    let mut lane = sending(SECOND);
    assert!(matches!(outcome_at(&mut lane, SECOND), Some(PublishOutcome::Unknown(_))));
}
