//! Protocol 17: changes in one step, `loss_protection`, the right `read`, and what a quota does not count.

use super::batch;
use super::filters::{PROXY, World};
use super::quotas::limit_bytes;
use super::stored::sample;
use super::subjects::{CHANNEL, add_proxy, event, publish, world_with};
use crate::machine::{
    Batch, Command, Machine, Redefinition, Reply, RightsChange, ScheduleDefinition, Settle,
    SettlePart, Target, Trial,
};
use crate::types::{
    BridgeSpec, ChannelId, Code, Direction, Leg, LossKind, Name, Outcome, ProxyId, Qos, QosKey,
    QuotaSpec, Right, Rights, SeqRange, SeqRanges, Start, Subscription, Tenure, Timestamp,
    TokenDigest,
};

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn set(key: QosKey, value: i64) -> Command {
    Command::ChangeQos { target: Target::Channel(CHANNEL), settings: vec![(key, Some(value))] }
}

fn together(commands: &[Command]) -> Command {
    Command::Redefine(Redefinition(commands.to_vec()))
}

/// A channel in which ten events wait for one proxy.
fn with_backlog() -> World {
    let mut world = world_with(&[]);
    publish(&mut world, &vec![event("a", 0); 10]);
    world
}

fn settle(world: &mut World, proxy: ProxyId, outcome: Outcome) {
    let sequences = SeqRanges::from_iter([SeqRange { first: 1, last: 10 }]);
    let parts = vec![SettlePart { outcome, sequences, reason: String::new() }];
    let found = world.machine.proxy(proxy).unwrap();
    let (revision, fencing) = (found.revision(), found.fencing());
    world.apply(Command::Settle(Settle { proxy, revision, fencing, parts })).unwrap();
}

/// The bytes that the quota `q` holds, which a decoded state must agree with.
fn held(world: &World) -> u64 {
    let held = |machine: &Machine| machine.quota_account(&name("q")).unwrap().held;
    assert_eq!(world.machine.check_ledger(), Ok(()));
    assert_eq!(held(&Machine::decode(&world.machine.encode()).unwrap()), held(&world.machine));
    held(&world.machine)
}

#[test]
fn a_list_with_a_refused_command_changes_nothing() {
    let mut world = with_backlog();
    let mut untouched = world.machine.clone();
    let commands = [set(QosKey::HISTORY_EVENTS, 1), Command::DeleteProxy { proxy: ProxyId(99) }];
    assert_eq!(world.apply(together(&commands)), Err(Code::UnknownProxy));
    assert_eq!(world.apply(together(&[Command::Checkpoint])), Err(Code::BadRequest));
    untouched.pass(world.machine.applied());
    assert_eq!(world.machine.hash(), untouched.hash());
}

#[test]
fn protection_holds_inside_a_list() {
    let mut world = with_backlog();
    world.apply(set(QosKey::LOSS_PROTECTION, 1)).unwrap();
    let commands = [set(QosKey::ACK_WAIT, 5), Command::DeleteProxy { proxy: PROXY }];
    assert_eq!(world.apply(together(&commands)), Err(Code::NotAllowed));
}

#[test]
fn a_list_inside_a_list_does_not_decode() {
    let entry = batch(Tenure(0), Timestamp(0), vec![together(&[together(&[])])]);
    assert!(Batch::decode(entry.encode()).is_err());
}

#[test]
fn a_trial_copies_only_the_channels_that_quotas_tie_to_the_changed_one() {
    let mut world = with_backlog();
    world.apply(Command::BeginProtocol19).unwrap();
    for channel in ["cousin", "second", "unrelated"] {
        world.apply(Command::CreateChannel { name: name(channel), qos: Qos::default() }).unwrap();
    }
    let copied = |world: &World, command: &Command| {
        let excerpt = world.machine.excerpt(&world.machine.channels_concerned(command)?);
        Some(Vec::from_iter(excerpt.channels().map(|channel| channel.name().as_str())).join(" "))
    };
    let change = set(QosKey::HISTORY_EVENTS, 5);
    assert_eq!(copied(&world, &change).as_deref(), Some("c"));
    world.apply(limit_bytes("near", "c*", 1 << 20)).unwrap();
    world.apply(limit_bytes("far", "cousin,second", 1 << 20)).unwrap();
    assert_eq!(copied(&world, &change).as_deref(), Some("c cousin second"));
    let narrower = limit_bytes("near", "unrelated", 1);
    assert_eq!(copied(&world, &narrower).as_deref(), Some("c cousin second unrelated"));
    assert_eq!(copied(&world, &limit_bytes("new", "unrelated", 1)).as_deref(), Some("unrelated"));

    let existing = Command::CreateProxy {
        channel: CHANNEL,
        name: world.machine.proxy(PROXY).unwrap().name().clone(),
        start: Start::All,
        admin: None,
        qos: Qos::default(),
        types: Subscription::default(),
    };
    assert_eq!(copied(&world, &existing).as_deref(), Some("c"));
}

#[test]
fn changes_of_users_schedules_and_bridges_are_tried_only_on_their_channels() {
    let mut world = with_backlog();
    let definition = Box::new(ScheduleDefinition {
        expression: "@daily".into(),
        zone: "UTC".into(),
        no_overlap: false,
        template: vec![7].into(),
    });
    let schedule = Command::SetSchedule {
        channel: CHANNEL,
        name: name("s"),
        definition,
        next: Timestamp(1),
        overdue: None,
    };
    let mut rights = Rights::default();
    (rights.manage, rights.publish) = ("*".parse().unwrap(), "*".parse().unwrap());
    let types = Subscription::default();
    let leg = Leg { way: Direction::Export, local: name("c"), remote: name("c"), types };
    let servers = vec!["127.0.0.1:1".into()];
    let wish = BridgeSpec { servers, legs: vec![leg], ..BridgeSpec::default() };
    for command in [
        Command::BeginProtocol19,
        Command::CreateChannel { name: name("unrelated"), qos: Qos::default() },
        Command::AddUser { name: name("u"), rights, token: TokenDigest::of_new_user([7; 32]).1 },
        Command::DefineBridge { name: name("b"), wish: Box::new(wish) },
        schedule.clone(),
    ] {
        world.apply(command).unwrap();
    }
    publish(&mut world, &[event("a", 0)]);
    let (machine, bridge) = (&world.machine, world.machine.bridge(&name("b")).unwrap().id());
    for (command, losses) in [
        (Command::RemoveUser { name: name("u") }, 1),
        (Command::DeleteBridge { bridge }, 1),
        (schedule, 0),
    ] {
        let concerned = machine.channels_concerned(&command).unwrap();
        assert_eq!(concerned, [CHANNEL].into(), "{command:?}");
        let [whole, excerpt] = [machine.clone(), machine.excerpt(&concerned)].map(|copy| {
            let mut trial = Trial::new(copy, None, Timestamp(0));
            trial.apply(0, &command).unwrap();
            trial.finish()
        });
        assert_eq!(format!("{excerpt:?}"), format!("{whole:?}"));
        assert_eq!(excerpt.forecast.losses.len(), losses, "{excerpt:?}");
    }
}

#[test]
fn loss_protection_refuses_losses_and_is_turned_off_only_by_itself() {
    let mut world = with_backlog();
    world.apply(set(QosKey::LOSS_PROTECTION, 1)).unwrap();
    let refusal = |commands: &[Command]| {
        let mut trial = Trial::new(world.machine.clone(), None, Timestamp(0));
        commands.iter().enumerate().for_each(|(step, command)| trial.apply(step, command).unwrap());
        trial.finish().forecast.refusal.map(|(step, _)| step)
    };
    let off = set(QosKey::LOSS_PROTECTION, 0);
    let harmless = set(QosKey::ACK_WAIT, 5);
    assert_eq!(refusal(&[harmless.clone(), set(QosKey::HISTORY_EVENTS, 20_000)]), None);
    assert_eq!(refusal(&[set(QosKey::HISTORY_EVENTS, 9)]), Some(0));
    assert_eq!(refusal(&[set(QosKey::HISTORY_AGE, 840_000)]), Some(0));
    assert_eq!(refusal(&[set(QosKey::MAX_EVENTS_PER_CONSUMER, 9)]), Some(0));
    assert_eq!(refusal(&[harmless.clone(), limit_bytes("q", "c", 1)]), Some(1));
    assert_eq!(refusal(std::slice::from_ref(&off)), None);
    assert_eq!(refusal(&[off.clone(), harmless]), Some(0));
    assert_eq!(refusal(&[off, Command::DeleteChannel { channel: CHANNEL }]), Some(0));
}

#[test]
fn loss_protection_refuses_stricter_limits_that_no_event_has_reached() {
    let world = world_with(&[
        (QosKey::LOSS_PROTECTION, 1),
        (QosKey::RETENTION, 600_000),
        (QosKey::KEEP_LAST, 1),
    ]);
    let forecast = |commands: &[Command]| {
        let mut trial = Trial::new(world.machine.clone(), None, Timestamp(0));
        commands.iter().enumerate().for_each(|(step, command)| trial.apply(step, command).unwrap());
        trial.finish().forecast
    };
    let target = || Target::Proxy(PROXY);
    let at_proxy =
        |key, value| Command::ChangeQos { target: target(), settings: vec![(key, Some(value))] };
    let discarding = [set(QosKey::MAX_QUEUE_LENGTH, 9), set(QosKey::REJECT_NEW_EVENTS, 0)];
    let only_orders = vec!["order".parse().unwrap()];
    for (command, named) in [
        (set(QosKey::RETENTION, 0), "retention"),
        (set(QosKey::RETENTION, 599_000), "retention"),
        (set(QosKey::HISTORY_BYTES, 1 << 40), "history_bytes"),
        (set(QosKey::KEEP_LAST, 0), "keep_last"),
        (set(QosKey::KEEP_LAST_AGE, 1 << 30), "keep_last_age"),
        (set(QosKey::MAX_DEAD_LETTERS, 5), "max_dead_letters"),
        (set(QosKey::ON_SAME_SUBJECT, 2), "on_same_subject"),
        (set(QosKey::TIMEOUT, 1 << 30), "timeout"),
        (at_proxy(QosKey::MAX_EVENTS_PER_CONSUMER, 1 << 30), "max_events_per_consumer"),
        (Command::SetFilter { target: target(), filter: Some("n = 1".into()) }, "filter"),
        (Command::Subscribe { target: target(), add: only_orders, remove: Vec::new() }, "types"),
        (limit_bytes("q", "c", 1 << 40), "quota 'q'"),
    ] {
        let refusal = forecast(&[command]).refusal.map(|(_, why)| why.message).unwrap_or_default();
        assert!(refusal.contains(named), "{named}: {refusal}");
    }
    assert!(forecast(&discarding).refusal.unwrap().1.message.contains("max_queue_length"));
    let harmless = [
        set(QosKey::RETENTION, 700_000),
        set(QosKey::MAX_QUEUE_LENGTH, 9),
        at_proxy(QosKey::MAX_DELIVERIES, 1),
    ];
    assert_eq!(forecast(&harmless), Default::default());
    let lifted = forecast(&[set(QosKey::LOSS_PROTECTION, 0)]);
    assert_eq!((lifted.losses[0].kind, lifted.refusal), (LossKind::Protection, None));
}

#[test]
fn a_replay_of_history_leaves_room_for_publishes() {
    let mut world = with_backlog();
    settle(&mut world, PROXY, Outcome::Acked);
    let bytes = world.machine.channel(CHANNEL).unwrap().retained().bytes;
    world.apply(limit_bytes("q", "c", bytes)).unwrap();
    let seek = Command::Seek { proxy: PROXY, start: Start::All };
    world.apply(seek).unwrap();
    assert_eq!(held(&world), bytes, "older members count the replay");
    world.apply(Command::BeginProtocol17).unwrap();
    assert_eq!(held(&world), 0);
    let published = publish(&mut world, &vec![event("a", 0); 11]);
    assert_eq!(published.runs.iter().map(|run| run.count).sum::<u32>(), 10);
    assert_eq!(held(&world), bytes);
}

#[test]
fn dead_letters_that_share_a_payload_count_once() {
    let mut world =
        world_with(&[(QosKey::MAX_DEAD_LETTERS, 100), (QosKey::MAX_DEAD_LETTER_BYTES, 1 << 20)]);
    let other = add_proxy(&mut world, Subscription::default());
    publish(&mut world, &vec![event("a", 0); 10]);
    world.apply(together(&[limit_bytes("q", "c", 1 << 20)])).unwrap();
    let bytes = held(&world);
    settle(&mut world, PROXY, Outcome::DeadLettered);
    settle(&mut world, other, Outcome::DeadLettered);
    assert_eq!(held(&world), bytes);
    let channel = world.machine.channel_by_name(&name("c").dead_letter()).unwrap().id();
    for (first, last, left) in [(1, 10, bytes), (11, 20, 0)] {
        let sequences = SeqRanges::from_iter([SeqRange { first, last }]);
        world.apply(Command::DropLetters { channel, sequences }).unwrap();
        assert_eq!(held(&world), left);
    }
}

#[test]
fn only_dead_letters_keep_the_place_of_a_removed_channel() {
    let mut world = with_backlog();
    let mut spec = QuotaSpec::new("c*".parse().unwrap());
    spec.max_channels = Some(1);
    world.apply(together(&[Command::SetQuota { name: name("q"), spec }])).unwrap();
    settle(&mut world, PROXY, Outcome::DeadLettered);
    let mut trial = Trial::new(world.machine.clone(), None, Timestamp(0));
    trial.apply(0, &Command::DeleteChannel { channel: CHANNEL }).unwrap();
    assert!(trial.finish().forecast.warnings[0].message.contains("stay in 'c.dead'"));
    world.apply(Command::DeleteChannel { channel: CHANNEL }).unwrap();
    let create = Command::CreateChannel { name: name("c2"), qos: Qos::default() };
    assert!(world.apply(create.clone()).is_err());
    let channel: ChannelId = world.machine.channel_by_name(&name("c").dead_letter()).unwrap().id();
    let sequences = SeqRanges::from_iter([SeqRange { first: 1, last: 10 }]);
    world.apply(Command::DropLetters { channel, sequences }).unwrap();
    world.apply(create).unwrap();
    assert!(world.machine.channel(channel).is_none());
    assert_eq!(held(&world), 0);
}

#[test]
fn the_stored_entry_and_snapshot_of_level_17_are_read() {
    let mut rights = Rights::default();
    rights.read = "c".parse().unwrap();
    let commands = vec![
        Command::BeginProtocol17,
        Command::AddUser { name: name("web"), rights, token: TokenDigest::of_new_user([7; 32]).1 },
        Command::ChangeUserWithRead {
            name: name("web"),
            change: RightsChange::default(),
            hosts: None,
            proxies: None,
            read: "*".parse().unwrap(),
        },
        together(&[set(QosKey::LOSS_PROTECTION, 1), limit_bytes("q", "c", 1 << 20)]),
    ];
    assert!(commands.iter().all(|command| command.since() == 17));
    let entry = batch(Tenure(0), Timestamp(8), commands);
    let mut written = with_backlog().machine;
    assert!(written.apply_batch(9, &entry).iter().all(|reply| *reply == Reply::Done));
    assert_eq!(Batch::decode(sample("entry-redefine", &entry.encode()).into()), Ok(entry));
    let stored = sample("machine-version-33", &written.encode());
    assert_eq!(stored[4], 33);
    let machine = Machine::decode(&stored).unwrap();
    assert_eq!(machine.hash(), written.hash());
    assert!(machine.has_loss_protection());
    let rights = &machine.user(&name("web")).unwrap().rights;
    assert!(
        rights.allow(Right::Read, &name("c"))
            && !rights.allow(Right::Read, &name("c").dead_letter())
    );
}
