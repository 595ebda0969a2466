//! Removes the versions that a bucket keeps of deleted objects, because they have the erased events too.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};

use super::explain::if_present;
use super::folder::REQUESTS_AT_ONCE;
use super::{Folder, Listings, Place};
use crate::archive::bucket::Bucket;
use crate::archive::failure;
use crate::archive::object::{BASES, FILES, LOG, Object, PLANS};
use crate::support::exit::Failure;

/// After so many refusals for one kind of objects, the others are probably locked too.
const REFUSALS_MAX: usize = 100;
const HINT: &str = "give the keys the rights s3:ListBucketVersions and s3:DeleteObjectVersion, and \
                    make --keep longer than the bucket's Object Lock";

/// The versions of one object.
#[derive(Default)]
struct History {
    /// Whether a listing has shown a marker as its newest version, and whether one has shown a content.
    is_hidden: bool,
    is_live: bool,
    /// Whether each is a marker, and its id. Markers come last, because without them the object would return.
    versions: BTreeSet<(bool, String)>,
}

fn advise(failure: Failure) -> Failure {
    if failure.retryable { failure } else { failure.hint(HINT) }
}

impl Folder {
    /// Removes all versions of each deleted object for which `is_unneeded` holds. The other deleted ones are
    /// not this program's doing, and somebody may want them back.
    pub async fn delete_versions(
        &self,
        is_unneeded: impl Fn(&Object) -> bool,
    ) -> Result<(), Failure> {
        let Place::Bucket(bucket) = &self.store.place else { return Ok(()) };
        if !bucket.keeps_versions().await {
            return Ok(());
        }
        self.delete_unneeded(bucket, &is_unneeded).await.map_err(|mut failure| {
            let kept = "the bucket keeps old versions of deleted objects, with their events: ";
            failure.message.insert_str(0, kept);
            failure
        })
    }

    async fn delete_unneeded(
        &self,
        bucket: &Bucket,
        is_unneeded: &impl Fn(&Object) -> bool,
    ) -> Result<(), Failure> {
        let mut refusal = None;
        let mut hidden_base = None;
        for kind in [BASES, LOG, PLANS, FILES] {
            let mut deleted = self.deleted(bucket, kind).await?;
            if kind == BASES {
                hidden_base = deleted.keys().find(|base| !is_unneeded(base)).cloned();
            }
            deleted.retain(|object, _| is_unneeded(object));
            // Nobody knows which files that base needs when it is put back.
            if let Some(base) =
                hidden_base.as_ref().filter(|_| kind == FILES && !deleted.is_empty())
            {
                return Err(failure(
                    format!("something else has deleted {}, which may need them", self.name(base)),
                    "remove the delete markers of that base and its files, or all versions of that base",
                ));
            }
            let mut results = stream::iter(&deleted)
                .map(|(object, history)| self.delete_history(bucket, object, history))
                .buffered(REQUESTS_AT_ONCE);
            let mut refusals = 0;
            while let Some(result) = results.next().await {
                let Err(failure) = result else { continue };
                if failure.retryable {
                    return Err(failure);
                }
                refusal.get_or_insert(failure);
                refusals += 1;
                if refusals == REFUSALS_MAX {
                    break;
                }
            }
        }
        refusal.map_or(Ok(()), Err)
    }

    /// The objects of one kind whose newest version is a marker.
    async fn deleted(
        &self,
        bucket: &Bucket,
        kind: &str,
    ) -> Result<BTreeMap<Object, History>, Failure> {
        let (prefix, folder) = (self.path(kind), format!("{}/", self.path("")));
        let mut all = BTreeMap::<Object, History>::new();
        let mut listings = Listings::default();
        let mut after = None;
        loop {
            let request = || bucket.versions(&prefix, after.as_ref());
            let page = self.store.ask("list the versions in", request).await.map_err(advise)?;
            let next = page.next_page();
            if next.is_some() && next == after {
                return Err(self.store.endless_listing());
            }
            let contents = page.contents.into_iter().map(|version| (false, version));
            for (is_marker, version) in
                contents.chain(page.markers.into_iter().map(|it| (true, it)))
            {
                let Some(object) = version.key.strip_prefix(&folder).and_then(Object::parse) else {
                    continue;
                };
                let history = all.entry(object).or_default();
                history.is_hidden |= is_marker && version.is_latest;
                history.is_live |= !is_marker && version.is_latest;
                history.versions.insert((is_marker, version.version_id));
            }
            after = next;
            if after.is_none() {
                let hidden = all.values().filter(|history| history.is_hidden);
                if listings.agree(hidden.map(|history| history.versions.len()).sum()) {
                    all.retain(|_, history| history.is_hidden && !history.is_live);
                    return Ok(all);
                }
            }
        }
    }

    async fn delete_history(
        &self,
        bucket: &Bucket,
        object: &Object,
        history: &History,
    ) -> Result<(), Failure> {
        let path = &self.path(&object.to_string());
        for (_, version) in &history.versions {
            let request = || async move { if_present(bucket.delete_version(path, version).await) };
            self.store.ask("delete versions from", request).await.map_err(advise)?;
        }
        Ok(())
    }
}
