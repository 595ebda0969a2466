//! `proxy purge` and `proxy seek`: change which events are pending for a proxy.

use super::events::pages::warn_unreadable;
use super::filter::report::errors_text;
use super::losses::{self, Review};
use crate::args::{Common, ProxyName, ProxyPurge, ProxySeek};
use crate::server::reports::{forecast_one, unreadable_event};
use crate::support::connect::Admin;
use crate::support::exit::Failure;
use crate::support::{confirm, connect, expression, output};
use crate::types::Start;
use crate::wire::admin::AdminServiceRequest as Request;
use crate::wire::admin::{ProxyMoved, Purged};

/// Runs `proxy purge`.
pub async fn purge(common: &Common, flags: &ProxyPurge) -> Result<(), Failure> {
    let (ProxyName { channel, name }, filter) = (&flags.of, flags.filter.as_deref());
    expression::check(filter)?;
    let admin = connect::admin(common)?;
    if confirm::is_wanted(flags.yes)
        && let Some(pending) = pending(&admin, &flags.of).await?
    {
        let which = if filter.is_some() { "those that pass the filter" } else { "them" };
        let question = format!("proxy {name} has {pending} pending. Skip {which}?");
        confirm::ask(&question, &format!("proxy {name} was not purged")).await?;
    }
    let answer = admin.purge(channel, name, filter).await?;
    let Purged { purged, filter_errors, unreadable, proxy, .. } = &answer.value;
    unreadable.iter().for_each(warn_unreadable);
    if filter_errors.count > 0 {
        let errors = errors_text(filter_errors);
        eprintln!("warning: the filter failed for {errors}; such events stay pending");
    }
    output::result(common.output, &answer, |_| {
        let (purged, left) = (output::events(*purged), output::count(proxy.pending));
        format!("purged {purged} of proxy {name}, counted as skipped; {left} still pending")
    });
    unreadable.first().map_or(Ok(()), |event| Err(unreadable_event(channel, event).into()))
}

/// Runs `proxy seek`.
pub async fn seek(common: &Common, flags: &ProxySeek) -> Result<(), Failure> {
    let ProxyName { channel, name } = &flags.of;
    let admin = connect::admin(common)?;
    let request =
        Request::Seek { channel: channel.clone(), proxy: name.clone(), start: flags.from };
    if flags.dry_run {
        return Review { common, yes: flags.yes, dry_run: true }
            .allows(&admin, request)
            .await
            .map(drop);
    }
    let forecast = forecast_one(&admin, request).await?;
    if forecast.refusal.is_none() {
        losses::warn(&forecast.warnings);
        forecast.losses.iter().for_each(|loss| output::warn(&loss.message, ""));
    }
    // Even a seek that loses nothing has events delivered again.
    if forecast.refusal.is_none() && confirm::is_wanted(flags.yes) {
        let question = format!(
            "Earlier events will be skipped, and later ones delivered even if they were settled. Move \
             proxy {name} to {}?",
            position_text(flags.from)
        );
        confirm::ask(&question, &format!("proxy {name} was not moved")).await?;
    }
    let answer = admin.seek(channel, name, flags.from).await?;
    let ProxyMoved { before, proxy, position, warning, .. } = &answer.value;
    // An older leader makes no forecast.
    if let Some(warning) = warning.as_ref().filter(|_| forecast.warnings.is_empty()) {
        output::warn(warning, "");
    }
    output::result(common.output, &answer, |_| {
        format!(
            "moved proxy {name} to sequence {position}: {} pending (before: {}), {} skipped",
            output::events(proxy.pending),
            output::count(before.pending),
            output::count(proxy.skipped),
        )
    });
    Ok(())
}

/// The proxy's backlog in words. `None` if there is no such proxy, which the request then reports.
async fn pending(admin: &Admin, of: &ProxyName) -> Result<Option<String>, Failure> {
    let proxies = admin.channel(&of.channel).await?.value.proxies;
    let proxy = proxies.iter().find(|proxy| proxy.name == of.name);
    Ok(proxy.map(|proxy| output::events(proxy.pending)))
}

fn position_text(start: Start) -> String {
    match start {
        Start::New => "the end of the channel".into(),
        Start::All => "the oldest retained event".into(),
        Start::Seq(seq) => match start.last_count() {
            Some(count) => format!("the last {}", output::events(count)),
            None => format!("sequence {seq}"),
        },
        Start::Time(millis) => super::receive::rfc3339(millis.saturating_mul(1000)),
    }
}
