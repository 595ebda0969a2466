//! Rejections that several admin operations share.

pub(crate) use crate::core::machine::no_such_channel as unknown_channel;
use crate::core::machine::{Channel, Machine, Proxy, Reply};
pub(super) use crate::support::reports::unreadable_event;
use crate::types::{Code, Name, Rejection, advice};

/// The rejection for a proxy that does not exist.
pub fn unknown_proxy(channel: &Name, proxy: &Name) -> Rejection {
    let message = format!("channel '{channel}' has no durable consumer '{proxy}'");
    Rejection::new(Code::UnknownProxy, message)
        .hint(format!("list them with {}", advice!(proxy_ls, channel)))
}

/// Finds a channel's proxy, or rejects its name.
pub(super) fn find_proxy<'a>(
    machine: &'a Machine,
    channel: &Channel,
    name: &Name,
) -> Result<&'a Proxy, Rejection> {
    let found = channel.proxy(name).and_then(|id| machine.proxy(id));
    found.ok_or_else(|| unknown_proxy(channel.name(), name))
}

/// The error for a state machine reply that does not belong to its command.
pub(super) fn unexpected_reply(reply: &Reply) -> Rejection {
    Rejection::new(Code::BadRequest, format!("unexpected reply to the command: {reply:?}"))
}

pub(super) fn no_longer_leader() -> Rejection {
    Rejection::new(Code::NoLeader, "this node is no longer the leader").hint("try again")
}
