//! `quota`: sets, lists and removes quotas.

use super::losses::Review;
use crate::args::{Common, Quota, QuotaLimit, QuotaSet};
use crate::server::actions;
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, output, patterns};
use crate::types::{QuotaResource, QuotaSpec, advice};
use crate::wire::admin::QuotaReport;

/// Runs a `quota` command.
pub async fn run(common: &Common, command: &Quota) -> Result<Exit, Failure> {
    let admin = connect::admin(common)?;
    match command {
        Quota::Set(flags) => {
            let known = admin.quotas().await?.value.quotas;
            let old = known.into_iter().find(|quota| quota.name == flags.name);
            if old.is_none() && flags.channels.is_empty() {
                let message =
                    format!("there is no quota '{}' yet, so it needs --channels", flags.name);
                return Err(
                    Failure::usage(message).hint("add a pattern, as in --channels 'shop.*'")
                );
            }
            let spec = changed(old.map(|quota| quota.spec).unwrap_or_default(), flags);
            let action = actions::set_quota(&admin, &flags.name, &spec).await?;
            let Some(answer) =
                (Review { common, yes: flags.yes, dry_run: flags.dry_run }).run(action).await?
            else {
                return Ok(Exit::Ok);
            };
            output::result(common.output, &answer, |answer| {
                table(std::slice::from_ref(&answer.value))
            });
            warn_of_excess(&answer.value);
        }
        Quota::Ls => {
            output::result(common.output, &admin.quotas().await?, |answer| {
                table(&answer.value.quotas)
            });
        }
        Quota::Rm { name } => {
            output::result(common.output, &admin.remove_quota(name).await?, |_| {
                format!("removed quota {name}")
            });
        }
    }
    Ok(Exit::Ok)
}

fn changed(mut spec: QuotaSpec, flags: &QuotaSet) -> QuotaSpec {
    if !flags.channels.is_empty() {
        spec.channels = flags.channels.iter().flat_map(|set| set.patterns().cloned()).collect();
        patterns::note_if_expanded(&spec.channels);
    }
    for (limit, flag) in [
        (&mut spec.max_bytes, flags.max_bytes),
        (&mut spec.max_channels, flags.max_channels),
        (&mut spec.max_proxies, flags.max_proxies),
        (&mut spec.max_webhooks, flags.max_webhooks),
        (&mut spec.max_schedules, flags.max_schedules),
        (&mut spec.max_events_per_s, flags.max_events_per_s),
    ] {
        if let Some(QuotaLimit(new)) = flag {
            *limit = new;
        }
    }
    spec
}

fn warn_of_excess(quota: &QuotaReport) {
    for resource in QuotaResource::ALL {
        if quota.spec.limit(*resource).is_some_and(|max| quota.used.of(*resource) > max) {
            let message = format!("the use is above max_{resource}: {}", cell(quota, *resource));
            output::warn(&message, "what exists stays, and more is refused");
        }
    }
}

fn table(quotas: &[QuotaReport]) -> String {
    if quotas.is_empty() {
        return concat!("no quotas; an operator sets one with ", advice!(quota_set)).into();
    }
    let mut table = output::table(&[
        "quota",
        "pattern",
        "bytes",
        "channels",
        "proxies",
        "webhooks",
        "schedules",
        "events/s",
        "history",
    ]);
    for quota in quotas {
        let mut row = vec![quota.name.to_string(), quota.spec.channels.to_string()];
        row.extend(QuotaResource::ALL.iter().map(|resource| cell(quota, *resource)));
        row.push(output::bytes(quota.used.history_bytes));
        table.add_row(row);
    }
    table.to_string()
}

/// The use of a resource, and its limit if it has one.
fn cell(quota: &QuotaReport, resource: QuotaResource) -> String {
    let show = if resource == QuotaResource::Bytes { output::bytes } else { output::count };
    let used = show(quota.used.of(resource));
    match quota.spec.limit(resource) {
        Some(max) => format!("{used} of {}", show(max)),
        None => used,
    }
}
