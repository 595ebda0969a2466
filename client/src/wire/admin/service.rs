//! The table of admin operations: name, arguments, result, retry rule and executing node.
//!
//! A new operation needs an entry here, an arm in the server's `AdminHandler::execute`, a method
//! of `AdminClient`, and arms in `version.rs` and the server's `access/need.rs`. Operation and argument
//! names are part of the wire format.

use futures::future::BoxFuture;
use tarpc::client::{Config, RpcError};
use tarpc::context::Context;

use super::bridges::{BridgeChange, BridgeList, BridgeRemoved, BridgeReport};
use super::clusters::{ClusterChange, ClusterList, ClusterReport};
use super::connections::{ConnectionList, ConnectionReport};
use super::dead_letters::{DeadLetterDetail, DeadLetterList, DeadLettersDone};
use super::dedup::DedupReport;
use super::events::{EventPage, EventQuery, RetainedEvent};
use super::explain::ExplainReport;
use super::filters::{BridgeFilters, ChannelFilters, FilterChanged};
use super::hosts::{HostEntry, HostList, HostReport, HostReported, PoolWeights};
use super::operation::{Kind, RunsOn, operations};
use super::overview::{NodeList, Overview, OverviewQuery};
use super::qos::{
    AdminChanged, AdminList, OfferedTypes, ProxyCreated, ProxySpec, QosReport, QosSet, QosSpec,
    QosValidation, Subscribed, Suspension, Target,
};
use super::repair::{ProxyMoved, PurgeCursor, Purged};
use super::server::{AdminStream, RequestHandler, mismatched_response};
use super::system::{SystemEvent, SystemReport};
use super::transport::client_transport;
use super::users::{CallerReport, UserChange, UserList, UserReport};
use super::values::{
    Answer, Audit, BackupBegun, BackupPiece, BackupPlan, ChannelList, ChannelReport, ClusterInfo,
    ClusterStatus, Joined, Member, Members, NodeAudit, NodeReport, Transferred,
};
use super::webhooks::{WebhookChange, WebhookCreated, WebhookList, WebhookReport, WebhookSpec};
use crate::types::{
    BridgeSpec, HostLoad, Name, NodeId, Rejection, Rights, Seq, SeqRanges, Side, Start,
    Subscription, TokenDigest, TypePattern,
};

operations! {
    /// Reports the nodes, channels, ledgers and bridges. With `stale`, the receiving node answers
    /// from its own state, even without a leader.
    fn status(stale: bool) -> Answer<ClusterStatus> = Status(Read, Leader);

    /// Reports the receiving node alone. Never forwarded.
    fn node_status() -> NodeReport = NodeStatus(Read, Receiver);

    /// Commits a checkpoint and compares the state of all nodes at it.
    fn audit() -> Answer<Audit> = Audit(Read, Leader);

    /// Commits a checkpoint and returns its log index.
    fn checkpoint() -> u64 = Checkpoint(Read, Leader);

    /// Returns the receiving node's audit result for the checkpoint at log index `index`, once it
    /// has applied that entry. Never forwarded.
    fn node_audit(index: u64) -> NodeAudit = NodeAudit(Read, Receiver);

    /// Lists the members and their roles.
    fn cluster() -> Answer<Members> = Cluster(Read, Leader);

    /// Returns the cluster's id and members from the receiving node's own state. Never forwarded.
    fn cluster_info() -> ClusterInfo = ClusterInfo(Read, Receiver);

    /// Adds a node as a learner. If `member.id` is 0 the answer has a new id; otherwise it must be
    /// the id from an earlier join, and the member's addresses are updated. Requires the cluster
    /// token.
    fn join(member: Member) -> Joined = Join(Idempotent, Leader);

    /// Promotes a learner that has caught up to voter. Requires the cluster token.
    fn promote(node: NodeId) -> Answer<Members> = Promote(Idempotent, Leader);

    /// Removes a member. Its id is never used again.
    fn remove(node: NodeId) -> Answer<Members> = Remove(Change, Leader);

    /// Makes the receiving node leave the cluster and stop. Never forwarded.
    fn leave() -> Answer<Members> = Leave(Change, Receiver);

    /// Transfers leadership to the voter `to`, or to the most up-to-date one.
    fn transfer(to: Option<NodeId>) -> Answer<Transferred> = Transfer(Change, Leader);

    /// Lists all channels, sorted by name.
    fn channels() -> Answer<ChannelList> = Channels(Read, Leader);

    /// Reports one channel with its ledger and proxies.
    fn channel(name: Name) -> Answer<ChannelReport> = Channel(Read, Leader);

    /// Creates a channel with the given QoS properties.
    fn create_channel(name: Name, qos: QosSpec) -> Answer<ChannelReport>
        = CreateChannel(Change, Leader);

    /// Removes a channel with all its events and proxies, and returns its last report.
    fn remove_channel(name: Name) -> Answer<ChannelReport> = RemoveChannel(Change, Leader);

    /// Removes a durable proxy. Its unsettled events are no longer kept for it.
    fn remove_proxy(channel: Name, proxy: Name) -> Answer<ChannelReport>
        = RemoveProxy(Change, Leader);

    /// Reports the own and inherited QoS properties of a channel, an admin, a proxy or a lane.
    fn qos(target: Target) -> Answer<QosReport> = Qos(Read, Leader);

    /// Sets or unsets QoS properties. If one change is invalid, none is applied.
    fn set_qos(target: Target, wish: QosSpec) -> Answer<QosSet> = SetQos(Change, Leader);

    /// Checks whether `set_qos` would succeed, and changes nothing.
    fn validate_qos(target: Target, wish: QosSpec) -> Answer<QosValidation>
        = ValidateQos(Read, Leader);

    /// Lists the consumer and supplier admins of a channel.
    fn admins(channel: Name) -> Answer<AdminList> = Admins(Read, Leader);

    /// Creates a consumer or supplier admin.
    fn create_admin(channel: Name, side: Side, name: Name, qos: QosSpec, types: Subscription)
        -> Answer<AdminChanged> = CreateAdmin(Change, Leader);

    /// Removes an admin with its proxies or lanes, and returns its last report.
    fn remove_admin(channel: Name, side: Side, name: Name) -> Answer<AdminChanged>
        = RemoveAdmin(Change, Leader);

    /// Creates a durable proxy, or returns the existing one if it matches the request.
    fn create_proxy(channel: Name, wish: ProxySpec) -> Answer<ProxyCreated>
        = CreateProxy(Idempotent, Leader);

    /// Suspends or resumes an admin, a proxy or a lane. A suspended proxy delivers nothing, and a
    /// suspended lane accepts nothing.
    fn suspend(target: Target, suspended: bool) -> Answer<Suspension> = Suspend(Change, Leader);

    /// Changes the event types that an admin or a proxy receives (OMG `subscription_change`).
    fn subscribe(target: Target, add: Vec<TypePattern>, remove: Vec<TypePattern>)
        -> Answer<Subscribed> = Subscribe(Idempotent, Leader);

    /// Lists the types of a channel's retained events (OMG `obtain_offered_types`).
    fn offered_types(channel: Name) -> Answer<OfferedTypes> = OfferedTypes(Read, Leader);

    /// Begins a backup of everything acknowledged before this request. The receiving node asks the
    /// leader for its applied index and takes the backup itself, so the other backup requests must
    /// go to the same node.
    fn backup_begin() -> Answer<BackupBegun> = BackupBegin(Read, Receiver);

    /// Lists the files of a backup. Returns `None` after a short wait if its snapshot is still
    /// being built.
    fn backup_plan(backup: u64) -> Option<BackupPlan> = BackupPlan(FollowUp, Receiver);

    /// Reads a piece of a backup's file, starting at `offset`.
    fn backup_piece(backup: u64, file: String, offset: u64) -> BackupPiece
        = BackupPiece(FollowUp, Receiver);

    /// Ends a backup and releases its snapshot.
    fn backup_end(backup: u64) -> () = BackupEnd(FollowUp, Receiver);

    /// Lists dead letters from sequence `from` on, oldest first: at most `limit`, and at most
    /// [`crate::types::limits::DEAD_LETTERS_PER_COMMAND_MAX`]. In all dead-letter operations, `channel`
    /// names the original channel or its dead-letter channel.
    fn dead_letters(channel: Name, from: Seq, limit: u32) -> Answer<DeadLetterList>
        = DeadLetters(Read, Leader);

    /// Returns a dead letter with its event.
    fn dead_letter(channel: Name, seq: Seq) -> Answer<DeadLetterDetail> = DeadLetter(Read, Leader);

    /// Republishes dead letters on their original channel, for the proxy that dead-lettered them
    /// or, with `to_all`, for all proxies.
    fn replay_letters(channel: Name, sequences: SeqRanges, to_all: bool) -> Answer<DeadLettersDone>
        = ReplayLetters(Idempotent, Leader);

    /// Defines a bridge to another cluster.
    fn define_bridge(name: Name, wish: BridgeSpec) -> Answer<BridgeReport>
        = DefineBridge(Change, Leader);

    /// Lists all bridges, sorted by name.
    fn bridges() -> Answer<BridgeList> = Bridges(Read, Leader);

    /// Pauses, resumes or reseeds a bridge. Pausing and resuming are idempotent.
    fn change_bridge(name: Name, change: BridgeChange) -> Answer<BridgeReport>
        = ChangeBridge(Idempotent, Leader);

    /// Removes a bridge and its proxies, including those at the peer if it can be reached.
    fn remove_bridge(name: Name) -> Answer<BridgeRemoved> = RemoveBridge(Change, Leader);

    /// Deletes dead letters.
    fn drop_letters(channel: Name, sequences: SeqRanges) -> Answer<DeadLettersDone>
        = DropLetters(Idempotent, Leader);

    /// Lists the clusters that exchange events through this one.
    fn clusters() -> Answer<ClusterList> = Clusters(Read, Leader);

    /// Adds, changes or removes a member cluster, and returns the new list.
    fn change_clusters(change: ClusterChange) -> Answer<ClusterList>
        = ChangeClusters(Change, Leader);

    /// Records the status report of the caller's cluster. `member` is trusted only in a request
    /// that another node forwards; otherwise the connection's token identifies the caller.
    fn report_cluster(report: ClusterReport, member: Option<TokenDigest>) -> ()
        = ReportCluster(Read, Leader);

    /// Replaces or removes the filter of a proxy, a consumer admin or a supplier admin.
    fn set_filter(target: Target, filter: Option<String>) -> Answer<FilterChanged>
        = SetFilter(Idempotent, Leader);

    /// Reports the filters of a channel's admins and proxies, with their errors.
    fn filters(channel: Name) -> Answer<ChannelFilters> = Filters(Read, Leader);

    /// Reports the filters of the legs of all bridges.
    fn bridge_filters() -> Answer<BridgeFilters> = BridgeFilters(Read, Leader);

    /// Says for each durable proxy, or for one, what became of the event `seq`, or without `seq`
    /// why the proxy is idle or behind.
    fn explain(channel: Name, seq: Option<Seq>, proxy: Option<Name>) -> Answer<ExplainReport>
        = Explain(Read, Leader);

    /// Returns one page of a channel's retained events, without consuming them.
    fn events(channel: Name, query: EventQuery) -> Answer<EventPage> = Events(Read, Leader);

    /// Returns one retained event.
    fn event(channel: Name, seq: Seq) -> Answer<RetainedEvent> = Event(Read, Leader);

    /// Settles pending events of a proxy as `skipped`: all, or those that pass `filter`. The work of
    /// one request is bounded, and the answer has the `cursor` for the next one.
    fn purge(channel: Name, proxy: Name, filter: Option<String>, cursor: Option<PurgeCursor>)
        -> Answer<Purged> = Purge(Change, Leader);

    /// Moves a proxy to `start`, by replacing it with one of the same name and settings.
    fn seek(channel: Name, proxy: Name, start: Start) -> Answer<ProxyMoved> = Seek(Change, Leader);

    /// Adds a user whose token has this digest. A repeat with the same digest succeeds.
    fn add_user(name: Name, rights: Rights, token: TokenDigest) -> Answer<UserReport>
        = AddUser(Idempotent, Leader);

    /// Changes a user's rights.
    fn change_user(name: Name, change: UserChange) -> Answer<UserReport>
        = ChangeUser(Idempotent, Leader);

    /// Gives a user a new token. The old one keeps working for `overlap_ms`. A repeat with the same
    /// digest changes nothing.
    fn rotate_user(name: Name, token: TokenDigest, overlap_ms: u64) -> Answer<UserReport>
        = RotateUser(Idempotent, Leader);

    /// Removes a user, and returns its last report.
    fn remove_user(name: Name) -> Answer<UserReport> = RemoveUser(Change, Leader);

    /// Lists the users, sorted by name.
    fn users() -> Answer<UserList> = Users(Read, Leader);

    /// Reports who the caller is and what it may do, as the receiving node sees it.
    fn whoami() -> CallerReport = Whoami(Read, Receiver);

    /// Lists the clients that are connected to any node.
    fn connections() -> Answer<ConnectionList> = Connections(Read, Leader);

    /// Lists the clients that the receiving node serves. Never forwarded.
    fn node_connections() -> Vec<ConnectionReport> = NodeConnections(Read, Receiver);

    /// Closes a client's connection, and returns its last report.
    fn close_connection(id: String) -> Answer<ConnectionReport> = CloseConnection(Change, Leader);

    /// Closes a connection of the receiving node. Never forwarded.
    fn close_node_connection(id: String) -> ConnectionReport
        = CloseNodeConnection(Change, Receiver);

    /// Creates a durable proxy with a webhook, or returns the existing one if it matches the request.
    fn create_webhook(channel: Name, wish: ProxySpec, webhook: WebhookSpec)
        -> Answer<WebhookCreated> = CreateWebhook(Idempotent, Leader);

    /// Changes the webhook of a proxy, or gives it one. The caller becomes its owner.
    fn set_webhook(channel: Name, proxy: Name, webhook: WebhookChange) -> Answer<WebhookReport>
        = SetWebhook(Idempotent, Leader);

    /// Removes the webhook of a proxy, and returns its last report. The proxy stays.
    fn remove_webhook(channel: Name, proxy: Name) -> Answer<WebhookReport>
        = RemoveWebhook(Change, Leader);

    /// Reports the webhooks of a channel, with their last answers.
    fn webhooks(channel: Name) -> Answer<WebhookList> = Webhooks(Read, Leader);

    /// Reports the event ids that a channel remembers.
    fn dedup(channel: Name) -> Answer<DedupReport> = Dedup(Read, Leader);

    /// Reports the totals and one page of the channels that the caller may see.
    fn overview(query: OverviewQuery) -> Answer<Overview> = Overview(Read, Leader);

    /// Reports all nodes with their HTTP addresses, as the receiving node reaches them.
    fn nodes() -> Answer<NodeList> = Nodes(Read, Receiver);

    /// Returns where the receiving node serves HTTP. Never forwarded.
    fn http_url() -> Option<String> = HttpUrl(Read, Receiver);

    /// Records an agent's report about its host. The first one adds the host.
    fn report_host(report: HostReport) -> HostReported = ReportHost(Read, Leader);

    /// Records the load of a member, and returns all hosts. Requires the cluster token.
    fn report_node(node: NodeId, load: HostLoad) -> HostList = ReportNode(Read, Leader);

    /// Lists the nodes and the hosts with an agent.
    fn hosts() -> Answer<HostList> = Hosts(Read, Leader);

    /// Drains a host, or ends its drain.
    fn drain_host(name: Name, drained: bool) -> Answer<HostEntry> = DrainHost(Idempotent, Leader);

    /// Forgets a host, and returns its last entry.
    fn forget_host(name: Name) -> Answer<HostEntry> = ForgetHost(Change, Leader);

    /// Returns the weights of a pool: the leader's, or else the receiving node's last ones.
    fn traffic(pool: Name) -> Answer<PoolWeights> = Traffic(Read, Receiver);

    /// Reports the channel `@system`. With `stale`, the receiving node answers from its own state.
    fn system(stale: bool) -> Answer<SystemReport> = System(Read, Leader);

    /// Publishes a node's events in `@system`. Repeats are dropped by their ids. Requires the cluster
    /// token.
    fn announce(events: Vec<SystemEvent>) -> () = Announce(Read, Leader);
}

impl AdminServiceRequest {
    /// Whether this request changes the cluster.
    #[doc(hidden)]
    pub fn is_change(&self) -> bool {
        self.kind().changes()
    }

    /// The names of all operations, in camel case.
    #[doc(hidden)]
    pub fn operation_names() -> &'static [&'static str] {
        Operation::NAMES
    }

    /// Whether the client may repeat this request.
    pub(crate) fn kind(&self) -> Kind {
        match self {
            // A second reseed would undo the first contact that followed the first reseed.
            Self::ChangeBridge { change: BridgeChange::Reseed, .. } => Kind::Change,
            other => other.operation().kind(),
        }
    }

    /// Whether only the leader can execute this request.
    #[doc(hidden)]
    pub fn needs_leader(&self) -> bool {
        match self {
            Self::Status { stale: true } | Self::System { stale: true } => false,
            Self::Overview { query } => !query.stale,
            other => other.operation().runs_on() == RunsOn::Leader,
        }
    }
}

impl AdminServiceClient {
    /// Starts a client on a stream whose handshake is done. Not generic, so that tarpc's client and
    /// the JSON codec are compiled once.
    pub(crate) fn start(stream: Box<dyn AdminStream>) -> AdminServiceClient {
        AdminServiceClient::new(Config::default(), client_transport(stream)).spawn()
    }
}
