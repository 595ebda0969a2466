//! Tests of an event or a transaction whose deadline passes while a retry of it waits for its answer.

use tokio::sync::oneshot;

use super::{Conversation, Duration, LaneId, MS, PublishOutcome, event, options, welcome};
use crate::client::conversation::lane::Lane;
use crate::client::{PublishOptions, Transaction};
use crate::types::{Code, Name, Rejection};
use crate::wire::{AckRun, LaneOpened, Transact, Transacted};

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

#[test]
fn a_refusal_of_an_earlier_event_does_not_extend_a_first_attempt() {
    let mut lane = sending(SECOND);
    refuse(&mut lane, MS);
    assert!(matches!(outcome_at(&mut lane, SECOND), Some(PublishOutcome::Refused(_))));
    lane.push(event(2), SECOND, SECOND);
    while lane.say(SECOND).is_some() {}
    assert!(matches!(outcome_at(&mut lane, SECOND * 2), Some(PublishOutcome::Unknown(_))));
}

#[test]
fn an_event_behind_a_retry_is_not_sent_after_its_deadline() {
    let mut lane = sending(SECOND);
    refuse(&mut lane, MS);
    lane.push(event(2), MS, MS);
    assert!(lane.say_at_most(1, SECOND - MS).is_some());
    let late = SECOND + MS * 100;
    assert_eq!(outcome_at(&mut lane, late), None);
    assert_eq!(lane.say(late), None);
    assert!(matches!(outcome_at(&mut lane, SECOND * 2), Some(PublishOutcome::Unknown(_))));
    assert!(matches!(lane.report().unwrap().fate, PublishOutcome::Refused(_)));
}

#[test]
fn a_transaction_waits_a_limited_time_for_the_answer_to_its_last_retry() {
    let deadline = MS * 200;
    for end in ["refusal", "silence", "disconnection"] {
        let mut transaction = Transaction::new();
        transaction.deadline(deadline).wait_for_room();
        let mut conversation = Conversation::new(options(), 7, Duration::ZERO);
        conversation.connected("a:1", welcome(), Duration::ZERO);
        let (caller, mut answer) = oneshot::channel();
        let request = conversation.transact(Transact::default(), &transaction, deadline, caller);
        let refused = Some(Rejection::new(Code::ChannelFull, "the channel is full"));
        let refusal = Transacted { request, refused, ..Transacted::default() };
        assert!(conversation.transmit(MS).is_some());
        conversation.message(refusal.clone().into(), MS);
        assert!(conversation.transmit(deadline - MS).is_some());

        conversation.tick(MS * 299);
        assert!(answer.try_recv().is_err(), "it is given up before its answer");
        match end {
            "refusal" => conversation.message(refusal.into(), MS * 299),
            "silence" => conversation.tick(MS * 300),
            _ => conversation.disconnected("lost".into(), MS * 299),
        }
        let error = answer.try_recv().unwrap().unwrap_err();
        assert_eq!((error.rejection.code, error.is_unknown), (Code::ChannelFull, end != "refusal"));
    }
}
