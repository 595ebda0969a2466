//! Erases the events of a key, or those that pass a filter.

use super::{AdminError, Client};
use crate::types::Name;
use crate::wire::admin::{Erased, Erasure};

/// The options of [`Client::erase`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EraseOptions {
    /// Only counts the events.
    pub dry_run: bool,
    /// Lets the filter read a name that no event has. Otherwise that is refused, as a likely mistake.
    pub if_any: bool,
}

impl Client {
    /// Erases the selected events that a channel has now, with their copies, for good. It returns when all are
    /// erased, and needs the right `manage`.
    ///
    /// # Errors
    /// - [`AdminError::Refused`] also if an event cannot be read, or the filter fails for one. The others are
    ///   erased then.
    /// - [`AdminError::Unknown`] if the erasure was interrupted. Repeat it with [`EraseOptions::if_any`].
    pub async fn erase(
        &self,
        channel: &Name,
        erasure: &Erasure,
        options: EraseOptions,
    ) -> Result<Erased, AdminError> {
        let admin = self.admin();
        let answer = if options.if_any {
            admin.erase_events_if_any(channel, erasure, options.dry_run).await?
        } else {
            admin.erase_events(channel, erasure, options.dry_run).await?
        };
        answer.value.check().map_err(AdminError::Refused)?;
        Ok(answer.value)
    }
}
