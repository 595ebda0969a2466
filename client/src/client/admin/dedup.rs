//! The admin client's operation on remembered ids.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::Name;
use crate::wire::admin::{Answer, DedupReport};

impl<N: Net> AdminClient<N> {
    /// Reports how many ids a channel remembers, and how many it has forgotten early. Refused with
    /// `version_mismatch` before protocol version 13.
    pub async fn dedup(&self, channel: &Name) -> Result<Answer<DedupReport>, AdminError> {
        request!(self, Dedup { channel: channel.clone() })
    }
}
