//! The admin client's operations that purge a proxy or move it.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::Name;
use crate::wire::admin::{Answer, PurgeCursor, Purged};

/// Repairing proxies.
impl<N: Net> AdminClient<N> {
    /// Settles the events that are pending for a proxy now as `skipped`: all of them, or those that
    /// pass `filter`.
    ///
    /// A long backlog takes several requests, each with its own time limit. If a later one fails,
    /// the result is [`AdminError::Unknown`], and says how many events were purged before.
    pub async fn purge(
        &self,
        channel: &Name,
        proxy: &Name,
        filter: Option<&str>,
    ) -> Result<Answer<Purged>, AdminError> {
        self.purge_within(channel, proxy, filter, None).await
    }

    /// Like [`AdminClient::purge`], for the events that `bounds` covers.
    #[doc(hidden)]
    pub async fn purge_within(
        &self,
        channel: &Name,
        proxy: &Name,
        filter: Option<&str>,
        bounds: Option<PurgeCursor>,
    ) -> Result<Answer<Purged>, AdminError> {
        let mut total = self.purge_page(channel, proxy, filter, bounds).await?;
        while let Some(cursor) = total.value.next {
            let page = self.purge_page(channel, proxy, filter, Some(cursor)).await;
            let mut page = page.map_err(|error| interrupted(&total.value, error))?;
            add_earlier(&mut page.value, total.value);
            total = page;
        }
        Ok(total)
    }

    async fn purge_page(
        &self,
        channel: &Name,
        proxy: &Name,
        filter: Option<&str>,
        cursor: Option<PurgeCursor>,
    ) -> Result<Answer<Purged>, AdminError> {
        let (channel, proxy, filter) = (channel.clone(), proxy.clone(), filter.map(str::to_string));
        request!(self, Purge { channel, proxy, filter, cursor })
    }
}

/// Adds the results of the earlier pages of a purge to the latest page.
fn add_earlier(page: &mut Purged, earlier: Purged) {
    page.purged = page.purged.saturating_add(earlier.purged);
    let errors = &mut page.filter_errors;
    errors.count = errors.count.saturating_add(earlier.filter_errors.count);
    errors.latest = errors.latest.take().or(earlier.filter_errors.latest);
    let later = std::mem::replace(&mut page.unreadable, earlier.unreadable);
    page.unreadable.extend(later);
}

/// The error of a purge that failed after some pages. The other errors mean that nothing changed.
fn interrupted(done: &Purged, error: AdminError) -> AdminError {
    let cause = match error {
        AdminError::Unknown { reason } => reason,
        other if done.purged == 0 => return other,
        other => other.to_string(),
    };
    let reason = format!("the purge stopped after {} events were purged: {cause}", done.purged);
    AdminError::Unknown { reason }
}
