//! Carries opaque, checksummed frames over a byte stream.
//!
//! ```text
//! Net::dial / Listener::accept ─► stream ─► split ─► FrameReader + FrameWriter
//!                                                └─► splice / reunite (bytes again)
//! ```
//!
//! [`Net`] provides the streams: [`Network`] dials TCP, TLS, QUIC or rpc as an address's scheme says,
//! [`TcpNet`] only TCP, and [`MemNet`] serves tests and simulations.
//! A frame has a kind, flags and a body, which higher layers interpret: [`crate::wire`] for
//! clients, and the server for its peers. `docs/reference/protocol.md` specifies the bytes.
//!
//! Invariants:
//! - An announced length is checked against the limit before any allocation. Memory grows with the
//!   bytes that arrive, not with those announced.
//! - A body is returned only if its checksum matches.
//! - Reading and flushing are cancel-safe: a dropped future neither loses nor repeats data.
//! - Large bodies are not copied. A received body is a slice of the read buffer, and the large
//!   parts of a sent body are written from their own buffers.
//!
//! Timeouts and retries are up to the caller.

#[cfg(feature = "admin")]
pub(crate) mod boxed;
pub(crate) mod by_scheme;
mod frame;
mod halves;
mod mem;
mod net;
pub(crate) mod network;
#[cfg(feature = "quic")]
pub(crate) mod quic;
mod reader;
pub(crate) mod resolve;
pub(crate) mod resolver;
#[cfg(feature = "rpc")]
pub(crate) mod rpc;
pub(crate) mod splice;
mod stream;
#[cfg(test)]
mod tests;
#[cfg(feature = "tls")]
pub(crate) mod tls;
mod tls_error;
mod writer;

pub(crate) use all::*;
pub use all::{
    ByteStream, Dialer, Dialing, Listener, Net, Network, PlainListener, Stream, TcpNet, TlsError,
    close_quic_connections,
};
use by_scheme::ByScheme;
pub(crate) use network::destination;
pub(crate) use resolve::{STAGGER, dial_each, first_success};

/// With the items that are not public. The other crates import it through `unstable`.
pub(crate) mod all {
    pub use super::by_scheme::close_quic_connections;
    pub use super::frame::{FRAME_HEADER_BYTES, Frame, FrameError, FrameOut};
    pub use super::halves::{Reader, Writer, exchange, split};
    pub use super::mem::{MemListener, MemNet, MemStream};
    pub use super::net::{ByteStream, Listener, Net, TcpNet};
    pub use super::network::{Dialer, Dialing, Network, PlainListener};
    pub use super::reader::FrameReader;
    pub use super::splice::{Rejoined, Side, SpliceEnd, reunite, splice};
    pub use super::stream::Stream;
    pub use super::tls_error::TlsError;
    pub use super::writer::FrameWriter;
}
