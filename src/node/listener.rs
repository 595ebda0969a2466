//! The accept loop of the client, admin and peer ports. It limits the number of connections, reads
//! each hello within a time and size limit, and checks its version, service, token and cluster id.
//! Accepted connections go to a [`ConnectionHandler`]. The others, including those over the limit,
//! get a refusal with the reason and are closed; none is queued.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tracing::{debug, warn};

use super::token::Secret;
use crate::env::Watch;
use crate::transport::{ByteStream, FrameError, Listener, Reader, Writer, split};
use crate::types::{ClusterId, Code, Rejection, TokenDigest, limits};
use crate::wire::{Greeting, Hello, ROUTES_SINCE, Service};

/// Time limit for a new connection's hello.
const HELLO_MAX: Duration = Duration::from_secs(5);
/// Time limit for sending a refusal.
const REFUSAL_MAX: Duration = Duration::from_secs(1);
/// Pause after a failed accept, which would fail again immediately while file descriptors are
/// exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How many connections over the limit are sent a refusal concurrently; further ones are just
/// closed.
const REFUSALS_AT_ONCE: usize = 64;

/// Listener names, as shown in logs and refusals.
pub const CLIENT: &str = "client";
pub const ADMIN: &str = "admin";
pub const PEER: &str = "peer";

/// What a listener serves, and what it requires of a connection.
#[derive(Debug)]
pub struct ListenerConfig {
    /// Its name in logs and refusals: [`CLIENT`], [`ADMIN`] or [`PEER`].
    pub name: &'static str,
    pub services: &'static [Service],
    pub token: Secret,
    /// The setting that names the token's file, for the hint in a refusal.
    pub token_setting: &'static str,
    /// The newest protocol version that this node speaks.
    pub version_max: u16,
    /// Limit on concurrent connections.
    pub connections_max: usize,
}

/// A connection whose hello passed the checks and has not been answered yet.
pub struct Connection<S> {
    pub hello: Hello,
    pub reader: Reader<S>,
    pub writer: Writer<S>,
    /// The remote address.
    pub from: String,
    /// The name of the listener that accepted it.
    pub listener: &'static str,
}

impl<S: ByteStream> Connection<S> {
    /// Answers the hello with a refusal and closes.
    pub async fn refuse(mut self, rejection: Rejection) {
        refuse(&mut self.writer, rejection).await;
    }
}

/// Serves the connections that a listener accepts.
pub trait ConnectionHandler<S>: Clone + Send + Sync + 'static {
    /// This node's cluster, if known. A hello that names another one is refused.
    fn cluster(&self) -> Option<ClusterId>;

    /// Serves one connection until it ends.
    fn receive(&self, connection: Connection<S>) -> impl Future<Output = ()> + Send;
}

/// Accepts connections until `closing` turns true, then waits for the open ones to end. Dropping
/// the future aborts them.
pub async fn serve<L: Listener>(
    mut listener: L,
    config: ListenerConfig,
    handler: impl ConnectionHandler<L::Stream>,
    mut closing: Watch<bool>,
) {
    let config = Arc::new(config);
    let slots = Arc::new(Semaphore::new(config.connections_max));
    let refusals = Arc::new(Semaphore::new(REFUSALS_AT_ONCE));
    let mut connections = tokio::task::JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let accepted = tokio::select! { biased;
            _ = closing.wait_for(|closing| *closing) => break,
            accepted = listener.accept() => accepted,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                warn!(listener = config.name, %error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let (config, handler) = (config.clone(), handler.clone());
        if let Ok(slot) = slots.clone().try_acquire_owned() {
            connections.spawn(async move {
                let _slot = slot;
                handshake(stream, from, &config, handler).await;
            });
        } else if let Ok(slot) = refusals.clone().try_acquire_owned() {
            connections.spawn(async move {
                let _slot = slot;
                refuse_over_limit(stream, &config).await;
            });
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

async fn handshake<S: ByteStream>(
    stream: S,
    from: String,
    config: &ListenerConfig,
    handler: impl ConnectionHandler<S>,
) {
    let (mut reader, mut writer) = split(stream, limits::HANDSHAKE_BYTES_MAX);
    let first_frame = tokio::time::timeout(HELLO_MAX, reader.read()).await;
    let hello = match first_frame {
        // Port scanners and health checks connect and leave.
        Ok(Ok(None)) => return,
        Ok(Ok(Some(frame))) => Hello::decode_at_most(frame.kind, frame.body, config.version_max)
            .map_err(Rejection::from),
        Ok(Err(error)) => Err(malformed(&error)),
        Err(_) => Err(Rejection::new(
            Code::BadRequest,
            format!("no hello within {} s", HELLO_MAX.as_secs()),
        )),
    };
    match hello.and_then(|hello| admit(hello, config, handler.cluster())) {
        Ok(hello) => {
            handler.receive(Connection { hello, reader, writer, from, listener: config.name }).await
        }
        Err(rejection) => {
            debug!(listener = config.name, from, %rejection, "a connection was refused");
            refuse(&mut writer, rejection).await;
        }
    }
}

/// Checks a hello's service, token and cluster id.
///
/// A member cluster's token is only recognized here, by its form. The router has it verified by the
/// leader, which alone knows for sure whether the cluster is still a member.
fn admit(
    mut hello: Hello,
    config: &ListenerConfig,
    cluster: Option<ClusterId>,
) -> Result<Hello, Rejection> {
    if !config.services.contains(&hello.service) {
        let message = match hello.service {
            Service::Data => {
                format!("this is a node's {} port, not the one for clients", config.name)
            }
            _ => format!("the {} port does not serve {:?}", config.name, hello.service),
        };
        return Err(Rejection::new(Code::NotAllowed, message).hint(
            "clients use port 7400 unless told otherwise; `aqueduct cluster` has all addresses",
        ));
    }
    if config.name != PEER {
        hello.member = TokenDigest::of(&hello.token);
    }
    let is_member = config.name != PEER && hello.member.is_some();
    if is_member && hello.version() < ROUTES_SINCE {
        let message = format!("member clusters speak protocol {ROUTES_SINCE} or later");
        return Err(Rejection::new(Code::VersionMismatch, message)
            .hint("upgrade both clusters, and lift their protocol_version_max"));
    }
    if !is_member && !config.token.admits(&hello.token) {
        let what = if hello.token.is_empty() {
            "no token was presented"
        } else {
            "a wrong token was presented"
        };
        return Err(Rejection::new(
            Code::Unauthorized,
            format!("{what} at the {} port", config.name),
        )
        .hint(format!("present the text of this node's {}", config.token_setting)));
    }
    match (hello.cluster, cluster) {
        (Some(wanted), Some(ours)) if wanted != ours => {
            let message = format!("this node belongs to cluster {ours}, not to {wanted}");
            Err(Rejection::new(Code::WrongCluster, message).hint("check the address"))
        }
        _ => Ok(hello),
    }
}

fn malformed(error: &FrameError) -> Rejection {
    Rejection::new(Code::BadRequest, format!("the first frame is malformed: {error}"))
        .hint("speak the Aqueduct protocol; health checks belong to the http port")
}

async fn refuse_over_limit<S: ByteStream>(stream: S, config: &ListenerConfig) {
    let (_reader, mut writer) = split(stream, limits::HANDSHAKE_BYTES_MAX);
    let message = format!(
        "the {} port is at its limit of {} connections",
        config.name, config.connections_max
    );
    refuse(&mut writer, Rejection::new(Code::Overloaded, message).hint("use another node")).await;
}

/// Sends a refusal, best effort, and closes the connection.
async fn refuse<S: ByteStream>(writer: &mut Writer<S>, rejection: Rejection) {
    let sent = async {
        writer.write([Greeting::Refused(rejection).encode().into()]).await?;
        writer.close().await
    };
    if let Ok(Err(error)) = tokio::time::timeout(REFUSAL_MAX, sent).await {
        debug!(%error, "a refusal could not be sent");
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::env::watch;
    use crate::transport::{FrameOut, FrameReader, Net, TcpNet, exchange};
    use crate::types::NodeId;
    use crate::wire::{PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, Welcome};

    const OURS: ClusterId = ClusterId(7);

    /// Welcomes every connection.
    #[derive(Clone)]
    struct WelcomeAll;

    impl<S: ByteStream> ConnectionHandler<S> for WelcomeAll {
        fn cluster(&self) -> Option<ClusterId> {
            Some(OURS)
        }

        async fn receive(&self, mut connection: Connection<S>) {
            let welcome = Welcome {
                version: connection.hello.version(),
                cluster: OURS,
                node: NodeId(1),
                incarnation: 1,
                leader: true,
                event_bytes_max: 1,
                lane_in_flight_max: 1,
                newest: PROTOCOL_VERSION,
            };
            let _ = connection.writer.write([Greeting::Welcome(welcome).encode().into()]).await;
            // Until the caller leaves.
            let _ = connection.reader.read().await;
        }
    }

    async fn listen(connections_max: usize) -> (String, tokio::task::JoinHandle<()>) {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        std::fs::write(&file, "the secret of this cluster").unwrap();
        let config = ListenerConfig {
            name: PEER,
            services: &[Service::Peer, Service::Admin],
            token: Secret::of(Some(&file)).unwrap(),
            token_setting: "cluster_token_file",
            version_max: PROTOCOL_VERSION,
            connections_max,
        };
        let listener = TcpNet.listen("127.0.0.1:0").await.unwrap();
        let addr = Listener::local_addr(&listener);
        let (publisher, closing) = watch(false);
        // Never closed: the listener ends with the test.
        std::mem::forget(publisher);
        (addr, tokio::spawn(serve(listener, config, WelcomeAll, closing)))
    }

    fn hello(change: impl FnOnce(&mut Hello)) -> FrameOut {
        let mut hello = Hello::new(Service::Peer, "test");
        hello.token = "the secret of this cluster".into();
        change(&mut hello);
        hello.encode().into()
    }

    async fn greet(addr: &str, hello: FrameOut) -> Result<Welcome, Rejection> {
        let stream = TcpNet.dial(addr).await.unwrap();
        let (frame, _reader, _writer) =
            exchange(stream, hello, limits::HANDSHAKE_BYTES_MAX).await.unwrap();
        Greeting::decode(frame.kind, frame.body).unwrap().into_result()
    }

    #[tokio::test]
    async fn hellos_are_checked() {
        let (addr, _listener) = listen(8).await;
        let other_magic = || {
            let mut frame: FrameOut = hello(|_| ());
            let mut bytes = frame.parts.concat();
            bytes[0] = b'X';
            frame.parts = vec![Bytes::from(bytes)];
            frame
        };
        let cases: Vec<(&str, FrameOut, Result<(), Code>)> = vec![
            ("welcome", hello(|_| ()), Ok(())),
            ("same cluster", hello(|h| h.cluster = Some(OURS)), Ok(())),
            ("no token", hello(|h| h.token.clear()), Err(Code::Unauthorized)),
            ("wrong token", hello(|h| h.token.push('!')), Err(Code::Unauthorized)),
            ("long token", hello(|h| h.token = "x".repeat(500)), Err(Code::BadRequest)),
            ("service", hello(|h| h.service = Service::Data), Err(Code::NotAllowed)),
            ("cluster", hello(|h| h.cluster = Some(ClusterId(8))), Err(Code::WrongCluster)),
            (
                "version",
                hello(|h| (h.version_min, h.version_max) = (90, 99)),
                Err(Code::VersionMismatch),
            ),
            ("magic", other_magic(), Err(Code::BadRequest)),
            ("kind", FrameOut::new(0x77, vec![]), Err(Code::BadRequest)),
            ("empty", FrameOut::new(0x01, vec![]), Err(Code::BadRequest)),
        ];
        for (what, hello, wanted) in cases {
            let got = greet(&addr, hello).await;
            assert_eq!(got.map(|_| ()).map_err(|r| r.code), wanted, "{what}");
        }
    }

    #[tokio::test]
    async fn callers_of_another_version_hear_both_ranges_whatever_they_want() {
        let (addr, _listener) = listen(8).await;
        for service in
            [Service::Data, Service::Admin, Service::Peer, Service::RelayData, Service::RelayAdmin]
        {
            let newer = hello(|h| (h.service, h.version_min, h.version_max) = (service, 90, 99));
            let refused = greet(&addr, newer).await.unwrap_err();
            assert_eq!(refused.code, Code::VersionMismatch, "{service:?}");
            let ours = format!("{PROTOCOL_VERSION_MIN} to {PROTOCOL_VERSION}");
            for part in ["90 to 99", &ours] {
                assert!(refused.message.contains(part), "{service:?}: {refused}");
            }
            assert!(!refused.hint.is_empty() && !refused.code.retryable());
            // A version in common is found in any range that has one.
            if service == Service::Peer {
                let wide = hello(|h| (h.version_min, h.version_max) = (1, 99));
                assert_eq!(greet(&addr, wide).await.unwrap().version, PROTOCOL_VERSION);
            }
        }
    }

    #[tokio::test]
    async fn garbage_is_refused_and_disturbs_nobody() {
        let (addr, _listener) = listen(8).await;
        for garbage in [
            b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(),
            vec![0xff; 4096],
            vec![0; 12],
            hello(|_| ()).parts.concat()[..3].to_vec(),
        ] {
            let mut stream = TcpNet.dial(&addr).await.unwrap();
            stream.write_all(&garbage).await.unwrap();
            stream.shutdown().await.unwrap();
            let mut answer = Vec::new();
            // A reset is fine too: the listener closes with our bytes unread.
            let _ = stream.read_to_end(&mut answer).await;
            if !answer.is_empty() {
                let mut frames = FrameReader::new(&answer[..], limits::HANDSHAKE_BYTES_MAX);
                let frame = frames.read().await.unwrap().unwrap();
                let greeting = Greeting::decode(frame.kind, frame.body).unwrap();
                assert_eq!(greeting.into_result().unwrap_err().code, Code::BadRequest);
            }
        }
        assert!(greet(&addr, hello(|_| ())).await.is_ok());
    }

    #[tokio::test]
    async fn beyond_the_limit_callers_are_turned_away() {
        let (addr, _listener) = listen(1).await;
        let stream = TcpNet.dial(&addr).await.unwrap();
        let held = exchange(stream, hello(|_| ()), limits::HANDSHAKE_BYTES_MAX).await.unwrap();
        let refused = greet(&addr, hello(|_| ())).await.unwrap_err();
        assert_eq!((refused.code, refused.code.retryable()), (Code::Overloaded, true));
        drop(held);
        // The slot is free once the listener notices the close.
        let freed = async {
            while greet(&addr, hello(|_| ())).await.is_err() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(10), freed).await.unwrap();
    }
}
