//! Gives a retained event the form in which it is listed, and in which filters see it.

use std::sync::Arc;

use crate::core::filter::Origin;
use crate::core::machine::{Channel, Machine, Slot};
use crate::types::{EventType, Payload, Seq};
use crate::wire::DeadLetter;
use crate::wire::admin::RetainedEvent;

/// An event as the state machine knows it.
pub(crate) struct Candidate {
    pub seq: Seq,
    /// Its time of acceptance is a date.
    pub slot: Slot,
    pub event_type: Option<Arc<EventType>>,
    pub dead_letter: Option<DeadLetter>,
    /// The first sequence of a replayed dead letter.
    pub first_seq: Option<Seq>,
}

impl Candidate {
    pub fn new(machine: &Machine, channel: &Channel, seq: Seq, slot: Slot) -> Candidate {
        Candidate {
            seq,
            slot: Slot { accepted: machine.calendar().date(slot.accepted), ..slot },
            event_type: channel.event_type(slot.kind).cloned(),
            dead_letter: dead_letter(machine, channel, seq),
            first_seq: channel.first_seq_of_replay(seq),
        }
    }
}

/// An event that was read elsewhere, as a scan would list it.
pub(crate) fn as_listed(
    machine: &Machine,
    channel: &Channel,
    origin: &Origin,
    (seq, slot, payload): (Seq, Slot, Payload),
) -> RetainedEvent {
    as_delivered(Candidate::new(machine, channel, seq, slot), payload, origin)
}

/// The event as a consumer receives it: replays and dead letters lose the times of their original.
pub(crate) fn as_delivered(
    candidate: Candidate,
    payload: Payload,
    origin: &Origin,
) -> RetainedEvent {
    let event = match (candidate.slot.mark.again, &candidate.dead_letter) {
        (true, _) => payload.event.untimed().undated(),
        (false, Some(_)) => payload.event.undated(),
        (false, None) => payload.event,
    };
    let event = origin.delivered(event, candidate.seq, candidate.first_seq);
    let payload = Payload { accepted: candidate.slot.accepted, event, ..payload };
    let mut retained = RetainedEvent::new(candidate.seq, payload);
    retained.dead_letter = candidate.dead_letter;
    retained.replay_of = candidate.first_seq;
    retained
}

fn dead_letter(machine: &Machine, channel: &Channel, seq: Seq) -> Option<DeadLetter> {
    let letter = channel.dead_letter(seq)?;
    Some(DeadLetter {
        // As in a delivery, the dead-letter channel stands in for an origin that was deleted.
        channel: machine.channel(letter.channel).unwrap_or(channel).name().clone(),
        proxy: letter.proxy_name.clone(),
        seq: letter.seq,
        attempts: letter.attempts,
        reason: letter.reason.clone(),
    })
}
