//! The admin client's operations on filters.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::Name;
use crate::wire::admin::{Answer, BridgeFilters, ChannelFilters, FilterChanged, Target};

/// Filters. A cluster that speaks a protocol version below 13 has none, and these requests are
/// refused with the code `version_mismatch`.
impl<N: Net> AdminClient<N> {
    /// Replaces the filter of a proxy or an admin, or with `None` removes it. On the consumer side,
    /// the new filter applies to every pending event that is not in flight.
    pub async fn set_filter(
        &self,
        target: &Target,
        filter: Option<&str>,
    ) -> Result<Answer<FilterChanged>, AdminError> {
        request!(self, SetFilter { target: target.clone(), filter: filter.map(str::to_string) })
    }

    /// Reports the filters of a channel's admins and proxies, with their errors.
    pub async fn filters(&self, channel: &Name) -> Result<Answer<ChannelFilters>, AdminError> {
        request!(self, Filters { channel: channel.clone() })
    }

    /// Reports the filters of the legs of all bridges.
    pub async fn bridge_filters(&self) -> Result<Answer<BridgeFilters>, AdminError> {
        request!(self, BridgeFilters {})
    }
}
