//! Spent jobs, with the dispatcher on the real machine.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::{CHANNEL, Leader, PROXY, PULLER};
use crate::dispatch::Dispatcher;
use crate::machine::{Channel, Command, Target};
use crate::machine_pair::MachinePair;
use crate::types::{QosKey, Seq, SeqRanges};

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

proptest! {
    #[test]
    fn a_failed_job_is_a_letter_or_spent_and_neither_comes_again_nor_holds_up_another(
        steps in prop::collection::vec(step(), 0..EVENTS as usize),
        is_ordered: bool,
    ) {
        let mut leader = Leader::new(EVENTS, 1, is_ordered);
        leader.world.apply(Command::BeginProtocol19).unwrap();
        let settings = vec![(QosKey::MAX_DEAD_LETTER_BYTES, Some(1 << 20))];
        leader.world.apply(Command::ChangeQos { target: Target::Channel(CHANNEL), settings }).unwrap();
        let (mut next, mut failed) = (1, BTreeSet::new());
        for step in steps {
            match step {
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
