//! `proxy purge` and `proxy seek`: change which events are pending for a proxy.

use super::events::pages::warn_unreadable;
use super::filter::report::errors_text;
use super::losses::Review;
use crate::args::{Common, ProxyName, ProxyPurge, ProxySeek};
use crate::server::actions;
use crate::server::reports::unreadable_event;
use crate::support::exit::Failure;
use crate::support::{connect, expression, output};
use crate::wire::admin::{ProxyMoved, Purged};

/// Runs `proxy purge`.
pub async fn purge(common: &Common, flags: &ProxyPurge) -> Result<(), Failure> {
    let (ProxyName { channel, name }, filter) = (&flags.of, flags.filter.as_deref());
    expression::check(filter)?;
    let admin = connect::admin(common)?;
    let action = actions::purge(&admin, channel, name, filter, flags.through).await?;
    let Some(answer) =
        (Review { common, yes: flags.yes, dry_run: flags.dry_run }).run(action).await?
    else {
        return Ok(());
    };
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
    let action = actions::seek(&admin, channel, name, flags.from).await?;
    let has_warned = !action.preview.forecast.warnings.is_empty();
    let review = Review { common, yes: flags.yes, dry_run: flags.dry_run };
    let Some(answer) = review.run(action).await? else { return Ok(()) };
    let ProxyMoved { before, proxy, position, warning, .. } = &answer.value;
    // The forecast has usually given this warning already.
    if let Some(warning) = warning.as_ref().filter(|_| !has_warned) {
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
