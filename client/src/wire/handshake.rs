//! The handshake: the first frame in each direction, which establishes identity, service and
//! protocol version.
//!
//! The layout of a refusal and of the start of a hello (magic and versions) never changes, so any
//! two builds can at least report why they are incompatible.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::codec::{Encoded, WireError, put_head, take_head, whole_head};
use crate::types::{
    ClusterId, Identity, Name, NodeId, Rejection, TokenDigest, debug_without_token, limits,
};

/// The newest protocol version that this build speaks.
pub const PROTOCOL_VERSION: u16 = 19;
/// The oldest protocol version that this build speaks: that of the release before it.
pub const PROTOCOL_VERSION_MIN: u16 = 18;

const MAGIC: [u8; 4] = *b"AQDT";
pub(super) const HELLO: u8 = 0x01;
const WELCOME: u8 = 0x02;
const REFUSED: u8 = 0x03;
/// The length of the magic and the two versions.
const FIXED_BYTES: usize = 8;

/// The service that the dialling side requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Service {
    /// Publish and consume: [`super::ClientMessage`] and [`super::ServerMessage`].
    Data,
    /// Administration: the module `wire::admin`, with the feature `admin`.
    Admin,
    /// Consensus between nodes of a cluster.
    Peer,
    /// A client's data connection that a node relays to the leader. It continues as `Data`.
    RelayData,
    /// A client's admin connection that a node relays to the leader.
    RelayAdmin,
}

/// The first frame on a connection, from the dialling side.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The oldest protocol version that the caller speaks. Encoded raw, before the other fields.
    #[serde(skip)]
    pub version_min: u16,
    /// The newest protocol version that the caller speaks. Encoded raw, before the other fields.
    #[serde(skip)]
    pub version_max: u16,
    /// The requested service.
    pub service: Service,
    /// The cluster that the caller expects. Any other refuses with `wrong_cluster`.
    pub cluster: Option<ClusterId>,
    /// The calling node, for services between nodes.
    pub node: Option<NodeId>,
    /// The calling node's incarnation, which changes when it restarts; 0 for clients.
    pub incarnation: u64,
    /// The token or JWT, of at most [`limits::JWT_BYTES_MAX`] bytes. May be empty.
    pub token: String,
    /// The caller's name in logs, of at most [`limits::PEER_NAME_BYTES_MAX`] bytes.
    pub name: String,
    /// On a relayed connection, the token digest of the user or member cluster that is the client.
    /// Encoded after the other fields, if set.
    #[serde(skip)]
    pub member: Option<TokenDigest>,
    /// On a relayed connection, where the client is. Encoded after `member`, if set.
    #[serde(skip)]
    pub origin: Option<ClientOrigin>,
    /// On a relayed connection of a client with a JWT, whom `member` stands for. Encoded after `origin`,
    /// if both are set.
    #[serde(skip)]
    pub signed_in: Option<SignedIn>,
    /// On a data connection, asks a follower to refuse with `no_leader` instead of relaying.
    /// Encoded after the other fields, if set.
    #[serde(skip)]
    pub leader_only: bool,
}

debug_without_token!(Hello {
    version_min,
    version_max,
    service,
    cluster,
    node,
    incarnation,
    name,
    member,
    origin,
    signed_in,
    leader_only
});

/// Where the client of a relayed connection is. It follows the hello's other fields.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClientOrigin {
    /// The client's address, as the relaying node sees it.
    pub addr: String,
    /// How the client is connected to that node, such as `tls`.
    pub adapter: String,
}

impl ClientOrigin {
    /// Creates an origin.
    pub fn new(addr: impl Into<String>, adapter: impl Into<String>) -> ClientOrigin {
        ClientOrigin { addr: addr.into(), adapter: adapter.into() }
    }
}

/// What a node has learned from a client's JWT.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SignedIn {
    /// The user whose rights the client has.
    pub user: Name,
    /// Who the client is.
    pub identity: Identity,
}

/// The answer to an accepted hello.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    /// The negotiated protocol version.
    pub version: u16,
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The answering node. On a relayed connection, this is the leader.
    pub node: NodeId,
    /// The answering node's incarnation, which changes when it restarts.
    pub incarnation: u64,
    /// Whether the answering node believes that it is the leader.
    pub leader: bool,
    /// The size limit of an event, in bytes.
    pub event_bytes_max: u32,
    /// The limit on unanswered events per lane.
    pub lane_in_flight_max: u32,
    /// The newest version that the answering side speaks.
    pub newest: u16,
}

/// The first frame on a connection, from the answering side.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Greeting {
    /// The hello was accepted.
    Welcome(Welcome),
    /// The hello was refused, and the connection closes.
    Refused(Rejection),
}

impl Hello {
    /// Creates a client's hello, without a token.
    pub fn new(service: Service, name: impl Into<String>) -> Hello {
        Hello {
            version_min: PROTOCOL_VERSION_MIN,
            version_max: PROTOCOL_VERSION,
            service,
            cluster: None,
            node: None,
            incarnation: 0,
            token: String::new(),
            name: name.into(),
            member: None,
            origin: None,
            signed_in: None,
            leader_only: false,
        }
    }

    /// Encodes the hello as a frame's kind and body. The receiver checks the lengths of token and
    /// name.
    pub fn encode(&self) -> Encoded {
        let mut bytes = MAGIC.to_vec();
        bytes.extend_from_slice(&self.version_min.to_le_bytes());
        bytes.extend_from_slice(&self.version_max.to_le_bytes());
        let bytes = put_head(bytes, self);
        let bytes = match (self.service, &self.origin) {
            (Service::RelayData | Service::RelayAdmin, Some(origin)) => {
                let bytes = put_head(bytes, &(self.member, origin));
                match &self.signed_in {
                    Some(signed_in) => put_head(bytes, signed_in),
                    None => bytes,
                }
            }
            (Service::RelayData | Service::RelayAdmin, None) if self.member.is_some() => {
                put_head(bytes, &self.member)
            }
            (Service::Data, _) if self.leader_only => put_head(bytes, &true),
            _ => bytes,
        };
        (HELLO, vec![Bytes::from(bytes)])
    }

    /// Parses the first frame of a connection. Refuses a peer with no version in common.
    pub fn decode(kind: u8, body: Bytes) -> Result<Hello, WireError> {
        Hello::parse(kind, body, PROTOCOL_VERSION)
    }

    /// Like [`Hello::decode`], for a server that speaks no version above `newest`. Lowers
    /// `version_max` to `newest`, so [`Hello::version`] respects the limit wherever the hello goes.
    #[doc(hidden)]
    pub fn decode_at_most(kind: u8, body: Bytes, newest: u16) -> Result<Hello, WireError> {
        let hello = Hello::parse(kind, body, newest)?;
        Ok(Hello { version_max: hello.version_max.min(newest), ..hello })
    }

    fn parse(kind: u8, body: Bytes, newest: u16) -> Result<Hello, WireError> {
        if kind != HELLO {
            return Err(WireError::UnknownKind(kind));
        }
        let Some((&[a, b, c, d, min_0, min_1, max_0, max_1], rest)) =
            body.split_first_chunk::<FIXED_BYTES>()
        else {
            return Err(WireError::Magic);
        };
        if [a, b, c, d] != MAGIC {
            return Err(WireError::Magic);
        }
        let min = u16::from_le_bytes([min_0, min_1]);
        let max = u16::from_le_bytes([max_0, max_1]);
        if common_version(min, max.min(newest)).is_none() {
            let (ours_min, ours_max) = (PROTOCOL_VERSION_MIN, newest);
            return Err(WireError::Version { min, max, ours_min, ours_max });
        }
        // Newer versions may append fields that this build does not know.
        let (hello, used) = take_head::<Hello>(kind, rest)?;
        let mut rest = &rest[used..];
        let leader_only = hello.service == Service::Data && rest.first() == Some(&1);
        let is_relayed = matches!(hello.service, Service::RelayData | Service::RelayAdmin);
        if !is_relayed {
            rest = &[];
        }
        let member = take_appended::<Option<TokenDigest>>(&mut rest)?.flatten();
        let origin = take_appended(&mut rest)?;
        let signed_in = take_appended::<SignedIn>(&mut rest)?;
        if let Some(SignedIn { identity, .. }) = &signed_in {
            for text in [&identity.issuer, &identity.sub, &identity.name] {
                bounded(kind, "bytes of identity", text, limits::IDENTITY_TEXT_BYTES_MAX)?;
            }
        }
        bounded(kind, "bytes of token", &hello.token, limits::JWT_BYTES_MAX)?;
        bounded(kind, "bytes of name", &hello.name, limits::PEER_NAME_BYTES_MAX)?;
        Ok(Hello {
            version_min: min,
            version_max: max,
            member,
            origin,
            signed_in,
            leader_only,
            ..hello
        })
    }

    /// The version to speak with this peer: the newest that both know.
    pub fn version(&self) -> u16 {
        common_version(self.version_min, self.version_max).unwrap_or(PROTOCOL_VERSION_MIN)
    }
}

/// Takes the next of the fields that follow a hello; `None` if no byte is left.
fn take_appended<T: DeserializeOwned>(rest: &mut &[u8]) -> Result<Option<T>, WireError> {
    if rest.is_empty() {
        return Ok(None);
    }
    let (field, used) = take_head(HELLO, rest)?;
    *rest = &rest[used..];
    Ok(Some(field))
}

fn common_version(min: u16, max: u16) -> Option<u16> {
    let newest = max.min(PROTOCOL_VERSION);
    (newest >= min.max(PROTOCOL_VERSION_MIN)).then_some(newest)
}

fn bounded(kind: u8, what: &'static str, text: &str, max: usize) -> Result<(), WireError> {
    match text.len() {
        found if found > max => Err(WireError::TooMany { kind, what, found, max }),
        _ => Ok(()),
    }
}

impl Greeting {
    /// Encodes the greeting as a frame's kind and body.
    pub fn encode(&self) -> Encoded {
        let (kind, head) = match self {
            Greeting::Welcome(welcome) => (WELCOME, put_head(Vec::new(), welcome)),
            Greeting::Refused(rejection) => (REFUSED, put_head(Vec::new(), rejection)),
        };
        (kind, vec![Bytes::from(head)])
    }

    /// Parses the answer to a hello.
    pub fn decode(kind: u8, body: Bytes) -> Result<Greeting, WireError> {
        match kind {
            WELCOME => whole_head(kind, &body).map(Greeting::Welcome),
            REFUSED => whole_head(kind, &body).map(Greeting::Refused),
            _ => Err(WireError::UnknownKind(kind)),
        }
    }

    /// Converts a refusal into an error.
    pub fn into_result(self) -> Result<Welcome, Rejection> {
        match self {
            Greeting::Welcome(welcome) => Ok(welcome),
            Greeting::Refused(rejection) => Err(rejection),
        }
    }
}
