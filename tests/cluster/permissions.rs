//! Every admin operation and data message against every kind of principal, at the leader and through
//! a follower. The tables say who is allowed without asking the server's own rules.

mod messages;
mod operations;
mod principals;

use std::collections::BTreeSet;

use aqueduct::types::{Code, Rejection};
use aqueduct::unstable::wire::{ClientMessage, LaneTarget};
use aqueduct::wire::admin::AdminServiceRequest;
use serde_json::{Value, json};

use self::messages::Ids;
use self::principals::{Caller, Who, callers};
use crate::access::connections::{Admin, Wire, durable, leader_and_follower, open_lane};
use crate::support::{CLIENT_TOKEN, Cluster, secured_cluster};

const PLACES: [&str; 2] = ["at the leader", "through a follower"];

#[tokio::test]
async fn every_operation_is_allowed_to_exactly_those_in_its_row() {
    let mut cluster = secured_cluster(2, "").await;
    let callers = callers(&cluster).await;
    let roots = prepare(&cluster, &callers).await;

    let listed: BTreeSet<&str> = operations::table().iter().map(|row| row.0).collect();
    assert_eq!(listed, AdminServiceRequest::operation_names().iter().copied().collect());
    let kinds = messages::table().into_iter().map(|row| (row.message)(&roots).encode().0);
    assert_eq!(kinds.collect::<BTreeSet<u8>>(), ClientMessage::KINDS.iter().copied().collect());

    let mut faults = Vec::new();
    for (place, node) in PLACES.into_iter().zip(leader_and_follower(&cluster).await) {
        for caller in &callers {
            let addr = caller.addr(&cluster, &node);
            let found =
                [send_messages(&addr, caller, &roots).await, make_requests(&addr, caller).await];
            let found = found.into_iter().flatten();
            faults.extend(found.map(|fault| format!("{:?} {place}: {fault}", caller.who)));
        }
    }
    assert!(faults.is_empty(), "{} faults:\n{}", faults.len(), faults.join("\n"));

    let leave = operations::table().into_iter().find(|row| row.0 == "Leave").expect("a row").2;
    for caller in callers.iter().filter(|caller| leave.to.contains(&caller.who)) {
        for place in 0..PLACES.len() {
            replace_node(&mut cluster, caller, place).await;
        }
    }
}

#[test]
fn every_operation_that_changes_something_has_a_record() {
    // The first two are announced as `node.joined`. The next two go with `Remove` and `CloseConnection`, and
    // the last is a part of a settlement.
    let steps = ["Join", "Promote", "Leave", "CloseNodeConnection", "RecordStackTrace"];
    for (operation, arguments, _) in operations::table() {
        let request = json!({ operation: arguments });
        let request: AdminServiceRequest = serde_json::from_value(request).expect(operation);
        assert_eq!(
            aqueduct::unstable::access::is_recorded(&request),
            request.is_change() && !steps.contains(&operation),
            "the `record` of {operation} in client/src/wire/admin/operations.rs"
        );
    }
}

/// Creates what the tables refer to, and returns the ids of root's lane and proxy.
async fn prepare(cluster: &Cluster, callers: &[Caller]) -> Ids {
    cluster.lines(&["channel", "create", "orders"]).await;
    cluster.lines(&["pub", "orders", "first"]).await;
    let addr = &cluster.local.servers()[0];
    let mut root = Wire::open(addr, CLIENT_TOKEN).await.expect("root connects");
    let lane = root.lane(open_lane("orders", LaneTarget::Fresh)).await.expect("a lane");
    let proxy = root.attach(durable("orders", "billing")).await.expect("a proxy").proxy;

    // The member's first contact records its cluster id, and creates its admins.
    let token = &callers.iter().find(|caller| caller.who == Who::Member).expect("a member").token;
    let admin = Admin::open(addr, token).await.expect("a member connects");
    admin.call("ReportCluster", &operations::report()).await.expect("a member reports");
    let mut member = Wire::open(addr, token).await.expect("a member connects");
    member.lane(open_lane("orders", LaneTarget::Fresh)).await.expect("a lane");
    member.attach(durable("orders", "Member")).await.expect("a proxy");
    Ids { lane, proxy: proxy.expect("a durable proxy"), own: "root".into() }
}

/// Sends each data message, and returns the outcomes that differ from the table.
async fn send_messages(addr: &str, caller: &Caller, roots: &Ids) -> Vec<String> {
    let mut faults = Vec::new();
    for row in messages::table() {
        let outcome = match Wire::open(addr, &caller.token).await {
            Ok(wire) => row.attempt(wire, caller.who, roots).await,
            Err(why) => Err(why),
        };
        faults.extend(row.grant.fault(caller.who, outcome).map(|f| format!("{} {f}", row.what)));
    }
    faults
}

/// Makes each admin request but an allowed `Leave`, and returns the outcomes that differ from the table.
async fn make_requests(addr: &str, caller: &Caller) -> Vec<String> {
    let (admin, mut faults) = (Admin::open(addr, &caller.token).await, Vec::new());
    for (operation, arguments, grant) in operations::table() {
        let outcome = match &admin {
            Ok(_) if operation == "Leave" && grant.to.contains(&caller.who) => continue,
            Ok(admin) => attempt(admin, operation, &arguments).await,
            Err(why) => Err(why.clone()),
        };
        let fault = grant.fault(caller.who, outcome);
        faults.extend(fault.map(|fault| format!("{operation} {arguments} {fault}")));
    }
    faults
}

/// Succeeds if the request was allowed, whether or not it then failed on its arguments.
async fn attempt(admin: &Admin, operation: &str, arguments: &Value) -> Result<(), Rejection> {
    let mut arguments = arguments.clone();
    // A node answers only for a recent checkpoint.
    if operation == "NodeAudit"
        && let Ok(index) = admin.call("Checkpoint", &json!({})).await
    {
        arguments["index"] = index;
    }
    match admin.call(operation, &arguments).await {
        // A node runs only a few backups at a time.
        Ok(begun) if operation == "BackupBegin" => {
            admin.call("BackupEnd", &json!({"backup": begun["backup"]})).await.map(drop)
        }
        Err(why) if why.code == Code::Unauthorized => Err(why),
        // Some unknown names have this code too.
        Err(why) if why.code == Code::NotAllowed && why.message.contains(" lacks ") => Err(why),
        _ => Ok(()),
    }
}

/// Adds a node, and has `caller` tell the leader or a follower to leave.
async fn replace_node(cluster: &mut Cluster, caller: &Caller, place: usize) {
    cluster.local.grow().await.expect("add a node");
    let votes = |node: &&Value| node["role"] == "leader" || node["role"] == "follower";
    let voters =
        |status: &Value| status["nodes"].as_array().map(|n| n.iter().filter(votes).count());
    cluster.until("three nodes vote", |status| voters(status) == Some(3)).await;
    let node = leader_and_follower(cluster).await[place].clone();
    let admin = Admin::open(&caller.addr(cluster, &node), &caller.token).await.expect("connect");
    let left = admin.call("Leave", &json!({})).await;
    let left = left.unwrap_or_else(|why| panic!("{:?} {}: {why}", caller.who, PLACES[place]));
    assert_eq!(left["members"].as_array().map(Vec::len), Some(2), "{left}");
    cluster.local.nodes.retain(|other| other.ready.client_addr != node);
}
