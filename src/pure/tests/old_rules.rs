//! The logs that release 0.6.0 wrote at each old level; `scripts/level-samples` made them.
//!
//! These are no unit tests, because the machine has smaller chunks and limits in those.

use std::collections::BTreeMap;
use std::process;

use aqueduct_pure::machine::{Batch, Machine};
use aqueduct_types::{ClusterId, EntryId};
use bytes::Bytes;

/// The kind of an entry with commands.
const BATCH: u8 = 1;
/// The bytes before the content of a piece of an archive.
const PIECE_HEADER_BYTES: usize = 10;
/// How that content begins: the cluster, its release, the entry before the first, the entries with their kinds,
/// and the state hash after the last.
type Piece = (ClusterId, String, EntryId, Vec<(EntryId, u8, Bytes)>, Option<u64>);

struct Sample {
    entries: Vec<(EntryId, u8, Bytes)>,
    /// The release's state hashes, by index. The last is of level 18.
    hashes: BTreeMap<u64, u64>,
}

impl Sample {
    fn of_level(level: u16) -> Sample {
        let path =
            format!("{}/../../tests/release/level-{level}.tar.gz", env!("CARGO_MANIFEST_DIR"));
        let file = |name: &str| {
            let tar = process::Command::new("tar").args(["-xzOf", &path, name]).output().unwrap();
            assert!(tar.status.success(), "{}", String::from_utf8_lossy(&tar.stderr));
            tar.stdout
        };
        let (.., entries, last_hash): Piece =
            postcard::from_bytes(&file("log")[PIECE_HEADER_BYTES..]).unwrap();
        let mut hashes = BTreeMap::from([(entries.last().unwrap().0.index, last_hash.unwrap())]);
        for line in String::from_utf8(file("hashes")).unwrap().lines() {
            let (index, hash) = line.split_once(' ').unwrap();
            hashes.insert(index.parse().unwrap(), u64::from_str_radix(hash, 16).unwrap());
        }
        Sample { entries, hashes }
    }

    /// Replays the log, and returns the levels at the known hashes. It fails at the first state that is not the
    /// release's, or that a restart from a snapshot would change.
    fn replay(&self) -> Result<Vec<u16>, String> {
        let (mut machine, mut levels) = (Machine::new(), Vec::new());
        for (EntryId { index, .. }, kind, body) in &self.entries {
            if *kind == BATCH {
                machine.apply_batch(*index, &Batch::decode(body.clone()).unwrap());
            } else {
                machine.pass(*index);
            }
            let Some(hash) = self.hashes.get(index) else { continue };
            if machine.hash() != *hash {
                return Err(format!("the state hash differs after entry {index}"));
            }
            if Machine::decode(&machine.encode()).unwrap().level() != machine.level() {
                return Err(format!("a snapshot after entry {index} has another level"));
            }
            levels.push(machine.level().version());
        }
        Ok(levels)
    }
}

#[test]
fn a_log_of_each_old_level_gives_the_states_of_its_release() {
    for level in 12..=18 {
        let sample = Sample::of_level(level);
        let levels = sample.replay().unwrap_or_else(|why| panic!("level {level}: {why}"));
        assert_eq!(levels.len(), sample.hashes.len(), "level {level}");
        assert!(levels.ends_with(&[level, 18]), "level {level}: {levels:?}");
    }
}

/// `scripts/check` runs it in a build of its own.
#[cfg(feature = "planted-bugs")]
#[test]
fn without_any_one_old_rule_a_stored_log_gives_another_state() {
    use aqueduct_pure::machine::{OldRule, SWITCHED_OFF};

    // The rules that no leader's log reaches. They stay because the nodes of 0.6.0 follow them.
    const UNREACHED: [OldRule; 4] = [
        // A leader changes the text only together with the count of failures.
        OldRule::RecordsReplaceFailureTexts,
        // A replay meets it only in a page with provenances, which no leader proposes below level 18.
        OldRule::PagesLackProvenances,
        // A leader waits until a minute after the last start time, and the log's time never falls.
        OldRule::DelayedEventsPreventSealing,
        // It decides how the leader dials, and changes the state only when it ends.
        OldRule::BareBridgeAddressesArePlain,
    ];

    let mut unneeded = Vec::new();
    for &rule in OldRule::ALL {
        let sample = Sample::of_level(rule.end().version() - 1);
        SWITCHED_OFF.set(Some(rule));
        let replayed = sample.replay();
        SWITCHED_OFF.set(None);
        println!("{rule:?}: {replayed:?}");
        unneeded.extend(replayed.is_ok().then_some(rule));
    }
    assert_eq!(unneeded, UNREACHED, "each other rule needs a sample that fails without it");
}
