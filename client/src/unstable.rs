//! What the other crates of Aqueduct and the tests use of this one. It may change in any release.

pub use aqueduct_types as types;
pub use aqueduct_types::unstable::*;

#[cfg(feature = "admin")]
pub use crate::client::admin::dial::{DialError, dial_admin};
pub use crate::client::greet::greet;
pub use crate::client::members::{KnownMembers, LearnedServer};
pub use crate::client::search::Search;
pub use crate::debug_without_token;
pub use crate::room::{NoRoom, Room, Taken};
pub use crate::transport::by_scheme::ByScheme;
pub use crate::transport::network::destination;
pub use crate::transport::resolve::{STAGGER, dial_each};
pub use crate::transport::resolver::{LOOKUPS_MAX, Resolver, await_name, cause_of_silence};
pub use crate::transport::splice::splice_with_last;
#[cfg(feature = "admin")]
pub use crate::wire::admin::server::{RequestHandler, mismatched_response, serve_requests};

pub mod handshake {
    pub use crate::client::handshake::*;
}

pub mod token_file {
    pub use crate::client::token_file::{is_token, parse, read_bytes};
}

pub mod transport {
    pub use crate::transport::all::*;
}

pub mod wire {
    pub use crate::wire::all::*;
}

#[cfg(feature = "quic")]
pub mod quic {
    pub use crate::transport::quic::*;
}

#[cfg(feature = "rpc")]
pub mod rpc {
    pub use crate::transport::rpc::*;
}

#[cfg(feature = "tls")]
pub mod text {
    pub use crate::text::{NotText, decode};
}

#[cfg(feature = "tls")]
pub mod tls {
    pub use crate::transport::tls::*;
}

pub mod results {
    pub use crate::wire::results::*;
}
