//! Forecasts what changes lose or stop, and refuses those that `loss_protection` forbids. The comparison
//! itself is [`Trial`]; this adds what only the leader knows.

use super::context::AdminContext;
use super::drafts::{Draft, finished};
use super::qos::find_channel;
use super::rejections::find_proxy;
use super::scan::Criteria;
use crate::core::access::{Kind, Need, Principal};
use crate::core::machine::{Command, Effects, Machine, Trial};
use crate::types::{ExpectedLoss, Forecast, LossKind, Name, Rejection, Start};
use crate::wire::admin::AdminServiceRequest as Request;

/// One item of a forecast.
pub(super) enum Step {
    Change(Draft),
    /// A reader that begins at this position.
    Read(Name, Start),
    /// A purge of a proxy, by its channel and name, and whether it has a filter.
    Purge(Name, Name, bool),
}

impl AdminContext {
    /// Says what the requests would lose or stop.
    pub(super) async fn forecast(&self, caller: &Principal, requests: Vec<Request>) -> Forecast {
        let mut forecast = self.effects_of_requests(caller, requests).await.forecast;
        hide_other_channels(caller, &mut forecast);
        forecast
    }

    pub(super) async fn effects_of_requests(
        &self,
        caller: &Principal,
        requests: Vec<Request>,
    ) -> Effects {
        let mut steps = Vec::new();
        for (index, request) in requests.into_iter().enumerate() {
            let start = match &request {
                Request::Events { channel, query } => Some((channel, query.from)),
                Request::Seek { channel, start, .. } => Some((channel, *start)),
                _ => None,
            };
            // Without its records, a time in a sealed page counts as that page's beginning.
            if let Some((channel, start @ Start::Time(_))) = start
                && let Err(rejection) = self.load_start(channel, start).await
            {
                return refused(index, rejection);
            }
            if let Request::Events { channel, query } = request {
                steps.push((index, Step::Read(channel, query.from)));
                continue;
            }
            if let Request::Purge { channel, proxy, filter, .. } = request {
                if let Err(rejection) = Criteria::of_filter(filter.as_deref()) {
                    return refused(index, rejection);
                }
                steps.push((index, Step::Purge(channel, proxy, filter.is_some())));
                continue;
            }
            match self.draft(caller, request) {
                Ok(draft) => steps.extend(draft.map(|draft| (index, Step::Change(draft)))),
                Err(rejection) => return refused(index, rejection),
            }
        }
        self.effects(steps).await
    }

    /// Tries the steps, each after its index, on a copy of the state.
    pub(super) async fn effects(&self, steps: Vec<(usize, Step)>) -> Effects {
        if steps.is_empty() {
            return Effects::default();
        }
        let turn = self.forecasts().turn().await;
        let now = self.replica().now();
        let (replicated, transient) =
            self.read_state(|state| (state.replicated().clone(), state.transient.cloned()));
        let compare = move || {
            let mut trial = Trial::new(replicated, transient, now);
            for (index, step) in steps {
                if let Err(rejection) = try_step(&mut trial, index, step) {
                    return refused(index, rejection);
                }
            }
            trial.finish()
        };
        let mut effects = turn.run(compare).await;
        self.add_clients(&mut effects).await;
        effects
    }

    /// Adds the clients that are attached to a removed proxy, or connected as a user that loses a right.
    async fn add_clients(&self, effects: &mut Effects) {
        let mut add = |place, clients: u64, whose: String, step| {
            if clients > 0 {
                let noun = if clients == 1 { "client" } else { "clients" };
                let message = format!("this disconnects {clients} {noun} of {whose}");
                effects.forecast.losses.push(ExpectedLoss::described(
                    LossKind::Workers,
                    place,
                    message,
                    step,
                ));
            }
        };
        if !effects.removed.is_empty() {
            let ids = effects.removed.iter().map(|(id, ..)| *id).collect();
            let stats = self.delivery().proxy_stats(ids).await;
            for ((_, channel, proxy, step), stats) in effects.removed.iter().zip(stats) {
                let whose = format!("proxy '{proxy}' of channel '{channel}'");
                add((Some(channel), Some(proxy)), stats.clients, whose, *step);
            }
        }
        if !effects.narrowed.is_empty() {
            let mut connections = self.access().connections.list();
            connections.retain(|connection| connection.kind == Kind::Data);
            for (user, step) in &effects.narrowed {
                let own = connections
                    .iter()
                    .filter(|connection| connection.client.principal.name() == *user);
                add((None, Some(user)), own.count() as u64, format!("user '{user}'"), *step);
            }
        }
    }

    /// Refuses a command that would lose events of a channel with `loss_protection`.
    pub(super) async fn check_loss_protection(&self, command: &Command) -> Result<(), Rejection> {
        if !command.may_lose_events() || !self.replica().read(Machine::has_loss_protection) {
            return Ok(());
        }
        let effects = self.effects(vec![(0, Step::Change(finished(command.clone())))]).await;
        effects.forecast.refusal.map_or(Ok(()), |(_, rejection)| Err(rejection))
    }
}

/// Replaces the losses in channels that the caller may not see, as a shared quota causes them, by one without a
/// name or a number.
pub(super) fn hide_other_channels(caller: &Principal, forecast: &mut Forecast) {
    let is_hidden = |loss: &ExpectedLoss| {
        loss.channel.as_ref().is_some_and(|channel| !caller.meets(Need::View(channel)))
    };
    let Some(first) = forecast.losses.iter().find(|loss| is_hidden(loss)) else { return };
    let message = "this deletes events in the history of channels that share the quota".into();
    let unnamed = ExpectedLoss::described(LossKind::History, (None, None), message, first.step);
    forecast.losses.retain(|loss| !is_hidden(loss));
    forecast.losses.push(unnamed);
}

fn try_step(trial: &mut Trial, index: usize, step: Step) -> Result<(), Rejection> {
    match step {
        Step::Change(draft) => {
            let command = draft(trial.machine())?;
            trial.machine().check_given_values(&command)?;
            trial.apply(index, &command)
        }
        Step::Purge(channel, proxy, has_filter) => {
            let machine = trial.machine();
            let id = find_proxy(machine, find_channel(machine, &channel)?, &proxy)?.id();
            trial.purge(index, id, has_filter)
        }
        Step::Read(channel, start) => {
            let id = find_channel(trial.machine(), &channel)?.id();
            trial.check_start(index, id, start, "the reader");
            Ok(())
        }
    }
}

fn refused(index: usize, rejection: Rejection) -> Effects {
    let mut effects = Effects::default();
    effects.forecast.refusal = Some((index, rejection));
    effects
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::types::{Rights, TokenDigest, User};

    #[test]
    fn losses_in_channels_that_the_caller_may_not_see_have_no_name_or_number() {
        let name = |text| Name::new(text).unwrap();
        let mut rights = Rights::default();
        rights.manage = "mine".parse().unwrap();
        let user = User::new(name("u"), rights, TokenDigest::of_new_user([1; 32]).1);
        let loss = |channel| {
            ExpectedLoss::of_events(LossKind::History, (&name(channel), None), (7, 7), true, 0)
        };
        let mut forecast = Forecast::default();
        forecast.losses = vec![loss("secret"), loss("mine"), loss("secret2")];
        hide_other_channels(&Principal::User(Arc::new(user)), &mut forecast);
        let [own, other] = &forecast.losses[..] else { panic!("{forecast:?}") };
        assert_eq!((own, other.events), (&loss("mine"), None));
        assert!(!format!("{other:?}").contains("secret"));
    }
}
