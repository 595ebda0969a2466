//! The encoding and decoding that all messages share.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

use crate::types::{Code, EventError, Rejection, limits};

/// A frame's kind, and its body in parts.
pub type Encoded = (u8, Vec<Bytes>);

/// The error for a frame body that is not a valid message. The connection must be closed. `kind` is
/// the frame's kind.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum WireError {
    /// No message of this kind is expected here.
    #[error("a message of kind {0:#04x} is not expected here")]
    UnknownKind(u8),
    /// The body does not parse.
    #[error("the body of message {kind:#04x} does not parse: {why}")]
    Malformed { kind: u8, why: String },
    /// Extra bytes follow the message.
    #[error("message {kind:#04x} has {bytes} bytes after its end")]
    Trailing { kind: u8, bytes: usize },
    /// The message's head exceeds its size limit.
    #[error("message {kind:#04x} has {bytes} bytes without event data, {max} are allowed")]
    TooLarge { kind: u8, bytes: usize, max: usize },
    /// A count or length in the message exceeds its limit.
    #[error("message {kind:#04x} has {found} {what}, {max} are allowed")]
    TooMany { kind: u8, what: &'static str, found: usize, max: usize },
    /// The hello does not start with the protocol's magic bytes.
    #[error("the peer does not speak the Aqueduct protocol: its hello does not begin with 'AQDT'")]
    Magic,
    /// The two sides have no protocol version in common.
    #[error(
        "the caller speaks protocol versions {min} to {max}, and the node that it has called {ours_min} to {ours_max}"
    )]
    Version { min: u16, max: u16, ours_min: u16, ours_max: u16 },
    /// The event at `position` extends beyond the end of its block.
    #[error("event {position} of a block is cut short or longer than the block")]
    Block { position: usize },
    /// The event at `position` is invalid.
    #[error("event {position} is refused: {error}")]
    Event { position: usize, error: EventError },
}

impl From<WireError> for Rejection {
    fn from(error: WireError) -> Rejection {
        let (code, hint) = match &error {
            WireError::Version { .. } => {
                (Code::VersionMismatch, "upgrade the side that has the lower versions")
            }
            WireError::Event { error: EventError::TooLarge { .. }, .. } => (
                Code::EventTooLarge,
                "publish a reference to the data, or raise the nodes' event_bytes_max",
            ),
            WireError::TooMany { kind: super::handshake::HELLO, .. } => {
                (Code::BadRequest, "use a shorter one; a JWT gets shorter with fewer groups")
            }
            WireError::TooLarge { .. } | WireError::TooMany { .. } => {
                (Code::BadRequest, "split the message")
            }
            _ => (Code::BadRequest, "compare the versions of both sides"),
        };
        Rejection::new(code, error.to_string()).hint(hint)
    }
}

/// A message type: a head in postcard encoding and, for some types, a tail of raw bytes.
pub trait Payload: Sized {
    /// The frame kind of this message.
    const KIND: u8;

    /// Encodes the body as parts, which may share the message's buffers.
    fn encode_body(&self) -> Vec<Bytes>;

    /// Decodes a body. Raw bytes in the result share its buffer.
    fn decode_body(body: Bytes) -> Result<Self, WireError>;

    /// Encodes the message as its kind and body.
    fn encode(&self) -> Encoded {
        (Self::KIND, self.encode_body())
    }
}

/// The postcard encoding of a head, appended to `bytes`.
pub(super) fn put_head<T: Serialize>(bytes: Vec<u8>, head: &T) -> Vec<u8> {
    postcard::to_extend(head, bytes)
        .expect("postcard into a growing vector fails only for lengths unknown in advance")
}

/// Decodes a head at the start of `body`, and returns it with its length.
pub(super) fn take_head<T: DeserializeOwned>(
    kind: u8,
    body: &[u8],
) -> Result<(T, usize), WireError> {
    let bounded = body.get(..limits::MESSAGE_HEAD_BYTES_MAX).unwrap_or(body);
    match postcard::take_from_bytes::<T>(bounded) {
        Ok((head, rest)) => Ok((head, bounded.len() - rest.len())),
        Err(_) if bounded.len() < body.len() => Err(too_large(kind, body.len())),
        Err(error) => Err(WireError::Malformed { kind, why: error.to_string() }),
    }
}

/// Decodes a body that has no tail.
pub(super) fn whole_head<T: DeserializeOwned>(kind: u8, body: &[u8]) -> Result<T, WireError> {
    if body.len() > limits::MESSAGE_HEAD_BYTES_MAX {
        return Err(too_large(kind, body.len()));
    }
    match take_head(kind, body)? {
        (head, used) if used == body.len() => Ok(head),
        (_, used) => Err(WireError::Trailing { kind, bytes: body.len() - used }),
    }
}

fn too_large(kind: u8, bytes: usize) -> WireError {
    WireError::TooLarge { kind, bytes, max: limits::MESSAGE_HEAD_BYTES_MAX }
}

/// Declares an enum of messages and its codec. A message marked `head` gets [`Payload`] implemented
/// here; one marked `tail` implements it itself. The kinds in parentheses are its short forms.
macro_rules! messages {
    ($(#[$doc:meta])* $enum:ident {
        $($kind:literal $name:ident $codec:ident $(($($short_kind:literal $short:ident),+))?,)+
    }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq)]
        pub enum $enum {
            $(
                #[doc = concat!("See [`", stringify!($name), "`].")]
                $name($name),
            )+
        }

        $($crate::wire::codec::messages!(@$codec $name $kind);)+
        $($($($crate::wire::codec::messages!(@head $short $short_kind);)+)?)+

        impl $enum {
            /// The frame kinds of all messages in this direction.
            pub const KINDS: &'static [u8] = &[$($kind, $($($short_kind,)+)?)+];

            /// Encodes the message as its kind and body, without copying large events.
            pub fn encode(&self) -> $crate::wire::codec::Encoded {
                match self {
                    $($enum::$name(message) => {
                        $crate::wire::codec::messages!(@encode message $($($short)+)?)
                    })+
                }
            }

            /// Decodes the body of a frame. Raw bytes in the result share its buffer.
            pub fn decode(kind: u8, body: Bytes) -> Result<$enum, WireError> {
                match kind {
                    $($kind => $name::decode_body(body).map($enum::$name),)+
                    $($($($short_kind => $short::decode_body(body).map($enum::from),)+)?)+
                    _ => Err(WireError::UnknownKind(kind)),
                }
            }
        }

        $(impl From<$name> for $enum {
            fn from(message: $name) -> $enum {
                $enum::$name(message)
            }
        })+

        $($($(impl From<$short> for $enum {
            fn from(message: $short) -> $enum {
                $enum::$name(message.into())
            }
        })+)?)+
    };
    (@encode $message:ident) => { $message.encode() };
    (@encode $message:ident $($short:ident)+) => { $message.encode_shortest() };
    (@head $name:ident $kind:literal) => {
        impl $crate::wire::codec::Payload for $name {
            const KIND: u8 = $kind;

            fn encode_body(&self) -> Vec<Bytes> {
                vec![Bytes::from($crate::wire::codec::put_head(Vec::new(), self))]
            }

            fn decode_body(body: Bytes) -> Result<$name, WireError> {
                $crate::wire::codec::whole_head($kind, &body)
            }
        }
    };
    // The module of the message implements `Payload` with this kind.
    (@tail $name:ident $kind:literal) => {
        const _: () = assert!($name::KIND == $kind);
    };
}
pub(super) use messages;
