//! Handles consumer messages: attach, credit, pull, settle and detach.

use super::moves::AttachedProxy;
use super::protocol::{Effect, Pending, Session, unexpected, unknown_channel};
use super::subscriber_limit::SubscriberPermit;
use super::view::{ChannelView, View};
use crate::core::access::Principal;
use crate::core::delivery::{ConsumerId, Request};
use crate::core::dispatch::{Attachment, Mode};
use crate::core::filter;
use crate::core::machine::{Command, Reply, is_of_bridge};
use crate::types::{
    ChannelId, Code, ConsumerIdentity, MemberCluster, ProxyId, Rejection, Start, Subscription,
    limits,
};
use crate::wire::features::KEY_IN_FILTERS;
use crate::wire::{
    Attach, AttachTarget, Attached, Closed, Credit, FlowMode, LeaseTerms, Moved, Nack, Pull,
    PullNamed, Settle, SettleConfirmed, SettleReported,
};

/// A consumer as its session sees it.
#[derive(Debug)]
pub(super) struct Consumer {
    /// The id of the attach request, which tells this consumer from a later one with its handle.
    request: u32,
    attached: bool,
    pulls: bool,
    _permit: Option<SubscriberPermit>,
}

/// Refuses patterns or a filter with a mistake, unless they are already in use.
fn check_filter(attach: &Attach, view: &impl View) -> Result<(), Rejection> {
    let in_use =
        |types: &Subscription| Ok(types.filter().map_or(Ok(()), filter::check_storable)?);
    let new = |types: &Subscription, stored: Option<&Subscription>| {
        filter::check_new_patterns(types.iter(), stored)?;
        let stored = stored.and_then(Subscription::filter);
        if types.filter().is_some() && !KEY_IN_FILTERS.is_in(view.protocol()) {
            filter::check_for_older_nodes(types, stored)?;
        }
        filter::check_unless_stored(types, stored)
    };
    match &attach.target {
        AttachTarget::Volatile { types, resume_after: Some(_), .. } => in_use(types),
        AttachTarget::Volatile { types, .. } => new(types, None),
        AttachTarget::Durable { name, types, .. } if is_of_bridge(name) => in_use(types),
        AttachTarget::Durable { name, types, .. } => {
            let stored = view.channel(&attach.channel).and_then(|of| view.proxy_types(of.id, name));
            new(types, stored.as_ref())
        }
    }
}

impl Session {
    pub(super) fn attach(&mut self, attach: Attach, view: &impl View) {
        let channel = match self.check_attach(&attach, view) {
            Ok(channel) => channel,
            Err(rejection) => return self.fail(attach.request, rejection),
        };
        let permit = match self.admit(&attach.target, channel.id, view) {
            Ok(permit) => permit,
            Err(rejection) => return self.fail(attach.request, rejection),
        };
        let pulls = attach.mode == FlowMode::Pull;
        let consumer =
            Consumer { request: attach.request, attached: false, pulls, _permit: permit };
        self.consumers.insert(attach.consumer, consumer);
        match attach.target.clone() {
            AttachTarget::Volatile { start, resume_after, types } => {
                let start = view.resolve_last(channel.id, start);
                let next = view.next_seq(channel.id);
                let next_seq = match (resume_after, start) {
                    // Best-effort events of an earlier leader are lost, and their number is
                    // unknown.
                    (Some(seen), _) => {
                        seen.saturating_add(1).max(view.first_seq(channel.id)).min(next)
                    }
                    (None, Start::New) => next,
                    (None, Start::All) => view.retained_from(channel.id, 1),
                    (None, Start::Seq(seq)) => view.retained_from(channel.id, seq),
                    (None, Start::Time(ms)) => view.retained_since(channel.id, ms),
                };
                let first = match start {
                    Start::New | Start::All => 1,
                    Start::Seq(seq) => seq,
                    Start::Time(ms) => view.retained_since(channel.id, ms),
                };
                let resumes = resume_after.map(|_| first);
                let attachment =
                    Attachment::Volatile { channel: channel.id, next_seq, types, resumes };
                // The channel id serves as revision: a channel recreated under its name has a new
                // id.
                let number = channel.id.0;
                self.attached(&attach, channel, attachment, number, view);
            }
            AttachTarget::Durable { .. } => self.attach_durable(attach, channel, view),
        }
    }

    fn check_attach(&self, attach: &Attach, view: &impl View) -> Result<ChannelView, Rejection> {
        let refuse =
            |code, message: String, hint: &str| Err(Rejection::new(code, message).hint(hint));
        if self.consumers.contains_key(&attach.consumer) {
            let message = format!("consumer {} is attached on this connection", attach.consumer);
            return refuse(Code::BadRequest, message, "choose another handle, or detach it first");
        }
        let max = limits::CONSUMERS_PER_SESSION_MAX;
        if self.consumers.len() >= max {
            let message = format!("{max} consumers are attached on this connection");
            return refuse(Code::Overloaded, message, "detach one, or open another connection");
        }
        if let FlowMode::Push { credit_events, credit_bytes } = attach.mode {
            check_credit(credit_events, credit_bytes)?;
        }
        if let AttachTarget::Volatile { types, .. } = &attach.target
            && types.len() > limits::PATTERNS_MAX
        {
            let message = format!("a subscription with {} patterns of types", types.len());
            let hint = format!("use at most {}", limits::PATTERNS_MAX);
            return refuse(Code::BadRequest, message, &hint);
        }
        if let AttachTarget::Durable { qos, .. } = &attach.target
            && qos.dead_letter_channel().is_some()
        {
            let message = "a consumer cannot set dead_letter_channel when it attaches".into();
            return refuse(Code::InvalidQos, message, "set it with `proxy create` or `qos set`");
        }
        check_filter(attach, view)?;
        let channel = view.channel(&attach.channel);
        let channel = channel.ok_or_else(|| unknown_channel(&attach.channel))?;
        if self.params.member.is_none()
            && let AttachTarget::Durable { name, admin: None, .. } = &attach.target
            && let Some(proxy) = view.proxy(channel.id, name)
            && let Some((_, admin)) = view.place_of(proxy.id)
            && MemberCluster::has_admin(&admin)
        {
            let message = format!("consumer '{name}' of '{}' is another cluster's", attach.channel);
            let hint = format!("choose another name; to share its events, pass --admin {admin}");
            return refuse(Code::ProxyExists, message, &hint);
        }
        // A consumer that resumes or exists has a position already. A bridge's start is an estimate
        // by the clock of another cluster.
        let start = match &attach.target {
            AttachTarget::Volatile { start, resume_after, .. } => {
                resume_after.is_none().then_some(start)
            }
            AttachTarget::Durable { name, start, .. } => {
                let is_new = view.proxy(channel.id, name).is_none();
                (is_new && !is_of_bridge(name) && *start != Start::UNSET).then_some(start)
            }
        };
        if let Some(start) = start {
            let checked = start.check(&attach.channel, view.next_seq(channel.id), view.now());
            let is_durable = matches!(attach.target, AttachTarget::Durable { .. });
            checked.map_err(|why| match is_durable && *start == Start::EXISTING_ONLY {
                true => Rejection { code: Code::UnknownProxy, ..why },
                false => why,
            })?;
        }
        Ok(channel)
    }

    /// Enforces `max_consumers`. A resuming subscriber is always admitted, because its previous
    /// connection may still be counted.
    fn admit(
        &self,
        target: &AttachTarget,
        channel: ChannelId,
        view: &impl View,
    ) -> Result<Option<SubscriberPermit>, Rejection> {
        let limit = view.consumer_limit(channel);
        match target {
            AttachTarget::Volatile { resume_after, .. } => {
                self.subscribers.join(channel, limit.filter(|_| resume_after.is_none())).map(Some)
            }
            AttachTarget::Durable { name, .. } if view.proxy(channel, name).is_some() => Ok(None),
            // From here on the new proxy counts instead of the permit.
            AttachTarget::Durable { .. } => self.subscribers.join(channel, limit).map(|_| None),
        }
    }

    /// Attaches to an existing proxy, or proposes to create it.
    fn attach_durable(&mut self, attach: Attach, channel: ChannelView, view: &impl View) {
        let AttachTarget::Durable { name, start, admin, qos, types } = attach.target.clone() else {
            return;
        };
        if let Some(proxy) = view.proxy(channel.id, &name)
            && admin.is_none()
            && types.is_empty()
            && qos
                .implied_entries()
                .all(|asked| proxy.qos.implied_entries().any(|has| has == asked))
        {
            let attachment = Attachment::Durable(proxy.id);
            return self.attached(&attach, channel, attachment, proxy.revision, view);
        }
        // If the proxy exists, the machine checks that its settings match the request.
        let channel_id = channel.id;
        let stored = view.proxy_types(channel_id, &name);
        let types =
            filter::with_existing_text(types, stored.as_ref().and_then(Subscription::filter));
        let command = Command::CreateProxy { channel: channel_id, name, start, admin, qos, types };
        if let Err(rejection) = view.check_given_values(&command) {
            return self.attach_failed(&attach, true, rejection);
        }
        self.propose(command, Pending::Attach { attach: Box::new(attach), channel: channel.id });
    }

    pub(super) fn proxy_ready(
        &mut self,
        attach: Attach,
        channel: ChannelId,
        reply: Result<Reply, Rejection>,
        view: &impl View,
    ) {
        let waits = |c: &Consumer| c.request == attach.request && !c.attached;
        let current = self.consumers.get(&attach.consumer).is_some_and(waits);
        match reply {
            Ok(Reply::ProxyReady { proxy, revision, .. }) if current => {
                let gone = ChannelView { id: channel, is_dead_letters: false, best_effort: false };
                let channel = view.channel(&attach.channel).unwrap_or(gone);
                self.attached(&attach, channel, Attachment::Durable(proxy), revision, view);
            }
            // Detached before it was attached: the client has its `Closed`.
            Ok(Reply::ProxyReady { .. }) => {}
            Ok(other) => self.attach_failed(&attach, current, unexpected(&other)),
            Err(rejection) => self.attach_failed(&attach, current, rejection),
        }
    }

    fn attach_failed(&mut self, attach: &Attach, current: bool, rejection: Rejection) {
        if current {
            self.consumers.remove(&attach.consumer);
            self.fail(attach.request, rejection);
        }
    }

    /// Sends `Attached`, then starts deliveries. Both use the outbox, so the answer arrives first.
    fn attached(
        &mut self,
        attach: &Attach,
        channel: ChannelView,
        attachment: Attachment,
        revision: u64,
        view: &impl View,
    ) {
        if let Some(consumer) = self.consumers.get_mut(&attach.consumer) {
            consumer.attached = true;
        }
        let proxy: Option<ProxyId> = match attachment {
            Attachment::Durable(proxy) => Some(proxy),
            Attachment::Volatile { .. } => None,
        };
        let (request, consumer, tenure) = (attach.request, attach.consumer, self.tenure);
        if let (Some(id), AttachTarget::Durable { name, .. }) = (proxy, &attach.target) {
            let proxy = AttachedProxy { channel: channel.id, name: name.clone(), id };
            if let Some(first_id) = proxy.first_id(view).filter(|first_id| *first_id != id) {
                self.send(Moved { consumer, first_id });
            }
            self.proxies.insert(consumer, proxy);
            self.is_bridge |= is_of_bridge(name);
        }
        let next_seq = view.next_seq(channel.id);
        let best_effort = channel.best_effort;
        self.send(Attached { request, consumer, proxy, revision, next_seq, tenure, best_effort });
        let mode = match attach.mode {
            FlowMode::Push { credit_events: events, credit_bytes: bytes } => {
                Mode::Push { events, bytes }
            }
            FlowMode::Pull => Mode::Pull,
        };
        let consumer = self.consumer_id(consumer);
        let dead_letters = channel.is_dead_letters;
        let member = ConsumerIdentity { client: attach.client, consumer: attach.consumer };
        let ask = Request::Attach { consumer, attachment, mode, member, dead_letters };
        self.effect(Effect::Ask(ask));
    }

    fn consumer_id(&self, handle: u32) -> ConsumerId {
        ConsumerId { session: self.id, handle }
    }

    /// Passes credit on. Credit for an unknown consumer crossed with its closing and is ignored.
    pub(super) fn credit(&mut self, credit: Credit) {
        let Some(known) = self.consumers.get(&credit.consumer) else { return };
        if known.pulls {
            let message = format!("credit for consumer {}, which pulls", credit.consumer);
            let hint = "send Pull, or attach it with credit";
            return self.close(Rejection::new(Code::BadRequest, message).hint(hint));
        }
        if let Err(rejection) = check_credit(credit.events, credit.bytes) {
            return self.close(rejection);
        }
        let consumer = self.consumer_id(credit.consumer);
        let (events, bytes) = (credit.events, credit.bytes);
        self.effect(Effect::Ask(Request::Credit { consumer, events, bytes }));
    }

    /// Checks a pull and passes it on.
    pub(super) fn pull(&mut self, mut pull: PullNamed, principal: &Principal) {
        // So that nobody gets another's deliveries by using the same id.
        pull.id = match principal {
            Principal::User(user) => pull.id.map(|id| user.scoped_client(id)),
            Principal::Cluster(_) => None,
            Principal::Root | Principal::Node => pull.id,
        };
        match self.check_pull(&pull.leased.pull).and(pull.leased.terms.check()) {
            Ok(_) => self.effect(Effect::Ask(Request::Pull { session: self.id, pull })),
            Err(rejection) => self.fail(pull.leased.pull.request, rejection),
        }
    }

    fn check_pull(&self, pull: &Pull) -> Result<(), Rejection> {
        let bad = |message: String, hint: String| {
            Err(Rejection::new(Code::BadRequest, message).hint(hint))
        };
        match self.consumers.get(&pull.consumer) {
            Some(consumer) if consumer.pulls && consumer.attached => {}
            Some(consumer) if consumer.pulls => {
                let message = format!("consumer {} is not attached yet", pull.consumer);
                return bad(message, "wait for Attached".into());
            }
            Some(_) => {
                let message = format!("consumer {} is pushed to", pull.consumer);
                return bad(message, "attach it as one that pulls".into());
            }
            None => {
                let message = format!("consumer {} is not attached", pull.consumer);
                return bad(message, "attach it first".into());
            }
        }
        if pull.events_max == 0 || pull.events_max > limits::CREDIT_EVENTS_MAX {
            let message = format!("a pull of {} events", pull.events_max);
            return bad(message, format!("ask for 1 to {}", limits::CREDIT_EVENTS_MAX));
        }
        if pull.bytes_max > limits::CREDIT_BYTES_MAX {
            let message = format!("a pull of {} bytes", pull.bytes_max);
            return bad(message, format!("ask for at most {}", limits::CREDIT_BYTES_MAX));
        }
        if pull.wait_ms > limits::PULL_WAIT_MS_MAX {
            let message = format!("a pull that waits {} ms", pull.wait_ms);
            return bad(message, format!("wait at most {} ms", limits::PULL_WAIT_MS_MAX));
        }
        Ok(())
    }

    /// Checks a settlement and passes it on.
    pub(super) fn settle(&mut self, settlement: SettleReported) {
        let mut terms = LeaseTerms::default();
        terms.length_ms = settlement.length_ms;
        match check_settle(&settlement.settle, settlement.lease.is_some()).and(terms.check()) {
            Ok(_) => {
                let (session, settlement) = (self.id, Box::new(settlement));
                self.effect(Effect::Ask(Request::Settle { session, settlement }));
            }
            Err(rejection) => self.refuse_settle(&settlement.settle, rejection),
        }
    }

    pub(super) fn refuse_settle(&mut self, settle: &Settle, rejection: Rejection) {
        let (batch, proxy, refused) = (settle.batch, settle.proxy, Some(rejection));
        self.send(SettleConfirmed { batch, proxy, settled: 0, already: Vec::new(), refused });
    }

    /// Detaches a consumer. One that is already closed gets no second answer.
    pub(super) fn detach(&mut self, handle: u32) {
        self.proxies.remove(handle);
        match self.consumers.remove(&handle) {
            Some(consumer) if consumer.attached => {
                let consumer = self.consumer_id(handle);
                self.effect(Effect::Ask(Request::Detach { consumer }));
            }
            Some(_) => self.send(Closed { consumer: handle, reason: None }),
            None => {}
        }
    }
}

fn check_credit(events: u32, bytes: u64) -> Result<(), Rejection> {
    let (events_max, bytes_max) = (limits::CREDIT_EVENTS_MAX, limits::CREDIT_BYTES_MAX);
    if events <= events_max && bytes <= bytes_max {
        return Ok(());
    }
    let message = format!("a credit of {events} events and {bytes} bytes is too large");
    let hint = format!("grant at most {events_max} events and {bytes_max} bytes at a time");
    Err(Rejection::new(Code::BadRequest, message).hint(hint))
}

fn check_settle(settle: &Settle, of_one: bool) -> Result<(), Rejection> {
    let bad =
        |message: String, hint: String| Err(Rejection::new(Code::BadRequest, message).hint(hint));
    let named = (settle.nacks.iter().map(|n| &n.sequences))
        .chain(settle.terms.iter().map(|t| &t.sequences))
        .chain([&settle.acks, &settle.touches]);
    let events = named.fold(0u64, |n, set| n.saturating_add(set.count()));
    if events > limits::SETTLE_EVENTS_MAX {
        let message = format!("a settlement of {events} events");
        return bad(message, format!("split it: at most {}", limits::SETTLE_EVENTS_MAX));
    }
    if of_one && events != 1 {
        let message = format!("a settlement of one delivery that names {events} events");
        return bad(message, "name the one that was delivered".into());
    }
    let is_special = |nack: &Nack| {
        matches!(nack.delay_ms, Nack::RELEASE | Nack::BACK_OFF)
            || nack.snooze_ms().is_some()
            || nack.last_taken().is_some()
    };
    let mut delayed = settle.nacks.iter().filter(|nack| !is_special(nack));
    if let Some(nack) = delayed.find(|n| n.delay_ms > limits::NACK_DELAY_MS_MAX) {
        let message = format!("a delay of {} ms is too long", nack.delay_ms);
        return bad(message, format!("use at most {} ms", limits::NACK_DELAY_MS_MAX));
    }
    Ok(())
}
