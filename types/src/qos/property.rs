//! [`Property`], by which the stored command `SetQos` and the admin reports name a QoS property.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::QosKey;

macro_rules! properties {
    ($($name:ident)*) => {
        /// One of the first QoS properties. Logs store it by position, so it never changes. `into()`
        /// gives its [`QosKey`], which has the definition.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        #[repr(u8)]
        pub enum Property {
            $($name,)*
        }

        pub(super) const PROPERTIES: &[Property] = &[$(Property::$name),*];
    };
}

// In the order of the table's rows.
properties! {
    EventReliability ConnectionReliability Priority StartTime StopTime Timeout StartTimeSupported
    StopTimeSupported MaxEventsPerConsumer OrderPolicy DiscardPolicy MaximumBatchSize PacingInterval
    MaxQueueLength MaxConsumers MaxSuppliers RejectNewEvents SchedulingPolicy SchedulingAging
    SchedulingWeight SchedulingPriority RateLimit RedeliveryDelay OrderByKey AckWait MaxDeliveries
    MaxInFlight MaxQueueBytes HistoryEvents HistoryBytes HistoryAge ExclusiveConsumer PollInterval
    SupplierSchedulingPolicy SupplierSchedulingAging DedupWindow InactivityExpiry
}

/// A [`Property`] and its new value. `None` unsets the property, so that it is inherited again.
pub type QosChange = (Property, Option<i64>);

impl QosKey {
    /// The same property as a [`Property`], if it is one.
    pub fn property(self) -> Option<Property> {
        PROPERTIES.get(usize::from(self.0)).copied()
    }
}

impl From<Property> for QosKey {
    fn from(property: Property) -> QosKey {
        QosKey(property as u8)
    }
}

impl fmt::Display for Property {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        QosKey::from(*self).fmt(f)
    }
}
