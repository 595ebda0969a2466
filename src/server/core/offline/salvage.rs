//! Finds what a backup or a base with damaged files has lost, and gives that up.
//!
//! The log after a base is replayed on the whole state, so that the state hashes are still compared, and an event
//! that has been settled or has expired since then is no loss.

use std::collections::{BTreeMap, BTreeSet};

use super::OfflineError;
use super::archive::ArchivedLog;
use super::recover::{LostEvents, lost};
use crate::core::consensus::stored::{EntryEvents, live_keys, page_keys};
use crate::core::machine::Machine;
use crate::core::storage::events::{intact_payloads, page_of};
use crate::core::storage::{FileInfo, Keys};
use crate::types::{Payload, PayloadKey};

/// The payloads that the files of a base still have.
pub struct Salvage {
    /// The last entry of the base. The log has all later payloads.
    covered: u64,
    /// The ids of the base's pages, and of those with a damaged file.
    pages: BTreeSet<PayloadKey>,
    damaged_pages: BTreeSet<PayloadKey>,
    /// The intact payloads of each file.
    found: Vec<Keys>,
    /// The records of the pages that may lack an event.
    records: BTreeMap<PayloadKey, Payload>,
}

impl Salvage {
    /// Begins with the state in the base's snapshot.
    pub fn new(base: &Machine) -> Salvage {
        Salvage {
            covered: base.applied(),
            pages: base.pages().map(|(_, page)| page.id).collect(),
            damaged_pages: BTreeSet::new(),
            found: Vec::new(),
            records: BTreeMap::new(),
        }
    }

    /// Takes what there is of the base's next segment or page file. If that is damaged, returns its intact payloads.
    pub fn add_file(
        &mut self,
        file: &FileInfo,
        bytes: &[u8],
    ) -> Result<Option<BTreeMap<PayloadKey, Payload>>, OfflineError> {
        let payloads = intact_payloads(file, bytes)?;
        let is_damaged = (bytes.len() as u64, crc32fast::hash(bytes)) != (file.len, file.crc);
        let page = page_of(&file.name);
        self.damaged_pages.extend(page.filter(|_| is_damaged));
        // A page's records are in the last of its files.
        if page.is_none_or(|page| self.damaged_pages.contains(&page)) {
            let records = payloads.iter().filter(|(key, _)| self.pages.contains(*key));
            self.records.extend(records.map(|(key, records)| (*key, records.clone())));
        }
        self.found.push(payloads.keys().copied().collect());
        Ok(is_damaged.then_some(payloads))
    }

    /// Notes the pages that a piece of the log has sealed. `machine` has just applied it.
    pub fn add_log(&mut self, log: &ArchivedLog, machine: &Machine) {
        let after = log.after.index.max(self.covered);
        for (_, page) in machine.pages().filter(|(_, page)| page.id.index > after) {
            let entry = log.entries.iter().find(|entry| entry.id.index == page.id.index);
            let events = entry.and_then(|entry| entry.batch()).map(EntryEvents::new);
            let records = events.and_then(|events| events.payload(page.id.position));
            if let Some(records) = records.filter(|records| !self.has_all_of(records)) {
                self.records.insert(page.id, records);
            }
        }
    }

    /// What a restore of this state gives up.
    pub fn losses(&self, machine: &Machine) -> Result<Vec<LostEvents>, OfflineError> {
        self.give_up(&mut machine.clone())
    }

    /// Ends the pages that lack a payload, and writes off the events without one, as a recovery does.
    pub(super) fn give_up(&self, machine: &mut Machine) -> Result<Vec<LostEvents>, OfflineError> {
        let pages = machine.pages().map(|(channel, page)| (channel, page.id, page.range.first));
        let pages = Vec::from_iter(pages);
        let without_records = self.lacking(pages.iter().map(|(_, id, _)| *id).collect());
        let mut gone = BTreeSet::new();
        for (channel, id, first) in pages {
            match self.records.get(&id) {
                Some(records) if !self.has_all_of(records) => {
                    machine.end_page(channel, first, Some(&records.event.body()))
                }
                None if without_records.contains(&id) => machine.end_page(channel, first, None),
                _ => continue,
            }
            if machine.channel(channel).is_some_and(|channel| channel.sealed_at(first).is_some()) {
                gone.insert(id);
            }
        }
        gone.extend(self.lacking(live_keys(machine)));
        let losses = machine.give_up(&gone);
        machine.check_ledger().map_err(OfflineError::Unsound)?;
        Ok(losses.iter().map(lost).collect())
    }

    fn has_all_of(&self, records: &Payload) -> bool {
        page_keys(records).is_some_and(|keys| self.lacking(keys).is_empty())
    }

    /// Those of these payloads that neither a file nor the log has.
    fn lacking(&self, keys: Keys) -> BTreeSet<PayloadKey> {
        let rest = self.found.iter().fold(keys, |rest, found| rest.minus(found));
        rest.iter().take_while(|key| key.index <= self.covered).collect()
    }
}
