//! The admin protocol: a tarpc service with JSON messages, for inspecting and changing a cluster.
//!
//! An admin connection begins with the usual hello ([`Service::Admin`](super::Service::Admin)).
//! Both sides then pass the byte stream to [`client_transport`] or [`server_transport`]. Each
//! message is a big-endian `u32` length, as in tarpc's codec, followed by JSON. A long answer is
//! sent in pages.
//!
//! Answers about the cluster are wrapped in [`Answer`], which names the answering node, its role,
//! tenure and applied index, and says whether the answer is linearizable or how stale it is.
//! `aqueduct ... --output json` prints these values as they are, so scripts depend on their field
//! names: add fields, but never rename one.

mod bridges;
mod clusters;
mod connections;
mod dead_letters;
mod dedup;
mod events;
mod explain;
mod filters;
mod hosts;
mod operation;
mod overview;
mod qos;
mod repair;
mod server;
#[allow(dead_code, reason = "tarpc also generates a stub trait, which is not used")]
mod service;
mod system;
mod transport;
mod users;
mod values;
mod version;
mod webhooks;

pub use bridges::{BridgeChange, BridgeList, BridgeRemoved, BridgeReport, LegReport};
pub use clusters::{
    BridgeLag, ClusterChange, ClusterEntry, ClusterList, ClusterNode, ClusterReport,
};
pub use connections::*;
pub use dead_letters::{
    DeadLetterDetail, DeadLetterLedger, DeadLetterList, DeadLetterOutcome, DeadLetterReport,
    DeadLetterResult, DeadLettersDone,
};
pub use dedup::DedupReport;
pub use events::{EventPage, EventQuery, RetainedEvent, UnreadableEvent};
pub use explain::{
    DeadLetterPlace, EventState, ExplainDetails, ExplainReport, MismatchReport, ProxyExplanation,
};
pub use filters::{
    AdminFilter, BridgeFilters, ChannelFilters, FilterChanged, LegFilter, ProxyFilter,
};
pub use hosts::{
    HOSTS_SINCE, HostEntry, HostList, HostReport, HostReported, HostWeight, PoolWeights,
};
pub(crate) use operation::Kind;
pub use overview::*;
pub use qos::{
    AdminChanged, AdminList, AdminReport, Cut, OfferedType, OfferedTypes, PropertyRange,
    PropertyReport, PropertyValue, ProxyCreated, ProxySpec, QosFault, QosReport, QosSet, QosSource,
    QosSpec, QosValidation, Subscribed, Suspension, Target, parse_qos_spec, qos_spec, unit,
};
pub use repair::{ProxyMoved, PurgeCursor, Purged};
#[doc(hidden)]
pub use server::{AdminStream, RequestHandler, mismatched_response, serve_requests};
pub use service::{AdminService, AdminServiceClient, AdminServiceRequest, AdminServiceResponse};
pub use system::{ChannelsWithSystem, SYSTEM_SINCE, StatusWithSystem, SystemEvent, SystemReport};
pub use transport::{client_transport, server_transport};
pub use users::*;
pub use values::{
    Answer, Audit, BackupBegun, BackupFile, BackupPiece, BackupPlan, ChannelEntry, ChannelList,
    ChannelReport, ClusterInfo, ClusterStatus, Joined, LaneReport, Member, MemberEntry, Members,
    NodeAudit, NodeReport, ProxyReport, Role, SnapshotReport, Suppliers, Transferred, Turns,
};
pub use webhooks::{
    WebhookAnswer, WebhookChange, WebhookCreated, WebhookList, WebhookReport, WebhookSpec,
};

// Former names, for programs that use them.
#[doc(hidden)]
pub use self::{
    DeadLetterDetail as LetterShown, DeadLetterLedger as LetterLedger,
    DeadLetterList as LetterList, DeadLetterOutcome as LetterOutcome,
    DeadLetterReport as LetterReport, DeadLetterResult as LetterResult,
    DeadLettersDone as LettersDone, ProxySpec as ProxyWish, QosSource as Origin,
    QosSpec as QosWish, parse_qos_spec as read_wish, qos_spec as qos_wish,
};
