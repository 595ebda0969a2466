//! The unit that the dispatcher schedules.

use super::ConsumerKey;
use crate::types::ProxyId;

/// The owner of a stream of deliveries: a durable proxy or a plain subscriber.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    Proxy(ProxyId),
    Volatile(ConsumerKey),
}
