//! The log gets no command that a member cannot read.

use std::collections::BTreeMap;

use crate::core::machine::{Command, Machine, ProtocolLevel, Reply};
use crate::types::{ChannelId, Code, Name, NodeId, Qos, QosKey, Start, Subscription};

use super::super::peer::versions::Versions;
use super::rig::{Rig, Supplier};

fn set_label(channel: ChannelId) -> Command {
    let changes = BTreeMap::from([("team".to_string(), Some("billing".to_string()))]);
    Command::ChangeLabels { channel, changes }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_is_refused_until_every_member_can_read_it() {
    let mut rig = Rig::new(3, 64 << 20).await;
    // A stopped member makes no handshake that would replace the version noted below.
    let older = rig.leader().await.me().0 % 3 + 1;
    rig.kill(older).await;
    let leader = rig.leader().await;
    let mut supplier = Supplier::open(&leader).await;
    leader.versions().note(NodeId(older), 13);

    for command in [set_label(supplier.channel), Command::BeginProtocol14] {
        let Ok(Reply::Rejected(refusal)) = leader.execute(1, command).await else {
            panic!("a command of version 14 was accepted");
        };
        assert_eq!(refusal.code, Code::VersionMismatch);
        let reason = format!("version 14, and node {older} speaks 13");
        assert!(refusal.message.ends_with(&reason), "{refusal}");
    }
    supplier.send(&leader, 1, 8).await.unwrap();
    assert!(leader.read(Machine::level) < ProtocolLevel::V14);

    leader.versions().note(NodeId(older), 14);
    // An older peer that is no member does not count.
    leader.versions().note(NodeId(9), 12);
    leader.execute(1, set_label(supplier.channel)).await.unwrap();
    assert!(leader.read(Machine::level) >= ProtocolLevel::V14);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn protocols_15_and_16_begin_only_when_every_member_speaks_them() {
    let mut rig = Rig::new(3, 64 << 20).await;
    let older = rig.leader().await.me().0 % 3 + 1;
    rig.kill(older).await;
    let leader = rig.leader().await;
    let mut supplier = Supplier::open(&leader).await;
    supplier.send(&leader, 1, 8).await.unwrap();
    for version in [14, 15] {
        leader.versions().note(NodeId(older), version);
        let replay = Command::CreateProxy {
            channel: supplier.channel,
            name: Name::made(format!("replay-{version}")),
            start: Start::All,
            admin: None,
            qos: Qos::default(),
            types: Subscription::default(),
        };
        assert!(matches!(leader.execute(1, replay).await, Ok(Reply::ProxyReady { .. })));
        assert_eq!(leader.read(Machine::level) >= ProtocolLevel::V15, version == 15);
    }
    for version in [15, 16] {
        leader.versions().note(NodeId(older), version);
        // The modes are `keep_first` and `keep_latest`.
        for (mode, since) in [(1, 15), (3, 16)] {
            let name = Name::made(format!("jobs-{version}-{mode}"));
            let qos = Qos::from_iter([(QosKey::ON_SAME_SUBJECT, Some(mode))]);
            let reply = leader.execute(1, Command::CreateChannel { name, qos }).await;
            assert_eq!(matches!(reply, Ok(Reply::ChannelCreated { .. })), version >= since);
            assert_eq!(leader.read(Machine::level).version(), version);
        }
    }
    rig.stop().await;
}

#[test]
fn the_members_are_looked_up_only_for_a_command_that_is_newer_than_a_peer() {
    let versions = Versions::new(14);
    let check = |command| versions.check_command(&command, NodeId(1), || panic!("a lookup"));
    versions.note(NodeId(2), 14);
    assert_eq!(check(Command::BeginProtocol14), Ok(()));
    versions.note(NodeId(2), 12);
    assert_eq!(check(Command::Checkpoint), Ok(()));
}

#[test]
fn a_key_can_be_revoked_while_a_member_is_rolled_back() {
    let versions = Versions::new(14);
    versions.note(NodeId(2), 13);
    let check = |command| versions.check_command(&command, NodeId(1), || vec![NodeId(2)]);
    assert_eq!(check(Command::RemoveAccessKey { id: "key".into() }), Ok(()));
    let refusal = check(set_label(ChannelId(1))).unwrap_err();
    assert!(refusal.message.starts_with("labels cannot be used yet"), "{refusal}");
}
