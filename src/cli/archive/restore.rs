//! Makes a data directory from a base and the log after it.

use std::path::Path;

use futures::TryStreamExt;

use super::object::Object;
use super::progress::Progress;
use super::reader::{Reader, Until};
use super::store::Fault;
use crate::server::offline::{Installing, OfflineError, Restoring};
use crate::support::exit::Failure;
use crate::support::output;

impl Reader {
    /// Writes all but the new cluster's identity into `dir`. It gives exactly that moment, or fails.
    pub async fn restore(&mut self, until: Until, dir: &Path) -> Result<Restoring, Failure> {
        let restoring =
            self.despite_damage(async |reader| reader.try_restore(until, dir).await).await?;
        for defect in self.defects() {
            output::warn(
                &defect,
                "this restore is complete without it, if need be from an older base",
            );
        }
        Ok(restoring)
    }

    async fn try_restore(&self, until: Until, dir: &Path) -> Result<Restoring, Fault> {
        let index = self.index_of(until).await?;
        let (base, pieces) = self.inventory.route(index).ok_or_else(|| self.refusal(until))?;
        let record = self.folder.get_base(&Object::Base(base.id)).await?;
        let (files, head) = (self.folder.files(&record), record.head);
        let mut installing = Installing::begin(head, dir)?;
        let mut progress = Progress::new(base.bytes + self.bytes_of(&pieces));
        let mut files = self.folder.get_all(files);
        while let Some((Object::File { name, .. }, bytes)) = files.try_next().await? {
            installing.write(&name, 0, &bytes).map_err(OfflineError::from)?;
            progress.add(bytes.len());
        }
        let mut restoring = installing.install()?;
        self.replay(&pieces, &mut progress, &mut |log| restoring.apply(log, index)).await?;
        Ok(restoring)
    }
}
