//! `deletion_protection` against the removals that the cluster begins by itself.

use super::batch;
use super::filters::World;
use crate::machine::{Command, Target};
use crate::types::{QosKey, Timestamp};

#[test]
fn an_inactive_proxy_expires_only_when_its_protection_has_ended() {
    let mut world = World::new(None);
    let proxy = world.proxy().id();
    let channel = world.proxy().channel();
    for protection in [1, 0] {
        let settings = vec![
            (QosKey::INACTIVITY_EXPIRY, Some(60_000)),
            (QosKey::DELETION_PROTECTION, Some(protection)),
        ];
        world.apply(Command::ChangeQos { target: Target::Channel(channel), settings }).unwrap();
        let commands = vec![Command::ExpireProxies { proxies: vec![proxy] }];
        let entry = batch(world.machine.tenure(), Timestamp(0).plus_millis(120_000), commands);
        world.machine.apply_batch(world.machine.applied() + 1, &entry);
        assert_eq!(world.machine.proxy(proxy).is_some(), protection == 1);
    }
}
