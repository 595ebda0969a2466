//! An answer says `duplicate` only if the earlier event is the same work, and has run or will run.

use super::filters::{PROXY, World};
use super::subjects::{
    CHANNEL, KEEP_FIRST, KEEP_LATEST, REPLACE, channel, event, next_publish, publish, settle_upto,
    sweep_at, world_with,
};
use crate::machine::{
    CancelledJobs, Channel, Command, Machine, ReplayTo, Reply, Settle, SettlePart, SubjectKey,
    Transact, TransactionId, TransactionResult,
};
use crate::types::{
    Cause, DedupKey, Event, Name, Outcome, ProxyId, Qos, QosKey, Seq, Start, Subscription,
    TransactionItem,
};

pub fn at_level_19(settings: &[(QosKey, i64)]) -> World {
    let mut world = world_with(settings);
    world.apply(Command::BeginProtocol19).unwrap();
    world
}

fn with_id(id: u128, body: &'static str) -> Event {
    Event { dedup: Some(DedupKey(id)), ..Event::of_body(body) }
}

/// Publishes one event after a restart, and returns its sequence and whether it is a duplicate.
fn place(world: &mut World, event: Event) -> Result<(Seq, bool), Option<Cause>> {
    world.machine = Machine::decode(&world.machine.encode()).unwrap();
    let answer = publish(world, &[event]);
    match answer.refused {
        Some(refusal) => Err(refusal.cause().cloned()),
        None => Ok((answer.runs[0].first_seq, answer.runs[0].duplicate)),
    }
}

pub fn add_proxy(world: &mut World, name: &str, start: Start) -> ProxyId {
    let (name, qos, types) = (Name::new(name).unwrap(), Qos::default(), Subscription::default());
    match world.apply(Command::CreateProxy {
        channel: CHANNEL,
        name,
        start,
        admin: None,
        qos,
        types,
    }) {
        Ok(Reply::ProxyReady { proxy, .. }) => proxy,
        other => panic!("{other:?}"),
    }
}

pub fn transact(world: &mut World, acked: Seq, events: &[Event]) -> TransactionResult {
    let id = TransactionId { user: Name::new("u").unwrap(), number: acked.into(), digest: 0 };
    let publishes = events.chunks(1).map(|one| next_publish(world, one)).collect();
    let transact = Transact { id, acks: vec![(PROXY, acked, 0)], publishes };
    match world.apply(Command::Transact(Box::new(transact))) {
        Ok(Reply::Transacted(result)) => result,
        other => panic!("{other:?}"),
    }
}

#[test]
fn another_event_under_a_known_id_is_refused_and_a_repeat_is_a_duplicate() {
    let mut world = at_level_19(&[]);
    assert_eq!(place(&mut world, with_id(1, "placed")), Ok((1, false)));
    assert_eq!(place(&mut world, with_id(1, "paid")), Err(Some(Cause::IdConflict { seq: 1 })));
    assert_eq!(place(&mut world, Event { start_ms: 7, ..with_id(1, "placed") }), Ok((1, true)));
}

#[test]
fn a_conflict_names_its_event_and_keeps_those_before_it() {
    let mut world = at_level_19(&[]);
    let answer = publish(&mut world, &[with_id(1, "a"), with_id(1, "b"), with_id(2, "c")]);
    assert_eq!((answer.runs.len(), answer.refused.unwrap().expected), (1, Some(2)));
    assert_eq!(channel(&world).accepted(), 1);
}

#[test]
fn an_id_from_before_level_19_takes_any_event_as_its_repeat() {
    let mut world = world_with(&[]);
    assert_eq!(place(&mut world, with_id(1, "a")), Ok((1, false)));
    assert_eq!(place(&mut world, with_id(1, "b")), Ok((1, true)));
    world.apply(Command::BeginProtocol19).unwrap();
    assert_eq!(place(&mut world, with_id(2, "a")), Ok((2, false)));
    assert_eq!(place(&mut world, with_id(1, "b")), Ok((1, true)));
    assert_eq!(place(&mut world, with_id(2, "b")), Err(Some(Cause::IdConflict { seq: 2 })));
}

#[test]
fn a_transaction_with_a_conflict_changes_nothing() {
    let mut world = at_level_19(&[]);
    publish(&mut world, &[with_id(1, "a")]);
    let refused = transact(&mut world, 1, &[with_id(2, "a"), with_id(1, "b")]).unwrap_err();
    assert_eq!(refused.at, Some(TransactionItem::Publish(1)));
    assert_eq!(refused.rejection.cause(), Some(&Cause::IdConflict { seq: 1 }));
    assert!(world.machine.is_pending(PROXY, 1) && channel(&world).accepted() == 1);
}

#[test]
fn each_end_without_a_run_frees_the_id_from_level_19_on() {
    let cancellations: [fn(&mut World); 9] = [
        |world| drop(world.apply(Command::DeleteProxy { proxy: PROXY }).unwrap()),
        |world| drop(world.apply(Command::Seek { proxy: PROXY, start: Start::New }).unwrap()),
        |world| {
            world.settle(1, Outcome::DeadLettered);
            let dead = Name::new("c").unwrap().dead_letter();
            let channel = world.machine.channel_by_name(&dead).unwrap().id();
            let sequences = [1_u64].into_iter().collect();
            world.apply(Command::DropLetters { channel, sequences }).unwrap();
        },
        // The leader fails before it has noted the cancellation.
        |world| world.settle(1, Outcome::Skipped),
        |world| world.settle(1, Outcome::Expired),
        |world| world.settle(1, Outcome::Discarded),
        |world| {
            let jobs = CancelledJobs { proxy: PROXY, keep_ms: 1, jobs: vec![(1, 0)] };
            world.apply(Command::NoteCancelled(Box::new(jobs))).unwrap();
        },
        |world| {
            let subject = SubjectKey::of("s");
            world.apply(Command::CancelPending { channel: CHANNEL, subject }).unwrap();
        },
        |world| settle_upto(world, 1),
    ];
    let job = || Event { dedup: Some(DedupKey(1)), ..event("s", 0) };
    for cancel in cancellations {
        for (mut world, again) in
            [(world_with(&[REPLACE]), (1, true)), (at_level_19(&[REPLACE]), (2, false))]
        {
            publish(&mut world, &[job()]);
            cancel(&mut world);
            assert_eq!(place(&mut world, job()), Ok(again));
            assert_eq!(place(&mut world, job()), Ok((again.0, true)));
        }
    }
}

/// One way in which event 1 ends at a proxy.
type End = fn(&mut World, ProxyId);

fn settle_at(world: &mut World, proxy: ProxyId, outcome: Outcome) {
    settle_event(world, proxy, 1, outcome);
}

pub fn settle_event(world: &mut World, proxy: ProxyId, seq: Seq, outcome: Outcome) {
    let sequences = [seq].into_iter().collect();
    let parts = vec![SettlePart { outcome, sequences, reason: String::new() }];
    let revision = world.machine.proxy(proxy).unwrap().revision();
    world.apply(Command::Settle(Settle { proxy, revision, fencing: 0, parts })).unwrap();
}

pub fn seek(world: &mut World, proxy: ProxyId, start: Start) -> ProxyId {
    match world.apply(Command::Seek { proxy, start }) {
        Ok(Reply::ProxyReady { proxy, .. }) => proxy,
        other => panic!("{other:?}"),
    }
}

pub fn letters(world: &World) -> &Channel {
    world.machine.channel_by_name(&Name::new("c").unwrap().dead_letter()).unwrap()
}

const LOSSES: [End; 6] = [
    |world, proxy| settle_at(world, proxy, Outcome::Expired),
    |world, proxy| settle_at(world, proxy, Outcome::Discarded),
    |world, proxy| drop(world.apply(Command::DeleteProxy { proxy }).unwrap()),
    |world, proxy| drop(world.apply(Command::Seek { proxy, start: Start::New }).unwrap()),
    |world, proxy| {
        let sequences = [1_u64].into_iter().collect();
        world.apply(Command::Purge { proxy, sequences }).unwrap();
    },
    |world, proxy| {
        settle_at(world, proxy, Outcome::DeadLettered);
        let (channel, last) = (letters(world).id(), letters(world).next_seq() - 1);
        let sequences = [last].into_iter().collect();
        world.apply(Command::DropLetters { channel, sequences }).unwrap();
    },
];
const FILTER: End = |world, proxy| settle_at(world, proxy, Outcome::Filtered);

/// Whether an event's id is free after it has ended at both of two proxies. It must be taken in between.
fn is_free_after(first: End, second: End) -> bool {
    let mut world = at_level_19(&[]);
    let other = add_proxy(&mut world, "other", Start::New);
    publish(&mut world, &[with_id(1, "job")]);
    first(&mut world, PROXY);
    assert_eq!(place(&mut world, with_id(1, "job")), Ok((1, true)));
    second(&mut world, other);
    place(&mut world, with_id(1, "job")) == Ok((2, false))
}

#[test]
fn an_id_is_free_once_every_proxy_that_selects_its_event_has_lost_it() {
    for (i, loss) in LOSSES.into_iter().enumerate() {
        for (j, other) in LOSSES.into_iter().chain([FILTER]).enumerate() {
            assert!(is_free_after(loss, other) && is_free_after(other, loss), "{i} and {j}");
        }
    }
}

#[test]
fn an_ack_or_a_kept_letter_at_any_proxy_keeps_the_id() {
    let holds: [End; 4] = [
        |world, proxy| settle_at(world, proxy, Outcome::Acked),
        |world, proxy| settle_at(world, proxy, Outcome::DeadLettered),
        |world, proxy| {
            settle_at(world, proxy, Outcome::Acked);
            world.apply(Command::DeleteProxy { proxy }).unwrap();
        },
        |world, proxy| {
            settle_at(world, proxy, Outcome::Acked);
            let proxy = seek(world, proxy, Start::All);
            settle_at(world, proxy, Outcome::Expired);
        },
    ];
    for (i, loss) in LOSSES.into_iter().enumerate() {
        for (j, hold) in holds.into_iter().enumerate() {
            assert!(!is_free_after(loss, hold) && !is_free_after(hold, loss), "{i} and {j}");
        }
    }
}

#[test]
fn an_event_that_no_proxy_selects_keeps_its_id() {
    assert!(!is_free_after(FILTER, FILTER));
    assert!(!is_free_after(FILTER, |world, proxy| {
        let proxy = seek(world, proxy, Start::All);
        FILTER(world, proxy);
    }));
}

#[test]
fn a_later_proxy_that_has_the_event_pending_keeps_its_id() {
    let mut world = at_level_19(&[]);
    publish(&mut world, &[with_id(1, "job")]);
    let later = add_proxy(&mut world, "later", Start::All);
    add_proxy(&mut world, "new", Start::New);
    world.settle(1, Outcome::Expired);
    let later = seek(&mut world, later, Start::All);
    assert_eq!(place(&mut world, with_id(1, "job")), Ok((1, true)));
    settle_at(&mut world, later, Outcome::Expired);
    assert_eq!(place(&mut world, with_id(1, "job")), Ok((2, false)));
}

#[test]
fn an_event_that_waits_for_the_first_proxy_keeps_its_id_until_that_loses_it() {
    let mut world = at_level_19(&[]);
    world.apply(Command::DeleteProxy { proxy: PROXY }).unwrap();
    publish(&mut world, &[with_id(1, "job")]);
    let first = add_proxy(&mut world, "first", Start::UNSET);
    assert_eq!(place(&mut world, with_id(1, "job")), Ok((1, true)));
    settle_at(&mut world, first, Outcome::Expired);
    assert_eq!(place(&mut world, with_id(1, "job")), Ok((2, false)));
}

#[test]
fn a_freed_id_is_taken_again_when_a_proxy_gets_its_event_back() {
    let returns: [fn(&mut World) -> ProxyId; 2] =
        [|world| seek(world, PROXY, Start::All), |world| add_proxy(world, "later", Start::All)];
    for get_back in returns {
        let mut world = at_level_19(&[]);
        publish(&mut world, &[with_id(1, "job")]);
        settle_upto(&mut world, 1);
        world.machine = Machine::decode(&world.machine.encode()).unwrap();
        let proxy = get_back(&mut world);
        assert_eq!(place(&mut world, with_id(1, "job")), Ok((1, true)));
        settle_at(&mut world, proxy, Outcome::Discarded);
        assert_eq!(place(&mut world, with_id(1, "job")), Ok((2, false)));
    }
}

/// Gives up an event at the first proxy, and replays its dead letter. The id must stay taken.
fn fail_and_replay(world: &mut World, seq: Seq, to: ReplayTo) {
    settle_event(world, PROXY, seq, Outcome::DeadLettered);
    let (channel, last) = (letters(world).id(), letters(world).next_seq() - 1);
    let sequences = [last].into_iter().collect();
    world.apply(Command::ReplayLettersWithIds { channel, sequences, to }).unwrap();
    assert_eq!(place(world, with_id(1, "job")), Ok((1, true)));
}

#[test]
fn the_end_of_a_replay_decides_about_the_id_of_its_original() {
    let ends: [fn(&mut World); 5] = [
        |world| settle_event(world, PROXY, 3, Outcome::Acked),
        |world| settle_event(world, PROXY, 3, Outcome::Skipped),
        |world| settle_event(world, PROXY, 3, Outcome::Expired),
        |world| settle_upto(world, 3),
        |world| {
            settle_event(world, PROXY, 3, Outcome::DeadLettered);
            let (channel, sequences) = (letters(world).id(), [3_u64].into_iter().collect());
            world.apply(Command::DropLetters { channel, sequences }).unwrap();
        },
    ];
    for (i, end) in ends.into_iter().enumerate() {
        let mut world = at_level_19(&[]);
        publish(&mut world, &[with_id(1, "job")]);
        fail_and_replay(&mut world, 1, ReplayTo::Proxy);
        fail_and_replay(&mut world, 2, ReplayTo::Proxy);
        end(&mut world);
        let again = if i == 0 { (1, true) } else { (4, false) };
        assert_eq!(place(&mut world, with_id(1, "job")), Ok(again), "{i}");
    }
}

#[test]
fn a_replay_to_all_proxies_keeps_the_id_until_each_has_lost_it() {
    let mut world = at_level_19(&[]);
    publish(&mut world, &[with_id(1, "job")]);
    let other = add_proxy(&mut world, "other", Start::New);
    fail_and_replay(&mut world, 1, ReplayTo::All);
    settle_event(&mut world, PROXY, 2, Outcome::Expired);
    assert_eq!(place(&mut world, with_id(1, "job")), Ok((1, true)));
    settle_event(&mut world, other, 2, Outcome::Expired);
    assert_eq!(place(&mut world, with_id(1, "job")), Ok((3, false)));
}

#[test]
fn an_event_that_expires_before_a_first_proxy_has_run_it_frees_its_id() {
    let job = || Event { timeout_ms: 300, ..with_id(1, "job") };
    for (has_run, again) in [(false, (2, false)), (true, (1, true))] {
        let mut world = at_level_19(&[]);
        world.apply(Command::DeleteProxy { proxy: PROXY }).unwrap();
        publish(&mut world, &[job()]);
        assert_eq!(place(&mut world, job()), Ok((1, true)));
        if has_run {
            let first = add_proxy(&mut world, "first", Start::UNSET);
            settle_at(&mut world, first, Outcome::Acked);
        }
        sweep_at(&mut world, 1000);
        assert_eq!(place(&mut world, job()), Ok(again));
        sweep_at(&mut world, 200_000);
        assert_eq!(channel(&world).dedup.notes.len(), 0);
    }
}

#[test]
fn an_event_that_the_first_proxy_passes_over_keeps_its_id() {
    let mut world = at_level_19(&[]);
    world.apply(Command::DeleteProxy { proxy: PROXY }).unwrap();
    publish(&mut world, &[with_id(1, "job")]);
    add_proxy(&mut world, "first", Start::New);
    assert_eq!(place(&mut world, with_id(1, "job")), Ok((1, true)));
}

#[test]
fn deleting_the_channel_of_dead_letters_frees_their_ids() {
    let mut world = at_level_19(&[]);
    publish(&mut world, &[with_id(1, "job")]);
    world.settle(1, Outcome::DeadLettered);
    let channel = letters(&world).id();
    world.apply(Command::DeleteChannel { channel }).unwrap();
    assert_eq!(place(&mut world, with_id(1, "job")), Ok((2, false)));
}

#[test]
fn cancelling_a_subject_frees_the_ids_of_all_its_pending_events() {
    let mut world = at_level_19(&[REPLACE]);
    let job = |id| Event { dedup: Some(DedupKey(id)), ..event("s", 0) };
    publish(&mut world, &[job(1), job(2)]);
    world.apply(Command::CancelPending { channel: CHANNEL, subject: SubjectKey::of("s") }).unwrap();
    assert_eq!(place(&mut world, job(1)), Ok((3, false)));
    assert_eq!(place(&mut world, job(2)), Ok((4, false)));
}

#[test]
fn a_replaced_event_and_one_that_is_purged_at_one_of_two_proxies_keep_their_ids() {
    let mut world = at_level_19(&[REPLACE]);
    add_proxy(&mut world, "other", Start::New);
    let delayed = |id| Event { dedup: Some(DedupKey(id)), ..event("s", 60_000) };
    publish(&mut world, &[delayed(1), delayed(2)]);
    settle_upto(&mut world, 2);
    assert_eq!(place(&mut world, delayed(1)), Ok((1, true)));
    assert_eq!(place(&mut world, delayed(2)), Ok((2, true)));
}

#[test]
fn an_event_that_is_superseded_or_expires_at_one_of_two_proxies_keeps_its_id() {
    let job = || Event { dedup: Some(DedupKey(1)), ..event("s", 0) };
    for outcome in [Outcome::Skipped, Outcome::Expired] {
        let mut world = at_level_19(&[KEEP_LATEST]);
        add_proxy(&mut world, "other", Start::New);
        publish(&mut world, &[job(), event("s", 0)]);
        world.settle(1, outcome);
        assert_eq!(place(&mut world, job()), Ok((1, true)), "{outcome}");
    }
}

#[test]
fn a_proxy_without_workers_holds_no_subject_and_skips_the_earlier_event() {
    for filter in [None, Some("subject = 's'")] {
        let mut world = at_level_19(&[KEEP_FIRST]);
        world.set_filter(filter);
        let stray = add_proxy(&mut world, "stray", Start::New);
        assert_eq!(place(&mut world, event("s", 0)), Ok((1, false)));
        assert_eq!(place(&mut world, event("s", 0)), Ok((1, true)));
        world.settle(1, Outcome::Acked);
        assert_eq!(place(&mut world, event("s", 0)), Ok((2, false)), "{filter:?}");
        assert_eq!(place(&mut world, event("s", 0)), Ok((2, true)));
        assert_eq!(world.machine.proxy(stray).unwrap().obsolete, [1_u64].into_iter().collect());
    }
}

#[test]
fn a_proxy_that_replays_a_finished_job_holds_no_subject() {
    let mut world = at_level_19(&[KEEP_FIRST]);
    publish(&mut world, &[event("s", 0)]);
    world.settle(1, Outcome::Acked);
    add_proxy(&mut world, "stray", Start::All);
    assert_eq!(place(&mut world, event("s", 0)), Ok((2, false)));
}

#[test]
fn a_proxy_that_filters_the_event_out_does_not_free_its_subject() {
    let mut world = at_level_19(&[KEEP_FIRST]);
    world.set_filter(Some("subject = 'other'"));
    add_proxy(&mut world, "workers", Start::New);
    publish(&mut world, &[event("s", 0)]);
    world.settle(1, Outcome::Filtered);
    assert!(!world.machine.is_pending(PROXY, 1));
    assert_eq!(place(&mut world, event("s", 0)), Ok((1, true)));
}

#[test]
fn an_event_that_waits_for_the_first_proxy_holds_its_subject() {
    for (settings, again) in [
        (&[KEEP_FIRST][..], (1, true)),
        (&[KEEP_FIRST, (QosKey::HISTORY_EVENTS, 5)][..], (2, false)),
    ] {
        let mut world = at_level_19(settings);
        world.apply(Command::DeleteProxy { proxy: PROXY }).unwrap();
        assert_eq!(place(&mut world, event("s", 0)), Ok((1, false)));
        assert_eq!(place(&mut world, event("s", 0)), Ok(again));
    }
}
