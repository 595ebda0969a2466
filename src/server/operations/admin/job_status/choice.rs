//! What the state machine knows of the jobs with one id, and which of them a question means.

use super::index::dead_letters_of;
use crate::core::machine::{Channel, Machine, Proxy, RecordedOutcome};
use crate::types::{Outcome, Seq};

/// A job that has the id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::operations::admin) struct Candidate {
    pub seq: Seq,
    pub fate: Fate,
    /// The sequence under which it was first published, if its event says.
    pub first: Option<Seq>,
    /// The sequence under which its attempts are kept.
    pub noted_as: Seq,
}

/// What has become of a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::operations::admin) enum Fate {
    Pending,
    Acked,
    Cancelled,
    /// It was skipped, and not for a cancellation that is on record.
    Skipped,
    Expired,
    Discarded,
    DeadLetter {
        reason: String,
        attempts: u32,
        accepted_us: Option<u64>,
    },
    /// Its dead letter has been replayed or dropped, or went to another channel.
    LetterGone,
    Unknown,
}

impl Fate {
    /// Whether the job may go on under a later sequence.
    pub fn may_be_replayed(&self) -> bool {
        matches!(self, Fate::LetterGone | Fate::Unknown)
    }
}

/// The job `seq` of a proxy. `None` if that event was not meant for it. `letter` is the place of its dead letter.
pub(super) fn candidate(
    (machine, channel, proxy): (&Machine, &Channel, &Proxy),
    seq: Seq,
    letter: Option<Seq>,
    is_noted: bool,
) -> Option<Candidate> {
    // A sealed page leaves the records of replays in memory.
    let is_replay = channel.slot(seq).is_some_and(|slot| slot.mark.again);
    let first = if is_replay {
        channel.first_seq_of_replay(seq)
    } else {
        channel.retains(seq).then_some(seq)
    };
    let dead = dead_letters_of(machine, channel);
    let of_letter =
        dead.zip(letter).and_then(|(dead, at)| Some(dead.first_seq_of_job(at, &dead.slot(at)?)));
    let noted_as = first.or(of_letter).unwrap_or(seq);
    let letter = dead.zip(letter).and_then(|(dead, at)| {
        let letter = dead.dead_letter(at)?;
        let accepted_us = dead.accepted_since(at).map(|time| machine.calendar().date(time).0);
        Some(Fate::DeadLetter {
            reason: letter.reason.clone(),
            attempts: letter.attempts,
            accepted_us,
        })
    });
    let is_offered = (proxy.start_seq()..channel.next_seq()).contains(&seq);
    let fate = match is_offered.then(|| machine.recorded_outcome(proxy, seq)) {
        // Who waits for the result of a spent job must learn that it has failed.
        Some(_) if machine.is_pending(proxy.id(), seq) => {
            proxy.spent().note(seq).map_or(Fate::Pending, |note| Fate::DeadLetter {
                reason: format!("{} (its letter waits for room)", note.reason),
                attempts: note.attempts,
                accepted_us: None,
            })
        }
        Some(RecordedOutcome::Known(outcome)) => match outcome {
            Outcome::Acked => Fate::Acked,
            Outcome::Filtered => return None,
            Outcome::Expired => Fate::Expired,
            Outcome::Discarded => Fate::Discarded,
            Outcome::Skipped if is_noted || channel.is_cancelled(seq) => Fate::Cancelled,
            // A seek also skips the jobs that had ended.
            Outcome::Skipped if letter.is_some() => letter?,
            // A proxy skips the replays for other proxies.
            Outcome::Skipped if is_replay => return None,
            Outcome::Skipped => Fate::Skipped,
            Outcome::DeadLettered => letter.unwrap_or_else(|| {
                // A replay may have succeeded, and have left the history too.
                let has_replays = dead.is_some_and(|dead| dead.dead_letter_counts().replayed > 0);
                if has_replays && !channel.retains(seq) { Fate::Unknown } else { Fate::LetterGone }
            }),
        },
        _ if is_noted => Fate::Cancelled,
        _ => letter.unwrap_or(Fate::Unknown),
    };
    Some(Candidate { seq, fate, first, noted_as })
}

/// The job that has the sequence `named`, or its replay. If none has it, a pending job wins, and then the latest.
pub(super) fn choose(candidates: &[Candidate], named: Option<Seq>) -> Option<&Candidate> {
    let rank = |job: &&Candidate| (job.fate == Fate::Pending, job.seq);
    let Some(own) = candidates.iter().find(|job| Some(job.seq) == named) else {
        return candidates.iter().max_by_key(rank);
    };
    let may_be_replay = |job: &&Candidate| {
        let has_same_origin = match (job.first, own.first) {
            (Some(first), Some(own_first)) => first == own_first,
            (Some(first), None) => first <= own.seq,
            (None, _) => true,
        };
        own.fate.may_be_replayed() && job.seq > own.seq && has_same_origin
    };
    candidates.iter().filter(may_be_replay).max_by_key(rank).or(Some(own))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sequence_chooses_among_the_jobs_with_an_id_and_their_replays() {
        use Fate::{Acked, Cancelled, LetterGone, Pending};
        let job = |seq, fate| Candidate { seq, fate, first: Some(seq), noted_as: seq };
        let replay = |seq, fate| Candidate { seq, fate, first: Some(1), noted_as: seq };
        let gone = |seq, fate| Candidate { seq, fate, first: None, noted_as: seq };
        for (candidates, named, chosen) in [
            (vec![], Some(1), None),
            (vec![job(1, Acked), job(2, Cancelled)], None, Some(2)),
            (vec![job(1, Pending), job(2, Acked)], None, Some(1)),
            (vec![job(1, Acked), job(2, Pending)], Some(1), Some(1)),
            (vec![job(1, Acked), replay(2, Pending)], Some(1), Some(1)),
            (vec![job(2, Pending)], Some(1), Some(2)),
            (vec![job(1, LetterGone), job(2, Pending)], Some(1), Some(1)),
            (vec![job(1, LetterGone), replay(2, LetterGone), replay(4, Acked)], Some(1), Some(4)),
            (vec![job(1, LetterGone), replay(2, Acked), job(3, Pending)], Some(1), Some(2)),
            (vec![job(2, LetterGone), replay(3, Pending)], Some(2), Some(2)),
            (vec![gone(1, LetterGone), replay(2, Pending), job(3, Pending)], Some(1), Some(2)),
            (vec![gone(1, LetterGone), gone(2, Acked)], Some(1), Some(2)),
        ] {
            let found = choose(&candidates, named).map(|job| job.seq);
            assert_eq!(found, chosen, "{named:?} of {candidates:?}");
        }
    }
}
