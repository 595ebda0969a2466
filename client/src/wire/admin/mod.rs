//! Questions about a node and a cluster, and changes to them: a tarpc service, JSON on the wire.
//!
//! An admin connection begins with the same hello as every other
//! ([`Service::Admin`](super::Service::Admin)); then both sides hand the byte stream to
//! [`client_transport`] or [`server_transport`]. Each message is a `u32` length (big endian, as
//! tarpc's codec has it) and a JSON text; a long answer travels in pages.
//!
//! Every answer about the cluster is wrapped in [`Answer`], which says who answered, in which role
//! and tenure, at which applied index, and whether it is linearizable or how stale. The JSON of
//! the values is what `aqueduct ... --output json` prints.

mod bridges;
mod clusters;
mod dead_letters;
mod operation;
mod qos;
mod server;
mod service;
mod transport;
mod values;

pub use bridges::{BridgeChange, BridgeList, BridgeRemoved, BridgeReport, LegReport};
pub use clusters::{
    BridgeLag, ClusterChange, ClusterEntry, ClusterList, ClusterNode, ClusterReport,
};
pub use dead_letters::{
    DeadLetterDetail, DeadLetterLedger, DeadLetterList, DeadLetterOutcome, DeadLetterReport,
    DeadLetterResult, DeadLettersDone,
};
pub(crate) use operation::Kind;
pub use qos::{
    AdminChanged, AdminList, AdminReport, Cut, OfferedType, OfferedTypes, PropertyRange,
    PropertyReport, PropertyValue, ProxyCreated, ProxySpec, QosFault, QosReport, QosSet, QosSource,
    QosSpec, QosValidation, Subscribed, Suspension, Target, qos_wish, read_wish, unit,
};
#[doc(hidden)]
pub use server::{AdminStream, RequestHandler, mismatched_response, serve_requests};
pub use service::{AdminService, AdminServiceClient, AdminServiceRequest, AdminServiceResponse};
pub use transport::{client_transport, server_transport};
pub use values::{
    Answer, Audit, BackupBegun, BackupFile, BackupPiece, BackupPlan, ChannelEntry, ChannelList,
    ChannelReport, ClusterInfo, ClusterStatus, Joined, LaneReport, Member, MemberEntry, Members,
    NodeAudit, NodeReport, ProxyReport, Role, SnapshotReport, Suppliers, Transferred, Turns,
};

// Former names, for programs that use them.
#[doc(hidden)]
pub use self::{
    DeadLetterDetail as LetterShown, DeadLetterLedger as LetterLedger,
    DeadLetterList as LetterList, DeadLetterOutcome as LetterOutcome,
    DeadLetterReport as LetterReport, DeadLetterResult as LetterResult,
    DeadLettersDone as LettersDone, ProxySpec as ProxyWish, QosSource as Origin,
    QosSpec as QosWish,
};
