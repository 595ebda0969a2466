//! Opens the place of an archive, and says what is directly in it.

mod explain;
mod folder;
mod retry;
mod versions;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore};

pub use self::folder::{Fault, Folder};
pub use self::retry::Listings;
use super::bucket::Bucket;
use super::encryption::Keys;
use super::url::Url;
use super::{failure, s3};
use crate::server::env::private;
use crate::support::exit::Failure;
use crate::types::ClusterId;

/// The place of an archive, which has a folder for each cluster.
#[derive(Clone)]
pub struct Store {
    pub url: Url,
    pub keys: Arc<Keys>,
    place: Place,
    prefix: Path,
    /// How long a failure that may pass is tried again.
    patience: Duration,
    /// Until then, a wrong address is more likely than an outage.
    has_answered: Arc<OnceLock<()>>,
}

#[derive(Clone)]
enum Place {
    Directory(Arc<LocalFileSystem>),
    Bucket(Arc<Bucket>),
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
            create_private(path)?;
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
                Ok(Store::over(url, Place::Directory(Arc::new(objects.with_fsync(true)))))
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
                Ok(Store::over(
                    url,
                    Place::Bucket(Arc::new(Bucket::new(builder).map_err(invalid)?)),
                ))
            }
        }
    }

    fn over(url: &Url, place: Place) -> Store {
        let prefix = match url {
            Url::Directory(_) => Path::default(),
            Url::Bucket { prefix, .. } => Path::parse(prefix).unwrap_or_default(),
        };
        Store {
            url: url.clone(),
            keys: Arc::default(),
            place,
            prefix,
            patience: retry::PATIENT,
            has_answered: Arc::default(),
        }
    }

    fn objects(&self) -> Arc<dyn ObjectStore> {
        match &self.place {
            Place::Directory(objects) => objects.clone(),
            Place::Bucket(bucket) => bucket.objects(),
        }
    }

    /// Gives up a request within seconds, for a caller that reports the failure and goes on.
    pub fn impatient(self) -> Store {
        Store { patience: retry::BRIEF, ..self }
    }

    /// Encrypts and decrypts the objects with these keys.
    pub fn with_keys(self, keys: Keys) -> Store {
        Store { keys: Arc::new(keys), ..self }
    }

    pub async fn top(&self) -> Result<Top, Failure> {
        let (mut folders, mut files) = (BTreeSet::new(), BTreeSet::new());
        let mut listings = Listings::default();
        loop {
            let request =
                || async move { self.objects().list_with_delimiter(Some(&self.prefix)).await };
            let listed = self.ask("list", request).await?;
            folders.extend(listed.common_prefixes);
            files.extend(listed.objects.into_iter().map(|object| object.location));
            if listings.agree(folders.len() + files.len()) {
                break;
            }
        }
        let mut top = Top::default();
        for name in folders.iter().filter_map(Path::filename) {
            match ClusterId::try_from(name.to_string()) {
                Ok(cluster) if cluster.to_string() == name => top.clusters.push(cluster),
                _ => top.foreign.push(name.into()),
            }
        }
        // Some consoles store a folder as an empty object of its name.
        files.remove(&self.prefix);
        top.foreign.extend(files.iter().filter_map(Path::filename).map(String::from));
        top.foreign.retain(|name| !is_added_by_system(name));
        Ok(top)
    }

    /// One listing of the objects below `prefix`, which may leave out those up to `after`. Of a bucket, only the
    /// page that has failed is asked for again.
    fn list(
        &self,
        prefix: Path,
        after: Option<Path>,
    ) -> BoxStream<'_, Result<ObjectMeta, Failure>> {
        let bucket = match &self.place {
            Place::Bucket(bucket) => bucket,
            Place::Directory(objects) => {
                let all = match &after {
                    Some(after) => objects.list_with_offset(Some(&prefix), after),
                    None => objects.list(Some(&prefix)),
                };
                return all.map_err(move |error| self.explain("list", &error)).boxed();
            }
        };
        // The state is `None` after the last page, and else has the token of the next.
        let pages = stream::try_unfold(Some(None), move |next: Option<Option<String>>| {
            let (prefix, after) = (prefix.clone(), after.clone());
            async move {
                let Some(token) = next else { return Ok(None) };
                let request = || bucket.page(&prefix, after.as_ref(), token.clone());
                let page = self.ask("list", request).await?;
                let next = page.page_token.filter(|token| !token.is_empty());
                if next.is_some() && next == token {
                    return Err(self.endless_listing());
                }
                Ok(Some((page.result.objects, next.map(Some))))
            }
        });
        pages
            .map_ok(|objects: Vec<ObjectMeta>| stream::iter(objects).map(Ok::<_, Failure>))
            .try_flatten()
            .boxed()
    }

    fn endless_listing(&self) -> Failure {
        let message = format!("cannot list {}: the store repeats a page", self.url);
        Failure { retryable: true, ..failure(message, "check the store") }
    }

    pub fn folder(&self, cluster: ClusterId) -> Folder {
        Folder { store: self.clone(), cluster }
    }
}

/// Creates a missing directory for its owner alone, because it gets all events and secrets.
fn create_private(path: &std::path::Path) -> Result<(), Failure> {
    private::create_dir(path).map_err(|error| {
        let message = format!("cannot create the directory {}: {error}", path.display());
        failure(
            message,
            "check the path, and the owner and the permissions of the directory above it",
        )
    })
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
