//! The desk of a node that takes no part: it describes itself and refuses everything else.

use tarpc::context::Context;

use crate::types::{
    BridgeSpec, Name, NodeId, Rejection, Seq, SeqRanges, Side, Subscription, TokenDigest,
    TypePattern,
};
use crate::wire::admin::{
    AdminChanged, AdminList, AdminService, Answer, Audit, BackupBegun, BackupPiece, BackupPlan,
    BridgeChange, BridgeList, BridgeRemoved, BridgeReport, ChannelList, ChannelReport,
    ClusterChange, ClusterInfo, ClusterList, ClusterReport, ClusterStatus, DeadLetterDetail,
    DeadLetterList, DeadLettersDone, Joined, Member, Members, NodeAudit, NodeReport, OfferedTypes,
    ProxyCreated, ProxySpec, QosReport, QosSet, QosSpec, QosValidation, Subscribed, Suspension,
    Target, Transferred,
};

/// What a node says while it takes no part.
#[derive(Debug, Clone)]
pub struct UnavailableHandler {
    pub report: NodeReport,
    /// The answer to everything but "who are you".
    pub reason: Rejection,
}

impl AdminService for UnavailableHandler {
    async fn node_status(self, _: Context) -> Result<NodeReport, Rejection> {
        Ok(self.report)
    }

    async fn status(self, _: Context, _: bool) -> Result<Answer<ClusterStatus>, Rejection> {
        Err(self.reason)
    }

    async fn audit(self, _: Context) -> Result<Answer<Audit>, Rejection> {
        Err(self.reason)
    }

    async fn checkpoint(self, _: Context) -> Result<u64, Rejection> {
        Err(self.reason)
    }

    async fn node_audit(self, _: Context, _: u64) -> Result<NodeAudit, Rejection> {
        Err(self.reason)
    }

    async fn cluster(self, _: Context) -> Result<Answer<Members>, Rejection> {
        Err(self.reason)
    }

    async fn cluster_info(self, _: Context) -> Result<ClusterInfo, Rejection> {
        Err(self.reason)
    }

    async fn join(self, _: Context, _: Member) -> Result<Joined, Rejection> {
        Err(self.reason)
    }

    async fn promote(self, _: Context, _: NodeId) -> Result<Answer<Members>, Rejection> {
        Err(self.reason)
    }

    async fn remove(self, _: Context, _: NodeId) -> Result<Answer<Members>, Rejection> {
        Err(self.reason)
    }

    async fn leave(self, _: Context) -> Result<Answer<Members>, Rejection> {
        Err(self.reason)
    }

    async fn transfer(
        self,
        _: Context,
        _: Option<NodeId>,
    ) -> Result<Answer<Transferred>, Rejection> {
        Err(self.reason)
    }

    async fn channels(self, _: Context) -> Result<Answer<ChannelList>, Rejection> {
        Err(self.reason)
    }

    async fn channel(self, _: Context, _: Name) -> Result<Answer<ChannelReport>, Rejection> {
        Err(self.reason)
    }

    async fn create_channel(
        self,
        _: Context,
        _: Name,
        _: QosSpec,
    ) -> Result<Answer<ChannelReport>, Rejection> {
        Err(self.reason)
    }

    async fn remove_channel(self, _: Context, _: Name) -> Result<Answer<ChannelReport>, Rejection> {
        Err(self.reason)
    }

    async fn remove_proxy(
        self,
        _: Context,
        _: Name,
        _: Name,
    ) -> Result<Answer<ChannelReport>, Rejection> {
        Err(self.reason)
    }

    async fn qos(self, _: Context, _: Target) -> Result<Answer<QosReport>, Rejection> {
        Err(self.reason)
    }

    async fn set_qos(self, _: Context, _: Target, _: QosSpec) -> Result<Answer<QosSet>, Rejection> {
        Err(self.reason)
    }

    async fn validate_qos(
        self,
        _: Context,
        _: Target,
        _: QosSpec,
    ) -> Result<Answer<QosValidation>, Rejection> {
        Err(self.reason)
    }

    async fn admins(self, _: Context, _: Name) -> Result<Answer<AdminList>, Rejection> {
        Err(self.reason)
    }

    async fn create_admin(
        self,
        _: Context,
        _: Name,
        _: Side,
        _: Name,
        _: QosSpec,
        _: Subscription,
    ) -> Result<Answer<AdminChanged>, Rejection> {
        Err(self.reason)
    }

    async fn remove_admin(
        self,
        _: Context,
        _: Name,
        _: Side,
        _: Name,
    ) -> Result<Answer<AdminChanged>, Rejection> {
        Err(self.reason)
    }

    async fn create_proxy(
        self,
        _: Context,
        _: Name,
        _: ProxySpec,
    ) -> Result<Answer<ProxyCreated>, Rejection> {
        Err(self.reason)
    }

    async fn suspend(
        self,
        _: Context,
        _: Target,
        _: bool,
    ) -> Result<Answer<Suspension>, Rejection> {
        Err(self.reason)
    }

    async fn subscribe(
        self,
        _: Context,
        _: Target,
        _: Vec<TypePattern>,
        _: Vec<TypePattern>,
    ) -> Result<Answer<Subscribed>, Rejection> {
        Err(self.reason)
    }

    async fn offered_types(self, _: Context, _: Name) -> Result<Answer<OfferedTypes>, Rejection> {
        Err(self.reason)
    }

    async fn backup_begin(self, _: Context) -> Result<Answer<BackupBegun>, Rejection> {
        Err(self.reason)
    }

    async fn backup_plan(self, _: Context, _: u64) -> Result<Option<BackupPlan>, Rejection> {
        Err(self.reason)
    }

    async fn backup_piece(
        self,
        _: Context,
        _: u64,
        _: String,
        _: u64,
    ) -> Result<BackupPiece, Rejection> {
        Err(self.reason)
    }

    async fn backup_end(self, _: Context, _: u64) -> Result<(), Rejection> {
        Err(self.reason)
    }

    async fn dead_letters(
        self,
        _: Context,
        _: Name,
        _: Seq,
        _: u32,
    ) -> Result<Answer<DeadLetterList>, Rejection> {
        Err(self.reason)
    }

    async fn dead_letter(
        self,
        _: Context,
        _: Name,
        _: Seq,
    ) -> Result<Answer<DeadLetterDetail>, Rejection> {
        Err(self.reason)
    }

    async fn replay_letters(
        self,
        _: Context,
        _: Name,
        _: SeqRanges,
        _: bool,
    ) -> Result<Answer<DeadLettersDone>, Rejection> {
        Err(self.reason)
    }

    async fn define_bridge(
        self,
        _: Context,
        _: Name,
        _: BridgeSpec,
    ) -> Result<Answer<BridgeReport>, Rejection> {
        Err(self.reason)
    }

    async fn bridges(self, _: Context) -> Result<Answer<BridgeList>, Rejection> {
        Err(self.reason)
    }

    async fn change_bridge(
        self,
        _: Context,
        _: Name,
        _: BridgeChange,
    ) -> Result<Answer<BridgeReport>, Rejection> {
        Err(self.reason)
    }

    async fn remove_bridge(self, _: Context, _: Name) -> Result<Answer<BridgeRemoved>, Rejection> {
        Err(self.reason)
    }

    async fn drop_letters(
        self,
        _: Context,
        _: Name,
        _: SeqRanges,
    ) -> Result<Answer<DeadLettersDone>, Rejection> {
        Err(self.reason)
    }

    async fn clusters(self, _: Context) -> Result<Answer<ClusterList>, Rejection> {
        Err(self.reason)
    }

    async fn change_clusters(
        self,
        _: Context,
        _: ClusterChange,
    ) -> Result<Answer<ClusterList>, Rejection> {
        Err(self.reason)
    }

    async fn report_cluster(
        self,
        _: Context,
        _: ClusterReport,
        _: Option<TokenDigest>,
    ) -> Result<(), Rejection> {
        Err(self.reason)
    }
}
