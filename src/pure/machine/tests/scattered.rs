//! Scattered pending events: their chunks are thinned, and nothing else shows it.

use super::filters::{PROXY, World};
use super::stored::sample;
use crate::machine::{Batch, Command, LiveRun, Machine, Target, Unwanted};
use crate::types::{
    ChannelId, Name, Outcome, Qos, QosKey, Seq, SeqRange, SeqRanges, Start, Tenure, Timestamp,
};

const CHANNEL: ChannelId = ChannelId(2);

/// A channel with one event of history.
fn world() -> World {
    let mut world = World::new(None);
    let settings = vec![(QosKey::HISTORY_EVENTS, Some(1))];
    world.apply(Command::ChangeQos { target: Target::Channel(CHANNEL), settings }).unwrap();
    world
}

fn retained(machine: &Machine) -> Vec<Seq> {
    machine.channel(CHANNEL).unwrap().slots_from(0).map(|(seq, _)| seq).collect()
}

/// Both worlds get the same entries, except that the second one begins to thin at some point.
#[test]
fn thinning_changes_neither_the_hash_nor_any_answer() {
    let mut thinned = 0;
    for seed in 0..40 {
        let (mut random, mut worlds) = (fastrand::Rng::with_seed(seed), [world(), world()]);
        let (begins, late) = (random.usize(..200), Name::new("late").unwrap());
        for step in 0..200 {
            if step == begins {
                worlds[0].apply(Command::Checkpoint).unwrap();
                worlds[1].apply(Command::BeginProtocol14).unwrap();
            }
            let next = worlds[0].machine.channel(CHANNEL).unwrap().next_seq();
            let (choice, seq) = (random.u8(..20), random.u64(1..=next));
            for world in &mut worlds {
                let (name, start) = (late.clone(), Start::Seq(seq));
                let existing = world.machine.channel(CHANNEL).unwrap().proxy(&name);
                let (channel, qos, types) = (CHANNEL, Qos::default(), Default::default());
                let create = Command::CreateProxy { channel, name, start, admin: None, qos, types };
                match choice {
                    0 if next < 60 => world.publish(20),
                    1 => world.machine = Machine::decode(&world.machine.encode()).unwrap(),
                    2 => {
                        let command =
                            existing.map_or(create, |proxy| Command::DeleteProxy { proxy });
                        world.apply(command).unwrap();
                    }
                    _ => world.settle(seq, Outcome::Acked),
                }
            }
            let [whole, thin] = worlds.each_ref().map(|World { machine }| {
                assert_eq!(
                    (machine.check_ledger(), machine.hash()),
                    (Ok(()), machine.recompute_hash())
                );
                let slots: Vec<_> = machine.channel(CHANNEL).unwrap().slots_from(seq).collect();
                let live: Vec<_> = machine.live_runs().flat_map(LiveRun::keys).collect();
                (machine.hash(), slots, live)
            });
            assert_eq!(whole, thin, "seed {seed}, step {step}");
            assert_eq!(worlds[0].machine.encode()[4], 10, "older builds can read it");
            thinned += usize::from(worlds[1].machine.encode()[4] == 15);
        }
    }
    assert!(thinned > 1000, "only {thinned} states had thin chunks");
}

/// Leaves one of 16 events pending.
fn scattering_entry() -> Batch {
    let events = (0..4).map(|n| SeqRange { first: 16 * n + 1, last: 16 * n + 15 });
    let unwanted = Unwanted::new(CHANNEL, vec![(PROXY, 2)], SeqRanges::from_iter(events), None);
    let commands = vec![Command::SettleUnwanted(unwanted), Command::BeginProtocol14];
    super::batch(Tenure(0), Timestamp(8), commands)
}

#[test]
fn the_stored_entry_and_snapshot_with_thin_chunks_are_read() {
    let entry = sample("entry-unwanted", &scattering_entry().encode());
    assert_eq!(Batch::decode(entry.into()), Ok(scattering_entry()));
    let mut world = world();
    world.publish(65);
    world.machine.apply_batch(9, &scattering_entry());
    let stored = sample("machine-version-15", &world.machine.encode());
    assert_eq!(
        (stored[4], retained(&Machine::decode(&stored).unwrap())),
        (15, vec![16, 32, 48, 64, 65])
    );
    for bit in 5 * 8..stored.len() * 8 {
        let mut damaged = stored.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        if let Ok(machine) = Machine::decode(&damaged) {
            assert_eq!(retained(&machine), [16, 32, 48, 64, 65], "bit {bit}");
        }
    }
}

#[test]
fn events_that_were_scattered_earlier_are_thinned_when_level_14_begins() {
    let mut world = world();
    world.publish(200);
    (1..=100).for_each(|seq| world.settle(seq, Outcome::Acked));
    (101..=200).filter(|seq| seq % 8 > 0).for_each(|seq| world.settle(seq, Outcome::Acked));
    world.apply(Command::BeginProtocol14).unwrap();
    assert_eq!(world.machine.encode()[4], 15);
}
