//! Quotas on bytes and on definitions, and their stored forms.

use super::filters::{PROXY, World};
use super::random_webhooks::{create, secret, url};
use super::stored::sample;
use super::subjects::{CHANNEL, channel, event, publish, world_with};
use super::{batch, block};
use crate::machine::{
    Batch, Command, Machine, Publish, ReplayTo, Reply, SubjectKey, Transact, TransactionId,
};
use crate::types::{
    ChannelId, Code, LaneId, Name, Outcome, Qos, QosKey, QuotaSpec, Seq, SeqRanges, Start, Tenure,
    Timestamp, Webhook,
};

const DEFAULT: ChannelId = ChannelId(1);

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn set(quota: &str, channels: &str, limit: impl FnOnce(&mut QuotaSpec)) -> Command {
    let mut spec = QuotaSpec::new(channels.parse().unwrap());
    limit(&mut spec);
    Command::SetQuota { name: name(quota), spec }
}

pub fn limit_bytes(quota: &str, channels: &str, max: u64) -> Command {
    set(quota, channels, |spec| spec.max_bytes = Some(max))
}

fn create_proxy(channel: ChannelId, name: Name) -> Command {
    Command::CreateProxy {
        channel,
        name,
        start: Start::New,
        admin: None,
        qos: Qos::default(),
        types: Default::default(),
    }
}

/// The held bytes and the history of the quota `q`.
fn used(world: &World) -> (u64, u64) {
    assert_eq!(world.machine.check_ledger(), Ok(()));
    let quota = world.machine.quota_account(&name("q")).unwrap();
    (quota.held, quota.history)
}

/// Acknowledges events, and publishes one of this size.
fn transact(world: &mut World, acks: &[Seq], channel: ChannelId, size: u32) -> Result<(), Code> {
    let transact = Transact {
        id: TransactionId { user: name("ann"), number: world.machine.applied().into(), digest: 0 },
        acks: acks.iter().map(|seq| (PROXY, *seq, 0)).collect(),
        publishes: vec![Publish {
            channel,
            lane: LaneId::default(),
            epoch: 0,
            first_sequence: 1,
            count: 1,
            events: block(&[size]),
        }],
    };
    match world.apply(Command::Transact(Box::new(transact))) {
        Ok(Reply::Transacted(result)) => result.map(drop).map_err(|why| why.rejection.code),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_history_of_any_channel_is_trimmed_before_the_tightest_quota_refuses() {
    let mut world = World::new(None);
    world.apply(limit_bytes("all", "*", 1000)).unwrap();
    world.apply(limit_bytes("q", "c,default", 10)).unwrap();
    (0..9).for_each(|_| transact(&mut world, &[], DEFAULT, 2).unwrap());
    assert_eq!(used(&world), (0, 10));
    world.publish(2);
    assert_eq!(used(&world), (4, 6));
    world.publish(20);
    assert_eq!(used(&world), (10, 0));
    let refusal = publish(&mut world, &[event("a", 0)]).refused.unwrap();
    assert_eq!((refusal.code, refusal.quota()), (Code::ChannelFull, Some("q")));
    world.settle(1, Outcome::Acked);
    world.publish(20);
    assert_eq!(channel(&world).accepted(), 6);
}

#[test]
fn last_values_count_until_they_are_cancelled() {
    let mut world = world_with(&[(QosKey::KEEP_LAST, 1)]);
    world.apply(limit_bytes("q", "c", 1)).unwrap();
    assert_eq!(publish(&mut world, &[event("a", 0)]).refused, None);
    world.settle(1, Outcome::Acked);
    assert!(publish(&mut world, &[event("b", 0)]).refused.is_some());
    world.apply(Command::CancelSubject { channel: CHANNEL, subject: SubjectKey::of("a") }).unwrap();
    assert_eq!(used(&world), (0, 0));
}

#[test]
fn a_transaction_drains_a_full_quota_and_grows_it_only_to_twice_its_limit() {
    let mut world = World::new(None);
    world.apply(limit_bytes("q", "c", 10)).unwrap();
    world.publish(5);
    assert_eq!(transact(&mut world, &[], CHANNEL, 2), Err(Code::ChannelFull));
    assert_eq!(transact(&mut world, &[1], CHANNEL, 12), Ok(()));
    assert_eq!(transact(&mut world, &[2], CHANNEL, 4), Err(Code::ChannelFull));
    assert_eq!(transact(&mut world, &[2], CHANNEL, 2), Ok(()));
    assert_eq!(used(&world), (20, 0));
}

#[test]
fn a_dead_letter_stays_out_of_another_full_quota_and_is_replayed_at_the_limit() {
    let mut world = World::new(None);
    world.apply(limit_bytes("q", "c", 4)).unwrap();
    world.apply(limit_bytes("other", "default", 0)).unwrap();
    world.apply(create_proxy(DEFAULT, name("p"))).unwrap();
    world
        .apply(Command::SetDeadLetterChannel {
            proxy: PROXY,
            channel: name("default"),
            settings: Vec::new(),
        })
        .unwrap();
    world.publish(2);
    world.settle(1, Outcome::DeadLettered);
    assert_eq!(used(&world), (4, 0));
    let dead = world.machine.channel_by_name(&name("c.dead")).unwrap().id();
    let sequences = SeqRanges::from_iter([1]);
    world.apply(Command::ReplayLetters { channel: dead, sequences, to: ReplayTo::All }).unwrap();
    assert_eq!(channel(&world).pending().events, 2);
}

#[test]
fn only_new_definitions_under_the_quota_are_refused() {
    let mut world = World::new(None);
    let limits = set("q", "c*", |spec| {
        spec.max_channels = Some(1);
        spec.max_proxies = Some(2);
        spec.max_webhooks = Some(0);
    });
    world.apply(limits).unwrap();
    let create_channel =
        |text: &str| Command::CreateChannel { name: name(text), qos: Qos::default() };
    let webhook = Webhook::new(url(0), secret(0), name("ann"));
    for (command, refusal) in [
        (create_channel("c2"), Some(Code::NotAllowed)),
        (create_channel("c"), Some(Code::ChannelExists)),
        (create_channel("other"), None),
        (create(CHANNEL, name("hook"), webhook), Some(Code::NotAllowed)),
        (create_proxy(CHANNEL, Name::own(1, 1)), None),
        (create_proxy(CHANNEL, Name::own(1, 2)), Some(Code::NotAllowed)),
        (create_proxy(CHANNEL, name("p")), None),
        (Command::DeleteChannel { channel: CHANNEL }, None),
        (create_channel("c2"), None),
    ] {
        assert_eq!(world.apply(command.clone()).err(), refusal, "{command:?}");
    }
}

#[test]
fn the_stored_entry_and_snapshot_with_quotas_are_read() {
    let commands = vec![
        limit_bytes("q", "c*", 10),
        limit_bytes("gone", "*", 5),
        Command::RemoveQuota { name: name("gone") },
    ];
    let entry = batch(Tenure(0), Timestamp(0), commands);
    let mut world = World::new(None);
    world.publish(2);
    world.machine.apply_batch(world.machine.applied() + 1, &entry);
    assert_eq!(Batch::decode(sample("entry-quotas", &entry.encode()).into()), Ok(entry));
    let stored = sample("machine-version-30", &world.machine.encode());
    world.machine = Machine::decode(&stored).unwrap();
    assert_eq!((stored[4], world.machine.quotas().count(), used(&world)), (30, 1, (4, 0)));
}
