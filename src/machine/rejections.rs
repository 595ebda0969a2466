//! Rejections that several commands and queries of the machine share.

use super::Channel;
use crate::types::{Code, Name, Rejection, Side};

pub(super) fn unknown_channel() -> Rejection {
    Rejection::new(Code::UnknownChannel, "the channel does not exist any more")
        .hint("it was removed; create it again")
}

pub(super) fn unknown_admin(channel: &Channel, side: Side, name: &Name) -> Rejection {
    let message = format!("channel '{}' has no {side} admin '{name}'", channel.name());
    Rejection::new(Code::UnknownAdmin, message).hint("create it, or leave it out for the default")
}

pub(super) fn unknown_proxy() -> Rejection {
    Rejection::new(Code::UnknownProxy, "the proxy does not exist any more")
        .hint("it was removed; attach again by its name")
}

pub(super) fn unknown_lane() -> Rejection {
    Rejection::new(Code::UnknownLane, "the lane does not exist here or has expired")
        .hint("open a new lane; whether events not yet answered were accepted is unknown")
}

pub(crate) fn unknown_user(name: &Name) -> Rejection {
    Rejection::new(Code::BadRequest, format!("there is no user '{name}'")).hint(
        "look at `aqueduct user ls`; `root` is the nodes' client token, and cannot be changed here",
    )
}

/// The rejection of an event for which the channel has no room.
pub(super) fn channel_full(channel: &Channel) -> Rejection {
    let (name, pending) = (channel.name(), channel.pending());
    let admission = channel.admission();
    let (events, length) = (pending.events, admission.events_max());
    let full = match length > 0 && events >= length {
        true => format!("{events} pending events, at most {length} (max_queue_length)"),
        false => format!("{} of {} pending bytes", pending.bytes, admission.max_queue_bytes),
    };
    Rejection::new(Code::ChannelFull, format!("channel '{name}' is full: {full}"))
        .hint("resend when its consumers have caught up, or delete proxies that nobody uses")
}

pub(crate) fn no_webhook(proxy: &Name) -> Rejection {
    Rejection::new(Code::BadRequest, format!("proxy '{proxy}' has no webhook"))
        .hint("`aqueduct webhook set` with `--url` gives it one")
}
