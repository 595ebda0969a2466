//! Admin operations on hosts. `hosts` decides; this file proposes its commands and asks the leader.

use std::time::{Duration, Instant};

use tarpc::context::Context;

use super::context::{AdminContext, after_change};
use crate::core::consensus::{Member, ProposeError};
use crate::core::machine::{Command, unknown_host};
use crate::operations::hosts::{self, View, Watch};
use crate::types::{Cause, Code, HostLoad, Name, NodeId, Rejection};
use crate::wire::admin::{
    AdminServiceRequest as Request, AdminServiceResponse as Response, Answer, HostEntry, HostList,
    HostReport, HostReported, PoolWeights,
};
use aqueduct_client::unstable::mismatched_response;

/// How long a node waits for the leader's answer about hosts, before it makes do with the last one.
const LEADER_WAIT: Duration = Duration::from_millis(800);

impl AdminContext {
    /// Records an agent's report, and answers when the facts agree with it.
    pub(crate) async fn report_host(&self, report: HostReport) -> Result<HostReported, Rejection> {
        let report = hosts::checked(report)?;
        let gone =
            self.with_watch(|_, view| view.machine.host_in_the_way(&report.name).cloned())?;
        if let Some(name) = gone.filter(|_| report.problem.as_deref() != Some(HostReport::STOPPED))
        {
            // Another new host may have come first, and then this one tries again.
            let _ = self.propose_for_hosts(Command::ForgetHost { name }).await;
        }
        if let Some(command) = self.with_watch(|watch, view| watch.report(&report, view))?? {
            self.propose_for_hosts(command).await.map_err(hosts::until_room)?;
        }
        let pool = report.pool.as_ref().filter(|_| report.with_pool);
        let pool = self.with_watch(|watch, view| watch.pool(pool?, view))?;
        Ok(HostReported::new(self.host(&report.name)?, pool))
    }

    /// Records the report of a load balancer's agent.
    pub(crate) fn report_balancer(
        &self,
        name: Name,
        pool: Name,
        stops: bool,
    ) -> Result<(), Rejection> {
        self.with_watch(|watch, view| watch.report_balancer(name, pool, stops, view))
    }

    /// Records a member's report, and returns the list for its copy.
    pub(crate) fn report_node(&self, node: NodeId, load: HostLoad) -> Result<HostList, Rejection> {
        hosts::check_load(load)?;
        self.with_watch(|watch, view| {
            watch.report_node(node, load, view);
            watch.list(view)
        })
    }

    /// Lists the nodes and the hosts with an agent. Only the leader can.
    pub(crate) fn hosts(&self) -> Result<HostList, Rejection> {
        self.with_watch(|watch, view| watch.list(view))
    }

    /// Drains a host, or ends its drain.
    pub(crate) async fn drain_host(
        &self,
        name: Name,
        drained: bool,
    ) -> Result<HostEntry, Rejection> {
        self.confirmed_host(&name).await?;
        self.propose_for_hosts(Command::DrainHost { name: name.clone(), drained }).await?;
        self.host(&name).map_err(after_change)
    }

    /// Forgets a host, and returns its last entry.
    pub(crate) async fn forget_host(&self, name: Name) -> Result<HostEntry, Rejection> {
        let entry = self.confirmed_host(&name).await?;
        self.propose_for_hosts(Command::ForgetHost { name }).await?;
        Ok(entry)
    }

    /// The weights of a pool: the leader's, or else the last ones that this node had from a leader.
    /// With `for_node`, another node has asked, which has last ones of its own.
    pub(crate) async fn traffic(
        &self,
        pool: &Name,
        for_node: bool,
    ) -> Result<Answer<PoolWeights>, Rejection> {
        let (asked, leader) = (Instant::now(), self.other_leader().filter(|_| !for_node));
        let current = match leader {
            Some(leader) => self.traffic_at(&leader, pool).await,
            None => (self.with_watch(|watch, view| watch.pool(pool, view)))
                .and_then(|weights| weights.ok_or_else(|| unknown_pool(pool))),
        };
        let mut last = self.host_state().last.lock();
        let (weights, at) = match current {
            Ok(weights) => {
                last.keep_pool(weights.clone(), asked);
                (weights, asked)
            }
            Err(why) if for_node || matches!(why.cause(), Some(Cause::UnknownPool { .. })) => {
                return Err(why);
            }
            Err(why) => last.pool(pool).ok_or_else(|| no_weights(pool, why))?,
        };
        drop(last);
        Ok(Answer { stale_ms: at.elapsed().as_millis() as u64, ..self.answer(None, weights) })
    }

    /// Reports this node's load to the leader, and keeps the list of hosts that it answers with.
    pub(crate) async fn report_own_load(&self, load: HostLoad) -> Result<(), Rejection> {
        let (asked, node) = (Instant::now(), self.replica().me());
        let list = match self.other_leader() {
            None => self.report_node(node, load)?,
            Some(leader) => {
                match self.ask_leader(&leader, Request::ReportNode { node, load }).await? {
                    Response::ReportNode(list) => list?,
                    _ => return Err(mismatched_response()),
                }
            }
        };
        self.host_state().last.lock().keep_list(list, asked);
        Ok(())
    }

    /// On the leader, marks silent hosts as down and forgets those that have been for long.
    pub(crate) async fn review_hosts(&self) -> Result<(), Rejection> {
        for command in self.with_watch(|watch, view| watch.review(view))? {
            self.execute(command).await?;
        }
        // This announces the changes, also those whose request was dropped before their commit.
        self.with_watch(|_, _| ())
    }

    fn host(&self, name: &Name) -> Result<HostEntry, Rejection> {
        self.with_watch(|watch, view| watch.host(name, view))?.ok_or_else(|| unknown_host(name))
    }

    /// A deposed leader must not answer that a host does not exist.
    async fn confirmed_host(&self, name: &Name) -> Result<HostEntry, Rejection> {
        self.linearize().await?;
        self.host(name)
    }

    /// Call it after [`Self::with_watch`], which notes the facts from before the change.
    async fn propose_for_hosts(&self, command: Command) -> Result<(), Rejection> {
        self.execute(command).await?;
        // The tenure may have ended since the commit, and the change is announced all the same.
        if let Some((_, watch)) = &mut *self.host_state().watch.lock() {
            self.with_view(|view| watch.announce_changes(view));
        }
        Ok(())
    }

    /// Runs `work` with the watch of the current tenure. Refused unless this node leads.
    fn with_watch<T>(&self, work: impl FnOnce(&mut Watch, View) -> T) -> Result<T, Rejection> {
        let mut slot = self.host_state().watch.lock();
        let tenure = self.leadership().tenure.ok_or(ProposeError::NotLeader { leader: None })?;
        slot.take_if(|(known_tenure, _)| *known_tenure != tenure);
        let (_, watch) = slot.get_or_insert_with(|| {
            let (announcer, last) = (self.access().announcer(), self.host_state().last.lock());
            (tenure, self.with_view(|view| Watch::new(announcer.clone(), &last, view)))
        });
        Ok(self.with_view(|view| {
            // No answer may show silent hosts without their hold.
            watch.announce_changes(view);
            work(watch, view)
        }))
    }

    fn with_view<T>(&self, work: impl FnOnce(View) -> T) -> T {
        let mut nodes: Vec<_> =
            self.replica().members().iter().map(|info| info.member.id).collect();
        nodes.sort();
        let (now, stamp) = (Instant::now(), self.replica().now());
        self.replica().read(|machine| work(View { machine, nodes: &nodes, now, stamp }))
    }

    fn other_leader(&self) -> Option<Member> {
        self.leadership().leader.filter(|leader| leader.id != self.replica().me())
    }

    async fn traffic_at(&self, leader: &Member, pool: &Name) -> Result<PoolWeights, Rejection> {
        match self.ask_leader(leader, Request::Traffic { pool: pool.clone() }).await? {
            Response::Traffic(answer) => Ok(answer?.value),
            _ => Err(mismatched_response()),
        }
    }

    /// Sends a request as this node, over a connection that stays open until a request fails.
    async fn ask_leader(&self, leader: &Member, request: Request) -> Result<Response, Rejection> {
        let link = &self.host_state().link;
        let unanswered = || {
            link.lock().take();
            let message = format!("the leader, node {}, does not answer", leader.id);
            Rejection::new(Code::NoLeader, message).hint("try again")
        };
        let asking = async {
            let open = link.lock().clone().filter(|(to, _)| *to == leader.id);
            let service = match open {
                Some((_, service)) => service,
                None => self.dial(leader, None).await?.0,
            };
            *link.lock() = Some((leader.id, service.clone()));
            service.send(Context::current(), request).await.map_err(|_| unanswered())
        };
        tokio::time::timeout(LEADER_WAIT, asking).await.map_err(|_| unanswered())?
    }
}

/// The rejection for a pool that no host is in.
fn unknown_pool(pool: &Name) -> Rejection {
    Cause::UnknownPool { name: pool.clone() }.rejection()
}

/// The rejection for a pool of which this node knows nothing, when the leader cannot be asked.
fn no_weights(pool: &Name, why: Rejection) -> Rejection {
    let message = format!("this node has no weights of pool '{pool}' yet: {}", why.message);
    Rejection::new(Code::NoLeader, message).hint("keep the weights that you have, and try again")
}
