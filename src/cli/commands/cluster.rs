//! `cluster`: lists and removes members, transfers leadership, sets the time, and finishes an upgrade.

use serde::Serialize;

use super::{clusters, release};
use crate::args::{ClusterAction, Common};
use crate::client::AdminError;
use crate::support::exit::{Exit, Failure};
use crate::support::{confirm, connect, output};
use crate::types::{NodeId, advice};
use crate::wire::PROTOCOL_VERSION;
use crate::wire::admin::{
    Answer, MemberEntry, Members, TimeChange, Transferred, UnfinishedUpgrade,
};

const INIT: &str = concat!(
    "To create a cluster, start its first node with ",
    advice!(node_bootstrap),
    ".\nRestarting that node on the same directory does not create another cluster."
);

const JOIN: &str = concat!(
    "A node joins when it is started with the peer address of any member: ",
    advice!(node_join),
    ".\nIt receives the log as a learner and becomes a voter when it has caught up."
);

/// How long `init` and `join` try to reach an existing cluster, in seconds.
const PROBE_TIMEOUT_S: f64 = 2.0;

/// Runs a `cluster` command.
pub async fn run(common: &Common, action: &ClusterAction) -> Result<Exit, Failure> {
    match action {
        ClusterAction::Init => explain(common, INIT).await?,
        ClusterAction::Join => explain(common, JOIN).await?,
        ClusterAction::Ls => {
            let answer = connect::admin(common)?.cluster().await?;
            output::result(common.output, &answer, members);
        }
        ClusterAction::FinishUpgrade { yes } => finish_upgrade(common, *yes).await?,
        ClusterAction::SetTime { yes } => set_time(common, *yes).await?,
        ClusterAction::Release { dry_run, yes } => release::run(common, *dry_run, *yes).await?,
        ClusterAction::Leave => {
            // Use one server only: a retry on another would make that node leave too.
            let servers: Vec<String> = common.servers.iter().take(1).cloned().collect();
            if let (Some(first), 2..) = (servers.first(), common.servers.len()) {
                eprintln!("note: only the first of --servers leaves the cluster: {first}");
            }
            let first = Common { servers, ..common.clone() };
            let answer = connect::admin(&first)?.leave().await?;
            output::result(common.output, &answer, members);
        }
        ClusterAction::Remove { id } => {
            let answer = connect::admin(common)?.remove(NodeId(*id)).await?;
            output::result(common.output, &answer, members);
        }
        ClusterAction::Transfer { id } => {
            let admin_client = connect::admin(common)?;
            let answer = admin_client.transfer(id.map(NodeId)).await?;
            let leader = answer.value.leader;
            // The transfer succeeded even if the member list is unavailable.
            let members = admin_client.cluster().await.map(|a| a.value.members).unwrap_or_default();
            let result = TransferResult { answer, members };
            output::result(common.output, &result, |_| format!("node {leader} is the leader"));
        }
    }
    Ok(Exit::Ok)
}

/// Asks on a terminal, and begins the newest protocol.
async fn finish_upgrade(common: &Common, yes: bool) -> Result<(), Failure> {
    let admin = connect::admin(common)?;
    let list = admin.nodes().await?.value;
    let members = || list.nodes.iter().map(|node| &node.report);
    // A node of the release before reports no unfinished upgrade. Neither it nor one that is held back gets
    // the request, so the leader could not name them.
    let has_older = members().any(|node| (1..PROTOCOL_VERSION).contains(&node.protocol));
    if list.unfinished_upgrade.is_some() || has_older {
        UnfinishedUpgrade::check_members(members())?;
        if confirm::is_wanted(yes) {
            let question =
                "Finish the upgrade? The cluster can then not go back to an earlier release.";
            confirm::ask(question, "the upgrade was not finished").await?;
        }
    }
    let answer = admin.finish_upgrade().await?;
    output::result(common.output, &answer, |answer| {
        let is_repeat = answer.value.previous_protocol == answer.value.protocol;
        let state = if is_repeat { "was finished already" } else { "is finished" };
        format!("the upgrade {state}: the cluster uses protocol {}", answer.value.protocol)
    });
    // The upgrade is finished, so a failed lookup must not fail the command.
    if let Ok(known) = admin.clusters().await {
        clusters::warn_of_whole_rights(&known.value.clusters);
    }
    Ok(())
}

/// Says what setting the time will change, asks on a terminal, and sets it.
async fn set_time(common: &Common, yes: bool) -> Result<(), Failure> {
    let admin = connect::admin(common)?;
    let planned = admin.set_time(true).await?.value;
    eprintln!("{}", time_effects(&planned));
    if confirm::is_wanted(yes) {
        confirm::ask("Set the cluster's time, with those effects?", "the time was not set").await?;
    }
    let answer = admin.set_time(false).await?;
    output::result(common.output, &answer, |answer| {
        format!("the cluster's time is {}", output::time(answer.value.after_ms))
    });
    Ok(())
}

fn time_effects(change: &TimeChange) -> String {
    let mut text = format!(
        "The cluster's time will go from {} to {}, the median of the nodes' clocks.\n\
         Leases, timeouts and delays keep their lengths, and so do the waits of accepted events.",
        output::time(change.before_ms),
        output::time(change.after_ms)
    );
    if change.after_ms < change.before_ms {
        text += "\nSo waiting events that have a date as their start or stop time will start or stop \
                 early, by as much as the time goes back.";
        text += "\nEvents keep their times of acceptance, unless those would lie in the future.";
    }
    if let count @ 1.. = change.schedules_repeating {
        text += &format!("\nSchedules that will fire again for times that have fired: {count}.");
    }
    if let count @ 1.. = change.schedules_due {
        text += &format!("\nSchedules that will fire now, once for all skipped times: {count}.");
    }
    text
}

/// The output of `cluster transfer`: the new leader and the members afterwards.
#[derive(Serialize)]
struct TransferResult {
    #[serde(flatten)]
    answer: Answer<Transferred>,
    members: Vec<MemberEntry>,
}

/// Prints the instructions `how`, and the members if a cluster answers. Nodes create or join a
/// cluster only at startup, so these commands change nothing.
async fn explain(common: &Common, how: &str) -> Result<(), Failure> {
    let common = Common { timeout: common.timeout.min(PROBE_TIMEOUT_S), ..common.clone() };
    match connect::admin(&common)?.cluster().await {
        Ok(answer) => {
            output::result(common.output, &answer, |answer| {
                format!("{how}\n\n{}", members(answer))
            });
            Ok(())
        }
        Err(AdminError::Refused(rejection)) => Err(rejection.into()),
        Err(error) => {
            Err(Failure::unreachable(format!("there is no cluster yet: {error}")).hint(how))
        }
    }
}

fn members(answer: &Answer<Members>) -> String {
    let mut table = output::table(&["node", "role", "clients", "peers", "admin"]);
    for member in &answer.value.members {
        table.add_row(vec![
            member.id.to_string(),
            member.role.to_string(),
            member.addr.clone(),
            member.peer_addr.clone(),
            member.admin_addr.clone(),
        ]);
    }
    table.to_string()
}
