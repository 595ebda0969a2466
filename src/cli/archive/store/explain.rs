//! Explains why a store refuses.

use std::error::Error;
use std::io::{self, ErrorKind};

use hyper::StatusCode;
use object_store::RetryError;
use object_store::client::HttpError;

use super::Store;
use crate::archive::bucket::Refusal;
use crate::archive::url::Url;
use crate::archive::{failure, http};
use crate::support::exit::Failure;
use crate::transport::TlsError;

/// The errors of the type `T` that have led to `error`.
pub fn causes<T: Error + 'static>(error: &object_store::Error) -> impl Iterator<Item = &T> {
    std::iter::successors(error.source(), |&cause| cause.source())
        .filter_map(|cause| cause.downcast_ref())
}

/// What a bucket has answered to a request that has failed, if anything.
pub struct Answer<'a> {
    status: Option<StatusCode>,
    body: &'a str,
}

impl<'a> Answer<'a> {
    pub fn of(error: &'a object_store::Error) -> Answer<'a> {
        if let Some(Refusal { status, body }) = causes::<Refusal>(error).next() {
            return Answer { status: Some(*status), body };
        }
        let request = causes::<RetryError>(error).next();
        Answer {
            status: request.and_then(RetryError::status),
            body: request.and_then(RetryError::body).unwrap_or_default(),
        }
    }

    fn has_code(&self, codes: &[&str]) -> bool {
        codes.contains(&http::error_code(self.body))
    }

    /// A status of 404 alone may come from a gateway that does not reach the store.
    fn is_absence(&self) -> bool {
        self.has_code(&["NoSuchKey", "NoSuchVersion"])
    }

    pub fn refuses_keys(&self) -> bool {
        matches!(self.status, Some(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN))
            || self.has_code(&["ExpiredToken", "InvalidToken", "TokenRefreshRequired"])
    }

    pub fn demands_checksum(&self) -> bool {
        self.status == Some(StatusCode::BAD_REQUEST)
            && (self.has_code(&["MissingContentMD5"])
                || self.body.to_lowercase().contains("content-md5"))
    }
}

/// `None` if the store says that it has no such object.
pub fn if_present<T>(result: object_store::Result<T>) -> object_store::Result<Option<T>> {
    let is_absent = |error: &object_store::Error| {
        let answer = Answer::of(error);
        answer.is_absence()
            || (answer.status.is_none() && matches!(error, object_store::Error::NotFound { .. }))
    };
    match result {
        Err(error) if is_absent(&error) => Ok(None),
        result => result.map(Some),
    }
}

impl Store {
    /// Only what may pass by itself is `retryable`.
    pub(super) fn explain(&self, action: &str, error: &object_store::Error) -> Failure {
        let request = causes::<RetryError>(error).next();
        let answer = Answer::of(error);
        let status = answer.status;
        let unsent = causes::<HttpError>(error).next();
        let cause = match (status, unsent) {
            (Some(status), _) => format!("{status}: {}", answer.body),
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
            Url::Bucket { bucket, .. } if answer.has_code(&["NoSuchBucket"]) => (
                format!("the bucket '{bucket}' does not exist"),
                "create it, or correct its name or AWS_ENDPOINT_URL",
            ),
            Url::Bucket { .. }
                if is_moved || answer.has_code(&["AuthorizationHeaderMalformed"]) =>
            {
                (
                    format!("{url} is in another region: {cause}"),
                    "set AWS_REGION to the bucket's region",
                )
            }
            Url::Bucket { .. } if answer.refuses_keys() => (
                format!("the store does not let these keys {action} {url}: {cause}"),
                "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, their rights on the bucket, and this machine's clock",
            ),
            // A store that lacks a request may take it for the read of an object.
            Url::Bucket { .. }
                if answer.is_absence() || status == Some(StatusCode::NOT_IMPLEMENTED) =>
            {
                (
                    format!("cannot {action} {url}: {cause}"),
                    "check that AWS_ENDPOINT_URL names a store that speaks S3",
                )
            }
            // The hint of that error is about a cluster's certificate.
            Url::Bucket { .. } if tls.is_some_and(TlsError::is_unknown_issuer) => (
                format!("cannot {action} {url}: {}", tls.map_or(&cause, |tls| &tls.message)),
                "set SSL_CERT_FILE to a file with the certificate of the CA that issued it, or with the store's own if it is self-signed",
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
