//! [`TlsError`], and how it travels inside an I/O error.

use std::io;

use thiserror::Error;

use crate::types::{Code, Rejection};

/// The error for a certificate, key or address that cannot be used for TLS. It recurs until
/// somebody changes a file, a setting or an address. It never contains a key.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{message}; {hint}")]
#[non_exhaustive]
pub struct TlsError {
    /// What is wrong, with the file or address concerned.
    pub message: String,
    /// What to do about it.
    pub hint: String,
    /// The node's setting that is at fault, if it is one.
    pub setting: Option<&'static str>,
    cause: Cause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    Certificate,
    /// No trusted CA has issued the certificate.
    #[cfg_attr(not(feature = "tls"), allow(dead_code))]
    UnknownIssuer,
    /// The address cannot be dialled by this network.
    Address,
    /// The other side answered, but not in TLS.
    #[cfg_attr(not(feature = "tls"), allow(dead_code))]
    PlainAnswer,
}

impl TlsError {
    /// Creates an error about a certificate or key.
    pub fn new(message: impl Into<String>, hint: impl Into<String>) -> TlsError {
        TlsError {
            message: message.into(),
            hint: hint.into(),
            setting: None,
            cause: Cause::Certificate,
        }
    }

    /// Names the setting that is at fault, unless the error names one already.
    pub fn about(self, setting: &'static str) -> TlsError {
        TlsError { setting: self.setting.or(Some(setting)), ..self }
    }

    pub(super) fn caused_by(self, cause: Cause) -> TlsError {
        TlsError { cause, ..self }
    }

    /// The TLS error that made a dial or a read fail, if one did.
    pub fn of(error: &io::Error) -> Option<&TlsError> {
        error.get_ref()?.downcast_ref()
    }

    /// Whether the other side answered in something other than TLS.
    pub fn is_plain_answer(&self) -> bool {
        self.cause == Cause::PlainAnswer
    }

    /// Whether a certificate is refused because no trusted CA has issued it.
    pub fn is_unknown_issuer(&self) -> bool {
        self.cause == Cause::UnknownIssuer
    }

    /// The error as a client reports it: `unauthorized`, or `bad_request` for an unusable address.
    pub fn rejection(&self) -> Rejection {
        let code = if self.cause == Cause::Address { Code::BadRequest } else { Code::Unauthorized };
        Rejection::new(code, &self.message).hint(&self.hint)
    }
}

impl From<TlsError> for io::Error {
    fn from(error: TlsError) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}
