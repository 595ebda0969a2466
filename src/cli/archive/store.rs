//! Reads and writes the objects of an archive, and explains why a store refuses.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use object_store::client::HttpError;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, RetryError};
use rustix::io::Errno;

use super::object::{BASES, BaseId, FILES, LOG, Object, PLANS, Piece};
use super::url::Url;
use super::{failure, http, s3};
use crate::server::env::private;
use crate::server::offline::{ArchivedBase, ArchivedLog, OfflineError};
use crate::support::exit::Failure;
use crate::support::output;
use crate::transport::TlsError;
use crate::types::{ClusterId, advice};

/// The objects that are fetched at once.
const FETCHED_AT_ONCE: usize = 16;
/// How long a read is repeated. A restore of hours should outlast a short outage of the store.
const READ_PATIENCE: Duration = Duration::from_secs(180);
const READ_PAUSE: Duration = Duration::from_secs(2);

/// The errors of the type `T` that have led to `error`.
fn causes<T: Error + 'static>(error: &object_store::Error) -> impl Iterator<Item = &T> {
    std::iter::successors(error.source(), |&cause| cause.source())
        .filter_map(|cause| cause.downcast_ref())
}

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

/// The place of an archive, which has a folder for each cluster.
#[derive(Clone)]
pub struct Store {
    pub url: Url,
    objects: Arc<dyn ObjectStore>,
    prefix: Path,
}

/// What is directly in that place.
#[derive(Default)]
pub struct Top {
    pub clusters: Vec<ClusterId>,
    pub foreign: Vec<String>,
}

impl Store {
    /// Like [`Store::open`], and creates a missing directory.
    pub fn create(url: &Url, uses_cloud_credentials: bool) -> Result<Store, Failure> {
        if let Url::Directory(path) = url {
            private::create_dir(path).map_err(|error| {
                let message = format!("cannot create the directory {}: {error}", path.display());
                failure(message, "check the path and its permissions")
            })?;
        }
        Store::open(url, uses_cloud_credentials)
    }

    pub fn open(url: &Url, uses_cloud_credentials: bool) -> Result<Store, Failure> {
        let invalid = |error| {
            failure(format!("cannot open {url}: {error}"), "check the URL and the AWS_ variables")
        };
        match url {
            Url::Directory(path) => {
                std::fs::read_dir(path).map_err(|error| Failure::unreadable(path, &error))?;
                let objects = LocalFileSystem::new_with_prefix(path).map_err(invalid)?;
                Ok(Store::over(url, Arc::new(objects.with_fsync(true))))
            }
            Url::Bucket { bucket, .. } => {
                let texts = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
                    (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned())
                };
                let builder = s3::builder(
                    bucket,
                    &mut std::env::vars_os().map(texts),
                    uses_cloud_credentials,
                )?;
                Ok(Store::over(url, Arc::new(builder.build().map_err(invalid)?)))
            }
        }
    }

    pub(super) fn over(url: &Url, objects: Arc<dyn ObjectStore>) -> Store {
        let prefix = match url {
            Url::Directory(_) => Path::default(),
            Url::Bucket { prefix, .. } => Path::parse(prefix).unwrap_or_default(),
        };
        Store { url: url.clone(), objects, prefix }
    }

    pub async fn top(&self) -> Result<Top, Failure> {
        let listed = self.objects.list_with_delimiter(Some(&self.prefix)).await;
        let listed = listed.map_err(|error| self.explain("list", &error))?;
        let mut top = Top::default();
        for name in listed.common_prefixes.iter().filter_map(Path::filename) {
            match ClusterId::try_from(name.to_string()) {
                Ok(cluster) if cluster.to_string() == name => top.clusters.push(cluster),
                _ => top.foreign.push(name.into()),
            }
        }
        // Some consoles store a folder as an empty object of its name.
        let files = listed.objects.iter().filter(|object| object.location != self.prefix);
        top.foreign
            .extend(files.filter_map(|object| Some(object.location.filename()?.to_string())));
        top.foreign.retain(|name| !is_added_by_system(name));
        Ok(top)
    }

    pub fn folder(&self, cluster: ClusterId) -> Folder {
        Folder { store: self.clone(), cluster }
    }

    /// The folder of that cluster, or else the only one.
    pub async fn choose(&self, cluster: Option<ClusterId>) -> Result<Folder, Failure> {
        let Top { clusters, foreign } = self.top().await?;
        let url = &self.url;
        match (cluster, &clusters[..]) {
            (_, []) if foreign.iter().any(|name| name == BASES) => Err(failure(
                format!("{url} is the folder of one cluster inside an archive"),
                "leave out the last part of the URL",
            )),
            (_, []) => {
                let other =
                    foreign.first().map(|name| format!(", but other files such as '{name}'"));
                let message = format!("{url} has no archive{}", other.unwrap_or_default());
                Err(failure(
                    message,
                    concat!("check the URL; ", advice!(archive_run), " begins an archive"),
                ))
            }
            (None, [only]) => Ok(self.folder(*only)),
            (Some(cluster), _) if clusters.contains(&cluster) => Ok(self.folder(cluster)),
            _ => {
                let message = match cluster {
                    Some(cluster) => format!("{url} has no archive of cluster {cluster}"),
                    None => format!("{url} has the archives of {} clusters", clusters.len()),
                };
                let mut lines =
                    vec!["choose one; each restore makes a cluster with a new id:".to_string()];
                for cluster in clusters {
                    lines.push(format!(
                        "--cluster {cluster}  ({})",
                        self.folder(cluster).age().await?
                    ));
                }
                Err(Failure::usage(message).hint(lines.join("\n")))
            }
        }
    }

    /// Only what may pass by itself is `retryable`.
    fn explain(&self, action: &str, error: &object_store::Error) -> Failure {
        let request = causes::<RetryError>(error).next();
        let (status, body) = request.map_or((None, None), |it| (it.status(), it.body()));
        let code = body.map(http::error_code);
        let unsent = causes::<HttpError>(error).next();
        let cause = match (status, unsent) {
            (Some(status), _) => format!("{status}: {}", body.unwrap_or_default()),
            (None, Some(unsent)) => unsent.to_string(),
            (None, None) => error.to_string(),
        };
        // `object_store` gives neither for a redirect without a location, which is S3's for another region.
        let is_moved = request.is_some() && status.is_none() && unsent.is_none();
        let tls = causes::<io::Error>(error).find_map(TlsError::of);
        let is_forbidden = causes::<io::Error>(error).any(|error| {
            matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem)
        });
        let url = &self.url;
        let (message, hint) = match url {
            Url::Bucket { bucket, .. } if code == Some("NoSuchBucket") => (
                format!("the bucket '{bucket}' does not exist"),
                "create it, or correct its name or AWS_ENDPOINT_URL",
            ),
            Url::Bucket { .. } if is_moved || code == Some("AuthorizationHeaderMalformed") => (
                format!("{url} is in another region: {cause}"),
                "set AWS_REGION to the bucket's region",
            ),
            Url::Bucket { .. } if status.is_some_and(|it| matches!(it.as_u16(), 401 | 403)) => (
                format!("the store does not let these keys {action} {url}: {cause}"),
                "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, their rights on the bucket, and this machine's clock",
            ),
            // The hint of that error is about a cluster's certificate.
            Url::Bucket { .. } if tls.is_some_and(TlsError::is_unknown_issuer) => (
                format!("cannot {action} {url}: {}", tls.map_or(&cause, |tls| &tls.message)),
                "set SSL_CERT_FILE to a file with the certificate of the CA that issued it",
            ),
            Url::Directory(_) if is_forbidden => (
                format!("cannot {action} {url}: {cause}"),
                "check the owner and the permissions of the directory",
            ),
            Url::Directory(_) => {
                let message = format!("cannot {action} {url}: {cause}");
                return Failure {
                    retryable: true,
                    ..failure(message, "check that disk and its free space")
                };
            }
            Url::Bucket { .. } => {
                let message = format!("cannot {action} {url}: {cause}");
                return Failure {
                    retryable: true,
                    ..failure(message, "check AWS_ENDPOINT_URL, the network and the store")
                };
            }
        };
        failure(message, hint)
    }
}

/// Whether a file system or a file manager puts this name into directories.
fn is_added_by_system(name: &str) -> bool {
    name.starts_with('.') || ["lost+found", "Thumbs.db", "desktop.ini"].contains(&name)
}

/// The refusal to write or delete beside files that somebody else has put there.
pub fn refuse_foreign(url: &Url, foreign: &[String]) -> Result<(), Failure> {
    let Some(name) = foreign.first() else { return Ok(()) };
    Err(failure(
        format!("{url} has files that belong to no archive, such as '{name}'; nothing was changed"),
        "give the archive an empty directory or prefix of its own, or move those files away",
    ))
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

    /// When its newest base was written, in words.
    async fn age(&self) -> Result<String, Failure> {
        let bases: Vec<_> = (self.store.objects.list(Some(&self.path(BASES))).try_collect().await)
            .map_err(|error| self.store.explain("list", &error))?;
        let newest =
            bases.iter().map(|base| base.last_modified.timestamp_millis().unsigned_abs()).max();
        Ok(newest.map_or("it has no base".into(), |ms| {
            format!("its newest base was written at {}", output::time(ms))
        }))
    }

    pub async fn put(&self, object: &Object, bytes: Vec<u8>) -> Result<(), Failure> {
        let put = self.store.objects.put(&self.path(&object.to_string()), bytes.into()).await;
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

    /// Reads an object. A file is checked against its name.
    pub async fn get(&self, object: &Object) -> Result<Bytes, Fault> {
        let path = self.path(&object.to_string());
        let damaged =
            |what| Fault::Damaged(object.clone(), format!("{} {what}", self.name(object)));
        let began = Instant::now();
        let bytes = loop {
            let error = match async { self.store.objects.get(&path).await?.bytes().await }.await {
                Ok(bytes) => break bytes,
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
        };
        match object {
            Object::File { len, crc, .. }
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
