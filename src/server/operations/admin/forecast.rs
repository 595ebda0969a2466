//! Forecasts what changes lose or stop, and refuses those that lack consent or that `loss_protection` forbids.
//! The comparison itself is [`Trial`]; this adds what only the leader knows.

use std::collections::BTreeSet;

use super::context::AdminContext;
use super::drafts::Draft;
use super::qos::find_channel;
use super::rejections::find_proxy;
use super::scan::Criteria;
use super::slices::pause_before;
use crate::core::access::{Kind, Need, Principal};
use crate::core::delivery::NewFilter;
use crate::core::machine::{Channel, Command, Effects, Machine, Trial};
use crate::support::actions::check_consent;
use crate::types::{ChannelId, ExpectedLoss, Forecast, LossKind, Name, Rejection, Right, Start};
use crate::wire::admin::{AcceptedLosses, AdminServiceRequest as Request, LossConsent};

/// The hint for a request that could not say whether it accepts losses.
const CANNOT_CONSENT: &str = "a client or node of release 0.6.0 cannot pass consent on, even with --yes: if \
    you mean it, send the change to an upgraded node, with --yes from a later command line, or over HTTP \
    with accept_losses";

/// For more steps, a clone of the state is quicker than finding their channels.
const EXCERPT_STEPS_MAX: usize = 16;

/// One item of a forecast.
pub(super) enum Step {
    /// A change whose names an earlier step may create.
    Draft(Draft),
    Change(Box<Command>),
    /// A reader that begins at this position.
    Read(Name, Start),
    /// A purge of a proxy, by its channel and name, and whether it has a filter.
    Purge(Name, Name, bool),
}

impl AdminContext {
    /// Says what the requests would lose or stop.
    pub(super) async fn forecast(&self, caller: &Principal, requests: Vec<Request>) -> Forecast {
        let purge = matches!(requests[..], [Request::Purge { .. }]).then(|| requests[0].clone());
        let mut forecast = match self.steps(caller, requests).await {
            Ok(steps) => self.forecast_of_steps(caller, steps).await,
            Err((index, rejection)) => refused(index, rejection).forecast,
        };
        if let Some(Request::Purge { channel, proxy, filter, cursor }) = purge
            && !forecast.losses.is_empty()
            && (filter.is_none() || may_know_contents(caller, &channel))
        {
            let counted = self
                .count_purge((&channel, &proxy), filter.as_deref(), cursor, &mut forecast)
                .await;
            forecast.refusal = counted.err().map(|refusal| (0, refusal));
        }
        forecast
    }

    /// The same for steps. It also looks for the names of new filters, and counts what they drop.
    pub(super) async fn forecast_of_steps(
        &self,
        caller: &Principal,
        steps: Vec<(usize, Step)>,
    ) -> Forecast {
        let (Effects { mut forecast, mut selections, .. }, filters) = self.try_steps(steps).await;
        hide_other_channels(caller, &mut forecast);
        for (index, filter) in filters {
            if forecast.refusal.is_none() && may_know_contents(caller, &filter.channel_name) {
                let checked = filter.check(&self.events_cluster(), self.env()).await;
                forecast.refusal = checked.err().map(|refusal| (index, refusal));
            }
        }
        selections
            .retain(|new| forecast.refusal.is_none() && may_know_contents(caller, &new.channel));
        self.count_filtered(selections, &mut forecast).await;
        forecast
    }

    /// Refuses a request that would lose events as a side effect, unless it accepts that.
    pub(super) async fn check_consent(
        &self,
        caller: &Principal,
        request: &Request,
    ) -> Result<(), Rejection> {
        let accepted = match request.loss_consent() {
            None | Some(Some(LossConsent::All)) => return Ok(()),
            Some(Some(LossConsent::Only(accepted))) => Some(accepted),
            Some(None) => None,
        };
        let forecast = self.forecast(caller, vec![request.clone()]).await;
        match accepted {
            Some(accepted) => check_consent(&forecast, accepted),
            None => check_consent(&forecast, &AcceptedLosses::new())
                .map_err(|why| why.hint(CANNOT_CONSENT)),
        }
    }

    pub(super) async fn effects_of_requests(
        &self,
        caller: &Principal,
        requests: Vec<Request>,
    ) -> Effects {
        match self.steps(caller, requests).await {
            Ok(steps) => self.try_steps(steps).await.0,
            Err((index, rejection)) => refused(index, rejection),
        }
    }

    /// The steps of the requests, each after its index, or else the first refusal.
    async fn steps(
        &self,
        caller: &Principal,
        requests: Vec<Request>,
    ) -> Result<Vec<(usize, Step)>, (usize, Rejection)> {
        let mut steps = Vec::new();
        for (index, request) in requests.into_iter().enumerate() {
            pause_before(index).await;
            let start = match &request {
                Request::Events { channel, query } => Some((channel, query.from)),
                Request::Seek { channel, start, .. } => Some((channel, *start)),
                _ => None,
            };
            // Without its records, a time in a sealed page counts as that page's beginning.
            if let Some((channel, start @ Start::Time(_))) = start
                && let Err(rejection) = self.load_start(channel, start).await
            {
                return Err((index, rejection));
            }
            if let Request::Events { channel, query } = request {
                steps.push((index, Step::Read(channel, query.from)));
                continue;
            }
            if let Request::Purge { channel, proxy, filter, .. } = request {
                if let Err(rejection) = Criteria::of_filter(filter.as_deref()) {
                    return Err((index, rejection));
                }
                steps.push((index, Step::Purge(channel, proxy, filter.is_some())));
                continue;
            }
            match self.draft(caller, request) {
                Ok(draft) => steps.extend(draft.map(|draft| (index, Step::Draft(draft)))),
                Err(rejection) => return Err((index, rejection)),
            }
        }
        Ok(steps)
    }

    /// Tries the steps, each after its index, on a copy of the state. Also returns the filters that they set.
    async fn try_steps(&self, mut steps: Vec<(usize, Step)>) -> (Effects, Vec<(usize, NewFilter)>) {
        if steps.is_empty() {
            return Default::default();
        }
        let turn = self.forecasts().turn().await;
        let now = self.replica().now();
        let copies = self.read_state(|state| {
            finish_first_draft(state.replicated(), &mut steps)?;
            let concerned = channels_concerned(state.replicated(), &steps);
            let copy = |machine: &Machine| match &concerned {
                Some(channels) => machine.excerpt(channels),
                None => machine.clone(),
            };
            Ok::<_, (usize, Rejection)>((copy(state.replicated()), state.transient.map(copy)))
        });
        let (replicated, transient) = match copies {
            Ok(copies) => copies,
            Err((index, rejection)) => return (refused(index, rejection), Vec::new()),
        };
        let compare = move || {
            let mut trial = Trial::new(replicated, transient, now);
            let mut filters = Vec::new();
            for (index, step) in steps {
                match try_step(&mut trial, index, step) {
                    Ok(new) => filters.extend(new.into_iter().map(|filter| (index, filter))),
                    Err(rejection) => return (refused(index, rejection), Vec::new()),
                }
            }
            (trial.finish(), filters)
        };
        let (mut effects, filters) = turn.run(compare).await;
        self.add_clients(&mut effects).await;
        (effects, filters)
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
        if !command.may_lose_events()
            || !self.replica().read(|machine| machine.concerns_loss_protection(command))
        {
            return Ok(());
        }
        let (effects, _) = self.try_steps(vec![(0, Step::Change(Box::new(command.clone())))]).await;
        effects.forecast.refusal.map_or(Ok(()), |(_, rejection)| Err(rejection))
    }
}

/// Whether the caller may learn what the events have, as a count of a filter or a missing name tells.
fn may_know_contents(caller: &Principal, channel: &Name) -> bool {
    caller.meets(Need::AnyOf(&[Right::Consume, Right::Manage], channel))
}

/// Replaces the losses in channels that the caller may not see, as a shared quota causes them, by one without a
/// name or a number.
fn hide_other_channels(caller: &Principal, forecast: &mut Forecast) {
    let is_hidden = |loss: &ExpectedLoss| {
        loss.channel.as_ref().is_some_and(|channel| !caller.meets(Need::View(channel)))
    };
    let Some(first) = forecast.losses.iter().find(|loss| is_hidden(loss)) else { return };
    let message = "this deletes events in the history of channels that share the quota".into();
    let unnamed = ExpectedLoss::described(LossKind::History, (None, None), message, first.step);
    forecast.losses.retain(|loss| !is_hidden(loss));
    forecast.losses.push(unnamed);
}

/// Turns a first draft into its command, which no other step can influence.
fn finish_first_draft(
    machine: &Machine,
    steps: &mut Vec<(usize, Step)>,
) -> Result<(), (usize, Rejection)> {
    if matches!(steps.first(), Some((_, Step::Draft(_))))
        && let (index, Step::Draft(draft)) = steps.remove(0)
    {
        let command = draft(machine).map_err(|rejection| (index, rejection))?;
        steps.insert(0, (index, Step::Change(Box::new(command))));
    }
    Ok(())
}

/// The channels that the steps need in their copy of the state. `None` stands for all.
fn channels_concerned(machine: &Machine, steps: &[(usize, Step)]) -> Option<BTreeSet<ChannelId>> {
    if steps.len() > EXCERPT_STEPS_MAX {
        return None;
    }
    let mut all = BTreeSet::new();
    for (_, step) in steps {
        match step {
            Step::Draft(_) => return None,
            Step::Change(command) => all.extend(machine.channels_concerned(command)?),
            Step::Read(name, _) | Step::Purge(name, ..) => {
                all.extend(machine.channel_by_name(name).map(Channel::id));
            }
        }
    }
    Some(all)
}

fn try_step(trial: &mut Trial, index: usize, step: Step) -> Result<Vec<NewFilter>, Rejection> {
    match step {
        Step::Draft(draft) => {
            let command = draft(trial.machine())?;
            try_step(trial, index, Step::Change(Box::new(command)))
        }
        Step::Change(command) => {
            trial.machine().check_given_values(&command)?;
            let filters = NewFilter::of(trial.machine(), &command);
            trial.apply(index, &command).map(|()| filters)
        }
        Step::Purge(channel, proxy, has_filter) => {
            let machine = trial.machine();
            let id = find_proxy(machine, find_channel(machine, &channel)?, &proxy)?.id();
            trial.purge(index, id, has_filter).map(|()| Vec::new())
        }
        Step::Read(channel, start) => {
            let id = find_channel(trial.machine(), &channel)?.id();
            trial.check_start(index, id, start, "the reader");
            Ok(Vec::new())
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
