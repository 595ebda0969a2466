//! The admin client's operations that inspect events without consuming them.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{Name, Seq};
use crate::wire::admin::{Answer, EventPage, EventQuery, ExplainReport};

/// Inspecting events.
impl<N: Net> AdminClient<N> {
    /// Says for each durable proxy, or only for `proxy`, what became of the event `seq`. Without
    /// `seq` it says why each proxy is idle or behind.
    pub async fn explain(
        &self,
        channel: &Name,
        seq: Option<Seq>,
        proxy: Option<&Name>,
    ) -> Result<Answer<ExplainReport>, AdminError> {
        request!(self, Explain { channel: channel.clone(), seq, proxy: proxy.cloned() })
    }

    /// Returns one page of the retained events that `query` selects.
    ///
    /// ```no_run
    /// # use aqueduct_client::{AdminClient, AdminError, types::Name, wire::admin::EventQuery};
    /// # async fn example(admin: AdminClient, channel: Name) -> Result<(), AdminError> {
    /// let mut query = EventQuery::default();
    /// query.filter = Some("region = 'eu'".into());
    /// let mut next = Some(query);
    /// while let Some(query) = next {
    ///     let page = admin.events(&channel, &query).await?.value;
    ///     page.events.iter().for_each(|event| println!("{}", event.seq));
    ///     next = query.after(&page);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn events(
        &self,
        channel: &Name,
        query: &EventQuery,
    ) -> Result<Answer<EventPage>, AdminError> {
        request!(self, Events { channel: channel.clone(), query: query.clone() })
    }
}
