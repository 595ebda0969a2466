//! The admin client's operations on the connections of other clients.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::wire::admin::{Answer, ConnectionList, ConnectionReport};

/// Connected clients.
impl<N: Net> AdminClient<N> {
    /// Lists the connections of all clients to all nodes, and the nodes that did not answer.
    pub async fn connections(&self) -> Result<Answer<ConnectionList>, AdminError> {
        request!(self, Connections {})
    }

    /// Closes the connection with this [`ConnectionReport::id`], and returns its last report.
    ///
    /// The events in flight at it are delivered again. The client may connect again: to keep it
    /// out, remove its user or rotate the user's token.
    pub async fn close_connection(&self, id: &str) -> Result<Answer<ConnectionReport>, AdminError> {
        request!(self, CloseConnection { id: id.to_string() })
    }
}
