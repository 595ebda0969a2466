//! The invariant `history-once`.
//!
//! - A list has only sequences that the key's writers were answered with, and so has each version of a read or a
//!   conflict. So no list shows a replay, and none causes a conflict.
//! - A reader gets a publish under that sequence, and under one more for each replay that is meant for it. Those are
//!   all replays for the proxy that gave the event up, and none for a plain subscriber. For another proxy they are
//!   the replays to all proxies that had not ended before it was created.
//! - No reader gets an event that was refused.
//! - Each proxy gets each event of the key that is never erased, and the one that gave it up gets each replay of it.
//! - The repeat of an accepted event is answered with that event's sequence.
//! - Of the events with one id, only one is accepted, and only the others are refused for their id.
//! - At least one dead letter was replayed.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use aqueduct::types::Seq;

use super::{Call, CallKind, KEPT_KEY, Reader};

type Paths = BTreeMap<&'static str, u64>;

/// An accepted event, and what became of it.
struct Publish<'a> {
    key: &'a str,
    seq: Seq,
    replays: Vec<&'a Call>,
    /// When each reader began, and the sequences under which it got the event.
    delivered: BTreeMap<Reader, (u64, BTreeSet<Seq>)>,
}

#[derive(Default)]
struct History<'a> {
    /// By their bodies.
    publishes: BTreeMap<&'a str, Publish<'a>>,
    /// The key and the sequence of each.
    sequences: BTreeSet<(&'a str, Seq)>,
    /// The event that has each id. An id is made of the version that its event expects.
    ids: BTreeMap<Seq, &'a str>,
    /// The event that each delivered sequence has.
    bodies: BTreeMap<Seq, &'a str>,
}

/// Judges the calls of a drained run. Returns how many took each path of the coverage.
///
/// # Errors
/// The first promise that is broken.
pub fn judge(calls: &[Call]) -> Result<Paths> {
    let mut history = History::default();
    for add in [History::add_publish, History::add_delivery, History::add_replay] {
        for call in calls {
            add(&mut history, call).with_context(|| format!("in {call:?}"))?;
        }
    }
    let mut paths = Paths::new();
    for call in calls {
        let path = history.check(call).with_context(|| format!("in {call:?}"))?;
        count(&mut paths, path);
    }
    for (event, publish) in &history.publishes {
        for reader in Reader::ALL {
            let path = publish.check(reader).with_context(|| {
                format!("event {event}, accepted as {}, at the reader {reader:?}", publish.seq)
            })?;
            count(&mut paths, path);
        }
    }
    let has_replay = history.publishes.values().any(|publish| !publish.replays.is_empty());
    ensure!(has_replay, "no dead letter was replayed");
    Ok(paths)
}

fn count(paths: &mut Paths, path: Option<&'static str>) {
    if let Some(path) = path {
        *paths.entry(path).or_default() += 1;
    }
}

impl<'a> History<'a> {
    fn add_publish(&mut self, call: &'a Call) -> Result<()> {
        let CallKind::Accepted { expected, seq } = call.kind else { return Ok(()) };
        if call.key == KEPT_KEY {
            let rival = self.ids.insert(expected, &call.event);
            ensure!(rival.is_none(), "{rival:?} was accepted under the same id");
        }
        self.sequences.insert((&call.key, seq));
        let publish =
            Publish { key: &call.key, seq, replays: Vec::new(), delivered: BTreeMap::new() };
        self.publishes.insert(&call.event, publish);
        Ok(())
    }

    fn add_delivery(&mut self, call: &'a Call) -> Result<()> {
        let CallKind::Delivered { to, seq } = call.kind else { return Ok(()) };
        let publish = self.publishes.get_mut(&*call.event).context("the event was not accepted")?;
        publish.delivered.entry(to).or_insert((call.began_us, BTreeSet::new())).1.insert(seq);
        self.bodies.insert(seq, &call.event);
        Ok(())
    }

    fn add_replay(&mut self, call: &'a Call) -> Result<()> {
        let CallKind::Replayed { of, .. } = call.kind else { return Ok(()) };
        let publish = self.bodies.get(&of).and_then(|event| self.publishes.get_mut(event));
        publish.context("the letter's event was never delivered")?.replays.push(call);
        Ok(())
    }

    fn check(&self, call: &Call) -> Result<Option<&'static str>> {
        let is_published = |seq: Seq| seq == 0 || self.sequences.contains(&(&*call.key, seq));
        let has_rival = |expected: Seq| {
            call.key == KEPT_KEY && self.ids.get(&expected).is_some_and(|won| *won != call.event)
        };
        let follows_replay = |version: Seq| {
            let last = self.bodies.get(&version).and_then(|event| self.publishes.get(event));
            last.is_some_and(|last| last.replays.iter().any(|one| one.ended_us < call.began_us))
        };
        Ok(match call.kind {
            CallKind::Accepted { expected, .. } => {
                follows_replay(expected).then_some("versions_accepted_after_replays")
            }
            CallKind::Conflict { expected, version } => {
                ensure!(
                    is_published(version),
                    "the conflict is with {version}, which is no publish"
                );
                has_rival(expected).then_some("rivals_for_ids_refused")
            }
            CallKind::IdTaken { expected } => {
                ensure!(has_rival(expected), "no other event has the id");
                Some("rivals_for_ids_refused")
            }
            CallKind::Repeated { seq } => {
                let first = self.publishes.get(&*call.event).map(|publish| publish.seq);
                ensure!(seq.is_some(), "the repeat of {first:?} was refused");
                ensure!(seq == first, "the first answer was {first:?}");
                Some("expecting_publishes_repeated")
            }
            CallKind::Read { version, ref events } => {
                let extra = events.iter().chain([&version]).find(|seq| !is_published(**seq));
                ensure!(extra.is_none(), "the list shows {extra:?}, which is no publish");
                events.iter().any(|seq| follows_replay(*seq)).then_some("keys_read_after_replays")
            }
            CallKind::Replayed { to_all: true, is_sure: true, .. } => {
                Some("letters_replayed_to_all")
            }
            CallKind::Replayed { is_sure: true, .. } => Some("letters_replayed"),
            _ => None,
        })
    }
}

impl Publish<'_> {
    fn check(&self, reader: Reader) -> Result<Option<&'static str>> {
        let is_owed = self.key == KEPT_KEY && reader != Reader::Plain;
        let Some((began_us, seqs)) = self.delivered.get(&reader) else {
            ensure!(!is_owed, "it never came");
            return Ok(None);
        };
        ensure!(!is_owed || seqs.contains(&self.seq), "it never came under that sequence");
        let is_meant = |replay: &&&Call| match (reader, &replay.kind) {
            (Reader::Failing, _) => true,
            (Reader::Later | Reader::Last, CallKind::Replayed { to_all, .. }) => {
                *to_all && *began_us <= replay.ended_us
            }
            _ => false,
        };
        let meant = self.replays.iter().filter(is_meant).count();
        let copies = seqs.iter().filter(|seq| **seq != self.seq).count();
        ensure!(copies <= meant, "it came as {seqs:?}, and {meant} replays were meant for it");
        if reader == Reader::Failing {
            let is_sure =
                |one: &&&Call| matches!(one.kind, CallKind::Replayed { is_sure: true, .. });
            let sure = self.replays.iter().filter(is_sure).count();
            ensure!(!is_owed || copies >= sure, "only {copies} of {sure} replays came");
            return Ok((copies > 1).then_some("events_replayed_twice"));
        }
        let was_replayed = self.replays.iter().any(|replay| replay.ended_us < *began_us);
        Ok(match reader {
            Reader::Plain => (!self.replays.is_empty()).then_some("replays_passed_by_subscribers"),
            _ => was_replayed.then_some("replays_passed_by_later_proxies"),
        })
    }
}
