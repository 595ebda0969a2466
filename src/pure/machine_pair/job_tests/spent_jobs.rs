//! Spent jobs, with the dispatcher on the real machine.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::{CHANNEL, Leader, PROXY, PULLER};
use crate::dispatch::{Dispatcher, FilterAction, FilterJobResult, FilterReport, Wait};
use crate::filter::Matches;
use crate::machine::tests::subjects::{event, publish};
use crate::machine::{Channel, Command, FilterResults, Target};
use crate::machine_pair::MachinePair;
use crate::types::{QosKey, Seq, SeqRange, SeqRanges};

const EVENTS: u64 = 60;

#[derive(Debug, Clone, Copy)]
enum Step {
    Ack,
    Fail,
    Reject,
    DropLetter,
    FailOver,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        2 => Just(Step::Ack),
        4 => Just(Step::Fail),
        4 => Just(Step::Reject),
        1 => Just(Step::DropLetter),
        1 => Just(Step::FailOver),
    ]
}

fn dead(leader: &Leader) -> Option<&Channel> {
    let machine = &leader.world.machine;
    machine.channel_by_name(&machine.channel(CHANNEL)?.name().dead_letter())
}

/// A job has one attempt. The channel has room for ten letters, and four reasons fill the proxy.
fn leader_with(events: u64, is_ordered: bool) -> Leader {
    let mut leader = Leader::new(events, 1, is_ordered);
    leader.world.apply(Command::BeginProtocol19).unwrap();
    let settings = vec![(QosKey::MAX_DEAD_LETTER_BYTES, Some(1 << 20))];
    leader.world.apply(Command::ChangeQos { target: Target::Channel(CHANNEL), settings }).unwrap();
    leader
}

fn drop_first_ten_letters(leader: &mut Leader) {
    let channel = dead(leader).unwrap().id();
    let sequences = SeqRanges::from_iter([SeqRange { first: 1, last: 10 }]);
    leader.world.apply(Command::DropLetters { channel, sequences }).unwrap();
}

/// Runs the proxy's filter, which fails for each event with a reason of its own.
fn fail_evaluations(leader: &mut Leader) {
    for _ in 0..10 {
        leader.after(1000);
        for action in leader.dispatcher.take_filter_actions() {
            match action {
                FilterAction::Evaluate(job) => {
                    let seqs = job.events.iter().map(|(seq, _)| *seq);
                    let dead_letters = seqs.map(|seq| (seq, format!("error {seq}"))).collect();
                    let matches = vec![(0, Matches { dead_letters, ..Matches::default() })];
                    let result = FilterJobResult {
                        channel: CHANNEL,
                        kind: job.kind,
                        unreadable: None,
                        matches,
                    };
                    let view = MachinePair::new(&leader.world.machine, None);
                    leader.dispatcher.evaluated(&view, result, leader.now);
                }
                FilterAction::Report { proxy, report } => {
                    let FilterReport { revision, dead_letters, evaluated, watermark, .. } = report;
                    let results = FilterResults {
                        proxy,
                        revision,
                        dead_letters,
                        evaluated,
                        watermark,
                        ..FilterResults::default()
                    };
                    leader.world.apply(Command::SettleFiltered(results)).unwrap();
                    leader.dispatcher.reported(proxy, revision, true, leader.now);
                }
                FilterAction::Failed { .. } => panic!("there is no plain subscriber"),
            }
        }
    }
}

#[test]
fn a_proxy_that_is_full_of_spent_jobs_waits_for_room_and_no_letter_loses_its_reason() {
    let mut leader = leader_with(20, false);
    let running = leader.pull(16);
    assert_eq!(running.len(), 16);
    running.iter().for_each(|seq| leader.fail(&[*seq], 0));
    assert!(leader.pull(1).is_empty());
    leader.begin(Dispatcher::new);
    assert!(leader.pull(1).is_empty());
    let view = MachinePair::new(&leader.world.machine, None);
    let explained = leader.dispatcher.explain(&view, PROXY, None, leader.now).unwrap();
    assert_eq!(explained.blocked, Some(Wait::LetterRoom));
    assert!(leader.dispatcher.give_up_job(&view, PROXY, 17, "no", leader.now).is_err());

    drop_first_ten_letters(&mut leader);
    leader.after(60_000);
    assert_eq!(leader.pull(1), [17]);
    let letters = Vec::from_iter(dead(&leader).unwrap().dead_letters_from(0));
    assert_eq!(letters.len(), 6);
    for (_, letter) in letters {
        assert!(letter.reason.contains(&format!("error {}", letter.seq)), "{}", letter.reason);
        assert_eq!(letter.attempts, 1);
    }
}

#[test]
fn the_filter_of_a_proxy_that_is_full_of_spent_jobs_waits_for_room() {
    let mut leader = leader_with(16, false);
    leader.world.set_filter(Some("total > 1"));
    fail_evaluations(&mut leader);
    assert_eq!(leader.world.proxy().spent().count(), 6);
    publish(&mut leader.world, &[event("17", 0)]);
    fail_evaluations(&mut leader);
    assert_eq!(leader.world.proxy().spent().count(), 6);

    drop_first_ten_letters(&mut leader);
    fail_evaluations(&mut leader);
    let letters = dead(&leader).unwrap().dead_letters_from(0);
    let reasons = Vec::from_iter(letters.map(|(_, letter)| letter.reason.clone()));
    assert_eq!(reasons, Vec::from_iter((11..=17).map(|seq| format!("error {seq}"))));
}

proptest! {
    #[test]
    fn a_failed_job_is_a_letter_or_spent_and_neither_comes_again_nor_holds_up_another_until_the_proxy_is_full(
        steps in prop::collection::vec(step(), 0..EVENTS as usize),
        is_ordered: bool,
    ) {
        let mut leader = leader_with(EVENTS, is_ordered);
        let (mut next, mut failed) = (1, BTreeSet::new());
        for step in steps {
            match step {
                Step::Ack | Step::Fail | Step::Reject if leader.world.proxy().spent().is_full() => {
                    prop_assert!(leader.pull(1).is_empty());
                }
                Step::Ack | Step::Fail | Step::Reject => {
                    prop_assert_eq!(leader.pull(1), [next]);
                    let view = MachinePair::new(&leader.world.machine, None);
                    let job = SeqRanges::from_iter([next]);
                    match step {
                        Step::Ack => assert_eq!(leader.dispatcher.ack(&view, PROXY, &job), Ok(1)),
                        Step::Reject => assert_eq!(leader.dispatcher.term(&view, PROXY, &job, "no"), Ok(1)),
                        _ => leader.dispatcher.nack(PROXY, Some(PULLER), &job, 0, leader.now),
                    }
                    failed.extend((!matches!(step, Step::Ack)).then_some(next));
                    next += 1;
                }
                Step::DropLetter => {
                    let Some(dead) = dead(&leader) else { continue };
                    let Some((seq, letter)) = dead.dead_letters_from(0).next() else { continue };
                    failed.remove(&letter.seq);
                    let (channel, sequences) = (dead.id(), SeqRanges::from_iter([seq]));
                    leader.world.apply(Command::DropLetters { channel, sequences }).unwrap();
                }
                Step::FailOver => leader.begin(Dispatcher::new),
            }
            // This returns only if the dispatcher comes to rest.
            prop_assert!(leader.after(60_000).is_empty());
            let letters = dead(&leader).into_iter().flat_map(|dead| dead.dead_letters_from(0));
            let mut kept: Vec<Seq> = letters.map(|(_, letter)| letter.seq).collect();
            prop_assert_eq!(kept.len(), failed.len().min(10));
            let spent = leader.world.proxy().spent();
            kept.extend((1..=EVENTS).filter(|seq| spent.contains(*seq)));
            prop_assert!(kept.iter().eq(&failed), "{:?} are kept of {:?}", kept, failed);
            let activity = leader.jobs().activity;
            prop_assert_eq!(activity.spent as usize, failed.len().saturating_sub(10));
            prop_assert_eq!((activity.retrying, activity.waiting), (0, EVENTS + 1 - next));
        }
    }
}
