//! Forgeries of what nodes stored, used and did under faults.

use aqueduct_chaos::faults::damage::{REFUSED, REJOINED};
use aqueduct_chaos::faults::kill::RESTARTED;
use aqueduct_chaos::history::What::*;
use aqueduct_chaos::history::{self, NodeView, Outcome, Phase, Place, Record};

use crate::Forgery;
use crate::history::{History, SECOND, last};

pub const FORGERIES: &[Forgery] = &[
    Forgery {
        invariant: "states-agree",
        run: "sim-qos",
        says: "the state of node",
        forge: |run| last!(run, StateHash { hash, .. } => *hash ^= 1),
    },
    Forgery {
        invariant: "one-leader",
        run: "leader-kills",
        says: "both serve tenure",
        forge: |run| {
            let tenure = last_view(run, "leader")?.tenure;
            last_view(run, "follower").map(|view| view.tenure = tenure)
        },
    },
    Forgery {
        invariant: "sound-stays-in",
        run: "leader-kills",
        says: "nobody damaged its disk",
        forge: |run| last_view(run, "follower").map(|view| view.role = "quarantined".into()),
    },
    Forgery {
        invariant: "resources-bounded",
        run: "leader-kills",
        says: "bytes of memory",
        forge: |run| last!(run, Usage { rss_bytes, .. } => *rss_bytes = (1 << 30) + 1),
    },
    Forgery {
        invariant: "resources-flat",
        run: "endurance",
        says: "node 1 grew by",
        forge: leak_a_descriptor_every_three_seconds,
    },
    Forgery {
        invariant: "committed-immutable",
        run: "sim-qos",
        says: "of term",
        forge: |run| last!(run, Committed { index: 100, digest, .. } => *digest ^= 1),
    },
    Forgery {
        invariant: "stored-whole",
        run: "sim-qos",
        says: "have changed",
        forge: |run| last!(run, Stored { digest, .. } => *digest ^= 1),
    },
    Forgery {
        invariant: "one-cluster",
        run: "long-links",
        says: "belongs to",
        forge: |run| last!(run, Identity { cluster, .. } => cluster.push('0')),
    },
    Forgery {
        invariant: "voters-match",
        run: "long-links",
        says: "are ready, with voters",
        forge: |run| last!(run, AllReady { members, .. } => members.voters.truncate(2)),
    },
    Forgery {
        invariant: "leader-stays",
        run: "long-links",
        says: "was deposed",
        forge: |run| last_view(run, "leader").map(|view| view.term += 1),
    },
    Forgery {
        invariant: "keeps-pace",
        run: "long-links",
        says: "no publish was acknowledged within 3700 ms",
        forge: |run| {
            let second_fault = *run.faults().get(1)?;
            run.delay(second_fault - 5 * SECOND..second_fault - SECOND, is_answer)
        },
    },
    Forgery {
        invariant: "replaced-in-time",
        run: "silent-leaders",
        says: "for more than 1500 ms",
        forge: delay_each_failover,
    },
    Forgery {
        invariant: "overload-relieved",
        run: "slow-leader",
        says: "after 30 s a publish takes",
        forge: stay_slow_after_the_handover,
    },
    Forgery {
        invariant: "damaged-stays-out",
        run: "rejoin-after-damage",
        says: "is a candidate",
        forge: |run| last_view(run, "quarantined").map(|view| view.role = "candidate".into()),
    },
    Forgery {
        invariant: "cleared-after-removal",
        run: "rejoin-after-damage",
        says: "counts them as members",
        forge: |run| {
            let node = last!(run, Cleared { node } => *node)?;
            last!(run, Members { outcome: Outcome::Ok(view), .. } => view.voters.push(node))
        },
    },
    Forgery {
        invariant: "archive-complete",
        run: "site-lost",
        says: "the restore lacks event",
        forge: |run| {
            let lost = last!(run, Published { event, outcome: Outcome::Ok(_) } => *event)?;
            last!(run, Restored { result: Ok(restored) } => restored.events.retain(|id| *id != lost))
        },
    },
    Forgery {
        invariant: "archive-complete",
        run: "site-lost",
        says: "before the restorable moment",
        forge: |run| restore_under_load(run).map(|restored| restored.until_ms += 3_000),
    },
    Forgery {
        invariant: "archive-complete",
        run: "site-lost",
        says: "the restore failed",
        forge: |run| last!(run, Restored { result } => *result = Err("a gap".into())),
    },
    Forgery {
        invariant: "archive-current",
        run: "site-lost",
        says: "behind when its site was lost",
        forge: |run| restore_under_load(run).map(|restored| restored.until_ms -= 3_100),
    },
    Forgery {
        invariant: "rot-repaired",
        run: "rot-in-a-backlog",
        says: "still lacks the event",
        forge: |run| last!(run, Rotted { repaired, .. } => *repaired = false),
    },
    Forgery {
        invariant: "failed-sync-final",
        run: "failing-syncs",
        says: "wrote 1 times",
        forge: |run| last!(run, LogSyncFailed { writes_after, .. } => *writes_after += 1),
    },
    Forgery {
        invariant: "room-spared",
        run: "short-disks",
        says: "was accepted while",
        forge: accept_an_event_on_full_disks,
    },
    Forgery {
        invariant: "resumes-in-time",
        run: "pressure",
        says: "resumed after 30001 ms",
        forge: |run| last!(run, PressureEased { resumed_after_ms: ms, .. } => *ms = Some(30_001)),
    },
    Forgery {
        invariant: "resumes-in-time",
        run: "pressure",
        says: "no publish was refused",
        forge: |run| last!(run, PressureEased { refusal, .. } => *refusal = None),
    },
    Forgery {
        invariant: "idle-is-cheap",
        run: "pressure",
        says: "wrote 1048576 bytes",
        forge: |run| last!(run, Idled { bytes, .. } => *bytes = 1 << 20),
    },
    Forgery {
        invariant: "idle-is-cheap",
        run: "pressure",
        says: "and 10 entries",
        forge: |run| last!(run, Idled { entries, .. } => *entries = 10),
    },
    Forgery {
        invariant: "transfer-resumed",
        run: "streamed-catch-up",
        says: "for a snapshot of",
        forge: |run| last!(run, SnapshotReceived { arrived_bytes: bytes, .. } => *bytes += *bytes / 4),
    },
    Forgery {
        invariant: "newer-refused",
        run: "newer-formats",
        says: "changed it",
        forge: |run| last!(run, NewerMet { kept, .. } => *kept = false),
    },
    Forgery {
        invariant: "reload-in-force",
        run: "certificate-rotation",
        says: "after SIGHUP",
        forge: |run| last!(run, Reloaded { problem, .. } => *problem = Some("old roots".into())),
    },
    Forgery {
        invariant: "reload-harmless",
        run: "certificate-rotation",
        says: "the term went from",
        forge: |run| last!(run, AfterReload { terms, .. } => terms[1] += 1),
    },
    Forgery {
        invariant: "refuses-in-time",
        run: "rejoin-after-damage",
        says: "took 1001 ms",
        forge: |run| last!(run, Note { key, count, .. } if key == REFUSED => *count = 1_001),
    },
    Forgery {
        invariant: "rejoins-in-time",
        run: "rejoin-after-damage",
        says: "took 60001 ms",
        forge: |run| last!(run, Note { key, count, .. } if key == REJOINED => *count = 60_001),
    },
    Forgery {
        invariant: "restarts-in-time",
        run: "backlog-beyond-memory",
        says: "took 5001 ms",
        forge: |run| last!(run, Note { key, count, .. } if key == RESTARTED => *count = 5_001),
    },
];

fn last_view<'a>(run: &'a mut History, role: &str) -> Option<&'a mut NodeView> {
    last!(run, Node { view, .. } if view.role == role => view)
}

fn is_answer(record: &Record) -> bool {
    matches!(record.what, Published { .. })
}

fn leak_a_descriptor_every_three_seconds(run: &mut History) -> Option<()> {
    let began = run.began(Phase::Faults)?;
    for record in &mut run.records {
        if let Usage { node: 1, descriptors, .. } = &mut record.what {
            *descriptors += record.at.saturating_sub(began) / (3 * SECOND);
        }
    }
    Some(())
}

fn restore_under_load(run: &mut History) -> Option<&mut history::Restored> {
    run.records.iter_mut().find_map(|record| match &mut record.what {
        Restored { result } => result.as_mut().ok(),
        _ => None,
    })
}

/// One slow failover among several is allowed.
fn delay_each_failover(run: &mut History) -> Option<()> {
    run.faults().into_iter().try_for_each(|at| run.delay(at..at + 1_510_000, is_answer))
}

/// From the fault on, each answer takes 200 ms longer.
fn stay_slow_after_the_handover(run: &mut History) -> Option<()> {
    let fault = *run.faults().first()?;
    for record in run.records.iter_mut().filter(|record| record.at > fault && is_answer(record)) {
        record.at += 200_000;
    }
    run.records.sort_by_key(|record| record.at);
    Some(())
}

fn accept_an_event_on_full_disks(run: &mut History) -> Option<()> {
    let full = run.next(0, |what| matches!(what, Filled { nodes, of } if nodes.len() == *of))?;
    let publish = run.next(full.at + 4 * SECOND, |what| matches!(what, Publish { .. }))?;
    let Publish { event, .. } = publish.what else { return None };
    let outcome = Outcome::Ok(Place { seq: 0, duplicate: false });
    run.insert(Record { what: Published { event, outcome }, ..publish });
    Some(())
}
