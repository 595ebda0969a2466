//! Finds the job that a request names, among events, dead letters, cancellations and results.

use std::collections::{BTreeMap, BTreeSet};

use aqueduct_client::unstable::results;

use super::choice::{Candidate, Fate, candidate, choose};
use super::index::{Matches, Part, dead_letters_of, is_letter_of};
use crate::core::machine::{Machine, SubjectKey};
use crate::core::waits::is_unambiguous;
use crate::operations::admin::context::AdminContext;
use crate::types::{Code, Event, Name, Rejection, Seq};
use crate::wire::admin::{JobRef, RetainedEvent};

/// How often a search begins again, because the job has changed meanwhile.
const SEARCHES_MAX: usize = 8;
/// How many of the latest jobs with an id are compared. Some may be replays for other proxies.
const ENDED_MAX: usize = 16;
/// Without an index, a job's dead letter is looked for among so many of the newest.
const NEWEST_LETTERS: u64 = 1024;

/// Where a job is looked for.
#[derive(Clone, Copy)]
pub(in crate::operations::admin) struct Place<'a> {
    pub channel: &'a Name,
    pub proxy: &'a Name,
    pub results: Option<&'a Name>,
}

/// The last event of a subject in the channel of results.
pub(super) struct Stored {
    pub retained: RetainedEvent,
    pub event: Event,
}

/// The result of a search.
pub(in crate::operations::admin) struct Found {
    pub id: String,
    pub job: Option<Candidate>,
    /// The pending jobs with the id that the search has met, including spent ones.
    pub pending: Vec<Seq>,
    /// Why a pending job with the id may have been missed.
    pub unreadable: Option<Rejection>,
    /// Why the index of `job_history` has not answered.
    pub(super) obstacle: Option<Rejection>,
    /// The job's result or failure.
    pub(super) outcome: Option<Stored>,
}

fn last_of_subject(machine: &Machine, results: Option<&Name>, subject: &str) -> Option<Seq> {
    machine.channel_by_name(results?)?.last_of_subject(SubjectKey::of(subject))
}

fn unreadable(channel: &Name, seq: Seq) -> Rejection {
    let message = format!("the job may be event {seq} of '{channel}', which cannot be read");
    Rejection::new(Code::StorageFailed, message)
        .hint("bring back any member that is down, or see docs/operate/damage.md")
}

impl AdminContext {
    /// Finds a job as it is at one moment during the call.
    pub(in crate::operations::admin) async fn find_job(
        &self,
        place: Place<'_>,
        job: &JobRef,
    ) -> Result<Found, Rejection> {
        if job.id.is_empty() {
            return Err(Rejection::new(Code::BadRequest, "the job's id is empty")
                .hint("give the id that the job was enqueued with"));
        }
        let (id, seq) = self.check_sequence(place, job).await?;
        self.find_checked(place, &id, seq).await
    }

    /// The same for a sequence that is known to be of a job with this id.
    pub(super) async fn find_checked(
        &self,
        place: Place<'_>,
        id: &str,
        seq: Option<Seq>,
    ) -> Result<Found, Rejection> {
        // Most jobs that have a sequence are found without an index.
        let mut uses_index = seq.is_none();
        for _ in 0..SEARCHES_MAX {
            let Some(found) = self.search(place, id, seq, uses_index).await? else { continue };
            if uses_index || found.job.as_ref().is_some_and(|job| !job.fate.may_be_replayed()) {
                return Ok(found);
            }
            uses_index = true;
        }
        Err(Rejection::new(Code::Overloaded, "the job has kept changing during the search")
            .hint("try again"))
    }

    /// The job's id, and its sequence unless that may now be another job's.
    async fn check_sequence(
        &self,
        place: Place<'_>,
        job: &JobRef,
    ) -> Result<(String, Option<Seq>), Rejection> {
        let Some(seq) = job.seq else { return Ok((job.id.clone(), None)) };
        if let Some(retained) = self.read_one(place.channel, seq).await? {
            let id = retained.job_id();
            let has_subject = |subject: &String| {
                retained.event.header().is_ok_and(|header| header.name == *subject)
            };
            if id == job.id || job.subject.as_ref().is_some_and(has_subject) {
                return Ok((id, Some(seq)));
            }
            return Ok((job.id.clone(), None));
        }
        let is_sure = self.read_proxy(place.channel, place.proxy, |_, channel, _| {
            let is_gone = (1..channel.next_seq()).contains(&seq) && !channel.retains(seq);
            Ok(is_gone && is_unambiguous(channel, seq))
        })?;
        Ok((job.id.clone(), is_sure.then_some(seq)))
    }

    async fn read_one(&self, channel: &Name, seq: Seq) -> Result<Option<RetainedEvent>, Rejection> {
        let mut read = self.read_some(channel, BTreeSet::from([seq])).await?;
        if read.unreadable.is_empty() {
            Ok(read.events.pop())
        } else {
            Err(unreadable(channel, seq))
        }
    }

    /// The last event of a subject in the channel of results, and the sequence that it was looked for at.
    pub(super) async fn read_stored(
        &self,
        results: Option<&Name>,
        subject: &str,
    ) -> Result<(Option<Seq>, Option<Stored>), Rejection> {
        let last = self.replica().read(|machine| last_of_subject(machine, results, subject));
        let Some((results, seq)) = results.zip(last) else { return Ok((None, None)) };
        let decoded = |retained: RetainedEvent| {
            Some(Stored { event: retained.event.decode().ok()?, retained })
        };
        Ok((last, self.read_one(results, seq).await?.and_then(decoded)))
    }

    /// One search. `None` if the job has got a result or a replay meanwhile.
    async fn search(
        &self,
        Place { channel, proxy, results }: Place<'_>,
        id: &str,
        named: Option<Seq>,
        uses_index: bool,
    ) -> Result<Option<Found>, Rejection> {
        // In this order, a job that ends during the search is met at least once.
        let (mut events, mut letters) = (Matches::default(), Matches::default());
        if uses_index {
            events = self.with_id((channel, proxy), Part::Events, id).await?;
            letters = self.with_id((channel, proxy), Part::DeadLetters, id).await?;
        }
        let subject = results::result_subject(id);
        let (last, stored) = self.read_stored(results, &subject).await?;
        let stored = stored.filter(|stored| results::is_outcome(&stored.event, channel, None));
        let now = self.replica().now();
        let candidates = self.read_proxy(channel, proxy, |machine, found, of| {
            let noted = machine.cancelled_with_id(found.id(), proxy, id, now);
            let mut places = BTreeMap::new();
            let mut seqs = BTreeSet::from_iter(named);
            if let Some(dead) = dead_letters_of(machine, found) {
                places.extend(
                    letters.seqs.iter().filter_map(|at| Some((dead.dead_letter(*at)?.seq, *at))),
                );
                seqs.extend(places.keys());
                let unread = dead.dead_letters_from(
                    letters.end.max(dead.next_seq().saturating_sub(NEWEST_LETTERS)),
                );
                let own = unread.filter(|(_, letter)| is_letter_of(letter, of));
                places.extend(own.map(|(at, letter)| (letter.seq, at)));
            }
            seqs.extend(events.seqs.iter().filter(|seq| found.retains(**seq)));
            seqs.extend(noted.last());
            // A result may be older than the channel, so it never names a pending job.
            let with_result =
                stored.as_ref().and_then(|stored| results::job_of(&stored.event, channel));
            seqs.extend(
                with_result
                    .filter(|seq| *seq < found.next_seq() && !machine.is_pending(of.id(), *seq)),
            );
            // Of the jobs that have ended, only the one that is named and the latest few can be chosen.
            let latest = seqs.iter().rev().nth(ENDED_MAX).copied().unwrap_or(0);
            seqs.retain(|seq| {
                *seq > latest || Some(*seq) == named || machine.is_pending(of.id(), *seq)
            });
            let all = seqs.iter().filter_map(|seq| {
                candidate((machine, found, of), *seq, places.get(seq).copied(), noted.contains(seq))
            });
            let all = Vec::from_iter(all);
            let may_have_moved =
                uses_index && choose(&all, named).is_none_or(|job| job.fate.may_be_replayed());
            let has_moved = may_have_moved && !found.replays_from(events.end).is_empty();
            Ok((!has_moved).then_some(all))
        })?;
        let is_current =
            self.replica().read(|machine| last_of_subject(machine, results, &subject)) == last;
        let Some(candidates) = candidates.filter(|_| is_current) else { return Ok(None) };
        let job = choose(&candidates, named).cloned();
        let seq = job.as_ref().map(|job| job.seq);
        let outcome = stored.filter(|stored| results::is_outcome(&stored.event, channel, seq));
        let unread_event = events.unreadable.map(|seq| unreadable(channel, seq));
        let unread_letter = || letters.unreadable.map(|at| unreadable(&channel.dead_letter(), at));
        if job.is_none() && outcome.is_none() {
            unread_event.clone().or_else(unread_letter).map_or(Ok(()), Err)?;
        }
        let pending: Vec<Seq> = self.read_proxy(channel, proxy, |_, _, of| {
            let is_pending =
                |job: &&Candidate| job.fate == Fate::Pending || of.spent().contains(job.seq);
            Ok(candidates.iter().filter(is_pending).map(|job| job.seq).collect())
        })?;
        Ok(Some(Found {
            id: id.into(),
            job,
            pending,
            unreadable: unread_event,
            obstacle: events.obstacle,
            outcome,
        }))
    }
}
