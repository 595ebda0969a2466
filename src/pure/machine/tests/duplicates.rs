//! An answer says `duplicate` only if the earlier event is the same work, and has run or will run.

use super::filters::{PROXY, World};
use super::subjects::{
    CHANNEL, KEEP_FIRST, KEEP_LATEST, REPLACE, channel, event, next_publish, publish, settle_upto,
    world_with,
};
use crate::machine::{
    CancelledJobs, Command, Machine, Reply, SubjectKey, Transact, TransactionId, TransactionResult,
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

fn add_proxy(world: &mut World, name: &str, start: Start) -> ProxyId {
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
