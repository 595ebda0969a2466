//! The adapter `rpc://`: frames as tarpc calls, over TCP or TLS. Not a stable interface.
//!
//! ```text
//! frames ◄─► pipe ◄─► client ── send(frames), receive() ──► server ◄─► pipe ◄─► frames
//! ```
//!
//! Both sides begin with `PREFACE`. A call carries as many frames as are waiting, up to
//! [`CALL_BYTES_MAX`]; a longer frame spans several calls. The server takes calls in order, and
//! answers each only when its pipe is ready. So a side that does not read stops the other one after
//! [`CALLS_MAX`] calls.

mod client;
mod codec;
mod pipe;
mod server;
#[cfg(test)]
mod tests;

pub(super) use client::connect;
pub use server::accept;

/// The first bytes in each direction. They are as long as a frame's header, so a port that expects
/// frames refuses them at once.
const PREFACE: &[u8; super::FRAME_HEADER_BYTES] = b"AQUEDUCT-RPC";
/// The most bytes of frames in one call or answer. The slowest supported link carries them before a
/// client takes its server for silent.
pub const CALL_BYTES_MAX: usize = 64 << 10;
/// The most unanswered calls of each method.
pub const CALLS_MAX: usize = 16;

mod service {
    use bytes::Bytes;

    /// Carries the frames of one connection. Empty bytes end a direction.
    #[tarpc::service]
    pub trait Frames {
        /// Passes frames to the server.
        async fn send(frames: Bytes);
        /// Waits for frames from the server.
        async fn receive() -> Bytes;
    }
}
