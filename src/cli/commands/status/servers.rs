//! Checks that the addresses of `--servers` belong to one cluster with one leader.

use std::time::Duration;

use anyhow::anyhow;
use futures::future::join_all;

use crate::args::Common;
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::ClusterId;
use crate::wire::{Hello, Service, Welcome};
use aqueduct_client::unstable::dial_admin;

/// An address that takes longer to answer is left out.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// How long a deposed leader gets to notice that, before it is asked again.
const STEP_DOWN: Duration = Duration::from_secs(2);

/// Fails if the addresses answer for different clusters, or twice for the same two leaders.
pub async fn check(common: &Common) -> Result<(), Failure> {
    if common.servers.len() < 2 {
        return Ok(());
    }
    let mut answers = greet(common).await?;
    if answers.windows(2).any(|pair| pair[0].1.cluster != pair[1].1.cluster) {
        return Err(conflict("different clusters", &answers));
    }
    answers.retain(|(_, welcome)| welcome.leader);
    if is_one_process(&answers) {
        return Ok(());
    }
    tokio::time::sleep(STEP_DOWN).await;
    let again = greet(common).await?;
    answers.retain(|(_, old)| again.iter().any(|(_, new)| new.leader && is_same_process(old, new)));
    if is_one_process(&answers) {
        return Ok(());
    }
    Err(conflict("more than one leader", &answers))
}

/// The handshakes of the addresses that answer for a cluster.
async fn greet(common: &Common) -> Result<Vec<(&String, Welcome)>, Failure> {
    let network = connect::network(common)?;
    let hello = Hello { token: connect::token(common)?, ..Hello::new(Service::Admin, "admin") };
    let dials = common.servers.iter().map(async |addr| {
        aqueduct_client::unstable::await_name(addr).await;
        dial_admin(&network, addr, &hello, ANSWER_MAX).await
    });
    let answers = common.servers.iter().zip(join_all(dials).await);
    let answers = answers.filter_map(|(addr, answer)| Some((addr, answer.ok()?.1)));
    Ok(answers.filter(|(_, welcome)| welcome.cluster != ClusterId(0)).collect())
}

fn is_one_process(answers: &[(&String, Welcome)]) -> bool {
    answers.windows(2).all(|pair| is_same_process(&pair[0].1, &pair[1].1))
}

/// A node may be given under two addresses, and a clone has the id of its original.
fn is_same_process(a: &Welcome, b: &Welcome) -> bool {
    a.node == b.node && a.incarnation == b.incarnation
}

fn conflict(what: &str, answers: &[(&String, Welcome)]) -> Failure {
    let nodes = answers.iter().map(|(addr, welcome)| {
        format!("{addr} is node {} of cluster {}", welcome.node, welcome.cluster)
    });
    let nodes = nodes.collect::<Vec<_>>().join(", ");
    Failure::from(anyhow!("the given addresses answer for {what}: {nodes}")).hint(
        "check --servers (or AQUEDUCT_SERVERS); if they are right, stop your clients, and see \
         'There is more than one leader' in docs/operate/outage.md",
    )
}
