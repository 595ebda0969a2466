//! The writing half of a session: loads payloads and writes the outbox's items as frames, in order.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aqueduct_client::unstable::{Room, Taken};
use futures::{FutureExt, Stream, StreamExt, stream};
use tokio::io::AsyncWrite;

use super::authz::Caller;
use super::machine_view::MachineView;
use super::moves::{AttachedProxies, moved_error};
use super::protocol::goodbye;
use super::serve::End;
use crate::core::delivery::{
    Cluster, ConsumerId, Handle, Heads, Outbox, Outgoing, Request, SessionId,
};
use crate::core::dispatch;
use crate::core::machine::{Calendar, Machine, is_of_bridge};
use crate::support::env::Runtime;
use crate::support::log::error;
use crate::support::planted::{Bug, planted};
use crate::transport::{FrameError, FrameWriter};
use crate::types::{
    ChannelId, Code, Payload, PayloadKey, Rejection, Seq, SeqRange, Timestamp, limits,
};
use crate::wire::{
    Backlog, Closed, DeadLetter, Deliver, Delivery, Gap, Moved, Pong, Predecessors, ServerMessage,
};

/// Approximate bytes of a delivery, without its event.
const HEAD_BYTES: usize = 48;
/// Frames whose payloads are loaded at a time: one is read from the disk while another is written.
const FRAMES_LOADING: usize = 2;
/// The pause between attempts to take room for a large delivery.
const ROOM_PAUSE: Duration = Duration::from_millis(10);
/// The number of checks for write progress within [`limits::SESSION_STALL_MS`].
const STALL_CHECKS: u32 = 5;

/// Writes what waits in the outbox.
pub(super) struct Writer<W, C, E> {
    pub frames: FrameWriter<W>,
    /// The node's memory for requests, if large deliveries count towards it.
    pub room: Option<Room>,
    pub outbox: Outbox,
    pub cluster: C,
    pub delivery: Handle,
    pub session: SessionId,
    pub env: E,
    pub caller: Option<Arc<Caller>>,
    pub proxies: AttachedProxies,
    /// Unreadable payloads that were logged: each is logged once, not at every retry.
    pub unreadable: BTreeSet<PayloadKey>,
    /// The plain subscribers that are being detached before an event which cannot be read for now. They get
    /// nothing more, and resume there.
    pub interrupted: BTreeSet<u32>,
}

impl<W: AsyncWrite + Unpin, C: Cluster, E: Runtime> Writer<W, C, E> {
    /// Runs until the outbox is finished and everything is written, or the client is lost.
    pub async fn run(&mut self) -> End {
        loop {
            let items = self.outbox.take().await;
            if items.is_empty() {
                return End::PeerGone;
            }
            if self.outbox.overflowed() {
                return End::Stalled;
            }
            for item in items {
                let written = match item {
                    Outgoing::Deliver(Heads { consumer, .. })
                    | Outgoing::Message(
                        ServerMessage::Gap(Gap { consumer, .. })
                        | ServerMessage::Backlog(Backlog { consumer, .. }),
                    ) if self.interrupted.contains(&consumer) => Ok(()),
                    Outgoing::Message(ServerMessage::Closed(closed)) => self.close(closed).await,
                    Outgoing::Message(message) => self.feed(&message).await,
                    Outgoing::Deliver(heads) => self.deliver(heads).await,
                };
                if let Err(end) = written {
                    return end;
                }
            }
            if let Err(end) = self.flush().await {
                return end;
            }
        }
    }

    /// Passes on the end of a consumer, and says if a move of its proxy is the cause.
    async fn close(&mut self, mut closed: Closed) -> Result<(), End> {
        let consumer = closed.consumer;
        if self.interrupted.remove(&consumer) && closed.reason.is_none() {
            let message =
                "the next event cannot be read, and a member that does not answer may have it";
            closed.reason =
                Some(Rejection::new(Code::StorageFailed, message).hint("bring that member back"));
            self.outbox.note_closed(consumer);
        }
        if let Some(reason) = &mut closed.reason
            && let Some(proxy) = self.proxies.remove(consumer)
            && reason.code == Code::UnknownProxy
            && let Some(first_id) =
                self.cluster.read(|machine| proxy.first_id(&MachineView(machine)))
        {
            *reason = moved_error();
            self.feed(&Moved { consumer, first_id }.into()).await?;
        }
        self.feed(&closed.into()).await
    }

    /// Buffers a message, and flushes once the buffer reaches its target size.
    async fn feed(&mut self, message: &ServerMessage) -> Result<(), End> {
        let (what, refused) = match message {
            ServerMessage::SettleConfirmed(answer) => ("Settle", answer.refused.as_ref()),
            ServerMessage::Transacted(answer) => ("Transact", answer.refused.as_ref()),
            _ => ("", None),
        };
        if let (Some(refusal), Some(caller)) = (refused, &self.caller)
            && refusal.code == Code::NotAllowed
        {
            caller.log_refusal(what, refusal);
        }
        self.frames.feed(message.encode().into()).map_err(End::Broken)?;
        match self.frames.pending_bytes() >= limits::FRAME_BYTES_TARGET {
            true => self.flush().await,
            false => Ok(()),
        }
    }

    /// Writes the buffer for as long as the client makes any progress: a large event can take
    /// minutes on a slow link.
    async fn flush(&mut self) -> Result<(), End> {
        let pause = Duration::from_millis(limits::SESSION_STALL_MS) / STALL_CHECKS;
        let mut still = 0;
        while still < STALL_CHECKS {
            let before = self.frames.pending_bytes();
            tokio::select! { biased;
                flushed = self.frames.flush() => return flushed.map_err(|error| match error {
                    FrameError::Io(_) => End::PeerGone,
                    other => End::Broken(other),
                }),
                () = self.env.sleep(pause) => {}
            }
            still = if self.frames.pending_bytes() < before { 0 } else { still + 1 };
        }
        Err(End::Stalled)
    }

    /// Writes deliveries in as many frames as they need.
    async fn deliver(&mut self, mut heads: Heads) -> Result<(), End> {
        if planted(Bug::MemoryFirst) {
            heads.events.sort_by_key(|event| self.cluster.cached_payload(event.key).is_none());
        }
        let _room = self.room_for(&heads.events).await?;
        let cluster = self.cluster.clone();
        let frames = stream::iter(frames(std::mem::take(&mut heads.events)));
        let loading = frames.map(|frame| load(cluster.clone(), frame));
        let mut loaded = pin!(loading.buffered(FRAMES_LOADING));
        while let Some((frame, payloads)) = self.next_loaded(&mut loaded).await? {
            if heads.proxy.is_some() || payloads.iter().all(Result::is_ok) {
                self.write_frame(&heads, &frame, payloads).await?;
            } else if !self.write_with_gaps(&heads, &frame, &payloads).await? {
                break;
            }
        }
        Ok(())
    }

    /// Waits for the memory to load and write these events, unless they fit into one ordinary frame. All other
    /// answers are behind them, so the session ends if that takes too long. Leaving them out would break their order.
    async fn room_for(&mut self, events: &[dispatch::Delivery]) -> Result<Option<Taken>, End> {
        let (all, frame) =
            events.iter().fold((0, limits::FRAME_BYTES_TARGET), |(all, frame), event| {
                (all + event.size as usize, frame.max(event.size as usize))
            });
        let Some(room) = self.room.as_ref().filter(|_| all > limits::FRAME_BYTES_TARGET) else {
            return Ok(None);
        };
        let (mut taken, env) = (room.enter(), self.env.clone());
        let waiting = async move {
            let end = env.monotonic() + Duration::from_millis(limits::SESSION_STALL_MS);
            loop {
                match taken.fit_answer(all.min((FRAMES_LOADING + 1) * frame)) {
                    Ok(()) => return Ok(taken),
                    Err(why) if env.monotonic() >= end => return Err(why),
                    Err(_) => env.sleep(ROOM_PAUSE).await,
                }
            }
        };
        let mut waiting = pin!(waiting.into_stream());
        let reason = match self.next_loaded(&mut waiting).await?.transpose() {
            Ok(taken) => return Ok(taken),
            Err(why) => Rejection::from(why),
        };
        self.feed(&goodbye(reason.clone())).await?;
        self.flush().await?;
        Err(End::Closed(reason))
    }

    /// Writes a plain subscriber's events and gaps in their order. Returns false if it was interrupted.
    async fn write_with_gaps(
        &mut self,
        heads: &Heads,
        mut frame: &[dispatch::Delivery],
        payloads: &[Result<Payload, String>],
    ) -> Result<bool, End> {
        for run in payloads.chunk_by(|a, b| a.is_ok() == b.is_ok()) {
            let Some(part) = frame.split_off(..run.len()) else { break };
            let damaged: Vec<PayloadKey> = self.cluster.read(|machine| {
                let channel = machine.channel(heads.channel).filter(|_| run[0].is_err());
                let retained =
                    part.iter().filter(|event| channel.is_some_and(|of| of.has_payload(event.seq)));
                retained.map(|event| event.key).collect()
            });
            let cluster = self.cluster.clone();
            if !damaged.is_empty()
                && self.next_loaded(&mut cluster.are_lost(damaged).into_stream()).await?
                    != Some(true)
            {
                self.interrupted.insert(heads.consumer);
                let consumer = ConsumerId { session: self.session, handle: heads.consumer };
                self.delivery.ask(Request::Detach { consumer }).await;
                return Ok(false);
            }
            self.write_frame(heads, part, run.to_vec()).await?;
        }
        Ok(true)
    }

    async fn write_frame(
        &mut self,
        heads: &Heads,
        frame: &[dispatch::Delivery],
        payloads: Vec<Result<Payload, String>>,
    ) -> Result<(), End> {
        let origins = match heads.dead_letters {
            true => self.cluster.read(|machine| dead_letter_origins(machine, heads.channel, frame)),
            false => BTreeMap::new(),
        };
        let (mut message, missing) = assemble(heads, frame, payloads, origins);
        if frame.iter().any(|delivery| delivery.again) {
            identify_replays(&self.cluster, heads.channel, &mut message.events);
        }
        if !message.events.is_empty() {
            let (earlier, calendar) = self
                .cluster
                .read(|machine| (predecessors(machine, heads, frame), calendar(machine, heads)));
            if calendar != Calendar::default() {
                for delivery in &mut message.events {
                    delivery.accepted = calendar.date(delivery.accepted);
                }
            }
            if let Some(earlier) = earlier {
                self.feed(&earlier.into()).await?;
            }
            self.send_backlog(heads, &calendar).await?;
            self.feed(&ServerMessage::Deliver(message)).await?;
        }
        if !missing.is_empty() {
            self.report_unreadable(heads, missing).await?;
        }
        Ok(())
    }

    /// Waits for payloads from disk or from a repair, after flushing earlier frames. Answers to
    /// pings are stuck behind the wait, so it sends unsolicited pongs. Otherwise the client would
    /// disconnect, and all its deliveries would count as failed attempts.
    async fn next_loaded<T>(
        &mut self,
        loaded: &mut (impl Stream<Item = T> + Unpin),
    ) -> Result<Option<T>, End> {
        if let Some(next) = loaded.next().now_or_never() {
            return Ok(next);
        }
        loop {
            self.flush().await?;
            tokio::select! { biased;
                next = loaded.next() => return Ok(next),
                () = self.env.sleep(Duration::from_millis(limits::SIGN_OF_LIFE_MS)) => {}
            }
            self.feed(&Pong { nonce: 0 }.into()).await?;
        }
    }

    /// Sends the backlog of a durable proxy.
    async fn send_backlog(&mut self, heads: &Heads, calendar: &Calendar) -> Result<(), End> {
        let Some(id) = heads.proxy else { return Ok(()) };
        let (consumer, channel) = (heads.consumer, heads.channel);
        let backlog = self.cluster.read_pair(|machines| {
            let machine = machines.of(channel);
            let proxy = machine.proxy(id)?;
            let (settled_below, pending) = (proxy.floor(), machine.pending(proxy));
            let now = calendar.date(self.cluster.now());
            let ack_wait_ms = proxy.service().ack_wait_ms;
            let spared_bytes = machine.spared_bytes(id);
            Some(Backlog { consumer, settled_below, pending, now, ack_wait_ms, spared_bytes })
        });
        match backlog {
            Some(backlog) => self.feed(&backlog.into()).await,
            None => Ok(()),
        }
    }

    /// Unreadable events: a durable proxy gets them again later, a plain subscriber is told that
    /// it missed them.
    async fn report_unreadable(
        &mut self,
        heads: &Heads,
        missing: Vec<(dispatch::Delivery, String)>,
    ) -> Result<(), End> {
        for (delivery, error) in &missing {
            let retained = |machine: &Machine| {
                machine.channel(heads.channel).is_some_and(|c| c.has_payload(delivery.seq))
            };
            if !self.cluster.read(retained) {
                // The event was settled and freed after it was queued, which is no error.
                continue;
            }
            if self.unreadable.len() >= limits::FRAME_EVENTS_MAX {
                self.unreadable.clear();
            }
            if self.unreadable.insert(delivery.key) {
                let (channel, seq, key) = (heads.channel, delivery.seq, delivery.key);
                error!(%channel, seq, %key, %error, "an event's payload cannot be read");
            }
        }
        if heads.proxy.is_none() {
            for (delivery, _) in &missing {
                let missed = SeqRange::one(delivery.seq);
                self.feed(&Gap { consumer: heads.consumer, missed }.into()).await?;
            }
        }
        let consumer = ConsumerId { session: self.session, handle: heads.consumer };
        let bytes = missing.iter().map(|(delivery, _)| u64::from(delivery.size)).sum();
        let sequences = missing.iter().map(|(delivery, _)| delivery.seq).collect();
        let proxy = heads.proxy;
        self.delivery.ask(Request::Unreadable { consumer, proxy, sequences, bytes }).await;
        Ok(())
    }
}

/// Names the earlier clusters, if one of them accepted an event of the frame.
fn predecessors(
    machine: &Machine,
    heads: &Heads,
    frame: &[dispatch::Delivery],
) -> Option<Predecessors> {
    let clusters = machine.channel(heads.channel)?.predecessors();
    let (last, _) = clusters.last()?;
    frame
        .iter()
        .any(|delivery| delivery.seq <= *last)
        .then(|| Predecessors::new(heads.consumer, clusters.to_vec()))
}

/// The calendar of the times that a consumer is told. A bridge gets the log's time, by which it
/// recognizes repeats. A proxy that is gone may have been a bridge's.
fn calendar(machine: &Machine, heads: &Heads) -> Calendar {
    let may_be_bridge = |id| {
        let proxy = machine.proxy(id).or_else(|| machine.moved_proxy(id));
        proxy.is_none_or(|proxy| is_of_bridge(proxy.name()))
    };
    if machine.was_time_set() && !heads.proxy.is_some_and(may_be_bridge) {
        machine.calendar()
    } else {
        Calendar::default()
    }
}

/// Loads the payloads of one frame, from the cache if all are there and otherwise from storage.
async fn load(
    cluster: impl Cluster,
    frame: Vec<dispatch::Delivery>,
) -> (Vec<dispatch::Delivery>, Vec<Result<Payload, String>>) {
    let cached = |delivery: &dispatch::Delivery| cluster.cached_payload(delivery.key).map(Ok);
    if let Some(payloads) = frame.iter().map(cached).collect() {
        return (frame, payloads);
    }
    let mut payloads = cluster.payloads(frame.iter().map(|delivery| delivery.key).collect()).await;
    payloads.resize_with(frame.len(), || Err("storage returned no result for it".to_string()));
    (frame, payloads)
}

/// Splits deliveries into frames.
fn frames(events: Vec<dispatch::Delivery>) -> impl Iterator<Item = Vec<dispatch::Delivery>> {
    let mut events = events.into_iter();
    std::iter::from_fn(move || {
        let count = frame_events(events.as_slice());
        (count > 0).then(|| events.by_ref().take(count).collect())
    })
}

/// How many of these events go into one frame: at least one, if there is one.
fn frame_events(events: &[dispatch::Delivery]) -> usize {
    let mut bytes = 0;
    let fits = events.iter().take(limits::FRAME_EVENTS_MAX).take_while(|delivery| {
        bytes += delivery.size as usize + HEAD_BYTES;
        bytes <= limits::FRAME_BYTES_TARGET
    });
    fits.count().max(1).min(events.len())
}

/// Builds the message from the readable events, and returns the unreadable ones separately.
fn assemble(
    heads: &Heads,
    frame: &[dispatch::Delivery],
    payloads: Vec<Result<Payload, String>>,
    mut origins: BTreeMap<Seq, DeadLetter>,
) -> (Deliver, Vec<(dispatch::Delivery, String)>) {
    let mut events = Vec::with_capacity(frame.len());
    let mut missing = Vec::new();
    for (head, payload) in frame.iter().zip(payloads) {
        match payload {
            Ok(Payload { lane, sequence, event, .. }) => events.push(Delivery {
                seq: head.seq,
                tenure: heads.tenure,
                lane,
                sequence,
                delivery: head.delivery,
                maybe_redelivered: head.maybe_redelivered,
                fencing: head.fencing,
                accepted: head.accepted,
                dead_letter: origins.remove(&head.seq).map(Box::new),
                // These three are sent in a separate `Backlog` message.
                settled_below: 0,
                pending: 0,
                now: Timestamp(0),
                event: match (head.again, heads.dead_letters) {
                    // A replayed event's start and stop times no longer apply.
                    (true, _) => event.untimed().undated(),
                    // A dead letter is a new event, which a bridge must not drop as a duplicate.
                    (_, true) => event.undated(),
                    _ => event,
                },
            }),
            Err(error) => missing.push((*head, error)),
        }
    }
    (Deliver { consumer: heads.consumer, tenure: heads.tenure, events }, missing)
}

/// Gives replayed dead letters the CloudEvents `source` and `id` of their first publication.
fn identify_replays(cluster: &impl Cluster, id: ChannelId, deliveries: &mut [Delivery]) {
    let cluster_id = cluster.cluster_id();
    let found = cluster.read(|machine| {
        let channel = machine.channel(id)?;
        let firsts = deliveries.iter().map(|delivery| channel.first_seq_of_replay(delivery.seq));
        Some((channel.event_origin(cluster_id), firsts.collect::<Vec<_>>()))
    });
    let Some((origin, firsts)) = found else { return };
    for (delivery, first) in deliveries.iter_mut().zip(firsts) {
        delivery.event = origin.delivered(delivery.event.clone(), delivery.seq, first);
    }
}

/// The origin of each dead letter in the frame.
fn dead_letter_origins(
    machine: &Machine,
    channel: ChannelId,
    frame: &[dispatch::Delivery],
) -> BTreeMap<Seq, DeadLetter> {
    let Some(channel) = machine.channel(channel) else { return BTreeMap::new() };
    let letter = |delivery: &dispatch::Delivery| {
        let letter = channel.dead_letter(delivery.seq)?;
        // If the origin was deleted, fall back on the dead-letter channel's name.
        let origin = machine.channel(letter.channel).unwrap_or(channel);
        let letter = DeadLetter {
            channel: origin.name().clone(),
            proxy: letter.proxy_name.clone(),
            seq: letter.seq,
            attempts: letter.attempts,
            reason: letter.reason.clone(),
        };
        Some((delivery.seq, letter))
    };
    frame.iter().filter_map(letter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Event, LaneId, Route, Tenure};

    /// The next cluster takes an event by its first place once: copies of it are to have none.
    #[test]
    fn letters_and_replays_are_events_of_their_own() {
        let route = Route { accepted: Timestamp(5), ..Route::plain(&[8], 3, 1) };
        let event = Event { route: Some(route), ..Event::of_body("x") }.encode().unwrap();
        for (dead_letters, again, is_known) in
            [(false, false, true), (true, false, false), (false, true, false)]
        {
            let key = PayloadKey { index: 1, position: 0 };
            let head = dispatch::Delivery {
                seq: 7,
                key,
                size: 1,
                delivery: 1,
                maybe_redelivered: false,
                again,
                accepted: Timestamp(9),
                fencing: 0,
            };
            let heads = Heads {
                consumer: 1,
                tenure: Tenure(1),
                proxy: None,
                channel: ChannelId(1),
                dead_letters,
                events: vec![head],
                batch_max: 3,
            };
            let payload = Payload {
                lane: LaneId::default(),
                sequence: 1,
                accepted: Timestamp(2),
                event: event.clone(),
            };
            let (sent, _) = assemble(&heads, &heads.events, vec![Ok(payload)], BTreeMap::new());
            let place = sent.events[0].event.route().and_then(|route| route.first_place());
            assert_eq!((sent.events[0].accepted, place.is_some()), (Timestamp(9), is_known));
        }
    }
}
