//! Protocol 18: holes, protected histories, copies of records, and what housekeeping removes.

use super::batch;
use super::filters::{PROXY, World};
use super::moves::{FAILED, give_up, with_letters};
use super::pages::{Records, seal, sealed_world};
use super::stored::sample;
use super::subjects::{
    CHANNEL, channel, configure, event, publish, settle_upto, sweep_at, world_with,
};
use crate::leases::{FailedAttempts, Failure, JobRecords, LeaseTable};
use crate::machine::{Batch, Command, Machine, RecordCopies};
use crate::types::{
    Code, DedupKey, Event, Outcome, QosKey, Seq, SeqRanges, Start, Tenure, Timestamp,
};

fn restart(world: &mut World) {
    world.machine = Machine::decode(&world.machine.encode()).unwrap();
}

fn lose(seqs: impl IntoIterator<Item = Seq>) -> Command {
    Command::GiveUpLost { channel: CHANNEL, sequences: seqs.into_iter().collect() }
}

#[test]
fn lost_events_cost_no_others_wherever_they_lie() {
    for lost in [1..=1, 1..=8, 12..=12, 9..=24, 16..=17, 33..=34, 30..=36] {
        let (mut world, mut records) = sealed_world();
        while let Some(place) = world.machine.page_needed_by(&lose(lost.clone())) {
            world.apply(records.load(&world.machine, place)).unwrap();
        }
        world.apply(lose(lost.clone())).unwrap();
        assert_eq!(world.proxy().counts().get(Outcome::Discarded), lost.clone().count() as u64);
        world.publish(8);
        seal(&mut world.machine, &mut records, 9, 8);
        restart(&mut world);
        settle_upto(&mut world, 44);
        world.apply(Command::Seek { proxy: PROXY, start: Start::All }).unwrap();
        for seq in 1..=44 {
            assert_eq!(
                world.machine.is_pending(world.proxy().id(), seq),
                !lost.contains(&seq),
                "{seq} {lost:?}"
            );
        }
        settle_upto(&mut world, 44);
        sweep_at(&mut world, 3_600_001);
        assert_eq!(
            (channel(&world).retained().events, channel(&world).lost().count()),
            (0, 0),
            "{lost:?}"
        );
    }
}

#[test]
fn a_new_type_trims_only_a_history_without_protection() {
    for (setting, is_protected) in [
        ((QosKey::RETENTION, 1000), true),
        ((QosKey::LOSS_PROTECTION, 1), true),
        ((QosKey::RETENTION, 0), false),
    ] {
        let mut world = World::new(None);
        world.apply(Command::DeleteProxy { proxy: PROXY }).unwrap();
        world.apply(Command::BeginProtocol18).unwrap();
        configure(&mut world, &[setting]);
        restart(&mut world);
        let of_type = |number: u8| event("", 0).with_type(format!("t{number}"));
        let refusal = publish(&mut world, &Vec::from_iter((0..6).map(of_type))).refused;
        assert_eq!(refusal.map(|why| why.code), is_protected.then_some(Code::TooManyTypes));
        assert_eq!(channel(&world).retains(1), is_protected);
    }
}

#[test]
fn a_sweep_forgets_even_a_single_expired_id() {
    let mut world = world_with(&[(QosKey::DEDUP_WINDOW, 1000)]);
    publish(&mut world, &[Event { dedup: Some(DedupKey(1)), ..event("", 0) }]);
    for (begin, left) in [(Command::BeginProtocol17, 1), (Command::BeginProtocol18, 0)] {
        world.apply(begin).unwrap();
        sweep_at(&mut world, 2000);
        assert_eq!(channel(&world).dedup_usage().keys, left);
    }
}

#[test]
fn a_removal_deletes_the_text_of_the_latest_failure_for_good() {
    for drops_letter in [false, true] {
        let mut world = World::new(None);
        world.publish(2);
        let latest = Failure::reported("secret");
        let never = Timestamp(0);
        let totals = FailedAttempts {
            count: 1,
            latest_at: never,
            latest,
            was_last: false,
            succeeded_at: never,
        };
        let jobs = JobRecords { totals: Some(totals), ..JobRecords::default() };
        let record =
            Command::RecordJobs { proxy: PROXY, leases: LeaseTable::default(), jobs: jobs.into() };
        world.apply(record.clone()).unwrap();
        give_up(&mut world, 1, 1);
        let letters = world.machine.channel_by_name(&"c.dead".parse().unwrap()).unwrap().id();
        let removal = if drops_letter {
            Command::DropLetters { channel: letters, sequences: SeqRanges::from_iter([1]) }
        } else {
            Command::Purge { proxy: PROXY, sequences: SeqRanges::from_iter([2]) }
        };
        for (command, has_text) in
            [(Command::BeginProtocol18, true), (removal, false), (record, false)]
        {
            world.apply(command).unwrap();
            assert_eq!(world.machine.encode().windows(6).any(|bytes| bytes == b"secret"), has_text);
        }
    }
}

#[test]
fn provenances_leave_memory_with_their_page_and_the_stored_formats_are_read() {
    let mut world = with_letters(Command::BeginProtocol18);
    let known = |world: &World| {
        Vec::from_iter(world.machine.channel(FAILED).unwrap().provenances().map(|(seq, _)| seq))
    };
    let failed = world.machine.channel(FAILED).unwrap();
    let seal = failed
        .seal_command(failed.page_ranges(8).next().unwrap(), SeqRanges::from_iter([1]))
        .unwrap();
    let mut records = Records::default();
    records.store(&seal);
    world.apply(seal.clone()).unwrap();
    assert_eq!(known(&world), [1]);

    let (_, page) = world.machine.pages().next().unwrap();
    let read = records.of(FAILED, page);
    let copy = Command::CopyRecords(Box::new(RecordCopies {
        channel: FAILED,
        page: (page.id, 1),
        records: vec![(5, read.get(5).unwrap(), read.provenances.get(&5).cloned())],
        unneeded: SeqRanges::from_iter([1]),
    }));
    world.apply(copy.clone()).unwrap();
    world.apply(lose([3])).unwrap();
    assert_eq!(known(&world), [5]);

    let entry =
        batch(Tenure(0), Timestamp(0), vec![Command::BeginProtocol18, seal, copy, lose([3])]);
    assert_eq!(Batch::decode(sample("entry-protocol-18", &entry.encode()).into()), Ok(entry));
    let stored = sample("machine-version-35", &world.machine.encode());
    world.machine = Machine::decode(&stored).unwrap();
    assert_eq!((stored[4], channel(&world).retains(3)), (35, false));
    world.apply(records.load(&world.machine, (FAILED, 1))).unwrap();
    assert_eq!(known(&world), Vec::from_iter(1..=8));
}
