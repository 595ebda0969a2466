//! Hosts: random commands for the model, their limit, the hash and snapshots.

use proptest::prelude::*;

use super::filters::World;
use super::random_users::{token, user_name};
use crate::machine::{Command, Machine, RightsChange, USER_PATTERNS_MAX};
use crate::types::{ChannelSet, Code, HOSTS_MAX, Name, Rights, Timestamp};

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

pub fn set(host: &str, healthy: bool) -> Command {
    let (pool, service) = (Some(name("web")), Some(format!("{host}:80")));
    Command::SetHost { name: name(host), pool, service, healthy }
}

fn grant(user: Name, hosts: &str) -> Command {
    let (change, hosts) = (RightsChange::default(), hosts.parse().unwrap());
    Command::ChangeUserWithHosts { name: user, change, hosts }
}

pub fn host_command() -> impl Strategy<Value = Command> {
    let host = prop::sample::select(&["a", "a", "b", "node.1"][..]);
    (0u8..9, host, any::<bool>(), user_name()).prop_map(|(kind, host, flag, user)| match kind {
        0..3 => set(host, flag),
        3..5 => Command::SilenceHosts { names: vec![name(host), name("b")] },
        5 => Command::DrainHost { name: name(host), drained: flag },
        6 => Command::ForgetHost { name: name(host) },
        7 => Command::ExpireHosts { silent_before: Timestamp(if flag { u64::MAX } else { 1 }) },
        _ => grant(user, if flag { host } else { "" }),
    })
}

#[test]
fn the_number_of_hosts_is_limited() {
    let mut world = World::new(None);
    (0..HOSTS_MAX).for_each(|n| drop(world.apply(set(&format!("h{n}"), true)).unwrap()));
    assert_eq!(world.apply(set("more", true)), Err(Code::NotAllowed));
    world.apply(set("h0", false)).unwrap();
    world.apply(Command::ForgetHost { name: name("h0") }).unwrap();
    world.apply(set("more", true)).unwrap();
}

#[test]
fn host_patterns_count_towards_the_limit_of_a_user() {
    let mut world = World::new(None);
    let mut rights = Rights::default();
    rights.publish = "c".parse().unwrap();
    world.apply(Command::AddUser { name: name("ann"), rights, token: token(1) }).unwrap();
    let hosts: Vec<_> = (0..USER_PATTERNS_MAX).map(|n| format!("h{n}")).collect();
    assert_eq!(world.apply(grant(name("ann"), &hosts.join(","))), Err(Code::BadRequest));
    assert_eq!(world.machine.user(&name("ann")).unwrap().rights.hosts, ChannelSet::default());
    world.apply(grant(name("ann"), &hosts[1..].join(","))).unwrap();
}

#[test]
fn hosts_are_hashed_and_need_their_snapshot_version_only_while_there_are_any() {
    let mut world = World::new(None);
    let add = Command::AddUser { name: name("ann"), rights: Rights::default(), token: token(1) };
    for (command, version) in [
        (add, 10),
        (grant(name("ann"), "a"), 12),
        (grant(name("ann"), ""), 10),
        (set("a", true), 12),
        (Command::DrainHost { name: name("a"), drained: true }, 12),
        (Command::SilenceHosts { names: vec![name("a")] }, 12),
        (Command::ForgetHost { name: name("a") }, 10),
    ] {
        let mut before = world.machine.clone();
        world.apply(command.clone()).unwrap();
        (before.applied, before.stamp) = (world.machine.applied, world.machine.stamp);
        let snapshot = world.machine.encode();
        assert_ne!(before.hash(), world.machine.hash(), "{command:?}");
        assert_eq!(Machine::decode(&snapshot).unwrap().hash(), world.machine.hash());
        assert_eq!(snapshot[4], version, "{command:?}");
    }
}
