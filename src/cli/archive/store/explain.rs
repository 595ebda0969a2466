//! Explains why a store refuses.

use std::error::Error;
use std::io::{self, ErrorKind};

use object_store::RetryError;
use object_store::client::HttpError;

use super::Store;
use crate::archive::url::Url;
use crate::archive::{failure, http};
use crate::support::exit::Failure;
use crate::transport::TlsError;

/// The errors of the type `T` that have led to `error`.
pub fn causes<T: Error + 'static>(error: &object_store::Error) -> impl Iterator<Item = &T> {
    std::iter::successors(error.source(), |&cause| cause.source())
        .filter_map(|cause| cause.downcast_ref())
}

impl Store {
    /// Only what may pass by itself is `retryable`.
    pub(super) fn explain(&self, action: &str, error: &object_store::Error) -> Failure {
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
