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
    cause: Cause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    Certificate,
    /// The address cannot be dialled by this network.
    Address,
    /// The other side answered, but not in TLS.
    #[cfg_attr(not(feature = "tls"), allow(dead_code))]
    PlainAnswer,
}

impl TlsError {
    /// Creates an error about a certificate or key.
    pub fn new(message: impl Into<String>, hint: impl Into<String>) -> TlsError {
        TlsError { message: message.into(), hint: hint.into(), cause: Cause::Certificate }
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
