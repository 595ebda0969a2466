//! The channel `@system`: the command that publishes to it, and what no other command may do to it.

use std::sync::Arc;

use super::step::Answer;
use crate::machine::rejections::{reserved_name, system_is_read_only};
use crate::machine::{Channel, Machine, Publish, Reply, Target};
use crate::types::{
    BridgeSpec, ChannelId, Code, LaneQos, Name, Outcome, PayloadKey, Qos, QosKey, QosSetting,
    Rejection, SeqRange, SeqRanges, Side, advice,
};

crate::machine::commands! { |machine, place|
    Announce(publish) => {
        run: machine.announce(place.payload_key(), publish),
        since: 13, size: About(publish.events.len()), page: None, protection: Ok(()), removes: None,
        stores: [Events(*publish)], best_effort: None,
    }
}

/// The `history_events` and `max_queue_length` that `@system` begins with. This and the next two
/// numbers decide what the replicated state is: they cannot change without a protocol version.
pub const SYSTEM_EVENTS: i64 = 10_000;
/// Its `history_bytes` and `max_queue_bytes`.
pub const SYSTEM_BYTES: i64 = 16 << 20;
/// Its `dedup_window`, within which a node may send an event again.
const DEDUP_WINDOW_MS: i64 = 3_600_000;

/// The properties by which it never refuses, loses or repeats an announcement.
const FIXED: [QosKey; 7] = [
    QosKey::JOB_HISTORY,
    QosKey::EVENT_RELIABILITY,
    QosKey::REJECT_NEW_EVENTS,
    QosKey::DEDUP_WINDOW,
    QosKey::DEDUP_IDS,
    QosKey::ON_SAME_SUBJECT,
    QosKey::KEEP_LAST,
];

impl Machine {
    /// The channel `@system`, once the cluster has announced something.
    pub fn system_channel(&self) -> Option<&Channel> {
        self.channel(ChannelId::SYSTEM)
    }

    /// Appends the events that are no repeats. The first command creates the channel.
    fn announce(&mut self, key: PayloadKey, publish: &Publish) -> Answer {
        let id = ChannelId::SYSTEM;
        self.names.entry(Name::system()).or_insert(id);
        let channel = Arc::make_mut(self.channels.entry(id).or_insert_with(new_channel));
        channel.enter_level(self.level);
        let supply = LaneQos::new(&Qos::default(), &Qos::default(), channel.qos());
        self.append_without_lane(key, &Publish { channel: id, ..publish.clone() }, &supply, 0)?;
        let excess = self.system_channel().map(excess).unwrap_or_default();
        self.skip(id, &excess, Outcome::Discarded, |_| true);
        self.touched.insert(id);
        Ok(Reply::Done)
    }
}

fn new_channel() -> Arc<Channel> {
    let qos = Qos::from_iter([
        (QosKey::HISTORY_EVENTS, Some(SYSTEM_EVENTS)),
        (QosKey::HISTORY_BYTES, Some(SYSTEM_BYTES)),
        (QosKey::MAX_QUEUE_LENGTH, Some(SYSTEM_EVENTS)),
        (QosKey::MAX_QUEUE_BYTES, Some(SYSTEM_BYTES)),
        (QosKey::REJECT_NEW_EVENTS, Some(0)),
        (QosKey::DEDUP_WINDOW, Some(DEDUP_WINDOW_MS)),
    ]);
    Arc::new(Channel::new(ChannelId::SYSTEM, Name::system(), qos))
}

/// The oldest pending events, as far as there are more than the channel's limits allow.
fn excess(channel: &Channel) -> SeqRanges {
    let (limits, mut pending) = (channel.admission(), channel.pending());
    let events_max = if limits.max_queue_length == 0 { u64::MAX } else { limits.max_queue_length };
    let mut waiting = channel.slots_from(0).filter(|(_, slot)| slot.waiting > 0);
    let mut last = None;
    while (pending.events > events_max || pending.bytes > limits.max_queue_bytes)
        && let Some((seq, slot)) = waiting.next()
    {
        pending.remove(slot.size);
        last = Some(seq);
    }
    last.map(|last| SeqRange { first: 1, last }).into_iter().collect()
}

pub(super) fn check_removal(channel: ChannelId) -> Result<(), Rejection> {
    if channel != ChannelId::SYSTEM {
        return Ok(());
    }
    Err(Rejection::new(Code::NotAllowed, "the channel '@system' cannot be deleted")
        .hint(format!("{} limits what it keeps", advice!(limit_history_events, "@system"))))
}

/// Refuses every change on the supplier side of `@system`.
pub(super) fn check_side(channel: ChannelId, side: Side) -> Result<(), Rejection> {
    let is_refused = channel == ChannelId::SYSTEM && side == Side::Supplier;
    if is_refused { Err(system_is_read_only()) } else { Ok(()) }
}

/// Like [`check_side`], if the target is an admin.
pub(super) fn check_target(target: &Target) -> Result<(), Rejection> {
    if let Target::Admin(channel, side, _) = target { check_side(*channel, *side) } else { Ok(()) }
}

/// Refuses the name `@system` for anything else.
pub(super) fn check_name(name: &Name) -> Result<(), Rejection> {
    if name.is_system() { Err(reserved_name()) } else { Ok(()) }
}

/// Refuses a bridge that would write to `@system`, or take its name.
pub(super) fn check_bridge(name: &Name, spec: &BridgeSpec) -> Result<(), Rejection> {
    if spec.legs.iter().any(|leg| leg.destination().is_system()) {
        let hint = "bridge it into an ordinary channel, with `--export-as` or `--as`";
        return Err(system_is_read_only().hint(hint));
    }
    std::iter::once(name).chain(&spec.known_as).try_for_each(check_name)
}

/// Refuses the QoS changes that do not apply to `@system`.
pub(super) fn check_settings(target: &Target, changes: &[QosSetting]) -> Result<(), Rejection> {
    let is_fixed = |key: &QosKey| FIXED.contains(key);
    match (target, changes.iter().map(|(key, _)| *key).find(is_fixed)) {
        (Target::Admin(ChannelId::SYSTEM, Side::Supplier, _), _) => Err(system_is_read_only()),
        (Target::Channel(ChannelId::SYSTEM), Some(property)) => {
            let message = format!("{property} of channel '@system' cannot be changed");
            Err(Rejection::new(Code::InvalidQos, message)
                .hint("its history_* and max_queue_* properties can"))
        }
        _ => Ok(()),
    }
}
