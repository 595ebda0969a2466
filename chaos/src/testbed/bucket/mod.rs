//! A small S3 store on loopback that misbehaves by a seed.
//!
//! A [`Bucket`] has the objects, and each [`Endpoint`] serves them. Only answers are ever wrong, so a second
//! endpoint without faults shows what a program has really stored and deleted.

mod endpoint;
mod faults;
mod requests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use parking_lot::Mutex;

pub use endpoint::Endpoint;
pub use faults::{ERROR_TEXT, StoreFault};

/// The objects of a bucket, in memory. Clones are handles to the same.
#[derive(Clone, Default)]
pub struct Bucket(Arc<Mutex<Contents>>);

#[derive(Clone, Default)]
struct Contents {
    objects: BTreeMap<String, (Listed, Bytes)>,
    /// The key of each change, and what a listing showed before it.
    changes: Vec<(String, Option<Listed>)>,
}

/// What a listing says about an object.
#[derive(Clone, Copy)]
struct Listed {
    size: usize,
    checksum: u32,
    modified: SystemTime,
}

impl Bucket {
    /// Another bucket with the same objects and the same past.
    pub fn copy(&self) -> Bucket {
        Bucket(Arc::new(Mutex::new(self.0.lock().clone())))
    }

    /// The keys of all objects, in order.
    pub fn keys(&self) -> Vec<String> {
        self.0.lock().objects.keys().cloned().collect()
    }

    /// Deletes an object, if it is there.
    pub fn delete(&self, key: &str) {
        let mut contents = self.0.lock();
        if let Some((before, _)) = contents.objects.remove(key) {
            contents.changes.push((key.into(), Some(before)));
        }
    }

    fn get(&self, key: &str) -> Option<(Listed, Bytes)> {
        self.0.lock().objects.get(key).cloned()
    }

    fn put(&self, key: &str, bytes: Bytes) -> Listed {
        let checksum = crc32fast::hash(&bytes);
        let listed = Listed { size: bytes.len(), checksum, modified: SystemTime::now() };
        let mut contents = self.0.lock();
        let before = contents.objects.insert(key.into(), (listed, bytes));
        contents.changes.push((key.into(), before.map(|(before, _)| before)));
        listed
    }

    /// The objects with this prefix, as they were before its last `behind` changes.
    fn list(&self, prefix: &str, behind: usize) -> BTreeMap<String, Listed> {
        let contents = self.0.lock();
        let objects = contents.objects.iter().filter(|(key, _)| key.starts_with(prefix));
        let mut all: BTreeMap<_, _> =
            objects.map(|(key, (listed, _))| (key.clone(), *listed)).collect();
        let changes = contents.changes.iter().rev().filter(|(key, _)| key.starts_with(prefix));
        for (key, before) in changes.take(behind) {
            match before {
                Some(listed) => all.insert(key.clone(), *listed),
                None => all.remove(key),
            };
        }
        all
    }
}
