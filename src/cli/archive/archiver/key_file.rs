//! Follows the key file, so that a key that was replaced encrypts nothing more.

use tokio::time::sleep;
use tracing::info;

use super::outage::Outage;
use super::{Archiver, COPY_EVERY, LOG_TARGET};
use crate::archive::encryption::Keys;

impl Archiver<'_> {
    /// Returns when the file has other keys. The key in use must be among them, because the newest objects need it.
    pub(super) async fn new_keys(&self) -> Keys {
        let (settings, store) = (self.process.settings, &self.folder.store);
        // A pipe can be read only once.
        let file = settings.key_file.as_deref().filter(|file| file.is_file() && !settings.is_once);
        let Some((file, in_use)) = file.zip(store.keys.writing()) else {
            return std::future::pending().await;
        };
        let mut outage = Outage::new("reading the key file", self.process);
        loop {
            sleep(COPY_EVERY).await;
            match Keys::read(Some(file)) {
                Ok(keys) if keys.ids().eq(store.keys.ids()) => outage.end(),
                Ok(keys) if keys.ids().any(|id| id == in_use) => {
                    let key = keys.writing().unwrap_or(in_use);
                    info!(target: LOG_TARGET, %key, "the key file has changed");
                    return keys;
                }
                Ok(keys) => outage.warn(&keys.lack(&store.url, in_use).hint(
                    "put that key back into the file, after the new one; until then, it still encrypts",
                )),
                Err(failure) => outage.warn(&failure),
            }
        }
    }
}
