//! `filter`: sets, clears, lists and tests filters.

pub mod report;
mod test;

use self::report::{error_text, errors_text};
use super::losses::Review;

use crate::args::{Common, Filter, FilterTarget};
use crate::server::actions;
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, expression, output};
use crate::types::{Level, Side, advice};
use crate::wire::admin::{ChannelFilters, FilterChanged};

/// Runs a `filter` command.
pub async fn run(common: &Common, command: &Filter) -> Result<Exit, Failure> {
    match command {
        Filter::Set { target, expression, yes, dry_run } => {
            change(Review { common, yes: *yes, dry_run: *dry_run }, target, Some(expression))
                .await?
        }
        Filter::Clear { target } => {
            change(Review { common, yes: false, dry_run: false }, target, None).await?
        }
        Filter::Ls { channel } => {
            let filters = connect::admin(common)?.filters(channel).await?.value;
            output::result(common.output, &filters, list);
        }
        Filter::Test(flags) => test::run(common, flags).await?,
    }
    Ok(Exit::Ok)
}

async fn change(
    review: Review<'_>,
    of: &FilterTarget,
    filter: Option<&str>,
) -> Result<(), Failure> {
    expression::check_definition(filter)?;
    let target = of.target().ok_or_else(|| {
        Failure::usage("a filter belongs to a proxy or an admin, and none is named")
            .hint("add --proxy NAME, --admin NAME or --supplier-admin NAME")
    })?;
    let admin = connect::admin(review.common)?;
    let answer = match filter {
        Some(filter) => review.run(actions::set_filter(&admin, &target, filter).await?).await?,
        None => Some(admin.set_filter(&target, None).await?),
    };
    if let Some(answer) = answer {
        let way_back = way_back(&admin, &answer.value).await.unwrap_or_default();
        output::result(review.common.output, &answer, |answer| changed(&answer.value) + &way_back);
    }
    Ok(())
}

/// A paragraph on how a proxy gets the events that its former filter has dropped, if it has dropped any.
async fn way_back(admin: &connect::Admin, change: &FilterChanged) -> Option<String> {
    let FilterChanged { channel, level, name, old_filter, .. } = change;
    if *level == Level::SupplierAdmin || old_filter.is_none() {
        return None;
    }
    let report = admin.channel(channel).await.ok()?.value;
    let proxy = report.proxies.iter().find(|proxy| {
        let owner = if *level == Level::Proxy { &proxy.name } else { &proxy.admin };
        owner == name && proxy.filtered > 0
    })?;
    let start = (report.last_seq + 1).saturating_sub(proxy.offered);
    Some(format!(
        "\n\nproxy {} has filtered out {}; to judge the retained ones again, run {}",
        proxy.name,
        output::events(proxy.filtered),
        advice!(proxy_seek, channel, proxy.name, start)
    ))
}

fn changed(change: &FilterChanged) -> String {
    let FilterChanged { channel, level, name, old_filter, filter, cut, .. } = change;
    let applies_to = match level {
        Level::SupplierAdmin => "events that are published from then on",
        _ => "all events that are not settled",
    };
    format!(
        "{level} {name} of channel {channel}\nfilter     {}\nbefore     {}\n\n\
         applies from log index {} to {applies_to}; the next event has sequence {}",
        output::escape(filter.as_deref().unwrap_or("none")),
        output::escape(old_filter.as_deref().unwrap_or("none")),
        cut.index,
        cut.next_seq
    )
}

/// The admins with a filter, and the proxies that a filter applies to or has failed for.
fn list(filters: &ChannelFilters) -> String {
    let mut rows = Vec::new();
    let none = || "-".to_string();
    for admin in &filters.admins {
        let Some(filter) = admin.filter.clone() else { continue };
        let kind = if admin.side == Side::Supplier { "supplier admin" } else { "admin" };
        rows.push([kind.into(), admin.name.to_string(), filter, none(), none(), none()]);
    }
    for proxy in &filters.proxies {
        let filter = match (&proxy.filter, &proxy.admin_filter) {
            (Some(own), None) => own.clone(),
            (Some(own), Some(_)) => format!("{own} (and that of admin {})", proxy.admin),
            (None, Some(_)) => format!("(that of admin {})", proxy.admin),
            (None, None) if proxy.errors.count > 0 => none(),
            (None, None) => continue,
        };
        rows.push([
            "proxy".into(),
            proxy.name.to_string(),
            filter,
            report::on_error_word(proxy.on_filter_error).into(),
            output::count(proxy.errors.count),
            proxy.errors.latest.as_ref().map_or_else(none, error_text),
        ]);
    }
    let mut text = format!("no proxy or admin of channel {} has a filter", filters.channel);
    if !rows.is_empty() {
        let mut table =
            output::table(&["kind", "name", "filter", "on error", "errors", "latest error"]);
        rows.into_iter().for_each(|row| table.add_row(row));
        text = table.to_string();
    }
    if filters.subscriber_errors.count > 0 {
        let errors = errors_text(&filters.subscriber_errors);
        text.push_str(&format!(
            "\n\nthe filters of subscribers without a name failed for {errors}"
        ));
    }
    text
}
