//! Handles supplier messages: opening lanes, publishing and skipping sequences.

use super::expired::Expired;
use super::lane::Lane;
use super::protocol::{Effect, Pending, Session, SessionParams, unexpected, unknown_channel};
use super::supplier_filter::Checked;
use super::supplier_limit::SupplierKey;
use super::view::{ChannelView, SupplierLimitView, View};
use crate::core::access::{Need, Principal};
use crate::core::machine::has_passed;
use crate::core::machine::{Command, LaneTarget, Publish, PublishRun, Published, Reply};
use crate::support::planted::{Bug, planted};
use crate::types::{
    ClusterId, Code, LaneId, MemberCluster, Name, Rejection, Right, advice, limits,
};
use crate::wire::{self, AckRun, Done, EventsBlock, LaneOpened, PublishAck, WireError};

impl Session {
    pub(super) fn open_lane(
        &mut self,
        open: wire::OpenLane,
        principal: &Principal,
        view: &impl View,
    ) {
        let Some((channel, limit)) = view.channel(&open.channel).zip(view.supplier_limit(&open))
        else {
            return self.fail(open.request, unknown_channel(&open.channel));
        };
        if channel.is_dead_letters {
            let message = format!("'{}' takes no publishes: it is for dead letters", open.channel);
            return self.fail(open.request, Rejection::new(Code::NotAllowed, message));
        }
        if self.lanes.len() + self.requests >= limits::LANES_PER_SESSION_MAX {
            let message = format!("{} lanes are open on this connection", self.lanes.len());
            let rejection = Rejection::new(Code::TooManyLanes, message)
                .hint("publish on a lane that is open, or open another connection");
            return self.fail(open.request, rejection);
        }
        self.has_appended |= !principal.meets(Need::Data(Right::Publish, &open.channel));
        let target = match open.target {
            wire::LaneTarget::Fresh => LaneTarget::Fresh,
            wire::LaneTarget::Named(name) => LaneTarget::Named(name),
            wire::LaneTarget::Existing(lane) => LaneTarget::Existing(lane),
            wire::LaneTarget::Reopened(lane) => LaneTarget::Reopened(lane),
        };
        let ChannelView { id: channel, best_effort, .. } = channel;
        let (opener, admin) = (open.opener, open.admin);
        let supplier = SupplierKey { channel, admin: limit.admin.clone(), client: opener.client };
        if let Err(rejection) = self.admit_supplier(&supplier, &limit, &target) {
            return self.fail(open.request, rejection);
        }
        let limit_checked = limit.channel_max > 0 || limit.admin_max > 0;
        let command = match principal {
            Principal::User(user) => {
                let takes_over = principal.meets(Need::Bridge(Right::Publish, &open.channel));
                let owner = user.name.clone();
                Command::OpenOwnedLane {
                    channel,
                    target,
                    opener,
                    admin,
                    owner,
                    limit_checked,
                    takes_over,
                }
            }
            _ if limit_checked => Command::OpenSeatedLane { channel, target, opener, admin },
            _ => Command::OpenLane { channel, target, opener, admin },
        };
        self.propose(
            command,
            Pending::OpenLane { request: open.request, seat: supplier, best_effort },
        );
    }

    fn admit_supplier(
        &self,
        supplier: &SupplierKey,
        limit: &SupplierLimitView,
        target: &LaneTarget,
    ) -> Result<(), Rejection> {
        let mut counted = self.suppliers.counted();
        // A reconnecting supplier is always admitted: it must learn the outcome of its publishes.
        if !matches!(target, LaneTarget::Reopened(_)) {
            counted.check(supplier, limit)?;
        }
        counted.take(self.id, supplier.clone());
        Ok(())
    }

    pub(super) fn lane_opened(
        &mut self,
        request: u32,
        (supplier, best_effort): (SupplierKey, bool),
        reply: Result<Reply, Rejection>,
        view: &impl View,
    ) {
        let channel = supplier.channel;
        match reply {
            Ok(Reply::LaneOpened { lane, epoch, held_since, last_sequence }) => {
                // Another supplier of this client may have had the lane. Send its ready answers
                // now, because it gets none after the takeover.
                self.collect_answers();
                self.lanes.insert(lane, Lane::new(lane, channel, epoch));
                self.sources.remove(&lane);
                self.suppliers.connected(lane, self.id, supplier);
                let channel_interest = view.has_interest(channel);
                self.send(LaneOpened {
                    request,
                    lane,
                    epoch,
                    held_since,
                    last_sequence,
                    channel_interest,
                    best_effort,
                });
            }
            Ok(other) => self.fail(request, unexpected(&other)),
            Err(rejection) => {
                if rejection.code == Code::NotAllowed {
                    self.log_refusal("OpenLane", &rejection);
                }
                self.suppliers.counted().answered(self.id, supplier, None);
                self.fail(request, rejection);
            }
        }
    }

    /// Validates and proposes a publish. `member` is set if the client is a member cluster.
    pub(super) fn publish(
        &mut self,
        publish: wire::Publish,
        member: Option<&MemberCluster>,
        view: &impl View,
    ) {
        let id = publish.lane;
        let params = self.params;
        let Some(lane) = self.lanes.get_mut(&id) else {
            return self.send(refusal(id, publish.epoch, lane_not_open(id)));
        };
        if publish.epoch != lane.epoch {
            // Sent directly: the lane's answer queue belongs to the supplier of the current epoch.
            let rejection = fenced(lane, publish.epoch);
            return self.send(refusal(id, publish.epoch, rejection));
        }
        let mut checked = check(
            &publish,
            lane,
            (params, member.map(|member| (member, view.may_relay(&member.name)))),
        );
        if let Ok((publish, block)) = &checked
            && block.is_routed()
            && let Err(refusal) = self.authorize_routes(publish.channel, view)
        {
            checked = Err(Fault::Refused(refusal));
        }
        if let Ok((publish, block)) = &checked
            && let Err(refusal) = self.authorize_append(publish.channel, block, view)
        {
            checked = Err(Fault::Refused(refusal));
        }
        if let Ok((publish, block)) = &checked
            && view.indexes_keys(publish.channel)
            && let Err(refusal) = super::expect::check_hashes(block)
        {
            checked = Err(Fault::Refused(refusal));
        }
        let Some(lane) = self.lanes.get_mut(&id) else { return };
        match checked {
            Ok((publish, block)) => {
                if !block.is_routed() {
                    self.suppliers.publish();
                }
                let ticket = lane.admit(publish.count as usize);
                lane.replace_expired(ticket, Expired::of(&block, publish.first_sequence, view));
                self.filter_publish(Checked { publish, block, ticket }, view);
            }
            Err(Fault::Refused(rejection)) => {
                if let Some(member) = member.filter(|_| !rejection.code.retryable()) {
                    self.refusals.count(member.token, &rejection);
                }
                lane.refuse(rejection);
                self.answered.insert(id);
            }
            Err(Fault::FirstContact(name, cluster)) => {
                let message = format!("member '{name}' is being registered as cluster {cluster}");
                lane.refuse(Rejection::new(Code::Overloaded, message).hint("resend"));
                self.answered.insert(id);
                let cluster = Some(cluster);
                self.propose(Command::BindCluster { name, cluster }, Pending::Bind);
            }
            Err(Fault::Violation(rejection)) => self.close(rejection),
        }
    }

    /// Whether the client is an adapter that answers requests, and so does not resend part of a batch.
    pub(super) fn serves_requests(&self) -> bool {
        let client = self.caller.as_ref().map(|caller| caller.registration.client());
        client.is_some_and(|client| matches!(client.adapter.as_str(), "http" | "sqs"))
    }

    /// Proposes a publish, whose answer has the place `ticket` in its lane.
    pub(super) fn propose_publish(&mut self, publish: Publish, ticket: u64) {
        let Publish { lane: id, epoch, first_sequence, count, .. } = publish;
        let Some(lane) = self.lanes.get_mut(&id) else { return };
        lane.proposed(first_sequence + u64::from(count));
        if planted(Bug::AckBeforeCommit) {
            lane.answer(ticket, accept_unplaced(&publish));
            self.answered.insert(id);
        }
        let pending = Pending::Publish { lane: id, epoch, ticket, bytes: publish.events.len() };
        self.propose(Command::Publish(publish), pending);
    }

    pub(super) fn published(
        &mut self,
        id: LaneId,
        epoch: u32,
        ticket: u64,
        reply: Result<Reply, Rejection>,
    ) {
        let Some(lane) = self.lanes.get_mut(&id).filter(|lane| lane.epoch == epoch) else { return };
        let answer = match reply {
            Ok(Reply::Published(published)) => published,
            Ok(other) => Published { runs: Vec::new(), refused: Some(unexpected(&other)) },
            Err(rejection) => Published { runs: Vec::new(), refused: Some(rejection) },
        };
        lane.replied();
        let expired = lane.replace_expired(ticket, None);
        let notice = expired.and_then(|expired| expired.notice((id, epoch), &answer.runs));
        lane.answer(ticket, answer);
        self.answered.insert(id);
        if let Some(notice) = notice {
            self.send(notice);
        }
    }

    pub(super) fn skip(&mut self, skip: wire::Skip) {
        if !self.lanes.contains_key(&skip.lane) {
            return self.fail(skip.request, lane_not_open(skip.lane));
        }
        self.filter_skip(skip);
    }

    pub(super) fn propose_skip(&mut self, skip: wire::Skip) {
        let wire::Skip { request, lane, epoch, through } = skip;
        self.propose(Command::SkipSequences { lane, epoch, through }, Pending::Skip { request });
    }

    pub(super) fn close_lane(&mut self, close: wire::CloseLane) {
        let wire::CloseLane { request, lane, epoch, .. } = close;
        if let Err(rejection) = self.check_epoch(lane, epoch) {
            return self.fail(request, rejection);
        }
        // Even if the cluster keeps the lane, it no longer counts for this connection or as a supplier.
        self.collect_answers();
        self.lanes.remove(&lane);
        self.sources.remove(&lane);
        self.suppliers.closed(lane, self.id);
        // It is answered as a skip is.
        self.propose(Command::CloseLane { lane, epoch }, Pending::Skip { request });
    }

    pub(super) fn skipped(&mut self, request: u32, reply: Result<Reply, Rejection>) {
        match reply {
            Ok(_) => self.send(Done { request }),
            Err(rejection) => self.fail(request, rejection),
        }
    }

    /// Checks that the client has this lane open in this epoch.
    pub(super) fn check_epoch(&self, id: LaneId, epoch: u32) -> Result<(), Rejection> {
        let lane = self.lanes.get(&id).ok_or_else(|| lane_not_open(id))?;
        if lane.epoch == epoch { Ok(()) } else { Err(fenced(lane, epoch)) }
    }

    /// Turns the answers that may leave into messages.
    pub(super) fn collect_answers(&mut self) {
        while let Some(id) = self.answered.pop_first() {
            let Some(lane) = self.lanes.get_mut(&id) else { continue };
            let epoch = lane.epoch;
            let answers: Vec<_> = std::iter::from_fn(|| lane.take_answer()).collect();
            for answer in answers {
                self.effect(Effect::Send(ack(id, epoch, answer).into()));
            }
        }
    }
}

/// Why a publish is not proposed.
enum Fault {
    /// The publish is refused; the session continues.
    Refused(Rejection),
    /// The member's cluster id must be committed first.
    FirstContact(Name, ClusterId),
    /// The client violated the protocol; the session ends.
    Violation(Rejection),
}

/// Validates a publish. Returns the command and its events.
fn check(
    publish: &wire::Publish,
    lane: &Lane,
    (params, member): (SessionParams, Option<(&MemberCluster, bool)>),
) -> Result<(Publish, EventsBlock), Fault> {
    let wire::Publish { epoch, first_sequence, count, .. } = *publish;
    let block = EventsBlock::check(publish.events.clone(), count, params.event_bytes_max);
    let block = block.map_err(|error| match error {
        WireError::Event { .. } => Fault::Refused(error.into()),
        _ => Fault::Violation(error.into()),
    })?;
    if let Some((member, may_relay)) = member {
        check_sender(&block, member, may_relay)?;
    }
    if block.is_routed() {
        check_routes(&block, params).map_err(Fault::Refused)?;
    }
    if first_sequence == 0 || first_sequence.checked_add(u64::from(count)).is_none() {
        let message = format!("a publish cannot begin at lane sequence {first_sequence}");
        let hint = "lane sequences count from 1";
        return Err(Fault::Violation(Rejection::new(Code::BadRequest, message).hint(hint)));
    }
    if !lane.has_room(count as usize) {
        let max = limits::LANE_IN_FLIGHT_MAX;
        let message = format!("the lane has {max} events in flight, as many as it may");
        let rejection = Rejection::new(Code::Overloaded, message);
        let rejection = rejection.hint("wait for answers, then resend");
        return Err(match lane.is_flooded() {
            true => Fault::Violation(rejection),
            false => Fault::Refused(rejection),
        });
    }
    let (lane, channel, events) = (lane.id, lane.channel, block.as_bytes().clone());
    Ok((Publish { channel, lane, epoch, first_sequence, count, events }, block))
}

/// Checks that a member cluster publishes only events that originated in that cluster.
fn check_sender(block: &EventsBlock, member: &MemberCluster, may_relay: bool) -> Result<(), Fault> {
    for event in block.events() {
        let Some(route) = event.route() else {
            let message = format!("member cluster '{}' sent an event without a route", member.name);
            let hint = "only its bridges publish with its token; others need the client token";
            return Err(Fault::Refused(Rejection::new(Code::NotAllowed, message).hint(hint)));
        };
        let (sender, origin) = (route.sender(), route.origin());
        match member.cluster {
            Some(known) if known == sender && route.path != [known] && !may_relay => {
                let (name, seq) = (&member.name, route.seq);
                let message = format!(
                    "member cluster '{name}' passes on an event of cluster {origin} (sequence {seq})"
                );
                let hint =
                    format!("an operator allows that with {}", advice!(clusters_relay, name));
                return Err(Fault::Refused(Rejection::new(Code::NotAllowed, message).hint(hint)));
            }
            // A member could use other suppliers' keys to have their events dropped as duplicates.
            Some(known) if known == sender && event.dedup_key().is_some() => {
                let message = format!("member cluster '{}' sent an event with a key", member.name);
                let hint = "send it without one: deduplication keys do not cross bridges";
                return Err(Fault::Refused(Rejection::new(Code::NotAllowed, message).hint(hint)));
            }
            Some(known) if known == sender => {}
            Some(_) => return Err(Fault::Refused(member.changed(sender))),
            None => return Err(Fault::FirstContact(member.name.clone(), sender)),
        }
    }
    Ok(())
}

/// Refuses bridged events that have been in this cluster before. The lane stays open.
fn check_routes(block: &EventsBlock, params: SessionParams) -> Result<(), Rejection> {
    for route in block.events().filter_map(|event| event.route()) {
        if has_passed(&route, params.home) {
            let (seq, home, sender) = (route.seq, params.home, route.sender());
            let message =
                format!("event {seq} of cluster {sender} has been in cluster {home} before");
            return Err(
                Rejection::new(Code::Echo, message).hint("nothing is lost: skip this event")
            );
        }
    }
    Ok(())
}

/// An answer that accepts the whole publish without channel sequences.
fn accept_unplaced(publish: &Publish) -> Published {
    let Publish { first_sequence, count, .. } = *publish;
    let run = PublishRun { first_sequence, count, first_seq: 0, duplicate: false };
    Published { runs: vec![run], refused: None }
}

fn lane_not_open(lane: LaneId) -> Rejection {
    Rejection::new(Code::UnknownLane, format!("lane {lane} is not open on this connection"))
        .hint("open it first")
}

fn fenced(lane: &Lane, epoch: u32) -> Rejection {
    let message = format!("the lane is at epoch {}, not {epoch}", lane.epoch);
    let hint = "open the lane again, and publish with the epoch of the answer";
    Rejection::new(Code::LaneFenced, message).hint(hint)
}

fn refusal(lane: LaneId, epoch: u32, rejection: Rejection) -> PublishAck {
    PublishAck { lane, epoch, runs: Vec::new(), refused: Some(rejection) }
}

fn ack(lane: LaneId, epoch: u32, answer: Published) -> PublishAck {
    let run = |r: crate::core::machine::PublishRun| AckRun {
        first_sequence: r.first_sequence,
        count: r.count,
        first_seq: r.first_seq,
        duplicate: r.duplicate,
    };
    let (runs, refused) = (answer.runs.into_iter().map(run).collect(), answer.refused);
    PublishAck { lane, epoch, runs, refused }
}
