//! The delivery of cancelled events and of last events.

use super::{PUSH, Rig};
use crate::core::delivery::testing::default_channel;
use crate::core::delivery::{Cluster, MachinePair};
use crate::core::dispatch::Attachment;
use crate::core::machine::{Command, SubjectKey, Target};
use crate::types::{Event, Header, Qos, QosKey};
use crate::wire::ServerMessage;

fn rig_with(settings: &[(QosKey, i64)]) -> Rig {
    let rig = Rig::new();
    let target = Target::Channel(rig.cluster.read(default_channel));
    let settings = settings.iter().map(|(key, value)| (*key, Some(*value))).collect();
    rig.cluster.apply(Command::ChangeQos { target, settings });
    rig
}

fn publish(rig: &mut Rig, subjects: &[&str]) {
    for subject in subjects {
        let header = Header { name: subject.to_string(), ..Header::default() };
        let event = Event { header, ..Event::default() }.encode().unwrap();
        let length = (event.len() as u32).to_le_bytes();
        rig.publish_block(1, [&length[..], &event.as_bytes()[..]].concat().into());
    }
}

fn subscribe(rig: &mut Rig, session: u64) {
    let channel = rig.cluster.read(default_channel);
    let types = Default::default();
    rig.attach(session, Attachment::Volatile { channel, next_seq: 1, types, resumes: None }, PUSH);
}

#[test]
fn a_replaced_event_reaches_no_proxy_and_no_subscriber() {
    let mut rig = rig_with(&[(QosKey::ON_SAME_SUBJECT, 2), (QosKey::START_DELAY, 100)]);
    let proxy = rig.proxy(Qos::default());
    rig.attach(1, Attachment::Durable(proxy), PUSH);
    subscribe(&mut rig, 2);
    for _ in 0..2 {
        publish(&mut rig, &["a"]);
        assert_eq!(rig.run().0, []);
    }
    rig.cluster.time().advance(200);
    subscribe(&mut rig, 3);
    let (mut delivered, _) = rig.run();
    delivered.sort_unstable();
    assert_eq!(delivered, [(1, 2, 1), (2, 2, 1), (3, 2, 1)]);
}

#[test]
fn an_event_that_is_delivered_during_its_cancellation_leaves_the_window() {
    let mut rig = rig_with(&[(QosKey::ON_SAME_SUBJECT, 2), (QosKey::START_DELAY, 100)]);
    let proxy = rig.proxy(Qos::from_iter([(QosKey::MAX_IN_FLIGHT, Some(1))]));
    rig.attach(1, Attachment::Durable(proxy), PUSH);
    publish(&mut rig, &["a", "b"]);
    // The dispatcher passes the start time before the entry with an earlier stamp is applied.
    let later = rig.cluster.now().plus_millis(200);
    rig.cluster.read(|machine| rig.driver.poll(&MachinePair::new(machine, None), later));
    let channel = rig.cluster.read(default_channel);
    rig.cluster.apply(Command::CancelSubject { channel, subject: SubjectKey::of("a") });
    rig.cluster.time().advance(200);
    rig.driver.changed(&[channel].into());
    assert_eq!(rig.run().0, [(1, 2, 1)]);
}

#[test]
fn a_new_subscriber_gets_the_last_events_and_only_later_gaps() {
    let mut rig = rig_with(&[(QosKey::KEEP_LAST, 1), (QosKey::HISTORY_EVENTS, 0)]);
    let is_gap = |message: &ServerMessage| matches!(message, ServerMessage::Gap { .. });
    publish(&mut rig, &["a", "b", "b"]);
    subscribe(&mut rig, 1);
    let (delivered, messages) = rig.run();
    assert_eq!(delivered, [(1, 1, 1), (1, 3, 1)]);
    assert!(!messages.iter().any(is_gap), "{messages:?}");
    publish(&mut rig, &["b", "b"]);
    let (delivered, messages) = rig.run();
    assert_eq!(delivered, [(1, 5, 1)]);
    assert!(messages.iter().any(is_gap), "{messages:?}");
}
