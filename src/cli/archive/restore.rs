//! Makes a data directory from a base and the log after it.

use std::collections::BTreeSet;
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
    /// Writes all but the new cluster's identity into `dir`. It gives exactly that moment, or fails. With
    /// `gives_up_lost`, the moment may lack the events of files that are damaged in every base that leads to it.
    pub async fn restore(
        &mut self,
        until: Until,
        dir: &Path,
        gives_up_lost: bool,
    ) -> Result<Restoring, Failure> {
        let mut restoring =
            self.despite_damage(async |reader| reader.try_restore(until, dir).await).await;
        if restoring.is_err() && gives_up_lost && self.needs_damaged_base(until).await {
            self.accept_loss(until, &mut BTreeSet::new()).await?;
            restoring =
                self.despite_damage(async |reader| reader.try_restore(until, dir).await).await;
        }
        let restoring = restoring?;
        let hint = if restoring.lost().is_empty() {
            "this restore is complete without it, if need be from an older base"
        } else {
            "the report lists the events that are lost"
        };
        self.defects().iter().for_each(|defect| output::warn(defect, hint));
        Ok(restoring)
    }

    async fn try_restore(&self, until: Until, dir: &Path) -> Result<Restoring, Fault> {
        let index = self.index_of(until).await?;
        let (base, pieces) = self.route(index).ok_or_else(|| self.refusal(until))?;
        let record = self.folder.get_base(&Object::Base(base.id)).await?;
        let mut installing = Installing::begin(record.head.clone(), dir)?;
        let mut progress = Progress::new(base.bytes + self.bytes_of(&pieces));
        if base.lacks.is_some() {
            self.read_remains(&record, &mut progress, &mut |file, bytes| {
                installing.write_remains(file, bytes)
            })
            .await?;
        } else {
            let mut files = self.folder.get_all(self.folder.files(&record));
            for file in &record.head.files {
                let Some((_, bytes)) = files.try_next().await? else { break };
                installing.write(&file.name, 0, &bytes).map_err(OfflineError::from)?;
                progress.add(bytes.len());
            }
        }
        let mut restoring = installing.install()?;
        self.replay(&pieces, &mut progress, &mut |log| restoring.apply(log, index)).await?;
        restoring.give_up_lost()?;
        Ok(restoring)
    }
}
