//! A bucket: what it has turned out to need, and the requests about versions, which `object_store` lacks.

use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, Request, StatusCode};
use object_store::Result;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::path::Path;
use object_store::signer::{SignedUrlOptions, Signer};
use parking_lot::Mutex;
use serde::Deserialize;

use super::http;

/// How long the signature of a request holds. The clocks may differ by as much.
const SIGNED_FOR: Duration = Duration::from_secs(900);

pub struct Bucket {
    client: http::Client,
    current: Mutex<(AmazonS3Builder, Arc<AmazonS3>)>,
    /// A directory bucket of S3 Express cannot begin a listing at a name.
    is_express: bool,
}

/// An answer with the status of an error, to a request that this module has made.
#[derive(Debug)]
pub struct Refusal {
    pub status: StatusCode,
    pub body: String,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.status, self.body)
    }
}

impl Error for Refusal {}

/// One page of the versions below a prefix.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Versions {
    #[serde(default, rename = "Version")]
    pub contents: Vec<Version>,
    /// A deletion adds one, which hides the versions before it.
    #[serde(default, rename = "DeleteMarker")]
    pub markers: Vec<Version>,
    #[serde(default)]
    is_truncated: bool,
    #[serde(default)]
    next_key_marker: String,
    #[serde(default)]
    next_version_id_marker: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Version {
    pub key: String,
    pub version_id: String,
    #[serde(default)]
    pub is_latest: bool,
}

impl Versions {
    /// The key and the version after which the next page begins.
    pub fn next_page(&self) -> Option<[String; 2]> {
        self.is_truncated
            .then(|| [self.next_key_marker.clone(), self.next_version_id_marker.clone()])
    }
}

impl Bucket {
    /// Contacts nothing.
    pub fn new(builder: AmazonS3Builder) -> Result<Bucket> {
        let client = http::Client::default();
        let builder = builder.with_http_connector(client.clone());
        let express = builder.get_config_value(&AmazonS3ConfigKey::S3Express);
        let is_express = express.is_some_and(|text| crate::types::parse::flag(&text) == Ok(true));
        let objects = Arc::new(builder.clone().build()?);
        Ok(Bucket { client, current: Mutex::new((builder, objects)), is_express })
    }

    pub fn objects(&self) -> Arc<AmazonS3> {
        self.current.lock().1.clone()
    }

    /// Drops the keys that the cloud has given to a role, so that the next request asks for new ones.
    pub fn forget_keys(&self) {
        self.rebuild(|builder| builder);
    }

    /// Object Lock demands a checksum with each upload. Some other stores refuse one, so it is no default.
    pub fn send_checksums(&self) {
        self.rebuild(|builder| builder.with_checksum_algorithm(Checksum::SHA256));
    }

    fn rebuild(&self, change: impl FnOnce(AmazonS3Builder) -> AmazonS3Builder) {
        let mut current = self.current.lock();
        let builder = change(current.0.clone());
        if let Ok(objects) = builder.clone().build() {
            *current = (builder, Arc::new(objects));
        }
    }

    /// One page of the objects below `prefix`. It may leave out those up to `after`.
    pub async fn page(
        &self,
        prefix: &Path,
        after: Option<&Path>,
        page_token: Option<String>,
    ) -> Result<PaginatedListResult> {
        let offset = after.filter(|_| !self.is_express).map(Path::to_string);
        let options = PaginatedListOptions { offset, page_token, ..Default::default() };
        self.objects().list_paginated(Some(&format!("{prefix}/")), options).await
    }

    /// Whether a deletion only hides an object. Keys may lack the right to ask, but then the answers to other
    /// requests show it.
    pub async fn keeps_versions(&self) -> bool {
        if self.client.has_seen_versions() {
            return true;
        }
        let answer = self.request(Method::GET, &Path::default(), &[("versioning", "")]).await;
        answer.is_ok_and(|body| {
            let text = String::from_utf8_lossy(&body);
            matches!(http::element(&text, "Status"), Some("Enabled" | "Suspended"))
        })
    }

    pub async fn versions(&self, prefix: &Path, after: Option<&[String; 2]>) -> Result<Versions> {
        let prefix = format!("{prefix}/");
        let mut query = vec![("versions", ""), ("prefix", prefix.as_str())];
        if let Some([key, version]) = after {
            query.push(("key-marker", key.as_str()));
            query.extend((!version.is_empty()).then_some(("version-id-marker", version.as_str())));
        }
        let body = self.request(Method::GET, &Path::default(), &query).await?;
        quick_xml::de::from_reader(&body[..]).map_err(failed)
    }

    pub async fn delete_version(&self, path: &Path, version: &str) -> Result<()> {
        self.request(Method::DELETE, path, &[("versionId", version)]).await.map(drop)
    }

    async fn request(&self, method: Method, path: &Path, query: &[(&str, &str)]) -> Result<Bytes> {
        let options = SignedUrlOptions::new().with_query(query.iter().copied());
        let objects = self.objects();
        let url = objects.signed_url_opts(method.clone(), path, SIGNED_FOR, &options).await?;
        let request = Request::builder().method(method).uri(url.as_str()).body(http::Parts::new());
        let answer = self.client.exchange(request.map_err(failed)?).await.map_err(failed)?;
        let (status, body) = (answer.status(), answer.into_body());
        if status.is_success() {
            return Ok(body);
        }
        Err(failed(Refusal { status, body: String::from_utf8_lossy(&body).into_owned() }))
    }
}

fn failed(error: impl Error + Send + Sync + 'static) -> object_store::Error {
    object_store::Error::Generic { store: "S3", source: Box::new(error) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_and_markers_are_read_in_any_order() {
        let row = |kind: &str, id: u8| {
            format!(
                "<{kind}><Key>a&amp;b</Key><VersionId>{id}</VersionId><IsLatest>{}</IsLatest>\
                 <Owner><ID>me</ID></Owner></{kind}>",
                id == 3
            )
        };
        let rows = [row("DeleteMarker", 3), row("Version", 2), row("DeleteMarker", 1)].concat();
        let xml = format!(
            "<ListVersionsResult><IsTruncated>true</IsTruncated><NextKeyMarker>k</NextKeyMarker>\
             <NextVersionIdMarker/>{rows}</ListVersionsResult>"
        );
        let page: Versions = quick_xml::de::from_reader(xml.as_bytes()).unwrap();
        assert_eq!(page.next_page(), Some(["k".to_string(), String::new()]));
        assert_eq!(Vec::from_iter(page.markers.iter().map(|it| it.is_latest)), [true, false]);
        assert_eq!((&*page.contents[0].key, &*page.contents[0].version_id), ("a&b", "2"));
    }
}
