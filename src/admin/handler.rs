//! Handles the requests of one admin connection: checks the caller, forwards a request to the leader
//! if necessary, and otherwise executes it.

use std::future::Future;
use std::time::Instant;

use futures::future::{self, BoxFuture};
use tarpc::context::Context;

use super::context::{AdminContext, after_change};
use super::rejections::unknown_proxy;
use super::report;
use crate::consensus::ClientRoute;
use crate::machine::Command;
use crate::transport::Net;
use crate::types::{Code, Name, Rejection, TokenDigest};
use crate::wire::admin::{
    AdminServiceRequest as Request, AdminServiceResponse as Response, Answer, BackupBegun,
    ChannelList, ChannelReport, Members, RequestHandler, mismatched_response,
};

/// Who is at the other end of an admin connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    /// An administrator with the client token.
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
}

impl<N> Clone for AdminHandler<N> {
    fn clone(&self) -> Self {
        AdminHandler { admin: self.admin.clone(), caller: self.caller }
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
            self.prepare(&mut request).await?;
            if !request.needs_leader() {
                return Ok(self.execute(context, request).await);
            }
            // The caller must learn that there is no leader before its deadline.
            let left = context.deadline.saturating_duration_since(Instant::now());
            match self.admin.route_within(left / 2).await? {
                ClientRoute::Here => Ok(self.execute(context, request).await),
                ClientRoute::Elsewhere(leader) if self.caller == Caller::Member => {
                    let message = format!("this node does not lead, {leader} does");
                    Err(Rejection::new(Code::NoLeader, message).hint("try again"))
                }
                ClientRoute::Elsewhere(leader) => {
                    self.admin.forward(&leader, context.deadline, request).await
                }
            }
        })
    }
}

impl<N: Net> AdminHandler<N> {
    /// Creates the handler for one caller.
    pub fn new(admin: AdminContext<N>, caller: Caller) -> AdminHandler<N> {
        AdminHandler { admin, caller }
    }

    /// The steps that the receiving node takes before it executes or forwards a request.
    async fn prepare(&self, request: &mut Request) -> Result<(), Rejection> {
        let admin = &self.admin;
        match request {
            Request::Join { member } => {
                self.require_cluster_token()?;
                admin.note_addresses(member);
            }
            Request::Promote { .. } => self.require_cluster_token()?,
            // A leader does not remove itself: it transfers leadership first, so that the node
            // that commits the removal is still there to confirm it. If the transfer fails, nothing
            // was removed.
            Request::Remove { node }
                if *node == admin.me() && admin.leadership().tenure.is_some() =>
            {
                admin.replica().transfer(None).await?;
            }
            Request::ReportCluster { member, .. } => match self.caller {
                Caller::Member => {}
                Caller::Cluster(token) => *member = Some(token),
                Caller::Client | Caller::Node => *member = None,
            },
            _ => {}
        }
        Ok(())
    }

    /// Executes a request on this node, which is the leader if the request needs one.
    async fn execute(&self, context: Context, request: Request) -> Response {
        let admin = &self.admin;
        match request {
            Request::Status { stale } => Response::Status(match stale {
                true => Ok(admin.answer(None, admin.cluster_status().await)),
                false => self.read(async { Ok(admin.cluster_status().await) }).await,
            }),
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
                let list =
                    || ChannelList { channels: admin.read_state(|state| report::entries(&state)) };
                Response::Channels(self.read(async { Ok(list()) }).await)
            }
            Request::Channel { name } => Response::Channel(self.read(admin.channel(&name)).await),
            Request::CreateChannel { name, qos } => {
                Response::CreateChannel(self.changed(admin.create_channel(&name, &qos).await))
            }
            Request::RemoveChannel { name } => {
                Response::RemoveChannel(self.changed(self.delete_channel(&name).await))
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

    fn require_cluster_token(&self) -> Result<(), Rejection> {
        match self.caller {
            Caller::Node | Caller::Member => Ok(()),
            Caller::Client | Caller::Cluster(_) => {
                Err(Rejection::new(Code::Unauthorized, "only nodes may do this")
                    .hint("use the peer port, with the cluster token"))
            }
        }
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

/// The handler of a member cluster's connection: accepts its reports and rejects everything else.
pub(super) struct MemberHandler<N>(pub AdminHandler<N>);

impl<N: Net> RequestHandler for MemberHandler<N> {
    fn handle(
        &self,
        context: Context,
        request: Request,
    ) -> BoxFuture<'_, Result<Response, Rejection>> {
        if matches!(request, Request::ReportCluster { .. }) {
            return self.0.handle(context, request);
        }
        let message = "a member cluster's token allows no administration here";
        let rejection = Rejection::new(Code::Unauthorized, message)
            .hint("it may report its own cluster; use the client token for anything else");
        Box::pin(future::ready(Err(rejection)))
    }
}
