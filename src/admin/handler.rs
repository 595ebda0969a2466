//! Handles the requests of one admin connection: checks the caller, forwards a request to the leader
//! if necessary, and otherwise executes it.

use std::future::Future;
use std::time::Instant;

use futures::future::BoxFuture;
use tarpc::context::Context;

use super::context::{AdminContext, after_change};
use super::rejections::unknown_proxy;
use crate::access::{self, Client, DefinitionChange, Need, Principal, Visibility};
use crate::consensus::ClientRoute;
use crate::machine::Command;
use crate::session;
use crate::transport::Net;
use crate::types::{Code, Name, Rejection, TokenDigest};
use crate::wire::admin::{
    AdminServiceRequest as Request, AdminServiceResponse as Response, Answer, BackupBegun,
    CallerReport, ChannelReport, Members, RequestHandler, mismatched_response,
};

/// Who is at the other end of an admin connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    /// A client of this node.
    Client,
    /// A node with the cluster token that wants to join.
    Node,
    /// A member that forwards a request. The request is never forwarded again.
    Member,
    /// A member cluster, identified by its token. It may only report its own status.
    Cluster(TokenDigest),
}

/// The admin request handler of one connection.
pub struct AdminHandler<N> {
    admin: AdminContext<N>,
    caller: Caller,
    client: Client,
    /// The newest protocol version that the caller has offered.
    version: u16,
}

impl<N> Clone for AdminHandler<N> {
    fn clone(&self) -> Self {
        AdminHandler { admin: self.admin.clone(), client: self.client.clone(), ..*self }
    }
}

type Answered<T> = Result<Answer<T>, Rejection>;

impl<N: Net> RequestHandler for AdminHandler<N> {
    fn handle(
        &self,
        context: Context,
        mut request: Request,
    ) -> BoxFuture<'_, Result<Response, Rejection>> {
        Box::pin(async move {
            let principal = self.principal()?;
            let runs_here = self.caller == Caller::Member || !request.needs_leader();
            // A follower may not know yet of a right that was just granted, so it leaves a user's
            // refusal to the leader.
            if runs_here || !matches!(principal, Principal::User(_)) {
                self.authorize(&principal, &request)?;
            }
            if principal.meets(Need::of_request(&request)) {
                self.prepare(&principal, &mut request).await?;
            }
            if !request.needs_leader() {
                return self.serve(context, request).await;
            }
            // The caller must learn that there is no leader before its deadline.
            let left = context.deadline.saturating_duration_since(Instant::now());
            match self.admin.route_within(left / 2).await? {
                ClientRoute::Here => self.serve(context, request).await,
                ClientRoute::Elsewhere(leader) if self.caller == Caller::Member => {
                    let message = format!("this node does not lead, {leader} does");
                    Err(Rejection::new(Code::NoLeader, message).hint("try again"))
                }
                ClientRoute::Elsewhere(leader) => {
                    self.admin.forward(&leader, &self.client, context.deadline, request).await
                }
            }
        })
    }
}

impl<N: Net> AdminHandler<N> {
    /// Creates the handler for a caller of which only the kind is known.
    pub fn new(admin: AdminContext<N>, caller: Caller) -> AdminHandler<N> {
        let (principal, token) = match caller {
            Caller::Client => (Principal::Root, None),
            Caller::Node | Caller::Member => (Principal::Node, None),
            // With a token, the principal is looked up for each request.
            Caller::Cluster(token) => (Principal::Root, Some(token)),
        };
        let (name, addr, adapter) = Default::default();
        let client = Client { principal, token, name, addr, adapter, via: None };
        AdminHandler::for_client(admin, caller, client)
    }

    /// Creates the handler for an authenticated client.
    pub fn for_client(admin: AdminContext<N>, caller: Caller, client: Client) -> AdminHandler<N> {
        AdminHandler { admin, caller, client, version: crate::wire::PROTOCOL_VERSION }
    }

    /// Sets the newest protocol version that the caller has offered.
    pub fn offering(self, version: u16) -> AdminHandler<N> {
        AdminHandler { version, ..self }
    }

    /// The client's principal as of now.
    fn principal(&self) -> Result<Principal, Rejection> {
        let Some(token) = &self.client.token else { return Ok(self.client.principal.clone()) };
        self.admin.principal(token).ok_or_else(|| match self.client.principal {
            Principal::User(_) => access::unknown_user(),
            _ => session::unknown_member_cluster(),
        })
    }

    /// Decides whether the principal may make this request, and logs a refusal.
    fn authorize(&self, principal: &Principal, request: &Request) -> Result<(), Rejection> {
        principal.decide(Need::of_request(request)).inspect_err(|refusal| {
            let (user, what) = (principal.name(), access::summary(request));
            self.admin.access().log.refused(Some(user.as_str()), &self.client.addr, &what, refusal);
        })
    }

    /// Executes a request on this node if the client may make it, and logs a change.
    async fn serve(&self, context: Context, request: Request) -> Result<Response, Rejection> {
        let principal = self.principal()?;
        self.authorize(&principal, &request)?;
        self.admin.check_system(&request)?;
        self.admin.check_formed_for(&request)?;
        let definition = DefinitionChange::of_request(&request);
        let is_logged = match request {
            // Nodes register themselves at every start, and close connections for the leader.
            Request::Join { .. }
            | Request::Promote { .. }
            | Request::CloseNodeConnection { .. } => principal != Principal::Node,
            // A backup has all events.
            Request::BackupBegin {} => true,
            _ => request.is_change(),
        };
        let what = is_logged.then(|| access::summary(&request));
        let visibility = Visibility::of(&principal, &request);
        let mut response = self.execute(context, &principal, request).await;
        if let Some(what) = what {
            let (user, log) = (principal.name(), &self.admin.access().log);
            log.changed(user.as_str(), &self.client.addr, &what, response.rejection());
        }
        if let Some(change) = definition.filter(|_| DefinitionChange::took_effect(&response)) {
            self.admin.access().log.announce_change(&self.client, change);
        }
        visibility.reduce(&mut response);
        Ok(response)
    }

    /// The steps that the receiving node takes before it executes or forwards a request.
    async fn prepare(&self, principal: &Principal, request: &mut Request) -> Result<(), Rejection> {
        let admin = &self.admin;
        match request {
            Request::Join { member } if member.id.0 == 0 && self.caller != Caller::Member => {
                admin.check_new_node(self.version)?;
                admin.note_addresses(member);
            }
            Request::Join { member } => admin.note_addresses(member),
            // A leader does not remove itself: it transfers leadership first, so that the node
            // that commits the removal is still there to confirm it. If the transfer fails, nothing
            // was removed.
            Request::Remove { node }
                if *node == admin.me() && admin.leadership().tenure.is_some() =>
            {
                admin.replica().transfer(None).await?;
            }
            Request::ReportCluster { member, .. } => match principal {
                Principal::Cluster(cluster) => *member = Some(cluster.token),
                // An older node forwards a member's report without saying who the client is.
                Principal::Node if self.caller == Caller::Member => {}
                _ => *member = None,
            },
            _ => {}
        }
        Ok(())
    }

    /// Executes a request on this node, which is the leader if the request needs one.
    async fn execute(&self, context: Context, principal: &Principal, request: Request) -> Response {
        let admin = &self.admin;
        match request {
            Request::Status { stale } => Response::Status(match stale {
                true => Ok(admin.answer(None, admin.cluster_status().await)),
                false => self.read(async { Ok(admin.cluster_status().await) }).await,
            }),
            Request::Overview { query } => Response::Overview(match query.stale {
                true => Ok(admin.answer(None, admin.overview(principal, &query).await)),
                false => self.read(async { Ok(admin.overview(principal, &query).await) }).await,
            }),
            Request::Nodes {} => Response::Nodes(Ok(admin.answer(None, admin.node_list().await))),
            Request::HttpUrl {} => Response::HttpUrl(Ok(admin.http_url())),
            Request::System { stale } => Response::System(match stale {
                true => Ok(admin.answer(None, admin.system_report(principal).await)),
                false => self.read(async { Ok(admin.system_report(principal).await) }).await,
            }),
            Request::Announce { events } => Response::Announce(admin.announce(&events).await),
            Request::NodeStatus {} => Response::NodeStatus(Ok(admin.node_report())),
            Request::Audit {} => Response::Audit(self.changed(admin.audit().await)),
            Request::Checkpoint {} => Response::Checkpoint(admin.checkpoint().await),
            Request::NodeAudit { index } => Response::NodeAudit(admin.node_audit(index).await),

            Request::Cluster {} => {
                Response::Cluster(self.read(async { Ok(admin.members()) }).await)
            }
            Request::ClusterInfo {} => Response::ClusterInfo(Ok(admin.cluster_info())),
            Request::Join { member } => Response::Join(admin.join(member).await),
            Request::Promote { node } => Response::Promote(self.changed(admin.promote(node).await)),
            Request::Remove { node } => Response::Remove(self.changed(admin.remove(node).await)),
            Request::Leave {} => Response::Leave(self.remove_self(context).await),
            Request::Transfer { to } => Response::Transfer(self.changed(admin.transfer(to).await)),

            Request::Channels {} => {
                Response::Channels(self.read(async { Ok(admin.channel_list().await) }).await)
            }
            Request::Channel { name } => Response::Channel(self.read(admin.channel(&name)).await),
            Request::CreateChannel { name, qos } => {
                Response::CreateChannel(self.changed(admin.create_channel(&name, &qos).await))
            }
            Request::RemoveChannel { name } => {
                Response::RemoveChannel(self.changed(self.delete_channel(&name).await))
            }
            Request::Dedup { channel } => {
                Response::Dedup(self.read(async { admin.dedup(&channel) }).await)
            }
            Request::OfferedTypes { channel } => {
                Response::OfferedTypes(self.read(admin.offered_types(&channel)).await)
            }

            Request::Qos { target } => Response::Qos(self.read(admin.qos(&target)).await),
            Request::SetQos { target, wish: spec } => {
                Response::SetQos(self.changed(admin.set_qos(&target, &spec).await))
            }
            Request::ValidateQos { target, wish: spec } => {
                Response::ValidateQos(self.read(admin.validate_qos(&target, &spec)).await)
            }
            Request::Admins { channel } => {
                Response::Admins(self.read(admin.admins(&channel)).await)
            }
            Request::CreateAdmin { channel, side, name, qos, types } => {
                let created = admin.create_admin(&channel, side, &name, &qos, types).await;
                Response::CreateAdmin(self.changed(created))
            }
            Request::RemoveAdmin { channel, side, name } => {
                Response::RemoveAdmin(self.changed(admin.remove_admin(&channel, side, &name).await))
            }
            Request::CreateProxy { channel, wish: spec } => {
                Response::CreateProxy(self.changed(admin.create_proxy(&channel, spec).await))
            }
            Request::RemoveProxy { channel, proxy } => {
                Response::RemoveProxy(self.changed(self.delete_proxy(&channel, &proxy).await))
            }
            Request::Suspend { target, suspended } => {
                Response::Suspend(self.changed(admin.suspend(&target, suspended).await))
            }
            Request::Subscribe { target, add, remove } => {
                Response::Subscribe(self.changed(admin.subscribe(&target, add, remove).await))
            }

            Request::SetFilter { target, filter } => {
                let changed = admin.set_filter(&target, filter.as_deref()).await;
                Response::SetFilter(self.changed(changed))
            }
            Request::Filters { channel } => {
                Response::Filters(self.read(admin.filters(&channel)).await)
            }
            Request::BridgeFilters {} => {
                Response::BridgeFilters(self.read(async { Ok(admin.bridge_filters()) }).await)
            }
            Request::Explain { channel, seq, proxy } => {
                Response::Explain(self.read(admin.explain(&channel, seq, proxy.as_ref())).await)
            }
            Request::Events { channel, query } => {
                Response::Events(self.read(admin.events(&channel, &query)).await)
            }
            Request::Event { channel, seq } => {
                Response::Event(self.read(admin.event(&channel, seq)).await)
            }
            Request::Purge { channel, proxy, filter, cursor } => {
                let purged = admin.purge(&channel, &proxy, filter.as_deref(), cursor).await;
                Response::Purge(self.changed(purged))
            }
            Request::Seek { channel, proxy, start } => {
                Response::Seek(self.changed(admin.seek(&channel, &proxy, start).await))
            }

            Request::BackupBegin {} => Response::BackupBegin(self.begin_backup(context).await),
            Request::BackupPlan { backup } => Response::BackupPlan(admin.backup_plan(backup).await),
            Request::BackupPiece { backup, file, offset } => {
                Response::BackupPiece(admin.backup_piece(backup, file, offset).await)
            }
            Request::BackupEnd { backup } => Response::BackupEnd(admin.backup_end(backup)),

            Request::DeadLetters { channel, from, limit } => {
                Response::DeadLetters(self.read(admin.dead_letters(&channel, from, limit)).await)
            }
            Request::DeadLetter { channel, seq } => {
                Response::DeadLetter(self.read(admin.dead_letter(&channel, seq)).await)
            }
            Request::ReplayLetters { channel, sequences, to_all } => {
                let replayed = admin.replay_letters(&channel, sequences, to_all).await;
                Response::ReplayLetters(self.changed(replayed))
            }
            Request::DropLetters { channel, sequences } => {
                Response::DropLetters(self.changed(admin.drop_letters(&channel, sequences).await))
            }

            Request::Bridges {} => {
                Response::Bridges(self.read(async { Ok(admin.bridges()) }).await)
            }
            Request::DefineBridge { name, wish: spec } => {
                Response::DefineBridge(self.changed(admin.define_bridge(&name, spec).await))
            }
            Request::ChangeBridge { name, change } => {
                Response::ChangeBridge(self.changed(admin.change_bridge(&name, change).await))
            }
            Request::RemoveBridge { name } => {
                Response::RemoveBridge(self.changed(admin.remove_bridge(&name).await))
            }

            Request::Clusters {} => {
                Response::Clusters(self.read(async { Ok(admin.clusters().await) }).await)
            }
            Request::ChangeClusters { change } => {
                Response::ChangeClusters(self.changed(admin.change_clusters(change).await))
            }
            Request::ReportCluster { report, member } => {
                Response::ReportCluster(admin.record_cluster_report(report, member).await)
            }

            Request::AddUser { name, rights, token } => {
                Response::AddUser(self.changed(admin.add_user(name, rights, token).await))
            }
            Request::ChangeUser { name, change } => {
                Response::ChangeUser(self.changed(admin.change_user(name, change).await))
            }
            Request::RotateUser { name, token, overlap_ms } => {
                Response::RotateUser(self.changed(admin.rotate_user(name, token, overlap_ms).await))
            }
            Request::RemoveUser { name } => {
                Response::RemoveUser(self.changed(admin.remove_user(name).await))
            }
            Request::Users {} => Response::Users(self.read(async { Ok(admin.users()) }).await),
            Request::Whoami {} => {
                let (name, kind) = (principal.name().to_string(), principal.kind().to_string());
                Response::Whoami(Ok(CallerReport::new(name, kind, principal.rights())))
            }

            Request::Connections {} => {
                Response::Connections(self.read(admin.connections(context.deadline)).await)
            }
            Request::NodeConnections {} => {
                Response::NodeConnections(admin.node_connections().await)
            }
            Request::CloseConnection { id } => {
                let closed = admin.close_connection(id, context.deadline).await;
                Response::CloseConnection(self.changed(closed))
            }
            Request::CloseNodeConnection { id } => {
                Response::CloseNodeConnection(admin.close_node_connection(id).await)
            }

            Request::ReportHost { report } => Response::ReportHost(admin.report_host(report).await),
            Request::ReportNode { node, load } => {
                Response::ReportNode(admin.report_node(node, load))
            }
            Request::Hosts {} => Response::Hosts(self.read(async { admin.hosts() }).await),
            Request::DrainHost { name, drained } => {
                Response::DrainHost(self.changed(admin.drain_host(name, drained).await))
            }
            Request::ForgetHost { name } => {
                Response::ForgetHost(self.changed(admin.forget_host(name).await))
            }
            Request::Traffic { pool } => {
                Response::Traffic(admin.traffic(&pool, self.caller == Caller::Member).await)
            }

            Request::CreateWebhook { channel, wish: spec, webhook } => {
                let created = admin.create_webhook(principal, &channel, spec, webhook).await;
                Response::CreateWebhook(self.changed(created))
            }
            Request::SetWebhook { channel, proxy, webhook } => {
                let changed = admin.set_webhook(principal, &channel, &proxy, webhook).await;
                Response::SetWebhook(self.changed(changed))
            }
            Request::RemoveWebhook { channel, proxy } => {
                Response::RemoveWebhook(self.changed(admin.remove_webhook(&channel, &proxy).await))
            }
            Request::Webhooks { channel } => {
                Response::Webhooks(self.read(admin.webhooks(&channel)).await)
            }
        }
    }

    /// Confirms leadership with a majority, then runs `read`, which makes it linearizable.
    async fn read<T>(&self, read: impl Future<Output = Result<T, Rejection>>) -> Answered<T> {
        let index = self.admin.linearize().await?;
        Ok(self.admin.answer(Some(index), read.await?))
    }

    /// Wraps the result of a change that this node has just committed, and is thus linearizable.
    fn changed<T>(&self, result: Result<T, Rejection>) -> Answered<T> {
        let value = result?;
        Ok(self.admin.answer(Some(self.admin.replica().status().applied), value))
    }

    /// Has the leader remove this node, then lets the node stop.
    async fn remove_self(&self, context: Context) -> Answered<Members> {
        let request = Request::Remove { node: self.admin.me() };
        let Response::Remove(removed) = self.handle(context, request).await? else {
            return Err(mismatched_response());
        };
        removed.inspect(|_| self.admin.has_left())
    }

    async fn begin_backup(&self, context: Context) -> Answered<BackupBegun> {
        // Any linearizable read returns an index that covers everything acknowledged so far.
        let Response::Cluster(read) = self.handle(context, Request::Cluster {}).await? else {
            return Err(mismatched_response());
        };
        let index = read?.applied;
        let backup = self.admin.backup_begin(index)?;
        Ok(self.admin.answer(Some(index), BackupBegun { backup, index }))
    }

    async fn delete_channel(&self, name: &Name) -> Result<ChannelReport, Rejection> {
        let report = self.admin.channel(name).await?;
        self.admin.propose(Command::DeleteChannel { channel: report.id }).await?;
        Ok(report)
    }

    async fn delete_proxy(&self, channel: &Name, proxy: &Name) -> Result<ChannelReport, Rejection> {
        let report = self.admin.channel(channel).await?;
        let Some(found) = report.proxies.iter().find(|known| known.name == *proxy) else {
            return Err(unknown_proxy(channel, proxy));
        };
        self.admin.propose(Command::DeleteProxy { proxy: found.id }).await?;
        self.admin.channel(channel).await.map_err(after_change)
    }
}
