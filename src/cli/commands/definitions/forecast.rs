//! Asks what the changes of a plan lose or stop.

use std::collections::BTreeSet;

use super::model::{Definition, Key, Kind};
use super::order::Order;
use super::plan::Change;
use crate::client::AdminError;
use crate::support::connect::Admin;
use crate::support::output;
use crate::types::{Name, Rejection};
use crate::wire::admin::AdminServiceRequest as Request;

/// Gives each change its losses. Returns the first change that the cluster would refuse, with the reason.
pub async fn add(
    admin: &Admin,
    order: &Order,
    changes: &mut [Change],
) -> Result<Option<(Key, Rejection)>, AdminError> {
    // A new channel has nothing to lose, so it is only needed if another change names it.
    let named = named_channels(changes);
    let is_needed = |request: &Request| match request {
        Request::CreateChannel { name, .. } => named.contains(name),
        other => matches!(other, Request::SetQuota { .. }),
    };
    let first = order.first.iter().flatten().map(|job| (job, true));
    let others = order.steps.iter().chain(&order.last).flatten().map(|job| (job, false));
    let mut causes = Vec::new();
    let mut requests = Vec::new();
    for (job, may_skip) in first.chain(others) {
        for request in job.requests.iter().filter(|request| !may_skip || is_needed(request)) {
            causes.push(job.change);
            requests.push(request.clone());
        }
    }
    let answer = admin.forecast(requests).await?.value;
    let cause = |step: usize| causes.get(step).copied().unwrap_or_default();
    if let Some((step, refusal)) = answer.refusal {
        return Ok(changes.get(cause(step)).map(|change| (change.key.clone(), refusal)));
    }
    for warning in answer.warnings {
        if let Some(change) = changes.get(cause(warning.step)) {
            output::warn(&format!("{}: {}", change.key, warning.message), &warning.hint);
        }
    }
    for mut loss in answer.losses {
        loss.step = cause(loss.step);
        if let Some(change) = changes.get_mut(loss.step) {
            change.losses.push(loss);
        }
    }
    Ok(None)
}

fn named_channels(changes: &[Change]) -> BTreeSet<Name> {
    let mut names = BTreeSet::new();
    for change in changes {
        match &change.new {
            Some(Definition::Bridge(spec)) => {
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
