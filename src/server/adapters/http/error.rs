//! [`ApiError`]: a refused or failed request as a status code and a JSON body.

use aqueduct_client::unstable::shortened;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use utoipa::ToSchema;

use crate::client::{AdminError, TransactionError};
use crate::types::{Cause, Code, Rejection, advice};

/// The answer to a request that has waited in vain for the leader.
pub(super) fn no_leader() -> Rejection {
    Rejection::new(Code::NoLeader, "no leader has answered").hint(concat!(
        "try again; if this lasts, ",
        advice!(status_stale),
        " shows whether a majority of the nodes is up"
    ))
}

/// Why a request was refused or has failed.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[schema(as = Error)]
pub struct ApiError {
    #[serde(skip)]
    pub status: StatusCode,
    /// A stable name of the reason, such as `unknown_channel`.
    pub code: &'static str,
    /// What went wrong.
    pub message: String,
    /// What to do about it. May be empty.
    pub hint: String,
    /// Whether the same request may succeed later.
    pub retryable: bool,
    /// With the code `version_conflict`: the version that the key has.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub version: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub cause: Option<Box<Cause>>,
}

/// The body of every answer with an error status.
#[derive(Debug, Serialize, ToSchema)]
pub struct ErrorBody {
    pub error: ApiError,
}

impl ApiError {
    pub fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> ApiError {
        let retryable = matches!(status.as_u16(), 408 | 429 | 503 | 504);
        ApiError {
            status,
            code,
            message: shortened(message.into()),
            hint: String::new(),
            retryable,
            version: None,
            cause: None,
        }
    }

    /// 400: the request cannot be understood.
    pub fn malformed(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, Code::BadRequest.as_str(), message)
    }

    /// 504: the request may or may not have taken effect.
    pub fn unknown(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::GATEWAY_TIMEOUT, "unknown", message)
    }

    /// 429 or 503: the request was not taken for lack of room.
    pub fn overloaded(status: StatusCode, message: impl Into<String>) -> ApiError {
        ApiError::new(status, Code::Overloaded.as_str(), message)
    }

    pub fn hint(self, hint: impl Into<String>) -> ApiError {
        ApiError { hint: hint.into(), ..self }
    }

    /// The same error under another status.
    pub fn status(self, status: StatusCode) -> ApiError {
        let error = ApiError::new(status, self.code, self.message).hint(self.hint);
        ApiError { cause: self.cause, ..error }
    }

    /// The same error under another status and code.
    pub fn recoded(self, status: StatusCode, code: &'static str) -> ApiError {
        ApiError { code, ..self.status(status) }
    }
}

fn status_of(code: Code) -> StatusCode {
    match code {
        Code::BadRequest | Code::InvalidQos => StatusCode::BAD_REQUEST,
        Code::Unauthorized => StatusCode::UNAUTHORIZED,
        Code::NotAllowed => StatusCode::FORBIDDEN,
        Code::UnknownChannel
        | Code::UnknownProxy
        | Code::UnknownLane
        | Code::UnknownAdmin
        | Code::UnknownCluster
        | Code::UnknownBridge => StatusCode::NOT_FOUND,
        Code::ChannelExists
        | Code::ProxyExists
        | Code::AdminExists
        | Code::LaneExists
        | Code::ClusterExists
        | Code::BridgeExists
        | Code::TooManyChannels
        | Code::TooManyProxies
        | Code::TooManyAdmins
        | Code::TooManyBridges
        | Code::AlreadySettled
        | Code::LeaseEnded
        | Code::Fenced
        | Code::LaneFenced
        | Code::Echo
        | Code::ClusterChanged
        | Code::WrongCluster
        | Code::VersionMismatch
        | Code::MembershipRefused => StatusCode::CONFLICT,
        Code::EventTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Code::ChannelFull
        | Code::TooManyTypes
        | Code::TooManyLanes
        | Code::Overloaded
        | Code::Suspended => StatusCode::TOO_MANY_REQUESTS,
        Code::NoLeader
        | Code::OutOfSequence
        | Code::ShuttingDown
        | Code::Quarantined
        | Code::StorageFailed => StatusCode::SERVICE_UNAVAILABLE,
        Code::TenureLost => StatusCode::GATEWAY_TIMEOUT,
    }
}

impl From<Rejection> for ApiError {
    fn from(Rejection { code, message, hint, cause, .. }: Rejection) -> ApiError {
        let (status, code) = match cause.as_deref() {
            Some(Cause::IndexBuilding { .. }) => (StatusCode::SERVICE_UNAVAILABLE, code.as_str()),
            Some(Cause::IdConflict { .. }) => (StatusCode::CONFLICT, "id_conflict"),
            Some(Cause::NeedsConsent) => (StatusCode::CONFLICT, code.as_str()),
            _ => (status_of(code), code.as_str()),
        };
        ApiError { cause, ..ApiError::new(status, code, message).hint(hint) }
    }
}

impl From<TransactionError> for ApiError {
    fn from(
        TransactionError { rejection, is_unknown, conflict, .. }: TransactionError,
    ) -> ApiError {
        if is_unknown {
            let message =
                format!("the transaction may or may not have taken effect: {}", rejection.message);
            return ApiError::unknown(message).hint("send it again with the same id");
        }
        if conflict.is_none() {
            return rejection.into();
        }
        let error = ApiError::new(StatusCode::CONFLICT, "version_conflict", rejection.message);
        ApiError { version: conflict, ..error.hint(rejection.hint) }
    }
}

impl From<AdminError> for ApiError {
    fn from(error: AdminError) -> ApiError {
        match error {
            AdminError::Refused(rejection) => rejection.into(),
            AdminError::Unreachable { last, .. } => {
                Rejection::new(Code::NoLeader, last).hint("try again, or use another node").into()
            }
            unknown @ AdminError::Unknown { .. } => ApiError::unknown(unknown.to_string()),
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = self.status;
        let mut response = json_response(status, &ErrorBody { error: self });
        let header = match status.as_u16() {
            401 => Some((WWW_AUTHENTICATE, "Bearer")),
            429 | 503 => Some((RETRY_AFTER, "1")),
            _ => None,
        };
        response.headers_mut().extend(header.map(|(name, v)| (name, HeaderValue::from_static(v))));
        response
    }
}

/// An answer with `value` as one line of JSON.
pub fn json_response(status: StatusCode, value: &impl Serialize) -> Response {
    match serde_json::to_vec(value) {
        Ok(json) => json_text_response(status, json),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

/// An answer whose body is JSON already.
pub fn json_text_response(status: StatusCode, mut json: Vec<u8>) -> Response {
    json.push(b'\n');
    (status, [(CONTENT_TYPE, HeaderValue::from_static("application/json"))], json).into_response()
}
