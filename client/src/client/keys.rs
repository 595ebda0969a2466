//! The events of one key, in a channel with `index_keys=true`.

#[cfg(feature = "admin")]
use super::AdminError;
use super::{Client, Transaction, TransactionError};
use crate::types::{Code, Event, Name, Placement, Rejection, Seq};
#[cfg(feature = "admin")]
use crate::wire::admin::{KeyGaps, KeyQuery, RetainedEvent};

impl Client {
    /// Publishes an event only if its key has this version. Of writers that race, exactly one wins. The event's
    /// sequence is the key's new version.
    ///
    /// # Errors
    /// [`TransactionError::conflict`] has the key's version if that is another. The other errors are those of
    /// [`Client::transact`].
    pub async fn publish_expecting(
        &self,
        channel: Name,
        event: &Event,
        version: Seq,
    ) -> Result<Placement, TransactionError> {
        let invalid = |message: String| Rejection::new(Code::BadRequest, message);
        let event = event.encode().map_err(|error| invalid(error.to_string()))?;
        let committed =
            self.transact(Transaction::new().publish_expecting(channel, event, version)).await?;
        let placement = committed.accepted.first().copied();
        placement.ok_or_else(|| invalid("the answer has no event".into()).into())
    }

    /// The sequence of a key's last event that is retained and not erased, or 0.
    #[cfg(feature = "admin")]
    pub async fn key_version(&self, channel: &Name, key: &str) -> Result<Seq, AdminError> {
        let mut query = KeyQuery::new(key);
        query.max = Some(0);
        Ok(self.admin().key_events(channel, &query).await?.value.version)
    }

    /// All events of a key, oldest first. The sequence of the last is the key's version.
    /// [`AdminClient::key_events`](super::AdminClient::key_events) reads them page by page.
    ///
    /// # Errors
    /// [`Code::StorageFailed`] if some may be missing: events of the channel were given up as lost, cannot be read,
    /// or have left the history during the call. The pages have the other events, and name the lost ones.
    #[cfg(feature = "admin")]
    pub async fn key_events(
        &self,
        channel: &Name,
        key: &str,
    ) -> Result<Vec<RetainedEvent>, AdminError> {
        let mut events = Vec::new();
        let mut gaps = KeyGaps::default();
        let mut next = Some(KeyQuery::new(key));
        while let Some(query) = next {
            let answer = self.admin().key_events(channel, &query).await?.value;
            next = query.after(&answer);
            gaps.note(&answer.page);
            events.extend(answer.page.events);
        }
        gaps.check(channel).map_err(AdminError::Refused)?;
        Ok(events)
    }
}
