//! Looks at the disks when a publish is acknowledged: a majority must have synced the event's bytes.
//!
//! A power cut shows a missing sync only if it comes at the right moment, and to enough nodes. This looks
//! twice a second at what one would leave, until the members first change. A disk counts unseen if it is
//! damaged, or if it got a snapshot since the publish and may have dropped the event.

use std::io::BufRead;
use std::time::Duration;

use aqueduct::unstable::env::disk::{Disk, MemDisk};
use parking_lot::Mutex;

use super::cluster::{Cluster, Slot};
use super::env::now;
use super::plan::{Plan, Step};
use super::recorder::SimRecorder;
use crate::history::{EventId, Outcome, Place, Recorder, What, body};
use crate::verdict::Violation;

const INVARIANT: &str = "acks-on-disks";
const EVERY: Duration = Duration::from_millis(500);
/// Half of a shorter body could be found by chance.
const BYTES_MIN: u32 = 48;

/// Passes the records of a load on, and checks some of its acknowledgements.
pub struct DiskWitness {
    cluster: Cluster,
    scribe: SimRecorder,
    /// When a step may first change the members.
    until: Duration,
    sample: Mutex<Sample>,
}

#[derive(Default)]
struct Sample {
    /// When the next event may be chosen.
    next_at: Duration,
    chosen: Option<(EventId, u32)>,
    /// The manifest of each founder at its publish.
    manifests: Vec<Vec<u8>>,
}

impl DiskWitness {
    /// For a load that begins now.
    pub fn new(plan: &Plan, cluster: &Cluster, scribe: &SimRecorder) -> DiskWitness {
        let changes = plan
            .steps
            .iter()
            .filter(|timed| matches!(timed.step, Step::Grow | Step::Shrink { .. }));
        let first = changes.map(|timed| Duration::from_millis(timed.at_ms)).min();
        let head_start = Duration::from_millis(plan.load.head_start_ms.unwrap_or(0));
        DiskWitness {
            cluster: cluster.clone(),
            scribe: scribe.clone(),
            until: now() + head_start + first.unwrap_or(plan.faults_for()),
            sample: Mutex::default(),
        }
    }

    fn manifest(&self, slot: Slot) -> Vec<u8> {
        let read = self.cluster.disk(slot, |disk| disk.read_all("events/MANIFEST").ok());
        read.flatten().unwrap_or_default()
    }

    fn look(&self, seq: u64, body: &[u8], manifests: &[Vec<u8>]) {
        let damaged = self.cluster.damaged();
        let open_to_view = |(slot, manifest): (Slot, &Vec<u8>)| {
            let is_excused = damaged.contains(&slot) || self.manifest(slot) != *manifest;
            self.cluster.disk(slot, MemDisk::clone).filter(|_| !is_excused)
        };
        let disks: Vec<_> = self.cluster.founders().zip(manifests).map(open_to_view).collect();
        if is_on_majority(&disks, body) {
            return self.cluster.note("acks_on_disks", "");
        }
        let detail =
            format!("seq {seq} is acknowledged, and no majority of the disks has synced it");
        let at = now().as_micros() as u64;
        self.scribe.report_violation(Violation { invariant: INVARIANT.into(), at, detail });
    }
}

impl Recorder for DiskWitness {
    fn record(&self, by: &str, what: What) {
        let mut sample = self.sample.lock();
        match what {
            _ if now() >= self.until => {}
            What::Publish { event, bytes: bytes @ BYTES_MIN.., .. }
                if now() >= sample.next_at && sample.chosen.is_none() =>
            {
                let manifests = self.cluster.founders().map(|slot| self.manifest(slot)).collect();
                *sample =
                    Sample { next_at: now() + EVERY, chosen: Some((event, bytes)), manifests };
            }
            What::Published { event, ref outcome } => {
                if let Some((_, bytes)) = sample.chosen.take_if(|(chosen, _)| *chosen == event)
                    && let Outcome::Ok(Place { seq, duplicate: false }) = outcome
                {
                    self.look(*seq, &body::make(event, bytes as usize), &sample.manifests);
                }
            }
            _ => {}
        }
        self.scribe.record(by, what);
    }
}

/// Whether the body would outlast a power cut on most of the disks. `None` stands for one that counts unseen.
fn is_on_majority(disks: &[Option<MemDisk>], body: &[u8]) -> bool {
    let mut holders = disks.iter().filter(|disk| disk.as_ref().is_none_or(|disk| has(disk, body)));
    holders.nth(disks.len() / 2).is_some()
}

fn has(disk: &MemDisk, body: &[u8]) -> bool {
    // The end of a record can divide an event, but only once.
    let (head, tail) = body.split_at(body.len() / 2);
    disk.any_durable(|file| contains(file, tail) || contains(file, head))
}

/// `skip_until` is fast even in a build that is not optimized.
fn contains(mut file: &[u8], part: &[u8]) -> bool {
    let Some((first, rest)) = part.split_first() else { return true };
    while file.skip_until(*first).is_ok_and(|skipped| skipped > 0) {
        if file.starts_with(rest) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_counts_only_where_it_is_synced() {
        let body = body::make(7, 100);
        let disk = |is_synced: bool| {
            let disk = MemDisk::new();
            disk.create("log/1", &body::make(6, 100)).unwrap();
            disk.sync("log/1").and_then(|()| disk.sync_dir("log")).unwrap();
            disk.write_at("log/1", 100, &body).unwrap();
            if is_synced {
                disk.sync("log/1").unwrap();
            }
            Some(disk)
        };
        assert!(is_on_majority(&[disk(true), disk(false), disk(true)], &body));
        assert!(is_on_majority(&[disk(true), disk(false), None], &body));
        assert!(!is_on_majority(&[disk(true), disk(false), disk(false)], &body));
    }
}
