//! The command that acknowledges and publishes in one step.
//!
//! Only appending shows exactly whether events fit: duplicates take no room, acknowledgements free some,
//! and history yields to a new type. So a transaction that is near a limit keeps the earlier state of its
//! channels, and puts it back if an event is refused. Others cannot fail by then, and copy nothing.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::append::{check_ordinary, default_supply};
use super::erase::job_erased;
use crate::machine::rejections::{unknown_channel, unknown_proxy};
use crate::machine::{
    Channel, EVENT_PREFIX_BYTES, Machine, Proxy, RecordedOutcome, Reply, SettlePart, Tally,
    Transact, TransactionCommitted, TransactionRefused, TransactionResult, events,
};
use crate::planted::{Bug, planted};
use crate::types::{
    Cause, ChannelId, Code, LaneQos, Outcome, PayloadKey, Placement, ProxyId, Rejection, Seq,
    SeqRanges,
};

crate::machine::commands! { |machine, place|
    Transact(transact) => {
        run: Ok(Reply::Transacted(machine.transact(place.payload_key(), transact))),
        since: 15, size: Encoded, page: None, protection: Ok(()), removes: None,
        stores: [Events(transact.publishes), Hashes], best_effort: None,
    }
}

/// A channel that a transaction publishes to.
struct Destination {
    supply: LaneQos,
    /// An upper bound on what the transaction adds.
    added: Tally,
    /// Whether the transaction also acknowledges there.
    acknowledges: bool,
}

impl Destination {
    /// Acknowledging doubles the room, as for a bridged event. Otherwise a worker that publishes into
    /// its own full channel could never finish.
    fn extra_limits(&self) -> usize {
        usize::from(self.acknowledges)
    }
}

type Destinations = BTreeMap<ChannelId, Destination>;

/// Channels and their proxies, as they were before a transaction.
#[derive(Default)]
struct Earlier {
    channels: BTreeMap<ChannelId, Arc<Channel>>,
    proxies: Vec<(ProxyId, Arc<Proxy>)>,
}

impl Machine {
    pub(super) fn transact(&mut self, key: PayloadKey, transact: &Transact) -> TransactionResult {
        if let Some(answer) = self.repeat_of(&transact.id) {
            return answer;
        }
        let sources = self.check_acks(transact)?;
        let destinations = self.destinations(transact, &sources)?;
        self.check_events(transact)?;
        self.check_transaction_bytes(transact, &sources)?;
        let surely_fits = destinations.iter().all(|(id, to)| {
            self.channel(*id)
                .is_some_and(|channel| channel.surely_takes(to.added, to.extra_limits()))
        });
        let mut earlier = Earlier::default();
        if !surely_fits {
            sources
                .iter()
                .chain(destinations.keys())
                .for_each(|id| self.save_channel(*id, &mut earlier));
        }
        let accepted = self.settle_and_append(key, transact, &destinations).inspect_err(|_| {
            self.channels.extend(earlier.channels);
            self.proxies.extend(earlier.proxies);
        })?;
        self.transaction_ids.remember(&transact.id, &accepted, self.stamp);
        Ok(TransactionCommitted { accepted, repeated: false })
    }

    /// Checks that a transaction's events to acknowledge are pending. Returns their channels.
    pub fn check_acks(&self, transact: &Transact) -> Result<Vec<ChannelId>, TransactionRefused> {
        let checked = transact.acks.iter().enumerate().map(|(i, &(proxy, seq, fencing))| {
            self.check_ack(proxy, seq, fencing).map_err(|why| TransactionRefused::of_ack(i, why))
        });
        checked.collect()
    }

    /// Checks that the event is pending, whoever has its lease. Returns its channel.
    fn check_ack(&self, id: ProxyId, seq: Seq, fencing: u64) -> Result<ChannelId, Rejection> {
        let proxy = self.proxy(id).ok_or_else(|| match self.moved_proxy(id) {
            Some(_) => {
                Rejection::new(Code::LeaseEnded, "a seek has moved the proxy since this delivery")
                    .hint("keep consuming: the event is redelivered, unless the seek skipped it")
            }
            None => unknown_proxy(),
        })?;
        let channel = self.channel(proxy.channel()).ok_or_else(unknown_channel)?;
        check_ordinary(channel)?;
        if planted(Bug::TransactionUnfenced) {
            return Ok(channel.id());
        }
        let event = || format!("event {seq} of channel '{}'", channel.name());
        if !(proxy.start_seq()..channel.next_seq()).contains(&seq) {
            let message = format!("proxy '{}' does not have {}", proxy.name(), event());
            return Err(Rejection::new(Code::LeaseEnded, message).hint("the token is wrong"));
        }
        if proxy.settled.is_settled(seq) {
            let outcome = match self.recorded_outcome(proxy, seq) {
                RecordedOutcome::Known(outcome) => format!(", as {outcome}"),
                _ => String::new(),
            };
            return Err(Rejection::new(
                Code::AlreadySettled,
                format!("{} was settled before{outcome}", event()),
            )
            .hint("drop the job: this request has published nothing"));
        }
        if proxy.service().exclusive && fencing != proxy.fencing() {
            return Err(Rejection::fenced(id, fencing, proxy.fencing()));
        }
        Ok(channel.id())
    }

    fn destinations(
        &self,
        transact: &Transact,
        sources: &[ChannelId],
    ) -> Result<Destinations, TransactionRefused> {
        let mut destinations = Destinations::new();
        for (i, publish) in transact.publishes.iter().enumerate() {
            let destination = match destinations.entry(publish.channel) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    let supply = self
                        .channel(publish.channel)
                        .ok_or_else(unknown_channel)
                        .and_then(default_supply);
                    new.insert(Destination {
                        supply: supply.map_err(|why| TransactionRefused::of_event(i, why))?,
                        added: Tally::default(),
                        acknowledges: sources.contains(&publish.channel),
                    })
                }
            };
            destination.added.events += u64::from(publish.count);
            destination.added.bytes += publish.events.len() as u64;
        }
        Ok(destinations)
    }

    /// Refuses an event for its id, its times or its job. The leader has compared the events with each other.
    fn check_events(&self, transact: &Transact) -> Result<(), TransactionRefused> {
        for (i, publish) in transact.publishes.iter().enumerate() {
            let Some(channel) = self.channel(publish.channel) else { continue };
            if !self.of_erased_jobs(publish).is_empty() {
                return Err(TransactionRefused::of_event(i, job_erased()));
            }
            for event in events(publish) {
                channel
                    .check_event(&event, self.time_offset(), self.stamp)
                    .map_err(|why| TransactionRefused::of_event(i, why))?;
            }
        }
        Ok(())
    }

    /// Refuses an event under a full quota, unless the transaction frees as much there as it adds.
    fn check_transaction_bytes(
        &self,
        transact: &Transact,
        sources: &[ChannelId],
    ) -> Result<(), TransactionRefused> {
        if !self.has_quotas() {
            return Ok(());
        }
        let added: usize = transact
            .publishes
            .iter()
            .map(|publish| publish.events.len().saturating_sub(EVENT_PREFIX_BYTES))
            .sum();
        let mut checked = BTreeSet::new();
        for (i, publish) in transact.publishes.iter().enumerate() {
            if checked.insert(publish.channel)
                && let Some(channel) = self.channel(publish.channel)
                && let Err(why) =
                    self.quota_accounts.ceiling(publish.channel, sources).check(channel)
                && self.freed_bytes(transact, publish.channel) < added as u64
            {
                return Err(TransactionRefused::of_event(i, why));
            }
        }
        Ok(())
    }

    /// The bytes that a transaction's acknowledgements free under all quotas of `target`.
    fn freed_bytes(&self, transact: &Transact, target: ChannelId) -> u64 {
        let acks: BTreeSet<(ProxyId, Seq)> =
            transact.acks.iter().map(|ack| (ack.0, ack.1)).collect();
        let sizes = acks.into_iter().filter_map(|(proxy, seq)| {
            let source = self.channel(self.proxy(proxy)?.channel())?;
            let slot = source.slot(seq)?;
            let is_freed = slot.waiting == 1 && !source.is_last_of_subject(seq);
            (is_freed && self.quota_accounts.is_within(source.id(), target)).then_some(slot.size)
        });
        sizes.map(u64::from).sum()
    }

    fn save_channel(&mut self, id: ChannelId, earlier: &mut Earlier) {
        if let Some(channel) = self.channels.get_mut(&id).and_then(Arc::get_mut) {
            channel.merge_lookups();
        }
        if let (Some(channel), Entry::Vacant(entry)) =
            (self.channels.get(&id), earlier.channels.entry(id))
        {
            entry.insert(channel.clone());
            let proxies =
                channel.proxies().filter_map(|(_, id)| Some((id, self.proxies.get(&id)?.clone())));
            earlier.proxies.extend(proxies);
        }
    }

    fn settle_and_append(
        &mut self,
        mut key: PayloadKey,
        transact: &Transact,
        destinations: &Destinations,
    ) -> Result<Vec<Placement>, TransactionRefused> {
        for acks in transact.acks.chunk_by(|a, b| a.0 == b.0) {
            let proxy = acks[0].0;
            let mut sequences = SeqRanges::new();
            acks.iter().for_each(|(_, seq, _)| sequences.insert(*seq));
            self.supersede(proxy, &sequences);
            let part = SettlePart { outcome: Outcome::Acked, sequences, reason: String::new() };
            self.settle_unfenced(proxy, vec![part])?;
        }
        let mut accepted: Vec<Placement> = Vec::with_capacity(transact.publishes.len());
        for (i, publish) in transact.publishes.iter().enumerate() {
            let to = &destinations[&publish.channel];
            match self.append_successors(
                key,
                publish,
                (&to.supply, to.extra_limits()),
                &transact.acks,
            ) {
                Ok(placements) => accepted.extend(placements),
                Err(why) => {
                    let before = transact.publishes.iter().zip(&accepted);
                    let own = before.filter(|(earlier, placed)| {
                        earlier.channel == publish.channel && !placed.duplicate
                    });
                    let why = self.with_own_events(why, publish.channel, own.count() as u64);
                    return Err(TransactionRefused::of_event(i, why));
                }
            }
            key.position = key.position.saturating_add(publish.count);
        }
        Ok(accepted)
    }

    /// Corrects the refusal by a full channel that has taken `own` events of the transaction.
    fn with_own_events(&self, mut refusal: Rejection, channel: ChannelId, own: u64) -> Rejection {
        let is_full = matches!(refusal.cause(), Some(Cause::QueueFull { .. }));
        let Some(channel) = self.channel(channel).filter(|_| own > 0 && is_full) else {
            return refusal;
        };
        refusal.message.push_str(&format!(", counting {own} of this transaction's events"));
        if channel.queued().events > own {
            return refusal;
        }
        Rejection::new(Code::EventTooLarge, refusal.message).hint(
            "it would not fit even if all consumers had caught up: split it, or raise the limit",
        )
    }
}
