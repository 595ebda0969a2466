//! On slow disks and long links, the cluster makes progress within a number of *steps*. A step is
//! one sync and one round trip. Checked only if the history says how long that is.
//!
//! Until the faults end, every gap between acknowledged publishes, and between confirmed
//! settlements, is bounded by the faults that it overlaps. Founding and joining are bounded too.
//! Each bound has a fixed part, for timeouts and for a busy machine.

use super::Invariant;
use crate::history::{Outcome, Phase, Record, Stage, What};

/// Note key. The count is the length of a step in milliseconds.
pub const STEP: &str = "step_ms";

/// A time limit: so many milliseconds, and so many steps.
#[derive(Clone, Copy)]
struct Bound {
    fixed_ms: u64,
    steps: u64,
}

/// Without a fault.
const STEADY: Bound = Bound { fixed_ms: 3_000, steps: 10 };
/// When a node is taken out, and when the clients first connect.
const FAILOVER: Bound = Bound { fixed_ms: 3_000, steps: 30 };
/// From the start of a node until all are ready. The fixed part includes the staggered starts.
const START: Bound = Bound { fixed_ms: 15_000, steps: 100 };

impl Bound {
    fn ms(self, step_ms: u64) -> u64 {
        self.fixed_ms.saturating_add(self.steps.saturating_mul(step_ms))
    }
}

/// Something that the cluster is expected to do.
#[derive(Clone, Copy)]
struct Wait {
    since: u64,
    allowed_ms: u64,
}

impl Wait {
    fn new(since: u64, allowed_ms: u64) -> Option<Wait> {
        Some(Wait { since, allowed_ms })
    }

    fn lasted_ms(self, now: u64) -> u64 {
        now.saturating_sub(self.since) / 1000
    }
}

#[derive(Default)]
pub(super) struct KeepsPace {
    step_ms: Option<u64>,
    /// The bound of the active fault. Faults do not overlap.
    fault: Option<Bound>,
    ack: Option<Wait>,
    settlement: Option<Wait>,
    ready: Option<Wait>,
    longest_gap_ms: u64,
    longest_start_ms: u64,
}

impl KeepsPace {
    /// Reports each wait that has passed its bound, once.
    fn check(&mut self, now: u64, step_ms: u64) -> Result<(), String> {
        let waits = [
            ("no publish was acknowledged", &mut self.ack),
            ("no settlement was confirmed", &mut self.settlement),
            ("not all nodes were ready", &mut self.ready),
        ];
        let mut late = Vec::new();
        for (what, wait) in waits {
            if let Some(wait) = wait.as_mut().filter(|wait| wait.lasted_ms(now) > wait.allowed_ms) {
                let allowed_ms = std::mem::replace(&mut wait.allowed_ms, u64::MAX);
                late.push(format!("{what} within {allowed_ms} ms, at {step_ms} ms a step"));
            }
        }
        if late.is_empty() { Ok(()) } else { Err(late.join("; ")) }
    }

    /// Ends a gap, and returns the next one.
    fn next_gap(&mut self, gap: Option<Wait>, now: u64, step_ms: u64) -> Option<Wait> {
        self.longest_gap_ms = self.longest_gap_ms.max(gap?.lasted_ms(now));
        Wait::new(now, self.fault.unwrap_or(STEADY).ms(step_ms))
    }
}

impl Invariant for KeepsPace {
    fn name(&self) -> &'static str {
        "keeps-pace"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Note { key, .. } if key == STEP)
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let now = record.at;
        if let What::Note { key, count, .. } = &record.what
            && key == STEP
        {
            self.step_ms = Some(*count);
            self.ready = Wait::new(now, START.ms(*count));
        }
        let Some(step_ms) = self.step_ms else { return Ok(()) };
        let checked = self.check(now, step_ms);
        match &record.what {
            What::Phase { phase: Phase::Faults } => {
                self.ack = Wait::new(now, FAILOVER.ms(step_ms));
                self.settlement = self.ack;
            }
            // Healing ends the delays.
            What::Phase { phase: Phase::Heal } => self.step_ms = None,
            What::Fault { fault, stage: Stage::Begin, .. } => {
                let bound = if fault == "kill(all)" { START } else { FAILOVER };
                self.fault = Some(bound);
                for gap in [&mut self.ack, &mut self.settlement].into_iter().flatten() {
                    // The gap so far was within its own bound.
                    gap.allowed_ms = gap.lasted_ms(now).saturating_add(bound.ms(step_ms));
                }
            }
            What::Fault { stage: Stage::End, .. } => self.fault = None,
            What::Wiped { .. } => self.ready = Wait::new(now, START.ms(step_ms)),
            What::AllReady { .. } => {
                let lasted_ms = self.ready.take().map_or(0, |wait| wait.lasted_ms(now));
                self.longest_start_ms = self.longest_start_ms.max(lasted_ms);
            }
            What::Published { outcome: Outcome::Ok(_), .. } => {
                self.ack = self.next_gap(self.ack, now, step_ms);
            }
            What::Settled { outcome: Outcome::Ok(()), .. } => {
                self.settlement = self.next_gap(self.settlement, now, step_ms);
            }
            _ => {}
        }
        checked
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        let figures = [
            ("longest_standstill_ms", self.longest_gap_ms),
            ("longest_formation_ms", self.longest_start_ms),
        ];
        figures.into_iter().filter(|(_, ms)| *ms > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    /// Steps take 100 ms, and the founding so long.
    fn founded_in(ms: u64) -> HistoryBuilder {
        let step = What::Note { key: STEP.into(), count: 100, text: String::new() };
        let ready = What::AllReady { nodes: Vec::new(), members: Default::default() };
        story().then(step).wait(ms).then(ready)
    }

    fn serving() -> HistoryBuilder {
        founded_in(0).phase(Phase::Faults).published(1, 1).acks(&[1])
    }

    #[test]
    fn catches_a_slow_founding() {
        holds(KeepsPace::default(), founded_in(25_000));
        catches(KeepsPace::default(), founded_in(25_001), "not all nodes were ready");
    }

    #[test]
    fn catches_a_gap_in_publishes_or_settlements_without_a_fault() {
        holds(KeepsPace::default(), serving().wait(4_000).published(2, 2));
        catches(KeepsPace::default(), serving().wait(4_001).published(2, 2), "no publish");
        let unsettled = serving().wait(3_000).published(2, 2).wait(3_000).published(3, 3);
        catches(KeepsPace::default(), unsettled, "no settlement");
    }

    #[test]
    fn a_fault_lengthens_only_the_gap_that_it_overlaps() {
        let resumed_after = |ms| {
            let story = serving().wait(1_000).fault(Stage::Begin).fault(Stage::End);
            story.wait(ms).published(2, 2).acks(&[2])
        };
        holds(KeepsPace::default(), resumed_after(6_000));
        catches(KeepsPace::default(), resumed_after(6_001), "within 7000 ms");
        let late_again = resumed_after(6_000).wait(4_001).published(3, 3);
        catches(KeepsPace::default(), late_again, "within 4000 ms");
    }
}
