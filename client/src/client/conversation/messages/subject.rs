//! Adds channel and consumer names to rejections. Publishes and settlements carry only ids, and the
//! server no longer knows the name of something deleted, but the client does.

use crate::client::conversation::{Consumer, Lane};
use crate::types::{Code, Name, Rejection};

/// Adds the lane's channel to a rejection.
pub fn of_lane(lane: &Lane, rejection: Rejection) -> Rejection {
    name(lane.channel(), None, rejection)
}

/// Adds the consumer's name and channel to a rejection.
pub fn of_consumer(consumer: &Consumer, rejection: Rejection) -> Rejection {
    name(consumer.channel(), consumer.name().filter(|name| !name.is_own()), rejection)
}

fn name(channel: &Name, consumer: Option<&Name>, mut rejection: Rejection) -> Rejection {
    let consumer = match rejection.code {
        Code::UnknownProxy | Code::Fenced => consumer,
        Code::UnknownChannel | Code::UnknownLane | Code::LaneFenced | Code::Suspended => None,
        _ => return rejection,
    };
    if !rejection.names_channel(channel) {
        let consumer = consumer.map(|name| format!("consumer '{name}' of ")).unwrap_or_default();
        rejection.message = format!("{consumer}channel '{channel}': {}", rejection.message);
    }
    rejection
}
