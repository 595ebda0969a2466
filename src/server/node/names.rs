//! Looks up the members' names before they are needed. A follower dials no other follower until the
//! leader fails, and a slow name server must not delay that election.

use std::time::Duration;

use aqueduct_client::unstable::await_name;
use futures::future::join_all;

use crate::core::consensus::Replica;
use crate::support::env::TokioRuntime;

/// The pause before new members, and names that were not found, are looked up.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs until it is dropped.
pub async fn look_up_members(replica: Replica<TokioRuntime>) {
    loop {
        let members = replica.members().into_iter();
        join_all(members.map(|info| async move { await_name(&info.member.peer_addr).await })).await;
        tokio::time::sleep(PAUSE).await;
    }
}
