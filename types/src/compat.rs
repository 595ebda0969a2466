//! Names that a release has offered and that the product no longer uses.

use super::{Qos, Subscription};

#[doc(hidden)]
pub use super::{
    BridgeSpec as BridgeWish, ChannelQos as Admission, ConsumerIdentity as Member,
    Direction as Way, HopPosition as Place, LaneQos as Supply, PinnedClusters as Bond,
    ProxyQos as Service, Recipients as Address, RedeliveryDelays as Backoff, Timestamp as Stamp,
};

#[doc(hidden)]
pub fn needs_filters(qos: &Qos, subscription: &Subscription) -> bool {
    qos.since().max(subscription.since()) > 0
}
