//! `bridge`: manages the bridges that transfer events between clusters.

pub(super) mod comparison;
mod definition;
mod text;

use serde_json::{Value, json};

pub use self::text::table;
use super::existing::{self, Existing};
use super::losses::Review;
use crate::args::{Bridge, BridgeAdd, BridgeSet, Common};
use crate::server::actions;
use crate::server::reports::bridge_warnings;
use crate::support::connect::Admin;
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, output};
use crate::types::{Code, Name, Rejection, advice};
use crate::wire::admin::{
    Answer, BridgeChange, BridgeDetailList, BridgeFilters, BridgeReport, LegFilter,
};

/// Runs a `bridge` command.
pub async fn run(common: &Common, command: &Bridge) -> Result<Exit, Failure> {
    let admin = connect::admin(common)?;
    let change = async |name: &Name, change| -> Result<(), Failure> {
        let answer = admin.change_bridge(name, change).await?;
        output::result(common.output, &answer, |a| format!("bridge {name}: {}", a.value.state));
        Ok(())
    };
    match command {
        Bridge::Add(flags) => add(&admin, common, flags).await?,
        Bridge::Set(flags) => set(&admin, common, flags).await?,
        Bridge::Ls => {
            let answer = admin.bridges().await?;
            let (details, filters) =
                (admin.bridge_details().await?.value, admin.bridge_filters().await?.value);
            let (bridges, mut document) = (&answer.value.bridges, json!(answer));
            for (index, bridge) in bridges.iter().enumerate() {
                complete(&mut document["bridges"][index], bridge, &details, &filters);
            }
            output::result(common.output, &document, |_| table(bridges, &details.bridges));
        }
        Bridge::Show { name } => {
            let answer = find(&admin, name).await?;
            let (details, filters) =
                (admin.bridge_details().await?.value, admin.bridge_filters().await?.value);
            let mut document = json!(answer);
            complete(&mut document, &answer.value, &details, &filters);
            let details = details.bridges.get(name).cloned().unwrap_or_default();
            output::result(common.output, &document, |_| {
                text::show(&answer.value, &details, &filters)
            });
        }
        Bridge::Pause { name } => change(name, BridgeChange::Pause).await?,
        Bridge::Resume { name } => change(name, BridgeChange::Resume).await?,
        Bridge::Reseed { name } => {
            // The state in the answer may still be the one from before the reseed.
            let answer = admin.change_bridge(name, BridgeChange::Reseed).await?;
            output::result(common.output, &answer, |_| {
                format!("reseeded bridge {name}; {} shows its state", advice!(bridge_ls))
            });
        }
        Bridge::Rm { name, yes, dry_run } => {
            remove(&admin, Review { common, yes: *yes, dry_run: *dry_run }, name).await?
        }
    }
    Ok(Exit::Ok)
}

async fn add(admin: &Admin, common: &Common, flags: &BridgeAdd) -> Result<(), Failure> {
    let (name, spec) = (&flags.name, definition::bridge_spec(flags)?);
    let outcome = admin.define_bridge(name, &spec).await;
    if flags.if_missing && existing::is_refused(&outcome, Code::BridgeExists) {
        let found = find(admin, name).await?;
        let filters = admin.bridge_filters().await?.value;
        let mut report = json!(found);
        complete(&mut report, &found.value, &BridgeDetailList::default(), &filters);
        let existing = Existing {
            what: format!("bridge '{name}'"),
            report,
            difference: comparison::difference(&spec, &found.value, &filters),
            code: Code::BridgeExists,
            changed_by: advice!(bridge_set),
        };
        return existing.accept(common.output);
    }
    let answer = outcome?;
    warn(admin, name).await;
    let mut filters = BridgeFilters::default();
    filters.legs.extend(spec.legs.iter().map(|leg| LegFilter::new(name, leg)));
    let mut document = json!(answer);
    complete(&mut document, &answer.value, &BridgeDetailList::default(), &filters);
    output::result(common.output, &document, |_| {
        format!("added bridge {name}; {} shows its state", advice!(bridge_ls))
    });
    Ok(())
}

async fn set(admin: &Admin, common: &Common, flags: &BridgeSet) -> Result<(), Failure> {
    let name = &flags.name;
    let before = find(admin, name).await?.value;
    let update = definition::bridge_update(flags, &before)?;
    let action = actions::update_bridge(admin, name, &update).await?;
    let Some((answer, dropped)) =
        (Review { common, yes: flags.yes, dry_run: flags.dry_run }).run(action).await?
    else {
        return Ok(());
    };
    warn(admin, name).await;
    let mut document = json!(answer);
    document["name"] = json!(name);
    document["dropped"] = json!(dropped);
    output::result(common.output, &document, |_| {
        format!("changed bridge {name}{}", text::removals(&dropped, &answer.value.left_at_peer))
    });
    Ok(())
}

/// Removes a bridge. The JSON has its last report.
async fn remove(admin: &Admin, review: Review<'_>, name: &Name) -> Result<(), Failure> {
    let bridge = BridgeReport { state: "removed".into(), ..find(admin, name).await?.value };
    let action = actions::remove_bridge(admin, name).await?;
    let Some((answer, dropped)) = review.run(action).await? else { return Ok(()) };
    let mut document = json!(answer);
    output::merge(&mut document, &bridge);
    document["dropped"] = json!(dropped);
    output::result(review.common.output, &document, |_| {
        format!("removed bridge {name}{}", text::removals(&dropped, &answer.value.left_at_peer))
    });
    Ok(())
}

async fn find(admin: &Admin, name: &Name) -> Result<Answer<BridgeReport>, Failure> {
    let Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value } =
        admin.bridges().await?;
    let value = value.bridges.into_iter().find(|bridge| bridge.name == *name).ok_or_else(|| {
        Rejection::new(Code::UnknownBridge, format!("there is no bridge '{name}'"))
            .hint(concat!("list them with ", advice!(bridge_ls)))
    })?;
    Ok(Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value })
}

/// Says what keeps a bridge that was just defined or changed from working as meant.
pub(super) async fn warn(admin: &Admin, name: &Name) {
    for (message, hint) in bridge_warnings(admin, name).await {
        output::warn(&message, &hint);
    }
}

/// Adds the details, and the fields about filters, to the JSON of a bridge.
fn complete(
    document: &mut Value,
    bridge: &BridgeReport,
    details: &BridgeDetailList,
    filters: &BridgeFilters,
) {
    if let Some(details) = details.bridges.get(&bridge.name) {
        output::merge(document, details);
    }
    for (index, leg) in bridge.legs.iter().enumerate() {
        let (fields, leg) = (&mut document["legs"][index], filters.of(&bridge.name, leg));
        let errors = leg.and_then(|leg| leg.errors.as_ref());
        fields["filter"] = json!(leg.map(|leg| &leg.filter));
        fields["admin_filter"] = json!(leg.map(|leg| &leg.admin_filter));
        fields["filter_errors"] = json!(errors.map(|errors| errors.count));
        fields["last_filter_error"] = json!(errors.map(|errors| &errors.latest));
    }
}
