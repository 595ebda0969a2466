//! The command that starts delayed events early.

use super::batch;
use super::stored::sample;
use super::subjects::{CHANNEL, REPLACE, channel, event, publish, world_with};
use crate::machine::{Batch, Command, Machine, Reply};
use crate::types::{Seq, Tenure, Timestamp};

fn at(ms: u64) -> Timestamp {
    Timestamp(0).plus_millis(ms)
}

fn entry() -> Batch {
    let command = Command::StartEvents { channel: CHANNEL, sequences: vec![0, 1, 2, 3, Seq::MAX] };
    batch(Tenure(0), at(500), vec![command])
}

#[test]
fn only_named_events_that_still_wait_are_started_and_a_snapshot_keeps_that() {
    let mut world = world_with(&[REPLACE]);
    // Event 1 is due already, and 3 replaces 2.
    publish(&mut world, &[event("a", 100), event("b", 900), event("b", 900), event("c", 900)]);
    let replies = world.machine.apply_batch(world.machine.applied() + 1, &entry());
    assert!(matches!(replies[..], [Reply::Done]), "{replies:?}");
    let hash = world.machine.hash();
    world.machine = Machine::decode(&world.machine.encode()).unwrap();
    assert_eq!(world.machine.hash(), hash);
    let starts = [1, 2, 3, 4].map(|seq| channel(&world).slot(seq).unwrap().mark.start);
    assert_eq!(starts, [100, 900, 500, 900].map(at));
}

#[test]
fn the_stored_entry_that_starts_events_is_read() {
    let stored = sample("entry-start-events", &entry().encode());
    assert_eq!(Batch::decode(stored.into()), Ok(entry()));
}
