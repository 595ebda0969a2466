//! The parts of TLS that clients and nodes share.
//!
//! Sessions are never resumed, so every connection is checked against the certificates and the time
//! of that moment.

mod algorithm;
mod certificate;
mod connector;
mod current;
mod pem;
mod refusal;
mod socket;
mod trust;
mod verifier;

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

pub use certificate::{Certificate, date};
pub use connector::{Connector, server_name};
pub use pem::{PEM_BYTES_MAX, Pem};
pub use refusal::describe;
pub use socket::{Socket, accepted};
pub use trust::Trust;
pub use verifier::{Presented, Verifier};

/// The algorithms in use. The provider is always named, so that a program may install another one
/// as its default.
#[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds quickly")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
