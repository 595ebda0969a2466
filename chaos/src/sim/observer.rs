//! Records node internals that the admin service does not expose: each node's own view, every entry
//! that it knows to be committed, its state hash, and at the end all stored events.

use aqueduct::unstable::consensus::Replica;
use aqueduct::unstable::machine::{Batch, Command, Machine, has_thin_chunks};
use aqueduct::unstable::types::{Outcome, PayloadKey, ProxyId, SeqRanges};
use bytes::Bytes;

use super::cluster::{Cluster, Slot};
use super::env::SimEnv;
use super::pages::{Unloadable, with_pages_loaded};
use super::properties::diverted_letters;
use super::unique;
use crate::history::{DropReason, Ending, NodeView, What, body};
use crate::workloads::{cancellations, defaults, histories, keys, once, versions};

/// Bytes of log looked at in one go.
const LOOK_BYTES: usize = 1 << 20;

impl Cluster {
    /// Records each node's view and its newly committed entries.
    pub fn observe(&self) {
        for slot in self.slots() {
            self.look_at(slot);
        }
    }

    fn look_at(&self, slot: Slot) {
        let Some(replica) = self.replica(slot) else { return };
        let Some((life, seen, log)) = self.seen(slot) else { return };
        let node = self.id(slot);
        let by = format!("node-{node}");
        let status = replica.status();
        let view = NodeView {
            life,
            role: format!("{:?}", status.role).to_lowercase(),
            term: status.term,
            leader: status.leader.map(|leader| leader.0),
            tenure: status.tenure.map(|tenure| tenure.0),
            applied: status.applied,
            committed: status.committed,
            snapshot_index: status.snapshot_index,
        };
        self.record(&by, What::Node { node, view });
        let received = status.snapshots.received;
        let fresh = received.saturating_sub(self.set_received(slot, received));
        if fresh > 0 {
            let text = format!("{} bytes so far", status.snapshots.received_bytes);
            let key = "snapshots_received".into();
            self.record(&by, What::Note { key, count: fresh, text });
        }
        let first = seen.max(status.purged) + 1;
        let (mut last, wanted) = (first - 1, first..status.committed + 1);
        if !wanted.is_empty() {
            for entry in log.read(wanted, LOOK_BYTES).unwrap_or_default() {
                last = entry.id.index;
                let digest =
                    xxhash_rust::xxh3::xxh3_64_with_seed(&entry.body, u64::from(entry.kind));
                let (index, term) = (entry.id.index, entry.id.term);
                self.record(&by, What::Committed { node, index, term, digest });
                if self.is_news(index) {
                    self.record_drops(&by, &replica, index, entry.body);
                }
            }
        }
        let (index, hash) = replica.read(|machine| (machine.applied(), machine.hash()));
        if self.set_seen(slot, last, index) != Some(index) {
            self.record(&by, What::StateHash { node, index, hash, ledger_ok: true });
            if replica.read(has_thin_chunks) {
                self.note("thin_chunks", "");
            }
            if replica.read(|machine| machine.channels().any(|channel| channel.sealed_pages() > 0))
            {
                self.note("states_with_sealed_pages", "");
            }
        }
    }

    /// Records the expiries, discards and filter results in an entry that was not inspected before.
    fn record_drops(&self, by: &str, replica: &Replica<SimEnv>, index: u64, entry: Bytes) {
        // Entries of consensus itself are no batches.
        let Ok(batch) = Batch::decode(entry) else { return };
        let (tenure, stamp_us) = (batch.tenure.0, batch.stamp.0);
        if batch.commands.iter().any(|command| matches!(command, Command::SettleUnwanted(_))) {
            self.note("settlements_joined", "");
        }
        for command in &batch.commands {
            match command {
                // The machine refuses it if the page has changed meanwhile.
                Command::SealPage { .. } => self.note("page_seals_proposed", ""),
                Command::CopyRecords(_) => self.note("records_copied", ""),
                Command::LoadPage { .. } => self.note("pages_loaded", ""),
                _ => {}
            }
        }
        for (proxy, cause, seqs) in batch.commands.iter().flat_map(drops) {
            let name = |machine: &Machine| {
                let proxy = machine.proxy(proxy)?;
                let channel = machine.channel(proxy.channel())?.name();
                let has_own_judge = unique::has_channel(channel.as_str())
                    || defaults::has_channel(channel.as_str());
                (!has_own_judge).then(|| proxy.name().to_string())
            };
            let Some(consumer) = replica.read(name) else { continue };
            let what = match cause {
                Cause::Policy(judgement) => {
                    What::Judged { index, tenure, stamp_us, consumer, judgement, seqs }
                }
                Cause::Filter(ending) => What::Excluded { index, consumer, ending, seqs },
            };
            self.record(by, what);
        }
    }

    /// Verifies every ledger, recomputes every state hash, and reads every retained event.
    pub async fn audit(&self) {
        for slot in self.slots() {
            self.audit_state(slot);
            self.audit_store(slot, false).await;
        }
    }

    /// Like `audit`, without reading events.
    pub fn audit_states(&self) {
        self.slots().into_iter().for_each(|slot| self.audit_state(slot));
    }

    /// Reads every event on nodes with undetected damage. A read may fail, but a successful one
    /// must return the published bytes.
    pub async fn audit_damaged(&self) {
        for slot in self.damaged() {
            self.audit_store(slot, true).await;
        }
    }

    fn audit_state(&self, slot: Slot) {
        let Some(replica) = self.replica(slot) else { return };
        let node = self.id(slot);
        let (index, hash, kept, ledger) = replica.read(|machine| {
            let ledger = machine.check_ledger().and_then(|()| diverted_letters(machine));
            (machine.applied(), machine.recompute_hash(), machine.hash(), ledger)
        });
        if ledger.as_ref().is_ok_and(|diverted| *diverted > 0) {
            self.note("letters_diverted", "");
        }
        if let Err(reason) = &ledger {
            self.note("broken_ledgers", &format!("node {node} at {index}: {reason}"));
        }
        let ledger_ok = ledger.is_ok() && hash == kept;
        self.record(&format!("node-{node}"), What::StateHash { node, index, hash, ledger_ok });
    }

    async fn audit_store(&self, slot: Slot, damaged: bool) {
        let Some(replica) = self.replica(slot) else { return };
        let node = self.id(slot);
        let (machine, unloadable) = with_pages_loaded(&replica).await;
        for Unloadable { channel, first, problem } in unloadable.into_iter().filter(|_| !damaged) {
            let problem = Some(problem);
            let what = What::Stored { node, channel, seq: first, event: None, digest: 0, problem };
            self.record(&format!("node-{node}"), what);
        }
        let retained: Vec<(String, u64, PayloadKey)> = machine
            .channels()
            .flat_map(|channel| {
                let name = channel.name().to_string();
                let places = channel.first_retained()..channel.next_seq();
                let places = places.filter(|seq| channel.has_payload(*seq));
                places.filter_map(move |seq| Some((name.clone(), seq, channel.slot(seq)?.key())))
            })
            .collect();
        let keys = retained.iter().map(|(_, _, key)| *key).collect();
        for ((channel, seq, _), found) in retained.into_iter().zip(replica.payloads(keys).await) {
            let (event, digest, problem) = match found {
                // Their events have no `Publish` record to compare them with.
                Ok(_) if channel == keys::CHANNEL || once::has_channel(&channel) => continue,
                Ok(_) if channel == cancellations::CHANNEL || unique::has_channel(&channel) => {
                    continue;
                }
                Ok(_) if versions::has_channel(&channel) || defaults::has_channel(&channel) => {
                    continue;
                }
                Ok(_) if histories::has_channel(&channel) => continue,
                Ok(payload) => {
                    let body = &payload.event.body();
                    (body::event(body), body::digest(body), None)
                }
                Err(_) if damaged => continue,
                Err(error) => (None, 0, Some(error.to_string())),
            };
            let what = What::Stored { node, channel, seq, event, digest, problem };
            self.record(&format!("node-{node}"), what);
        }
    }
}

/// Why a leader settled events by itself.
enum Cause {
    Policy(DropReason),
    Filter(Ending),
}

/// The events that a command settles without a consumer.
fn drops(command: &Command) -> Vec<(ProxyId, Cause, Vec<u64>)> {
    let list = |seqs: &SeqRanges| seqs.iter().flat_map(|range| range.first..=range.last).collect();
    let mut drops: Vec<(ProxyId, Cause, Vec<u64>)> = Vec::new();
    match command {
        Command::Settle(settle) => {
            for part in &settle.parts {
                let cause = match part.outcome {
                    Outcome::Expired => Cause::Policy(DropReason::Expired),
                    Outcome::Discarded => Cause::Policy(DropReason::Discarded),
                    Outcome::Filtered => Cause::Filter(Ending::Filtered),
                    _ => continue,
                };
                drops.push((settle.proxy, cause, list(&part.sequences)));
            }
        }
        Command::SettleFiltered(results) => {
            let dead = results.dead_letters.iter().map(|(seq, _)| *seq).collect();
            drops.push((results.proxy, Cause::Filter(Ending::Filtered), list(&results.filtered)));
            drops.push((results.proxy, Cause::Filter(Ending::DeadLettered), dead));
        }
        Command::SettleUnwanted(unwanted) => {
            let filtered =
                |proxy| (proxy, Cause::Filter(Ending::Filtered), list(&unwanted.sequences));
            drops.extend(unwanted.proxies().map(filtered));
        }
        _ => {}
    }
    drops.retain(|(.., seqs)| !seqs.is_empty());
    drops
}
