//! Reads and writes the objects of one cluster.

use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use rustix::io::Errno;

use super::explain::causes;
use super::{Store, is_added_by_system};
use crate::archive::encryption::Unopened;
use crate::archive::failure;
use crate::archive::object::{BASES, BaseId, FILES, KeyId, LOG, Object, PLANS, Piece};
use crate::archive::url::Url;
use crate::server::env::private;
use crate::server::offline::{ArchivedBase, ArchivedLog, OfflineError};
use crate::server::storage::FileInfo;
use crate::support::exit::Failure;
use crate::support::output;
use crate::types::ClusterId;

/// The objects that are fetched at once.
const FETCHED_AT_ONCE: usize = 16;
/// How long a read is repeated. A restore of hours should outlast a short outage of the store.
const READ_PATIENCE: Duration = Duration::from_secs(180);
const READ_PAUSE: Duration = Duration::from_secs(2);

/// Why an object cannot be used.
#[derive(Debug)]
pub enum Fault {
    /// The store has answered, and the object is missing or wrong. The text names it.
    Damaged(Object, String),
    Failed(Failure),
}

impl From<Failure> for Fault {
    fn from(failure: Failure) -> Fault {
        Fault::Failed(failure)
    }
}

impl From<OfflineError> for Fault {
    fn from(error: OfflineError) -> Fault {
        Fault::Failed(error.into())
    }
}

impl From<Fault> for Failure {
    fn from(fault: Fault) -> Failure {
        match fault {
            Fault::Damaged(_, why) => failure(why, ""),
            Fault::Failed(failure) => failure,
        }
    }
}

/// The objects of one cluster.
#[derive(Clone)]
pub struct Folder {
    pub store: Store,
    pub cluster: ClusterId,
}

/// An object's path in its folder, and its size.
pub type Listed = (String, u64);

impl Folder {
    fn path(&self, within: &str) -> Path {
        let path = format!("{}/{}/{within}", self.store.prefix, self.cluster);
        Path::parse(&path).unwrap_or_else(|_| path.into())
    }

    fn directory(&self) -> Option<std::path::PathBuf> {
        let Url::Directory(path) = &self.store.url else { return None };
        Some(path.join(self.cluster.to_string()))
    }

    /// Creates a directory's folder for its owner alone, because it gets all events and secrets.
    pub fn make_private(&self) -> Result<(), Failure> {
        let Some(path) = self.directory() else { return Ok(()) };
        private::create_dir(&path).map_err(|error| {
            let message = format!("cannot create the directory {}: {error}", path.display());
            failure(message, "check the owner and the permissions of the directory above it")
        })
    }

    /// A crash leaves `NAME#1` in a directory, which no listing shows. One that cannot be deleted does no harm.
    pub fn delete_partial_objects(&self, older_than: Duration) {
        let Some(folder) = self.directory() else { return };
        for kind in [FILES, PLANS, BASES, LOG] {
            for entry in std::fs::read_dir(folder.join(kind)).into_iter().flatten().flatten() {
                let path = format!("{kind}/{}", entry.file_name().to_string_lossy());
                let is_partial =
                    path.rsplit_once('#').is_some_and(|(name, _)| Object::parse(name).is_some());
                let age = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
                if is_partial && age().is_some_and(|age| age > older_than) {
                    let _ = std::fs::remove_file(entry.path());
                }
            }
        }
    }

    /// What messages call an object.
    pub fn name(&self, object: &Object) -> String {
        format!("{}/{object}", self.cluster)
    }

    /// The object that holds a file of this base.
    pub fn file(&self, base: &ArchivedBase, file: &FileInfo) -> Object {
        self.store.keys.file(base.key.map(KeyId), file)
    }

    /// The objects that hold the files of this base, in their order.
    pub fn files(&self, base: &ArchivedBase) -> Vec<Object> {
        base.head.files.iter().map(|file| self.file(base, file)).collect()
    }

    /// Lists a subfolder, from a name in it on, in any order.
    pub fn list(&self, kind: &str, from: &str) -> BoxStream<'_, Result<Listed, Failure>> {
        let objects = &self.store.objects;
        let all = match from {
            "" => objects.list(Some(&self.path(kind))),
            from => objects
                .list_with_offset(Some(&self.path(kind)), &self.path(&format!("{kind}/{from}"))),
        };
        let skipped = self.path("").as_ref().len() + 1;
        let subfolder = self.path(kind);
        let listed = all.try_filter_map(move |object| {
            let is_ours = object.location != subfolder
                && !object.location.filename().is_some_and(is_added_by_system);
            let path = object.location.as_ref().get(skipped..).filter(|_| is_ours);
            std::future::ready(Ok(path.map(|path| (path.to_string(), object.size))))
        });
        listed.map_err(|error| self.store.explain("list", &error)).boxed()
    }

    pub async fn put(&self, object: &Object, bytes: Vec<u8>) -> Result<(), Failure> {
        let payload = self.store.keys.seal(&self.name(object), bytes)?;
        let put = self.store.objects.put(&self.path(&object.to_string()), payload).await;
        put.map(drop).map_err(|error| self.store.explain("write to", &error))
    }

    pub async fn has(&self, object: &Object) -> Result<bool, Failure> {
        match self.store.objects.head(&self.path(&object.to_string())).await {
            Ok(_) => Ok(true),
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(self.store.explain("read", &error)),
        }
    }

    pub async fn delete(&self, objects: &[Object]) -> Result<(), Failure> {
        let paths = Vec::from_iter(objects.iter().map(|object| Ok(self.path(&object.to_string()))));
        let mut results = self.store.objects.delete_stream(stream::iter(paths).boxed());
        while let Some(result) = results.next().await {
            match result {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(self.store.explain("delete from", &error)),
            }
        }
        Ok(())
    }

    /// Reads an object as it is stored.
    pub async fn fetch(&self, object: &Object) -> Result<Bytes, Fault> {
        let path = self.path(&object.to_string());
        let damaged =
            |what| Fault::Damaged(object.clone(), format!("{} {what}", self.name(object)));
        let began = Instant::now();
        loop {
            let error = match async { self.store.objects.get(&path).await?.bytes().await }.await {
                Ok(bytes) => return Ok(bytes),
                Err(error) => error,
            };
            let failure = self.store.explain("read", &error);
            match (&error, &self.store.url) {
                (object_store::Error::NotFound { .. }, _) if failure.retryable => {
                    return Err(damaged("is missing"));
                }
                (_, Url::Directory(_))
                    if causes::<io::Error>(&error)
                        .any(|error| Errno::from_io_error(error) == Some(Errno::IO)) =>
                {
                    return Err(damaged("cannot be read from its disk"));
                }
                (_, Url::Bucket { .. }) if failure.retryable && began.elapsed() < READ_PATIENCE => {
                    output::warn(&format!("{}; trying again", failure.message), "");
                    tokio::time::sleep(READ_PAUSE).await;
                }
                _ => return Err(failure.into()),
            }
        }
    }

    /// Reads and decrypts an object. A file is checked against its name, which decrypting does by itself.
    pub async fn get(&self, object: &Object) -> Result<Bytes, Fault> {
        let name = self.name(object);
        let damaged = |what| Fault::Damaged(object.clone(), format!("{name} {what}"));
        let bytes = match self.store.keys.open(&name, self.fetch(object).await?) {
            Ok(bytes) => bytes,
            Err(Unopened::Damaged(what)) => return Err(damaged(what)),
            Err(Unopened::Failed(failure)) => return Err(failure.into()),
        };
        match object {
            Object::File { len, crc, key: None, .. }
                if (bytes.len() as u64, crc32fast::hash(&bytes)) != (*len, *crc) =>
            {
                Err(damaged("is damaged: wrong checksum"))
            }
            _ => Ok(bytes),
        }
    }

    /// Reads objects in their order. Later ones are fetched while the caller works, even if it blocks.
    pub fn get_all(
        &self,
        objects: Vec<Object>,
    ) -> BoxStream<'static, Result<(Object, Bytes), Fault>> {
        let folder = self.clone();
        let fetch = move |object: Object| {
            let folder = folder.clone();
            tokio::spawn(async move { folder.get(&object).await.map(|bytes| (object, bytes)) })
        };
        let fetched = stream::iter(objects).map(fetch).buffered(FETCHED_AT_ONCE);
        fetched
            .map(|joined| joined.map_err(|error| Failure::from(anyhow::Error::from(error)))?)
            .boxed()
    }

    /// Reads a base or a plan.
    pub async fn get_base(&self, object: &Object) -> Result<ArchivedBase, Fault> {
        let base = ArchivedBase::decode(&self.name(object), &self.get(object).await?);
        let base = base.map_err(|error| as_fault(object, error))?;
        let id = BaseId::of(&base.head);
        let is_named = [Object::Base(id), Object::Plan(id)].contains(object);
        self.check_name(object, is_named && base.head.cluster_id == self.cluster).map(|()| base)
    }

    pub async fn get_log(&self, piece: Piece) -> Result<ArchivedLog, Fault> {
        let object = Object::Log(piece);
        self.decode_log(&object, &self.get(&object).await?)
    }

    pub fn decode_log(&self, object: &Object, bytes: &[u8]) -> Result<ArchivedLog, Fault> {
        let log = ArchivedLog::decode(&self.name(object), bytes)
            .map_err(|error| as_fault(object, error))?;
        let piece = Piece { first: log.after.index.saturating_add(1), last: log.last().index };
        self.check_name(object, *object == Object::Log(piece) && log.cluster == self.cluster)
            .map(|()| log)
    }

    fn check_name(&self, object: &Object, is_right: bool) -> Result<(), Fault> {
        if is_right {
            return Ok(());
        }
        Err(Fault::Damaged(
            object.clone(),
            format!("{} has the content of another object", self.name(object)),
        ))
    }
}

/// An object of a newer format is not damaged, and must not be passed over.
fn as_fault(object: &Object, error: OfflineError) -> Fault {
    match &error {
        OfflineError::Storage(cause) if cause.is_corruption() => {
            Fault::Damaged(object.clone(), error.to_string())
        }
        _ => error.into(),
    }
}
