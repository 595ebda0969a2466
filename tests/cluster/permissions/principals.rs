//! The kinds of principal, and the groups of them that an operation can be granted to.
//!
//! All operations of the tables are about the channel `orders`, or a name that begins so.

use aqueduct::types::{Code, Rejection, TokenDigest};

use crate::support::{CLIENT_TOKEN, CLUSTER_TOKEN, Cluster};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Who {
    NoToken,
    WrongToken,
    WrongUserToken,
    RemovedUser,
    ClusterTokenAtClientPort,
    RootAtPeerPort,
    OperatorAtPeerPort,
    /// A user without rights.
    Nobody,
    Publisher,
    Consumer,
    Manager,
    /// A user with all three rights.
    Owner,
    /// A user with all three rights on another channel.
    Neighbour,
    /// A user who may report for the host `orders`.
    Agent,
    /// A user who may report for another host.
    OtherAgent,
    Monitor,
    Operator,
    Root,
    /// A member cluster that may publish and consume.
    Member,
    /// A member cluster that may publish and consume on another channel.
    OtherMember,
    /// A node, at the peer port.
    Node,
}

use Who::*;

/// Who may do something. A user who may not is told the first of `needs` that it lacks.
#[derive(Debug, Clone, Copy)]
pub struct Grant {
    pub to: &'static [Who],
    pub needs: &'static [&'static str],
}

/// A principal with its token.
pub struct Caller {
    pub who: Who,
    pub token: String,
}

impl Caller {
    /// The address at which it connects to the node with this client address.
    pub fn addr(&self, cluster: &Cluster, client_addr: &str) -> String {
        let mut nodes = cluster.local.nodes.iter().map(|node| &node.ready);
        let node = nodes.find(|node| node.client_addr == client_addr).expect("a node");
        match self.who {
            Node | RootAtPeerPort | OperatorAtPeerPort => node.peer_addr.clone(),
            _ => node.client_addr.clone(),
        }
    }
}

/// Creates the users and member clusters, and returns a caller of each kind.
pub async fn callers(cluster: &Cluster) -> Vec<Caller> {
    let all = |channel| ["--publish", channel, "--consume", channel, "--manage", channel];
    let user = async |name, rights: &[&str]| cluster.add_user(name, rights).await;
    let member = async |name, channel| {
        let words = ["clusters", "add", name, "--publish", channel, "--consume", channel];
        cluster.lines(&words).await[0]["token"].as_str().expect("a token").to_string()
    };
    let removed = user("removed", &["--role", "operator"]).await;
    cluster.lines(&["user", "rm", "removed", "--yes"]).await;
    let operator = user("operator", &["--role", "operator"]).await;
    let tokens = [
        (NoToken, String::new()),
        (WrongToken, "not-the-token".into()),
        (WrongUserToken, TokenDigest::of_new_user([7; 32]).0),
        (RemovedUser, removed),
        (ClusterTokenAtClientPort, CLUSTER_TOKEN.into()),
        (RootAtPeerPort, CLIENT_TOKEN.into()),
        (OperatorAtPeerPort, operator.clone()),
        (Nobody, user("nobody", &[]).await),
        (Publisher, user("publisher", &["--publish", "orders*"]).await),
        (Consumer, user("consumer", &["--consume", "orders*"]).await),
        (Manager, user("manager", &["--manage", "orders*"]).await),
        (Owner, user("owner", &all("orders*")).await),
        (Neighbour, user("neighbour", &all("default")).await),
        (Agent, user("agent", &["--host", "orders*"]).await),
        (OtherAgent, user("other-agent", &["--host", "web1"]).await),
        (Monitor, user("monitor", &["--role", "monitor"]).await),
        (Operator, operator),
        (Root, CLIENT_TOKEN.into()),
        (Member, member("eu", "orders*").await),
        (OtherMember, member("us", "default").await),
        (Node, CLUSTER_TOKEN.into()),
    ];
    tokens.into_iter().map(|(who, token)| Caller { who, token }).collect()
}

impl Who {
    fn has(self, right: &str) -> bool {
        matches!(
            (self, right),
            (Publisher | Owner, "publish")
                | (Consumer | Owner, "consume")
                | (Manager | Owner, "manage")
        )
    }
}

impl Grant {
    /// What is wrong with this outcome for `who`, if anything.
    pub fn fault(self, who: Who, outcome: Result<(), Rejection>) -> Option<String> {
        match (self.to.contains(&who), outcome) {
            (true, Ok(())) => None,
            (true, Err(why)) => Some(format!("is refused: {why}")),
            (false, Ok(())) => Some("is allowed".into()),
            (false, Err(why)) if self.is_clear(who, &why) => None,
            (false, Err(why)) => Some(format!("is refused for the wrong reason: {why}")),
        }
    }

    fn is_clear(self, who: Who, why: &Rejection) -> bool {
        // A settlement is refused as for a missing proxy if its channel is hidden.
        let lacks = matches!(why.code, Code::NotAllowed | Code::UnknownProxy);
        let unauthorized = |word| why.code == Code::Unauthorized && why.message.contains(word);
        match who {
            NoToken | WrongToken | WrongUserToken | RemovedUser => unauthorized("token"),
            ClusterTokenAtClientPort => unauthorized("token"),
            Node | RootAtPeerPort | OperatorAtPeerPort => why.message.contains("peer port"),
            _ if self.to == [Node] => unauthorized("only nodes"),
            Member | OtherMember => {
                (lacks || why.code == Code::Unauthorized) && why.message.contains("member cluster")
            }
            _ => {
                let missing = self.needs.iter().find(|right| !who.has(right));
                lacks && missing.is_some_and(|right| why.message.contains(&format!("`{right}`")))
            }
        }
    }
}
