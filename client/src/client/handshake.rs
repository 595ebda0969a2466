//! Opens a data connection: dials a server and performs the handshake.

pub use super::greet::HandshakeError;
use super::greet::greet;
use super::{Options, TokenSource};
use crate::runtime::Runtime;
use crate::transport::{Net, Reader, Writer, dial_each};
use crate::types::limits;
use crate::wire::{Hello, Service, Welcome};

/// Connects to `addr` and performs the handshake, within [`Options::handshake_timeout`]. With
/// `leader_only`, a follower refuses the connection instead of relaying it. A token source is not
/// asked: its latest token is used.
pub async fn dial<N: Net, E: Runtime>(
    net: &N,
    env: &E,
    addr: &str,
    options: &Options,
    leader_only: bool,
) -> Result<(Welcome, Reader<N::Stream>, Writer<N::Stream>), HandshakeError> {
    let timeout = options.handshake_timeout;
    let hello = Hello {
        version_max: options.version_max,
        leader_only,
        token: TokenSource::token_or(options.token_source.as_ref(), &options.token),
        cluster: options.cluster,
        ..Hello::new(Service::Data, options.name.as_str())
    };
    let attempt = || greet(net, addr, &hello);
    let (welcome, mut reader, mut writer) = tokio::select! { biased;
        done = dial_each(env, 0, attempt, HandshakeError::rank) => done?,
        _ = env.sleep(timeout) => {
            return Err(HandshakeError::Timeout { addr: addr.into(), ms: timeout.as_millis() });
        }
    };
    reader.set_frame_bytes_max(limits::FRAME_BYTES_MAX);
    writer.set_frame_bytes_max(limits::FRAME_BYTES_MAX);
    Ok((welcome, reader, writer))
}
