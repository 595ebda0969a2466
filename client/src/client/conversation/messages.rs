//! Builds the conversation's outgoing messages and handles the incoming ones.

mod settlements;
mod subject;

use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use super::lane::{Lane, LaneOutput};
use super::{Conversation, Key, LaneIdentity, RequestPurpose};
use crate::client::ConnectionEvent;
use crate::types::{Code, Rejection, limits};
use crate::wire::all::features::UNSET_START;
use crate::wire::{
    Attach, AttachTarget, Attached, ClientMessage, CloseLane, Closed, Deliver, Detach,
    ExpiredOnArrival, Failed, Gap, LaneOpened, OpenLane, Poll, Polled, Publish, PublishAck,
    PullDone, Serve, ServerMessage, SettleConfirmed, Skip,
};

/// The description of a message that violates the protocol.
type ProtocolViolation = &'static str;

impl Conversation {
    /// The next message to send on the current connection. Call it until it returns `None` or the
    /// write buffer is full.
    pub fn transmit(&mut self, now: Duration) -> Option<ClientMessage> {
        let event_bytes_max = u64::from(self.welcome()?.event_bytes_max);
        let message = (self.claims.pop().map(ClientMessage::from))
            .or_else(|| self.next_settle(now))
            .or_else(|| self.ready.pop_front())
            .or_else(|| self.next_open(now))
            .or_else(|| self.next_consumer_message(now, event_bytes_max))
            .or_else(|| self.next_transaction(now))
            .or_else(|| self.next_publish(now))?;
        self.link.speaks(now);
        Some(message)
    }

    fn request(&mut self, asked: RequestPurpose) -> u32 {
        self.last_request = self.last_request.wrapping_add(1);
        self.asked.insert(self.last_request, asked);
        self.last_request
    }

    /// Ends a lane, and asks the server to forget it if there is a connection.
    pub(in crate::client) fn close_lane(&mut self, key: Key) {
        let can_ask = self.welcome().is_some();
        let Some(own) = self.lanes.get_mut(&key) else { return };
        if own.failed().is_none() {
            own.fail(Rejection::new(Code::ShuttingDown, "the publisher was closed"));
        }
        self.news.insert(key);
        if let Some(LaneIdentity { lane, epoch }) = own.identity().filter(|_| can_ask) {
            let request = self.request(RequestPurpose::CloseLane(key));
            self.ready.push_back(CloseLane::new(request, lane, epoch).into());
        }
    }

    /// Whether the answer to [`Self::close_lane`] may still come.
    pub(in crate::client) fn is_closing_lane(&self, key: Key) -> bool {
        self.ended().is_none()
            && self.asked.values().any(|asked| *asked == RequestPurpose::CloseLane(key))
    }

    fn next_open(&mut self, now: Duration) -> Option<ClientMessage> {
        loop {
            let due = |(_, at): &(&Key, &Duration)| **at <= now;
            let key = *self.lanes_to_ask.iter().find(due)?.0;
            self.lanes_to_ask.remove(&key);
            let Some(lane) = self.lanes.get(&key) else { continue };
            let Some(target) = lane.ask() else { continue };
            let mut left = self.lanes_left.iter().filter_map(|left| self.lanes.get(left));
            if !self.lanes_left.contains(&key) && left.any(|left| left.is_meant(lane, &target)) {
                // Let the previous handle's events go first: opening would fence them.
                self.lanes_to_ask.insert(key, now + self.link.pause(0));
                continue;
            }
            let (channel, admin) = (lane.channel().clone(), lane.admin());
            self.opener.attempt += 1;
            let opener = self.opener;
            let request = self.request(RequestPurpose::Lane(key));
            return Some(OpenLane { request, channel, target, opener, admin }.into());
        }
    }

    fn next_consumer_message(
        &mut self,
        now: Duration,
        event_bytes_max: u64,
    ) -> Option<ClientMessage> {
        let request = self.last_request.wrapping_add(1);
        let knows_unset = self.welcome().is_some_and(|welcome| UNSET_START.is_in(welcome.version));
        for (&key, consumer) in &mut self.consumers {
            if let Some((channel, mut target, mode)) = consumer.attach(now) {
                if !knows_unset && let AttachTarget::Durable { start, .. } = &mut target {
                    *start = start.or_new();
                }
                self.request(RequestPurpose::Attach(key));
                let (consumer, client) = (key.0, self.opener.client);
                return Some(Attach { request, consumer, channel, target, mode, client }.into());
            }
            if let Some(pull) = consumer.pull(request, key.0, now) {
                let message = consumer.named(pull).into();
                self.request(RequestPurpose::Pull(key));
                return Some(message);
            }
            if let Some(credit) = consumer.credit(key.0, event_bytes_max) {
                return Some(credit.into());
            }
        }
        None
    }

    /// Lanes take turns.
    fn next_publish(&mut self, now: Duration) -> Option<ClientMessage> {
        let frame_bytes = self.link.frame_bytes();
        let turn = |(&key, lane): (&Key, &mut Box<Lane>)| match lane.tell_of_source() {
            Some(identity) => Some((key, LaneOutput::Serve { identity })),
            None => Some((key, lane.say_at_most(frame_bytes, now)?)),
        };
        let (last, lanes) = (self.last_lane, &mut self.lanes.active);
        let later = lanes.range_mut((Excluded(last), Unbounded)).find_map(turn);
        let (key, said) = later.or_else(|| lanes.range_mut(..=last).find_map(turn))?;
        self.last_lane = key;
        Some(match said {
            LaneOutput::Publish {
                identity: LaneIdentity { lane, epoch },
                first_sequence,
                events,
            } => Publish::new(lane, epoch, first_sequence, events).into(),
            LaneOutput::Skip { identity: LaneIdentity { lane, epoch }, through } => {
                let request = self.request(RequestPurpose::Skip(key));
                Skip { request, lane, epoch, through }.into()
            }
            LaneOutput::Serve { identity: LaneIdentity { lane, epoch } } => {
                let request = self.request(RequestPurpose::Serve(key));
                Serve { request, lane, epoch }.into()
            }
            LaneOutput::Polled { identity: LaneIdentity { lane, epoch }, poll, count } => {
                Polled { lane, epoch, poll, count }.into()
            }
        })
    }

    /// Handles a message. A protocol violation ends the connection: see
    /// [`Conversation::should_leave`].
    pub fn message(&mut self, message: ServerMessage, now: Duration) {
        let progress = !matches!(
            message,
            ServerMessage::Pong(_) | ServerMessage::Goodbye(_) | ServerMessage::MemberAddresses(_)
        );
        self.link.heard(progress, now);
        let heard = match message {
            ServerMessage::LaneOpened(answer) => self.lane_opened(answer),
            ServerMessage::PublishAck(answer) => self.publish_ack(answer, now),
            ServerMessage::Done(answer) => {
                if let Some(RequestPurpose::CloseLane(key)) = self.asked.remove(&answer.request) {
                    self.news.insert(key);
                }
                Ok(())
            }
            ServerMessage::Failed(answer) => self.failed(answer, now),
            ServerMessage::Poll(poll) => {
                self.polled(poll);
                Ok(())
            }
            ServerMessage::Backlog(backlog) => {
                if let Some(consumer) = self.consumers.get_mut(&Key(backlog.consumer)) {
                    consumer.told_of(backlog, now);
                }
                Ok(())
            }
            ServerMessage::Attached(answer) => self.attached(answer),
            ServerMessage::Deliver(delivered) => self.deliver(delivered, now),
            ServerMessage::PullDone(answer) => self.pull_done(answer, now),
            ServerMessage::SettleConfirmed(answer) => self.settle_confirmed(answer, now),
            ServerMessage::Closed(closed) => self.closed(closed, now),
            ServerMessage::Gap(gap) => self.gap(gap),
            ServerMessage::Goodbye(goodbye) => {
                self.leave = Some(goodbye.reason.to_string());
                self.loss_cause = goodbye.reason.cause().cloned();
                Ok(())
            }
            ServerMessage::Pong(crate::wire::Pong::RECEIVING) => {
                self.link.receives(now);
                Ok(())
            }
            // The driver keeps the addresses.
            ServerMessage::Pong(_) | ServerMessage::MemberAddresses(_) => Ok(()),
            ServerMessage::ExpiredOnArrival(expired) => {
                let key = self.holder(LaneIdentity { lane: expired.lane, epoch: expired.epoch });
                if let Some(lane) = key.and_then(|key| self.lanes.get_mut(&key)) {
                    let count = lane.expired.map_or(0, |before| before.count);
                    let count = count.saturating_add(expired.count);
                    lane.expired = Some(ExpiredOnArrival { count, ..expired });
                }
                Ok(())
            }
            ServerMessage::FilterFailed(failed) => {
                if let Some(consumer) = self.consumers.get_mut(&Key(failed.consumer)) {
                    consumer.filter_failed(failed.errors);
                }
                Ok(())
            }
            ServerMessage::Predecessors(predecessors) => {
                if let Some(consumer) = self.consumers.get_mut(&Key(predecessors.consumer)) {
                    consumer.predecessors = predecessors.clusters;
                }
                Ok(())
            }
            ServerMessage::Suspect(suspect) => {
                if let Some(consumer) = self.consumers.get_mut(&Key(suspect.consumer)) {
                    consumer.suspect = Some(suspect);
                }
                Ok(())
            }
            ServerMessage::Transacted(answer) => {
                self.transacted(answer, now);
                Ok(())
            }
            ServerMessage::Moved(moved) => {
                if let Some(consumer) = self.consumers.get_mut(&Key(moved.consumer)) {
                    consumer.moved(moved.first_id);
                }
                Ok(())
            }
        };
        if let Err(violation) = heard {
            self.leave = Some(format!("the server violated the protocol: {violation}"));
        }
        self.sweep();
    }

    fn lane_opened(&mut self, answer: LaneOpened) -> Result<(), ProtocolViolation> {
        let asked = self.asked.remove(&answer.request);
        let Some(RequestPurpose::Lane(key)) = asked else {
            return Err("a lane was opened without a request");
        };
        self.lane_refusals.remove(&key);
        self.holders.insert(answer.lane, key);
        for other in self.lanes.keys_of(answer.lane) {
            if other != key
                && self.lanes.get_mut(&other).is_some_and(|lane| lane.overtaken(&answer))
            {
                self.news.insert(other);
            }
        }
        if let Some(lane) = self.lanes.get_mut(&key) {
            lane.opened(&answer);
            self.opened(key);
        }
        Ok(())
    }

    fn publish_ack(&mut self, answer: PublishAck, now: Duration) -> Result<(), ProtocolViolation> {
        let PublishAck { lane, epoch, .. } = answer;
        let Some(key) = self.holder(LaneIdentity { lane, epoch }) else { return Ok(()) };
        let Some(lane) = self.lanes.get_mut(&key).filter(|lane| lane.failed().is_none()) else {
            return Ok(());
        };
        self.news.insert(key);
        let code = answer.refused.as_ref().map(|rejection| rejection.code);
        let link = &mut self.link;
        let refused = answer.refused.map(|rejection| subject::of_lane(lane, rejection));
        lane.answered(&answer.runs, refused, now, |attempt| link.pause(attempt))?;
        self.leave_if_unavailable(code);
        Ok(())
    }

    fn polled(&mut self, poll: Poll) {
        if let Some(key) = self.holder(LaneIdentity { lane: poll.lane, epoch: poll.epoch })
            && let Some(lane) = self.lanes.get_mut(&key)
        {
            lane.asked(poll.poll, poll.most);
            self.news.insert(key);
        }
    }

    /// The key of the lane with this identity, unless it was released or taken over by another handle.
    fn holder(&self, identity: LaneIdentity) -> Option<Key> {
        let key = *self.holders.get(&identity.lane)?;
        (self.lanes.get(&key)?.identity() == Some(identity)).then_some(key)
    }

    /// Drops the connection if `code` means that this server cannot serve.
    pub(super) fn leave_if_unavailable(&mut self, code: Option<Code>) {
        if let Some(code @ (Code::NoLeader | Code::ShuttingDown | Code::Quarantined)) = code {
            self.leave.get_or_insert_with(|| format!("the server cannot serve ({code})"));
        }
    }

    fn failed(&mut self, answer: Failed, now: Duration) -> Result<(), ProtocolViolation> {
        let Failed { request, rejection } = answer;
        let asked = self.asked.remove(&request).ok_or("a request failed that was never made")?;
        let code = rejection.code;
        let link = &mut self.link;
        match asked {
            RequestPurpose::Lane(key) => self.lane_refused(key, rejection, now),
            // The publishes after a failed skip are refused too, with the expected sequence.
            RequestPurpose::Skip(_) => {}
            // The lane expires instead.
            RequestPurpose::CloseLane(key) => _ = self.news.insert(key),
            RequestPurpose::AbandonedPull => {}
            // The lane was removed or taken over.
            RequestPurpose::Serve(key) => self.fail_lane(key, rejection),
            RequestPurpose::Attach(key) => {
                self.leaving.remove(&key);
                if let Some(consumer) = self.consumers.get_mut(&key) {
                    let rejection = subject::of_consumer(consumer, rejection);
                    consumer.refused(rejection, now, |attempt| link.pause(attempt));
                    self.news.insert(key);
                }
            }
            RequestPurpose::Pull(key) => {
                if let Some(consumer) = self.consumers.get_mut(&key) {
                    let rejection = subject::of_consumer(consumer, rejection);
                    consumer.pull_refused(rejection, now, |attempt| link.pause(attempt));
                    self.news.insert(key);
                }
            }
        }
        self.leave_if_unavailable(Some(code));
        Ok(())
    }

    fn fail_lane(&mut self, key: Key, rejection: Rejection) {
        if let Some(lane) = self.lanes.get_mut(&key).filter(|lane| lane.failed().is_none()) {
            lane.fail(subject::of_lane(lane, rejection));
            self.news.insert(key);
        }
    }

    fn lane_refused(&mut self, key: Key, rejection: Rejection, now: Duration) {
        // Released lanes stay open on the server until the connection closes.
        let is_used_up = self.holders.len() >= limits::LANES_PER_SESSION_MAX / 2
            && self.holders.len() >= 2 * self.lanes.len();
        let Some(lane) = self.lanes.get_mut(&key) else { return };
        let rejection = subject::of_lane(lane, rejection);
        if rejection.code == Code::TooManyLanes && is_used_up {
            // Reconnect, which reopens only the lanes in use, including this one.
            self.leave
                .get_or_insert_with(|| "the connection has reached its limit on lanes".to_string());
        } else if rejection.code.retryable() {
            let before = self.lane_refusals.get(&key).map_or(0, |(refusals, _)| *refusals);
            let pause = self.link.pause(before);
            self.lane_refusals.insert(key, (before.saturating_add(1), rejection));
            self.lanes_to_ask.insert(key, now + pause);
        } else if lane.spare.take().is_some() && lane.identity().is_none() {
            // The spare lane is gone, so ask for a new one.
            self.lanes_to_ask.insert(key, now);
        } else {
            lane.fail(rejection);
            self.opened(key);
        }
    }

    fn attached(&mut self, answer: Attached) -> Result<(), ProtocolViolation> {
        let asked = self.asked.remove(&answer.request);
        let Some(RequestPurpose::Attach(key)) = asked else {
            return Err("a consumer was attached without a request");
        };
        let consumer = self.consumers.get_mut(&key).filter(|consumer| consumer.failed().is_none());
        // Detach a consumer that has failed meanwhile, or it would receive and hold events.
        if !consumer.is_some_and(|consumer| consumer.attached(&answer)) {
            self.ready.push_back(Detach { consumer: key.0 }.into());
        }
        self.opened(key);
        Ok(())
    }

    fn deliver(&mut self, delivered: Deliver, now: Duration) -> Result<(), ProtocolViolation> {
        // The server writes in order, so its answers to any consumer may wait behind these events.
        for (key, consumer) in &mut self.consumers {
            consumer.postpone(self.openings.get_mut(key), now);
        }
        let key = Key(delivered.consumer);
        // Deliveries can still arrive for a consumer that was just released.
        let Some(consumer) = self.consumers.get_mut(&key) else { return Ok(()) };
        consumer.deliver(delivered.events)?;
        self.news.insert(key);
        Ok(())
    }

    fn gap(&mut self, gap: Gap) -> Result<(), ProtocolViolation> {
        let key = Key(gap.consumer);
        let Some(consumer) = self.consumers.get_mut(&key) else { return Ok(()) };
        let lost = consumer.gap(gap.missed);
        let channel = consumer.channel().clone();
        self.news.insert(key);
        for missed in lost.iter() {
            self.event(ConnectionEvent::Gap { channel: channel.clone(), missed });
        }
        Ok(())
    }

    fn pull_done(&mut self, answer: PullDone, now: Duration) -> Result<(), ProtocolViolation> {
        let asked = self.asked.remove(&answer.request);
        let key = match asked {
            Some(RequestPurpose::Pull(key)) => key,
            Some(RequestPurpose::AbandonedPull) => return Ok(()),
            _ => return Err("a pull ended that was never requested"),
        };
        if let Some(consumer) = self.consumers.get_mut(&key) {
            consumer.pull_done(now);
            self.news.insert(key);
        }
        Ok(())
    }

    fn settle_confirmed(
        &mut self,
        mut answer: SettleConfirmed,
        now: Duration,
    ) -> Result<(), ProtocolViolation> {
        let code = answer.refused.as_ref().map(|rejection| rejection.code);
        let batch = answer.batch;
        answer.refused = answer.refused.map(|rejection| {
            match self.consumers.values().find(|consumer| consumer.settling.owns(batch)) {
                Some(consumer) => subject::of_consumer(consumer, rejection),
                None => rejection,
            }
        });
        let link = &mut self.link;
        let pause = |attempt| link.pause(attempt);
        // No owner is found for a batch confirmed twice, or for an abandoned token.
        if let Some((key, owner)) = self.consumers.iter_mut().find(|(_, c)| c.settling.owns(batch))
        {
            owner.confirmed(answer, now, pause);
            self.news.insert(*key);
        } else {
            self.news.extend(self.tokens.confirmed(answer, now, pause));
        }
        self.leave_if_unavailable(code);
        Ok(())
    }

    fn closed(&mut self, closed: Closed, now: Duration) -> Result<(), ProtocolViolation> {
        let key = Key(closed.consumer);
        if self.leaving.remove(&key) {
            self.news.insert(key);
        }
        // This is the only answer for a consumer that detached before it was attached.
        self.asked.retain(|_, asked| *asked != RequestPurpose::Attach(key));
        let (Some(consumer), Some(reason)) = (self.consumers.get_mut(&key), closed.reason) else {
            return Ok(());
        };
        self.news.insert(key);
        if consumer.closed_by_move(now) {
            let pulls =
                self.asked.values_mut().filter(|asked| **asked == RequestPurpose::Pull(key));
            pulls.for_each(|pull| *pull = RequestPurpose::AbandonedPull);
            return Ok(());
        }
        let code = reason.code;
        let link = &mut self.link;
        let reason = subject::of_consumer(consumer, reason);
        consumer.refused(reason, now, |attempt| link.pause(attempt));
        self.leave_if_unavailable(Some(code));
        Ok(())
    }
}
