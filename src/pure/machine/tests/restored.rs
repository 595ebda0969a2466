//! The predecessors, the hold and the old history of a restored cluster.

use super::batch;
use super::filters::{PROXY, World};
use super::stored::sample;
use crate::leases::{FailedAttempts, Failure, JobRecords, LeaseTable};
use crate::machine::{Command, Machine, ProtocolLevel, Reply, Target};
use crate::types::{Cause, ChannelId, ClusterId, Name, QosKey, Timestamp};

#[test]
fn the_stored_snapshot_names_the_cluster_that_accepted_each_event() {
    let mut world = World::new(None);
    world.machine.record_predecessor(ClusterId(6));
    assert_eq!(world.machine.encode()[4], 5, "without events there is nothing to record");
    world.publish(2);
    let hash = world.machine.hash();
    world.machine.record_predecessor(ClusterId(7));
    assert_ne!(world.machine.hash(), hash);
    world.machine.record_predecessor(ClusterId(8));
    world.publish(1);
    world.machine.record_predecessor(ClusterId(9));
    world.publish(1);

    let stored = sample("machine-version-18", &world.machine.encode());
    let machine = Machine::decode(&stored).unwrap();
    let channel = machine.channel(ChannelId(2)).unwrap();
    let clusters = [1, 2, 3, 4].map(|seq| channel.predecessor(seq).map(|cluster| cluster.0));
    assert_eq!(clusters, [Some(7), Some(7), Some(9), None]);
    assert_eq!(stored[4], 18);
}

#[test]
fn a_hold_begins_level_19_as_its_command_does_and_lasts_until_the_release() {
    let (mut held, mut upgraded) = (World::new(None), World::new(None));
    held.machine.hold_cluster().unwrap();
    assert_eq!(held.machine.level(), ProtocolLevel::V19);
    assert_eq!(held.machine.check_released().unwrap_err().cause(), Some(&Cause::Held));
    let decoded = Machine::decode(&held.machine.encode()).unwrap();
    assert!(decoded.is_held());
    assert_eq!(decoded.hash(), held.machine.hash());

    held.apply(Command::Checkpoint).unwrap();
    upgraded.apply(Command::BeginProtocol19).unwrap();
    assert_ne!(held.machine.hash(), upgraded.machine.hash());
    for _ in 0..2 {
        for world in [&mut held, &mut upgraded] {
            assert_eq!(world.apply(Command::ReleaseHold), Ok(Reply::Done));
            assert_eq!(world.machine.check_released(), Ok(()));
        }
        assert_eq!(held.machine.hash(), upgraded.machine.hash());
    }
    assert!(!Machine::decode(&held.machine.encode()).unwrap().is_held());
}

#[test]
fn a_channel_is_outdated_once_its_newest_event_is_too_old() {
    let mut world = World::new(None);
    let at = |ms| Timestamp(0).plus_millis(ms);
    let settings = vec![(QosKey::RETENTION, Some(10_000))];
    world.apply(Command::ChangeQos { target: Target::Channel(ChannelId(2)), settings }).unwrap();
    assert!(world.machine.outdated_channels(at(99_000)).is_empty(), "it has no history");
    world.publish(1);
    let later = batch(world.machine.tenure(), at(5000), vec![Command::Checkpoint]);
    world.machine.apply_batch(world.machine.applied() + 1, &later);
    world.publish(1);
    assert!(world.machine.outdated_channels(at(14_999)).is_empty());
    assert_eq!(world.machine.outdated_channels(at(15_000)), [Name::new("c").unwrap()]);
    world.machine.keep_history().unwrap();
    assert!(world.machine.outdated_channels(at(15_000)).is_empty());
}

#[test]
fn an_erasure_in_a_restore_deletes_the_text_of_a_proxys_latest_failure() {
    let mut world = World::new(None);
    world.publish(1);
    let (latest_at, succeeded_at) = (Timestamp(1), Timestamp(0));
    let latest = Failure::reported("secret");
    let totals = FailedAttempts { count: 1, latest_at, latest, was_last: false, succeeded_at };
    let jobs = Box::new(JobRecords { totals: Some(totals), ..JobRecords::default() });
    world.apply(Command::RecordJobs { proxy: PROXY, leases: LeaseTable::default(), jobs }).unwrap();
    let has_secret = |machine: &Machine| machine.encode().windows(6).any(|part| part == b"secret");
    assert!(has_secret(&world.machine));
    let channel = world.proxy().channel();
    world.machine.erase_offline(channel, &[1].into_iter().collect()).unwrap();
    assert!(!has_secret(&world.machine));
}
