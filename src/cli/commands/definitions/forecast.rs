//! Asks what the changes of a plan lose or stop.

use std::collections::BTreeSet;

use super::model::{Definition, Key, Kind};
use super::order::Order;
use super::plan::Change;
use crate::client::AdminError;
use crate::commands::losses;
use crate::server::actions::is_within;
use crate::support::connect::Admin;
use crate::support::exit::Failure;
use crate::support::output;
use crate::types::{Forecast, Name, Rejection};
use crate::wire::admin::AdminServiceRequest as Request;

/// Gives each change its losses. Returns the first change that the cluster would refuse, with the reason.
pub async fn add(
    admin: &Admin,
    order: &Order,
    changes: &mut [Change],
) -> Result<Option<(Key, Rejection)>, AdminError> {
    let answer = of_changes(admin, order, changes).await?;
    if let Some((change, refusal)) = answer.refusal {
        return Ok(changes.get(change).map(|change| (change.key.clone(), refusal)));
    }
    for warning in answer.warnings {
        if let Some(change) = changes.get(warning.step) {
            output::warn(&format!("{}: {}", change.key, warning.message), &warning.hint);
        }
    }
    for loss in answer.losses {
        if let Some(change) = changes.get_mut(loss.step) {
            change.losses.push(loss);
        }
    }
    Ok(None)
}

/// Asks again if the changes lose more by now than a person has seen, and then gives them those losses.
pub async fn ask_if_grown(
    admin: &Admin,
    order: &Order,
    changes: &mut [Change],
) -> Result<(), Failure> {
    let mut grown = of_changes(admin, order, changes).await?.losses;
    grown.retain(|loss| {
        changes.get(loss.step).is_some_and(|change| !is_within(loss, &change.losses))
    });
    if !grown.is_empty() {
        losses::ask_again(&grown).await?;
    }
    for loss in grown {
        let seen = &mut changes[loss.step].losses;
        seen.retain(|seen| !is_within(seen, [&loss]));
        seen.push(loss);
    }
    Ok(())
}

/// The cluster's forecast, in which each step is the index of a change.
async fn of_changes(
    admin: &Admin,
    order: &Order,
    changes: &[Change],
) -> Result<Forecast, AdminError> {
    // A new channel has nothing to lose, so it is only needed if another change names it.
    let named = named_channels(changes);
    let is_needed = |request: &Request| match request {
        Request::CreateChannel { name, .. } => named.contains(name),
        other => matches!(other, Request::SetQuota { .. } | Request::UpdateBridge { .. }),
    };
    let first = order.first.iter().flatten().map(|job| (job, true));
    let others = order.steps.iter().chain(&order.last).flatten().map(|job| (job, false));
    let afterwards = order.afterwards.iter().map(|job| (job, true));
    let mut causes = Vec::new();
    let mut requests = Vec::new();
    for (job, may_skip) in first.chain(others).chain(afterwards) {
        for request in job.requests.iter().filter(|request| !may_skip || is_needed(request)) {
            causes.push(job.change);
            requests.push(request.clone());
        }
    }
    let mut answer = admin.forecast(requests).await?.value;
    let cause = |step: usize| causes.get(step).copied().unwrap_or_default();
    answer.refusal.iter_mut().for_each(|(step, _)| *step = cause(*step));
    answer.warnings.iter_mut().for_each(|warning| warning.step = cause(warning.step));
    answer.losses.iter_mut().for_each(|loss| loss.step = cause(loss.step));
    Ok(answer)
}

fn named_channels(changes: &[Change]) -> BTreeSet<Name> {
    let mut names = BTreeSet::new();
    for change in changes {
        match &change.new {
            Some(Definition::Bridge(spec, _)) => {
                names.extend(spec.legs.iter().map(|leg| leg.local.clone()))
            }
            Some(Definition::Settings(of)) if change.key.kind == Kind::Proxy => {
                names.extend(of.qos.dead_letter_channel().cloned());
            }
            _ => {}
        }
    }
    names
}
