//! Opens the place of an archive, and says what is directly in it.

mod explain;
mod folder;

use std::sync::Arc;

use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use object_store::path::Path;

pub use self::folder::{Fault, Folder};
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
        Store { url: url.clone(), keys: Arc::default(), objects, prefix }
    }

    /// Encrypts and decrypts the objects with these keys.
    pub fn with_keys(self, keys: Keys) -> Store {
        Store { keys: Arc::new(keys), ..self }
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
