//! The admin client's light reports of channels and nodes.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::wire::admin::{Answer, NodeList, Overview, OverviewQuery};

impl<N: Net> AdminClient<N> {
    /// Reports the totals and one page of the channels that the caller may see. Refused with
    /// `version_mismatch` before protocol version 13.
    pub async fn overview(&self, query: &OverviewQuery) -> Result<Answer<Overview>, AdminError> {
        request!(self, Overview { query: query.clone() })
    }

    /// Reports all nodes with their HTTP addresses, even while there is no leader. Refused with
    /// `version_mismatch` before protocol version 13.
    pub async fn nodes(&self) -> Result<Answer<NodeList>, AdminError> {
        request!(self, Nodes {})
    }
}
