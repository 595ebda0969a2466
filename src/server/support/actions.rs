//! The admin actions that can lose something or repeat work. Each has one function, which returns its losses, its
//! warnings, the question to ask, and the way to its result. The command line and the HTTP API only ask and show.

use std::time::{Duration, UNIX_EPOCH};

use futures::FutureExt;
use futures::future::BoxFuture;

use super::reports::{DroppedEvents, forecast_one};
use crate::client::{AdminClient, AdminError};
use crate::transport::Network;
use crate::types::unstable::grouped;
use crate::types::{
    BridgeUpdate, Cause, Direction, ExpectedLoss, Forecast, ForecastWarning, LossKind, Name,
    ProxyActivity, QosValues, QuotaSpec, Rejection, Seq, Side, Start, TypePattern,
};
use crate::wire::admin::{
    AcceptedLosses, AdminChanged, AdminServiceRequest as Request, Answer, BridgeRemoved,
    BridgeUpdated, ChannelReport, Cut, Erased, Erasure, FilterChanged, ProxyMoved, PurgeCursor,
    Purged, QosSpec, QuotaReport, Subscribed, Target, UserChange, UserReport,
};

type Admin = AdminClient<Network>;
type Outcome<'a, T> = BoxFuture<'a, Result<T, AdminError>>;
type Prepared<'a, T> = Result<Action<'a, T>, AdminError>;

/// An action that has not been carried out yet.
pub struct Action<'a, T> {
    pub preview: Preview,
    admin: &'a Admin,
    /// The losses that it may cause; `None` for all, as in an action that is meant to delete.
    accepted: Option<AcceptedLosses>,
    carry_out: Box<dyn FnOnce(Admin) -> Outcome<'a, T> + Send + 'a>,
}

/// What a person should know before an action.
pub struct Preview {
    pub forecast: Forecast,
    /// Names the object and the consequence.
    pub question: String,
    /// Whether to ask even if the forecast has no loss.
    pub is_always_asked: bool,
    /// The last event that it can lose, if it leaves later ones.
    pub through: Option<Seq>,
    /// What can come to lose more while a person reads the forecast.
    subject: Option<Subject>,
}

/// What a forecast is about.
enum Subject {
    Request(Box<Request>),
    /// The channel, the events, and whether the filter may read names that no event has.
    Erasure(Name, Erasure, bool),
}

impl<'a, T: Send + 'a> Action<'a, T> {
    /// An action that is meant to delete, or loses no events.
    fn new(admin: &'a Admin, preview: Preview, result: Outcome<'a, T>) -> Action<'a, T> {
        Action { preview, admin, accepted: None, carry_out: Box::new(|_| result) }
    }

    fn always_asked(mut self) -> Self {
        self.preview.is_always_asked = true;
        self
    }

    /// With `consents`, lets it lose whatever it does.
    pub fn accepting_losses(mut self, consents: bool) -> Self {
        self.accepted = self.accepted.filter(|_| !consents);
        self
    }

    /// Makes the forecast again. If it has grown, it replaces the former one, and the result is true.
    pub async fn has_grown(&mut self) -> Result<bool, AdminError> {
        let now = match &self.preview.subject {
            Some(Subject::Request(request)) => {
                forecast_one(self.admin, (**request).clone()).await?
            }
            Some(Subject::Erasure(channel, erasure, if_any)) => {
                let found = erase(self.admin, channel, erasure, *if_any, true).await?.value;
                forecast_of_erasure(channel, &found)
            }
            None => return Ok(false),
        };
        let has_grown =
            !now.losses.iter().all(|loss| is_within(loss, &self.preview.forecast.losses));
        if has_grown {
            self.preview.forecast = now;
        }
        Ok(has_grown)
    }

    /// Lets it lose what its forecast has, which a person has seen.
    pub fn accept_forecast(&mut self) {
        let seen =
            self.preview.forecast.losses.iter().map(|loss| (loss.kind, loss.channel.clone()));
        if let Some(accepted) = &mut self.accepted {
            accepted.extend(seen);
        }
    }

    /// Returns the forecast, and a future that carries the action out.
    pub fn start(self) -> (Forecast, Outcome<'a, T>) {
        let Action { preview: Preview { forecast, .. }, admin, accepted, carry_out } = self;
        // The leader checks again, unless it speaks protocol 18.
        let checked = accepted.as_ref().map_or(Ok(()), |some| check_consent(&forecast, some));
        let result = match checked {
            Ok(()) => carry_out(admin.accepting(accepted)),
            Err(refusal) => std::future::ready(Err(AdminError::Refused(refusal))).boxed(),
        };
        (forecast, result)
    }
}

/// Whether a person who has `seen` some losses has agreed to this one, with all its events.
pub fn is_within<'a>(
    loss: &ExpectedLoss,
    seen: impl IntoIterator<Item = &'a ExpectedLoss>,
) -> bool {
    seen.into_iter().any(|seen| {
        (seen.kind, &seen.channel, &seen.name) == (loss.kind, &loss.channel, &loss.name)
            && loss.events <= seen.events
    })
}

/// Refuses a change whose forecast loses events that are not `accepted`. One that will be refused anyway goes on,
/// to report that itself.
pub(crate) fn check_consent(
    forecast: &Forecast,
    accepted: &AcceptedLosses,
) -> Result<(), Rejection> {
    let mut losses = forecast.losses.iter().filter(|loss| {
        loss.events != Some(0) && !accepted.contains(&(loss.kind, loss.channel.clone()))
    });
    let Some(first) = losses.next().filter(|_| forecast.refusal.is_none()) else { return Ok(()) };
    let more = if losses.next().is_some() { ", and more" } else { "" };
    let details = format!("{}{more}; nothing was changed", first.message);
    Err(Cause::NeedsConsent.rejection_with(&details))
}

async fn preview(admin: &Admin, request: Request, question: String) -> Result<Preview, AdminError> {
    Ok(Preview {
        forecast: forecast_one(admin, request.clone()).await?,
        question,
        is_always_asked: false,
        through: None,
        subject: Some(Subject::Request(Box::new(request))),
    })
}

async fn prepare<'a, T: Send + 'a>(
    admin: &'a Admin,
    request: Request,
    question: String,
    result: Outcome<'a, T>,
) -> Prepared<'a, T> {
    Ok(Action::new(admin, preview(admin, request, question).await?, result))
}

/// Prepares a change that loses events only as a side effect, and so needs consent. `change` gets a client that
/// has it.
async fn prepare_change<'a, T, F: Future<Output = Result<T, AdminError>> + Send + 'a>(
    admin: &'a Admin,
    request: Request,
    question: String,
    change: impl FnOnce(Admin) -> F + Send + 'a,
) -> Prepared<'a, T> {
    let (preview, accepted) = (preview(admin, request, question).await?, AcceptedLosses::new());
    let carry_out = Box::new(move |admin: Admin| change(admin).boxed());
    Ok(Action { preview, admin, accepted: Some(accepted), carry_out })
}

pub async fn remove_channel<'a>(
    admin: &'a Admin,
    name: &'a Name,
) -> Prepared<'a, Answer<ChannelReport>> {
    let request = Request::RemoveChannel { name: name.clone() };
    let question = format!("Remove channel '{name}', and delete its events and proxies for good?");
    prepare(admin, request, question, admin.remove_channel(name).boxed()).await
}

pub async fn remove_admin<'a>(
    admin: &'a Admin,
    channel: &'a Name,
    side: Side,
    name: &'a Name,
) -> Prepared<'a, Answer<AdminChanged>> {
    let request = Request::RemoveAdmin { channel: channel.clone(), side, name: name.clone() };
    let target = Target::Admin { channel: channel.clone(), side, admin: name.clone() };
    let question = format!("Remove {target}, with its proxies and their pending events?");
    prepare(admin, request, question, admin.remove_admin(channel, side, name).boxed()).await
}

pub async fn remove_proxy<'a>(
    admin: &'a Admin,
    channel: &'a Name,
    proxy: &'a Name,
) -> Prepared<'a, Answer<ChannelReport>> {
    let request = Request::RemoveProxy { channel: channel.clone(), proxy: proxy.clone() };
    let question = format!(
        "Remove proxy '{proxy}' of channel '{channel}', so that its pending events are never delivered?"
    );
    prepare(admin, request, question, admin.remove_proxy(channel, proxy).boxed()).await
}

/// Purges no event after `through`, and none that comes after its forecast.
pub async fn purge<'a>(
    admin: &'a Admin,
    channel: &'a Name,
    proxy: &'a Name,
    filter: Option<&'a str>,
    through: Option<Seq>,
) -> Prepared<'a, Answer<Purged>> {
    let report = admin.channel(channel).await?.value;
    let through = through.unwrap_or(Seq::MAX).min(report.last_seq);
    // The purge itself refuses an unknown proxy.
    let found = report.proxies.iter().find(|found| found.name == *proxy);
    let cursor = found.map(|found| PurgeCursor::new(found.id, 0, through + 1));
    let request = Request::Purge {
        channel: channel.clone(),
        proxy: proxy.clone(),
        filter: filter.map(String::from),
        cursor,
    };
    let result = admin.purge_within(channel, proxy, filter, cursor).boxed();
    let mut action = prepare(admin, request, String::new(), result).await?;
    (action.preview.through, action.preview.subject) = (Some(through), None);
    let Preview { forecast, question, .. } = &mut action.preview;
    let count = match forecast.losses.first() {
        Some(loss) if loss.exact => grouped(loss.events.unwrap_or(0)),
        Some(loss) => format!("up to {}", grouped(loss.events.unwrap_or(0))),
        None => "0".into(),
    };
    *question = format!(
        "Skip {count} of the events that are pending for proxy '{proxy}' of channel '{channel}', so that they \
         are never delivered?"
    );
    if !forecast.losses.is_empty() {
        let activities = admin.backlogs(channel, Some(proxy.clone())).await?.value.activities;
        forecast.warnings.extend(
            activities.get(proxy).and_then(|activity| unfinished_jobs(activity, filter.is_some())),
        );
    }
    Ok(action.always_asked())
}

/// Names the jobs that one may not think of as pending.
fn unfinished_jobs(activity: &ProxyActivity, has_filter: bool) -> Option<ForecastWarning> {
    let counts = [
        (activity.running, "running"),
        (activity.retrying, "retrying"),
        (activity.delayed, "delayed"),
    ];
    let counts = counts.into_iter().filter(|(count, _)| *count > 0);
    let counts = counts.map(|(count, state)| format!("{} {state}", grouped(count)));
    let listed = Vec::from_iter(counts).join(", ");
    let message = format!("the pending events include these jobs: {listed}");
    let which = if has_filter { "those that pass its filter" } else { "them like the others" };
    let hint = &format!("a purge ends {which}, although a worker may go on with its job");
    (!listed.is_empty()).then(|| ForecastWarning::new(message, hint, 0))
}

/// How far an erasure goes. Counting its events reads as much as erasing them, so it is done only on request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ErasureMode {
    /// The result counts the events, and nothing changes.
    DryRun,
    /// The preview is empty.
    Direct,
    /// The preview counts the events.
    WithPreview,
}

/// Call [`Erased::check`] on the result. With `if_any`, the filter may read names that no event has.
pub async fn erase_events<'a>(
    admin: &'a Admin,
    channel: &'a Name,
    erasure: &'a Erasure,
    (mode, if_any): (ErasureMode, bool),
) -> Prepared<'a, Answer<Erased>> {
    let (mut forecast, mut others) = (Forecast::default(), String::new());
    if mode == ErasureMode::WithPreview {
        let found = erase(admin, channel, erasure, if_any, true).await?.value;
        if let count @ 1.. = found.results + found.forwarded + found.attempts {
            others += &format!("Results and copies in other channels go too: {count} in all. ");
        }
        for name in &found.schedules {
            others += &format!("The schedule '{name}' is removed. ");
        }
        // The first place is always the backups. A result that stays may be found only through its job.
        for place in found.not_reached.iter().skip(1) {
            others += &format!("Not reached: {place}. ");
        }
        forecast = forecast_of_erasure(channel, &found);
    }
    let which = match erasure {
        Erasure::Key(key) => format!("with the key '{}'", key.escape_debug()),
        _ => "that pass the filter".into(),
    };
    let question = format!(
        "{others}Erase the events of channel '{channel}' {which} for good, even if they were not delivered yet?"
    );
    let subject = Some(Subject::Erasure(channel.clone(), erasure.clone(), if_any));
    let preview = Preview { forecast, question, is_always_asked: false, through: None, subject };
    let result = erase(admin, channel, erasure, if_any, mode == ErasureMode::DryRun);
    Ok(Action::new(admin, preview, result))
}

fn erase<'a>(
    admin: &'a Admin,
    channel: &'a Name,
    erasure: &'a Erasure,
    if_any: bool,
    dry_run: bool,
) -> Outcome<'a, Answer<Erased>> {
    match if_any {
        true => admin.erase_events_if_any(channel, erasure, dry_run).boxed(),
        false => admin.erase_events(channel, erasure, dry_run).boxed(),
    }
}

fn forecast_of_erasure(channel: &Name, found: &Erased) -> Forecast {
    let counts = [(LossKind::History, found.erased), (LossKind::DeadLetters, found.dead_letters)];
    let loss =
        |(kind, count)| ExpectedLoss::of_events(kind, (channel, None), (count, count), true, 0);
    let mut forecast = Forecast::default();
    forecast.losses = counts.into_iter().filter(|(_, count)| *count > 0).map(loss).collect();
    forecast
}

pub async fn seek<'a>(
    admin: &'a Admin,
    channel: &'a Name,
    proxy: &'a Name,
    start: Start,
) -> Prepared<'a, Answer<ProxyMoved>> {
    let request =
        Request::Seek { channel: channel.clone(), proxy: proxy.clone(), start, accepted: None };
    let question = format!(
        "Earlier events will be skipped, and later ones delivered again even if they were finished or \
         cancelled. Move proxy '{proxy}' of channel '{channel}' to {}?",
        position_text(start)
    );
    let change = move |admin: Admin| async move { admin.seek(channel, proxy, start).await };
    prepare_change(admin, request, question, change).await.map(Action::always_asked)
}

pub async fn set_qos<'a>(
    admin: &'a Admin,
    target: &'a Target,
    spec: &'a QosSpec,
) -> Prepared<'a, (Answer<QosValues>, Cut)> {
    let request = Request::SetQos { target: target.clone(), wish: spec.clone(), accepted: None };
    let change = move |admin: Admin| async move {
        repeated(|| admin.change_qos_as_text(target, spec)).await
    };
    let mut action = prepare_change(admin, request, String::new(), change).await?;
    let Preview { forecast, question, .. } = &mut action.preview;
    let losses = Vec::from_iter(forecast.losses.iter().map(|loss| loss.message.as_str()));
    let more = if losses.len() > 1 { ", and more" } else { "" };
    let first = losses.first().unwrap_or(&"this loses nothing");
    *question = format!("Change the properties of {target}, although {first}{more}?");
    Ok(action)
}

pub async fn set_filter<'a>(
    admin: &'a Admin,
    target: &'a Target,
    filter: &'a str,
) -> Prepared<'a, Answer<FilterChanged>> {
    let request =
        Request::SetFilter { target: target.clone(), filter: Some(filter.into()), accepted: None };
    let question =
        format!("Set the filter of {target}, and drop the pending events that do not pass?");
    let change = move |admin: Admin| async move { admin.set_filter(target, Some(filter)).await };
    prepare_change(admin, request, question, change).await
}

pub async fn change_types<'a>(
    admin: &'a Admin,
    target: &'a Target,
    add: &'a [TypePattern],
    remove: &'a [TypePattern],
) -> Prepared<'a, Answer<Subscribed>> {
    let request = Request::Subscribe {
        target: target.clone(),
        add: add.to_vec(),
        remove: remove.to_vec(),
        accepted: None,
    };
    let question =
        format!("Change the types of {target}, and drop the pending events of other types?");
    let change = move |admin: Admin| async move { admin.subscribe(target, add, remove).await };
    prepare_change(admin, request, question, change).await
}

pub async fn set_quota<'a>(
    admin: &'a Admin,
    name: &'a Name,
    spec: &'a QuotaSpec,
) -> Prepared<'a, Answer<QuotaReport>> {
    let request = Request::SetQuota { name: name.clone(), spec: spec.clone(), accepted: None };
    let question = format!("Set quota '{name}', and delete the history that exceeds it?");
    let change = move |admin: Admin| async move { admin.set_quota(name, spec).await };
    prepare_change(admin, request, question, change).await
}

pub async fn change_user<'a>(
    admin: &'a Admin,
    name: &'a Name,
    change: &'a UserChange,
) -> Prepared<'a, Answer<UserReport>> {
    let request = Request::ChangeUser { name: name.clone(), change: change.clone() };
    let question = format!("Narrow the rights of user '{name}', and close its connections?");
    prepare(admin, request, question, admin.change_user(name, change).boxed()).await
}

pub async fn remove_user<'a>(admin: &'a Admin, name: &'a Name) -> Prepared<'a, Answer<UserReport>> {
    let request = Request::RemoveUser { name: name.clone() };
    let question = format!("Remove user '{name}', end its access, and close its connections?");
    prepare(admin, request, question, admin.remove_user(name).boxed())
        .await
        .map(Action::always_asked)
}

/// The result has the events that waited for the removed legs.
pub async fn update_bridge<'a>(
    admin: &'a Admin,
    name: &'a Name,
    update: &'a BridgeUpdate,
) -> Prepared<'a, (Answer<BridgeUpdated>, Vec<DroppedEvents>)> {
    let request =
        Request::UpdateBridge { name: name.clone(), update: update.clone(), accepted: None };
    let question = format!("Change bridge '{name}', so that those events are never transferred?");
    let change = move |admin: Admin| async move {
        let is_removed = |way, channel: &Name| update.removed.contains(&(way, channel.clone()));
        let dropped = waiting(&admin, name, &is_removed).await?;
        Ok::<_, AdminError>((admin.update_bridge(name, update).await?, dropped))
    };
    prepare_change(admin, request, question, change).await
}

/// The result has the events that waited for the bridge.
pub async fn remove_bridge<'a>(
    admin: &'a Admin,
    name: &'a Name,
) -> Prepared<'a, (Answer<BridgeRemoved>, Vec<DroppedEvents>)> {
    let request = Request::RemoveBridge { name: name.clone() };
    let question = format!(
        "Remove bridge '{name}', so that the events that wait for it are never transferred?"
    );
    let result = async move {
        let dropped = waiting(admin, name, &|_, _| true).await?;
        Ok((admin.remove_bridge(name).await?, dropped))
    };
    prepare(admin, request, question, result.boxed()).await
}

/// Repeats a change once if its answer was lost with a leader. Only for changes that set a state.
pub(crate) async fn repeated<T, F: Future<Output = Result<T, AdminError>>>(
    change: impl Fn() -> F,
) -> Result<T, AdminError> {
    let unknown = match change().await {
        Err(unknown @ AdminError::Unknown { .. }) => unknown,
        outcome => return outcome,
    };
    match change().await {
        Err(AdminError::Unreachable { .. }) => Err(unknown),
        outcome => outcome,
    }
}

/// The events that wait for some legs of a bridge. There are none if there is no such bridge.
async fn waiting(
    admin: &Admin,
    name: &Name,
    is_removed: &(dyn Fn(Direction, &Name) -> bool + Sync),
) -> Result<Vec<DroppedEvents>, AdminError> {
    let bridges = admin.bridges().await?.value.bridges;
    let details = admin.bridge_details().await?.value;
    let bridge = bridges.iter().find(|bridge| bridge.name == *name);
    Ok(bridge.map_or_else(Vec::new, |bridge| DroppedEvents::of(bridge, &details, is_removed)))
}

fn position_text(start: Start) -> String {
    match (start, start.last_count()) {
        (Start::New, _) => "the end of the channel".into(),
        (Start::All, _) => "the oldest retained event".into(),
        (_, Some(count)) => format!("the last {count} events"),
        (Start::Seq(seq), _) => format!("sequence {seq}"),
        (Start::Time(ms), _) => {
            // RFC 3339 cannot express years after 9999.
            let time = UNIX_EPOCH + Duration::from_millis(ms.min(253_402_300_799_000));
            humantime::format_rfc3339_seconds(time).to_string()
        }
    }
}
