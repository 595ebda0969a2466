//! The unit that the dispatcher schedules.

use super::ConsumerKey;
use crate::types::ProxyId;

/// The owner of a stream of deliveries: a durable proxy or a plain subscriber.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    Proxy(ProxyId),
    Volatile(ConsumerKey),
}

impl Owner {
    /// The durable proxy, if it is one.
    pub fn proxy(self) -> Option<ProxyId> {
        match self {
            Owner::Proxy(proxy) => Some(proxy),
            Owner::Volatile(_) => None,
        }
    }
}
