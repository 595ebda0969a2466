//! Says whether an archiver may write with its keys, and which keys an archive still needs.

use std::collections::BTreeSet;

use serde::Serialize;

use super::encryption::{self, WRONG_KEY};
use super::inventory::Inventory;
use super::object::{BASES, FILES, KeyId, Object, Piece};
use super::reader::{Reader, Until};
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
        let locked = self.inventory.locked_log.keys().next_back().copied();
        for piece in self.periods.iter().flat_map(|period| after(period.first_index)).chain(locked)
        {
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

    /// Names the bases and the parts of the log that the key file does not open.
    pub(super) fn locks(&self) -> Vec<String> {
        self.inventory.locked.values().chain(&self.inventory.log_locks).cloned().collect()
    }

    /// Fails if there are any.
    pub(super) fn require_keys(&self) -> Result<(), Failure> {
        self.require_newest_key()?;
        let Some(why) = self.locks().pop() else { return Ok(()) };
        Err(Failure::usage(why).code(WRONG_KEY).hint(
            "add the missing key to the key file; the moments after the bases that it opens can be restored",
        ))
    }

    /// Fails if the newest moment needs a key that the key file lacks.
    pub(super) fn require_newest_key(&self) -> Result<(), Failure> {
        match self.inventory.newest_index() {
            Some(index) if self.needs_missing_key(index) => Err(self.refusal(Until::Newest)),
            _ => Ok(()),
        }
    }

    /// Whether only objects that the key file does not open lead to `index`.
    pub(super) fn needs_missing_key(&self, index: u64) -> bool {
        let inventory = &self.inventory;
        let leads_there = |record: &Object| match record {
            Object::Base(id) => (id.index..=inventory.reach(id.index)).contains(&index),
            _ => false,
        };
        (inventory.is_locked(index) || inventory.locked.keys().any(leads_there))
            && self.route(index).is_none()
    }

    /// Ends each period before the log at its end that the key file does not open. `false` if there is none.
    pub(super) async fn leave_out_locked_log(&mut self) -> Result<bool, Failure> {
        let with_loss = self.accepts_loss.then(|| self.inventory_with_loss());
        let inventory = with_loss.as_ref().unwrap_or(&self.inventory);
        let mut locked: Vec<Piece> = Vec::new();
        let mut locks: Vec<String> = Vec::new();
        for (base, last) in inventory.periods() {
            let pieces = inventory.pieces_after(base.id.index, last);
            let Some(end) = pieces.last() else { continue };
            let Some(mut why) = self.why_locked(*end).await? else { continue };
            // The names of the log tell no key. So this is a binary search for the change of the key, which
            // follows the last base that opens.
            let opened = inventory.whole_bases().rfind(|base| base.id.index < last);
            let after = opened.map_or(0, |base| base.id.index);
            let mut low = pieces.partition_point(|piece| piece.last <= after);
            let mut high = pieces.len() - 1;
            while low < high {
                let middle = low + (high - low) / 2;
                if let Some(earlier) = self.why_locked(pieces[middle]).await? {
                    high = middle;
                    why = earlier;
                } else {
                    low = middle + 1;
                }
            }
            locked.extend_from_slice(&pieces[high..]);
            locks.push(why);
        }
        for piece in &locked {
            let size = self.inventory.log.remove(piece).unwrap_or_default();
            self.inventory.locked_log.insert(*piece, size);
        }
        self.inventory.log_locks.extend(locks);
        Ok(!locked.is_empty())
    }

    /// `None` unless the key file lacks the key of this piece.
    async fn why_locked(&self, piece: Piece) -> Result<Option<String>, Failure> {
        match self.folder.get_log(piece).await {
            Err(Fault::Failed(failure)) if failure.code == WRONG_KEY => Ok(Some(failure.message)),
            Err(Fault::Failed(failure)) => Err(failure),
            Ok(_) | Err(Fault::Damaged(..)) => Ok(None),
        }
    }
}
