//! The log gets no command that a member cannot read.

use crate::core::machine::{Command, Reply};
use crate::types::{Code, NodeId};
use crate::wire::PROTOCOL_VERSION;

use super::super::peer::versions::Versions;
use super::rig::Rig;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_held_back_stops_no_command_of_a_level_that_the_log_has_reached() {
    let mut rig = Rig::new(3, 64 << 20).await;
    // A stopped member makes no handshake that would replace the version noted below.
    let older = rig.leader().await.me().0 % 3 + 1;
    rig.kill(older).await;
    let leader = rig.leader().await;
    leader.versions().note(NodeId(older), PROTOCOL_VERSION - 1);
    assert!(matches!(leader.execute(1, Command::BeginProtocol19).await, Ok(Reply::Done)));
    rig.stop().await;
}

#[test]
fn a_command_is_refused_until_every_member_can_read_it() {
    let (versions, command) = (Versions::default(), Command::BeginProtocol19);
    let check = || versions.check_command(&command, NodeId(1), || vec![NodeId(1), NodeId(2)]);
    versions.note(NodeId(2), 18);
    let refusal = check().unwrap_err();
    assert_eq!(refusal.code, Code::VersionMismatch);
    assert!(refusal.message.ends_with("version 19, and node 2 speaks 18"), "{refusal}");

    versions.note(NodeId(2), 19);
    // An older peer that is no member does not count.
    versions.note(NodeId(9), 18);
    assert_eq!(check(), Ok(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_serves_at_the_newest_level() {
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
