//! A node without work writes less than 1 MiB and ten log entries in 30 s, also while its disk is full.

use super::Invariant;
use crate::history::{Record, What};

const BYTES: u64 = 1 << 20;
const ENTRIES: u64 = 10;

pub(super) struct IdleIsCheap;

impl Invariant for IdleIsCheap {
    fn name(&self) -> &'static str {
        "idle-is-cheap"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Idled { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        match record.what {
            What::Idled { node, bytes, entries } if bytes >= BYTES || entries >= ENTRIES => {
                Err(format!("the idle node {node} wrote {bytes} bytes and {entries} entries"))
            }
            _ => Ok(()),
        }
    }
}
