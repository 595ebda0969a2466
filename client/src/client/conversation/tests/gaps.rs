//! Tests of a publisher that repeats sequences which an earlier run has skipped.

use super::{Duration, LaneId, MS, PublishOutcome, event};
use crate::client::PublishOptions;
use crate::client::conversation::lane::{Lane, LaneOutput};
use crate::types::{Name, Rejection};
use crate::wire::{AckRun, LaneOpened};

const NOW: Duration = Duration::ZERO;

fn opened(epoch: u32, last_sequence: u64) -> LaneOpened {
    LaneOpened {
        request: 1,
        lane: LaneId { index: 1, position: 0 },
        epoch,
        held_since: 1,
        last_sequence,
        channel_interest: true,
        best_effort: false,
    }
}

/// A lane that has queued the sequences from 1 to `skipped` again.
fn repeating(skipped: u64) -> Lane {
    let options = PublishOptions { first_sequence: Some(1), ..PublishOptions::default() };
    let mut lane = Lane::new(Name::default_channel(), options);
    lane.opened(&opened(1, skipped));
    for sequence in 1..=skipped {
        lane.push(event(sequence), NOW, NOW);
    }
    lane
}

/// Sends what the lane may send, and returns the first sequence of each publish.
fn send(lane: &mut Lane) -> Vec<u64> {
    let first = |output| match output {
        LaneOutput::Publish { first_sequence, .. } => first_sequence,
        other => panic!("{other:?}"),
    };
    std::iter::from_fn(|| lane.say(NOW)).map(first).collect()
}

fn refuse(lane: &mut Lane, sequence: u64, expected: u64) {
    let rejection = Rejection::out_of_sequence(sequence, expected);
    lane.answered(&[], Some(rejection), NOW, |_| MS).unwrap();
}

/// A lane whose new event 4 was accepted, while the skipped events 2 and 3 still lack an answer.
fn with_an_event_behind_a_gap() -> Lane {
    let mut lane = repeating(3);
    assert_eq!(send(&mut lane), [1]);
    lane.push(event(4), NOW, NOW);
    assert_eq!(send(&mut lane), [4]);
    refuse(&mut lane, 1, 4);
    let run = AckRun { first_sequence: 4, count: 1, first_seq: 9, duplicate: false };
    lane.answered(&[run], None, NOW, |_| MS).unwrap();
    lane
}

#[test]
fn an_event_that_was_accepted_behind_a_gap_is_not_refused_at_its_deadline() {
    let mut lane = with_an_event_behind_a_gap();
    lane.tick(PublishOptions::default().deadline);
    let last = std::iter::from_fn(|| lane.report()).last().unwrap();
    assert_eq!(last.first_sequence, 4);
    assert!(matches!(last.fate, PublishOutcome::Accepted { .. }), "{last:?}");
}

#[test]
fn an_event_that_was_accepted_behind_a_gap_does_not_fence_its_lane() {
    let mut lane = with_an_event_behind_a_gap();
    lane.disconnected();
    lane.opened(&opened(2, 4));
    assert_eq!(lane.failed(), None);
}

#[test]
fn a_long_gap_is_refused_in_few_round_trips() {
    let mut lane = repeating(200);
    for _ in 0..8 {
        send(&mut lane).into_iter().for_each(|sequence| refuse(&mut lane, sequence, 201));
    }
    let refused = std::iter::from_fn(|| lane.report())
        .filter(|report| matches!(report.fate, PublishOutcome::Refused(_)))
        .map(|report| report.first_sequence);
    assert_eq!(Vec::from_iter(refused), Vec::from_iter(1..=200));
}
