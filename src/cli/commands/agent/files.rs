//! The agent's token, which follows its file. Its networks follow their CA files by themselves.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use tracing::{info, warn};

use crate::server::agent::TokenSource;
use crate::server::env::secret_files::{Changes, LOOK_EVERY, Look, is_pipe};
use crate::support::exit::Failure;
use crate::support::interrupt::Interrupts;
use crate::support::token;

/// Log filters name the public crate, and not this one.
const LOG_TARGET: &str = "aqueduct::cli::commands::agent::files";

/// The token file that an agent follows, if it has one.
pub struct TokenFile {
    changes: Changes,
    token: Arc<Mutex<String>>,
}

impl TokenFile {
    /// Has the token that `first` reads, and later the one in `path`.
    pub fn new(
        path: Option<&Path>,
        first: impl FnOnce() -> Result<String, Failure>,
    ) -> Result<TokenFile, Failure> {
        let changes = Changes::new(path.into_iter().map(Into::into).collect());
        Ok(TokenFile { changes, token: Arc::new(Mutex::new(first()?)) })
    }

    /// Gives the token of each moment.
    pub fn source(&self) -> TokenSource {
        let token = self.token.clone();
        Box::new(move || token.lock().clone())
    }

    /// Reads the file again when it has changed, and at a signal.
    pub async fn follow(mut self, mut hangups: Interrupts) {
        loop {
            let is_told = tokio::time::timeout(LOOK_EVERY, hangups.any()).await.is_ok();
            if is_told {
                info!(target: LOG_TARGET, "SIGHUP received; reading the token file again");
            }
            match tokio::task::spawn_blocking(move || self.look(is_told)).await {
                Ok(file) => self = file,
                Err(_) => return,
            }
        }
    }

    fn look(mut self, is_told: bool) -> TokenFile {
        let is_due = is_told || self.changes.look() == Look::Changed;
        // A pipe has given all that it has at the start.
        for path in self.changes.paths().iter().filter(|path| is_due && !is_pipe(path)) {
            let error = match token::read(path) {
                Ok(token) if token.is_empty() => "it is empty".into(),
                Ok(token) => {
                    *self.token.lock() = token;
                    info!(target: LOG_TARGET, ?path, "read a file again");
                    continue;
                }
                Err(failure) => failure.message,
            };
            warn!(target: LOG_TARGET, ?path, error, "the agent keeps what this file held before");
        }
        self
    }
}
