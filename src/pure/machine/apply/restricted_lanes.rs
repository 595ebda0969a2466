//! Lanes whose events go to one proxy only, like replayed dead letters. They give a proxy back what it has lost.

use super::append::check_ordinary;
use super::publish::limit_rejection;
use super::step::Answer;
use crate::machine::quotas::Ceiling;
use crate::machine::rejections::{unknown_channel, unknown_lane, unknown_proxy};
use crate::machine::state_hash::{self, HashKind};
use crate::machine::{Channel, Lane, Machine, Publish, PublishRun, Published, Reply, TimeOffset};
use crate::types::{
    LaneId, LaneQos, Name, PayloadKey, ProxyId, Rejection, SeqRange, SeqRanges, Timestamp,
};

crate::machine::commands! { |machine, place|
    RestrictLane { lane, proxy } => {
        run: machine.restrict_lane(*lane, *proxy),
        since: 18, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

impl Machine {
    fn restrict_lane(&mut self, lane: LaneId, proxy: ProxyId) -> Answer {
        let proxy = self.proxy(proxy).ok_or_else(unknown_proxy)?;
        self.lane(lane)
            .filter(|lane| lane.channel() == proxy.channel())
            .ok_or_else(unknown_lane)?;
        check_ordinary(self.channel(proxy.channel()).ok_or_else(unknown_channel)?)?;
        // A seek gives the proxy another id.
        let name = proxy.name().clone();
        self.restricted_lanes.retain(|id, _| self.lanes.contains_key(id));
        self.restricted_lanes.insert(lane, name);
        Ok(Reply::Done)
    }

    /// The only proxy that gets the events of this publish, if its lane is restricted.
    pub(super) fn only_proxy(&self, publish: &Publish) -> Result<Option<ProxyId>, Rejection> {
        let find = |name: &Name| self.channel(publish.channel)?.proxy(name);
        let name = self.restricted_lanes.get(&publish.lane);
        name.map(|name| find(name).ok_or_else(unknown_proxy)).transpose()
    }

    /// The terms of the restrictions in the state hash.
    pub(in crate::machine) fn restricted_lane_terms(&self) -> impl Iterator<Item = u64> {
        let term = |restriction| state_hash::of_value(HashKind::RestrictedLane, &restriction);
        self.restricted_lanes.iter().map(term)
    }
}

/// Appends events that the channel has had before. So their ids make them no duplicates, and they neither
/// replace a subject's event nor give way to one.
pub(super) fn accept_again(
    lane: &mut Lane,
    channel: &mut Channel,
    ((mut key, now), supply): ((PayloadKey, Timestamp), &LaneQos),
    (offset, ceiling): (TimeOffset, Ceiling<'_>),
    events: &mut dyn Iterator<Item = (u32, &[u8])>,
    answer: &mut Published,
) {
    let mut run = PublishRun {
        first_sequence: lane.next_sequence(),
        count: 0,
        first_seq: channel.next_seq(),
        duplicate: false,
    };
    for event in events {
        answer.refused = ceiling.check(channel).err().or_else(|| {
            let one = std::iter::once(event);
            let (_, exceeded) = channel.append_with(false, (key, now), (supply, 0), offset, one);
            exceeded.map(|exceeded| limit_rejection(channel, exceeded))
        });
        if answer.refused.is_some() {
            break;
        }
        key.position = key.position.saturating_add(1);
        run.count += 1;
    }
    if run.count > 0 {
        lane.accepted(u64::from(run.count), run.first_seq);
        answer.runs.push(run);
    }
}

/// The sequences that a publish has added to its channel.
pub(super) fn added(answer: &Published) -> SeqRanges {
    let range = |run: &PublishRun| SeqRange {
        first: run.first_seq,
        last: run.first_seq + u64::from(run.count) - 1,
    };
    answer.runs.iter().filter(|run| !run.duplicate).map(range).collect()
}
