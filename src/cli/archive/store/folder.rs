//! Reads and writes the objects of one cluster.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use object_store::ObjectStoreExt;
use object_store::path::Path;
use rustix::io::Errno;

use super::explain::{causes, if_present};
use super::retry::Attempts;
use super::{Store, create_private, is_added_by_system};
use crate::archive::encryption::Unopened;
use crate::archive::failure;
use crate::archive::object::{BASES, BaseId, FILES, KeyId, LOG, Object, PLANS, Piece};
use crate::archive::url::Url;
use crate::server::offline::{ArchivedBase, ArchivedLog, OfflineError};
use crate::server::storage::FileInfo;
use crate::support::exit::Failure;
use crate::types::ClusterId;

/// The objects that are fetched or deleted at once.
pub(super) const REQUESTS_AT_ONCE: usize = 16;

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

/// What a store has under a name.
enum Found {
    Bytes(Bytes),
    Nothing,
    /// A directory's disk fails to read it.
    Unreadable,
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
    pub(super) fn path(&self, within: &str) -> Path {
        let path = format!("{}/{}/{within}", self.store.prefix, self.cluster);
        Path::parse(&path).unwrap_or_else(|_| path.into())
    }

    fn directory(&self) -> Option<std::path::PathBuf> {
        let Url::Directory(path) = &self.store.url else { return None };
        Some(path.join(self.cluster.to_string()))
    }

    /// Creates what is missing of a directory and its folder, for their owner alone.
    pub fn make_private(&self) -> Result<(), Failure> {
        let Some(path) = self.directory() else { return Ok(()) };
        path.parent().map_or(Ok(()), create_private)?;
        create_private(&path)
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

    /// Lists a subfolder once, from a name in it on, in any order.
    pub fn list(&self, kind: &str, from: &str) -> BoxStream<'_, Result<Listed, Failure>> {
        let after = (!from.is_empty()).then(|| self.path(&format!("{kind}/{from}")));
        let all = self.store.list(self.path(kind), after);
        let skipped = self.path("").as_ref().len() + 1;
        let subfolder = self.path(kind);
        let listed = all.try_filter_map(move |object| {
            let is_ours = object.location != subfolder
                && !object.location.filename().is_some_and(is_added_by_system);
            let path = object.location.as_ref().get(skipped..).filter(|_| is_ours);
            std::future::ready(Ok(path.map(|path| (path.to_string(), object.size))))
        });
        listed.boxed()
    }

    pub async fn put(&self, object: &Object, bytes: Vec<u8>) -> Result<(), Failure> {
        let payload = self.store.keys.seal(&self.name(object), bytes)?;
        let (path, payload) = (&self.path(&object.to_string()), &payload);
        // The folder may have vanished, and would be made again for everybody to read.
        self.make_private()?;
        let request = || async move { self.store.objects().put(path, payload.clone()).await };
        self.store.ask("write to", request).await.map(drop)
    }

    pub async fn has(&self, object: &Object) -> Result<bool, Failure> {
        self.look_up(object).await.map(|found| !matches!(found, Found::Nothing))
    }

    /// The size that a listing should show for an object that can be read.
    pub async fn size(&self, object: &Object) -> Result<Option<u64>, Failure> {
        let Found::Bytes(bytes) = self.look_up(object).await? else { return Ok(None) };
        Ok(Some(bytes.len() as u64))
    }

    pub async fn delete(&self, objects: &[Object]) -> Result<(), Failure> {
        let deleted = stream::iter(objects).map(|object| self.delete_one(object));
        deleted.buffered(REQUESTS_AT_ONCE).try_collect().await
    }

    async fn delete_one(&self, object: &Object) -> Result<(), Failure> {
        let path = &self.path(&object.to_string());
        let request = || async move { if_present(self.store.objects().delete(path).await) };
        self.store.ask("delete from", request).await.map(drop)
    }

    /// Reads the whole object, because the answer to a HEAD request has no body that could show an error.
    async fn look_up(&self, object: &Object) -> Result<Found, Failure> {
        let path = &self.path(&object.to_string());
        let is_bad_disk = |error: &object_store::Error| {
            self.directory().is_some()
                && causes::<io::Error>(error).any(|it| Errno::from_io_error(it) == Some(Errno::IO))
        };
        let request = || async move {
            let objects = self.store.objects();
            let read = async { objects.get(path).await?.bytes().await };
            match if_present(read.await) {
                Err(error) if is_bad_disk(&error) => Ok(Found::Unreadable),
                read => read.map(|bytes| bytes.map_or(Found::Nothing, Found::Bytes)),
            }
        };
        let mut attempts = Attempts::default();
        loop {
            let found = self.store.ask("read", request).await?;
            if matches!(found, Found::Bytes(_)) || !attempts.doubts().await {
                return Ok(found);
            }
        }
    }

    /// Reads an object as it is stored.
    pub async fn fetch(&self, object: &Object) -> Result<Bytes, Fault> {
        let what = match self.look_up(object).await? {
            Found::Bytes(bytes) => return Ok(bytes),
            Found::Nothing => "is missing",
            Found::Unreadable => "cannot be read from its disk",
        };
        Err(Fault::Damaged(object.clone(), format!("{} {what}", self.name(object))))
    }

    /// Reads, decrypts and decodes an object. It is read again before it is called damaged.
    async fn read<T>(
        &self,
        object: &Object,
        decode: impl Fn(Bytes) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let mut attempts = Attempts::default();
        loop {
            let stored = self.fetch(object).await?;
            let fault = match self.open(object, stored).and_then(&decode) {
                Err(fault @ Fault::Damaged(..)) => fault,
                result => return result,
            };
            if !attempts.doubts().await {
                return Err(fault);
            }
        }
    }

    pub async fn get(&self, object: &Object) -> Result<Bytes, Fault> {
        self.read(object, Ok).await
    }

    /// Decrypts an object. A file is checked against its name, which decrypting does by itself.
    fn open(&self, object: &Object, stored: Bytes) -> Result<Bytes, Fault> {
        let name = self.name(object);
        let damaged = |what| Fault::Damaged(object.clone(), format!("{name} {what}"));
        let bytes = match self.store.keys.open(&name, stored) {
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
        let fetched = stream::iter(objects).map(fetch).buffered(REQUESTS_AT_ONCE);
        fetched
            .map(|joined| joined.map_err(|error| Failure::from(anyhow::Error::from(error)))?)
            .boxed()
    }

    /// Reads a base or a plan.
    pub async fn get_base(&self, object: &Object) -> Result<ArchivedBase, Fault> {
        self.read(object, |bytes| self.decode_base(object, &bytes)).await
    }

    fn decode_base(&self, object: &Object, bytes: &[u8]) -> Result<ArchivedBase, Fault> {
        let base = ArchivedBase::decode(&self.name(object), bytes);
        let base = base.map_err(|error| as_fault(object, error))?;
        let id = BaseId::of(&base.head);
        let is_named = [Object::Base(id), Object::Plan(id)].contains(object);
        self.check_name(object, is_named && base.head.cluster_id == self.cluster).map(|()| base)
    }

    pub async fn get_log(&self, piece: Piece) -> Result<ArchivedLog, Fault> {
        let object = Object::Log(piece);
        self.read(&object, |bytes| self.decode_log(&object, &bytes)).await
    }

    /// Decodes a piece of the log that [`Folder::get_all`] has given, and reads it again if it seems damaged.
    pub async fn log_of(&self, object: &Object, bytes: &[u8]) -> Result<ArchivedLog, Fault> {
        match (self.decode_log(object, bytes), object) {
            (Err(Fault::Damaged(..)), Object::Log(piece)) => self.get_log(*piece).await,
            (result, _) => result,
        }
    }

    fn decode_log(&self, object: &Object, bytes: &[u8]) -> Result<ArchivedLog, Fault> {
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
