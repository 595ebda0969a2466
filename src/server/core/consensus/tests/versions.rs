//! The log gets no command that a member cannot read.

use crate::core::machine::{Command, Reply};
use crate::types::{Code, NodeId};
use crate::wire::PROTOCOL_VERSION;

use super::super::peer::versions::Versions;
use super::rig::{Rig, Supplier};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_is_refused_until_every_member_can_read_it() {
    let mut rig = Rig::new(3, 64 << 20).await;
    // A stopped member makes no handshake that would replace the version noted below.
    let older = rig.leader().await.me().0 % 3 + 1;
    rig.kill(older).await;
    let leader = rig.leader().await;
    let mut supplier = Supplier::open(&leader).await;
    let command = Command::BeginProtocol18;
    let since = command.since();
    leader.versions().note(NodeId(older), since - 1);

    let Ok(Reply::Rejected(refusal)) = leader.execute(1, command.clone()).await else {
        panic!("a command of version {since} was accepted");
    };
    assert_eq!(refusal.code, Code::VersionMismatch);
    let reason = format!("version {since}, and node {older} speaks {}", since - 1);
    assert!(refusal.message.ends_with(&reason), "{refusal}");
    supplier.send(&leader, 1, 8).await.unwrap();

    leader.versions().note(NodeId(older), since);
    // An older peer that is no member does not count.
    leader.versions().note(NodeId(9), since - 1);
    assert!(matches!(leader.execute(1, command).await, Ok(Reply::Done)));
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_serves_at_the_newest_level() {
    let rig = Rig::new(1, 64 << 20).await;
    assert_eq!(rig.leader().await.read(|machine| machine.level().version()), PROTOCOL_VERSION);
    rig.stop().await;
}

#[test]
fn the_members_are_looked_up_only_for_a_command_that_is_newer_than_a_peer() {
    let versions = Versions::default();
    let check = |command| versions.check_command(&command, NodeId(1), || panic!("a lookup"));
    versions.note(NodeId(2), PROTOCOL_VERSION);
    assert_eq!(check(Command::BeginProtocol18), Ok(()));
    versions.note(NodeId(2), PROTOCOL_VERSION - 1);
    assert_eq!(check(Command::Checkpoint), Ok(()));
}
