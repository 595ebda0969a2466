//! Rejections that several admin operations share.

use crate::machine::Reply;
use crate::types::{Code, Name, Rejection};

/// The rejection for a channel that does not exist.
pub fn unknown_channel(name: &Name) -> Rejection {
    Rejection::new(Code::UnknownChannel, format!("there is no channel '{name}'"))
        .hint("list them with `aqueduct channel ls`")
}

/// The rejection for a proxy that does not exist.
pub fn unknown_proxy(channel: &Name, proxy: &Name) -> Rejection {
    let message = format!("channel '{channel}' has no durable consumer '{proxy}'");
    Rejection::new(Code::UnknownProxy, message)
        .hint(format!("list them with `aqueduct proxy ls {channel}`"))
}

/// The error for a state machine reply that does not belong to its command.
pub(super) fn unexpected_reply(reply: &Reply) -> Rejection {
    Rejection::new(Code::BadRequest, format!("unexpected reply to the command: {reply:?}"))
}
