//! The defaults of QoS before and from level 19, and what existing objects keep.

use super::filters::{PROXY, World, define_bridge};
use super::random_webhooks::{create, secret, url};
use super::subjects::{CHANNEL, channel, configure, world_with};
use crate::machine::{Command, Machine, Proxy, Target};
use crate::types::{
    Direction, Name, OnFilterError, Order, Qos, QosKey, RedeliveryDelays, Start, Subscription,
    Webhook, limits,
};

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

/// Begins level 19, and goes on from a snapshot, which must derive the same settings.
fn finish(world: &mut World) {
    world.apply(Command::BeginProtocol19).unwrap();
    restart(world);
}

fn restart(world: &mut World) {
    let decoded = Machine::decode(&world.machine.encode()).unwrap();
    for (was, is) in world.machine.all_proxies().zip(decoded.all_proxies()) {
        assert_eq!((was.service(), was.on_filter_error()), (is.service(), is.on_filter_error()));
    }
    for (was, is) in world.machine.channels().zip(decoded.channels()) {
        assert_eq!((was.admission(), was.dedup_ids()), (is.admission(), is.dedup_ids()));
    }
    world.machine = decoded;
}

fn add_proxy<'a>(world: &'a mut World, proxy: &str, qos: Qos) -> &'a Proxy {
    let (start, types) = (Start::New, Subscription::default());
    let create = Command::CreateProxy {
        channel: CHANNEL,
        name: name(proxy),
        start,
        admin: None,
        qos,
        types,
    };
    world.apply(create).unwrap();
    named(world, proxy)
}

fn named<'a>(world: &'a World, proxy: &str) -> &'a Proxy {
    world.machine.proxies(CHANNEL).find(|found| found.name().as_str() == proxy).unwrap()
}

/// The order, the attempts and the longest pause.
fn delivery(proxy: &Proxy) -> (Order, u32, u64) {
    let service = proxy.service();
    (service.order, service.max_deliveries, service.delay_max_ms)
}

const HOUR: u64 = 3_600_000;

#[test]
fn an_existing_proxy_keeps_its_order_and_attempts_and_a_new_one_gets_the_new_defaults() {
    let mut world = World::new(None);
    world.apply(Command::BeginProtocol18).unwrap();
    restart(&mut world);
    assert_eq!(delivery(world.proxy()), (Order::Fifo, 0, 0));
    assert_eq!(world.proxy().on_filter_error(), OnFilterError::Skip);
    assert_eq!(channel(&world).dedup_ids(), 10_000);

    finish(&mut world);
    assert_eq!(delivery(world.proxy()), (Order::Fifo, 0, HOUR));
    let written = Qos::from([(QosKey::ORDER_POLICY, 1), (QosKey::MAX_DELIVERIES, 0)]);
    assert_eq!(*world.proxy().qos(), written);
    assert_eq!(world.proxy().on_filter_error(), OnFilterError::DeadLetter);
    assert_eq!(channel(&world).dedup_ids(), 1_000_000);
    assert_eq!(delivery(add_proxy(&mut world, "new", Qos::default())), (Order::Priority, 25, HOUR));
    let by_key = Qos::from([(QosKey::ORDER_BY_KEY, 1)]);
    assert_eq!(delivery(add_proxy(&mut world, "keyed", by_key)), (Order::Fifo, 0, HOUR));

    finish(&mut world);
    assert!(named(&world, "new").qos().is_empty(), "a repeat writes nothing");
}

#[test]
fn no_stored_or_inherited_value_is_hidden() {
    let mut world = world_with(&[(QosKey::MAX_DELIVERIES, 3), (QosKey::ORDER_POLICY, 3)]);
    finish(&mut world);
    assert!(world.proxy().qos().is_empty());
    assert_eq!(delivery(world.proxy()), (Order::Deadline, 3, HOUR));
}

#[test]
fn a_given_redelivery_delay_is_obeyed() {
    let mut world = World::new(None);
    finish(&mut world);
    let pauses = |proxy: &Proxy| {
        let service = proxy.service();
        [1, 2, 3].map(|failures| service.backoff.doubling(failures, service.delay_max_ms, 0))
    };
    assert_eq!(pauses(world.proxy()), [1000, 2000, 4000]);
    let at_once = Qos::from([(QosKey::REDELIVERY_DELAY, RedeliveryDelays::NONE.number())]);
    assert_eq!(pauses(add_proxy(&mut world, "at-once", at_once)), [0, 0, 0]);
}

#[test]
fn webhooks_bridges_and_proxies_without_dead_letters_have_no_limit_on_attempts() {
    let mut world = World::new(None);
    finish(&mut world);
    configure(&mut world, &[(QosKey::ORDER_BY_KEY, 0)]);
    let webhook = Webhook::new(url(0), secret(0), name("root"));
    world.apply(create(CHANNEL, name("hook"), webhook)).unwrap();
    world.apply(define_bridge(Direction::Export, Qos::default(), Subscription::default())).unwrap();
    restart(&mut world);
    assert_eq!(named(&world, "hook").service().max_deliveries, 0);
    assert_eq!(delivery(named(&world, "bridge.b")), (Order::Fifo, 0, 0));

    let mut best_effort = World::new(Some(1));
    assert_eq!(delivery(best_effort.transient().proxy()), (Order::Fifo, 0, 0));
    finish(&mut best_effort);
    add_proxy(&mut best_effort, "new", Qos::default());
    assert_eq!(delivery(named(&best_effort.transient(), "new")), (Order::Priority, 0, HOUR));
}

#[test]
fn an_existing_sqs_queue_gets_no_pause() {
    let mut world = World::new(None);
    let changes = [("aws:p:CreatedTimestamp".to_string(), Some("1".to_string()))].into();
    world.apply(Command::ChangeLabels { channel: CHANNEL, changes }).unwrap();
    finish(&mut world);
    assert_eq!(delivery(world.proxy()), (Order::Fifo, 0, 0));
}

#[test]
fn the_start_of_the_level_changes_no_history() {
    use QosKey as K;
    for (settings, has_proxy, written) in [
        (&[][..], true, 0),
        (&[], false, 2),
        (&[(K::HISTORY_AGE, 60_000)], true, 2),
        (&[(K::HISTORY_EVENTS, 50_000)], true, 1),
        (&[(K::HISTORY_BYTES, 1 << 30)], false, 1),
        (&[(K::RETENTION, 60_000)], false, 0),
        (&[(K::KEEP_LAST, 1)], false, 0),
    ] {
        let mut world = world_with(settings);
        world.publish(3);
        if !has_proxy {
            world.apply(Command::DeleteProxy { proxy: PROXY }).unwrap();
        }
        let before = channel(&world).admission().history;
        finish(&mut world);
        let after = channel(&world);
        assert_eq!(
            (after.admission().history, after.retained().events),
            (before, 3),
            "{settings:?}"
        );
        assert_eq!(after.qos().entries().count(), settings.len() + written, "{settings:?}");
        let default = world.machine.channel_by_name(&Name::default_channel()).unwrap();
        assert!(default.qos().is_empty(), "an unused `default` is like that of a new cluster");
    }
}

#[test]
fn history_age_keeps_every_event_once_the_written_limits_are_unset() {
    let mut world = world_with(&[(QosKey::HISTORY_AGE, 60_000)]);
    assert_eq!(channel(&world).admission().history.events, limits::HISTORY_EVENTS);
    finish(&mut world);
    let settings = vec![(QosKey::HISTORY_EVENTS, None), (QosKey::HISTORY_BYTES, None)];
    world.apply(Command::ChangeQos { target: Target::Channel(CHANNEL), settings }).unwrap();
    let with_retention = world_with(&[(QosKey::RETENTION, 60_000)]);
    assert_eq!(channel(&world).admission().history, channel(&with_retention).admission().history);
}

#[test]
fn a_channel_knows_of_its_priorities_also_after_a_snapshot() {
    let mut world = World::new(None);
    world.publish(1);
    assert!(!channel(&world).has_priorities());
    configure(&mut world, &[(QosKey::PRIORITY, 5)]);
    world.publish(1);
    assert!(channel(&world).has_priorities());
    restart(&mut world);
    assert!(channel(&world).has_priorities());
}
