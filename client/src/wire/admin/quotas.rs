//! Admin values for quotas.

use serde::{Deserialize, Serialize};

use crate::types::{Name, QuotaSpec, QuotaUsage};

/// A quota, and what its channels use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct QuotaReport {
    pub name: Name,
    #[serde(flatten)]
    pub spec: QuotaSpec,
    pub used: QuotaUsage,
}

impl QuotaReport {
    /// Creates a report.
    pub fn new(name: Name, spec: QuotaSpec, used: QuotaUsage) -> QuotaReport {
        QuotaReport { name, spec, used }
    }
}

/// The result of `quota ls`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct QuotaList {
    /// The quotas, sorted by name.
    pub quotas: Vec<QuotaReport>,
}

impl FromIterator<QuotaReport> for QuotaList {
    fn from_iter<I: IntoIterator<Item = QuotaReport>>(quotas: I) -> QuotaList {
        QuotaList { quotas: quotas.into_iter().collect() }
    }
}
