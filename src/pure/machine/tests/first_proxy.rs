//! Events wait for a channel's first proxy, and neither types nor quotas trim what was chosen to stay.

use proptest::prelude::*;

use super::filters::{PROXY, World, define_bridge};
use super::pages::{Records, seal};
use super::quotas::limit_bytes;
use super::subjects::{CHANNEL, cancel_pending, channel, configure, event, publish, sweep_at};
use crate::machine::{Command, Machine, Redefinition, Reply, Tally, Target, Trial};
use crate::types::limits::{
    FIRST_PROXY_WAIT_MS, HISTORY_BYTES, HISTORY_EVENTS, PASSED_OVER_LATER_EVENTS,
};
use crate::types::{
    ClusterId, Code, Direction, Event, Name, Qos, QosKey, Rejection, Seq, Start, Subscription,
    Timestamp,
};

const DAY_MS: u64 = 24 * 3_600_000;
/// More events than the default history has.
const MANY: u64 = HISTORY_EVENTS + 50;

/// A channel without a proxy, at level 19.
fn world_with(settings: &[(QosKey, i64)]) -> World {
    let mut world = World::new(None);
    world.apply(Command::BeginProtocol19).unwrap();
    world.apply(Command::DeleteProxy { proxy: PROXY }).unwrap();
    configure(&mut world, settings);
    world
}

fn creation(name: Name, start: Start) -> Command {
    let (qos, types) = (Qos::default(), Subscription::default());
    Command::CreateProxy { channel: CHANNEL, name, start, admin: None, qos, types }
}

fn named(name: &str, start: Start) -> Command {
    creation(Name::new(name).unwrap(), start)
}

/// Applies the creation of a proxy, and returns where it starts.
fn start_of(world: &mut World, command: Command) -> Seq {
    match world.apply(command) {
        Ok(Reply::ProxyReady { start_seq, .. }) => start_seq,
        other => panic!("{other:?}"),
    }
}

fn pending(world: &World) -> Vec<u64> {
    world.machine.proxies(CHANNEL).map(|proxy| world.machine.pending(proxy)).collect()
}

fn remove_proxies(world: &mut World) {
    for proxy in Vec::from_iter(channel(world).proxies().map(|(_, id)| id)) {
        world.apply(Command::DeleteProxy { proxy }).unwrap();
    }
}

fn restart(world: &mut World) {
    world.machine = Machine::decode(&world.machine.encode()).unwrap();
}

fn refusal(world: &mut World) -> Option<Rejection> {
    publish(world, &[event("", 0)]).refused
}

#[test]
fn events_wait_in_a_channel_that_sqs_has_made_without_history() {
    let mut world = world_with(&[(QosKey::HISTORY_EVENTS, 0)]);
    world.publish(2);
    assert_eq!(channel(&world).retained().events, 0);
    start_of(&mut world, named("sqs", Start::UNSET));
    let changes = [("aws:sqs:OwnsChannel".to_string(), Some("true".to_string()))].into();
    world.apply(Command::ChangeLabels { channel: CHANNEL, changes }).unwrap();
    remove_proxies(&mut world);
    world.publish(10);
    restart(&mut world);
    assert_eq!(start_of(&mut world, named("sqs", Start::UNSET)), 3);
    assert_eq!(pending(&world), [10]);
}

#[test]
fn only_the_first_proxy_begins_with_the_waiting_events() {
    let mut world = world_with(&[]);
    world.publish(MANY as usize);
    restart(&mut world);
    assert_eq!(channel(&world).retained().events, MANY);
    assert_eq!(start_of(&mut world, named("a", Start::UNSET)), 1);
    assert_eq!(start_of(&mut world, named("b", Start::UNSET)), MANY + 1);
    assert_eq!(pending(&world), [MANY, 0]);
    assert_eq!(channel(&world).history_start(), 51);
}

#[test]
fn a_given_start_is_obeyed_and_ends_the_wait() {
    let mut world = world_with(&[]);
    world.publish(MANY as usize);
    assert_eq!(start_of(&mut world, named("a", Start::New)), MANY + 1);
    assert_eq!(channel(&world).unclaimed(), Tally::default());
}

/// A channel whose first proxy has passed over more events than the default history has.
fn passed_over() -> World {
    let mut world = world_with(&[]);
    world.publish(MANY as usize);
    start_of(&mut world, named("a", Start::New));
    world
}

#[test]
fn events_that_the_first_proxies_may_not_take_stay_for_their_seven_days() {
    let selecting = |types| {
        let (name, start, qos) = (Name::new("a").unwrap(), Start::UNSET, Qos::default());
        Command::CreateProxy { channel: CHANNEL, name, start, admin: None, qos, types }
    };
    let mut limited = named("a", Start::UNSET);
    if let Command::CreateProxy { qos, .. } = &mut limited {
        qos.apply(&[(QosKey::MAX_EVENTS_PER_CONSUMER, Some(10))]);
    }
    let mut of_a_type = Subscription::default();
    of_a_type.change(&["mail".parse().unwrap()], &[]);
    for first in [
        named("a", Start::New),
        selecting(of_a_type),
        limited,
        selecting(Subscription::default().with_filter(Some("n = 1"))),
        Command::Redefine(Redefinition(vec![named("a", Start::New)])),
    ] {
        let mut world = world_with(&[]);
        world.publish(MANY as usize);
        world.apply(first.clone()).unwrap();
        restart(&mut world);
        sweep_at(&mut world, FIRST_PROXY_WAIT_MS - 1);
        world.publish(5);
        assert_eq!(channel(&world).history_start(), 1, "{first:?}");
        assert_eq!(start_of(&mut world, named("b", Start::All)), 1);
        assert!(channel(&world).has_old_history(Timestamp(0).plus_millis(FIRST_PROXY_WAIT_MS)));
        sweep_at(&mut world, FIRST_PROXY_WAIT_MS);
        assert_eq!(channel(&world).history_start(), 56, "{first:?}");
        assert!(!channel(&world).keeps_passed_over());
    }
}

#[test]
fn events_that_were_passed_over_refuse_no_publish() {
    let mut world = passed_over();
    configure(&mut world, &[(QosKey::MAX_QUEUE_LENGTH, 1)]);
    assert_eq!(refusal(&mut world), None);
    assert!(channel(&world).retains(1));
    remove_proxies(&mut world);
    world.apply(limit_bytes("q", "c", 100)).unwrap();
    assert_eq!(refusal(&mut world), None);
    assert!(!channel(&world).retains(1));
}

#[test]
fn a_chosen_limit_ends_the_stay_of_events_that_were_passed_over_and_the_forecast_says_so() {
    let mut world = passed_over();
    let settings = vec![(QosKey::HISTORY_EVENTS, Some(MANY as i64 - 7))];
    let change = Command::ChangeQos { target: Target::Channel(CHANNEL), settings };
    let mut trial = Trial::new(world.machine.clone(), None, Timestamp(0));
    trial.apply(0, &change).unwrap();
    assert_eq!(trial.finish().forecast.losses[0].events, Some(7));
    world.apply(change).unwrap();
    assert_eq!(channel(&world).history_start(), 8);
}

#[test]
fn a_history_grows_only_so_far_for_events_that_were_passed_over() {
    let mut world = passed_over();
    for _ in 0..PASSED_OVER_LATER_EVENTS / HISTORY_EVENTS {
        world.publish(HISTORY_EVENTS as usize);
    }
    assert_eq!(channel(&world).history_start(), 1);
    world.publish(1);
    assert_eq!(channel(&world).next_seq() - channel(&world).history_start(), HISTORY_EVENTS);
}

#[test]
fn all_proxies_of_one_step_are_the_first() {
    let mut world = world_with(&[]);
    world.publish(MANY as usize);
    let settings = vec![(QosKey::ACK_WAIT, Some(5000))];
    let change = Command::ChangeQos { target: Target::Channel(CHANNEL), settings };
    let parts =
        vec![named("a", Start::New), change, named("b", Start::UNSET), named("c", Start::UNSET)];
    world.apply(Command::Redefine(Redefinition(parts))).unwrap();
    assert_eq!(start_of(&mut world, named("d", Start::UNSET)), MANY + 1);
    assert_eq!(pending(&world), [0, MANY, MANY, 0]);
}

#[test]
fn a_step_can_add_a_bridge_among_the_first_proxies_from_protocol_19_on() {
    let mut world = world_with(&[]);
    world.publish(MANY as usize);
    let bridge = define_bridge(Direction::Export, Qos::default(), Subscription::default());
    let step = Command::Redefine(Redefinition(vec![named("a", Start::UNSET), bridge]));
    assert_eq!(step.since(), 19);
    world.apply(step).unwrap();
    assert_eq!(pending(&world), [MANY, MANY]);
}

#[test]
fn an_export_is_a_first_proxy_and_a_private_proxy_is_none() {
    let mut world = world_with(&[]);
    world.publish(3);
    assert_eq!(start_of(&mut world, creation(Name::own(1, 1), Start::UNSET)), 4);
    world.publish(1);
    remove_proxies(&mut world);
    world.apply(define_bridge(Direction::Export, Qos::default(), Subscription::default())).unwrap();
    assert_eq!(pending(&world), [4]);
}

#[test]
fn after_the_last_proxy_only_later_events_wait() {
    let mut world = world_with(&[]);
    start_of(&mut world, named("a", Start::UNSET));
    world.publish(3);
    remove_proxies(&mut world);
    world.publish(2);
    assert_eq!(channel(&world).unclaimed(), Tally { events: 2, bytes: 4 });
    assert_eq!(start_of(&mut world, named("a", Start::UNSET)), 4);
}

#[test]
fn a_full_channel_refuses_until_a_proxy_settles_or_it_gets_a_retention_or_a_week_has_passed() {
    let ways_out: [fn(&mut World); 3] = [
        |world| {
            assert_eq!(start_of(world, named("a", Start::UNSET)), 1);
            assert!(refusal(world).is_some(), "the events are its backlog");
            let proxy = channel(world).proxy(&Name::new("a").unwrap()).unwrap();
            world.apply(Command::Purge { proxy, sequences: (1..=100_u64).collect() }).unwrap();
        },
        |world| configure(world, &[(QosKey::RETENTION, DAY_MS as i64)]),
        |world| {
            let end = Timestamp(0).plus_millis(FIRST_PROXY_WAIT_MS);
            assert!(channel(world).has_old_history(end));
            sweep_at(world, FIRST_PROXY_WAIT_MS);
            assert!(!channel(world).has_old_history(end));
        },
    ];
    for way_out in ways_out {
        for limit in [(QosKey::MAX_QUEUE_LENGTH, 100), (QosKey::MAX_QUEUE_BYTES, 200)] {
            let mut world = world_with(&[limit]);
            world.publish(101);
            assert_eq!(channel(&world).accepted(), 100);
            let why = refusal(&mut world).unwrap();
            assert_eq!(why.code, Code::ChannelFull);
            assert!(why.hint.contains("proxy create c") && why.hint.contains("retention"));
            way_out(&mut world);
            assert_eq!(refusal(&mut world), None);
            assert_eq!(channel(&world).retained().events, 101);
        }
    }
}

#[test]
fn waiting_events_stay_backlog_for_the_first_proxy_also_in_sealed_pages() {
    let (mut world, mut records) = (world_with(&[]), Records::default());
    world.apply(limit_bytes("q", "c", 200)).unwrap();
    world.publish(100);
    seal(&mut world.machine, &mut records, 2, 16);
    assert!(channel(&world).sealed_from(0).next().is_some());
    start_of(&mut world, named("a", Start::UNSET));
    for _ in 0..2 {
        assert_eq!(channel(&world).queued(), Tally { events: 100, bytes: 200 });
        assert_eq!(refusal(&mut world).map(|why| why.code), Some(Code::ChannelFull));
        restart(&mut world);
    }
}

#[test]
fn waiting_events_can_be_cancelled_by_their_subject() {
    // `keep_first`, and `replace`, which keeps an earlier event that is due.
    for (mode, accepted) in [(1, 1), (2, 2)] {
        let mut world = world_with(&[(QosKey::ON_SAME_SUBJECT, mode)]);
        publish(&mut world, &[event("s", 0), event("s", 0)]);
        let Ok(Reply::Cancelled(done)) = world.apply(cancel_pending("s")) else { panic!() };
        assert_eq!(done.cancelled, Some(accepted));
        publish(&mut world, &[event("s", 0)]);
        assert_eq!(channel(&world).accepted(), accepted + 1);
        restart(&mut world);
        start_of(&mut world, named("a", Start::UNSET));
        assert_eq!(pending(&world), [1]);
    }
}

#[test]
fn the_subjects_of_waiting_events_count_towards_the_nearest_limit() {
    let mut world = world_with(&[(QosKey::ON_SAME_SUBJECT, 1), (QosKey::MAX_SUBJECTS, 5)]);
    publish(&mut world, &[event("a", 0), event("b", 0)]);
    assert_eq!(world.machine.unclaimed_percent(channel(&world)), 40);
}

#[test]
fn a_waiting_event_that_has_expired_holds_neither_its_subject_nor_room() {
    let expiring = |subject| Event { stop_ms: 1000, ..event(subject, 0) };
    let mut world = world_with(&[(QosKey::ON_SAME_SUBJECT, 1)]);
    publish(&mut world, &[event("earlier", 0), expiring("s"), event("s", 0)]);
    assert_eq!(channel(&world).accepted(), 2);
    sweep_at(&mut world, 1000);
    publish(&mut world, &[event("s", 0)]);
    assert_eq!(channel(&world).accepted(), 3);

    let mut world = world_with(&[(QosKey::MAX_QUEUE_LENGTH, 20)]);
    publish(&mut world, &vec![expiring(""); 20]);
    assert!(refusal(&mut world).is_some());
    assert!(channel(&world).has_old_history(Timestamp(0).plus_millis(1000)));
    sweep_at(&mut world, 1000);
    assert_eq!(channel(&world).unclaimed(), Tally::default());
    assert_eq!(refusal(&mut world), None);
}

#[test]
fn after_seven_days_events_are_only_history() {
    let mut world = world_with(&[]);
    world.publish(MANY as usize);
    sweep_at(&mut world, FIRST_PROXY_WAIT_MS - 1);
    world.publish(1);
    assert_eq!(channel(&world).retained().events, MANY + 1);
    sweep_at(&mut world, FIRST_PROXY_WAIT_MS);
    assert_eq!(channel(&world).retained().events, HISTORY_EVENTS);
    assert_eq!(start_of(&mut world, named("a", Start::UNSET)), MANY + 1);
}

#[test]
fn after_a_restore_the_wait_begins_again_with_the_next_event() {
    for settings in [&[][..], &[(QosKey::RETENTION, 365 * DAY_MS as i64)]] {
        let mut world = world_with(settings);
        let start = |world: &World| {
            start_of(&mut World { machine: world.machine.clone() }, named("a", Start::UNSET))
        };
        // The wait of this one is over before the backup.
        world.publish(1);
        sweep_at(&mut world, 8 * DAY_MS);
        world.publish(MANY as usize);
        world.machine.record_predecessor(ClusterId(6));
        restart(&mut world);
        sweep_at(&mut world, 30 * DAY_MS);
        assert_eq!(start(&world), 2, "{settings:?}");
        world.publish(1);
        sweep_at(&mut world, 30 * DAY_MS + FIRST_PROXY_WAIT_MS - 1);
        assert_eq!(start(&world), 2, "{settings:?}");
        sweep_at(&mut world, 30 * DAY_MS + FIRST_PROXY_WAIT_MS + 1);
        assert_eq!(start(&world), MANY + 3, "{settings:?}");
        assert_eq!(channel(&world).unclaimed(), Tally::default());
    }
}

#[test]
fn a_channel_that_has_chosen_holds_nothing_and_its_first_proxy_gets_what_is_left() {
    for (choice, first) in [
        ((QosKey::HISTORY_EVENTS, 2), 4),
        ((QosKey::HISTORY_BYTES, 6), 3),
        ((QosKey::HISTORY_AGE, 5000), 1),
        ((QosKey::RETENTION, 5000), 1),
        ((QosKey::KEEP_LAST, 1), 1),
    ] {
        let mut world = world_with(&[choice, (QosKey::MAX_QUEUE_LENGTH, 1)]);
        world.publish(5);
        assert_eq!(channel(&world).accepted(), 5, "{choice:?}");
        assert_eq!(start_of(&mut world, named("a", Start::UNSET)), first, "{choice:?}");
    }
}

#[test]
fn a_limit_that_discards_the_oldest_bounds_the_waiting_events() {
    let mut world = world_with(&[(QosKey::MAX_QUEUE_LENGTH, 3), (QosKey::REJECT_NEW_EVENTS, 0)]);
    world.publish(20);
    assert_eq!(channel(&world).unclaimed(), Tally { events: 3, bytes: 6 });
    assert_eq!(start_of(&mut world, named("a", Start::UNSET)), 18);
}

#[test]
fn below_level_19_no_start_means_new_events() {
    let mut world = World::new(None);
    world.apply(Command::BeginProtocol18).unwrap();
    remove_proxies(&mut world);
    world.publish(MANY as usize);
    assert_eq!(channel(&world).retained().events, HISTORY_EVENTS);
    assert_eq!(start_of(&mut world, named("a", Start::UNSET)), MANY + 1);
}

#[test]
fn neither_types_nor_a_quota_trim_waiting_events_or_a_chosen_history() {
    let written = [
        (QosKey::HISTORY_EVENTS, HISTORY_EVENTS as i64),
        (QosKey::HISTORY_BYTES, HISTORY_BYTES as i64),
    ];
    for (settings, stays) in [
        (&[][..], true),
        (&[(QosKey::HISTORY_EVENTS, 50)], true),
        (&[(QosKey::HISTORY_AGE, 5000)], true),
        (&written, false),
    ] {
        let mut world = world_with(settings);
        let of_type = |number: u8| event("", 0).with_type(format!("t{number}"));
        let refused = publish(&mut world, &Vec::from_iter((0..6).map(of_type))).refused;
        assert_eq!(refused.map(|why| why.code), stays.then_some(Code::TooManyTypes));
        assert_eq!(channel(&world).retains(1), stays, "{settings:?}");

        let mut world = world_with(settings);
        world.publish(10);
        world.apply(limit_bytes("q", "c", 10)).unwrap();
        restart(&mut world);
        let refused = refusal(&mut world);
        assert_eq!(refused.map(|why| why.code), stays.then_some(Code::ChannelFull));
        assert_eq!(channel(&world).retains(1), stays, "{settings:?}");
        configure(&mut world, &[(QosKey::HISTORY_BYTES, 4)]);
        assert_eq!(refusal(&mut world), None);
    }
}

#[test]
fn a_forecast_names_only_the_waiting_events_that_a_change_deletes() {
    let mut world = world_with(&[]);
    world.publish(MANY as usize);
    let settings = vec![(QosKey::HISTORY_EVENTS, Some(MANY as i64 - 7))];
    for (change, lost) in [
        (named("a", Start::UNSET), None),
        (named("a", Start::New), None),
        (Command::ChangeQos { target: Target::Channel(CHANNEL), settings }, Some(7)),
    ] {
        let mut trial = Trial::new(world.machine.clone(), None, Timestamp(0));
        trial.apply(0, &change).unwrap();
        let losses = trial.finish().forecast.losses;
        assert_eq!(losses.first().and_then(|loss| loss.events), lost, "{change:?}");
    }
}

proptest! {
    #[test]
    fn the_waiting_events_are_counted_exactly_through_pages_and_restarts(
        steps in prop::collection::vec((0..8u8, 1..30u64), 1..40),
    ) {
        let (mut world, mut records) = (world_with(&[]), Records::default());
        // When each event was accepted, and the first that no proxy was offered.
        let (mut accepted, mut unoffered) = (Vec::<u64>::new(), 1);
        let mut now = 0;
        for (step, amount) in steps {
            match step {
                0..=2 => {
                    world.publish(amount as usize);
                    accepted.extend(std::iter::repeat_n(now, amount as usize));
                }
                3 => {
                    now += amount % 5 * DAY_MS;
                    sweep_at(&mut world, now);
                }
                4 => seal(&mut world.machine, &mut records, 2, amount),
                5 => restart(&mut world),
                6 => {
                    let first = channel(&world).sealed_from(0).next().map(|of| of.page.range.first);
                    if let Some(first) = first {
                        let load = records.load(&world.machine, (CHANNEL, first));
                        world.apply(load).unwrap();
                    }
                }
                _ => {
                    start_of(&mut world, named("a", Start::UNSET));
                    remove_proxies(&mut world);
                    unoffered = accepted.len() as u64 + 1;
                }
            }
            let old = accepted.iter().filter(|time| **time + FIRST_PROXY_WAIT_MS <= now).count();
            let owed = unoffered.max(old as u64 + 1);
            let found = channel(&world);
            let events = found.next_seq() - found.held_from();
            prop_assert!((unoffered..=owed).contains(&found.held_from()));
            prop_assert_eq!(found.unclaimed(), Tally { events, bytes: 2 * events });
            prop_assert!(found.default_start(world.machine.stamp()) <= owed);
        }
    }
}
