//! Works out what changes of definitions lose or stop, by making them on a copy of the state and comparing.
//!
//! Nothing here is replicated, so its rules can change in any release.
//!
//! | file | compares |
//! |---|---|
//! | `channels` | history, last values and dead letters, which the machine deletes itself |
//! | `proxies` | pending events. The dispatcher drops most of them later, so those figures are bounds |
//! | `routes` | imports, and what depends on the rights of users |
//! | `protection` | limits and protections, for what `loss_protection` refuses |
//! | `causes` | nothing: it knows which change to blame |
//! | `excerpt` | nothing: it knows which channels the copy needs |

mod causes;
mod channels;
mod excerpt;
mod protection;
mod proxies;
mod routes;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::causes::{Causes, Subject};
use super::{Channel, Command, Machine, Reply, Target};
use crate::types::{
    ChannelId, ExpectedLoss, Forecast, ForecastWarning, Interest, LossKind, Name, OnFilterError,
    Outcome, ProxyId, Rejection, SeqRanges, Start, Timestamp,
};

/// What the changes of a [`Trial`] do. Each `usize` is the step that causes it.
#[derive(Debug, Default)]
pub struct Effects {
    pub forecast: Forecast,
    /// The events that go with each step's commit.
    pub dropped: BTreeMap<usize, u64>,
    /// The proxies from which the dispatcher may drop events afterwards, with the outcome of those.
    pub at_risk: Vec<(ProxyId, Outcome, usize)>,
    /// The removed proxies, each with the names of its channel and of itself.
    pub removed: Vec<(ProxyId, Name, Name, usize)>,
    /// The users that lose a right.
    pub narrowed: Vec<(Name, usize)>,
    /// The proxies that lose pending events only to other filters or types.
    pub selections: Vec<NewSelection>,
}

/// What selects the events of a proxy after the changes.
#[derive(Debug)]
pub struct NewSelection {
    pub channel: Name,
    pub proxy: Name,
    pub interest: Interest,
    pub on_error: OnFilterError,
    pub keeps_unknown: bool,
}

/// A copy of the state on which changes are tried.
pub struct Trial {
    before: Machine,
    after: Machine,
    /// The events of the best-effort channels, as they were.
    transient: Option<Machine>,
    causes: Causes,
    /// The channels whose `loss_protection` a step turns off, and whether that step does nothing else.
    unprotected: BTreeMap<ChannelId, (usize, bool)>,
    effects: Effects,
}

impl Trial {
    /// Begins with copies of the leader's two machines, or with their excerpts of the channels concerned.
    pub fn new(mut before: Machine, mut transient: Option<Machine>, now: Timestamp) -> Trial {
        // Otherwise the changes would be blamed for ordinary ageing.
        before.age(now);
        transient.iter_mut().for_each(|machine| machine.age(now));
        Trial {
            after: Machine { is_redefining: true, ..before.clone() },
            before,
            transient,
            causes: Causes::default(),
            unprotected: BTreeMap::new(),
            effects: Effects::default(),
        }
    }

    /// The state with the changes so far.
    pub fn machine(&self) -> &Machine {
        &self.after
    }

    /// Makes a change on the copy.
    pub fn apply(&mut self, step: usize, command: &Command) -> Result<(), Rejection> {
        self.causes.note(&self.after, command, step);
        let reply = self.after.try_command(command)?;
        match (command, reply) {
            (Command::ChangeQos { target: Target::Channel(id), settings }, _) => {
                let is_on = |machine: &Machine| {
                    machine.channel(*id).is_some_and(Channel::has_loss_protection)
                };
                if is_on(&self.before) && !is_on(&self.after) {
                    self.unprotected.entry(*id).or_insert((step, settings.len() == 1));
                }
            }
            (
                Command::CreateProxy { start, .. }
                | Command::CreateWebhookProxy { start, .. }
                | Command::Seek { start, .. },
                Reply::ProxyReady { proxy, created: true, .. },
            ) => {
                if let Some(channel) = self.after.proxy(proxy).map(|proxy| proxy.channel()) {
                    self.check_start(step, channel, *start, "the proxy");
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Adds what a purge skips. Its filter is not evaluated, so with one that is a bound.
    pub fn purge(&mut self, step: usize, id: ProxyId, has_filter: bool) -> Result<(), Rejection> {
        self.after.check_protection(&Command::Purge { proxy: id, sequences: SeqRanges::new() })?;
        let in_memory = self.transient.as_ref().filter(|machine| machine.proxy(id).is_some());
        let machine = in_memory.unwrap_or(&self.after);
        if let Some(proxy) = machine.proxy(id)
            && let Some(channel) = machine.channel(proxy.channel())
            && let events @ 1.. = machine.pending(proxy)
        {
            let place = (channel.name(), Some(proxy.name()));
            let loss = ExpectedLoss::of_events(
                LossKind::Pending,
                place,
                (events, events),
                !has_filter,
                step,
            );
            self.effects.forecast.losses.push(loss);
        }
        Ok(())
    }

    /// Warns if events that `start` asks for are no longer retained.
    pub fn check_start(&mut self, step: usize, id: ChannelId, start: Start, reader: &str) {
        let in_memory = self.transient.as_ref().filter(|machine| machine.channel(id).is_some());
        let missing = in_memory.unwrap_or(&self.before).missing_start(id, start, reader);
        let hint = "history_events, history_bytes and history_age say how much a channel retains";
        let warning = missing.map(|message| ForecastWarning::new(message, hint, step));
        self.effects.forecast.warnings.extend(warning);
    }

    /// Compares the two states. The forecast has a refusal if `loss_protection` forbids a change.
    pub fn finish(mut self) -> Effects {
        self.after.end_redefining();
        // Last values that expire by a change can let a quota take more of the history.
        let is_due = |channel: &&Channel| {
            self.causes.steps_in(channel.id()) > 0 && channel.has_old_history(self.after.stamp)
        };
        let channels = self.after.channels().filter(is_due).map(Channel::id).collect();
        let _never_refused = self.after.try_command(&Command::TrimHistory { channels });
        self.after.trim_to_quotas();
        let Trial { before, after, transient, causes, effects, .. } = &mut self;
        let mut replicated = Comparison { before, after, causes, effects };
        replicated.channels(|channel| {
            transient.as_ref().is_none_or(|machine| machine.channel(channel).is_none())
        });
        replicated.exceeded_quotas();
        replicated.imports();
        replicated.rights();
        if let Some(earlier) = transient {
            let mut later = earlier.clone();
            later.mirror(after);
            later.age(after.stamp);
            later.trim_to_quotas();
            Comparison { before: earlier, after: &later, causes, effects }.channels(|_| true);
        }
        let lifted = self.lifted_protections();
        self.effects.forecast.losses.extend(lifted);
        self.effects.forecast.losses.sort_by_key(|loss| loss.step);
        self.effects.forecast.refusal = self.refusal_of_protection();
        self.effects
    }
}

/// One machine before and after the changes.
struct Comparison<'a> {
    before: &'a Machine,
    after: &'a Machine,
    causes: &'a Causes,
    effects: &'a mut Effects,
}

impl Comparison<'_> {
    /// Compares the changed channels whose events this machine has.
    fn channels(&mut self, has_events: impl Fn(ChannelId) -> bool) {
        let after = self.after;
        for (id, old) in self.before.channels.iter().filter(|(id, _)| has_events(**id)) {
            match after.channels.get(id) {
                None => self.removed_channel(old),
                Some(new) if Arc::ptr_eq(old, new) => {}
                Some(new) => {
                    self.changed_channel(old, new);
                    self.proxies(old, new);
                }
            }
        }
    }

    /// Adds a loss in a whole channel, unless no event is lost. `events` is their number, and that of all.
    fn add(
        &mut self,
        kind: LossKind,
        channel: &Channel,
        events: (u64, u64),
        exact: bool,
        step: usize,
    ) {
        if events.0 > 0 {
            let loss = ExpectedLoss::of_events(kind, (channel.name(), None), events, exact, step);
            self.effects.forecast.losses.push(loss);
        }
    }

    fn count_dropped(&mut self, step: usize, events: u64) {
        *self.effects.dropped.entry(step).or_default() += events;
    }

    fn step_of_channel(&self, channel: &Channel) -> usize {
        let origin = channel.attempts_origin().and_then(|name| self.before.channel_by_name(&name));
        self.causes.step(&[Subject::Channel(origin.unwrap_or(channel).id()), Subject::Quota])
    }
}

impl Machine {
    /// Lets the time pass until `now`, and trims the history to its limits.
    fn age(&mut self, now: Timestamp) {
        self.stamp = self.stamp.max(now);
        let is_due = |channel: &&Channel| self.is_transient || channel.has_old_history(self.stamp);
        let channels = self.channels().filter(is_due).map(Channel::id).collect();
        // This command is never refused.
        let _ = self.try_command(&Command::TrimHistory { channels });
    }

    /// A warning if events that `start` asks for are no longer retained.
    pub fn missing_start(&self, id: ChannelId, start: Start, reader: &str) -> Option<String> {
        let channel = self.channel(id)?;
        let start = self.calendar().log_start(start.or_new());
        let found = channel.start_seq(start);
        let is_gone = |seq| seq >= channel.first_seq() && !channel.retains(seq);
        match start {
            Start::Seq(_) if start.last_count().is_some() => None,
            Start::Seq(seq) if seq.max(channel.first_seq()) < found => Some(format!(
                "The channel no longer retains event {}, so {reader} continues at event {found}.",
                seq.max(1)
            )),
            Start::Time(_) if is_gone(found.saturating_sub(1)) => Some(format!(
                "The channel no longer retains event {}. Events from the requested time on may be \
                 missing, and {reader} continues at event {found}.",
                found - 1
            )),
            _ => None,
        }
    }
}

/// Whether a limit, of which 0 means none, has become stricter.
fn is_stricter(old: u64, new: u64) -> bool {
    new > 0 && (old == 0 || new < old)
}
