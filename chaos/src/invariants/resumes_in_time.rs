//! Within 30 s after what had filled the memory or the disks has gone, publishes succeed again, and no
//! node has restarted. A round in which nothing was refused proves nothing, and fails too.

use super::Invariant;
use crate::history::{Record, What};

const WITHIN_MS: u64 = 30_000;

pub(super) struct ResumesInTime;

impl Invariant for ResumesInTime {
    fn name(&self) -> &'static str {
        "resumes-in-time"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::PressureEased { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let What::PressureEased { refusal, resumed_after_ms, has_restarts } = &record.what else {
            return Ok(());
        };
        let refusal = refusal.as_ref().ok_or("no publish was refused")?;
        match resumed_after_ms {
            _ if *has_restarts => Err("a node has ended or restarted".into()),
            Some(..=WITHIN_MS) => Ok(()),
            Some(ms) => Err(format!("publishes resumed after {ms} ms; the refusal was: {refusal}")),
            None => Err(format!("publishes did not resume; the refusal was: {refusal}")),
        }
    }
}
