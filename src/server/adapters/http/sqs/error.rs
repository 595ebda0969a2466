//! [`Error`]: a refused or failed request, with the codes of AWS.
//!
//! Where programs are known to compare the text of a message, it is the one that SQS sends.

use aqueduct_client::unstable::shortened;
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde_json::json;

use super::Result;
use crate::adapters::http::ApiError;
use crate::client::AdminError;
use crate::types::{Cause, Rejection};

pub const REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");
/// Has the code of the query protocol, which the SDKs report.
const QUERY_ERROR: HeaderName = HeaderName::from_static("x-amzn-query-error");

macro_rules! kinds {
    ($($kind:ident = $status:literal $name:literal $($code:literal)?,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Kind {
            $($kind,)*
        }

        impl Kind {
            /// The HTTP status, the error's name, and its code in the query protocol.
            fn parts(self) -> (u16, &'static str, &'static str) {
                match self {
                    $(Kind::$kind => ($status, $name, [$($code,)? $name][0]),)*
                }
            }
        }
    };
}

kinds! {
    AccessDenied = 403 "AccessDeniedException" "AccessDenied",
    NoCredentials = 403 "MissingAuthenticationToken",
    UnknownKey = 403 "InvalidClientTokenId",
    IncompleteSignature = 400 "IncompleteSignature",
    WrongSignature = 403 "SignatureDoesNotMatch",
    Expired = 400 "RequestExpired",
    InvalidAction = 400 "InvalidAction",
    Unsupported = 400 "UnsupportedOperation" "AWS.SimpleQueueService.UnsupportedOperation",
    Missing = 400 "MissingRequiredParameterException" "MissingParameter",
    InvalidValue = 400 "InvalidParameterValueException" "InvalidParameterValue",
    AttributeName = 400 "InvalidAttributeName",
    AttributeValue = 400 "InvalidAttributeValue",
    MessageContents = 400 "InvalidMessageContents",
    NoQueue = 400 "QueueDoesNotExist" "AWS.SimpleQueueService.NonExistentQueue",
    NoResource = 404 "ResourceNotFoundException",
    QueueExists = 400 "QueueNameExists" "QueueAlreadyExists",
    PurgeInProgress = 403 "PurgeQueueInProgress" "AWS.SimpleQueueService.PurgeQueueInProgress",
    ReceiptHandle = 400 "ReceiptHandleIsInvalid",
    EmptyBatch = 400 "EmptyBatchRequest" "AWS.SimpleQueueService.EmptyBatchRequest",
    TooManyEntries = 400 "TooManyEntriesInBatchRequest" "AWS.SimpleQueueService.TooManyEntriesInBatchRequest",
    EntryId = 400 "InvalidBatchEntryId" "AWS.SimpleQueueService.InvalidBatchEntryId",
    RepeatedId = 400 "BatchEntryIdsNotDistinct" "AWS.SimpleQueueService.BatchEntryIdsNotDistinct",
    BatchTooLong = 400 "BatchRequestTooLong" "AWS.SimpleQueueService.BatchRequestTooLong",
    OverLimit = 403 "OverLimit",
    Throttled = 403 "RequestThrottled",
    Internal = 500 "InternalFailure",
    Unavailable = 503 "ServiceUnavailable",
}

impl Kind {
    pub fn says(self, message: impl Into<String>) -> Error {
        Error { kind: self, message: shortened(message.into()) }
    }

    /// The code in the query protocol, and in the results of a batch.
    pub fn code(self) -> &'static str {
        self.parts().2
    }

    /// Whether the same request would fail again.
    pub fn is_senders_fault(self) -> bool {
        self.parts().0 < 500 && self != Kind::Throttled
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    pub kind: Kind,
    pub message: String,
}

pub fn no_queue() -> Error {
    Kind::NoQueue.says("The specified queue does not exist.")
}

pub fn missing(parameter: &str) -> Error {
    Kind::Missing.says(format!("The request must contain the parameter {parameter}."))
}

pub fn invalid(parameter: &str, value: impl std::fmt::Display, reason: &str) -> Error {
    let message = format!("Value {value} for parameter {parameter} is invalid. Reason: {reason}");
    Kind::InvalidValue.says(message)
}

/// Refuses a parameter outside `least..=most`.
pub fn in_range(name: &str, value: Option<i64>, least: u64, most: u64) -> Result<Option<u64>> {
    let check = |value: i64| {
        let fitting = u64::try_from(value).ok().filter(|value| (least..=most).contains(value));
        fitting.ok_or_else(|| {
            invalid(name, value, &format!("{name} must be >= {least} and <= {most}."))
        })
    };
    value.map(check).transpose()
}

impl From<ApiError> for Error {
    fn from(ApiError { status, code, message, hint, cause, .. }: ApiError) -> Error {
        let kind = match (status.as_u16(), code) {
            (404, _) => return no_queue(),
            (403, _) if matches!(cause.as_deref(), Some(Cause::Quota { .. })) => Kind::OverLimit,
            (401 | 403, _) => Kind::AccessDenied,
            (408 | 503, _) => Kind::Unavailable,
            (429, _) => Kind::Throttled,
            (500.., _) => Kind::Internal,
            (_, "too_many_channels" | "too_many_proxies") => Kind::OverLimit,
            (_, "proxy_exists") => Kind::QueueExists,
            (_, "version_mismatch") => Kind::Unsupported,
            _ => Kind::InvalidValue,
        };
        // The hint for an unknown outcome is about ids, which only FIFO queues have.
        let has_hint = !hint.is_empty() && kind != Kind::Internal;
        kind.says(if has_hint { format!("{message}; {hint}") } else { message })
    }
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Error {
        ApiError::from(rejection).into()
    }
}

impl From<AdminError> for Error {
    fn from(error: AdminError) -> Error {
        ApiError::from(error).into()
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        let (status, name, code) = self.kind.parts();
        let json = json!({"__type": format!("com.amazonaws.sqs#{name}"), "message": self.message});
        let fault = if status < 500 { "Sender" } else { "Receiver" };
        let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_REQUEST);
        let mut response = super::respond(status, json.to_string().into());
        let value = HeaderValue::try_from(format!("{code};{fault}"));
        response.headers_mut().extend(value.map(|value| (QUERY_ERROR, value)));
        response
    }
}
