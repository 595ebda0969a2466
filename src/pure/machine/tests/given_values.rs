//! A value that would have no effect is refused when it is given, and not when it is stored.

use super::filters::PROXY;
use super::subjects::{CHANNEL, world_with};
use crate::machine::{Command, Target};
use crate::types::QosKey as Key;

type Settings = &'static [(Key, i64)];

#[test]
fn a_new_value_without_effect_is_refused_and_a_stored_one_may_be_repeated() {
    const WEEK: i64 = 604_800_000;
    let (channel, proxy) = (|| Target::Channel(CHANNEL), || Target::Proxy(PROXY));
    let cases: [(Settings, Target, Settings, Option<&str>); 15] = [
        (&[], proxy(), &[(Key::SCHEDULING_WEIGHT, 9)], Some("is not weighted")),
        (&[(Key::SCHEDULING_POLICY, 1)], proxy(), &[(Key::SCHEDULING_WEIGHT, 9)], None),
        (&[], proxy(), &[(Key::SCHEDULING_PRIORITY, 1)], Some("is not priority")),
        (&[], proxy(), &[(Key::SCHEDULING_PRIORITY, 0)], None),
        (&[(Key::TIMEOUT, 60)], proxy(), &[(Key::TIMEOUT, 61)], Some("is shorter")),
        (&[(Key::TIMEOUT, 60)], proxy(), &[(Key::TIMEOUT, 0)], Some("is shorter")),
        (&[(Key::TIMEOUT, 60)], proxy(), &[(Key::TIMEOUT, 60)], None),
        (
            &[(Key::TIMEOUT, 60)],
            proxy(),
            &[(Key::TIMEOUT, 61), (Key::STOP_TIME_SUPPORTED, 0)],
            None,
        ),
        (&[], channel(), &[(Key::REJECT_NEW_EVENTS, 0)], Some("always refused")),
        (&[(Key::MAX_QUEUE_LENGTH, 9)], channel(), &[(Key::REJECT_NEW_EVENTS, 0)], None),
        (
            &[(Key::MAX_QUEUE_LENGTH, 9)],
            channel(),
            &[(Key::DISCARD_POLICY, 2)],
            Some("are refused"),
        ),
        (
            &[(Key::HISTORY_EVENTS, 10_000)],
            channel(),
            &[(Key::RETENTION, WEEK)],
            Some("history_events=10000"),
        ),
        (
            &[(Key::HISTORY_AGE, 1000)],
            channel(),
            &[(Key::RETENTION, WEEK)],
            Some("history_age=1000"),
        ),
        (&[(Key::HISTORY_BYTES, 1 << 30)], channel(), &[(Key::RETENTION, WEEK)], None),
        (
            &[(Key::HISTORY_EVENTS, 10_000)],
            channel(),
            &[(Key::RETENTION, WEEK), (Key::HISTORY_EVENTS, 10_000)],
            None,
        ),
    ];
    for (stored, target, given, says) in cases {
        let mut world = world_with(stored);
        let settings = given.iter().map(|(key, value)| (*key, Some(*value))).collect();
        let command = Command::ChangeQos { target, settings };
        match (world.machine.check_given_values(&command), says) {
            (Err(refusal), Some(says)) => assert!(refusal.message.contains(says), "{refusal}"),
            (checked, says) => assert_eq!((checked, says), (Ok(()), None), "{command:?}"),
        }
        world.apply(command.clone()).unwrap();
        assert_eq!(world.machine.check_given_values(&command), Ok(()), "{command:?}");
    }
}
