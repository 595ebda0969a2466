//! The step before a planned change of leader, in which the layers above consensus put their soft
//! state into the log.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::support::env::Runtime;
use crate::support::log::warn;

/// The time limit of the step: two seconds for webhook requests, and as much for a slow commit.
const PREPARATION_MAX: Duration = Duration::from_secs(4);

/// Keeps the node ready to hand over until it is dropped.
pub(crate) type Prepared = Box<dyn Send + Sync>;

/// Begins the step. The receiver completes when the step is done.
pub(crate) type Prepare = Box<dyn Fn() -> (Prepared, oneshot::Receiver<()>) + Send + Sync>;

/// The step that was registered, if any. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Preparation(Arc<OnceLock<Prepare>>);

impl Preparation {
    /// Registers the step. Only the first call has an effect.
    pub fn register(&self, prepare: Prepare) {
        let _ = self.0.set(prepare);
    }

    /// Runs the step, for at most [`PREPARATION_MAX`].
    pub async fn run(&self, env: &impl Runtime) -> Option<Prepared> {
        let (prepared, done) = self.0.get()?();
        tokio::select! { biased;
            _ = done => {}
            () = env.sleep(PREPARATION_MAX) => {
                warn!("handing over before all leases are committed: events may come again");
            }
        }
        Some(prepared)
    }
}
