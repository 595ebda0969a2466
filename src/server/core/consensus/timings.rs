//! What a node measures of its own speed, and how a leader asks the other voters for that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::member::Member;
use super::peer::link::Link;
use super::peer::rpc::{Request, Response};
use super::raft::config::RaftRuntime;
use super::replica::Replica;
use crate::types::NodeId;

/// Longest wait for a voter's answer.
const ASK_MAX: Duration = Duration::from_millis(800);

/// A running count of waits, and their sum.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Waits {
    pub count: u64,
    pub total: Duration,
}

/// The time after a handover for overload in which the former leader is not chosen as successor.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Cooldown {
    pub length: Duration,
    pub left: Duration,
}

/// A node's measurements since its replica started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Timings {
    /// The finished syncs of the log.
    pub syncs: Waits,
    /// How long the sync in progress has taken so far.
    pub unfinished_sync: Duration,
    /// The waits of a thread for a processor.
    pub scheduling: Waits,
    /// The index of the last entry applied.
    pub applied: u64,
    /// Whether its disk is short of space or has damaged files.
    pub disk_trouble: bool,
    pub cooldown: Option<Cooldown>,
}

/// The parts of [`Timings`] that are recorded outside consensus. Clones share them.
#[derive(Clone, Default)]
pub struct TimingsRecorder(Arc<Mutex<Recorded>>);

#[derive(Clone, Copy, Default)]
struct Recorded {
    scheduling: Waits,
    /// The length of the latest cooldown, and its end in monotonic time.
    cooldown: Option<(Duration, Duration)>,
}

impl TimingsRecorder {
    /// Counts one wait for a processor.
    pub fn waited(&self, delay: Duration) {
        let waits = &mut self.0.lock().scheduling;
        waits.count += 1;
        waits.total += delay;
    }
}

impl<E: RaftRuntime> Replica<E> {
    /// This node's current measurements.
    pub(crate) fn timings(&self) -> Timings {
        let (syncs, recorded) = (self.log().sync_times(), *self.timings_recorder().0.lock());
        let cooldown = recorded.cooldown.and_then(|(length, end)| {
            Some(Cooldown { length, left: end.checked_sub(self.env().monotonic())? })
        });
        let is_damaged = !self.shared().payloads.store.damage().peek().suspects.is_empty();
        Timings {
            syncs: Waits { count: syncs.count, total: syncs.total },
            unfinished_sync: syncs.unfinished,
            scheduling: recorded.scheduling,
            applied: self.read(|machine| machine.applied()),
            disk_trouble: self.room().short || is_damaged,
            cooldown,
        }
    }

    /// Reports a [`Cooldown`] of this length from now on.
    pub(crate) fn begin_cooldown(&self, length: Duration) {
        let end = self.env().monotonic().saturating_add(length);
        self.timings_recorder().0.lock().cooldown = Some((length, end));
    }
}

/// Asks the other voters for their [`Timings`]. Its connections close when it is dropped.
pub struct TimingsPoll<E: RaftRuntime> {
    replica: Replica<E>,
    links: BTreeMap<NodeId, (Member, Link<E>)>,
}

impl<E: RaftRuntime> TimingsPoll<E> {
    pub fn new(replica: Replica<E>) -> TimingsPoll<E> {
        TimingsPoll { replica, links: BTreeMap::new() }
    }

    /// The answers that arrive in time.
    pub async fn ask(&mut self) -> BTreeMap<NodeId, Timings> {
        let me = self.replica.me();
        let members = self.replica.members().into_iter();
        let others: Vec<Member> =
            members.filter(|info| info.voter && info.member.id != me).map(|i| i.member).collect();
        self.links.retain(|_, (known, _)| others.contains(known));
        for member in others {
            let link = || (member.clone(), self.replica.link_to(member.clone()));
            self.links.entry(member.id).or_insert_with(link);
        }
        let asked = self
            .links
            .iter()
            .map(|(id, (_, link))| ask(*id, link, self.replica.time_to_ask(*id, ASK_MAX)));
        join_all(asked.collect::<Vec<_>>()).await.into_iter().flatten().collect()
    }
}

async fn ask<E: RaftRuntime>(
    id: NodeId,
    link: &Link<E>,
    ttl: Duration,
) -> Option<(NodeId, Timings)> {
    match link.call(&Request::Timings, Vec::new(), ttl).await {
        Ok((Response::Timings(timings), _)) => Some((id, timings)),
        _ => None,
    }
}
