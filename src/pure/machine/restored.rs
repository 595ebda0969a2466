//! What a restored or recovered cluster records about its predecessors, and what it changes as a copy.
//!
//! The default `source` of an event names a cluster. A restored cluster uses the sequences after the
//! backup again, so it needs a `source` of its own for those, and keeps the old one for the others.
//! The changes run offline, and are no log commands.

use std::sync::Arc;

use serde::Serialize;

use super::state_hash::{self, HashKind};
use super::{Channel, Machine, Target};
use crate::filter::Origin;
use crate::types::{ClusterId, Name, QosKey, Rejection, Seq, Timestamp};

/// A property by which a channel deletes its events when they are old.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AgeLimit {
    pub channel: Name,
    pub property: String,
    pub ms: u64,
}

const AGE_PROPERTIES: [QosKey; 3] = [QosKey::RETENTION, QosKey::HISTORY_AGE, QosKey::KEEP_LAST_AGE];
/// 3,650 days, the greatest value of those properties.
const AGE_MAX_MS: i64 = 3650 * 24 * 3_600_000;

impl Channel {
    /// The earlier clusters, oldest first, each after the last sequence that it accepted.
    pub fn predecessors(&self) -> &[(Seq, ClusterId)] {
        &self.predecessors
    }

    /// The earlier cluster that accepted the event `seq`; `None` if this cluster did.
    pub fn predecessor(&self, seq: Seq) -> Option<ClusterId> {
        self.predecessors.iter().find(|(last, _)| seq <= *last).map(|(_, cluster)| *cluster)
    }

    /// The defaults of its events' CloudEvents attributes. `cluster` is this cluster.
    pub fn event_origin(&self, cluster: ClusterId) -> Origin {
        Origin::restored(cluster, self.name(), self.id(), &self.predecessors)
    }

    /// Its limits on the age of events, in milliseconds, as far as they can be raised.
    fn age_limits(&self) -> impl Iterator<Item = (QosKey, i64)> {
        let limits =
            AGE_PROPERTIES.into_iter().filter_map(|key| Some((key, self.qos().value(key)?)));
        // A channel of attempts follows its origin.
        limits.filter(|(_, ms)| (1..AGE_MAX_MS).contains(ms) && !self.is_attempts())
    }

    /// The terms of its predecessors in the state hash.
    pub(super) fn predecessor_terms(&self) -> impl Iterator<Item = u64> {
        self.predecessors.iter().map(|(last, cluster)| {
            state_hash::of_words(HashKind::Predecessor, [self.id().0, *last, cluster.0])
        })
    }
}

impl Machine {
    /// Records that `cluster` accepted all events so far, except those of its own predecessors.
    pub fn record_predecessor(&mut self, cluster: ClusterId) {
        for channel in self.channels.values_mut() {
            let last = channel.next_seq().saturating_sub(1);
            if last > 0 && channel.predecessor(last).is_none() {
                let channel = Arc::make_mut(channel);
                // The wait for a first proxy begins again, but only for the events that still wait.
                channel.end_overdue_waits(self.stamp);
                channel.predecessors.push((last, cluster));
            }
        }
        self.recount_quotas();
    }

    /// Whether an earlier cluster accepted events of a channel that still exists.
    pub fn has_predecessor(&self) -> bool {
        self.channels().any(|channel| !channel.predecessors.is_empty())
    }

    /// The limits by which the new cluster would delete old events as soon as it starts.
    pub fn age_limits(&self) -> Vec<AgeLimit> {
        let limits = self.channels().flat_map(|channel| {
            channel.age_limits().map(|(key, ms)| AgeLimit {
                channel: channel.name().clone(),
                property: key.to_string(),
                ms: ms.unsigned_abs(),
            })
        });
        limits.collect()
    }

    /// The channels whose whole history, or all of whose last events, are too old at the date `today`.
    pub fn outdated_channels(&self, today: Timestamp) -> Vec<Name> {
        let now = self.time_offset().log_time(today).max(self.stamp);
        let is_outdated = |channel: &&Channel| {
            !channel.is_system()
                && !channel.is_attempts()
                && (channel.is_all_history_old(now) || channel.are_all_last_events_old(now))
        };
        self.channels().filter(is_outdated).map(|channel| channel.name().clone()).collect()
    }

    /// Raises the limits on age as far as possible. Without `retention`, the default limits on a history's size
    /// would apply, so they are not removed.
    pub fn keep_history(&mut self) -> Result<(), Rejection> {
        let raised = |channel: &Channel| {
            let settings = channel.age_limits().map(|(key, _)| (key, Some(AGE_MAX_MS)));
            (Target::Channel(channel.id()), Vec::from_iter(settings))
        };
        let changes = self.channels().map(raised).filter(|(_, settings)| !settings.is_empty());
        for (target, settings) in Vec::from_iter(changes) {
            self.set_qos(&target, &settings)?;
        }
        self.recount_quotas();
        Ok(())
    }

    /// Gives the bridges of the new cluster `cluster`, whose original still runs, an identity of their own.
    /// The archives are the original's too.
    pub fn make_copy(&mut self, cluster: ClusterId) {
        self.archives.clear();
        self.archive_troubles.clear();
        for bridge in self.bridges.values_mut().map(Arc::make_mut) {
            // The tag names its proxies and lanes at the peer. Those of the old tag are the original's.
            bridge.spec.tag ^= cluster.0;
            bridge.import_bindings.clear();
            bridge.changes.unsent.clear();
        }
    }
}
