//! The admin operation that erases events, by key or by filter.
//!
//! It searches the channel up to a fixed end, and then its dead letters, which outlive their originals. Then it
//! searches what has come to each since, because a replay may have moved an event. Each request does a bounded part of
//! that.

use std::time::{Duration, Instant};

use super::context::AdminContext;
use super::keys::check_key;
use super::qos::find_channel;
use super::rejections::unexpected_reply;
use super::scan::{Candidates, Criteria, count_error, off_runtime};
use crate::core::access::{Need, Principal};
use crate::core::filter::{Filter, Names, Subject};
use crate::core::machine::{Channel, Command, Machine, Reply, is_of_bridge};
use crate::types::{ChannelId, Code, Direction, Name, Rejection, Seq, SeqRange, SeqRanges, limits};
use crate::wire::admin::{Erased, Erasure, ErasureCursor, UnreadableEvent};

/// A request ends with the step that passes this time.
const REQUEST_TIME_TARGET: Duration = Duration::from_secs(1);
/// An erasure ends pages. Beyond this many more records in memory, it waits for the leader to seal them anew.
const RECORDS_ADDED_MAX: u64 = 4 * limits::PAGE_EVENTS;
/// The channel and its dead letters are each searched twice.
const SEARCHES: u8 = 4;
const SEAL_WAIT_MAX: Duration = Duration::from_secs(2);
const CHECK_EVERY: Duration = Duration::from_millis(10);

impl AdminContext {
    pub(crate) async fn erase_events(
        &self,
        caller: &Principal,
        name: Name,
        erasure: Erasure,
        dry_run: bool,
        cursor: Option<ErasureCursor>,
    ) -> Result<Erased, Rejection> {
        // A request that finds nothing proposes nothing, and would not notice a newer leader.
        self.linearize().await?;
        let mut result = Erased::default();
        result.dry_run = dry_run;
        result.not_reached = self.replica().read(|machine| {
            let channel = find_channel(machine, &name)?;
            machine.check_protection(&command(channel.id(), &erasure, SeqRanges::new()))?;
            Ok::<_, Rejection>(other_places(machine, channel, caller))
        })?;
        // In a task of its own, so that delivery is told even if the caller disconnects.
        let admin = self.clone();
        let erasing = tokio::spawn(async move {
            admin.erase_for_a_while(&name, &erasure, cursor, &mut result).await.map(|()| result)
        });
        erasing.await.unwrap_or_else(|_| {
            Err(Rejection::new(Code::TenureLost, "the node stopped during the erasure"))
        })
    }

    async fn erase_for_a_while(
        &self,
        name: &Name,
        erasure: &Erasure,
        cursor: Option<ErasureCursor>,
        result: &mut Erased,
    ) -> Result<(), Rejection> {
        let began = Instant::now();
        let own = self.whole(name).map(|all| all.channel);
        let letters = name.dead_letter();
        let is_known =
            |id| own == Some(id) || self.whole(&letters).is_some_and(|all| all.channel == id);
        if cursor.is_some_and(|cursor| !is_known(cursor.channel)) {
            let message = format!("channel '{name}' was replaced during the erasure");
            return Err(Rejection::new(Code::UnknownChannel, message).hint("repeat the erasure"));
        }
        let records_max = self.records_in_memory().max(self.replica().records_max());
        result.next = cursor.or_else(|| self.whole(name));
        // Texts of failures may quote events that are gone, so the first step proposes even if it finds none.
        let mut is_first = cursor.is_none();
        while let Some(mut rest) = result.next.filter(|_| began.elapsed() < REQUEST_TIME_TARGET) {
            let (found, next) = match self.find_erasable(name, erasure, rest, result).await {
                Ok(step) => step,
                Err(why) => return end_early(result, why),
            };
            let (found, next) = self.up_to_one_sealed_page(rest.channel, found, next);
            let is_own = Some(rest.channel) == own;
            let mut count = found.count();
            if !result.dry_run && (count > 0 || is_first) {
                count = match self.erase(rest.channel, erasure, found).await {
                    Ok(count) => count,
                    Err(why) if why.code == Code::TenureLost => return Err(why),
                    Err(why) => return end_early(result, why),
                };
                self.webhook_handle().delete_texts(name);
                self.await_sealing(records_max.saturating_add(RECORDS_ADDED_MAX)).await;
            }
            is_first = false;
            *(if is_own { &mut result.erased } else { &mut result.dead_letters }) += count;
            rest.from = next;
            result.next = self.advance(rest, if is_own { &letters } else { name });
        }
        Ok(())
    }

    /// The rest of a search, or else the next one, which is in the `other` channel.
    fn advance(&self, rest: ErasureCursor, other: &Name) -> Option<ErasureCursor> {
        if rest.from < rest.end {
            return Some(rest);
        }
        let searches = rest.searches.saturating_add(1);
        let next = self.whole(other).filter(|_| searches < SEARCHES)?;
        Some(ErasureCursor { from: rest.previous_end, searches, previous_end: rest.end, ..next })
    }

    /// Leaves later events to the next step, because a command needs all its pages in memory at once. A search finds
    /// events of many sealed pages if those have copies of their records.
    fn up_to_one_sealed_page(
        &self,
        channel: ChannelId,
        found: SeqRanges,
        next: Seq,
    ) -> (SeqRanges, Seq) {
        let last = self.replica().read(|machine| {
            let channel = machine.channel(channel)?;
            let mut seqs = found.iter().flat_map(|range| range.first..=range.last);
            seqs.find_map(|seq| Some(channel.sealed_at(seq)?.page.range.last))
        });
        match last.filter(|last| found.next_from(last + 1).is_some()) {
            Some(last) => (found.within(SeqRange { first: 0, last }), last + 1),
            None => (found, next),
        }
    }

    fn whole(&self, name: &Name) -> Option<ErasureCursor> {
        self.replica().read(|machine| machine.channel_by_name(name).map(all_events))
    }

    /// The first events that match, and where the search goes on.
    async fn find_erasable(
        &self,
        name: &Name,
        erasure: &Erasure,
        ErasureCursor { channel, from, end, .. }: ErasureCursor,
        result: &mut Erased,
    ) -> Result<(SeqRanges, Seq), Rejection> {
        let filter = match erasure {
            Erasure::Filter(filter) => filter,
            Erasure::Key(key) => {
                check_key(key)?;
                let found =
                    self.replica().keys().events(channel, key, from..end, usize::MAX).await?;
                let unreadable = found.unreadable.into_iter();
                result
                    .unreadable
                    .extend(unreadable.map(|(seq, why)| UnreadableEvent::new(seq, why)));
                return Ok((found.events.iter().map(|(seq, ..)| *seq).collect(), found.next));
            }
            _ => return Err(Rejection::new(Code::BadRequest, "this node cannot erase by that")),
        };
        let filter: Filter = filter.trim().parse()?;
        let (candidates, origin, is_own) = self.replica().read(|machine| {
            let named = find_channel(machine, name)?;
            let searched = machine.channel(channel).unwrap_or(named);
            let candidates =
                Candidates::new(machine, searched, self.origin(searched), None, from..end);
            Ok::<_, Rejection>((candidates, self.origin(named), searched.id() == named.id()))
        })?;
        let read = self.scan(candidates, Criteria::default()).await?;
        result.unreadable.extend(read.unreadable);
        let mut errors = result.filter_errors.clone();
        let (found, errors, names) = off_runtime(move || {
            let (mut found, names) = (SeqRanges::new(), Names::read_by(&filter));
            for event in &read.events {
                // A dead letter is judged as its original, because a default id or sequence would name another event.
                let original = event.dead_letter.as_ref().filter(|_| !is_own);
                let seq = original.map_or(event.seq, |letter| letter.seq);
                let subject = Subject::new(&event.event, &origin, seq);
                names.search(&subject);
                let evaluation = filter.evaluate(&subject);
                if evaluation.passes() {
                    found.insert(event.seq);
                }
                // An event that lacks the value is not among those that are meant.
                if let Some(error) = evaluation.error.filter(|error| !error.is_unknown()) {
                    count_error(&mut errors, seq, &error);
                }
            }
            (found, errors, names)
        })
        .await?;
        result.filter_errors = errors;
        if names.searched() > 0 {
            let unseen = Vec::from_iter(names.unseen().map(String::from));
            let so_far = result.unseen_names.get_or_insert_with(|| unseen.clone());
            so_far.retain(|name| unseen.contains(name));
        }
        Ok((found, read.next))
    }

    /// Erases these events, and returns how many of them the channel still had.
    async fn erase(
        &self,
        channel: ChannelId,
        erasure: &Erasure,
        found: SeqRanges,
    ) -> Result<u64, Rejection> {
        let command = command(channel, erasure, found);
        let replica = self.replica();
        if let Some(lack) = replica.lacks_room()
            && replica.read(|machine| machine.page_needed_by(&command)).is_some()
        {
            let message = format!(
                "erasing old events writes their page anew, and the disks are short: {lack}"
            );
            return Err(Rejection::new(Code::StorageFailed, message)
                .hint("free some space, and repeat the erasure; see docs/operate/disk-full.md"));
        }
        let count = match self.submit(command).await? {
            Reply::Settled(answer) => answer.settled,
            other => return Err(unexpected_reply(&other)),
        };
        for proxy in
            replica.read(|machine| Vec::from_iter(machine.proxies(channel).map(|of| of.id())))
        {
            self.delivery().purged(proxy).await;
        }
        Ok(count)
    }

    fn records_in_memory(&self) -> u64 {
        self.replica().read(|machine| machine.channels().map(Channel::records_in_memory).sum())
    }

    async fn await_sealing(&self, records_max: u64) {
        let began = Instant::now();
        while self.records_in_memory() > records_max && began.elapsed() < SEAL_WAIT_MAX {
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }
}

/// A refusal would say that nothing has changed. So what is done is reported, and the next request meets the cause.
fn end_early(result: &Erased, why: Rejection) -> Result<(), Rejection> {
    if result.erased + result.dead_letters > 0 { Ok(()) } else { Err(why) }
}

fn all_events(channel: &Channel) -> ErasureCursor {
    ErasureCursor {
        channel: channel.id(),
        from: 0,
        end: channel.next_seq(),
        searches: 0,
        previous_end: 0,
    }
}

fn command(channel: ChannelId, erasure: &Erasure, sequences: SeqRanges) -> Command {
    Command::EraseEvents { channel, sequences, is_by_key: matches!(erasure, Erasure::Key(_)) }
}

/// The places that are known to get copies of a channel's events. What the caller may not see has no name.
fn other_places(machine: &Machine, channel: &Channel, caller: &Principal) -> Vec<String> {
    let name = channel.name();
    let is_monitor = caller.meets(Need::Monitor);
    let named = |kind: &str, name: &dyn std::fmt::Display, is_visible: bool| {
        if is_visible {
            format!("the {kind} '{name}'")
        } else {
            format!("a {kind} that you may not see")
        }
    };
    let of_channel = |other: &Name| named("channel", other, caller.meets(Need::View(other)));
    let mut places = vec!["backups that were made before".to_string()];
    for (url, _) in machine.archives() {
        places
            .push(format!("{}, until it is pruned", named("continuous archive", url, is_monitor)));
    }
    for bridge in machine.bridges() {
        for leg in bridge.spec().legs.iter().filter(|leg| leg.local == *name) {
            let how = if leg.way == Direction::Export { "gets" } else { "sends" };
            let bridge = named("bridge", bridge.name(), is_monitor);
            places.push(format!("the cluster that {how} these events over {bridge}"));
        }
    }
    let is_exported =
        machine.bridges().flat_map(|bridge| &bridge.spec().legs).any(|leg| leg.local == *name);
    for proxy in machine.proxies(channel.id()) {
        if let Some(target) = proxy.qos().dead_letter_channel() {
            places.push(format!(
                "{}, which gets the dead letters of proxy '{}'",
                of_channel(target),
                proxy.name()
            ));
        }
        if machine.webhook(proxy.id()).is_some() {
            places.push(format!("the receiver of the webhook '{}'", proxy.name()));
        }
        if is_of_bridge(proxy.name()) && !is_exported {
            places.push(format!(
                "the cluster that imports these events through proxy '{}'",
                proxy.name()
            ));
        }
    }
    let results = aqueduct_client::unstable::results::channel_of(name);
    if let Some(results) = results.filter(|results| machine.channel_by_name(results).is_some()) {
        places.push(format!("{}, which has the results of the jobs", of_channel(&results)));
    }
    places.dedup();
    places
}
