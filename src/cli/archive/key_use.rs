//! Says whether an archiver may write with its keys, and which keys an archive still needs.

use std::collections::BTreeSet;

use serde::Serialize;

use super::encryption::{self, WRONG_KEY};
use super::inventory::Inventory;
use super::object::{BASES, FILES, KeyId, Object};
use super::reader::Reader;
use super::s3;
use super::store::{Fault, Folder};
use super::url::Url;
use crate::support::exit::Failure;
use crate::types::ClusterId;

/// A key that the key file or the archive has.
#[derive(Debug, Serialize)]
pub struct KeyUse {
    pub id: String,
    pub needed: bool,
    pub in_key_file: bool,
}

/// Refuses to mix clear and encrypted objects in a folder, to begin a folder beside encrypted ones without any of
/// their keys, and to begin a bucket in clear unasked. `own` is what `folder` holds, and `clusters` are all
/// folders of the archive.
pub(super) async fn check_writer(
    folder: &Folder,
    own: &Inventory,
    clusters: &[ClusterId],
    allows_clear: bool,
) -> Result<(), Failure> {
    let store = &folder.store;
    refuse_mixing(folder, own)?;
    if !own.bases.is_empty() {
        return Ok(());
    }
    let mut is_new = own.bytes() == 0;
    let mut used: BTreeSet<KeyId> = BTreeSet::new();
    for other in clusters.iter().filter(|other| **other != folder.cluster) {
        let mut listed = Inventory::default();
        for kind in [BASES, FILES] {
            listed.list(&store.folder(*other), kind, "").await?;
        }
        used.extend(listed.keys());
        is_new &= listed.bytes() == 0;
    }
    if let Some(key) = used.first().filter(|_| !store.keys.ids().any(|id| used.contains(&id))) {
        return Err(store.keys.lack(&store.url, *key).hint(
            "give the --key-file of the earlier folders, or a file that has a new key before \
             theirs; if their key is lost, give the archiver a new URL",
        ));
    }
    if store.keys.writing().is_some() {
        return Ok(());
    }
    if is_new && !allows_clear && matches!(store.url, Url::Bucket { .. }) && !s3::is_on_loopback() {
        let message = format!("{} would get all events and secrets in clear", store.url);
        return Err(Failure::usage(message).hint(
            "make a key with `archive keygen FILE` and give --key-file FILE, or give --no-encryption",
        ));
    }
    Ok(())
}

/// Fails if the names of a folder's files show that it is encrypted and this archiver is not, or the reverse.
pub(super) fn refuse_mixing(folder: &Folder, own: &Inventory) -> Result<(), Failure> {
    let store = &folder.store;
    match (store.keys.writing(), own.keys().next()) {
        (None, Some(key)) => Err(store.keys.lack(&store.url, key)),
        (Some(_), None) if !own.files.is_empty() => Err(encryption::not_encrypted(&store.url)),
        _ => Ok(()),
    }
}

impl Inventory {
    /// The key of each file. Every base has files, which have its key.
    fn keys(&self) -> impl Iterator<Item = KeyId> {
        self.files.keys().filter_map(|file| match file {
            Object::File { key, .. } => *key,
            _ => None,
        })
    }
}

impl Reader {
    /// The keys of the key file in their order, and then those that it lacks.
    pub async fn keys(&self) -> Result<Vec<KeyUse>, Failure> {
        let given = Vec::from_iter(self.folder.store.keys.ids());
        if given.is_empty() {
            return Ok(Vec::new());
        }
        let mut used = BTreeSet::from_iter(self.inventory.keys());
        // The log that follows a base can have been stored before that base, with an earlier key.
        let after = |index| self.inventory.pieces_after(index, index + 1);
        for piece in self.periods.iter().flat_map(|period| after(period.first_index)) {
            match self.folder.fetch(&Object::Log(piece)).await {
                Ok(bytes) => used.extend(encryption::key_of(&bytes)),
                Err(Fault::Damaged(..)) => {}
                Err(Fault::Failed(failure)) => return Err(failure),
            }
        }
        // A later key may have written only log, whose names do not tell. So all before a used one count.
        let needed = given.iter().rposition(|id| used.contains(id)).unwrap_or(0);
        let listed = given.iter().enumerate().map(|(at, id)| (id, at <= needed, true));
        let lacking = used.iter().filter(|id| !given.contains(id)).map(|id| (id, true, false));
        let row = |(id, needed, in_key_file): (&KeyId, bool, bool)| KeyUse {
            id: id.to_string(),
            needed,
            in_key_file,
        };
        Ok(listed.chain(lacking).map(row).collect())
    }

    /// Fails if the key file does not open every base.
    pub fn require_keys(&self) -> Result<(), Failure> {
        let Some(why) = self.inventory.locked.last() else { return Ok(()) };
        Err(Failure::usage(why).code(WRONG_KEY).hint(
            "add the missing key to the key file; the moments after the bases that it opens can be restored",
        ))
    }
}
