//! What release 92f3b9c7 added to `aqueduct::wire`.

use std::fmt::Debug;

use aqueduct::types::{FilterErrors, ProxyId};
use aqueduct::wire::{
    ClientOrigin, EventsBlock, FILTERS_SINCE, FilterFailed, IMPORT_BINDINGS_SINCE, Moved, Nack,
    SUPPLIER_LIMIT_SINCE, ServerMessage, USERS_SINCE, WEBHOOKS_SINCE, Welcome,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

structs! {
    FilterFailed { consumer: u32, errors: FilterErrors }
    Moved { consumer: u32, first_id: ProxyId }
}

fields! {
    ClientOrigin { addr: String, adapter: String }
}

variants! {
    ServerMessage { FilterFailed { 0: FilterFailed }, Moved { 0: Moved } }
}

traits! {
    ClientOrigin { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    FilterFailed { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    Moved { Clone, Copy, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
}

const _: u16 = FILTERS_SINCE;
const _: u16 = IMPORT_BINDINGS_SINCE;
const _: u64 = Nack::RELEASE;
const _: u16 = Nack::RELEASE_SINCE;
const _: u16 = SUPPLIER_LIMIT_SINCE;
const _: u16 = USERS_SINCE;
const _: u16 = WEBHOOKS_SINCE;
const _: u64 = Welcome::THROUGH_AGENT;

#[rustfmt::skip]
mod client_origin_functions {
    use super::*;

    fn new(addr: impl Into<String>, adapter: impl Into<String>) -> ClientOrigin {
        ClientOrigin::new(addr, adapter)
    }
}

#[rustfmt::skip]
mod events_block_functions {
    use super::*;

    fn first(this: &EventsBlock, count: u32) -> EventsBlock { EventsBlock::first(this, count) }
}
