//! The table of admin operations. The protocol, the client's methods, and the server's rights
//! are expanded from it. The server calls their handlers in its `operations/admin/dispatch.rs`.
//!
//! | part of a row | meaning | its names are those of |
//! |---|---|---|
//! | `pub` | `AdminClient` gets this method, in which `&name` is borrowed. With `priv` it is written by hand, if there is one | `client/admin/generated.rs` |
//! | `wish as spec` | an argument that has another name on the wire | |
//! | `= Variant` | the name in camel case, as tarpc spells it | |
//! | `kind`, `on` | whether a client may repeat it, and the node that executes it | `service.rs` |
//! | `since` | only in a row that not every peer knows: the protocol version that it needs, if any, and the feature that an error names | `wire/features.rs` |
//! | `needs` | the right or role of the caller | the server's `core/access/need.rs` |
//!
//! The names of operations and arguments are part of the wire format. A new row goes at the end.

/// Passes the table to the macro `$expand`.
#[doc(hidden)]
#[macro_export]
macro_rules! admin_operations { ($expand:ident) => { $expand! {
    /// Reports the nodes, channels, ledgers and bridges. With `stale`, the receiving node answers
    /// from its own state, even without a leader.
    pub fn status(stale: bool) -> Answer<ClusterStatus> = Status {
        kind: Read, on: leader_unless(*stale), needs: Monitor
    }

    /// Reports the receiving node alone. Never forwarded.
    pub fn node_status() -> NodeReport = NodeStatus {
        kind: Read, on: Receiver, needs: Monitor
    }

    /// Commits a checkpoint and compares the state of all nodes at it.
    pub fn audit() -> Answer<Audit> = Audit {
        kind: Read, on: Leader, needs: Monitor
    }

    /// Commits a checkpoint and returns its log index.
    pub fn checkpoint() -> u64 = Checkpoint {
        kind: Read, on: Leader, needs: Monitor
    }

    /// Returns the receiving node's audit result for the checkpoint at log index `index`, once it
    /// has applied that entry. Never forwarded.
    pub fn node_audit(index: u64) -> NodeAudit = NodeAudit {
        kind: Read, on: Receiver, needs: Monitor
    }

    /// Lists the members and their roles.
    pub fn cluster() -> Answer<Members> = Cluster {
        kind: Read, on: Leader, needs: Monitor
    }

    /// Returns the cluster's id and members as the receiving node knows them. Without the role `monitor`,
    /// their peer and admin addresses are empty.
    pub fn cluster_info() -> ClusterInfo = ClusterInfo {
        kind: Read, on: Receiver, needs: Nothing
    }

    /// Adds a node as a learner. If `member.id` is 0 the answer has a new id; otherwise it must be
    /// the id from an earlier join, and the member's addresses are updated. Requires the cluster
    /// token.
    pub fn join(member: Member) -> Joined = Join {
        kind: Idempotent, on: Leader, needs: Node
    }

    /// Promotes a learner that has caught up to voter. Requires the cluster token.
    pub fn promote(node: NodeId) -> Answer<Members> = Promote {
        kind: Idempotent, on: Leader, needs: Node
    }

    /// Removes a member. Its id is never used again.
    pub fn remove(node: NodeId) -> Answer<Members> = Remove {
        kind: Change, on: Leader, needs: Operator
    }

    /// Makes the receiving node leave the cluster and stop. Never forwarded.
    pub fn leave() -> Answer<Members> = Leave {
        kind: Change, on: Receiver, needs: Operator
    }

    /// Transfers leadership to the voter `to`, or to the most up-to-date one. If no other node leads in
    /// time, the outcome is unknown, because the transfer may still complete.
    pub fn transfer(to: Option<NodeId>) -> Answer<Transferred> = Transfer {
        kind: Change, on: Leader, needs: Operator
    }

    /// Lists all channels, sorted by name.
    pub fn channels() -> Answer<ChannelList> = Channels {
        kind: Read, on: Leader, needs: AnyUser
    }

    /// Reports one channel with its ledger and proxies.
    pub fn channel(&name: Name) -> Answer<ChannelReport> = Channel {
        kind: Read, on: Leader, needs: View(name)
    }

    /// Creates a channel with the given QoS properties.
    priv fn create_channel(name: Name, qos: QosSpec) -> Answer<ChannelReport> = CreateChannel {
        kind: Change, on: Leader, needs: manage(name)
    }

    /// Removes a channel with all its events and proxies, and returns its last report.
    pub fn remove_channel(&name: Name) -> Answer<ChannelReport> = RemoveChannel {
        kind: Change, on: Leader, needs: manage(name)
    }

    /// Removes a durable proxy, and returns the channel's new report. Its unsettled events are no longer
    /// kept for it.
    pub fn remove_proxy(&channel: Name, &proxy: Name) -> Answer<ChannelReport> = RemoveProxy {
        kind: Change, on: Leader, needs: of_removal(channel, proxy)
    }

    /// Reports the own and inherited QoS properties of a channel, an admin, a proxy or a lane.
    pub fn qos(&target: Target) -> Answer<QosReport> = Qos {
        kind: Read, on: Leader, needs: View(target.channel())
    }

    /// Sets or unsets QoS properties. If one change is invalid, none is applied.
    priv fn set_qos(target: Target, wish as spec: QosSpec) -> Answer<QosSet> = SetQos {
        kind: Change, on: Leader, needs: manage(target.channel())
    }

    /// Checks whether `set_qos` would succeed, and changes nothing.
    pub fn validate_qos(&target: Target, &wish as spec: QosSpec) -> Answer<QosValidation> = ValidateQos {
        kind: Read, on: Leader, needs: View(target.channel())
    }

    /// Lists the consumer and supplier admins of a channel.
    pub fn admins(&channel: Name) -> Answer<AdminList> = Admins {
        kind: Read, on: Leader, needs: View(channel)
    }

    /// Creates a consumer or supplier admin.
    priv fn create_admin(channel: Name, side: Side, name: Name, qos: QosSpec, types: Subscription)
        -> Answer<AdminChanged> = CreateAdmin {
        kind: Change, on: Leader, needs: manage(channel)
    }

    /// Removes an admin with its proxies or lanes, and returns its last report.
    pub fn remove_admin(&channel: Name, side: Side, &name: Name) -> Answer<AdminChanged> = RemoveAdmin {
        kind: Change, on: Leader, needs: manage(channel)
    }

    /// Creates a durable proxy, or returns the existing one if it matches the request.
    pub fn create_proxy(&channel: Name, &wish as spec: ProxySpec) -> Answer<ProxyCreated> = CreateProxy {
        kind: Idempotent, on: Leader, needs: of_creation(channel, spec)
    }

    /// Suspends or resumes an admin, a proxy or a lane. A suspended proxy delivers nothing, and a
    /// suspended lane accepts nothing.
    pub fn suspend(&target: Target, suspended: bool) -> Answer<Suspension> = Suspend {
        kind: Change, on: Leader, needs: manage(target.channel())
    }

    /// Changes the event types that an admin or a proxy receives (OMG `subscription_change`).
    priv fn subscribe(target: Target, add: Vec<TypePattern>, remove: Vec<TypePattern>)
        -> Answer<Subscribed> = Subscribe {
        kind: Idempotent, on: Leader, needs: manage(target.channel())
    }

    /// Lists the types of a channel's retained events (OMG `obtain_offered_types`).
    pub fn offered_types(&channel: Name) -> Answer<OfferedTypes> = OfferedTypes {
        kind: Read, on: Leader, needs: View(channel)
    }

    /// Begins a backup of everything acknowledged before this request. The receiving node asks the
    /// leader for its applied index and takes the backup itself, so the other backup requests must
    /// go to the same node.
    pub fn backup_begin() -> Answer<BackupBegun> = BackupBegin {
        kind: Read, on: Receiver, needs: Operator
    }

    /// Lists the files of a backup. Returns `None` after a short wait if its snapshot is still
    /// being built.
    pub fn backup_plan(backup: u64) -> Option<BackupPlan> = BackupPlan {
        kind: FollowUp, on: Receiver, needs: Operator
    }

    /// Reads a piece of a backup's file, starting at `offset`.
    priv fn backup_piece(backup: u64, file: String, offset: u64) -> BackupPiece = BackupPiece {
        kind: FollowUp, on: Receiver, needs: Operator
    }

    /// Ends a backup and releases its snapshot.
    pub fn backup_end(backup: u64) -> () = BackupEnd {
        kind: FollowUp, on: Receiver, needs: Operator
    }

    /// Lists dead letters from sequence `from` on, oldest first: at most `limit`, and at most
    /// [`crate::types::limits::DEAD_LETTERS_PER_COMMAND_MAX`]. In all dead-letter operations, `channel`
    /// names the original channel or its dead-letter channel.
    pub fn dead_letters(&channel: Name, from: Seq, limit: u32) -> Answer<DeadLetterList> = DeadLetters {
        kind: Read, on: Leader, needs: Letters(CONSUME_OR_MANAGE, channel, None)
    }

    /// Returns a dead letter with its event.
    pub fn dead_letter(&channel: Name, seq: Seq) -> Answer<DeadLetterDetail> = DeadLetter {
        kind: Read, on: Leader, needs: Letters(CONSUME, channel, None)
    }

    /// Republishes dead letters on their original channel, for the proxy that dead-lettered them
    /// or, with `to_all`, for all proxies.
    priv fn replay_letters(channel: Name, sequences: SeqRanges, to_all: bool)
        -> Answer<DeadLettersDone> = ReplayLetters {
        kind: Idempotent, on: Leader, needs: manage(channel)
    }

    /// Defines a bridge to another cluster.
    pub fn define_bridge(&name: Name, &wish as spec: BridgeSpec) -> Answer<BridgeReport> = DefineBridge {
        kind: Change, on: Leader, needs: Operator
    }

    /// Lists all bridges, sorted by name.
    pub fn bridges() -> Answer<BridgeList> = Bridges {
        kind: Read, on: Leader, needs: Monitor
    }

    /// Pauses, resumes or reseeds a bridge. Pausing and resuming are idempotent.
    pub fn change_bridge(&name: Name, change: BridgeChange) -> Answer<BridgeReport> = ChangeBridge {
        kind: Idempotent, on: Leader, needs: Operator
    }

    /// Removes a bridge and its proxies. The answer names those that may remain at the peer.
    pub fn remove_bridge(&name: Name) -> Answer<BridgeRemoved> = RemoveBridge {
        kind: Change, on: Leader, needs: Operator
    }

    /// Deletes dead letters.
    priv fn drop_letters(channel: Name, sequences: SeqRanges) -> Answer<DeadLettersDone> = DropLetters {
        kind: Idempotent, on: Leader, needs: manage(channel)
    }

    /// Lists the clusters that exchange events through this one.
    pub fn clusters() -> Answer<ClusterList> = Clusters {
        kind: Read, on: Leader, needs: Monitor
    }

    /// Adds, changes or removes a member cluster, and returns the new list.
    priv fn change_clusters(change: ClusterChange) -> Answer<ClusterList> = ChangeClusters {
        kind: Change, on: Leader, needs: Operator
    }

    /// Records the status report of the caller's cluster. `member` is trusted only in a request
    /// that another node forwards; otherwise the connection's token identifies the caller.
    priv fn report_cluster(report: ClusterReport, member: Option<TokenDigest>) -> () = ReportCluster {
        kind: Read, on: Leader, needs: Report
    }

    /// Replaces or removes the filter of a proxy, a consumer admin or a supplier admin.
    priv fn set_filter(target: Target, filter: Option<String>) -> Answer<FilterChanged> = SetFilter {
        kind: Idempotent, on: Leader, needs: manage(target.channel())
    }

    /// Reports the filters of a channel's admins and proxies, with their errors.
    pub fn filters(&channel: Name) -> Answer<ChannelFilters> = Filters {
        kind: Read, on: Leader, needs: View(channel)
    }

    /// Reports the filters of the legs of all bridges.
    pub fn bridge_filters() -> Answer<BridgeFilters> = BridgeFilters {
        kind: Read, on: Leader, needs: Monitor
    }

    /// Says for each durable proxy, or for one, what became of the event `seq`, or without `seq`
    /// why the proxy is idle or behind.
    priv fn explain(channel: Name, seq: Option<Seq>, proxy: Option<Name>) -> Answer<ExplainReport> = Explain {
        kind: Read, on: Leader, needs: of_explanation(channel, *seq, proxy.as_ref())
    }

    /// Returns one page of a channel's retained events, without consuming them.
    priv fn events(channel: Name, query: EventQuery) -> Answer<EventPage> = Events {
        kind: Read, on: Leader, needs: of_query(channel, query)
    }

    /// Returns one retained event. The rejection says why there is none.
    pub fn event(&channel: Name, seq: Seq) -> Answer<RetainedEvent> = Event {
        kind: Read, on: Leader, needs: Read(channel)
    }

    /// Settles pending events of a proxy as `skipped`: all, or those that pass `filter`. The work of
    /// one request is bounded, and the answer has the `cursor` for the next one.
    priv fn purge(channel: Name, proxy: Name, filter: Option<String>, cursor: Option<PurgeCursor>)
        -> Answer<Purged> = Purge {
        kind: Change, on: Leader, needs: manage(channel)
    }

    /// Moves a proxy back into history or forward, so that every retained event from `start` on is pending.
    /// The proxy gets a new id and a new ledger.
    pub fn seek(&channel: Name, &proxy: Name, start: Start) -> Answer<ProxyMoved> = Seek {
        kind: Change, on: Leader, needs: manage(channel)
    }

    /// Adds a user whose token has this digest. A repeat with the same digest succeeds.
    priv fn add_user(name: Name, rights: Rights, token: TokenDigest) -> Answer<UserReport> = AddUser {
        kind: Idempotent, on: Leader, needs: Operator
    }

    /// Changes a user's rights. If they become narrower, the user's connections are closed.
    pub fn change_user(&name: Name, &change: UserChange) -> Answer<UserReport> = ChangeUser {
        kind: Idempotent, on: Leader, needs: Operator
    }

    /// Gives a user a new token. The old one keeps working for `overlap_ms`. A repeat with the same
    /// digest changes nothing.
    priv fn rotate_user(name: Name, token: TokenDigest, overlap_ms: u64) -> Answer<UserReport> = RotateUser {
        kind: Idempotent, on: Leader, needs: Operator
    }

    /// Removes a user, which revokes its tokens, and returns its last report.
    pub fn remove_user(&name: Name) -> Answer<UserReport> = RemoveUser {
        kind: Change, on: Leader, needs: Operator
    }

    /// Lists the users, sorted by name.
    pub fn users() -> Answer<UserList> = Users {
        kind: Read, on: Leader, needs: Monitor
    }

    /// Reports who the caller is and what it may do, as the receiving node sees it.
    pub fn whoami() -> CallerReport = Whoami {
        kind: Read, on: Receiver, needs: AnyUser
    }

    /// Lists the connections of all clients to all nodes, and the nodes that did not answer.
    pub fn connections() -> Answer<ConnectionList> = Connections {
        kind: Read, on: Leader, needs: Monitor
    }

    /// Lists the clients that the receiving node serves. Never forwarded.
    priv fn node_connections() -> Vec<ConnectionReport> = NodeConnections {
        kind: Read, on: Receiver, needs: Monitor
    }

    /// Closes a client's connection, and returns its last report.
    priv fn close_connection(id: String) -> Answer<ConnectionReport> = CloseConnection {
        kind: Change, on: Leader, needs: Operator
    }

    /// Closes a connection of the receiving node. Never forwarded.
    priv fn close_node_connection(id: String) -> ConnectionReport = CloseNodeConnection {
        kind: Change, on: Receiver, needs: Operator
    }

    /// Creates a durable proxy whose events are posted to a URL, or returns the existing one if it matches
    /// the request. The caller needs `consume` and `manage`, and owns the new webhook.
    pub fn create_webhook(&channel: Name, wish as spec: ProxySpec, webhook: WebhookSpec)
        -> Answer<WebhookCreated> = CreateWebhook {
        kind: Idempotent, on: Leader, needs: Webhook(channel)
    }

    /// Changes the webhook of a proxy, or gives it one. Pending events stay. The caller needs `consume` and
    /// `manage`, and becomes the owner.
    pub fn set_webhook(&channel: Name, &proxy: Name, webhook: WebhookChange)
        -> Answer<WebhookReport> = SetWebhook {
        kind: Idempotent, on: Leader, needs: Webhook(channel)
    }

    /// Removes the webhook of a proxy, and returns its last report. The proxy stays.
    pub fn remove_webhook(&channel: Name, &proxy: Name) -> Answer<WebhookReport> = RemoveWebhook {
        kind: Change, on: Leader, needs: manage(channel)
    }

    /// Reports the webhooks of a channel, with their last answers.
    pub fn webhooks(&channel: Name) -> Answer<WebhookList> = Webhooks {
        kind: Read, on: Leader, needs: View(channel)
    }

    /// Reports how many ids a channel remembers, and how many it has forgotten early.
    pub fn dedup(&channel: Name) -> Answer<DedupReport> = Dedup {
        kind: Read, on: Leader, needs: View(channel)
    }

    /// Reports the totals and one page of the channels that the caller may see.
    pub fn overview(&query: OverviewQuery) -> Answer<Overview> = Overview {
        kind: Read, on: leader_unless(query.stale), needs: AnyUser
    }

    /// Reports all nodes with their HTTP addresses, even while there is no leader.
    pub fn nodes() -> Answer<NodeList> = Nodes {
        kind: Read, on: Receiver, needs: Monitor
    }

    /// Returns where the receiving node serves HTTP. Never forwarded.
    priv fn http_url() -> Option<String> = HttpUrl {
        kind: Read, on: Receiver, needs: Monitor
    }

    /// Records a host's load and health. The first report adds the host. Give the client a patience of
    /// about a second, so that it leaves a leader that hangs before the next one counts the host as down.
    pub fn report_host(&report: HostReport) -> HostReported = ReportHost {
        kind: Read, on: Leader, needs: Host(&report.name)
    }

    /// Records the load of a member, and returns all hosts. Requires the cluster token.
    priv fn report_node(node: NodeId, load: HostLoad) -> HostList = ReportNode {
        kind: Read, on: Leader, needs: Node
    }

    /// Lists the nodes and the hosts with an agent.
    pub fn hosts() -> Answer<HostList> = Hosts {
        kind: Read, on: Leader, needs: Monitor
    }

    /// Drains a host, or ends its drain.
    priv fn drain_host(name: Name, drained: bool) -> Answer<HostEntry> = DrainHost {
        kind: Idempotent, on: Leader, needs: Operator
    }

    /// Forgets a host and its drain, and returns its last entry. If its agent runs, it joins again.
    pub fn forget_host(&name: Name) -> Answer<HostEntry> = ForgetHost {
        kind: Change, on: Leader, needs: Operator
    }

    /// Returns the weights of a pool: the leader's, or without one the receiving node's last, whose age is
    /// the answer's `stale_ms`.
    pub fn traffic(&pool: Name) -> Answer<PoolWeights> = Traffic {
        kind: Read, on: Receiver, needs: Monitor
    }

    /// Reports the channel `@system`. With `stale`, the receiving node answers from its own state.
    priv fn system(stale: bool) -> Answer<SystemReport> = System {
        kind: Read, on: leader_unless(*stale), needs: AnyUser
    }

    /// Publishes a node's events in `@system`. Repeats are dropped by their ids. Requires the cluster
    /// token.
    priv fn announce(events: Vec<SystemEvent>) -> () = Announce {
        kind: Read, on: Leader, needs: Node
    }

    /// Like `filters`, for one proxy. The answer lists no admin and no other proxy.
    pub fn proxy_filters(&channel: Name, &proxy: Name) -> Answer<ChannelFilters> = ProxyFilters {
        kind: Read, on: Leader, needs: View(channel)
    }

    /// Returns the labels of a channel.
    pub fn labels(&channel: Name) -> Answer<ChannelLabels> = Labels {
        kind: Read, on: Leader, needs: View(channel)
    }

    /// Sets and removes labels of a channel, all or none, and returns all its labels.
    pub fn change_labels(&channel: Name, &labels: LabelChanges) -> Answer<ChannelLabels> = ChangeLabels {
        kind: Idempotent, on: Leader, needs: manage(channel)
    }

    /// Counts the pending events of a channel's proxies by state, or those of one proxy.
    pub fn backlogs(&channel: Name, proxy: Option<Name>) -> Answer<BacklogList> = Backlogs {
        kind: Read, on: Leader, needs: View(channel)
    }

    /// Lists one page of the proxies that match, in the channels that the caller may see.
    pub fn find_proxies(&search: ProxySearch) -> Answer<ProxiesFound> = FindProxies {
        kind: Read, on: Leader, needs: AnyUser
    }

    /// Gives a user an access key. A repeat with the same key succeeds.
    priv fn add_access_key(name: Name, key: AccessKey) -> Answer<AccessKeyReport> = AddAccessKey {
        kind: Idempotent, on: Leader, needs: Operator
    }

    /// Lists the access keys of one user, or of all.
    pub fn access_keys(name: Option<Name>) -> Answer<AccessKeyList> = AccessKeys {
        kind: Read, on: Leader, needs: Monitor
    }

    /// Revokes an access key, and returns its last report. With `name`, it must be that user's.
    pub fn remove_access_key(name: Option<Name>, id: String) -> Answer<AccessKeyReport> = RemoveAccessKey {
        kind: Change, on: Leader, needs: Operator
    }

    /// Changes a bridge, all or nothing. The legs that stay keep their waiting events.
    pub fn update_bridge(&name: Name, &update: BridgeUpdate) -> Answer<BridgeUpdated> = UpdateBridge {
        kind: Change, on: Leader, needs: Operator
    }

    /// Asks the peer of a bridge whether it would let the bridge run, for up to a few seconds.
    pub fn check_bridge(&name: Name) -> Answer<BridgeCheck> = CheckBridge {
        kind: Read, on: Leader, needs: Operator
    }

    /// Reports what `bridges` lacks: whether the lag is known, and the events that were lost.
    pub fn bridge_details() -> Answer<BridgeDetailList> = BridgeDetails {
        kind: Read, on: Leader, needs: Monitor
    }

    /// Gives a member cluster the token with this digest. The old one keeps working for `overlap_ms`.
    /// A repeat with the same digest changes nothing.
    pub fn rotate_cluster(&name: Name, token: TokenDigest, overlap_ms: u64) -> Answer<MemberDetails> = RotateCluster {
        kind: Idempotent, on: Leader, needs: Operator
    }

    /// Says whether a member cluster may pass on the events of other clusters.
    pub fn permit_relay(&name: Name, relay: bool) -> Answer<MemberDetails> = PermitRelay {
        kind: Idempotent, on: Leader, needs: Operator
    }

    /// Reports what `clusters` lacks: which members may relay, and which have two tokens.
    pub fn member_details() -> Answer<MemberDetailList> = MemberDetails {
        kind: Read, on: Leader, needs: Monitor
    }

    /// Tells the bridge of another cluster about its legs, as far as the caller may use them.
    #[doc(hidden)]
    pub fn peer_legs(legs: Vec<LegQuery>, known_as: Option<Name>) -> Answer<PeerLegs> = PeerLegs {
        kind: Read, on: Leader, needs: Nothing
    }

    /// Changes the proxy of another cluster's import, and limits it to the events for `known_as`.
    #[doc(hidden)]
    pub fn update_import(&channel: Name, &proxy: Name, &update: ProxyUpdate, known_as: Option<Name>) -> () = UpdateImport {
        kind: Idempotent, on: Leader, needs: Bridge(Right::Consume, channel)
    }

    /// Removes the proxy of another cluster's import.
    #[doc(hidden)]
    pub fn remove_import(&channel: Name, &proxy: Name) -> () = RemoveImport {
        kind: Idempotent, on: Leader, needs: Bridge(Right::Consume, channel)
    }

    /// Says that the agent of a load balancer has current weights of a pool, or that it stops.
    #[doc(hidden)]
    pub fn report_balancer(&name: Name, &pool: Name, stops: bool) -> () = ReportBalancer {
        kind: Read, on: Leader, needs: Monitor
    }

    /// Lists one page of a proxy's jobs: by default those that are running, retrying or delayed.
    pub fn jobs(&channel: Name, &proxy: Name, query: JobQuery) -> Answer<JobPage> = Jobs {
        kind: Read, on: Leader, needs: View(channel)
    }

    /// Ends the leases of jobs, or their waits for a retry. No failure is counted.
    pub fn retry_jobs(&channel: Name, &proxy: Name, seqs: Vec<Seq>) -> Answer<JobsChanged> = RetryJobs {
        kind: Change, on: Leader, needs: manage(channel)
    }

    /// Makes pending events dead letters, whose reason has the caller, `reason` and their last error.
    pub fn give_up_jobs(&channel: Name, &proxy: Name, seqs: Vec<Seq>, reason: Option<String>)
        -> Answer<JobsChanged> = GiveUpJobs {
        kind: Change, on: Leader, needs: manage(channel)
    }

    /// Like `dead_letters`, for those that match.
    pub fn find_letters(&channel: Name, &filter: DeadLetterFilter, from: Seq, limit: u32)
        -> Answer<DeadLettersFound> = FindLetters {
        kind: Read, on: Leader, needs: of_letters(channel, filter)
    }

    /// Returns the past of events that came from another channel. With `stale`, the receiving node answers.
    #[doc(hidden)]
    pub fn provenances(&channel: Name, seqs: Vec<Seq>, stale: bool) -> Provenances = Provenances {
        kind: Read, on: leader_unless(*stale), needs: Read(channel)
    }

    /// Starts a move task. The caller also needs `publish` on each destination.
    #[doc(hidden)]
    pub fn start_move(&spec: MoveSpec) -> () = StartMove {
        kind: Idempotent, on: Leader, needs: Need::to_read(&spec.source.channel, Some(&spec.source.proxy))
    }

    /// Lists the move tasks of a proxy, newest first.
    #[doc(hidden)]
    pub fn move_tasks(&source: QueueName) -> Vec<MoveTask> = MoveTasks {
        kind: Read, on: Leader, needs: View(&source.channel)
    }

    /// Cancels a move task unless it has ended, and returns it if it exists.
    #[doc(hidden)]
    pub fn cancel_move(&source: QueueName, id: u64) -> Option<MoveTask> = CancelMove {
        kind: Idempotent, on: Leader, needs: Need::to_read(&source.channel, Some(&source.proxy))
    }

    /// Creates or replaces a schedule. Its counts and a pause stay, and so does its next time if
    /// expression and zone are the same.
    pub fn set_schedule(&channel: Name, &name: Name, &spec: ScheduleSpec) -> Answer<ScheduleReport> = SetSchedule {
        kind: Idempotent, on: Leader, needs: Schedule(channel)
    }

    /// Pauses a schedule, or resumes it with its next time from now.
    pub fn pause_schedule(&channel: Name, &name: Name, paused: bool) -> Answer<ScheduleReport> = PauseSchedule {
        kind: Idempotent, on: Leader, needs: if *paused { manage(channel) } else { Schedule(channel) }
    }

    /// Removes a schedule. Its events stay.
    pub fn remove_schedule(&channel: Name, &name: Name) -> Answer<ScheduleReport> = RemoveSchedule {
        kind: Change, on: Leader, needs: manage(channel)
    }

    /// Reports a schedule, with its event for a caller with `consume`.
    pub fn schedule(&channel: Name, &name: Name) -> Answer<ScheduleReport> = Schedule {
        kind: Read, on: Leader, needs: View(channel)
    }

    /// Lists the schedules of one channel, or of all that the caller may see.
    pub fn schedules(channel: Option<Name>) -> Answer<ScheduleList> = Schedules {
        kind: Read, on: Leader, needs: channel.as_ref().map_or(AnyUser, View)
    }

    /// Like `events`, for the last event of each subject in a channel with `keep_last`. Every page reaches
    /// to the channel's current end, so a subject that changes between two pages is listed again.
    pub fn subjects(&channel: Name, &query: EventQuery) -> Answer<EventPage> = Subjects {
        kind: Read, on: Leader, needs: of_query(channel, query)
    }

    /// Returns the last event of a subject once it is above `after`, or no event after `wait_ms`.
    priv fn last_of_subject(channel: Name, subject: String, after: Seq, wait_ms: u64) -> Answer<EventPage> = LastOfSubject {
        kind: Read, on: Leader, needs: Read(channel)
    }

    /// Cancels the delayed event of a subject, and forgets its last one.
    priv fn cancel_subject(channel: Name, subject: String) -> Answer<SubjectCancelled> = CancelSubject {
        kind: Change, on: Leader, needs: AnyOf(&[Right::Publish], channel)
    }

    /// Sets the cluster's time to the median of the nodes' clocks, also backwards. Leases, timeouts and
    /// delays keep their lengths. With `dry_run`, it only reports what would change.
    pub fn set_time(dry_run: bool) -> Answer<TimeChange> = SetTime {
        kind: Idempotent, on: Leader, needs: Operator
    }

    /// Cancels every pending event of a subject, and forgets its last one.
    priv fn cancel_pending(channel: Name, subject: String) -> Answer<SubjectCancelled> = CancelPending {
        kind: Change, on: Leader, needs: AnyOf(&[Right::Publish], channel)
    }

    /// Counts the last values that a channel keeps.
    #[doc(hidden)]
    pub fn count_last_values(&channel: Name) -> u64 = CountLastValues {
        kind: Read, on: Leader, needs: View(channel)
    }

    /// Publishes a schedule's event now, under an id of its own, also while it is paused or its last event
    /// is pending. Its times stay as they are.
    pub fn run_schedule(&channel: Name, &name: Name) -> Answer<ScheduleReport> = RunSchedule {
        kind: Change, on: Leader, needs: Schedule(channel)
    }

    /// Reports the schedules whose times get no events.
    pub fn stalled_schedules() -> Answer<ScheduleStallList> = StalledSchedules {
        kind: Read, on: Leader, needs: Monitor
    }

    /// Makes delayed jobs due now. A start time belongs to the event, so this holds for all consumers of the
    /// channel.
    pub fn start_jobs(&channel: Name, &proxy: Name, seqs: Vec<Seq>) -> Answer<JobsChanged> = StartJobs {
        kind: Change, on: Leader, needs: manage(channel)
    }

    /// Like `retry_jobs`, but leaves out the jobs that do not wait for a retry, so it ends no lease.
    pub fn retry_waiting_jobs(&channel: Name, &proxy: Name, seqs: Vec<Seq>) -> Answer<JobsChanged> = RetryWaitingJobs {
        kind: Change, on: Leader, needs: manage(channel)
    }

    /// Reads the id, type and key of retained events. A caller without `consume` gets none.
    #[doc(hidden)]
    pub fn identities(&channel: Name, seqs: Vec<Seq>) -> Answer<IdentityPage> = Identities {
        kind: Read, on: Leader, needs: View(channel)
    }

    /// Creates a quota, or replaces all of it. A limit below the present use refuses only what is new, but
    /// history beyond `max_bytes` is trimmed at once.
    pub fn set_quota(&name: Name, &spec: QuotaSpec) -> Answer<QuotaReport> = SetQuota {
        kind: Idempotent, on: Leader, needs: Operator
    }

    /// Removes a quota, and returns its last report.
    pub fn remove_quota(&name: Name) -> Answer<QuotaReport> = RemoveQuota {
        kind: Change, on: Leader, needs: Operator
    }

    /// Lists the quotas with their use. A caller without a role gets those of its own channels.
    pub fn quotas() -> Answer<QuotaList> = Quotas {
        kind: Read, on: Leader, needs: AnyUser
    }

    /// Removes the lanes of another cluster's bridge, as far as the caller may use them. `leaving` is that
    /// cluster, if it has no other bridge to this one: its report and its unused admins then go too.
    #[doc(hidden)]
    pub fn forget_bridge(tag: u64, leaving: Option<ClusterId>) -> () = ForgetBridge {
        kind: Idempotent, on: Leader, needs: Nothing
    }

    /// Like `remove_proxy`, without the report of the channel and all its other proxies.
    #[doc(hidden)]
    pub fn delete_proxy(&channel: Name, &proxy: Name) -> () = DeleteProxy {
        kind: Change, on: Leader, needs: of_removal(channel, proxy)
    }

    /// Says what these requests would lose or stop if they were made in this order, and changes nothing.
    /// For `Events`, it says whether the start is still retained. The caller must be allowed to see what
    /// each request is about.
    pub fn forecast(requests: Vec<AdminServiceRequest>) -> Answer<Forecast> = Forecast {
        kind: Read, on: Leader, needs: AnyUser
    }

    /// Makes changes to quotas, bridges and existing channels in one step, all or none. With `accepted`,
    /// it refuses a kind of loss that is not listed for its channel. The caller needs each request's rights.
    #[doc(hidden)]
    pub fn redefine(requests: Vec<AdminServiceRequest>, accepted: Option<AcceptedLosses>) -> Answer<Redefined> = Redefine {
        kind: Change, on: Leader, needs: AnyUser
    }

    /// Reports how many of a channel's retained events have their records in memory, and how many only on disk.
    pub fn records(&channel: Name) -> Answer<RecordsReport> = Records {
        kind: Read, on: Leader, needs: View(channel)
    }

    /// Settles jobs as `skipped`, whether they wait or run. A worker that runs one can no longer renew its
    /// lease or publish with it.
    pub fn cancel_jobs(&channel: Name, &proxy: Name, seqs: Vec<Seq>) -> Answer<JobsCancelled> = CancelJobs {
        kind: Idempotent, on: Leader, needs: of_cancellation(channel, proxy)
    }

    /// Like `cancel_jobs`, for the pending job with this CloudEvents id. A long backlog is searched page by
    /// page, so repeat it while the answer has `next`.
    pub fn cancel_job_by_id(&channel: Name, &proxy: Name, id: String, from: Option<Seq>)
        -> Answer<JobsCancelled> = CancelJobById {
        kind: Idempotent, on: Leader, needs: of_cancellation(channel, proxy)
    }

    /// Reads some retained events of `from..end`, and records those that no member has as lost. With `dry_run`,
    /// it only reports them. Repeat it while the answer has `next`.
    #[doc(hidden)]
    pub fn give_up_lost(&channel: Name, from: Seq, end: Option<Seq>, dry_run: bool) -> Answer<EventsLost> = GiveUpLost {
        kind: Change, on: Leader, needs: manage(channel)
    }

    /// Whether a backup that has a plan may have events that were removed before it began.
    #[doc(hidden)]
    pub fn backup_has_removed(backup: u64) -> bool = BackupHasRemoved {
        kind: FollowUp, on: Receiver, needs: Operator
    }

    /// Records the stack trace with which these jobs have just failed.
    #[doc(hidden)]
    pub fn record_stack_trace(&channel: Name, &proxy: Name, seqs: Vec<Seq>, text: String) -> () = RecordStackTrace {
        kind: Idempotent, on: Leader, needs: Need::to_read(channel, Some(proxy))
    }

    /// Says what state a job is in, after waiting for up to `wait_ms` until it has ended.
    priv fn job_status(channel: Name, proxy: Name, job: JobRef, results: Option<Name>, wait_ms: u64)
        -> Answer<JobStatus> = JobStatus {
        kind: Read, on: Leader, needs: OnProxy(&[Right::Publish, Right::Consume], channel, proxy)
    }

    /// Like `cancel_jobs`, for the job that `job_status` finds. Without a sequence, it cancels all pending jobs with
    /// the id. It never cancels a job with another id.
    pub fn cancel_job(&channel: Name, &proxy: Name, &job: JobRef) -> Answer<JobsCancelled> = CancelJob {
        kind: Idempotent, on: Leader, needs: of_cancellation(channel, proxy)
    }

    /// Reads applied log entries after the index `after`, in the form in which an archive stores them. Without
    /// that index, or if the log does not have it, the piece has no entries and says where the log ends.
    #[doc(hidden)]
    pub fn backup_log(after: Option<u64>) -> Answer<BackupPiece> = BackupLog {
        kind: Read, on: Leader, needs: Operator
    }

    /// Records how far an archive reaches.
    #[doc(hidden)]
    pub fn note_archive(url: String, progress: ArchiveProgress) -> () = NoteArchive {
        kind: Read, on: Leader, needs: Operator
    }

    /// Stops reporting the lag of an archive, and keeping the log for it. The archive itself stays.
    pub fn forget_archive(url: String) -> () = ForgetArchive {
        kind: Change, on: Leader, needs: Operator
    }

    /// From now on, only this proxy gets the events of a lane.
    #[doc(hidden)]
    pub fn restrict_lane(&channel: Name, &proxy: Name, lane: LaneId) -> () = RestrictLane {
        kind: Idempotent, on: Leader, needs: manage(channel)
    }

    /// Returns one page of a key's events, oldest first, and its version. The channel needs `index_keys=true`.
    pub fn key_events(&channel: Name, &query: KeyQuery) -> Answer<KeyPage> = KeyEvents {
        kind: Read, on: Leader, needs: Read(channel)
    }

    /// Erases some of the selected events, or with `dry_run` counts them. Repeat it while the answer has `next`.
    priv fn erase_events(channel: Name, erasure: Erasure, dry_run: bool, cursor: Option<ErasureCursor>)
        -> Answer<Erased> = EraseEvents {
        kind: Change, on: Leader, needs: manage(channel)
    }
}}}
