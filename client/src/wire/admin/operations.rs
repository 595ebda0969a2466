//! The table of admin operations. The protocol, the client's methods, and all that the server needs to know of
//! each operation are expanded from it. A row that lacks a part does not compile.
//!
//! | part of a row | meaning | its names are those of |
//! |---|---|---|
//! | `pub` | `AdminClient` gets this method, in which `&name` is borrowed. With `priv` it is written by hand, if there is one | `client/admin/generated.rs` |
//! | `wish as spec` | an argument that has another name on the wire | |
//! | `= Variant` | the name in camel case, as tarpc spells it | |
//! | `kind`, `on` | whether a client may repeat it, and the node that executes it | `service.rs` |
//! | `since` | only in a row that not every peer knows: `Some((GATE, "what an error calls it"))`, or an expression of its arguments | `wire/features.rs` |
//! | `needs` | the right or role of the caller | the server's `core/access/need.rs` |
//! | `record` | what `@system` and the access log say about it | the server's `core/access/change.rs` |
//! | `outcome` | what its `answer` adds to that record | the server's `core/access/record.rs` |
//! | `draft` | its command, if it can lose something or creates what another request may name. Forecasts and `apply` use it | the server's `operations/admin/dispatch.rs` |
//! | `handler` | the call that executes it | the same |
//!
//! `draft` and `handler` can use the node's `AdminContext` as `admin` and the `Principal` as `caller`, and `handler`
//! also the `Call` as `call`.
//!
//! An operation that can lose events as a side effect has the argument `accepted`, and an arm in `loss_consent`
//! of `redefine.rs`. The leader checks that before it calls the handler.
//!
//! The names of operations and arguments are part of the wire format. A new row goes at the end.

/// Passes the table to the macro `$expand`.
#[doc(hidden)]
#[macro_export]
macro_rules! admin_operations { ($expand:ident) => { $expand! { |admin, call, caller, answer|
    /// Reports the nodes, channels, ledgers and bridges. With `stale`, the receiving node answers
    /// from its own state, even without a leader.
    pub fn status(stale: bool) -> Answer<ClusterStatus> = Status {
        kind: Read, on: leader_unless(*stale), needs: Monitor, record: None, outcome: None, draft: None,
        handler: call.read_unless(stale, async { Ok(admin.cluster_status().await) }).await
    }

    /// Reports the receiving node alone. Never forwarded.
    pub fn node_status() -> NodeReport = NodeStatus {
        kind: Read, on: Receiver, needs: Monitor, record: None, outcome: None, draft: None,
        handler: Ok(admin.node_report())
    }

    /// Commits a checkpoint and compares the state of all nodes at it.
    pub fn audit() -> Answer<Audit> = Audit {
        kind: Read, on: Leader, needs: Monitor, record: None, outcome: None, draft: None,
        handler: call.changed(admin.audit().await)
    }

    /// Commits a checkpoint and returns its log index.
    pub fn checkpoint() -> u64 = Checkpoint {
        kind: Read, on: Leader, needs: Monitor, record: None, outcome: None, draft: None,
        handler: admin.checkpoint().await
    }

    /// Returns the receiving node's audit result for the checkpoint at log index `index`, once it
    /// has applied that entry. Never forwarded.
    pub fn node_audit(index: u64) -> NodeAudit = NodeAudit {
        kind: Read, on: Receiver, needs: Monitor, record: None, outcome: None, draft: None,
        handler: admin.node_audit(index).await
    }

    /// Lists the members and their roles. A voter that does not answer is `down`.
    pub fn cluster() -> Answer<Members> = Cluster {
        kind: Read, on: Leader, needs: Monitor, record: None, outcome: None, draft: None,
        handler: call.read(async { Ok(admin.members()) }).await
    }

    /// Returns the cluster's id and members as the receiving node knows them. Without the role `monitor`,
    /// their peer and admin addresses are empty.
    pub fn cluster_info() -> ClusterInfo = ClusterInfo {
        kind: Read, on: Receiver, needs: Nothing, record: None, outcome: None, draft: None,
        handler: Ok(admin.cluster_info())
    }

    /// Adds a node as a learner. If `member.id` is 0 the answer has a new id; otherwise it must be
    /// the id from an earlier join, and the member's addresses are updated. Requires the cluster
    /// token.
    pub fn join(member: Member) -> Joined = Join {
        kind: Idempotent, on: Leader, needs: Node, record: None, outcome: None, draft: None,
        handler: admin.join(member).await
    }

    /// Promotes a learner that has caught up to voter. Requires the cluster token.
    pub fn promote(node: NodeId) -> Answer<Members> = Promote {
        kind: Idempotent, on: Leader, needs: Node, record: None, outcome: None, draft: None,
        handler: call.changed(admin.promote(node).await)
    }

    /// Removes a member. Its id is never used again.
    pub fn remove(node: NodeId) -> Answer<Members> = Remove {
        kind: Change, on: Leader, needs: Operator, record: performed(Other("node"), "removed", None, node),
        outcome: None, draft: None,
        handler: call.changed(admin.remove(node).await)
    }

    /// Makes the receiving node leave the cluster and stop. Never forwarded.
    pub fn leave() -> Answer<Members> = Leave {
        kind: Change, on: Receiver, needs: Operator, record: None, outcome: None, draft: None,
        handler: call.leave().await
    }

    /// Transfers leadership to the voter `to`, or to the most up-to-date one. If no other node leads in
    /// time, the outcome is unknown, because the transfer may still complete.
    pub fn transfer(to: Option<NodeId>) -> Answer<Transferred> = Transfer {
        kind: Change, on: Leader, needs: Operator, record: performed(Other("leader"), "changed", None, &"leader"),
        outcome: Some(Leader(answer)), draft: None,
        handler: call.changed(admin.transfer(to).await)
    }

    /// Lists all channels, sorted by name.
    pub fn channels() -> Answer<ChannelList> = Channels {
        kind: Read, on: Leader, needs: AnyUser, record: None, outcome: None, draft: None,
        handler: call.read(async { Ok(admin.channel_list().await) }).await
    }

    /// Reports one channel with its ledger and proxies.
    pub fn channel(&name: Name) -> Answer<ChannelReport> = Channel {
        kind: Read, on: Leader, needs: View(name), record: None, outcome: None, draft: None,
        handler: call.read(admin.channel(&name)).await
    }

    /// Creates a channel with the given QoS properties.
    priv fn create_channel(name: Name, qos: QosSpec) -> Answer<ChannelReport> = CreateChannel {
        kind: Change, on: Leader, needs: manage(name), record: defined(Channel, "created", Some(name), name),
        outcome: None, draft: Some(admin.draft_channel(&name, &qos)?),
        handler: call.changed(admin.create_channel(&name, &qos).await)
    }

    /// Removes a channel with all its events and proxies, and returns its last report.
    pub fn remove_channel(&name: Name) -> Answer<ChannelReport> = RemoveChannel {
        kind: Change, on: Leader, needs: manage(name), record: defined(Channel, "removed", Some(name), name),
        outcome: None, draft: Some(channels::draft_channel_removal(name)),
        handler: call.changed(admin.remove_channel(&name).await)
    }

    /// Removes a durable proxy, and returns the channel's new report. Its unsettled events are no longer
    /// kept for it.
    pub fn remove_proxy(&channel: Name, &proxy: Name) -> Answer<ChannelReport> = RemoveProxy {
        kind: Change, on: Leader, needs: of_removal(channel, proxy),
        record: defined(Proxy, "removed", Some(channel), proxy), outcome: None,
        draft: Some(channels::draft_proxy_removal(channel, proxy)),
        handler: call.changed(admin.remove_proxy(&channel, &proxy).await)
    }

    /// Reports the own and inherited QoS properties of a channel, an admin, a proxy or a lane.
    pub fn qos(&target: Target) -> Answer<QosReport> = Qos {
        kind: Read, on: Leader, needs: View(target.channel()), record: None, outcome: None, draft: None,
        handler: call.read(admin.qos(&target)).await
    }

    /// Sets or unsets QoS properties. If one change is invalid, none is applied.
    priv fn set_qos(target: Target, wish as spec: QosSpec, accepted as _accepted: Option<LossConsent>)
        -> Answer<QosSet> = SetQos {
        kind: Change, on: Leader, needs: manage(target.channel()), record: of_target(target), outcome: None,
        draft: Some(admin.draft_qos(target, &spec)?),
        handler: call.changed(admin.set_qos(&target, &spec).await)
    }

    /// Checks whether `set_qos` would succeed, and changes nothing.
    pub fn validate_qos(&target: Target, &wish as spec: QosSpec) -> Answer<QosValidation> = ValidateQos {
        kind: Read, on: Leader, needs: View(target.channel()), record: None, outcome: None, draft: None,
        handler: call.read(admin.validate_qos(&target, &spec)).await
    }

    /// Lists the consumer and supplier admins of a channel.
    pub fn admins(&channel: Name) -> Answer<AdminList> = Admins {
        kind: Read, on: Leader, needs: View(channel), record: None, outcome: None, draft: None,
        handler: call.read(admin.admins(&channel)).await
    }

    /// Creates a consumer or supplier admin.
    priv fn create_admin(channel: Name, side: Side, name: Name, qos: QosSpec, types: Subscription)
        -> Answer<AdminChanged> = CreateAdmin {
        kind: Change, on: Leader, needs: manage(channel), record: defined(Admin(*side), "created", Some(channel), name),
        outcome: None, draft: Some(admin.draft_admin(channel, side, name, &qos, types)?),
        handler: call.changed(admin.create_admin(&channel, side, &name, &qos, types).await)
    }

    /// Removes an admin with its proxies or lanes, and returns its last report.
    pub fn remove_admin(&channel: Name, side: Side, &name: Name) -> Answer<AdminChanged> = RemoveAdmin {
        kind: Change, on: Leader, needs: manage(channel), record: defined(Admin(*side), "removed", Some(channel), name),
        outcome: None, draft: Some(qos::draft_admin_removal(channel, side, name)),
        handler: call.changed(admin.remove_admin(&channel, side, &name).await)
    }

    /// Creates a durable proxy, or returns the existing one if it matches the request.
    pub fn create_proxy(&channel: Name, &wish as spec: ProxySpec) -> Answer<ProxyCreated> = CreateProxy {
        kind: Idempotent, on: Leader, needs: of_creation(channel, spec),
        record: defined(Proxy, "created", Some(channel), &spec.name), outcome: Some(Changed(answer.value.created)),
        draft: Some(admin.draft_proxy(channel, spec, None)?),
        handler: call.changed(admin.create_proxy(&channel, spec).await)
    }

    /// Suspends or resumes an admin, a proxy or a lane. A suspended proxy delivers nothing, and a
    /// suspended lane accepts nothing.
    pub fn suspend(&target: Target, suspended: bool) -> Answer<Suspension> = Suspend {
        kind: Change, on: Leader, needs: manage(target.channel()), record: of_target(target), outcome: None,
        draft: None,
        handler: call.changed(admin.suspend(&target, suspended).await)
    }

    /// Changes the event types that an admin or a proxy receives (OMG `subscription_change`).
    priv fn subscribe(target: Target, add: Vec<TypePattern>, remove: Vec<TypePattern>,
        accepted as _accepted: Option<LossConsent>) -> Answer<Subscribed> = Subscribe {
        kind: Idempotent, on: Leader, needs: manage(target.channel()), record: of_target(target), outcome: None,
        draft: Some(qos::draft_types(target, add, remove)),
        handler: call.changed(admin.subscribe(&target, add, remove).await)
    }

    /// Lists the types of a channel's retained events (OMG `obtain_offered_types`).
    pub fn offered_types(&channel: Name) -> Answer<OfferedTypes> = OfferedTypes {
        kind: Read, on: Leader, needs: View(channel), record: None, outcome: None, draft: None,
        handler: call.read(admin.offered_types(&channel)).await
    }

    /// Begins a backup of everything acknowledged before this request. The receiving node asks the
    /// leader for its applied index and takes the backup itself, so the other backup requests must
    /// go to the same node.
    pub fn backup_begin() -> Answer<BackupBegun> = BackupBegin {
        kind: Read, on: Receiver, needs: Operator, record: None, outcome: None, draft: None,
        handler: call.begin_backup().await
    }

    /// Lists the files of a backup. Returns `None` after a short wait if its snapshot is still
    /// being built.
    pub fn backup_plan(backup: u64) -> Option<BackupPlan> = BackupPlan {
        kind: FollowUp, on: Receiver, needs: Operator, record: None, outcome: None, draft: None,
        handler: admin.backup_plan(backup).await
    }

    /// Reads a piece of a backup's file, starting at `offset`.
    priv fn backup_piece(backup: u64, file: String, offset: u64) -> BackupPiece = BackupPiece {
        kind: FollowUp, on: Receiver, needs: Operator, record: None, outcome: None, draft: None,
        handler: admin.backup_piece(backup, file, offset).await
    }

    /// Ends a backup and releases its snapshot.
    pub fn backup_end(backup: u64) -> () = BackupEnd {
        kind: FollowUp, on: Receiver, needs: Operator, record: None, outcome: None, draft: None,
        handler: admin.backup_end(backup)
    }

    /// Lists dead letters from sequence `from` on, oldest first: at most `limit`, and at most
    /// [`crate::types::limits::DEAD_LETTERS_PER_COMMAND_MAX`]. In all dead-letter operations, `channel`
    /// names the original channel or its dead-letter channel.
    pub fn dead_letters(&channel: Name, from: Seq, limit: u32) -> Answer<DeadLetterList> = DeadLetters {
        kind: Read, on: Leader, needs: Letters(CONSUME_OR_MANAGE, channel, None), record: None, outcome: None,
        draft: None,
        handler: call.read(admin.dead_letters(caller, &channel, from, limit)).await
    }

    /// Returns a dead letter with its event.
    pub fn dead_letter(&channel: Name, seq: Seq) -> Answer<DeadLetterDetail> = DeadLetter {
        kind: Read, on: Leader, needs: Letters(CONSUME, channel, None), record: None, outcome: None, draft: None,
        handler: call.read(admin.dead_letter(caller, &channel, seq)).await
    }

    /// Republishes dead letters on their original channel, for the proxy that dead-lettered them
    /// or, with `to_all`, for all proxies.
    priv fn replay_letters(channel: Name, sequences: SeqRanges, to_all: bool)
        -> Answer<DeadLettersDone> = ReplayLetters {
        kind: Idempotent, on: Leader, needs: manage(channel),
        record: performed(Other("dead_letters"), "replayed", Some(channel), channel),
        outcome: Some(Events(answer.value.replayed)), draft: None,
        handler: call.changed(admin.replay_letters(&channel, sequences, to_all).await)
    }

    /// Defines a bridge to another cluster.
    pub fn define_bridge(&name: Name, &wish as spec: BridgeSpec) -> Answer<BridgeReport> = DefineBridge {
        kind: Change, on: Leader, needs: Operator, record: defined(Bridge, "created", None, name), outcome: None,
        draft: Some(admin.draft_bridge(name, spec)?),
        handler: call.changed(admin.define_bridge(&name, spec).await)
    }

    /// Lists all bridges, sorted by name.
    pub fn bridges() -> Answer<BridgeList> = Bridges {
        kind: Read, on: Leader, needs: Monitor, record: None, outcome: None, draft: None,
        handler: call.read(async { Ok(admin.bridge_reports().await.0) }).await
    }

    /// Pauses, resumes or reseeds a bridge. Pausing and resuming are idempotent.
    pub fn change_bridge(&name: Name, change: BridgeChange) -> Answer<BridgeReport> = ChangeBridge {
        kind: Idempotent, on: Leader, needs: Operator, record: defined(Bridge, "changed", None, name), outcome: None,
        draft: None,
        handler: call.changed(admin.change_bridge(&name, change).await)
    }

    /// Removes a bridge and its proxies. The answer names those that may remain at the peer.
    pub fn remove_bridge(&name: Name) -> Answer<BridgeRemoved> = RemoveBridge {
        kind: Change, on: Leader, needs: Operator, record: defined(Bridge, "removed", None, name), outcome: None,
        draft: Some(bridges::draft_bridge_removal(name)),
        handler: call.changed(admin.remove_bridge(&name).await)
    }

    /// Deletes dead letters.
    priv fn drop_letters(channel: Name, sequences: SeqRanges) -> Answer<DeadLettersDone> = DropLetters {
        kind: Idempotent, on: Leader, needs: manage(channel),
        record: performed(Other("dead_letters"), "dropped", Some(channel), channel),
        outcome: Some(Dropped(answer.value.dropped)), draft: None,
        handler: call.changed(admin.drop_letters(&channel, sequences).await)
    }

    /// Lists the clusters that exchange events through this one.
    pub fn clusters() -> Answer<ClusterList> = Clusters {
        kind: Read, on: Leader, needs: Monitor, record: None, outcome: None, draft: None,
        handler: call.read(async { Ok(admin.clusters().await) }).await
    }

    /// Adds, changes or removes a member cluster, and returns the new list.
    priv fn change_clusters(change: ClusterChange) -> Answer<ClusterList> = ChangeClusters {
        kind: Change, on: Leader, needs: Operator, record: of_member_cluster(change), outcome: None, draft: None,
        handler: call.changed(admin.change_clusters(change).await)
    }

    /// Records the status report of the caller's cluster. `member` is trusted only in a request
    /// that another node forwards; otherwise the connection's token identifies the caller.
    priv fn report_cluster(report: ClusterReport, member: Option<TokenDigest>) -> () = ReportCluster {
        kind: Read, on: Leader, needs: Report, record: None, outcome: None, draft: None,
        handler: admin.record_cluster_report(report, member).await
    }

    /// Replaces or removes the filter of a proxy, a consumer admin or a supplier admin.
    priv fn set_filter(target: Target, filter: Option<String>, accepted as _accepted: Option<LossConsent>)
        -> Answer<FilterChanged> = SetFilter {
        kind: Idempotent, on: Leader, since: gate_of_filter(filter.as_deref()),
        needs: manage(target.channel()), record: of_target(target), outcome: None,
        draft: Some(filters::draft_filter(target, filter.as_deref())),
        handler: call.changed(admin.set_filter(&target, filter.as_deref()).await)
    }

    /// Reports the filters of a channel's admins and proxies, with their errors.
    pub fn filters(&channel: Name) -> Answer<ChannelFilters> = Filters {
        kind: Read, on: Leader, needs: View(channel), record: None, outcome: None, draft: None,
        handler: call.read(admin.filters(&channel)).await
    }

    /// Reports the filters of the legs of all bridges.
    pub fn bridge_filters() -> Answer<BridgeFilters> = BridgeFilters {
        kind: Read, on: Leader, needs: Monitor, record: None, outcome: None, draft: None,
        handler: call.read(async { Ok(admin.bridge_filters()) }).await
    }

    /// Says for each durable proxy, or for one, what became of the event `seq`, or without `seq`
    /// why the proxy is idle or behind.
    priv fn explain(channel: Name, seq: Option<Seq>, proxy: Option<Name>) -> Answer<ExplainReport> = Explain {
        kind: Read, on: Leader, needs: of_explanation(channel, *seq, proxy.as_ref()), record: None, outcome: None,
        draft: None,
        handler: call.read(admin.explain(caller, &channel, seq, proxy.as_ref())).await
    }

    /// Returns one page of a channel's retained events, without consuming them.
    priv fn events(channel: Name, query: EventQuery) -> Answer<EventPage> = Events {
        kind: Read, on: Leader, since: gate_of_filter(query.filter.as_deref()),
        needs: of_query(channel, query), record: None, outcome: None, draft: None,
        handler: call.read(admin.events_for(caller, &channel, &query)).await
    }

    /// Returns one retained event. The rejection says why there is none.
    pub fn event(&channel: Name, seq: Seq) -> Answer<RetainedEvent> = Event {
        kind: Read, on: Leader, needs: Read(channel), record: None, outcome: None, draft: None,
        handler: call.read(admin.event(&channel, seq)).await
    }

    /// Settles pending events of a proxy as `skipped`: all, or those that pass `filter`. The work of
    /// one request is bounded, and the answer has the `cursor` for the next one.
    priv fn purge(channel: Name, proxy: Name, filter: Option<String>, cursor: Option<PurgeCursor>)
        -> Answer<Purged> = Purge {
        kind: Change, on: Leader, since: gate_of_filter(filter.as_deref()),
        needs: manage(channel), record: performed(Proxy, "purged", Some(channel), proxy),
        outcome: Some(Dropped(answer.value.purged)), draft: None,
        handler: call.changed(admin.purge(&channel, &proxy, filter.as_deref(), cursor).await)
    }

    /// Moves a proxy back into history or forward, so that every retained event from `start` on is pending.
    /// The proxy gets a new id and a new ledger.
    priv fn seek(channel: Name, proxy: Name, start: Start, accepted as _accepted: Option<LossConsent>)
        -> Answer<ProxyMoved> = Seek {
        kind: Change, on: Leader, needs: manage(channel), record: defined(Proxy, "changed", Some(channel), proxy),
        outcome: None, draft: Some(admin.draft_seek(channel, proxy, start)?),
        handler: call.changed(admin.seek(&channel, &proxy, start).await)
    }

    /// Adds a user whose token has this digest. A repeat with the same digest succeeds.
    priv fn add_user(name: Name, rights: Rights, token: TokenDigest, validity: Option<Validity>)
        -> Answer<UserReport> = AddUser {
        kind: Idempotent, on: Leader,
        since: validity.map(|_| ($crate::wire::features::TOKEN_EXPIRY, "a user with an expiry or without a token")),
        needs: Operator, record: defined(User, "created", None, name), outcome: None, draft: None,
        handler: call.changed(admin.add_user(name, rights, token, validity).await)
    }

    /// Changes a user's rights. If they become narrower, the user's connections are closed.
    pub fn change_user(&name: Name, &change: UserChange) -> Answer<UserReport> = ChangeUser {
        kind: Idempotent, on: Leader, needs: Operator, record: defined(User, "changed", None, name), outcome: None,
        draft: Some(users::draft_user_change(name, change)),
        handler: call.changed(admin.change_user(name, change).await)
    }

    /// Gives a user a new token. The old one keeps working for `overlap_ms`. A repeat with the same
    /// digest changes nothing. Without `validity`, the new token gets the lifetime of the old one.
    priv fn rotate_user(name: Name, token: TokenDigest, overlap_ms: u64, validity: Option<Validity>)
        -> Answer<UserReport> = RotateUser {
        kind: Idempotent, on: Leader,
        since: validity.map(|_| ($crate::wire::features::TOKEN_EXPIRY, "a user with an expiry or without a token")),
        needs: Operator, record: defined(User, "changed", None, name), outcome: None, draft: None,
        handler: call.changed(admin.rotate_user(name, token, overlap_ms, validity).await)
    }

    /// Removes a user, which revokes its tokens, and returns its last report.
    pub fn remove_user(&name: Name) -> Answer<UserReport> = RemoveUser {
        kind: Change, on: Leader, needs: Operator, record: defined(User, "removed", None, name), outcome: None,
        draft: Some(finished(Command::RemoveUser { name })),
        handler: call.changed(admin.remove_user(name).await)
    }

    /// Lists the users, sorted by name.
    pub fn users() -> Answer<UserList> = Users {
        kind: Read, on: Leader, needs: Monitor, record: None, outcome: None, draft: None,
        handler: call.read(async { Ok(admin.users()) }).await
    }

    /// Reports who the caller is and what it may do, as the receiving node sees it.
    pub fn whoami() -> CallerReport = Whoami {
        kind: Read, on: Receiver, needs: AnyUser, record: None, outcome: None, draft: None,
        handler: Ok(call.whoami())
    }

    /// Lists the connections of all clients to all nodes, and the nodes that did not answer.
    pub fn connections() -> Answer<ConnectionList> = Connections {
        kind: Read, on: Leader, needs: Monitor, record: None, outcome: None, draft: None,
        handler: call.read(admin.connections(call.context.deadline)).await
    }

    /// Lists the clients that the receiving node serves. Never forwarded.
    priv fn node_connections() -> Vec<ConnectionReport> = NodeConnections {
        kind: Read, on: Receiver, needs: Monitor, record: None, outcome: None, draft: None,
        handler: admin.node_connections().await
    }

    /// Closes a client's connection, and returns its last report.
    priv fn close_connection(id: String) -> Answer<ConnectionReport> = CloseConnection {
        kind: Change, on: Leader, needs: Operator, record: performed(Other("connection"), "closed", None, id),
        outcome: None, draft: None,
        handler: call.changed(admin.close_connection(id, call.context.deadline).await)
    }

    /// Closes a connection of the receiving node. Never forwarded.
    priv fn close_node_connection(id: String) -> ConnectionReport = CloseNodeConnection {
        kind: Change, on: Receiver, needs: Operator, record: None, outcome: None, draft: None,
        handler: admin.close_node_connection(id).await
    }

    /// Creates a durable proxy whose events are posted to a URL, or returns the existing one if it matches
    /// the request. The caller needs `consume` and `manage`, and owns the new webhook.
    pub fn create_webhook(&channel: Name, wish as spec: ProxySpec, webhook: WebhookSpec)
        -> Answer<WebhookCreated> = CreateWebhook {
        // The draft is of the proxy alone: who may only look must not be able to try out a URL or a secret.
        kind: Idempotent, on: Leader, needs: Webhook(channel),
        record: defined(Proxy, "created", Some(channel), &spec.name),
        outcome: Some(Changed(answer.value.proxy.created)), draft: Some(admin.draft_proxy(channel, spec, None)?),
        handler: call.changed(admin.create_webhook(caller, &channel, spec, webhook).await)
    }

    /// Changes the webhook of a proxy, or gives it one. Pending events stay. The caller needs `consume` and
    /// `manage`, and becomes the owner.
    pub fn set_webhook(&channel: Name, &proxy: Name, webhook: WebhookChange)
        -> Answer<WebhookReport> = SetWebhook {
        kind: Idempotent, on: Leader, needs: Webhook(channel), record: defined(Proxy, "changed", Some(channel), proxy),
        outcome: None, draft: None,
        handler: call.changed(admin.set_webhook(caller, &channel, &proxy, webhook).await)
    }

    /// Removes the webhook of a proxy, and returns its last report. The proxy stays.
    pub fn remove_webhook(&channel: Name, &proxy: Name) -> Answer<WebhookReport> = RemoveWebhook {
        kind: Change, on: Leader, needs: manage(channel), record: defined(Proxy, "changed", Some(channel), proxy),
        outcome: None, draft: Some(webhooks::draft_webhook_removal(channel, proxy)),
        handler: call.changed(admin.remove_webhook(&channel, &proxy).await)
    }

    /// Reports the webhooks of a channel, with their last answers.
    pub fn webhooks(&channel: Name) -> Answer<WebhookList> = Webhooks {
        kind: Read, on: Leader, needs: View(channel), record: None, outcome: None, draft: None,
        handler: call.read(admin.webhooks(&channel)).await
    }

    /// Reports how many ids a channel remembers, and how many it has forgotten early.
    pub fn dedup(&channel: Name) -> Answer<DedupReport> = Dedup {
        kind: Read, on: Leader, needs: View(channel), record: None, outcome: None, draft: None,
        handler: call.read(async { admin.dedup(&channel) }).await
    }

    /// Reports the totals and one page of the channels that the caller may see.
    pub fn overview(&query: OverviewQuery) -> Answer<Overview> = Overview {
        kind: Read, on: leader_unless(query.stale), needs: AnyUser, record: None, outcome: None, draft: None,
        handler: call.read_unless(query.stale, async { Ok(admin.overview(caller, &query).await) }).await
    }

    /// Reports all nodes with their HTTP addresses, even while there is no leader.
    pub fn nodes() -> Answer<NodeList> = Nodes {
        kind: Read, on: Receiver, needs: Monitor, record: None, outcome: None, draft: None,
        handler: Ok(admin.answer(None, admin.node_list().await))
    }

    /// Returns where the receiving node serves HTTP. Never forwarded.
    priv fn http_url() -> Option<String> = HttpUrl {
        kind: Read, on: Receiver, needs: Monitor, record: None, outcome: None, draft: None,
        handler: Ok(admin.http_url())
    }

    /// Records a host's load and health. The first report adds the host. Give the client a patience of
    /// about a second, so that it leaves a leader that hangs before the next one counts the host as down.
    pub fn report_host(&report: HostReport) -> HostReported = ReportHost {
        kind: Read, on: Leader, needs: Host(&report.name), record: None, outcome: None, draft: None,
        handler: admin.report_host(report).await
    }

    /// Records the load of a member, and returns all hosts. Requires the cluster token.
    priv fn report_node(node: NodeId, load: HostLoad) -> HostList = ReportNode {
        kind: Read, on: Leader, needs: Node, record: None, outcome: None, draft: None,
        handler: admin.report_node(node, load)
    }

    /// Lists the nodes and the hosts with an agent.
    pub fn hosts() -> Answer<HostList> = Hosts {
        kind: Read, on: Leader, needs: Monitor, record: None, outcome: None, draft: None,
        handler: call.read(async { admin.hosts() }).await
    }

    /// Drains a host, or ends its drain.
    priv fn drain_host(name: Name, drained: bool) -> Answer<HostEntry> = DrainHost {
        kind: Idempotent, on: Leader, needs: Operator, record: performed(Host, "changed", None, name), outcome: None,
        draft: None,
        handler: call.changed(admin.drain_host(name, drained).await)
    }

    /// Forgets a host and its drain, and returns its last entry. If its agent runs, it joins again.
    pub fn forget_host(&name: Name) -> Answer<HostEntry> = ForgetHost {
        kind: Change, on: Leader, needs: Operator, record: performed(Host, "removed", None, name), outcome: None,
        draft: None,
        handler: call.changed(admin.forget_host(name).await)
    }

    /// Returns the weights of a pool: the leader's, or without one the receiving node's last, whose age is
    /// the answer's `stale_ms`.
    pub fn traffic(&pool: Name) -> Answer<PoolWeights> = Traffic {
        kind: Read, on: Receiver, needs: Monitor, record: None, outcome: None, draft: None,
        handler: admin.traffic(&pool, call.is_forwarded).await
    }

    /// Reports the channel `@system`. With `stale`, the receiving node answers from its own state.
    priv fn system(stale: bool) -> Answer<SystemReport> = System {
        kind: Read, on: leader_unless(*stale), needs: AnyUser, record: None, outcome: None, draft: None,
        handler: call.read_unless(stale, async { Ok(admin.system_report(caller).await) }).await
    }

    /// Publishes a node's events in `@system`. Repeats are dropped by their ids. Requires the cluster
    /// token.
    priv fn announce(events: Vec<SystemEvent>) -> () = Announce {
        kind: Read, on: Leader, needs: Node, record: None, outcome: None, draft: None,
        handler: admin.announce(&events).await
    }

    /// Like `filters`, for one proxy. The answer lists no admin and no other proxy.
    pub fn proxy_filters(&channel: Name, &proxy: Name) -> Answer<ChannelFilters> = ProxyFilters {
        kind: Read, on: Leader, needs: View(channel), record: None, outcome: None, draft: None,
        handler: call.read(async { admin.proxy_filters(&channel, &proxy) }).await
    }

    /// Returns the labels of a channel.
    pub fn labels(&channel: Name) -> Answer<ChannelLabels> = Labels {
        kind: Read, on: Leader, needs: View(channel), record: None, outcome: None, draft: None,
        handler: call.read(async { admin.labels(&channel) }).await
    }

    /// Sets and removes labels of a channel, all or none, and returns all its labels.
    pub fn change_labels(&channel: Name, &labels: LabelChanges) -> Answer<ChannelLabels> = ChangeLabels {
        kind: Idempotent, on: Leader, needs: manage(channel),
        record: defined(Channel, "changed", Some(channel), channel), outcome: None, draft: None,
        handler: call.changed(admin.change_labels(&channel, labels).await)
    }

    /// Counts the pending events of a channel's proxies by state, or those of one proxy.
    pub fn backlogs(&channel: Name, proxy: Option<Name>) -> Answer<BacklogList> = Backlogs {
        kind: Read, on: Leader, needs: View(channel), record: None, outcome: None, draft: None,
        handler: call.read(admin.backlogs(&channel, proxy.as_ref())).await
    }

    /// Lists one page of the proxies that match, in the channels that the caller may see.
    pub fn find_proxies(&search: ProxySearch) -> Answer<ProxiesFound> = FindProxies {
        kind: Read, on: Leader, needs: AnyUser, record: None, outcome: None, draft: None,
        handler: call.read(async { Ok(admin.find_proxies(caller, search).await) }).await
    }

    /// Gives a user an access key. A repeat with the same key succeeds.
    priv fn add_access_key(name: Name, key: AccessKey, expires_in_ms: Option<u64>)
        -> Answer<AccessKeyReport> = AddAccessKey {
        kind: Idempotent, on: Leader,
        since: expires_in_ms.map(|_| ($crate::wire::features::TOKEN_EXPIRY, "an access key that expires")),
        needs: Operator, record: defined(User, "changed", None, name), outcome: None, draft: None,
        handler: call.changed(admin.add_access_key(name, key, expires_in_ms).await)
    }

    /// Lists the access keys of one user, or of all.
    pub fn access_keys(name: Option<Name>) -> Answer<AccessKeyList> = AccessKeys {
        kind: Read, on: Leader, needs: Monitor, record: None, outcome: None, draft: None,
        handler: call.read(async { admin.access_keys(name.as_ref()) }).await
    }

    /// Revokes an access key, and returns its last report. With `name`, it must be that user's.
    pub fn remove_access_key(name: Option<Name>, id: String) -> Answer<AccessKeyReport> = RemoveAccessKey {
        kind: Change, on: Leader, needs: Operator, record: of_key_removal(name.as_ref(), id), outcome: None,
        draft: None,
        handler: call.changed(admin.remove_access_key(name.as_ref(), id).await)
    }

    /// Changes a bridge, all or nothing. The legs that stay keep their waiting events.
    priv fn update_bridge(name: Name, update: BridgeUpdate, accepted as _accepted: Option<LossConsent>)
        -> Answer<BridgeUpdated> = UpdateBridge {
        kind: Change, on: Leader, needs: Operator, record: defined(Bridge, "changed", None, name), outcome: None,
        draft: Some(admin.draft_bridge_update(name, update)?),
        handler: call.changed(admin.update_bridge(&name, update).await)
    }

    /// Asks the peer of a bridge whether it would let the bridge run, for up to a few seconds.
    pub fn check_bridge(&name: Name) -> Answer<BridgeCheck> = CheckBridge {
        kind: Read, on: Leader, needs: Operator, record: None, outcome: None, draft: None,
        handler: call.read(admin.check_bridge(&name)).await
    }

    /// Reports what `bridges` lacks: whether the lag is known, and the events that were lost.
    pub fn bridge_details() -> Answer<BridgeDetailList> = BridgeDetails {
        kind: Read, on: Leader, needs: Monitor, record: None, outcome: None, draft: None,
        handler: call.read(async { Ok(admin.bridge_reports().await.1) }).await
    }

    /// Gives a member cluster the token with this digest. The old one keeps working for `overlap_ms`.
    /// A repeat with the same digest changes nothing.
    pub fn rotate_cluster(&name: Name, token: TokenDigest, overlap_ms: u64) -> Answer<MemberDetails> = RotateCluster {
        kind: Idempotent, on: Leader, needs: Operator, record: defined(MemberCluster, "changed", None, name),
        outcome: None, draft: None,
        handler: call.changed(admin.rotate_cluster(name, token, overlap_ms).await)
    }

    /// Says whether a member cluster may pass on the events of other clusters.
    pub fn permit_relay(&name: Name, relay: bool) -> Answer<MemberDetails> = PermitRelay {
        kind: Idempotent, on: Leader, needs: Operator, record: defined(MemberCluster, "changed", None, name),
        outcome: None, draft: None,
        handler: call.changed(admin.permit_relay(name, relay).await)
    }

    /// Reports what `clusters` lacks: which members may relay, and which have two tokens.
    pub fn member_details() -> Answer<MemberDetailList> = MemberDetails {
        kind: Read, on: Leader, needs: Monitor, record: None, outcome: None, draft: None,
        handler: call.read(async { Ok(admin.member_details()) }).await
    }

    /// Tells the bridge of another cluster about its legs, as far as the caller may use them.
    #[doc(hidden)]
    pub fn peer_legs(legs: Vec<LegQuery>, known_as: Option<Name>) -> Answer<PeerLegs> = PeerLegs {
        kind: Read, on: Leader, needs: Nothing, record: None, outcome: None, draft: None,
        handler: call.read(admin.peer_legs(caller, &legs, known_as.as_ref())).await
    }

    /// Changes the proxy of another cluster's import, and limits it to the events for `known_as`.
    #[doc(hidden)]
    pub fn update_import(&channel: Name, &proxy: Name, &update: ProxyUpdate, known_as: Option<Name>) -> () = UpdateImport {
        kind: Idempotent, on: Leader, needs: Bridge(Right::Consume, channel),
        record: defined(Proxy, "changed", Some(channel), proxy), outcome: None,
        draft: Some(imports::draft_import_update(caller.clone(), (channel, proxy), update, known_as)),
        handler: admin.update_import(caller, (channel, proxy), update, known_as.as_ref()).await
    }

    /// Removes the proxy of another cluster's import.
    #[doc(hidden)]
    pub fn remove_import(&channel: Name, &proxy: Name) -> () = RemoveImport {
        kind: Idempotent, on: Leader, needs: Bridge(Right::Consume, channel),
        record: defined(Proxy, "removed", Some(channel), proxy), outcome: None,
        draft: Some(channels::draft_proxy_removal(channel, proxy)),
        handler: admin.remove_import(caller, &channel, &proxy).await
    }

    /// Says that the agent of a load balancer has current weights of a pool, or that it stops.
    #[doc(hidden)]
    pub fn report_balancer(&name: Name, &pool: Name, stops: bool) -> () = ReportBalancer {
        kind: Read, on: Leader, needs: Monitor, record: None, outcome: None, draft: None,
        handler: admin.report_balancer(name, pool, stops)
    }

    /// Lists one page of a proxy's jobs: by default those that are running, retrying, delayed or spent.
    pub fn jobs(&channel: Name, &proxy: Name, query: JobQuery) -> Answer<JobPage> = Jobs {
        kind: Read, on: Leader, needs: View(channel), record: None, outcome: None, draft: None,
        handler: call.read(admin.jobs(caller, &channel, &proxy, query)).await
    }

    /// Ends the leases of jobs, or their waits for a retry. No failure is counted.
    pub fn retry_jobs(&channel: Name, &proxy: Name, seqs: Vec<Seq>) -> Answer<JobsChanged> = RetryJobs {
        kind: Change, on: Leader, needs: manage(channel),
        record: performed(Other("jobs"), "retried", Some(channel), proxy),
        outcome: Some(Events(answer.value.done.len() as u64)), draft: None,
        handler: call.changed(admin.retry_jobs(&channel, &proxy, seqs, false).await)
    }

    /// Makes pending events dead letters, whose reason has the caller, `reason` and their last error.
    pub fn give_up_jobs(&channel: Name, &proxy: Name, seqs: Vec<Seq>, reason: Option<String>)
        -> Answer<JobsChanged> = GiveUpJobs {
        kind: Change, on: Leader, needs: manage(channel),
        record: performed(Other("jobs"), "given_up", Some(channel), proxy),
        outcome: Some(Dropped(answer.value.done.len() as u64)), draft: None,
        handler: call.changed(admin.give_up_jobs(caller, &channel, &proxy, seqs, reason).await)
    }

    /// Like `dead_letters`, for those that match.
    pub fn find_letters(&channel: Name, &filter: DeadLetterFilter, from: Seq, limit: u32)
        -> Answer<DeadLettersFound> = FindLetters {
        kind: Read, on: Leader, needs: of_letters(channel, filter), record: None, outcome: None, draft: None,
        handler: call.read(admin.find_letters(caller, channel, filter, from, limit)).await
    }

    /// Returns the past of events that came from another channel. With `stale`, the receiving node answers.
    #[doc(hidden)]
    pub fn provenances(&channel: Name, seqs: Vec<Seq>, stale: bool) -> Provenances = Provenances {
        kind: Read, on: leader_unless(*stale), needs: Read(channel), record: None, outcome: None, draft: None,
        handler: call.read_unless(stale, async { admin.provenances(&channel, &seqs) }).await.map(|answer| answer.value)
    }

    /// Starts a move task. The caller also needs `publish` on each destination.
    #[doc(hidden)]
    pub fn start_move(&spec: MoveSpec) -> () = StartMove {
        kind: Idempotent, on: Leader, needs: Need::to_read(&spec.source.channel, Some(&spec.source.proxy)),
        record: performed(Other("move_task"), "started", Some(&spec.source.channel), &spec.source.proxy), outcome: None,
        draft: None,
        handler: admin.start_move(caller, spec).await
    }

    /// Lists the move tasks of a proxy, newest first.
    #[doc(hidden)]
    pub fn move_tasks(&source: QueueName) -> Vec<MoveTask> = MoveTasks {
        kind: Read, on: Leader, needs: View(&source.channel), record: None, outcome: None, draft: None,
        handler: call.read(async { admin.move_tasks(&source) }).await.map(|answer| answer.value)
    }

    /// Cancels a move task unless it has ended, and returns it if it exists.
    #[doc(hidden)]
    pub fn cancel_move(&source: QueueName, id: u64) -> Option<MoveTask> = CancelMove {
        kind: Idempotent, on: Leader, needs: Need::to_read(&source.channel, Some(&source.proxy)),
        record: performed(Other("move_task"), "cancelled", Some(&source.channel), &source.proxy),
        outcome: Some(Changed(answer.is_some())), draft: None,
        handler: admin.cancel_move(&source, id).await
    }

    /// Creates or replaces a schedule. Its counts and a pause stay, and so does its next time if
    /// expression and zone are the same.
    pub fn set_schedule(&channel: Name, &name: Name, &spec: ScheduleSpec) -> Answer<ScheduleReport> = SetSchedule {
        kind: Idempotent, on: Leader, needs: Schedule(channel),
        record: defined(Schedule, "changed", Some(channel), name), outcome: Some(Changed(answer.value.changed)),
        draft: None,
        handler: call.changed(admin.set_schedule(&channel, &name, spec).await)
    }

    /// Pauses a schedule, or resumes it with its next time from now.
    pub fn pause_schedule(&channel: Name, &name: Name, paused: bool) -> Answer<ScheduleReport> = PauseSchedule {
        kind: Idempotent, on: Leader, needs: if *paused { manage(channel) } else { Schedule(channel) },
        record: defined(Schedule, "changed", Some(channel), name), outcome: Some(Changed(answer.value.changed)),
        draft: None,
        handler: call.changed(admin.pause_schedule(&channel, &name, paused).await)
    }

    /// Removes a schedule. Its events stay.
    pub fn remove_schedule(&channel: Name, &name: Name) -> Answer<ScheduleReport> = RemoveSchedule {
        kind: Change, on: Leader, needs: manage(channel), record: defined(Schedule, "removed", Some(channel), name),
        outcome: None, draft: None,
        handler: call.changed(admin.remove_schedule(&channel, &name).await)
    }

    /// Reports a schedule, with its event for a caller with `consume`.
    pub fn schedule(&channel: Name, &name: Name) -> Answer<ScheduleReport> = Schedule {
        kind: Read, on: Leader, needs: View(channel), record: None, outcome: None, draft: None,
        handler: call.read(admin.schedule(caller, &channel, &name)).await
    }

    /// Lists the schedules of one channel, or of all that the caller may see.
    pub fn schedules(channel: Option<Name>) -> Answer<ScheduleList> = Schedules {
        kind: Read, on: Leader, needs: channel.as_ref().map_or(AnyUser, View), record: None, outcome: None, draft: None,
        handler: call.read(admin.schedules(caller, channel.as_ref())).await
    }

    /// Like `events`, for the last event of each subject in a channel with `keep_last`. Every page reaches
    /// to the channel's current end, so a subject that changes between two pages is listed again.
    pub fn subjects(&channel: Name, &query: EventQuery) -> Answer<EventPage> = Subjects {
        kind: Read, on: Leader, since: gate_of_filter(query.filter.as_deref()),
        needs: of_query(channel, query), record: None, outcome: None, draft: None,
        handler: call.read(admin.subjects(&channel, &query)).await
    }

    /// Returns the last event of a subject once it is above `after`, or no event after `wait_ms`.
    priv fn last_of_subject(channel: Name, subject: String, after: Seq, wait_ms: u64) -> Answer<EventPage> = LastOfSubject {
        kind: Read, on: Leader, needs: Read(channel), record: None, outcome: None, draft: None,
        handler: admin.last_of_subject(&channel, &subject, after, wait_ms).await
    }

    /// Cancels the delayed event of a subject, and forgets its last one.
    priv fn cancel_subject(channel: Name, subject: String) -> Answer<SubjectCancelled> = CancelSubject {
        // The subject is a part of an event, which the readers of `@system` may not see.
        kind: Change, on: Leader, needs: AnyOf(&[Right::Publish], channel),
        record: performed(Other("subject"), "cancelled", Some(channel), channel), outcome: Some(Subject(&answer.value)),
        draft: None,
        handler: call.changed(admin.cancel_subject(&channel, &subject, false).await)
    }

    /// Sets the cluster's time to the median of the nodes' clocks, also backwards. Leases, timeouts and
    /// delays keep their lengths. With `dry_run`, it only reports what would change.
    pub fn set_time(dry_run: bool) -> Answer<TimeChange> = SetTime {
        kind: Idempotent, on: Leader, needs: Operator, record: performed(Other("time"), "changed", None, &"time"),
        outcome: Some(Time(&answer.value)), draft: None,
        handler: call.changed(admin.set_time(dry_run).await)
    }

    /// Cancels every pending event of a subject, and forgets its last one.
    priv fn cancel_pending(channel: Name, subject: String) -> Answer<SubjectCancelled> = CancelPending {
        kind: Change, on: Leader, needs: AnyOf(&[Right::Publish], channel),
        record: performed(Other("subject"), "cancelled", Some(channel), channel), outcome: Some(Subject(&answer.value)),
        draft: None,
        handler: call.changed(admin.cancel_subject(&channel, &subject, true).await)
    }

    /// Counts the last values that a channel keeps.
    #[doc(hidden)]
    pub fn count_last_values(&channel: Name) -> u64 = CountLastValues {
        kind: Read, on: Leader, needs: View(channel), record: None, outcome: None, draft: None,
        handler: admin.count_last_values(&channel).await
    }

    /// Publishes a schedule's event now, under an id of its own, also while it is paused or its last event
    /// is pending. Its times stay as they are.
    pub fn run_schedule(&channel: Name, &name: Name) -> Answer<ScheduleReport> = RunSchedule {
        kind: Change, on: Leader, needs: Schedule(channel), record: performed(Schedule, "run", Some(channel), name),
        outcome: None, draft: None,
        handler: call.changed(admin.run_schedule(&channel, &name).await)
    }

    /// Reports the schedules whose times get no events.
    pub fn stalled_schedules() -> Answer<ScheduleStallList> = StalledSchedules {
        kind: Read, on: Leader, needs: Monitor, record: None, outcome: None, draft: None,
        handler: call.read(admin.stalled_schedules()).await
    }

    /// Makes delayed jobs due now. A start time belongs to the event, so this holds for all consumers of the
    /// channel.
    pub fn start_jobs(&channel: Name, &proxy: Name, seqs: Vec<Seq>) -> Answer<JobsChanged> = StartJobs {
        kind: Change, on: Leader, needs: manage(channel),
        record: performed(Other("jobs"), "started", Some(channel), proxy),
        outcome: Some(Events(answer.value.done.len() as u64)), draft: None,
        handler: call.changed(admin.start_jobs(&channel, &proxy, seqs).await)
    }

    /// Like `retry_jobs`, but leaves out the jobs that do not wait for a retry, so it ends no lease.
    pub fn retry_waiting_jobs(&channel: Name, &proxy: Name, seqs: Vec<Seq>) -> Answer<JobsChanged> = RetryWaitingJobs {
        kind: Change, on: Leader, needs: manage(channel),
        record: performed(Other("jobs"), "retried", Some(channel), proxy),
        outcome: Some(Events(answer.value.done.len() as u64)), draft: None,
        handler: call.changed(admin.retry_jobs(&channel, &proxy, seqs, true).await)
    }

    /// Reads the id, type and key of retained events. A caller without `consume` gets none.
    #[doc(hidden)]
    pub fn identities(&channel: Name, seqs: Vec<Seq>) -> Answer<IdentityPage> = Identities {
        kind: Read, on: Leader, needs: View(channel), record: None, outcome: None, draft: None,
        handler: call.read(admin.identities(caller, &channel, seqs)).await
    }

    /// Creates a quota, or replaces all of it. A limit below the present use refuses only what is new, but
    /// history beyond `max_bytes` is trimmed at once.
    priv fn set_quota(name: Name, spec: QuotaSpec, accepted as _accepted: Option<LossConsent>)
        -> Answer<QuotaReport> = SetQuota {
        kind: Idempotent, on: Leader, needs: Operator, record: defined(Quota, "changed", None, name), outcome: None,
        draft: Some(quotas::draft_quota(name, spec)?),
        handler: call.changed(admin.set_quota(&name, spec).await)
    }

    /// Removes a quota, and returns its last report.
    pub fn remove_quota(&name: Name) -> Answer<QuotaReport> = RemoveQuota {
        kind: Change, on: Leader, needs: Operator, record: defined(Quota, "removed", None, name), outcome: None,
        draft: Some(finished(Command::RemoveQuota { name })),
        handler: call.changed(admin.remove_quota(&name).await)
    }

    /// Lists the quotas with their use. A caller without a role gets those of its own channels.
    pub fn quotas() -> Answer<QuotaList> = Quotas {
        kind: Read, on: Leader, needs: AnyUser, record: None, outcome: None, draft: None,
        handler: call.read(async { Ok(admin.quotas(caller).await) }).await
    }

    /// Removes the lanes of another cluster's bridge, as far as the caller may use them. `leaving` is that
    /// cluster, if it has no other bridge to this one: its report and its unused admins then go too.
    #[doc(hidden)]
    pub fn forget_bridge(tag: u64, leaving: Option<ClusterId>) -> () = ForgetBridge {
        kind: Idempotent, on: Leader, needs: Nothing,
        record: performed(Other("peer_bridge"), "removed", None, &format!("{:016x}", tag)), outcome: None, draft: None,
        handler: admin.forget_bridge(caller, tag, leaving).await
    }

    /// Like `remove_proxy`, without the report of the channel and all its other proxies.
    #[doc(hidden)]
    pub fn delete_proxy(&channel: Name, &proxy: Name) -> () = DeleteProxy {
        kind: Change, on: Leader, needs: of_removal(channel, proxy),
        record: defined(Proxy, "removed", Some(channel), proxy), outcome: None,
        draft: Some(channels::draft_proxy_removal(channel, proxy)),
        handler: admin.delete_proxy(&channel, &proxy).await
    }

    /// Says what these requests would lose or stop if they were made in this order, and changes nothing.
    /// For `Events`, it says whether the start is still retained. The caller must be allowed to see what
    /// each request is about.
    pub fn forecast(requests: Vec<AdminServiceRequest>) -> Answer<Forecast> = Forecast {
        kind: Read, on: Leader, needs: AnyUser, record: None, outcome: None, draft: None,
        handler: call.read(async { Ok(admin.forecast(caller, requests).await) }).await
    }

    /// Makes changes to quotas, bridges and existing channels in one step, all or none. With `accepted`,
    /// it refuses a kind of loss that is not listed for its channel. The caller needs each request's rights.
    #[doc(hidden)]
    pub fn redefine(requests: Vec<AdminServiceRequest>, accepted: Option<AcceptedLosses>) -> Answer<Redefined> = Redefine {
        // Each of its requests has its own record and draft.
        kind: Change, on: Leader, since: requests.iter().find_map(AdminServiceRequest::since),
        needs: AnyUser, record: None, outcome: None, draft: None,
        handler: call.changed(admin.redefine(caller, requests, accepted).await)
    }

    /// Reports how many of a channel's retained events have their records in memory, and how many only on disk.
    pub fn records(&channel: Name) -> Answer<RecordsReport> = Records {
        kind: Read, on: Leader, needs: View(channel), record: None, outcome: None, draft: None,
        handler: call.read(async { admin.records(&channel) }).await
    }

    /// Settles jobs as `skipped`, whether they wait or run. A worker that runs one can no longer renew its
    /// lease or publish with it.
    pub fn cancel_jobs(&channel: Name, &proxy: Name, seqs: Vec<Seq>) -> Answer<JobsCancelled> = CancelJobs {
        kind: Idempotent, on: Leader, needs: manage(channel),
        record: performed(Other("jobs"), "cancelled", Some(channel), proxy), outcome: Some(Jobs(&answer.value)),
        draft: None,
        handler: call.changed(admin.cancel_jobs(&channel, &proxy, seqs).await)
    }

    /// Like `cancel_jobs`, for the pending job with this CloudEvents id. A long backlog is searched page by
    /// page, so repeat it while the answer has `next`.
    pub fn cancel_job_by_id(&channel: Name, &proxy: Name, id: String, from: Option<Seq>)
        -> Answer<JobsCancelled> = CancelJobById {
        kind: Idempotent, on: Leader, needs: of_cancellation(channel, proxy),
        record: performed(Other("jobs"), "cancelled", Some(channel), proxy), outcome: Some(Jobs(&answer.value)),
        draft: None,
        handler: call.changed(admin.cancel_job_by_id(caller, &channel, &proxy, &id, from).await)
    }

    /// Reads some retained events of `from..end`, and records those that no member has as lost. With `dry_run`,
    /// it only reports them. Repeat it while the answer has `next`.
    #[doc(hidden)]
    pub fn give_up_lost(&channel: Name, from: Seq, end: Option<Seq>, dry_run: bool) -> Answer<EventsLost> = GiveUpLost {
        kind: Change, on: Leader, needs: manage(channel),
        record: performed(Other("lost_events"), "given_up", Some(channel), channel),
        outcome: Some(Dropped(answer.value.given_up)), draft: None,
        handler: call.changed(admin.give_up_lost(&channel, (from, end), dry_run).await)
    }

    /// Whether a backup that has a plan may have events that were removed before it began.
    #[doc(hidden)]
    pub fn backup_has_removed(backup: u64) -> bool = BackupHasRemoved {
        kind: FollowUp, on: Receiver, needs: Operator, record: None, outcome: None, draft: None,
        handler: admin.backup_has_removed(backup)
    }

    /// Records the stack trace with which these jobs have just failed.
    #[doc(hidden)]
    pub fn record_stack_trace(&channel: Name, &proxy: Name, seqs: Vec<Seq>, text: String) -> () = RecordStackTrace {
        kind: Idempotent, on: Leader, needs: Need::to_read(channel, Some(proxy)), record: None, outcome: None,
        draft: None,
        handler: admin.record_stack_trace(&channel, proxy, seqs, text).await
    }

    /// Says what state a job is in, after waiting for up to `wait_ms` until it has ended.
    priv fn job_status(channel: Name, proxy: Name, job: JobRef, results: Option<Name>, wait_ms: u64)
        -> Answer<JobStatus> = JobStatus {
        kind: Read, on: Leader, needs: OnProxy(&[Right::Publish, Right::Consume], channel, proxy), record: None,
        outcome: None, draft: None,
        handler: call.read(admin.job_status(caller, (&channel, &proxy), &job, results, wait_ms)).await
    }

    /// Like `cancel_jobs`, for the job that `job_status` finds. Without a sequence, it cancels all pending jobs with
    /// the id. It never cancels a job with another id.
    pub fn cancel_job(&channel: Name, &proxy: Name, &job: JobRef) -> Answer<JobsCancelled> = CancelJob {
        kind: Idempotent, on: Leader, needs: of_cancellation(channel, proxy),
        record: performed(Other("jobs"), "cancelled", Some(channel), proxy), outcome: Some(Jobs(&answer.value)),
        draft: None,
        handler: call.changed(admin.cancel_job(caller, &channel, &proxy, &job).await)
    }

    /// Reads applied log entries after the index `after`, in the form in which an archive stores them. Without
    /// that index, or if no member's log has it, the piece has no entries and says where the log ends.
    #[doc(hidden)]
    pub fn backup_log(after: Option<u64>) -> Answer<LogPiece> = BackupLog {
        kind: Read, on: Leader, needs: Operator, record: None, outcome: None, draft: None,
        handler: call.changed(admin.backup_log(after).await)
    }

    /// Records how far an archive reaches.
    #[doc(hidden)]
    pub fn note_archive(url: String, progress: ArchiveProgress) -> () = NoteArchive {
        kind: Read, on: Leader, needs: Operator, record: None, outcome: None, draft: None,
        handler: admin.note_archive(url, progress).await
    }

    /// Stops reporting the lag of an archive, and keeping the log for it. The archive itself stays.
    pub fn forget_archive(url: String) -> () = ForgetArchive {
        kind: Change, on: Leader, needs: Operator, record: performed(Other("archive"), "removed", None, url),
        outcome: None, draft: None,
        handler: admin.forget_archive(url).await
    }

    /// From now on, only this proxy gets the events of a lane.
    #[doc(hidden)]
    pub fn restrict_lane(&channel: Name, &proxy: Name, lane: LaneId) -> () = RestrictLane {
        kind: Idempotent, on: Leader, needs: manage(channel),
        record: performed(Other("events"), "rescued", Some(channel), proxy), outcome: None, draft: None,
        handler: admin.restrict_lane(&channel, &proxy, lane).await
    }

    /// Returns one page of a key's events, oldest first, and its version. The channel needs `index_keys=true`.
    pub fn key_events(&channel: Name, &query: KeyQuery) -> Answer<KeyPage> = KeyEvents {
        kind: Read, on: Leader, needs: Read(channel), record: None, outcome: None, draft: None,
        handler: call.read(admin.key_events(&channel, &query)).await
    }

    /// Erases some of the selected events, or with `dry_run` counts them. Repeat it while the answer has `next`.
    priv fn erase_events(channel: Name, erasure: Erasure, dry_run: bool, cursor: Option<ErasureCursor>)
        -> Answer<Erased> = EraseEvents {
        // The record leaves out the key or the filter, which would say whose data it was.
        kind: Change, on: Leader,
        since: match erasure { Erasure::Filter(filter) => gate_of_filter(Some(filter.as_str())), Erasure::Key(_) => None },
        needs: manage(channel),
        record: performed(Other("events"), "erased", Some(channel), channel).filter(|_| !dry_run),
        outcome: Some(Erasure(&answer.value)), draft: None,
        handler: call.changed(admin.erase_events(caller, channel, erasure, dry_run, cursor).await)
    }

    /// Ends the hold on a restored or recovered cluster, and lists the users and the outgoing work that then go
    /// on. With `dry_run`, it only lists them. It succeeds if the cluster is not held.
    pub fn release_cluster(dry_run: bool) -> Answer<ClusterRelease> = ReleaseCluster {
        kind: Idempotent, on: Leader, since: Some(($crate::wire::features::HOLD, "releasing a cluster")),
        needs: Operator, record: performed(Other("hold"), "removed", None, &"hold").filter(|_| !dry_run),
        outcome: Some(Changed(answer.value.released)), draft: None,
        handler: call.changed(admin.release_cluster(dry_run).await)
    }

    /// Begins the newest protocol, once every member answers that it speaks it. After that, the cluster cannot go
    /// back to an earlier release. Repeating it succeeds.
    pub fn finish_upgrade() -> Answer<UpgradeFinished> = FinishUpgrade {
        kind: Idempotent, on: Leader, since: Some(($crate::wire::features::FINISH_UPGRADE, "finishing an upgrade")),
        needs: Operator, record: performed(Other("protocol"), "changed", None, &"protocol"),
        outcome: Some(Protocol(&answer.value)), draft: None,
        handler: call.changed(admin.finish_upgrade().await)
    }

    /// Like `backup_log`, from the receiving node's own log. `None` if that has no entry after `after`.
    #[doc(hidden)]
    pub fn node_log(after: u64) -> Option<LogPiece> = NodeLog {
        kind: Read, on: Receiver, since: Some(($crate::wire::features::NODE_LOG, "reading one node's log")),
        needs: Operator, record: None, outcome: None, draft: None,
        handler: admin.node_log(after).await
    }
}}}
