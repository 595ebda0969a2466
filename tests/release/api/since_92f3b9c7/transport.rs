//! What release 92f3b9c7 added to `aqueduct::transport`.

use std::fmt::{Debug, Display};
use std::path::Path;
use std::sync::Arc;

use aqueduct::transport::{
    ByteStream, Dialer, Dialing, Network, PlainListener, Stream, TlsError, close_quic_connections,
};
use aqueduct::types::Rejection;

fields! {
    TlsError { message: String, hint: String }
}

traits! {
    Network { Clone, Debug, Default, Send, Sync }
    PlainListener { Debug, Send, Sync }
    Stream { Debug, Send, Sync }
    TlsError { Clone, Debug, Display, Eq, PartialEq, Send, Sync }
}

#[rustfmt::skip]
mod network_functions {
    use super::*;

    fn with_ca_file(path: impl AsRef<Path>) -> Result<Network, TlsError> {
        Network::with_ca_file(path)
    }
    fn with_ca_pem(pem: &[u8]) -> Result<Network, TlsError> { Network::with_ca_pem(pem) }
    fn with_dialer(dialer: Arc<dyn Dialer>) -> Network { Network::with_dialer(dialer) }
}

#[rustfmt::skip]
mod stream_functions {
    use super::*;

    fn local(inner: impl ByteStream + Sync) -> Stream { Stream::local(inner) }
    fn adapter(this: &Stream) -> &'static str { Stream::adapter(this) }
}

#[rustfmt::skip]
mod tls_error_functions {
    use super::*;

    fn new(message: impl Into<String>, hint: impl Into<String>) -> TlsError {
        TlsError::new(message, hint)
    }
    fn of(error: &std::io::Error) -> Option<&TlsError> { TlsError::of(error) }
    fn is_plain_answer(this: &TlsError) -> bool { TlsError::is_plain_answer(this) }
    fn rejection(this: &TlsError) -> Rejection { TlsError::rejection(this) }
}

#[rustfmt::skip]
mod functions {
    use super::*;

    fn close_quic_connections() -> impl Future<Output = ()> + Send {
        super::close_quic_connections()
    }
}
