//! Rejections: the errors that the cluster and the client return, with stable codes.

mod cause;
mod protocol18;

use std::fmt;

use serde::{Deserialize, Serialize};
use thiserror::Error;

pub use self::cause::Cause;
use self::protocol18::Encoded;
use super::ProxyId;

/// The reason for a [`Rejection`]. Codes are stable, so programs can match on them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Code {
    /// The request is malformed or has an invalid value.
    BadRequest,
    /// The two sides have no suitable protocol version in common.
    VersionMismatch,
    /// The token is missing, wrong, or of the wrong kind.
    Unauthorized,
    /// The peer belongs to another cluster, or is not the node that it was before.
    WrongCluster,
    /// The channel does not exist.
    UnknownChannel,
    /// The proxy does not exist.
    UnknownProxy,
    /// The lane does not exist or has expired.
    UnknownLane,
    /// A channel of this name already exists.
    ChannelExists,
    /// A proxy of this name already exists, for example with other settings.
    ProxyExists,
    /// The cluster has reached its limit on channels.
    TooManyChannels,
    /// The channel has reached its limit on proxies or consumers.
    TooManyProxies,
    /// A limit on lanes or suppliers has been reached.
    TooManyLanes,
    /// The channel has reached its limit on pending events or bytes.
    ChannelFull,
    /// The publish does not continue the lane's sequence. See [`Rejection::expected`].
    OutOfSequence,
    /// Another publisher has opened the lane since.
    LaneFenced,
    /// The event exceeds the size limit.
    EventTooLarge,
    /// The event was already settled. The message names the outcome.
    AlreadySettled,
    /// A queue in the server is full. Retry later.
    Overloaded,
    /// No leader could be reached. Retry later.
    NoLeader,
    /// The leader changed during the request, which may or may not have taken effect.
    TenureLost,
    /// The node is stopping, or the client was closed.
    ShuttingDown,
    /// The node's disk is damaged, so the node serves no requests.
    Quarantined,
    /// The disk is full or has failed.
    StorageFailed,
    /// The membership change is not possible in the cluster's current state.
    MembershipRefused,
    /// The operation is not permitted.
    NotAllowed,
    /// The consumer admin or supplier admin does not exist.
    UnknownAdmin,
    /// An admin of this name already exists.
    AdminExists,
    /// The channel has reached its limit on admins.
    TooManyAdmins,
    /// A QoS setting is invalid.
    InvalidQos,
    /// The lane or its supplier admin is suspended.
    Suspended,
    /// A lane of this name exists under another supplier admin.
    LaneExists,
    /// Another consumer now holds the exclusive proxy, so settlements under the old fencing token
    /// have no effect.
    Fenced,
    /// The channel has reached its limit on distinct types among its retained events.
    TooManyTypes,
    /// The event returned over a bridge to a cluster that it had already passed through.
    Echo,
    /// The member cluster does not exist.
    UnknownCluster,
    /// A member cluster of this name already exists.
    ClusterExists,
    /// A member cluster's token was presented by a different cluster than before.
    ClusterChanged,
    /// The bridge does not exist.
    UnknownBridge,
    /// A bridge of this name already exists.
    BridgeExists,
    /// The cluster has reached its limit on bridges.
    TooManyBridges,
    /// The delivery's lease has ended, or the event has been delivered again since.
    LeaseEnded,
}

impl Code {
    /// The stable name used in JSON and messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Code::BadRequest => "bad_request",
            Code::VersionMismatch => "version_mismatch",
            Code::Unauthorized => "unauthorized",
            Code::WrongCluster => "wrong_cluster",
            Code::UnknownChannel => "unknown_channel",
            Code::UnknownProxy => "unknown_proxy",
            Code::UnknownAdmin => "unknown_admin",
            Code::UnknownLane => "unknown_lane",
            Code::ChannelExists => "channel_exists",
            Code::ProxyExists => "proxy_exists",
            Code::AdminExists => "admin_exists",
            Code::TooManyChannels => "too_many_channels",
            Code::TooManyProxies => "too_many_proxies",
            Code::TooManyAdmins => "too_many_admins",
            Code::TooManyLanes => "too_many_lanes",
            Code::InvalidQos => "invalid_qos",
            Code::Fenced => "fenced",
            Code::TooManyTypes => "too_many_types",
            Code::Echo => "echo",
            Code::UnknownCluster => "unknown_cluster",
            Code::ClusterExists => "cluster_exists",
            Code::ClusterChanged => "cluster_changed",
            Code::UnknownBridge => "unknown_bridge",
            Code::BridgeExists => "bridge_exists",
            Code::TooManyBridges => "too_many_bridges",
            Code::LeaseEnded => "lease_ended",
            Code::ChannelFull => "channel_full",
            Code::OutOfSequence => "out_of_sequence",
            Code::LaneFenced => "lane_fenced",
            Code::EventTooLarge => "event_too_large",
            Code::AlreadySettled => "already_settled",
            Code::Overloaded => "overloaded",
            Code::NoLeader => "no_leader",
            Code::TenureLost => "tenure_lost",
            Code::ShuttingDown => "shutting_down",
            Code::Quarantined => "quarantined",
            Code::StorageFailed => "storage_failed",
            Code::MembershipRefused => "membership_refused",
            Code::NotAllowed => "not_allowed",
            Code::Suspended => "suspended",
            Code::LaneExists => "lane_exists",
        }
    }

    /// Whether the same request may succeed later. The client retries such requests by itself.
    pub fn retryable(self) -> bool {
        matches!(
            self,
            Code::ChannelFull
                | Code::TooManyTypes
                | Code::OutOfSequence
                | Code::Overloaded
                | Code::NoLeader
                | Code::TenureLost
                | Code::ShuttingDown
                | Code::StorageFailed
                | Code::Quarantined
                | Code::Suspended
        )
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The error for a refused or failed request. Match on `code` and `cause`, and show `message` and
/// `hint` to the user. `Display` omits the hint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Error)]
#[error("{message} ({code})")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(from = "Encoded", into = "Encoded")]
pub struct Rejection {
    /// The stable reason.
    pub code: Code,
    /// A description of the failure.
    pub message: String,
    /// Advice on how to proceed. May be empty.
    pub hint: String,
    /// For [`Code::OutOfSequence`], the sequence that the cluster expects. For a publish with another
    /// code, the lane sequence of the event at fault, if it is a single one.
    pub expected: Option<u64>,
    /// More about the reason, where the code has several. It is boxed to keep results small.
    #[serde(skip)]
    pub cause: Option<Box<Cause>>,
}

impl Rejection {
    /// Creates a rejection without a hint.
    pub fn new(code: Code, message: impl Into<String>) -> Rejection {
        Rejection {
            code,
            message: message.into(),
            hint: String::new(),
            expected: None,
            cause: None,
        }
    }

    /// More about the reason, where the code has several.
    pub fn cause(&self) -> Option<&Cause> {
        self.cause.as_deref()
    }

    /// The name of the quota that has refused the request, if one has.
    pub fn quota(&self) -> Option<&str> {
        match self.cause()? {
            Cause::Quota { name, .. } => Some(name.as_str()),
            _ => None,
        }
    }

    /// Sets the hint.
    pub fn hint(mut self, hint: impl Into<String>) -> Rejection {
        self.hint = hint.into();
        self
    }

    /// The rejection of a settlement under the fencing token `named`, when the exclusive proxy's
    /// token is `current`.
    pub fn fenced(_proxy: ProxyId, named: u64, current: u64) -> Rejection {
        let message =
            format!("the proxy is exclusive: token {named} is not the current one, {current}");
        Rejection::new(Code::Fenced, message)
            .hint("another consumer has taken over and receives the unsettled events")
    }

    /// The rejection of a publish at `sequence`, when the lane continues at `expected`.
    pub fn out_of_sequence(sequence: u64, expected: u64) -> Rejection {
        Rejection {
            code: Code::OutOfSequence,
            message: format!("sequence {sequence} does not continue the lane"),
            hint: format!(
                "publish from sequence {expected} on, or give no number: the client continues the lane"
            ),
            expected: Some(expected),
            cause: None,
        }
    }
}
