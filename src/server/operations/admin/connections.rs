//! Lists and closes the connections of clients.
//!
//! The node that serves a connection reports it: the leader a data connection, also a relayed one,
//! and any node its own admin and HTTP connections.

use std::fmt;
use std::time::{Duration, Instant};

use aqueduct_client::unstable::shorten;

use super::context::AdminContext;
use crate::core::access::{ConnectionInfo, Kind};
use crate::core::delivery::{ConsumerSource, SessionConsumers, SessionId};
use crate::core::machine::Machine;
use crate::types::{Cause, Code, LaneId, NodeId, Rejection, advice};
use crate::wire::admin::{
    AdminServiceClient, ConnectionConsumer, ConnectionLane, ConnectionList, ConnectionReport,
    UnansweredNode,
};

/// The longest wait for another node's connections.
const MEMBER_WAIT: Duration = Duration::from_secs(2);
/// The most bytes of a malformed id that an error repeats.
const SHOWN_BYTES_MAX: usize = 64;
const LIST_HINT: &str = concat!("list the connections with ", advice!(connections_ls));

/// The id of a connection, such as `2-0-17`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ConnectionId {
    node: NodeId,
    /// Numbers start again with each process, but each has another incarnation.
    incarnation: u64,
    number: u64,
}

impl ConnectionId {
    fn parse(text: &str) -> Result<ConnectionId, Rejection> {
        let parts: Vec<_> = text.trim().splitn(3, '-').map(str::parse::<u64>).collect();
        if let [Ok(node), Ok(incarnation), Ok(number)] = parts[..] {
            return Ok(ConnectionId { node: NodeId(node), incarnation, number });
        }
        let shown = shorten(text, SHOWN_BYTES_MAX);
        let message = format!("{shown:?} is not the id of a connection, such as 2-0-17");
        Err(Rejection::new(Code::BadRequest, message).hint(LIST_HINT))
    }

    fn unknown(self) -> Rejection {
        let message = format!("there is no connection {self}; it may have ended");
        Rejection::new(Code::BadRequest, message).hint(LIST_HINT)
    }
}

impl fmt::Display for ConnectionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.node, self.incarnation, self.number)
    }
}

impl AdminContext {
    /// Lists the connections of all nodes, which are asked in parallel.
    pub(crate) async fn connections(&self, deadline: Instant) -> Result<ConnectionList, Rejection> {
        let wait = MEMBER_WAIT.min(deadline.saturating_duration_since(Instant::now()) / 2);
        let ask = |service: AdminServiceClient, context| async move {
            service.node_connections(context).await
        };
        let mut list = ConnectionList::default();
        for (info, answer) in self.ask_all(wait, self.node_connections(), ask).await {
            match answer {
                Ok(reports) => list.connections.extend(reports),
                Err(why) => list.unanswered.push(UnansweredNode::new(info.member.id, why.message)),
            }
        }
        Ok(list)
    }

    /// Lists the connections that this node serves.
    pub(crate) async fn node_connections(&self) -> Result<Vec<ConnectionReport>, Rejection> {
        Ok(self.connection_reports(self.served_connections().collect()).await)
    }

    /// Closes a connection of any node, and returns its last report.
    pub(crate) async fn close_connection(
        &self,
        id: String,
        deadline: Instant,
    ) -> Result<ConnectionReport, Rejection> {
        let parsed = ConnectionId::parse(&id)?;
        if parsed.node == self.me() {
            return self.close_node_connection(id).await;
        }
        let mut members = self.replica().members().into_iter().map(|info| info.member);
        let member = members.find(|member| member.id == parsed.node);
        let ask = |service: AdminServiceClient, context| async move {
            service.close_node_connection(context, id).await
        };
        self.ask(&member.ok_or_else(|| parsed.unknown())?, deadline, ask).await
    }

    /// Closes a connection of this node, and returns its last report.
    pub(crate) async fn close_node_connection(
        &self,
        id: String,
    ) -> Result<ConnectionReport, Rejection> {
        let id = ConnectionId::parse(&id)?;
        let found = self.served_connections().find(|open| self.connection_id(open) == id);
        let report = self.connection_reports(vec![found.ok_or_else(|| id.unknown())?]).await.pop();
        // With this cause the session returns its deliveries without a failed attempt.
        let reason = Cause::ClosedByOperator.rejection();
        let closed = self.access().connections.close(id.number, reason);
        report.filter(|_| closed).ok_or_else(|| id.unknown())
    }

    /// The connections of clients, without those that pass requests from node to node.
    fn served_connections(&self) -> impl Iterator<Item = ConnectionInfo> {
        let all = self.access().connections.list().into_iter();
        all.filter(|open| matches!(open.kind, Kind::Data | Kind::Admin | Kind::Http))
    }

    fn connection_id(&self, open: &ConnectionInfo) -> ConnectionId {
        ConnectionId { node: self.me(), incarnation: self.incarnation(), number: open.number }
    }

    async fn connection_reports(&self, connections: Vec<ConnectionInfo>) -> Vec<ConnectionReport> {
        let consumers = self.delivery().consumers(ConnectionReport::LISTED_MAX).await;
        let lanes = self.suppliers().by_session();
        let report = |open: ConnectionInfo| {
            let session = open.session.map(SessionId);
            let mut report = client_report(self.connection_id(&open), open);
            // The lock is taken for each connection, so that the log can be applied in between.
            if let Some(lanes) = session.and_then(|session| lanes.get(&session)) {
                self.replica().read(|machine| add_lanes(&mut report, machine, lanes));
            }
            if let Some(consumers) = session.and_then(|session| consumers.get(&session)) {
                self.replica().read(|machine| add_consumers(&mut report, machine, consumers));
            }
            report
        };
        connections.into_iter().map(report).collect()
    }
}

fn client_report(id: ConnectionId, open: ConnectionInfo) -> ConnectionReport {
    let ConnectionInfo { client, kind, age, .. } = open;
    let mut report = ConnectionReport::default();
    (report.id, report.node, report.via) = (id.to_string(), id.node, client.via);
    report.identity = client.identity().cloned();
    (report.user, report.name) = (client.principal.name().to_string(), client.name);
    (report.addr, report.adapter) = (client.addr, client.adapter);
    report.kind = match kind {
        Kind::Data => "data",
        Kind::Http => "http",
        _ => "admin",
    }
    .into();
    report.age_ms = age.as_millis() as u64;
    report
}

fn add_lanes(report: &mut ConnectionReport, machine: &Machine, lanes: &[LaneId]) {
    // A session does not notice that a lane was removed until it uses it.
    let existing = lanes.iter().filter_map(|id| machine.lane(*id));
    report.lanes = existing.clone().count() as u64;
    let listed = existing.take(ConnectionReport::LISTED_MAX).filter_map(|lane| {
        let channel = machine.channel(lane.channel())?.name().clone();
        Some(ConnectionLane::new(channel, lane.id().to_string(), lane.name().cloned()))
    });
    report.publishes = listed.collect();
}

fn add_consumers(report: &mut ConnectionReport, machine: &Machine, consumers: &SessionConsumers) {
    let listed = consumers.listed.values().filter_map(|&(source, in_flight)| {
        let (channel, proxy) = match source {
            ConsumerSource::Channel(channel) => (channel, None),
            ConsumerSource::Proxy(id) => {
                let proxy = machine.proxy(id)?;
                (proxy.channel(), Some(proxy.name().clone()))
            }
        };
        Some(ConnectionConsumer::new(machine.channel(channel)?.name().clone(), proxy, in_flight))
    });
    report.consumes = listed.collect();
    (report.consumers, report.in_flight) = (consumers.count, consumers.in_flight);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_read_as_it_is_printed() {
        let id = ConnectionId { node: NodeId(2), incarnation: 0, number: u64::MAX };
        assert_eq!(ConnectionId::parse(&format!(" {id}\n")), Ok(id));
        let long = "9".repeat(10_000);
        for text in ["", "17", "2-17", "2-0-", "2-0-1-7", "-2-0-17", "a-b-c", "\x1b[2J", &long] {
            let refusal = ConnectionId::parse(text).unwrap_err();
            assert_eq!(refusal.code, Code::BadRequest);
            assert!(refusal.message.len() < 200 && !refusal.message.contains('\x1b'), "{refusal}");
        }
    }
}
