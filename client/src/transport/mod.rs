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

use by_scheme::ByScheme;
pub use by_scheme::close_quic_connections;
pub use frame::{FRAME_HEADER_BYTES, Frame, FrameError, FrameOut};
pub use mem::{MemListener, MemNet, MemStream};
pub use net::{ByteStream, Listener, Net, TcpNet};
pub(crate) use network::destination;
pub use network::{Dialer, Dialing, Network, PlainListener};
pub use reader::FrameReader;
pub(crate) use resolve::{STAGGER, dial_each, first_success};
pub use splice::{Rejoined, Side, SpliceEnd, reunite, splice};
pub use stream::Stream;
pub use tls_error::TlsError;
pub use writer::FrameWriter;

use tokio::io::{ReadHalf, WriteHalf};

/// The reading end of a framed stream.
pub type Reader<S> = FrameReader<ReadHalf<S>>;
/// The writing end of a framed stream.
pub type Writer<S> = FrameWriter<WriteHalf<S>>;

/// Splits a stream into a frame reader and a frame writer. Both limit bodies to `frame_bytes_max`;
/// raise that with `set_frame_bytes_max` once the peer is authenticated.
pub fn split<S: ByteStream>(stream: S, frame_bytes_max: usize) -> (Reader<S>, Writer<S>) {
    let (read, write) = tokio::io::split(stream);
    (FrameReader::new(read, frame_bytes_max), FrameWriter::new(write, frame_bytes_max))
}

/// The dialling side of a handshake: sends `hello`, and returns the answering frame with both ends
/// of the stream. The caller interprets the answer and applies a timeout.
pub async fn exchange<S: ByteStream>(
    stream: S,
    hello: FrameOut,
    frame_bytes_max: usize,
) -> Result<(Frame, Reader<S>, Writer<S>), FrameError> {
    let (mut reader, mut writer) = split(stream, frame_bytes_max);
    writer.write([hello]).await?;
    let answer = reader.read().await?.ok_or(FrameError::NoAnswer)?;
    Ok((answer, reader, writer))
}
