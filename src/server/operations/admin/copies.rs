//! A member's guard against processes that run on a copy of another member's data directory.
//!
//! The process that answers at a member's address is that member, unless it is quarantined. Any other with its id may not
//! connect as a node, change the member's addresses, or have it removed. A copy also checks itself
//! (`src/server/node/copy/`), but it may be unable to reach its original.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use tarpc::context::Context;
use tokio::time::{sleep, timeout};

use super::context::AdminContext;
use super::occupant::{Occupant, OccupantProbe};
use crate::core::consensus::Member;
use crate::support::planted::{Bug, planted};
use crate::types::{Code, NodeId, Rejection, advice};
use crate::wire::Hello;
use crate::wire::admin::{self, AdminServiceClient, NodeReport, Role};

/// The name in the hello of a node that asks for its own removal, in all releases.
pub const DAMAGED_NODE: &str = "a damaged node";
/// The time limit for connecting to a member, on a quick link.
const CONNECT_MAX: Duration = Duration::from_millis(400);
/// How long a connection waits for the checks of earlier ones.
const QUEUE_MAX: Duration = Duration::from_secs(5);
/// Pause between calls to the members whose process is not confirmed.
const CONFIRM_EVERY: Duration = Duration::from_secs(1);

/// The process that counts as each member.
#[derive(Default)]
pub(super) struct Processes(Mutex<BTreeMap<NodeId, Process>>);

#[derive(Clone, Default)]
struct Process {
    incarnation: Option<u64>,
    /// Whether it has answered at the member's address. Otherwise it has called while nothing did.
    is_confirmed: bool,
    /// Held during a check, so that many connections cause one call.
    checking: Arc<tokio::sync::Mutex<()>>,
}

impl Processes {
    fn get(&self, node: NodeId) -> Process {
        self.0.lock().entry(node).or_default().clone()
    }

    fn set(&self, node: NodeId, incarnation: Option<u64>, is_confirmed: bool) {
        let mut all = self.0.lock();
        let process = all.entry(node).or_default();
        process.incarnation = incarnation;
        process.is_confirmed = is_confirmed;
    }
}

impl AdminContext {
    /// Refuses a connection in the name of a member, if another process has that member's address.
    pub(crate) async fn check_caller(&self, hello: &Hello) -> Result<(), Rejection> {
        let Some(member) = hello.node.and_then(|node| self.guarded(node)) else { return Ok(()) };
        let caller = Some(hello.incarnation);
        let known = self.processes().get(member.id);
        if known.incarnation == caller {
            return Ok(());
        }
        let Ok(_checking) = timeout(QUEUE_MAX, known.checking.lock()).await else {
            return Err(may_be_copy(&member));
        };
        if self.processes().get(member.id).incarnation == caller {
            return Ok(());
        }
        let occupant = self.call_member(&member).await;
        if matches!(occupant, Occupant::Node { incarnation, .. } if incarnation == hello.incarnation)
        {
            return Ok(());
        }
        match occupant.unless_quarantined().await {
            Occupant::Node { .. } => Err(is_copy(&member)),
            Occupant::Hung => Err(may_be_copy(&member)),
            Occupant::Absent => {
                self.processes().set(member.id, caller, false);
                Ok(())
            }
        }
    }

    /// Refuses new addresses for a member, if another process has its present address.
    pub(super) async fn check_move(&self, new: &admin::Member) -> Result<(), Rejection> {
        let Some(old) = self.guarded(new.id) else { return Ok(()) };
        // A node registers at each start, so the known process may have ended.
        self.processes().set(old.id, self.processes().get(old.id).incarnation, false);
        if old.peer_addr == new.peer_addr && old.client_addr == new.client_addr {
            return Ok(());
        }
        let (present, service) = match self.call_member(&old).await.unless_quarantined().await {
            Occupant::Node { incarnation, service } => (incarnation, service),
            Occupant::Hung => return Err(may_be_copy(&old)),
            Occupant::Absent => return Ok(()),
        };
        // The process at the old address may itself advertise the new ones.
        if let Ok(Ok(info)) = service.cluster_info(Context::current()).await
            && info.members.contains(new)
        {
            return Ok(());
        }
        // A process that has not said so must answer at both. Equal incarnations alone do not prove that
        // it is one process.
        let at_new = self.probe(old.id).call(Some(old.id), &new.peer_addr).await;
        let is_same = matches!(at_new, Occupant::Node { incarnation, .. } if incarnation == present)
            && status_of(&service).await.is_some_and(|status| status.addr == new.client_addr);
        if is_same { Ok(()) } else { Err(is_copy(&old)) }
    }

    /// Refuses a damaged node's wish to be removed, if the member of that id is not out of service.
    pub(super) async fn check_own_removal(&self, node: NodeId) -> Result<(), Rejection> {
        let Some(member) = self.guarded(node) else { return Ok(()) };
        match self.call_member(&member).await {
            Occupant::Node { service, .. } => match status_of(&service).await {
                Some(status) if status.role == Role::Down => Ok(()),
                Some(_) => Err(is_copy(&member)),
                None => Err(may_be_copy(&member)),
            },
            Occupant::Hung => Err(may_be_copy(&member)),
            Occupant::Absent => Ok(()),
        }
    }

    /// Learns the members' processes ahead of their calls, so that an election waits for no check.
    pub(crate) async fn confirm_members(&self) -> Infallible {
        loop {
            sleep(CONFIRM_EVERY).await;
            let mut members = self.replica().members();
            members.retain(|info| {
                info.member.id != self.me() && !self.processes().get(info.member.id).is_confirmed
            });
            join_all(members.iter().map(|info| self.call_member(&info.member))).await;
        }
    }

    /// The member of this id, at its present addresses.
    fn guarded(&self, node: NodeId) -> Option<Member> {
        if planted(Bug::CopyDisplacesOriginal) {
            return None;
        }
        if node == self.me() {
            return Some(self.replica().member().clone());
        }
        self.replica().members().into_iter().map(|info| info.member).find(|known| known.id == node)
    }

    /// Calls a member's address, and remembers the process that answers.
    async fn call_member(&self, member: &Member) -> Occupant {
        let occupant = self.probe(member.id).call(Some(member.id), &member.peer_addr).await;
        if let Occupant::Node { incarnation, .. } = &occupant {
            self.processes().set(member.id, Some(*incarnation), true);
        }
        occupant
    }

    fn probe(&self, node: NodeId) -> OccupantProbe {
        OccupantProbe {
            net: self.options().net.clone(),
            token: self.replica().token(),
            cluster: self.cluster(),
            connect_max: self.replica().time_to_ask(node, CONNECT_MAX),
        }
    }
}

async fn status_of(service: &AdminServiceClient) -> Option<NodeReport> {
    service.node_status(Context::current()).await.ok()?.ok()
}

/// The code is retryable, because the client of a copy may know other nodes.
fn is_copy(member: &Member) -> Rejection {
    let message = format!("{member} still answers, so another process with its id is a copy");
    Rejection::new(Code::Quarantined, message)
        .hint("see 'Copies of a node' in docs/operate/damage.md")
}

fn may_be_copy(member: &Member) -> Rejection {
    let message = format!("{member} seems to hang, so another process with its id may be a copy");
    Rejection::new(Code::NoLeader, message).hint(format!(
        "if the node has moved, end its old process; or run {}, and join an empty node",
        advice!(cluster_remove, member.id)
    ))
}
