//! Names that a release has offered and that the product no longer uses.

use super::qos::{parse_entries, parse_value};
use super::{QosFault, QosSpec};
use crate::types::{Level, Property, QosChange, QosKey};

#[doc(hidden)]
pub use self::{parse_qos_spec as read_wish, qos_spec as qos_wish};
#[doc(hidden)]
pub use super::{
    ChannelListing as ChannelsWithSystem, DeadLetterDetail as LetterShown,
    DeadLetterLedger as LetterLedger, DeadLetterList as LetterList,
    DeadLetterOutcome as LetterOutcome, DeadLetterReport as LetterReport,
    DeadLetterResult as LetterResult, DeadLettersDone as LettersDone, ProxySpec as ProxyWish,
    QosSource as Origin, QosSpec as QosWish, StatusReport as StatusWithSystem,
};

/// Formats changes as a [`QosSpec`].
pub fn qos_spec(changes: &[QosChange]) -> QosSpec {
    let text =
        |&(property, value): &QosChange| (property.to_string(), QosKey::from(property).show(value));
    changes.iter().map(text).collect()
}

/// Parses a [`QosSpec`] of [`Property`] names for the given level. The error lists every invalid
/// entry. [`QosValidation::settings`](super::QosValidation::settings) takes every property.
pub fn parse_qos_spec(level: Level, requested: &QosSpec) -> Result<Vec<QosChange>, Vec<QosFault>> {
    parse_entries(requested, |name, value| {
        let property: Property = name.parse()?;
        Ok((property, parse_value(property.into(), level, value)?))
    })
}

/// The unit of a numeric property; may be empty.
pub fn unit(property: Property) -> &'static str {
    property.spec().domain.unit()
}
