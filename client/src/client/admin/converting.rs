//! The admin client's methods that send one request, and take other arguments than the table of operations.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::Name;
use crate::wire::admin::{Answer, BackupPiece, ConnectionReport, FilterChanged, HostEntry, Target};

impl<N: Net> AdminClient<N> {
    /// Closes the connection with this [`ConnectionReport::id`], and returns its last report.
    ///
    /// The events in flight at it are delivered again. The client may connect again: to keep it
    /// out, remove its user or rotate the user's token.
    pub async fn close_connection(&self, id: &str) -> Result<Answer<ConnectionReport>, AdminError> {
        request!(self, CloseConnection { id: id.to_string() })
    }

    /// Replaces the filter of a proxy or an admin, or with `None` removes it. On the consumer side,
    /// the new filter applies to every pending event that is not in flight.
    pub async fn set_filter(
        &self,
        target: &Target,
        filter: Option<&str>,
    ) -> Result<Answer<FilterChanged>, AdminError> {
        request!(
            self,
            SetFilter {
                target: target.clone(),
                filter: filter.map(str::to_string),
                accepted: self.accepted.clone()
            }
        )
    }

    /// Gives a host the weight 0 until [`Self::resume_host`].
    pub async fn drain_host(&self, name: &Name) -> Result<Answer<HostEntry>, AdminError> {
        request!(self, DrainHost { name: name.clone(), drained: true })
    }

    /// Ends the drain of a host.
    pub async fn resume_host(&self, name: &Name) -> Result<Answer<HostEntry>, AdminError> {
        request!(self, DrainHost { name: name.clone(), drained: false })
    }

    /// Reads a piece of a backup's file, starting at `offset`.
    pub async fn backup_piece(
        &self,
        backup: u64,
        file: &str,
        offset: u64,
    ) -> Result<BackupPiece, AdminError> {
        request!(self, BackupPiece { backup, file: file.to_string(), offset })
    }
}
