//! Rejections that several commands and queries of the machine share.

use super::Channel;
use crate::types::{Cause, Code, Name, Rejection, Side, advice, first_proxy_hint};

impl Channel {
    /// How to get room for more event types.
    pub fn types_hint(&self) -> String {
        let name = self.name();
        let room = if self.holds_unclaimed() {
            format!("create a proxy with {}, and consume the events", advice!(proxy_create, name))
        } else {
            format!(
                "wait until events of some types were consumed and have left the history, or keep fewer with {}",
                advice!(limit_history_events, name)
            )
        };
        format!(
            "{room}; put values that vary per event in the name or the fields, not in domain or type"
        )
    }
}

pub(super) fn unknown_channel() -> Rejection {
    Rejection::new(Code::UnknownChannel, "the channel does not exist any more")
        .hint("it was removed; create it again")
}

/// The rejection for a name that no channel has.
pub fn no_such_channel(name: &Name) -> Rejection {
    Rejection::new(Code::UnknownChannel, format!("there is no channel '{name}'"))
        .hint(concat!("list them with ", advice!(channel_ls)))
}

pub(super) fn keeps_no_last_events(name: &Name) -> Rejection {
    let message = format!("channel '{name}' does not keep the last event of each subject");
    Rejection::new(Code::BadRequest, message)
        .hint(format!("{} keeps them from then on", advice!(keep_last, name)))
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

pub fn unknown_user(name: &Name) -> Rejection {
    Cause::UnknownUser { name: name.clone() }.rejection()
}

/// The rejection of an event for which the channel has no room.
pub(super) fn channel_full(channel: &Channel) -> Rejection {
    let (name, pending) = (channel.name(), channel.queued());
    let admission = channel.admission();
    let (events, length) = (pending.events, admission.events_max());
    let full = match length > 0 && events >= length {
        true => format!("{events} pending events, at most {length} (max_queue_length)"),
        false => format!("{} of {} pending bytes", pending.bytes, admission.max_queue_bytes),
    };
    let cause = Cause::QueueFull { name: name.clone() };
    if !channel.holds_unclaimed() {
        return cause.rejection_with(&full);
    }
    let details = format!("it has no proxy, and its events wait for the first; {full}");
    cause.rejection_with(&details).hint(first_proxy_hint(name))
}

/// The rejection of an attempt to supply `@system`.
pub fn system_is_read_only() -> Rejection {
    Rejection::new(Code::NotAllowed, "only the cluster itself publishes to channel '@system'")
        .hint("use an ordinary channel")
}

/// The rejection of `@system` as the name of anything new.
pub fn reserved_name() -> Rejection {
    Rejection::new(Code::NotAllowed, "the name '@system' is reserved for the cluster's own channel")
        .hint("choose a name of letters, digits, '.', '_' or '-'")
}

/// The rejection of `@system` in a cluster that does not have it yet.
pub fn no_system_channel() -> Rejection {
    Rejection::new(Code::UnknownChannel, "there is no channel '@system' yet")
        .hint("a new cluster creates it once all its founders have joined: try again")
}

pub fn no_webhook(proxy: &Name) -> Rejection {
    Cause::UnknownWebhook { name: proxy.clone() }.rejection()
}

/// The rejection for an access key that does not exist. It does not quote the id, which may be a secret
/// that was given by mistake.
pub fn unknown_access_key() -> Rejection {
    Rejection::new(Code::BadRequest, "there is no such access key")
        .hint(concat!(advice!(user_key_ls), " lists the keys with their users"))
}
