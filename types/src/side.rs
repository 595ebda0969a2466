//! The two sides of a channel.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Level;

/// The side of a channel that an admin belongs to.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Side {
    /// A consumer admin, which groups proxies (OMG ConsumerAdmin).
    #[default]
    Consumer,
    /// A supplier admin, which groups lanes (OMG SupplierAdmin).
    Supplier,
}

impl Side {
    /// The QoS level of an admin on this side.
    pub fn admin_level(self) -> Level {
        match self {
            Side::Consumer => Level::Admin,
            Side::Supplier => Level::SupplierAdmin,
        }
    }
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Side::Consumer => "consumer",
            Side::Supplier => "supplier",
        })
    }
}
