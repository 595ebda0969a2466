//! The limits on stack traces, and the stored forms of traces and of the right `append`.

use super::batch;
use super::filters::World;
use super::stored::sample;
use super::subjects::{CHANNEL, world_with};
use crate::machine::{Batch, Command, LaterRightsChange, Machine, RightsChange, StackTrace};
use crate::types::{Name, Right, Rights, Seq, Tenure, Timestamp, TokenDigest};

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn record(proxy: &str, text: &str, seqs: impl IntoIterator<Item = Seq>) -> Command {
    let sequences = seqs.into_iter().collect();
    let trace = StackTrace { channel: CHANNEL, proxy: name(proxy), text: text.into(), sequences };
    Command::RecordStackTrace(Box::new(trace))
}

fn trace<'a>(world: &'a World, proxy: &str, seq: Seq) -> Option<&'a str> {
    world.machine.stack_trace(CHANNEL, &name(proxy), seq)
}

#[test]
fn a_job_has_its_latest_trace_until_its_channel_goes() {
    let mut world = world_with(&[]);
    for command in [record("p", "a", [1, 2]), record("q", "c", [1]), record("p", "b", [2])] {
        world.apply(command).unwrap();
    }
    assert_eq!([1, 2, 3].map(|seq| trace(&world, "p", seq)), [Some("a"), Some("b"), None]);
    assert_eq!(trace(&world, "q", 1), Some("c"));
    world.apply(Command::DeleteChannel { channel: CHANNEL }).unwrap();
    assert_eq!(trace(&world, "p", 1), None);
}

#[test]
fn the_least_recent_traces_and_the_oldest_jobs_go_first() {
    let mut world = world_with(&[]);
    world.apply(record("other", "kept", [1])).unwrap();
    for seq in 1..=33 {
        world.apply(record("p", &seq.to_string(), [seq])).unwrap();
        world.apply(record("p", "1", [1])).unwrap();
    }
    assert_eq!([1, 2, 3].map(|seq| trace(&world, "p", seq)), [Some("1"), None, Some("3")]);
    assert_eq!(trace(&world, "other", 1), Some("kept"));
    for number in 0..224 {
        world.apply(record(&format!("p{number}"), "x", [1])).unwrap();
    }
    assert_eq!([trace(&world, "other", 1), trace(&world, "p", 3)], [None, Some("3")]);
    world.apply(record("p", "often", (0..=4096).map(|number| 100 + 2 * number))).unwrap();
    assert_eq!([100, 102].map(|seq| trace(&world, "p", seq)), [None, Some("often")]);
}

#[test]
fn stored_traces_and_rights_to_append_are_read() {
    let mut rights = Rights::default();
    rights.append = "a".parse().unwrap();
    let later = LaterRightsChange { append: "c".parse().ok(), ..LaterRightsChange::default() };
    let commands = vec![
        Command::AddUser { name: name("u"), rights, token: TokenDigest::of_new_user([1; 32]).1 },
        Command::ChangeUserWithAppend {
            name: name("u"),
            change: RightsChange::default(),
            later: Box::new(later),
        },
        record("p", "at main", [1]),
    ];
    let mut world = world_with(&[]);
    for command in &commands {
        assert_eq!(command.since(), 18);
        world.apply(command.clone()).unwrap();
    }
    let entry = batch(Tenure(0), Timestamp(0), commands);
    assert_eq!(Batch::decode(sample("entry-append-and-trace", &entry.encode()).into()), Ok(entry));
    let stored = sample("machine-version-36", &world.machine.encode());
    let hash = world.machine.hash();
    world.machine = Machine::decode(&stored).unwrap();
    assert_eq!((stored[4], world.machine.hash()), (36, hash));
    assert_eq!(trace(&world, "p", 1), Some("at main"));
    assert!(world.machine.user(&name("u")).unwrap().rights.allow(Right::Append, &name("c")));
}
