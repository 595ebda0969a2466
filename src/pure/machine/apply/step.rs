//! The position and the result of one command, shared by all command handlers.

use crate::machine::Reply;
use crate::types::{PayloadKey, Rejection};

/// The position of a command in the log.
#[derive(Debug, Clone, Copy)]
pub(in crate::machine) struct LogPosition {
    /// Index of the entry.
    pub(super) index: u64,
    /// Position among the entry's commands.
    pub(super) command: u32,
    /// Position of the command's first event among the entry's events.
    pub(super) event: u32,
}

impl LogPosition {
    pub(super) fn payload_key(self) -> PayloadKey {
        PayloadKey { index: self.index, position: self.event }
    }
}

/// The result of a command; an error becomes [`Reply::Rejected`].
pub(in crate::machine) type Answer = Result<Reply, Rejection>;
