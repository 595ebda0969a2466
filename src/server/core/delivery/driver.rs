//! The sans-I/O core of delivery.

mod filters;
mod handover;
mod leases;
mod pulls;
mod settle;
mod stats;
mod transactions;
mod unwanted;
mod users;
mod workers;

use std::collections::{BTreeMap, BTreeSet};

use self::handover::Handover;
use self::leases::Leases;
pub(super) use self::users::SessionUser;
use self::users::Users;
use super::confirmations::{Confirmations, ProposalInFlight};
use super::outbox::Heads;
use super::request::{ConsumerId, Request, SessionId};
use crate::core::dispatch::{
    Action, Attachment, ConsumerKey, Departure, Dispatcher, FilterJob, Mode, Settlement, StateView,
};
use crate::core::machine::{Command, Reply, Settle, SettlePart, Settled};
use crate::support::planted::{Bug, planted};
use crate::types::{
    ChannelId, Code, ConsumerIdentity, ProxyId, Rejection, Tenure, Timestamp, limits,
};
use crate::wire::{Backlog, Closed, Gap, PullDone, ServerMessage};

/// An action for the delivery task. Outputs must be carried out in order.
#[derive(Debug, PartialEq)]
pub enum Output {
    /// Put a message into the session's outbox.
    Send { session: SessionId, message: ServerMessage },
    /// Put deliveries into the session's outbox.
    Deliver { session: SessionId, heads: Heads },
    /// Propose the command in the proxy's name; hand the outcome to [`Driver::on_outcome`] with the
    /// token.
    Propose { proxy: ProxyId, command: Command, token: u64 },
}

/// Connects sessions to the dispatcher for one tenure, without I/O.
#[derive(Debug)]
pub struct Driver {
    tenure: Tenure,
    dispatcher: Dispatcher,
    bound: BTreeMap<ConsumerId, ConsumerKey>,
    consumers: BTreeMap<ConsumerKey, AttachedConsumer>,
    next_key: u64,
    users: Users,
    /// The words that name each session's client.
    labels: BTreeMap<SessionId, String>,
    confirmations: Confirmations,
    leases: Leases,
    handover: Option<Handover>,
    /// The proxies of `Hold` proposals in flight, by token.
    holds: BTreeMap<u64, ProxyId>,
    /// The proxy and filter revision of filter reports in flight, by token.
    filter_reports: BTreeMap<u64, (ProxyId, u64)>,
    filter_jobs: Vec<FilterJob>,
    /// The parts of the joined proposals in flight, by token.
    joined: BTreeMap<u64, Vec<unwanted::Part>>,
    /// Proxies to which a consumer attached, or from which one detached, since `take_active`.
    visited: BTreeSet<ProxyId>,
    next_token: u64,
    outputs: Vec<Output>,
}

/// An attached consumer.
#[derive(Debug)]
struct AttachedConsumer {
    id: ConsumerId,
    attachment: Attachment,
    identity: ConsumerIdentity,
    pulls: bool,
    is_webhook: bool,
    /// Whether it was sent a `Suspect`.
    had_suspect: bool,
    dead_letters: bool,
}

impl Driver {
    /// Creates a driver without consumers. Proposals are numbered from `first_token`, which must
    /// exceed the tokens of earlier tenures so that their late replies are ignored. `handed_over`
    /// tells whether the previous leader handed over instead of failing.
    pub fn new(tenure: Tenure, first_token: u64, handed_over: bool) -> Driver {
        Driver {
            tenure,
            dispatcher: match handed_over {
                true => Dispatcher::taking_over(tenure),
                false => Dispatcher::new(tenure),
            },
            bound: BTreeMap::new(),
            consumers: BTreeMap::new(),
            next_key: 1,
            users: Users::new(),
            labels: BTreeMap::new(),
            confirmations: Confirmations::default(),
            leases: Leases::default(),
            handover: None,
            holds: BTreeMap::new(),
            filter_reports: BTreeMap::new(),
            filter_jobs: Vec::new(),
            joined: BTreeMap::new(),
            visited: BTreeSet::new(),
            next_token: first_token,
            outputs: Vec::new(),
        }
    }

    /// The tenure it works in.
    pub fn tenure(&self) -> Tenure {
        self.tenure
    }

    pub(super) fn dispatcher_mut(&mut self) -> &mut Dispatcher {
        &mut self.dispatcher
    }

    /// The number the next proposal gets.
    pub fn next_token(&self) -> u64 {
        self.next_token
    }

    /// Handles a session's request.
    pub fn request(&mut self, state: &impl StateView, request: Request, now: Timestamp) {
        match request {
            Request::Attach { consumer, attachment, mode, member, dead_letters } => {
                self.attach(state, (consumer, member), attachment, mode, dead_letters);
            }
            Request::Credit { consumer, events, bytes } => {
                if let Some(key) = self.bound.get(&consumer) {
                    // Fails only for pull consumers, whose credit the session rejects.
                    let _ = self.dispatcher.credit(*key, events, bytes);
                }
            }
            Request::Claim { session, claim } => self.claim(state, session, claim, now),
            Request::Pull { session, pull } => self.pull(state, session, pull, now),
            Request::Settle { session, settlement } => {
                self.settle(state, session, *settlement, now)
            }
            Request::Unreadable { consumer, proxy, sequences, bytes } => {
                // A detached consumer has already returned its deliveries.
                let Some(&key) = self.bound.get(&consumer) else { return };
                let events = sequences.len() as u32;
                if let Some(proxy) = proxy {
                    let sequences = sequences.into_iter().collect();
                    let until = now.plus_millis(limits::UNREADABLE_RETRY_MS);
                    self.dispatcher.postpone(proxy, key, &sequences, until);
                }
                // Refused for consumers that pull: they have no credit.
                let _ = self.dispatcher.credit(key, events, bytes);
            }
            Request::Detach { consumer } => {
                self.detach(consumer, Departure::Returned);
                self.send(consumer.session, Closed { consumer: consumer.handle, reason: None });
            }
        }
    }

    fn attach(
        &mut self,
        state: &impl StateView,
        (id, member): (ConsumerId, ConsumerIdentity),
        attachment: Attachment,
        mode: Mode,
        dead_letters: bool,
    ) {
        let key = self.key_for(id, &attachment);
        if let Err(rejection) =
            self.dispatcher.attach(state, (key, member), attachment.clone(), mode)
        {
            let reason = Some(rejection);
            return self.send(id.session, Closed { consumer: id.handle, reason });
        }
        if let Attachment::Durable(proxy) = attachment {
            self.visited.insert(proxy);
            if let Some(label) = self.labels.get(&id.session) {
                self.dispatcher.set_worker(key, label);
            }
        }
        self.dispatcher.set_user(key, self.users.of(id.session));
        self.bound.insert(id, key);
        let pulls = matches!(mode, Mode::Pull);
        let (identity, is_webhook) = (member, false);
        self.consumers.insert(
            key,
            AttachedConsumer {
                id,
                attachment,
                identity,
                pulls,
                is_webhook,
                had_suspect: false,
                dead_letters,
            },
        );
    }

    fn of_session(&self, session: SessionId) -> impl Iterator<Item = (ConsumerId, ConsumerKey)> {
        let first = ConsumerId { session, handle: 0 };
        let last = ConsumerId { session, handle: u32::MAX };
        self.bound.range(first..=last).map(|(id, key)| (*id, *key))
    }

    fn detach(&mut self, consumer: ConsumerId, departure: Departure) {
        let Some(key) = self.bound.remove(&consumer) else { return };
        self.cancel_deferred(key);
        let bound = self.consumers.remove(&key);
        if let Some(AttachedConsumer { attachment: Attachment::Durable(proxy), .. }) = bound {
            // The proxy was in use until now.
            self.visited.insert(proxy);
        }
        // What was pulled may be settled by token, from another process.
        let departure = match bound {
            Some(AttachedConsumer { pulls: true, .. }) => Departure::LeavesLeases,
            _ => departure,
        };
        self.dispatcher.detach(key, departure);
    }

    /// Detaches all consumers of a session that has ended. Its settlements still commit,
    /// unconfirmed.
    pub fn disconnect(&mut self, session: SessionId, departure: Departure) {
        let gone: Vec<ConsumerId> = self.of_session(session).map(|(id, _)| id).collect();
        gone.into_iter().for_each(|consumer| self.detach(consumer, departure));
        self.abandon_claims(session, departure);
        self.confirmations.forget(session);
        self.users.remove_session(session);
        self.labels.remove(&session);
    }

    /// Notes that the state of these channels has changed.
    pub fn changed(&mut self, channels: &BTreeSet<ChannelId>) {
        channels.iter().for_each(|channel| self.dispatcher.channel_touched(*channel));
    }

    /// Notes that an administrator has settled events of this proxy.
    pub(crate) fn purged(&mut self, state: &impl StateView, proxy: ProxyId) {
        self.omit_purged(state, Some(proxy));
        self.dispatcher.purged(state, proxy);
    }

    /// Handles the outcome of a proposal. Sessions do not hear of a temporary refusal: the
    /// dispatcher retries, and they get the outcome of the retry.
    pub fn on_outcome(&mut self, token: u64, outcome: Result<Reply, Rejection>, now: Timestamp) {
        if let Some(parts) = self.joined.remove(&token) {
            return self.complete_parts(parts, &outcome, now);
        }
        if let Some(proxy) = self.holds.remove(&token) {
            return self.dispatcher.held(proxy, matches!(outcome, Ok(Reply::Held { .. })), now);
        }
        if let Some(proxy) = self.leases.proposals.remove(&token) {
            return self.dispatcher.recorded(proxy, outcome == Ok(Reply::Done), now);
        }
        if let Some((proxy, revision)) = self.filter_reports.remove(&token) {
            let applied = outcome.is_ok_and(|reply| !matches!(reply, Reply::Rejected(_)));
            return self.dispatcher.reported(proxy, revision, applied, now);
        }
        let Some(flight) = self.confirmations.finish(token) else { return };
        let outcome: Result<Settled, Rejection> = match outcome {
            Ok(Reply::Settled(settled)) => Ok(settled),
            Ok(Reply::Rejected(rejection)) | Err(rejection) => Err(rejection),
            // Not a settlement's reply; the machine shows what is still pending.
            Ok(_) => Ok(Settled::default()),
        };
        let (proxy, proposal) = (flight.proxy, flight.proposal);
        match &outcome {
            Ok(settled) => self.dispatcher.applied(proxy, proposal, settled.stale > 0, now),
            Err(rejection) if is_temporary(rejection) => {
                if self.dispatcher.refused(proxy, proposal, now) {
                    return self.confirmations.wait_again(flight);
                }
            }
            Err(_) => self.dispatcher.failed(proxy, proposal, now),
        }
        for (session, confirmed) in flight.confirm(&outcome) {
            self.send(session, confirmed);
        }
    }

    /// Delivers whatever can go now. Returns everything to be done since the last call.
    pub fn poll(&mut self, state: &impl StateView, now: Timestamp) -> Vec<Output> {
        let earlier = self.outputs.len();
        self.end_draining(now);
        self.omit_purged(state, None);
        let actions = self.dispatcher.poll(state, now);
        self.release_deferred();
        // Records go first, so that a settlement's confirmation covers them.
        let deferred = self.propose_records();
        for action in self.dispatcher.take_filter_actions() {
            self.act_on_filter(action);
        }
        actions.into_iter().for_each(|action| self.act_or_defer(action, &deferred));
        self.join_unwanted(state, earlier);
        self.end_committing();
        std::mem::take(&mut self.outputs)
    }

    /// When to poll next if no input arrives. A time in the past means at once.
    pub fn next_wakeup(&self) -> Option<Timestamp> {
        self.dispatcher.next_wakeup().into_iter().chain(self.handover_due()).min()
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Deliver { consumer, proxy, channel, events, batch_max } => {
                if let Some(proxy) = proxy {
                    self.mark_suspect(proxy, consumer, &events);
                }
                let Some(AttachedConsumer { id, dead_letters, .. }) = self.consumers.get(&consumer)
                else {
                    return;
                };
                let (tenure, dead_letters) = (self.tenure, *dead_letters);
                let ConsumerId { session, handle: consumer } = *id;
                let heads =
                    Heads { consumer, tenure, proxy, channel, dead_letters, events, batch_max };
                self.outputs.push(Output::Deliver { session, heads });
            }
            Action::Settle { proxy, proposal, revision, fencing, parts } => {
                let waiters = self.confirmations.take(proxy);
                let command = self.settlement(proxy, (revision, fencing), parts);
                self.propose(ProposalInFlight { proxy, proposal, waiters }, command);
            }
            Action::CountAttempts { proxy, proposal, sequences } => {
                let command = Command::CountAttempts { proxy, sequences };
                self.propose(ProposalInFlight { proxy, proposal, waiters: Vec::new() }, command);
            }
            Action::Delay { proxy, proposal, events } => {
                let command = Command::Delay { proxy, events };
                let waiters = self.confirmations.take_delay_waiters(proxy);
                self.propose(ProposalInFlight { proxy, proposal, waiters }, command);
            }
            Action::Hold { proxy, holder } => {
                let token = self.token();
                self.holds.insert(token, proxy);
                let command = Command::Hold { proxy, holder };
                self.outputs.push(Output::Propose { proxy, command, token });
            }
            Action::Passed { consumer, before: settled_below } => {
                let (pending, now, ack_wait_ms, spared_bytes) = (0, Timestamp(0), 0, 0);
                self.tell(consumer, |consumer| {
                    Backlog { consumer, settled_below, pending, now, ack_wait_ms, spared_bytes }
                        .into()
                });
            }
            Action::Gap { consumer, missed } => {
                self.tell(consumer, |consumer| Gap { consumer, missed }.into());
            }
            Action::PullDone { consumer, request, delivered } => {
                // Requests are 32 bits wide where they come from.
                let request = request as u32;
                self.tell(consumer, |consumer| PullDone { request, consumer, delivered }.into());
            }
            Action::Close { consumer, rejection } => {
                let reason = Some(rejection);
                self.tell(consumer, |consumer| Closed { consumer, reason }.into());
                if let Some(gone) = self.consumers.remove(&consumer) {
                    self.bound.remove(&gone.id);
                }
            }
        }
    }

    fn settlement(
        &self,
        proxy: ProxyId,
        (revision, fencing): (u64, u64),
        parts: Vec<Settlement>,
    ) -> Command {
        let part =
            |Settlement { outcome, sequences, reason }| SettlePart { outcome, sequences, reason };
        let parts = parts.into_iter().map(part).collect();
        let mut of = proxy;
        if planted(Bug::SettlesWrongProxy)
            && let Some(AttachedConsumer { attachment: Attachment::Durable(first), .. }) =
                self.consumers.values().next()
        {
            of = *first;
        }
        Command::Settle(Settle { proxy: of, revision, fencing, parts })
    }

    fn token(&mut self) -> u64 {
        self.next_token += 1;
        self.next_token - 1
    }

    fn propose(&mut self, flight: ProposalInFlight, command: Command) {
        let (token, proxy) = (self.token(), flight.proxy);
        self.confirmations.submitted(token, flight);
        self.outputs.push(Output::Propose { proxy, command, token });
    }

    fn tell(&mut self, consumer: ConsumerKey, message: impl FnOnce(u32) -> ServerMessage) {
        if let Some(AttachedConsumer { id, .. }) = self.consumers.get(&consumer) {
            let ConsumerId { session, handle } = *id;
            self.send(session, message(handle));
        }
    }

    fn send(&mut self, session: SessionId, message: impl Into<ServerMessage>) {
        self.outputs.push(Output::Send { session, message: message.into() });
    }
}

/// Whether a refusal is temporary: the command is in no log and may be retried in this tenure. If
/// the tenure ends, the driver is dropped with its retries.
fn is_temporary(rejection: &Rejection) -> bool {
    matches!(rejection.code, Code::Overloaded | Code::NoLeader)
}
