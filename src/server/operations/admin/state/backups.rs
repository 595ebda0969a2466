//! The backups in progress on this node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::core::storage::BackupFiles;
use crate::types::{Code, Rejection, limits};

/// The backups in progress, by id.
#[derive(Default)]
pub struct Backups(Mutex<BTreeMap<u64, Backup>>);

struct Backup {
    state: State,
    /// The time of the last request for this backup, on the runtime's clock.
    touched: Duration,
}

#[derive(Clone)]
pub(crate) enum State {
    /// The snapshot is being built.
    Building,
    Ready {
        files: Arc<BackupFiles>,
        /// Whether they may have events that were removed before the backup began.
        has_removed: bool,
    },
    Failed(Rejection),
}

impl Backups {
    pub fn end(&self, id: u64) -> Result<(), Rejection> {
        self.0.lock().remove(&id).map(drop).ok_or_else(|| unknown(id))
    }

    pub fn begin(&self, id: u64, now: Duration) -> Result<(), Rejection> {
        let mut backups = self.0.lock();
        if backups.len() >= limits::BACKUPS_MAX {
            let message = format!("{} backups are under way on this node", backups.len());
            return Err(Rejection::new(Code::Overloaded, message)
                .hint("wait until one of them has ended, or ask another node"));
        }
        backups.insert(id, Backup { state: State::Building, touched: now });
        Ok(())
    }

    pub(crate) fn touch(&self, id: u64, now: Duration) -> Result<State, Rejection> {
        match self.0.lock().get_mut(&id) {
            Some(backup) => {
                backup.touched = now;
                Ok(backup.state.clone())
            }
            None => Err(unknown(id)),
        }
    }

    pub(crate) fn set_state(&self, id: u64, state: State) {
        if let Some(backup) = self.0.lock().get_mut(&id) {
            backup.state = state;
        }
    }

    /// Removes the backup if it has been idle for too long. Returns whether it is gone.
    pub fn forget_idle(&self, id: u64, now: Duration) -> bool {
        let idle = Duration::from_millis(limits::BACKUP_IDLE_MS);
        let mut backups = self.0.lock();
        let idle = backups.get(&id).is_none_or(|backup| now.saturating_sub(backup.touched) >= idle);
        if idle {
            backups.remove(&id);
        }
        idle
    }
}

fn unknown(id: u64) -> Rejection {
    Rejection::new(Code::NotAllowed, format!("no backup {id} is under way on this node"))
        .hint("it ended, was idle for too long, or belongs to another node; start a new one")
}
