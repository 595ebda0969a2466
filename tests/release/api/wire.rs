//! The values of `aqueduct::wire` that the client exposes, as released.

use std::fmt::Debug;

use aqueduct::types::{
    ClusterId, EventBytes, LaneId, Name, NodeId, Seq, Stamp, Tenure, TokenDigest,
};
use aqueduct::wire::{DeadLetter, Delivery, Encoded, Hello, Service, Welcome, WireError};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

structs! {
    Delivery {
        seq: Seq, tenure: Tenure, lane: LaneId, sequence: u64, delivery: u32,
        maybe_redelivered: bool, fencing: u64, accepted: Stamp,
        dead_letter: Option<Box<DeadLetter>>, settled_below: Seq, pending: u64, now: Stamp,
        event: EventBytes,
    }
    DeadLetter { channel: Name, proxy: Name, seq: Seq, attempts: u32, reason: String }
    Hello {
        version_min: u16, version_max: u16, service: Service, cluster: Option<ClusterId>,
        node: Option<NodeId>, incarnation: u64, token: String, name: String,
        member: Option<TokenDigest>, leader_only: bool,
    }
    Welcome {
        version: u16, cluster: ClusterId, node: NodeId, incarnation: u64, leader: bool,
        event_bytes_max: u32, lane_in_flight_max: u32, newest: u16,
    }
}

enums! {
    Service { Data, Admin, Peer, RelayData, RelayAdmin }
}

traits! {
    Delivery { Debug, Clone, PartialEq, Send, Sync }
    DeadLetter { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    Service { Debug, Clone, Copy, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    Hello { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    Welcome { Debug, Clone, Copy, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
}

#[rustfmt::skip]
mod hello_functions {
    use super::*;

    fn new(service: Service, name: impl Into<String>) -> Hello { Hello::new(service, name) }
    fn encode(this: &Hello) -> Encoded { Hello::encode(this) }
    fn decode(kind: u8, body: Bytes) -> Result<Hello, WireError> { Hello::decode(kind, body) }
    fn version(this: &Hello) -> u16 { Hello::version(this) }
}
