//! Makes several changes of definitions in one step.

use super::context::AdminContext;
use super::forecast::Step;
use super::slices::pause_before;
use crate::core::access::Principal;
use crate::core::cron;
use crate::core::machine::{Batch, Command, Redefinition};
use crate::types::limits::{ATOMIC_CHANGE_BYTES_MAX, ATOMIC_CHANGES_MAX};
use crate::types::{Code, ExpectedLoss, Forecast, ForecastWarning, LossKind, Rejection};
use crate::wire::admin::{AcceptedLosses, AdminServiceRequest as Request, Redefined};

impl AdminContext {
    /// Makes all the changes, or none.
    pub(super) async fn redefine(
        &self,
        caller: &Principal,
        requests: Vec<Request>,
        accepted: Option<AcceptedLosses>,
    ) -> Result<Redefined, Rejection> {
        if requests.len() > ATOMIC_CHANGES_MAX {
            return Err(too_large());
        }
        self.linearize().await?;
        let same_time = self.time_change().read().await;
        let mut answer = Redefined::default();
        let mut warnings = Vec::new();
        let mut commands = Vec::new();
        let mut bridges = Vec::new();
        for (step, request) in requests.into_iter().enumerate() {
            pause_before(step).await;
            match &request {
                Request::UpdateBridge { name, update, .. } => {
                    bridges.push((step, name.clone(), self.removed_legs(name, update)?));
                }
                Request::SetSchedule { spec, .. } => {
                    let of_times = cron::warnings(&cron::definition(spec)?).into_iter();
                    warnings.extend(
                        of_times.map(|warning| {
                            ForecastWarning::new(warning.message, &warning.hint, step)
                        }),
                    );
                }
                _ => {}
            }
            match self.command_of(caller, request).await? {
                Some(command) => commands.push((step, command)),
                None => answer.unchanged.push(step),
            }
        }
        let steps =
            commands.iter().map(|(step, command)| (*step, Step::Change(Box::new(command.clone()))));
        answer.forecast = self.forecast_of_steps(caller, steps.collect()).await;
        check(&answer.forecast, accepted.as_ref())?;
        if let Some(command) = joined(commands.into_iter().map(|(_, command)| command).collect())? {
            self.execute_unchecked(command).await?;
        }
        drop(same_time);
        // A new proxy of a best-effort channel gets events from the moment at which the state is next read.
        self.read_state(|_| ());
        self.webhook_handle().notify_changed();
        self.bridge_handle().notify_changed();
        for (step, name, legs) in bridges {
            for left in self.finish_bridge_update(&name, &legs).await? {
                let message = format!("it may have left this at its peer: {left}");
                warnings.push(ForecastWarning::new(
                    message,
                    "remove it there, or it keeps events",
                    step,
                ));
            }
        }
        answer.forecast.warnings.extend(warnings);
        Ok(answer)
    }

    /// The command of one request, unless that changes nothing. Its ids come from the present state, because
    /// only the log decides those of what an earlier request creates.
    async fn command_of(
        &self,
        caller: &Principal,
        request: Request,
    ) -> Result<Option<Command>, Rejection> {
        let draft = match request {
            Request::SetSchedule { channel, name, spec } => {
                return self.schedule_command(&channel, &name, spec).await;
            }
            Request::RemoveSchedule { channel, name } => {
                return self.schedule_removal(&channel, &name).map(Some);
            }
            Request::ChangeLabels { channel, labels } => {
                Some(super::labels::draft_labels(channel, labels)?)
            }
            Request::CreateWebhook { channel, wish, webhook } => {
                Some(self.draft_webhook(caller, channel, wish, webhook).await?)
            }
            Request::SetWebhook { channel, proxy, webhook } => {
                Some(self.draft_webhook_change(caller, channel, proxy, webhook).await?)
            }
            Request::RemoveImport { .. } | Request::Seek { .. } => None,
            other => self.draft(caller, other)?,
        };
        let command = draft.map(|draft| self.replica().read(draft)).transpose()?;
        command.filter(Command::is_redefinition).map(Some).ok_or_else(|| {
            let message = "one step changes only quotas, bridges and channels that exist";
            Rejection::new(Code::BadRequest, message).hint("make the other requests one by one")
        })
    }
}

/// Refuses changes that the forecast refuses, or that lose what the caller has not seen.
fn check(forecast: &Forecast, accepted: Option<&AcceptedLosses>) -> Result<(), Rejection> {
    if let Some((_, rejection)) = &forecast.refusal {
        return Err(rejection.clone());
    }
    let is_new = |loss: &&ExpectedLoss| {
        // A client of an older release has seen a newer kind as `Other`.
        let seen_as = [loss.kind, LossKind::Other].map(|kind| (kind, loss.channel.clone()));
        accepted.is_some_and(|accepted| !seen_as.iter().any(|seen| accepted.contains(seen)))
    };
    let Some(loss) = forecast.losses.iter().find(is_new) else { return Ok(()) };
    let message = format!("the cluster has changed since the forecast, and now {}", loss.message);
    Err(Rejection::new(Code::NotAllowed, message)
        .hint("read the warnings of --dry-run, then pass --yes"))
}

/// One command for all. A single one stays as it is.
fn joined(mut commands: Vec<Command>) -> Result<Option<Command>, Rejection> {
    if commands.len() < 2 {
        return Ok(commands.pop());
    }
    let command = Command::Redefine(Redefinition(commands));
    if Batch::command_bytes(&command) > ATOMIC_CHANGE_BYTES_MAX {
        return Err(too_large());
    }
    Ok(Some(command))
}

fn too_large() -> Rejection {
    let message = format!(
        "one step has at most {ATOMIC_CHANGES_MAX} changes and {ATOMIC_CHANGE_BYTES_MAX} bytes"
    );
    Rejection::new(Code::BadRequest, message).hint("split the changes between channels")
}
