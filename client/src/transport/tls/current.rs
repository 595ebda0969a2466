//! [`CurrentTrust`], which follows a CA file, so that a running client outlasts a change of the CA.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::{Pem, Trust};
use crate::transport::TlsError;

/// How long a new connection waits for the file, which may be on a disk that hangs.
const READ_WAIT: Duration = Duration::from_millis(200);
const WHAT: &str = "the CA file";

/// The certificates that a connector trusts now.
pub(super) struct CurrentTrust {
    trust: Mutex<Arc<Trust>>,
    /// The file to follow. The lock allows one read at a time.
    file: Option<Arc<tokio::sync::Mutex<PathBuf>>>,
}

impl CurrentTrust {
    /// Always trusts the same certificates.
    pub fn fixed(trust: Trust) -> CurrentTrust {
        CurrentTrust { trust: Mutex::new(Arc::new(trust)), file: None }
    }

    /// Trusts what the file holds. A pipe is read only once.
    pub fn of_file(path: &Path) -> Result<CurrentTrust, TlsError> {
        let first = CurrentTrust::fixed(Trust::of(&Pem::read(WHAT, path)?)?);
        // The program may change its working directory later.
        let file = std::path::absolute(path).ok().filter(|path| path.is_file());
        Ok(CurrentTrust { file: file.map(|path| Arc::new(path.into())), ..first })
    }

    /// The certificates as they were last read.
    pub fn get(&self) -> Arc<Trust> {
        self.trust.lock().clone()
    }

    /// Reads the file again. While it is missing or unusable, its former certificates stay in force.
    pub async fn refresh(self: &Arc<Self>) {
        let Some(file) = self.file.clone() else { return };
        let current = self.clone();
        let reading = async {
            let path = file.lock_owned().await;
            tokio::task::spawn_blocking(move || current.read(&path)).await
        };
        let _ = tokio::time::timeout(READ_WAIT, reading).await;
    }

    fn read(&self, path: &Path) {
        let trust = Pem::read(WHAT, path).and_then(|pem| Trust::of(&pem)).unwrap_or_else(|error| {
            let mut former = Trust::clone(&self.get());
            former.source = format!("the former contents of {WHAT} ({})", error.message);
            former
        });
        *self.trust.lock() = Arc::new(trust);
    }
}
