//! The invariant `versions-linearizable`.
//!
//! - Each accepted event has expected the sequence of its key's previous event, or 0 if that may have been erased.
//! - Each expectation, conflict and read names a version that the key may have had during the call.
//! - A read lists each event up to its version unless that may have been erased, and none that was erased before.
//! - The channel has exactly the accepted events and one for each replay, so none that was refused.
//!
//! Sequences give the order of the events, so no search is needed. An erasure takes a key's events oldest first, so a
//! version is either that of the last event or 0.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use aqueduct::types::Seq;

use super::{Call, CallKind, KEPT_KEY};

/// The accepted events and the erasures of one key.
#[derive(Default)]
struct Key<'a> {
    events: BTreeMap<Seq, &'a Call>,
    erasures: Vec<&'a Call>,
}

/// Judges the calls of a run whose channel has so many events. Returns how many took each path of the coverage.
///
/// # Errors
/// The first promise that is broken.
pub fn judge(calls: &[Call], events: u64) -> Result<BTreeMap<&'static str, u64>> {
    let mut keys = BTreeMap::<&str, Key>::new();
    let (mut accepted, mut replays, mut unsure) = (0, 0, 0);
    for call in calls {
        let key = keys.entry(&call.key).or_default();
        match call.kind {
            CallKind::Accepted { seq, .. } => {
                ensure!(
                    key.events.insert(seq, call).is_none(),
                    "two events have the sequence {seq}"
                );
                accepted += 1;
            }
            CallKind::Erased { .. } => key.erasures.push(call),
            CallKind::Filled { events } => accepted += events,
            CallKind::Replayed { is_sure: true, .. } => replays += 1,
            CallKind::Replayed { .. } => unsure += 1,
            _ => {}
        }
    }
    let mut paths = BTreeMap::new();
    for call in calls {
        let path = keys[&*call.key].check(call).with_context(|| format!("in {call:?}"))?;
        if let Some(path) = path {
            *paths.entry(path).or_default() += 1;
        }
    }
    ensure!(
        (accepted + replays..=accepted + replays + unsure).contains(&events),
        "{accepted} events were accepted, {replays} were replayed and {unsure} may have been, and the channel \
         has {events}"
    );
    Ok(paths)
}

impl Key<'_> {
    fn check(&self, call: &Call) -> Result<Option<&'static str>> {
        let path = match call.kind {
            CallKind::Accepted { expected, seq } => {
                let previous = self.events.range(..seq).next_back();
                let follows = previous.map_or(expected == 0, |(previous, event)| {
                    expected == *previous || expected == 0 && self.may_be_erased(event, call)
                });
                ensure!(follows, "the key's previous event is {previous:?}");
                self.check_version(expected, call)?;
                let is_after_erasure = expected == 0 && previous.is_some();
                if is_after_erasure { "versions_begun_anew" } else { "versions_accepted" }
            }
            CallKind::Conflict { expected, version } => {
                ensure!(expected != version, "the key had the expected version");
                self.check_version(version, call)?;
                "version_conflicts"
            }
            CallKind::Read { version, ref events } => {
                self.check_version(version, call)?;
                self.check_list(version, events, call)?;
                "keys_read"
            }
            CallKind::Erased { .. } => "keys_erased",
            CallKind::Filled { .. } => "key_pages_filled",
            CallKind::IdTaken { .. } if call.key != KEPT_KEY => bail!("the event has no id"),
            CallKind::IdTaken { .. }
            | CallKind::Repeated { .. }
            | CallKind::Replayed { .. }
            | CallKind::Delivered { .. } => return Ok(None),
        };
        Ok(Some(path))
    }

    fn check_version(&self, version: Seq, call: &Call) -> Result<()> {
        let earlier = self.events.iter().rev().find(|(_, event)| event.ended_us < call.began_us);
        if let Some((seq, event)) = earlier.filter(|(seq, _)| **seq > version) {
            ensure!(
                version == 0 && self.may_be_erased(event, call),
                "the key had event {seq} before"
            );
        }
        if version == 0 { Ok(()) } else { self.check_present(version, call) }
    }

    fn check_list(&self, version: Seq, listed: &[Seq], call: &Call) -> Result<()> {
        ensure!(listed.is_sorted_by(|a, b| a < b), "the events are not in order");
        for (seq, event) in self.events.range(..=version) {
            ensure!(
                listed.contains(seq) || self.may_be_erased(event, call),
                "event {seq} is left out"
            );
        }
        listed.iter().try_for_each(|seq| self.check_present(*seq, call))
    }

    fn check_present(&self, seq: Seq, call: &Call) -> Result<()> {
        let event = self.events.get(&seq).filter(|event| event.began_us <= call.ended_us);
        let event =
            event.with_context(|| format!("no event {seq} of this key was accepted by then"))?;
        let is_between =
            |erasure: &&Call| event.ended_us < erasure.began_us && erasure.ended_us < call.began_us;
        ensure!(!self.erasures.iter().any(is_between), "event {seq} was erased before");
        Ok(())
    }

    fn may_be_erased(&self, event: &Call, by_end_of: &Call) -> bool {
        self.erasures.iter().any(|erasure| {
            let has_no_end = erasure.kind == CallKind::Erased { is_repeated: true };
            (has_no_end || event.began_us <= erasure.ended_us)
                && erasure.began_us <= by_end_of.ended_us
        })
    }
}
