//! Names in rejections. A server gets only ids with a publish or a settlement, and no longer has
//! the name of what was removed; the client has it.

use crate::client::conversation::{Consumer, Lane};
use crate::types::{Code, Name, Rejection};

/// A rejection that says which channel the lane publishes to.
pub fn of_lane(lane: &Lane, rejection: Rejection) -> Rejection {
    name(lane.channel(), None, rejection)
}

/// A rejection that says which channel the consumer reads, and its name.
pub fn of_consumer(consumer: &Consumer, rejection: Rejection) -> Rejection {
    name(consumer.channel(), consumer.name().filter(|name| !name.is_own()), rejection)
}

fn name(channel: &Name, consumer: Option<&Name>, mut rejection: Rejection) -> Rejection {
    let consumer = match rejection.code {
        Code::UnknownProxy | Code::Fenced => consumer,
        Code::UnknownChannel | Code::UnknownLane | Code::LaneFenced | Code::Suspended => None,
        _ => return rejection,
    };
    if !rejection.message.contains(&format!("channel '{channel}'")) {
        let consumer = consumer.map(|name| format!("consumer '{name}' of ")).unwrap_or_default();
        rejection.message = format!("{consumer}channel '{channel}': {}", rejection.message);
    }
    rejection
}
