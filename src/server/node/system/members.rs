//! Finds the nodes that have joined or left.
//!
//! Every voter watches, because the leader that made a change may fail before it has announced it. The
//! ids follow from the change, so the channel drops the next leader's repeat.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::core::consensus::{Member, MemberInfo};
use crate::core::system::Kind;
use crate::core::system::limits::BATCH_MAX;
use crate::types::{NodeId, Timestamp};
use crate::wire::admin::SystemEvent;

/// How long a change is kept, for the case that this node comes to lead.
const KEPT: Duration = Duration::from_secs(60);

/// The voters as last seen, and the recent changes.
pub struct MemberWatch {
    me: NodeId,
    /// Empty until this node votes: a learner replays changes that are long past.
    voters: BTreeMap<NodeId, Member>,
    recent: VecDeque<(Instant, Kind, Member, Timestamp)>,
}

impl MemberWatch {
    pub fn new(me: NodeId) -> MemberWatch {
        MemberWatch { me, voters: BTreeMap::new(), recent: VecDeque::new() }
    }

    /// Compares the members with those of the last call.
    pub fn observe(&mut self, members: &[MemberInfo], now: Instant, time: Timestamp) {
        let voters = members.iter().filter(|info| info.voter);
        let voters: BTreeMap<_, _> = voters.map(|v| (v.member.id, v.member.clone())).collect();
        let before = std::mem::take(&mut self.voters);
        if !voters.contains_key(&self.me) {
            return;
        }
        let is_new = |id: &NodeId| !before.is_empty() && !before.contains_key(id);
        let joined = voters.values().filter(|member| is_new(&member.id));
        let left = before.values().filter(|member| !voters.contains_key(&member.id));
        let changes =
            joined.map(|m| (Kind::NodeJoined, m)).chain(left.map(|m| (Kind::NodeLeft, m)));
        for (kind, member) in changes {
            // A removed node never returns, and a voter never becomes a learner. Either means that the
            // earlier change was not committed.
            let undone = |(_, was, earlier, _): &(_, Kind, Member, _)| {
                earlier.id == member.id && *was == Kind::NodeLeft
            };
            let is_learner = members.iter().any(|i| i.member.id == member.id && !i.voter);
            if is_learner || self.recent.iter().any(undone) {
                self.recent.retain(|(_, _, earlier, _)| earlier.id != member.id);
            } else {
                self.recent.push_back((now, kind, member.clone(), time));
            }
        }
        self.recent.retain(|(at, ..)| now < *at + KEPT);
        self.voters = voters;
    }

    /// The oldest changes that this node has not published.
    pub fn recent(&self) -> Vec<SystemEvent> {
        let event = |(_, kind, member, time): &(Instant, Kind, Member, Timestamp)| {
            let mut event = SystemEvent::default();
            let change = if *kind == Kind::NodeJoined { "joined" } else { "left" };
            (event.id, event.kind) = (format!("node-{}-{change}", member.id), kind.to_string());
            (event.subject, event.reporter) = (member.id.to_string(), Some(self.me));
            event.time = *time;
            event.data = json!({ "node": member.id, "addr": member.client_addr });
            event
        };
        self.recent.iter().take(BATCH_MAX).map(event).collect()
    }

    /// Forgets what [`MemberWatch::recent`] has returned.
    pub fn published(&mut self) {
        self.recent.drain(..self.recent.len().min(BATCH_MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Digits are voters, and letters from `a` learners.
    fn members(text: &str) -> Vec<MemberInfo> {
        let info = |c: char| {
            let id = NodeId(c.to_digit(36).map(|n| (n - 1) % 9 + 1).unwrap().into());
            let member = Member { id, ..Member::default() };
            MemberInfo { member, voter: c.is_ascii_digit(), matched: None }
        };
        text.chars().map(info).collect()
    }

    #[test]
    fn changes_of_the_voters_are_kept_for_a_minute() {
        for (configurations, wanted) in [
            ("12 12c 123", "node-3-joined"),
            ("123 12", "node-3-left"),
            ("12 123 12", "node-3-joined node-3-left"),
            // A learner that never votes.
            ("12 12c 12", ""),
            // Node 2 catches up.
            ("1 13 1 1b 12", ""),
            // Changes that were not committed.
            ("12c 123 12c", ""),
            ("123 12 123", ""),
            ("12 123 123 123 123 1234", "node-4-joined"),
        ] {
            let (mut watch, start) = (MemberWatch::new(NodeId(2)), Instant::now());
            for (step, text) in (0..).zip(configurations.split(' ')) {
                watch.observe(&members(text), start + step * KEPT / 4, Timestamp(0));
            }
            let ids: Vec<_> = watch.recent().into_iter().map(|event| event.id).collect();
            assert_eq!(ids.join(" "), wanted, "{configurations}");
            watch.published();
            assert!(watch.recent().is_empty());
        }
    }
}
