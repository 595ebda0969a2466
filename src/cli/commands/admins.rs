//! `admin`: manages consumer admins (groups of proxies) and supplier admins (groups of lanes).

use aqueduct_pure::filter::with_existing_text;
use serde::Serialize;
use serde_json::json;

use super::losses::Review;

use super::existing::{self, Existing};
use super::proxies::lane_name;
use super::qos::{brief, values};
use crate::args::{Admin, AdminCreate, AdminName, AdminTypes, Common};
use crate::server::actions;
use crate::server::reports::{other_qos, other_subscription};
use crate::support::exit::{Exit, Failure};
use crate::support::output::Extended;
use crate::support::{connect, expression, output, values};
use crate::types::{Code, Level, Name, PropertyValues, Rejection, Side, TypePattern, advice};
use crate::wire::admin::{
    AdminReport, Answer, ChannelFilters, LaneReport, ProxyReport, Subscribed, Target,
};

/// Runs an `admin` command.
pub async fn run(common: &Common, command: &Admin) -> Result<Exit, Failure> {
    match command {
        Admin::Create(flags) => create(common, flags).await?,
        Admin::Ls { channel } => list(common, channel).await?,
        Admin::Show(of) => show(common, of).await?,
        &Admin::Rm { ref of, yes, dry_run } => {
            let AdminName { channel, name, .. } = of;
            let admin = connect::admin(common)?;
            let action = actions::remove_admin(&admin, channel, of.side(), name).await?;
            let Some(answer) = (Review { common, yes, dry_run }).run(action).await? else {
                return Ok(Exit::Ok);
            };
            output::result(common.output, &answer, |a| {
                let (what, members) = (level(of.side()), members(of.side()));
                let count = a.value.admin.proxies;
                format!("removed {what} {name} of channel {channel}, and its {members}: {count}")
            });
        }
        Admin::Subscribe(AdminTypes { of, patterns, yes, dry_run }) => {
            change_types(
                Review { common, yes: *yes, dry_run: *dry_run },
                target(of),
                patterns,
                &[],
            )
            .await?;
        }
        Admin::Unsubscribe(AdminTypes { of, patterns, yes, dry_run }) => {
            change_types(
                Review { common, yes: *yes, dry_run: *dry_run },
                target(of),
                &[],
                patterns,
            )
            .await?;
        }
        Admin::Suspend(of) => suspend(common, of, true).await?,
        Admin::Resume(of) => suspend(common, of, false).await?,
    }
    Ok(Exit::Ok)
}

async fn create(common: &Common, flags: &AdminCreate) -> Result<(), Failure> {
    let (AdminName { channel, name, .. }, side) = (&flags.of, flags.of.side());
    let settings = values::settings(&flags.qos);
    let qos = values::qos(level(side), &settings)?;
    let wanted = expression::subscription(&flags.types, flags.filter.as_deref())?;
    let admin_client = connect::admin(common)?;
    let outcome = admin_client.create_admin_with(channel, side, name, &qos, &wanted).await;
    if flags.if_missing && existing::is_refused(&outcome, Code::AdminExists) {
        let above = admin_client.channel(channel).await?.value;
        let filters = admin_client.filters(channel).await?.value;
        let filter = filters.admin(side, name).and_then(|admin| admin.filter.as_deref());
        if let Some(found) = above.admin(side, name) {
            let wanted = with_existing_text(wanted, filter);
            let in_qos = other_qos(&qos, &[&found.qos, &above.qos]);
            let mut report = json!({"channel": channel, "filter": filter});
            output::merge(&mut report, found);
            let existing = Existing {
                what: format!("{} '{name}'", level(side)),
                report,
                changed_by: if in_qos.is_some() {
                    advice!(qos_set)
                } else {
                    concat!(advice!(admin_subscribe), " or ", advice!(filter_of_admin))
                },
                difference: in_qos.or_else(|| other_subscription(&wanted, &found.types, filter)),
                code: Code::AdminExists,
            };
            return existing.accept(common.output);
        }
    }
    let report = outcome?;
    let added = json!({"filter": wanted.filter()});
    output::result(common.output, &Extended { report, added }, |created| {
        let (what, qos) = (level(side), &created.report.value.admin.qos);
        let set = if qos.is_empty() { String::new() } else { format!(": {}", brief(qos)) };
        let filter = wanted.filter().map(|text| format!("filter     {}", output::escape(text)));
        format!("created {what} {name} of channel {channel}{set}\n{}", filter.unwrap_or_default())
    });
    Ok(())
}

fn target(of: &AdminName) -> Target {
    Target::Admin { channel: of.channel.clone(), side: of.side(), admin: of.name.clone() }
}

fn level(side: Side) -> Level {
    side.admin_level()
}

fn members(side: Side) -> &'static str {
    match side {
        Side::Consumer => "proxies",
        Side::Supplier => "lanes",
    }
}

async fn suspend(common: &Common, of: &AdminName, suspended: bool) -> Result<(), Failure> {
    let answer = connect::admin(common)?.suspend(&target(of), suspended).await?;
    let (what, name) = (level(of.side()), &of.name);
    output::result(common.output, &answer, |_| match (suspended, of.side()) {
        (true, Side::Consumer) => format!("suspended {what} {name}: its proxies deliver no events"),
        (true, Side::Supplier) => format!("suspended {what} {name}: its lanes accept no events"),
        (false, _) => format!("resumed {what} {name}"),
    });
    Ok(())
}

/// Runs `subscribe` or `unsubscribe` for an admin or a proxy.
pub async fn change_types(
    review: Review<'_>,
    target: Target,
    add: &[TypePattern],
    remove: &[TypePattern],
) -> Result<(), Failure> {
    let admin = connect::admin(review.common)?;
    let action = actions::change_types(&admin, &target, add, remove).await?;
    let Some(answer) = review.run(action).await? else { return Ok(()) };
    output::result(review.common.output, &answer, subscribed);
    Ok(())
}

fn subscribed(answer: &Answer<Subscribed>) -> String {
    let Subscribed { channel, level, name, types, cut } = &answer.value;
    let types = output::escape(&types.to_string()).into_owned();
    format!(
        "{level} {name} of channel {channel} subscribes to {types}\n\n\
         applies from log index {} to all unsettled events; the first event accepted after the \
         change has sequence {}",
        cut.index, cut.next_seq
    )
}

async fn list(common: &Common, channel: &Name) -> Result<(), Failure> {
    let admin_client = connect::admin(common)?;
    let answer = admin_client.admins(channel).await?;
    let (admins, filters) = (&answer.value.admins, admin_client.filters(channel).await?.value);
    let mut document = json!(answer);
    for (index, admin) in admins.iter().enumerate() {
        document["admins"][index]["filter"] = json!(filter_of(admin, &filters));
    }
    output::result(common.output, &document, |_| table(admins, &filters));
    Ok(())
}

fn filter_of<'a>(admin: &AdminReport, filters: &'a ChannelFilters) -> Option<&'a str> {
    filters.admin(admin.side, &admin.name)?.filter.as_deref()
}

/// Formats a channel's admins as a table.
pub fn table(admins: &[AdminReport], filters: &ChannelFilters) -> String {
    let mut table = output::table(&["side", "admin", "proxies", "state", "types", "own QoS"]);
    for admin in admins {
        table.add_row(vec![
            admin.side.to_string(),
            admin.name.to_string(),
            output::count(admin.proxies),
            if admin.suspended { "suspended" } else { "active" }.into(),
            match admin.side {
                Side::Consumer => admin.types.to_string(),
                Side::Supplier => "-".into(),
            },
            brief(&admin.qos),
        ]);
    }
    let column: Vec<_> = admins.iter().map(|admin| filter_of(admin, filters)).collect();
    table.add_optional_column("filter", &column);
    table.to_string()
}

/// The output of `admin show`: the admin, its effective QoS, and its proxies or lanes.
#[derive(Serialize)]
struct AdminDetail {
    #[serde(flatten)]
    admin: AdminReport,
    filter: Option<String>,
    properties: Vec<PropertyValues>,
    members: Vec<ProxyReport>,
    /// Empty for a consumer admin.
    lanes: Vec<LaneReport>,
}

async fn show(common: &Common, of: &AdminName) -> Result<(), Failure> {
    let admin_client = connect::admin(common)?;
    let properties = admin_client.qos_values(&target(of)).await?.value.properties;
    let answer = admin_client.channel(&of.channel).await?;
    let channel = &answer.value;
    let Some(admin) = channel.admin(of.side(), &of.name).cloned() else {
        let what = level(of.side());
        let message = format!("channel '{}' has no {what} '{}' any more", of.channel, of.name);
        return Err(Rejection::new(Code::UnknownAdmin, message).into());
    };
    let (proxies, lanes) = (channel.proxies.iter(), channel.suppliers.lanes.iter());
    let (proxies, lanes) = match of.side() {
        Side::Consumer => (proxies.filter(|p| p.admin == of.name).cloned().collect(), Vec::new()),
        Side::Supplier => (Vec::new(), lanes.filter(|l| l.admin == of.name).cloned().collect()),
    };
    let filters = admin_client.filters(&of.channel).await?.value;
    let filter = filter_of(&admin, &filters).map(String::from);
    let detail = AdminDetail { admin, filter, properties, members: proxies, lanes };
    output::result(common.output, &detail, |detail| {
        let proxies = detail.members.iter().map(|proxy| proxy.name.to_string());
        let names: Vec<_> = proxies.chain(detail.lanes.iter().map(lane_name)).collect();
        let admin = table(std::slice::from_ref(&detail.admin), &filters);
        let names = if names.is_empty() { "none".into() } else { names.join(", ") };
        let members = members(of.side());
        format!("{admin}\n\n{members}: {names}\n\n{}", values(&detail.properties))
    });
    Ok(())
}
