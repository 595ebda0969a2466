//! Tells consumers that `proxy seek` has moved their proxy.
//!
//! A move gives the proxy a new id, so delivery closes its consumers as if it had been deleted. The
//! reading half of a session records what each consumer attached to, and the writing half looks up
//! which of the two has happened when it passes on `Closed`.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::view::View;
use crate::core::machine::is_of_bridge;
use crate::types::{ChannelId, Code, Name, ProxyId, Rejection};

/// The proxies that a session's consumers are attached to, by handle. Clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct AttachedProxies(Arc<Mutex<BTreeMap<u32, AttachedProxy>>>);

/// A durable proxy as it was when a consumer attached to it.
#[derive(Debug)]
pub(super) struct AttachedProxy {
    pub channel: ChannelId,
    pub name: Name,
    pub id: ProxyId,
}

impl AttachedProxies {
    pub fn insert(&self, consumer: u32, proxy: AttachedProxy) {
        self.0.lock().insert(consumer, proxy);
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// The ids of those that belong to bridges.
    pub fn of_bridges(&self) -> Vec<ProxyId> {
        self.0
            .lock()
            .values()
            .filter(|proxy| is_of_bridge(&proxy.name))
            .map(|proxy| proxy.id)
            .collect()
    }

    pub fn remove(&self, consumer: u32) -> Option<AttachedProxy> {
        self.0.lock().remove(&consumer)
    }
}

impl AttachedProxy {
    /// The id with which the proxy was created, or `None` if it was deleted. Ids rise, so a proxy
    /// that was created under the same name later has a first id above this one's id.
    pub fn first_id(&self, view: &impl View) -> Option<ProxyId> {
        view.first_proxy_id(self.channel, &self.name).filter(|first| *first <= self.id)
    }
}

/// The reason for closing a consumer whose proxy was moved. The library attaches again, and does not show it.
pub(super) fn moved_error() -> Rejection {
    Rejection::new(Code::UnknownProxy, "it was moved to another position by `proxy seek`")
        .hint("subscribe again to continue from there")
}
