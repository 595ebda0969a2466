//! Appends events that come on no lane.

use std::sync::Arc;

use super::publish::limit_rejection;
use crate::machine::old_rules::OldRule;
use crate::machine::rejections::unknown_channel;
use crate::machine::{Admin, Channel, Machine, Publish, events};
use crate::types::{
    Code, DedupKey, LaneQos, Name, PayloadKey, Placement, ProxyId, Qos, Rejection, Seq, Side,
};

impl Machine {
    /// Appends the events that are no duplicates, with `extra_limits` further queue limits of
    /// room. If one exceeds a limit, those before it stay.
    pub(super) fn append_without_lane(
        &mut self,
        key: PayloadKey,
        publish: &Publish,
        supply: &LaneQos,
        extra_limits: usize,
    ) -> Result<Vec<Placement>, Rejection> {
        self.append_successors(key, publish, (supply, extra_limits), &[])
    }

    /// The same for a transaction with these `acks`, whose events do not hold their subjects against it.
    pub(super) fn append_successors(
        &mut self,
        key: PayloadKey,
        publish: &Publish,
        (supply, extra_limits): (&LaneQos, usize),
        acks: &[(ProxyId, Seq, u64)],
    ) -> Result<Vec<Placement>, Rejection> {
        let acks =
            if self.level.follows(OldRule::AckedEventsHoldTheirSubject) { &[] } else { acks };
        let now = self.stamp;
        let offset = self.time_offset();
        let mut placements = Vec::new();
        for (i, event) in (0..).zip(events(publish)) {
            let channel = self.channels.get_mut(&publish.channel).ok_or_else(unknown_channel)?;
            let seen = DedupKey::read(&event).and_then(|dedup| channel.seen(dedup, now));
            let is_here =
                |id| self.proxies.get(id).is_some_and(|proxy| proxy.channel() == publish.channel);
            let is_acked =
                |seq| acks.iter().any(|(proxy, acked, _)| *acked == seq && is_here(proxy));
            let pending = || {
                channel.pending_of_subject(&event, &self.proxies, now).filter(|seq| !is_acked(*seq))
            };
            if let Some(seq) = seen.or_else(pending) {
                placements.push(Placement::new(seq, true));
                continue;
            }
            let channel = Arc::make_mut(channel);
            let seq = channel.next_seq();
            let place = PayloadKey { position: key.position.saturating_add(i), ..key };
            let one = std::iter::once((event.len() as u32, &event[..]));
            if let (_, Some(exceeded)) =
                channel.append((place, now), (supply, extra_limits), offset, one)
            {
                return Err(limit_rejection(channel, exceeded));
            }
            channel.remember(&event, seq, now);
            self.skip_cancelled(publish.channel);
            self.touched.insert(publish.channel);
            placements.push(Placement::new(seq, false));
        }
        Ok(placements)
    }
}

/// Refuses `@system`, dead-letter and best-effort channels.
pub(super) fn check_ordinary(channel: &Channel) -> Result<(), Rejection> {
    if channel.is_ordinary() {
        return Ok(());
    }
    let kind =
        if channel.admission().best_effort { "best-effort" } else { "filled by the cluster" };
    Err(Rejection::new(Code::NotAllowed, format!("channel '{}' is {kind}", channel.name()))
        .hint("use a persistent channel that suppliers publish to"))
}

/// The QoS under which an ordinary channel takes events without a lane: that of its default supplier admin.
pub(super) fn default_supply(channel: &Channel) -> Result<LaneQos, Rejection> {
    check_ordinary(channel)?;
    let unset = Admin::default();
    let admin = channel.admins.written(Side::Supplier, &Name::default_admin()).unwrap_or(&unset);
    if admin.suspended {
        let message =
            format!("the default supplier admin of channel '{}' is suspended", channel.name());
        return Err(
            Rejection::new(Code::Suspended, message).hint("it accepts events again after `resume`")
        );
    }
    Ok(LaneQos::new(&Qos::default(), &admin.qos, channel.qos()))
}
