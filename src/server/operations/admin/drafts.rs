//! A draft turns a request that changes a definition into its command. Handlers, forecasts and lists of changes
//! all use it, so a forecast is about the command that is later proposed.

use super::context::AdminContext;
use crate::core::delivery::NewFilter;
use crate::core::machine::{Command, Machine, Reply};
use crate::types::Rejection;

/// A checked request whose names have yet to be looked up, in the state or in a copy of it.
pub(super) type Draft = Box<dyn FnOnce(&Machine) -> Result<Command, Rejection> + Send>;

/// The draft of a command that has no ids.
pub(super) fn finished(command: Command) -> Draft {
    Box::new(|_| Ok(command))
}

impl AdminContext {
    /// Proposes the command of a draft.
    pub(super) async fn commit(&self, draft: Draft) -> Result<Reply, Rejection> {
        let (filters, command) = self.replica().read(|machine| {
            draft(machine).map(|command| (NewFilter::of(machine, &command), command))
        })?;
        for filter in filters {
            filter.check(&self.events_cluster(), self.env()).await?;
        }
        self.execute(command).await
    }
}
