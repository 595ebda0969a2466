//! A machine that seals and loads pages at random, against the naive model, which keeps every record.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proptest::prelude::*;

use super::batch;
use super::filters::{PROXY, World};
use super::model::Model;
use super::properties::{Entry, compare, entry, form, job_entries, plain};
use super::stored::sample;
use super::subjects::{CHANNEL, add_proxy, channel, world_with};
use crate::machine::{
    Batch, Command, Machine, Page, PageRecords, Reply, Settle, SettlePart, events,
};
use crate::types::{
    ChannelId, Code, EventBytes, Outcome, QosKey, Seq, SeqRange, SeqRanges, Start, Subscription,
    Tenure, Timestamp, limits,
};

/// The records of the pages that were sealed, as a node's disk has them.
#[derive(Default)]
pub struct Records(BTreeMap<(ChannelId, Seq), Bytes>);

impl Records {
    /// Keeps the records that a `SealPage` carries.
    pub fn store(&mut self, seal: &Command) {
        if let Command::SealPage { channel, range, records: Some(publish), .. } = seal {
            let payload = events(publish).next().unwrap();
            let payload = EventBytes::check(payload, limits::EVENT_BYTES_CEILING).unwrap();
            self.0.insert((*channel, range.first), payload.body());
        }
    }

    /// The command that loads the sealed page with this event.
    pub fn load(&self, machine: &Machine, (channel, seq): (ChannelId, Seq)) -> Command {
        let first = machine.channel(channel).unwrap().sealed_at(seq).unwrap().page.range.first;
        Command::LoadPage { channel, first, records: self.0[&(channel, first)].clone() }
    }

    /// The records of a page.
    pub fn of(&self, channel: ChannelId, page: &Page) -> PageRecords {
        page.decode(&self.0[&(channel, page.range.first)]).unwrap()
    }
}

/// Applies a command of the pager, and lets no time pass.
fn page(machine: &mut Machine, command: Command) {
    let entry = batch(machine.tenure(), machine.stamp(), vec![command]);
    assert_eq!(Batch::decode(entry.encode()).as_ref(), Ok(&entry));
    assert_eq!(machine.apply_batch(machine.applied() + 1, &entry), [Reply::Done], "{entry:?}");
}

fn sealed(machine: &Machine) -> Vec<(ChannelId, Seq)> {
    let pages = machine.pages().map(|(id, page)| (id, page.range.first));
    pages.filter(|(id, seq)| machine.channel(*id).unwrap().sealed_at(*seq).is_some()).collect()
}

/// Seals up to `count` new or loaded pages of about `events` events.
pub fn seal(machine: &mut Machine, records: &mut Records, count: usize, events: u64) {
    for _ in 0..count {
        let next = machine.channels().filter(|channel| channel.can_seal()).find_map(|channel| {
            let loaded = channel.loaded_from(0).map(|page| page.range);
            let range = (loaded.filter(|range| channel.can_seal_again(*range)))
                .chain(channel.page_ranges(events))
                .find(|range| channel.last_start_in(*range) <= machine.stamp())?;
            channel.seal_command(range, SeqRanges::from_iter([range.first + events % 8]))
        });
        let Some(command) = next else { return };
        records.store(&command);
        page(machine, command);
    }
}

fn load_while(
    machine: &mut Machine,
    records: &Records,
    next: &dyn Fn(&Machine) -> Option<(ChannelId, Seq)>,
) {
    while let Some(place) = next(machine) {
        let command = records.load(machine, place);
        page(machine, command);
    }
}

/// The pages that a leader would load for these commands, or soon after them.
fn needed(machine: &Machine, commands: &[Command]) -> Option<(ChannelId, Seq)> {
    let to_trim = machine
        .channels()
        .find_map(|channel| Some((channel.id(), machine.page_to_trim(channel, machine.stamp())?)));
    let by_command = commands.iter().find_map(|command| machine.page_needed_by(command));
    to_trim.or(by_command).or_else(|| machine.pages_to_move().next())
}

/// To make room for a type, a sealed history is trimmed by whole pages, which the model does not know.
fn may_run_out_of_types(before: &Machine, after: &Model, id: ChannelId) -> bool {
    let accepted = before.channel(id).unwrap().accepted() as usize;
    let types = after.channels.get(&id).map(|channel| &channel.types);
    types.is_some_and(|types| types.len() > accepted && BTreeSet::from_iter(types).len() > 5)
}

/// Whether a limit on bytes applies to the upper bound that sealed pages give, where the model is exact.
fn is_limited_by_bound(machine: &Machine, model: &Model, id: ChannelId) -> bool {
    let channel = machine.channel(id).unwrap();
    let (bound, exact) = (channel.queued(), model.queued(id));
    assert!(bound.events == exact.events && bound.bytes >= exact.bytes, "{bound:?} {exact:?}");
    bound != exact && channel.admission().max_queue_bytes < 1 << 20
}

/// Runs each command as an entry of its own. `draws` decide what is sealed and loaded before it.
fn run(entries: &[Entry], draws: &[u8]) {
    let mut machine = Machine::new();
    let mut model = Model::new();
    let mut records = Records::default();
    let mut draws = draws.iter().cycle().map(|draw| usize::from(*draw));
    let mut minutes = 0;
    let mut index = 1;
    // The first seal would begin these rules for the machine alone.
    let begin = batch(Tenure(0), Timestamp(0), vec![Command::BeginProtocol16]);
    machine.apply_batch(index, &begin);
    model.apply(index, &begin);
    for entry in entries {
        minutes += u64::from(entry.minutes);
        if entry.minutes > 0 {
            // Otherwise only the machine would trim old events, when it loads their page.
            let commands =
                vec![Command::TrimHistory { channels: model.channels.keys().copied().collect() }];
            let sweep = batch(model.tenure, Timestamp(0).plus_millis(minutes * 60_000), commands);
            index += 1_000;
            machine.apply_batch(index, &sweep);
            model.apply(index, &sweep);
        }
        for op in &entry.ops {
            let draw = draws.next().unwrap();
            seal(&mut machine, &mut records, draw % 4, 1 + draw as u64 / 10);
            if let Some(place) = sealed(&machine).get(draw / 4 % 16) {
                let command = records.load(&machine, *place);
                page(&mut machine, command);
            }
            if entry.restart {
                let hash = machine.hash();
                machine = Machine::decode(&machine.encode()).unwrap();
                assert_eq!(machine.hash(), hash);
            }
            let mut alone = entry.clone();
            alone.ops = vec![op.clone()];
            let batch = form(&alone, &model, minutes);
            load_while(&mut machine, &records, &|machine| needed(machine, &batch.commands));
            // The pager's entries lie between those that the model sees.
            index += 1_000;
            load_while(&mut machine, &records, &|machine| {
                let mut pages = sealed(machine).into_iter();
                pages.find(|(id, _)| is_limited_by_bound(machine, &model, *id))
            });
            let expected = model.apply(index, &batch).into_iter().map(plain);
            load_while(&mut machine, &records, &|machine| {
                let mut pages = sealed(machine).into_iter();
                pages.find(|(id, _)| may_run_out_of_types(machine, &model, *id))
            });
            let replies = machine.apply_batch(index, &batch).into_iter().map(plain);
            assert_eq!(Vec::from_iter(replies), Vec::from_iter(expected), "{batch:?}");
            assert_eq!(machine.check_ledger(), Ok(()), "{batch:?}");
            assert_eq!(machine.hash(), machine.recompute_hash());
            load_while(&mut machine, &records, &|machine| needed(machine, &[]));
        }
        let mut whole = machine.clone();
        load_while(&mut whole, &records, &|machine| sealed(machine).first().copied());
        compare(&whole, &model);
    }
}

/// `PROPTEST_CASES` asks for more.
fn cases() -> u32 {
    ProptestConfig::default().cases / 16
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(), max_shrink_iters: 600, ..Default::default() })]

    #[test]
    fn a_machine_that_seals_behaves_like_the_naive_model(
        entries in prop_oneof![2 => prop::collection::vec(entry(), 1..80), 1 => job_entries()],
        draws in prop::collection::vec(any::<u8>(), 1..20),
    ) {
        run(&entries, &draws);
    }
}

/// Events 1 to 32 are in four sealed pages, and 33 to 36 in memory.
pub fn sealed_world() -> (World, Records) {
    let mut world = world_with(&[(QosKey::RETENTION, 3_600_000)]);
    let mut records = Records::default();
    world.publish(36);
    seal(&mut world.machine, &mut records, 9, 8);
    assert_eq!((channel(&world).sealed_pages(), channel(&world).records_in_memory()), (4, 4));
    (world, records)
}

#[test]
fn a_new_proxy_gets_the_sealed_history() {
    let (mut world, _) = sealed_world();
    let sequences = SeqRanges::from_iter([SeqRange { first: 1, last: 36 }]);
    world.apply(Command::Purge { proxy: PROXY, sequences }).unwrap();
    let proxy = add_proxy(&mut world, Subscription::default());
    world.apply(Command::Seek { proxy, start: Start::All }).unwrap();
    world.apply(Command::Seek { proxy: PROXY, start: Start::last(10) }).unwrap();
    let pending = world.machine.proxies(CHANNEL).map(|proxy| world.machine.pending(proxy));
    assert_eq!(pending.sum::<u64>(), 36 + 10);
    assert_eq!(channel(&world).sealed_pages(), 4);
}

#[test]
fn a_dead_letter_waits_for_its_page() {
    let (mut world, records) = sealed_world();
    let sequences = SeqRanges::from_iter([12]);
    let parts = vec![SettlePart { outcome: Outcome::DeadLettered, sequences, reason: "no".into() }];
    let settle = Settle { proxy: PROXY, revision: world.proxy().revision(), fencing: 0, parts };
    let settle = Command::Settle(settle);
    assert_eq!(world.apply(settle.clone()), Err(Code::Overloaded));
    load_while(&mut world.machine, &records, &|machine| machine.page_needed_by(&settle));
    world.apply(settle).unwrap();
    let letters = world.machine.channel_by_name(&"c.dead".parse().unwrap()).unwrap();
    assert_eq!((letters.retained().events, channel(&world).sealed_pages()), (1, 3));
}

#[test]
fn the_records_of_another_page_are_refused() {
    let (mut world, records) = sealed_world();
    let records = records.0[&(CHANNEL, 9)].clone();
    assert_eq!(
        world.apply(Command::LoadPage { channel: CHANNEL, first: 1, records }),
        Err(Code::Fenced)
    );
    assert_eq!(channel(&world).sealed_pages(), 4);
}

#[test]
fn the_stored_entry_and_snapshot_with_pages_are_read() {
    let (mut world, records) = sealed_world();
    let load = records.load(&world.machine, (CHANNEL, 9));
    world.apply(load.clone()).unwrap();
    world.publish(4);
    let range = SeqRange { first: 33, last: 40 };
    let seal = channel(&world).seal_command(range, SeqRanges::from_iter([34])).unwrap();
    world.apply(seal.clone()).unwrap();
    let entry = batch(Tenure(0), Timestamp(0), vec![load, seal]);
    assert_eq!(Batch::decode(sample("entry-pages", &entry.encode()).into()), Ok(entry));
    let stored = sample("machine-version-34", &world.machine.encode());
    assert_eq!((stored[4], Machine::decode(&stored).unwrap().hash()), (34, world.machine.hash()));
}
