//! Finds out which process runs at a member's peer address. This takes only a handshake, which nodes
//! of every release answer, also in quarantine.

use std::time::Duration;

use aqueduct_client::unstable::await_name;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tarpc::context::Context;
use tokio::time::{sleep, timeout};

use crate::transport::{Net, Network, TcpNet};
use crate::types::unstable::NodeTrouble;
use crate::types::{ClusterId, NodeId};
use crate::wire::admin::{AdminServiceClient, MemberEntry};
use crate::wire::{Hello, Service};
use aqueduct_client::unstable::dial_admin;

/// After this long without an answer, a plain connection tells a hung process from a vanished host.
const PLAIN_AFTER: Duration = Duration::from_millis(200);
/// How much longer than the connection an answer may take.
const ANSWER_MAX: Duration = Duration::from_millis(1500);

/// What is at a peer address.
pub enum Occupant {
    /// A process that answers as the wanted node.
    Node { incarnation: u64, service: AdminServiceClient },
    /// A process that accepts connections and does not answer. It may be the wanted node.
    Hung,
    /// Nothing that can be reached, or something else.
    Absent,
}

impl Occupant {
    /// Takes a quarantined process for none. It serves nobody, so it must keep no other process out.
    pub async fn unless_quarantined(self) -> Occupant {
        if let Occupant::Node { service, .. } = &self
            && let Ok(Ok(Ok(status))) =
                timeout(ANSWER_MAX, service.node_status(Context::current())).await
            && let Some(NodeTrouble::Quarantined | NodeTrouble::Diverged) =
                NodeTrouble::of(&status.state)
        {
            return Occupant::Absent;
        }
        self
    }
}

/// Calls the peer ports of one cluster.
pub struct OccupantProbe {
    pub net: Network,
    pub token: String,
    pub cluster: ClusterId,
    /// The time limit of a TCP connection.
    pub connect_max: Duration,
}

impl OccupantProbe {
    /// Looks for `node` at `addr`; with `None`, for any node of the cluster.
    pub async fn call(&self, node: Option<NodeId>, addr: &str) -> Occupant {
        await_name(addr).await;
        // The hello names no node, so it causes no call in return.
        let hello =
            Hello { token: self.token.clone(), ..Hello::new(Service::RelayAdmin, "copy check") };
        let silence = async {
            sleep(PLAIN_AFTER).await;
            if !matches!(timeout(self.connect_max, TcpNet.dial(addr)).await, Ok(Ok(_))) {
                return Occupant::Absent;
            }
            sleep(self.connect_max + ANSWER_MAX).await;
            Occupant::Hung
        };
        // `silence` ends first, even if this process is paused meanwhile.
        let patience = Duration::from_secs(3600);
        let answer = tokio::select! { biased;
            answer = dial_admin(&self.net, addr, &hello, patience) => answer,
            occupant = silence => return occupant,
        };
        match answer {
            Ok((service, welcome))
                if welcome.cluster == self.cluster && node.is_none_or(|id| id == welcome.node) =>
            {
                Occupant::Node { incarnation: welcome.incarnation, service }
            }
            _ => Occupant::Absent,
        }
    }

    /// The members as the leader has them, if any of `servers` knows a leader.
    pub async fn members_of_leader(&self, servers: &[String]) -> Option<Vec<MemberEntry>> {
        let mut answers = FuturesUnordered::new();
        for server in servers {
            answers.push(self.members_through(server));
        }
        loop {
            if let Some(members) = answers.next().await? {
                return Some(members);
            }
        }
    }

    async fn members_through(&self, server: &str) -> Option<Vec<MemberEntry>> {
        let Occupant::Node { service, .. } = self.call(None, server).await else { return None };
        let leader = service.cluster_info(Context::current()).await.ok()?.ok()?.leader?;
        let Occupant::Node { service, .. } = self.call(Some(leader.id), &leader.peer_addr).await
        else {
            return None;
        };
        Some(service.cluster(Context::current()).await.ok()?.ok()?.value.members)
    }
}
