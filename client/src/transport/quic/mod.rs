//! The adapter `quic://`: the parts that clients and nodes share. Not a stable interface: it names
//! types of quinn.
//!
//! A connection has one bidirectional stream, which the client opens, and which carries the same
//! bytes as a TCP connection.

mod dial;
mod socket;
mod stream;

use std::time::Duration;

use quinn::{TransportConfig, VarInt};

pub(super) use dial::{close_all, dial};
pub use socket::enlarge_buffers;
pub use stream::stream;

use crate::types::limits;

/// The protocol's name in the TLS handshake.
pub const ALPN: &[u8] = b"aqueduct";
/// The bytes that may be in flight in each direction.
pub const WINDOW_BYTES: u32 = 2 << 20;
/// A side that has heard nothing for this long sends a probe.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(5);
/// The round-trip time that is assumed until one is measured. It times the first retransmission.
const INITIAL_RTT: Duration = Duration::from_millis(50);

/// The transport settings of both sides. They let the other side open no stream.
pub fn transport() -> TransportConfig {
    let mut config = TransportConfig::default();
    config
        .max_concurrent_bidi_streams(0u32.into())
        .max_concurrent_uni_streams(0u32.into())
        .datagram_receive_buffer_size(None)
        .stream_receive_window(WINDOW_BYTES.into())
        .send_window(WINDOW_BYTES.into())
        .initial_rtt(INITIAL_RTT)
        .keep_alive_interval(Some(KEEPALIVE_AFTER))
        .max_idle_timeout(Some(VarInt::from_u32(limits::SESSION_STALL_MS as u32).into()));
    config
}

/// Closes a connection at once, without an error.
pub fn close(connection: &quinn::Connection) {
    connection.close(0u32.into(), b"");
}
