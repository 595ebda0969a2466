//! The reference model of how a channel takes one event, wherever it comes from.

use super::{Model, refuse};
use crate::machine::{Publish, Tally, events};
use crate::types::{
    ChannelId, Code, DedupKey, EventQos, EventType, Name, PayloadKey, Placement, Qos, QosKey,
    Rejection, Seq, Side, Timestamp, TypeRef,
};

impl Model {
    /// The pending events that take room.
    pub fn queued(&self, id: ChannelId) -> Tally {
        let channel = &self.channels[&id];
        let mut tally = Tally::default();
        for seq in self.waited(id).difference(&channel.allowance) {
            tally.add(channel.events[*seq as usize - 1].1);
        }
        tally
    }

    /// The event of which this one is a duplicate, by its id or else by its subject.
    pub(super) fn original(&self, id: ChannelId, event: &[u8], acked: &[Seq]) -> Option<Seq> {
        let channel = &self.channels[&id];
        let dedup = DedupKey::read(event);
        let window = QosKey::DEDUP_WINDOW.resolve(&[&channel.qos]) as u64;
        let same = channel.keys.iter().rev().find(|(known, ..)| Some(*known) == dedup);
        let seen = same.filter(|(.., accepted)| accepted.plus_millis(window) > self.stamp);
        let holder = self
            .holder_of_subject(id, event)
            .filter(|seq| !self.has_version_16 || !acked.contains(seq));
        seen.map(|(_, seq, _)| *seq).or(holder)
    }

    fn store(
        &mut self,
        id: ChannelId,
        event: (PayloadKey, u32),
        kind: EventType,
        passed: usize,
    ) -> Result<Seq, Rejection> {
        let queued = self.queued(id);
        if self.interested(id) && self.channels[&id].is_full(queued, event.1, passed) {
            let alone = queued.events == 0;
            return Err(refuse(if alone { Code::EventTooLarge } else { Code::ChannelFull }));
        }
        let waited = self.waited(id);
        let channel = self.channels.get_mut(&id).unwrap();
        channel.make_way(&kind, |seq| waited.contains(&seq));
        if !channel.takes_type(&kind) {
            return Err(refuse(Code::TooManyTypes));
        }
        channel.accept(event, kind, self.stamp);
        Ok(channel.next_seq() - 1)
    }

    /// Appends an event of another channel. Its id, subject and times count for nothing.
    pub(super) fn append_copy(
        &mut self,
        from: ChannelId,
        seq: Seq,
        to: ChannelId,
    ) -> Result<Seq, Rejection> {
        let source = &self.channels[&from];
        self.store(to, source.events[seq as usize - 1], source.types[seq as usize - 1].clone(), 0)
    }

    /// Appends a published event that is no duplicate. `supply` is the QoS of its lane and admin.
    pub(super) fn append(
        &mut self,
        id: ChannelId,
        key: PayloadKey,
        event: &[u8],
        supply: &[Qos; 2],
        passed: usize,
    ) -> Result<Seq, Rejection> {
        let seq = self.store(id, (key, event.len() as u32), TypeRef::read(event).into(), passed)?;
        let now = self.stamp;
        let interested = self.interested(id);
        let channel = self.channels.get_mut(&id).unwrap();
        let says = |property: QosKey| property.resolve(&[&supply[0], &supply[1], &channel.qos]);
        let timeout = says(QosKey::TIMEOUT) as u64;
        let stop = if timeout > 0 { now.plus_millis(timeout) } else { Timestamp(0) };
        channel.marks.insert(seq, (says(QosKey::PRIORITY) as i16, stop));
        channel.starts.insert(seq, Timestamp(0).plus_millis(EventQos::read(event).start_ms));
        channel.no_interest += u64::from(!interested);
        if let Some(dedup) = DedupKey::read(event) {
            let window = QosKey::DEDUP_WINDOW.resolve(&[&channel.qos]) as u64;
            channel.keys.push((dedup, seq, now));
            channel.keys.retain(|(.., accepted)| accepted.plus_millis(window) > now);
        }
        self.record_subject(id, seq, event);
        self.trim(id);
        self.forget_in(id);
        Ok(seq)
    }

    /// The QoS of events that come on no lane, if the channel takes such events now.
    pub(super) fn default_supply(&self, id: ChannelId) -> Result<[Qos; 2], Rejection> {
        let channel = self.channels.get(&id).ok_or(refuse(Code::UnknownChannel))?;
        let (admin, suspended) = &channel.admins[&(Side::Supplier, Name::default_admin())];
        if !channel.is_ordinary() {
            return Err(refuse(Code::NotAllowed));
        }
        if *suspended {
            return Err(refuse(Code::Suspended));
        }
        Ok([Qos::default(), admin.clone()])
    }

    /// Publishes one event of a schedule, or of a transaction that has `acked` these in its channel.
    pub(super) fn place(
        &mut self,
        key: PayloadKey,
        publish: &Publish,
        acked: &[Seq],
    ) -> Result<Placement, Rejection> {
        let id = publish.channel;
        let supply = self.default_supply(id)?;
        let event = events(publish).next().unwrap();
        if let Some(seq) = self.original(id, &event, acked) {
            return Ok(Placement::new(seq, true));
        }
        if self.exceeds_subjects(id, &event) {
            return Err(refuse(Code::ChannelFull));
        }
        let seq = self.append(id, key, &event, &supply, usize::from(!acked.is_empty()))?;
        self.skip_cancelled(id);
        Ok(Placement::new(seq, false))
    }
}
