//! Names of release 11c9717 that the product no longer uses.

use std::ops::{Deref, DerefMut};

use super::bench::{BenchPublish, BenchSupply};
pub use super::dead::DeadLetterSelection as Letters;

/// That release had the fields of `supply` on the struct itself.
impl Deref for BenchPublish {
    type Target = BenchSupply;

    fn deref(&self) -> &BenchSupply {
        &self.supply
    }
}

impl DerefMut for BenchPublish {
    fn deref_mut(&mut self) -> &mut BenchSupply {
        &mut self.supply
    }
}
