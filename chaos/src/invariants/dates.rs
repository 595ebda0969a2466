//! The date by the recorder's own clock, for the invariants that judge the cluster's time.

use super::Rules;
use super::rules::micros;
use crate::history::{Record, Stage, What};

/// How far the cluster's time may be from that of its nodes' clocks, in microseconds.
pub(super) const SECOND: u64 = 1_000_000;

/// Converts the cluster's dates to the times of records.
#[derive(Default)]
pub(super) struct Dates {
    /// How far a date of the cluster may be from the true one.
    pub tolerance: u64,
    /// The date at which the recorder's clock began.
    origin: Option<u64>,
    /// When a node's clock was first made to jump.
    jumped: Option<u64>,
}

impl Dates {
    pub fn new(rules: &Rules) -> Dates {
        Dates { tolerance: SECOND + micros(rules.clock_error), ..Dates::default() }
    }

    pub fn observe(&mut self, record: &Record) {
        match &record.what {
            What::Date { unix_us } => self.origin = unix_us.checked_sub(record.at),
            What::Fault { fault, stage: Stage::Begin, .. } if fault.starts_with("clock") => {
                self.jumped.get_or_insert(record.at);
            }
            _ => {}
        }
    }

    /// The date of a record's time, in microseconds since the Unix epoch. `None` if the cluster cannot be
    /// held to it, because a clock had jumped by then.
    pub fn of(&self, at: u64) -> Option<u64> {
        let is_sound = self.jumped.is_none_or(|jumped| at < jumped);
        self.origin.filter(|_| is_sound).map(|origin| origin + at)
    }
}
