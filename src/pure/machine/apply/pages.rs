//! The commands that seal, load and copy from pages, and the refusal of other commands that need a sealed page.

use std::sync::Arc;

use bytes::{BufMut, Bytes};

use super::step::Answer;
use crate::machine::old_rules::OldRule;
use crate::machine::rejections::unknown_channel;
use crate::machine::{Channel, Command, Machine, Page, Publish, RecordCopies, Reply, events};
use crate::planted::{Bug, planted};
use crate::types::{
    ChannelId, Code, Event, EventBytes, LaneId, Name, PayloadKey, ProxyId, Rejection, Seq,
    SeqRange, SeqRanges, Start, Timestamp, limits,
};

crate::machine::commands! { |machine, place|
    SealPage { channel, range, keep, records } => {
        run: machine.seal_page(place.payload_key(), (*channel, *range), keep, records.as_deref()),
        since: 17, size: About(records.as_ref().map_or(0, |records| records.events.len())), page: None,
        protection: Ok(()), removes: None, stores: [Hashes(*records)], best_effort: None,
    }
    LoadPage { channel, first, records } => {
        run: machine.load_page(*channel, *first, records),
        since: 17, size: About(records.len()), page: None, protection: Ok(()), removes: None, stores: [Hashes(*records)],
        best_effort: None,
    }
    CopyRecords(copies) => {
        run: machine.copy_records(copies),
        since: 18, size: Encoded, page: None, protection: Ok(()), removes: None, stores: [Hashes], best_effort: None,
    }
}

impl Channel {
    /// The command that seals a range: with its records, unless it is a loaded page.
    #[doc(hidden)]
    pub fn seal_command(&self, range: SeqRange, keep: SeqRanges) -> Option<Command> {
        let channel = self.id();
        if self.can_seal_again(range) {
            return Some(Command::SealPage { channel, range, keep, records: None });
        }
        let payload = Event::of_body(self.slots.records(range)).encode().ok()?;
        let mut block = Vec::with_capacity(4 + payload.len());
        block.put_u32_le(payload.len() as u32);
        block.put_slice(payload.as_bytes());
        let publish = Publish {
            channel,
            lane: LaneId::default(),
            epoch: 0,
            first_sequence: 0,
            count: 1,
            events: block.into(),
        };
        Some(Command::SealPage { channel, range, keep, records: Some(Box::new(publish)) })
    }
}

impl Machine {
    /// All pages, sealed or loaded, each with its channel.
    pub fn pages(&self) -> impl Iterator<Item = (ChannelId, &Page)> {
        self.channels()
            .flat_map(|channel| channel.slots.pages.all().map(move |page| (channel.id(), page)))
    }

    fn seal_page(
        &mut self,
        key: PayloadKey,
        (id, range): (ChannelId, SeqRange),
        keep: &SeqRanges,
        records: Option<&Publish>,
    ) -> Answer {
        let channel = self.channel(id).ok_or_else(unknown_channel)?;
        let page = match records {
            None => channel.slots.loaded_page(range).cloned(),
            Some(publish) => body_of(publish)
                .filter(|_| channel.can_seal())
                .and_then(|records| channel.slots.new_page(key, range, &records)),
        };
        let may_seal = |_: &Page| {
            !channel.slots.level.follows(OldRule::DelayedEventsPreventSealing)
                || channel.last_start_in(range) <= self.stamp
        };
        let Some(page) = page.filter(may_seal) else {
            let message = format!(
                "events {} to {} of channel '{}' have changed, or cannot be sealed",
                range.first,
                range.last,
                channel.name()
            );
            return Err(Rejection::new(Code::Fenced, message));
        };
        // A decoded entry may hold ranges that overlap.
        let keep: SeqRanges = keep.iter().collect();
        let channel = Arc::make_mut(self.channels.get_mut(&id).ok_or_else(unknown_channel)?);
        channel.slots.seal(page, &keep, self.stamp);
        self.touched.insert(id);
        Ok(Reply::Done)
    }

    fn load_page(&mut self, id: ChannelId, first: Seq, records: &[u8]) -> Answer {
        let channel = self.channels.get_mut(&id).ok_or_else(unknown_channel)?;
        if channel.sealed_at(first).is_none() {
            return Ok(Reply::Done);
        }
        let channel = Arc::make_mut(channel);
        if !channel.slots.load(first, records) {
            let name = channel.name();
            let message = format!("these are not the records of event {first} of channel '{name}'");
            return Err(Rejection::new(Code::Fenced, message));
        }
        channel.trim(self.stamp);
        self.touched.insert(id);
        Ok(Reply::Done)
    }

    fn copy_records(&mut self, copies: &RecordCopies) -> Answer {
        let channel = self.channels.get_mut(&copies.channel).ok_or_else(unknown_channel)?;
        Arc::make_mut(channel).slots.copy(copies, self.stamp);
        Ok(Reply::Done)
    }

    /// A channel and a sequence in a sealed page whose records the command needs, if there is one. The
    /// machine refuses such a command, so the leader loads the page first.
    pub fn page_needed_by(&self, command: &Command) -> Option<(ChannelId, Seq)> {
        command.facts().page?(self)
    }

    /// The sealed page in which a start by time lies.
    pub(super) fn page_of_start(&self, id: ChannelId, start: Start) -> Option<(ChannelId, Seq)> {
        Some((id, self.channel(id)?.page_of_start(self.calendar().log_start(start))?))
    }

    /// The same, unless the channel has a proxy of this name.
    pub(super) fn page_of_new_proxy(
        &self,
        id: ChannelId,
        name: &Name,
        start: Start,
    ) -> Option<(ChannelId, Seq)> {
        let is_new = self.channel(id)?.proxy(name).is_none();
        self.page_of_start(id, start).filter(|_| is_new)
    }

    /// The first event of a range that is pending for the proxy and has no record in memory.
    pub(super) fn first_sealed(&self, id: ProxyId, range: SeqRange) -> Option<(ChannelId, Seq)> {
        if planted(Bug::SealedLetterDropped) {
            return None;
        }
        let proxy = self.proxy(id)?;
        let channel = self.channel(proxy.channel())?;
        let pages = channel.sealed_from(range.first).map(|sealed| sealed.page.range);
        let pending = pages.take_while(|page| page.first <= range.last).flat_map(|page| {
            proxy.settled.unsettled(page.first.max(range.first), page.last.min(range.last))
        });
        let seq =
            pending.flat_map(|run| run.first..=run.last).find(|seq| channel.is_sealed(*seq))?;
        Some((channel.id(), seq))
    }

    /// Refuses a command that needs a sealed page.
    pub(super) fn check_pages(&self, command: &Command) -> Result<(), Rejection> {
        let Some((_, seq)) = self.page_needed_by(command) else { return Ok(()) };
        let message = format!("the records around event {seq} have to be read from disk first");
        Err(Rejection::new(Code::Overloaded, message).hint("try again"))
    }

    /// A sequence in the sealed page before which trimming has had to stop, for the channel's limits or for
    /// a quota.
    pub(crate) fn page_to_trim(&self, channel: &Channel, now: Timestamp) -> Option<Seq> {
        let start = channel.history_start();
        channel.sealed_at(start)?;
        let mut excesses = self.quotas_of(channel.id()).filter_map(|quota| quota.excess_history());
        (channel.overdue_page(now).is_some() || excesses.any(|(id, _)| id == channel.id()))
            .then_some(start)
    }

    /// Sequences in the sealed pages at which move tasks wait.
    pub(crate) fn pages_to_move(&self) -> impl Iterator<Item = (ChannelId, Seq)> {
        self.running_moves().filter_map(|(proxy, end)| {
            let first = self.next_unsettled(proxy, 0)?;
            self.first_sealed(proxy, SeqRange { first, last: end.saturating_sub(1) }).filter(
                // Events that are leased or have not started may lie before it.
                |(_, seq)| seq - first <= super::moves::VISITS_MAX as u64,
            )
        })
    }
}

/// The records in the payload of a `SealPage`.
fn body_of(publish: &Publish) -> Option<Bytes> {
    let payload = events(publish).next().filter(|_| publish.count == 1)?;
    Some(EventBytes::check(payload, limits::EVENT_BYTES_CEILING).ok()?.body())
}
