//! The index of keys of a simulated node. Each restart loses it.

use std::io;

use parking_lot::Mutex;

use super::{Entries, KeyIndex, Marks, Query, Usage};
use crate::types::Seq;

#[derive(Default)]
pub(crate) struct MemoryIndex(Mutex<(Entries, Option<Marks>)>);

impl KeyIndex for MemoryIndex {
    fn open(&self) -> io::Result<Option<Marks>> {
        Ok(self.0.lock().1.clone())
    }

    fn write(&self, new: &Entries, marks: &Marks) -> io::Result<()> {
        let (entries, stored) = &mut *self.0.lock();
        for (channel, new) in &new.0 {
            entries.0.entry(*channel).or_default().add(new.sorted());
        }
        entries.0.retain(|channel, _| marks.channels.contains_key(channel));
        *stored = Some(marks.clone());
        Ok(())
    }

    fn find(&self, query: &Query) -> io::Result<Vec<Seq>> {
        Ok(self.0.lock().0.find(query))
    }

    fn drop_removed(&self) -> io::Result<()> {
        Ok(())
    }

    fn compact(&self) -> io::Result<bool> {
        Ok(false)
    }

    fn delete(&self) -> io::Result<()> {
        *self.0.lock() = Default::default();
        Ok(())
    }

    fn usage(&self) -> Usage {
        Usage::default()
    }

    /// Few, so that simulations write.
    fn events_per_write(&self) -> u64 {
        32
    }
}
