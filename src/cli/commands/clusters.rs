//! `clusters`: manages the member clusters, whose bridges connect to this cluster.

use std::collections::BTreeSet;

use futures::FutureExt;
use serde::Serialize;
use serde_json::{Value, json};

use super::existing::{self, Existing};
use crate::args::{ClusterAdd, Clusters, Common, Format};
use crate::client::AdminError;
use crate::server::reports::member_proxies_warning;
use crate::support::connect::Admin;
use crate::support::exit::{Exit, Failure};
use crate::support::interrupt::Interrupts;
use crate::support::new_token::{Holder, NewToken};
use crate::support::token::{self, write_line};
use crate::support::{connect, output};
use crate::types::{ChannelSet, Code, MemberCluster, Name, TokenDigest, advice, parse};
use crate::wire::admin::{
    Answer, BridgeLag, ClusterEntry, ClusterList, ClusterReport, MemberDetailList, MemberDetails,
};

/// Runs a `clusters` command.
pub async fn run(common: &Common, command: &Clusters) -> Result<Exit, Failure> {
    let admin = connect::admin(common)?;
    match command {
        Clusters::Ls => {
            let answer = admin.clusters().await?;
            let details = admin.member_details().await?.value;
            output::result(common.output, &with_details(&answer, &details), |_| {
                table(&answer, &details)
            });
        }
        Clusters::Add(flags) => return add(&admin, common.output, flags).await,
        Clusters::Set { name, publish, consume, relay } => {
            if let Some(relay) = relay {
                admin.permit_relay(name, *relay).await?;
            }
            let answer = admin.permit_cluster(name, publish.clone(), consume.clone()).await?;
            let details = admin.member_details().await?.value;
            output::result(common.output, &with_details(&answer, &details), |_| {
                let known = answer.value.clusters.iter().find(|known| known.name == *name);
                let relay = details.members.get(name).is_some_and(|member| member.relay);
                known.map_or_else(String::new, |known| {
                    permissions_text(name, &known.publish, &known.consume, relay)
                })
            });
            if let Some(consume) = consume {
                warn_of_proxies(&admin, name, consume).await;
            }
        }
        Clusters::Rotate { name, overlap, token_out } => {
            let overlap = connect::seconds("--overlap", *overlap)?;
            let token = NewToken::generate(&Holder::MEMBER, name, token_out.as_deref())?;
            let overlap_ms = overlap.as_millis().try_into().unwrap_or(u64::MAX);
            let request = admin.rotate_cluster(name, token.digest, overlap_ms).boxed_local();
            let done = |member: &MemberDetails| {
                let old = member.old_token_until_ms.map_or("no longer works".into(), |until| {
                    let (left, until) = (parse::format_duration(overlap), output::time(until));
                    format!("works for {left} more, until {until}")
                });
                format!("{name} has a new token. The old one {old}.")
            };
            return token.register(common.output, request, &done).await;
        }
        Clusters::Rm { name } => {
            let answer = admin.remove_cluster(name).await?;
            output::result(common.output, &answer, |_| {
                format!("removed {name}: its own token, if any, is revoked")
            });
            warn_of_proxies(&admin, name, &ChannelSet::default()).await;
        }
        Clusters::Reseed { name } => {
            let answer = admin.reseed_cluster(name).await?;
            output::result(common.output, &answer, |_| {
                format!(
                    "the next cluster that connects with the token of {name} is accepted as {name}"
                )
            });
        }
    }
    Ok(Exit::Ok)
}

/// The JSON of the list, in which each member has its details.
fn with_details(answer: &Answer<ClusterList>, details: &MemberDetailList) -> Value {
    let mut document = json!(answer);
    for (place, cluster) in
        answer.value.clusters.iter().enumerate().filter(|(_, cluster)| cluster.member)
    {
        let details = details.members.get(&cluster.name).cloned().unwrap_or_default();
        output::merge(&mut document["clusters"][place], &details);
    }
    document
}

/// Adds a member cluster. Prints its token in every case where it may have been added.
async fn add(admin: &Admin, format: Format, flags: &ClusterAdd) -> Result<Exit, Failure> {
    if flags.if_missing
        && let Some(existing) = compare(admin, flags).await?
    {
        return existing.accept(format).map(|()| Exit::Ok);
    }
    let (token, member) = new_member(flags)?;
    let mut relay = flags.relay == Some(true);
    let mut interrupts = Interrupts::catch()?;
    let outcome = tokio::select! { biased;
        outcome = admin.add_cluster(&member) => outcome.map(drop),
        () = interrupts.any() => Err(AdminError::Unknown { reason: "interrupted".into() }),
    };
    let MemberCluster { name, publish, consume, .. } = member;
    if relay && outcome.is_ok() {
        relay = tokio::select! { biased;
            permitted = admin.permit_relay(&name, true) => permitted.is_ok(),
            () = interrupts.any() => false,
        };
        if !relay {
            eprintln!("warning: --relay was not confirmed: run {}", advice!(clusters_relay, name));
        }
    }
    let shown = Added { name, publish, consume, relay, token };
    match outcome {
        Ok(()) => {
            let text = match format {
                Format::Table => added(&shown),
                _ => output::to_json(&shown, format == Format::Json),
            };
            let Err(error) = write_line(&text) else { return Ok(Exit::Ok) };
            let removed = tokio::select! { biased;
                removed = admin.remove_cluster(&shown.name) => removed.is_ok(),
                () = interrupts.any() => false,
            };
            let Added { name, token, .. } = &shown;
            let (exit, state) = match removed {
                true => (Exit::CheckFailed, "was removed again".to_string()),
                false => (Exit::Unknown, format!("may still exist, with the token {token}")),
            };
            // Not as a `Failure`, whose JSON would go to the stdout that has just failed.
            eprintln!("error: cannot write the token to stdout: {error}; member {name} {state}");
            Ok(exit)
        }
        Err(error @ AdminError::Unknown { .. }) => {
            show_unconfirmed(format, &shown, error);
            Ok(Exit::Unknown)
        }
        Err(error) => Err(error.into()),
    }
}

/// Compares the flags with the member of that name, if there is one.
async fn compare(admin: &Admin, flags: &ClusterAdd) -> Result<Option<Existing>, Failure> {
    let name = &flags.name;
    let clusters = admin.clusters().await?.value.clusters;
    let Some(found) = clusters.iter().find(|cluster| cluster.member && cluster.name == *name)
    else {
        return Ok(None);
    };
    let details = admin.member_details().await?.value;
    let relay = details.members.get(name).is_some_and(|member| member.relay);
    Ok(Some(Existing {
        what: format!("member cluster '{name}'"),
        report: json!({"name": name, "publish": found.publish, "consume": found.consume, "relay": relay}),
        difference: existing::other_flags(&[
            ("--publish", found.publish != flags.publish),
            ("--consume", found.consume != flags.consume),
            ("--relay", relay != flags.relay.unwrap_or(false)),
        ]),
        code: Code::ClusterExists,
        changed_by: advice!(clusters_set),
    }))
}

/// Shows the token of a member that may or may not have been added.
fn show_unconfirmed(format: Format, Added { name, token, .. }: &Added, error: AdminError) {
    let failure = Failure::from(error).hint(format!(
        "if {} now shows a new member {name}, the token is valid; otherwise add it again",
        advice!(clusters_ls)
    ));
    let text = match format {
        Format::Table => {
            failure.print(format);
            format!("The token of {name}, if it was added:\n{token}")
        }
        _ => {
            let mut document = failure.to_json();
            document["name"] = name.as_str().into();
            document["token"] = token.as_str().into();
            document.to_string()
        }
    };
    if let Err(error) = write_line(&text) {
        eprintln!("error: cannot write to stdout: {error}\n{text}");
    }
}

/// The output of `clusters add`, which is the only copy of the token.
#[derive(Serialize)]
struct Added {
    name: Name,
    publish: ChannelSet,
    consume: ChannelSet,
    relay: bool,
    token: String,
}

/// Generates a token and the member's record. The cluster receives only the token's digest.
fn new_member(flags: &ClusterAdd) -> Result<(String, MemberCluster), Failure> {
    let (text, token) = TokenDigest::of_new(token::random()?);
    let ClusterAdd { name, publish, consume, .. } = flags.clone();
    Ok((text, MemberCluster { name, token, cluster: None, publish, consume }))
}

fn added(Added { name, publish, consume, relay, token }: &Added) -> String {
    format!(
        "{}\n\n\
         Its token, which is shown only now, goes into a file for `bridge add --peer-token-file` there:\n{token}",
        permissions_text(name, publish, consume, *relay)
    )
}

fn permissions_text(
    name: &Name,
    publish: &ChannelSet,
    consume: &ChannelSet,
    relay: bool,
) -> String {
    let relay = if relay { "; pass on the events of other clusters" } else { "" };
    let text = format!("{name} may publish to {publish}; consume from {consume}{relay}");
    output::escape(&text).into_owned()
}

/// The names of a member's rights, in the order of [`rights`].
const RIGHTS: [&str; 2] = ["publish", "consume"];

fn rights(cluster: &ClusterEntry) -> [&ChannelSet; 2] {
    [&cluster.publish, &cluster.consume]
}

/// Names the members that have a right on every channel, which release 0.6.0 gave unless it was told otherwise.
pub(super) fn warn_of_whole_rights(clusters: &[ClusterEntry]) {
    let Ok(all) = "*".parse::<ChannelSet>() else { return };
    for cluster in clusters.iter().filter(|cluster| cluster.member) {
        for (right, _) in RIGHTS.iter().zip(rights(cluster)).filter(|(_, set)| set.includes(&all)) {
            let name = &cluster.name;
            let narrow = advice!(clusters_set, name, format!("--{right} CHANNEL,…"));
            output::warn(
                &format!("member cluster '{name}' has the right `{right}` on every channel"),
                &format!("if it needs fewer, name them with {narrow}; `none` takes the right away"),
            );
        }
    }
}

/// Age in milliseconds after which a cluster's last report is shown as stale.
const SILENT_AFTER_MS: u64 = 20_000;

fn table(answer: &Answer<ClusterList>, details: &MemberDetailList) -> String {
    let clusters = &answer.value.clusters;
    if clusters.is_empty() {
        return concat!("no other clusters; ", advice!(clusters_add), " registers one").into();
    }
    let headings =
        ["cluster", "id", "leader", "nodes", "version", "last seen", "bridges", "refused"];
    let mut table = output::table(&headings);
    for cluster in clusters {
        table.add_row(row(cluster));
    }
    for (place, heading) in RIGHTS.into_iter().enumerate() {
        let cells = clusters.iter().map(|of| of.member.then(|| rights(of)[place].to_string()));
        let cells = Vec::from_iter(cells);
        table.add_optional_column(heading, &Vec::from_iter(cells.iter().map(Option::as_deref)));
    }
    let of_members = || {
        clusters.iter().map(|cluster| details.members.get(&cluster.name).filter(|_| cluster.member))
    };
    let relays: Vec<_> = of_members().map(|member| member?.relay.then_some("yes")).collect();
    table.add_optional_column("relays", &relays);
    let ends: Vec<_> =
        of_members().map(|member| member?.old_token_until_ms.map(output::time)).collect();
    table.add_optional_column(
        "old token until",
        &ends.iter().map(Option::as_deref).collect::<Vec<_>>(),
    );
    let refusals = clusters.iter().filter_map(|cluster| {
        let why = output::escape(cluster.last_refusal.as_ref()?);
        Some(format!("\nlast refusal of {}: {why}", cluster.name))
    });
    format!("{table}{}", refusals.collect::<String>())
}

async fn warn_of_proxies(admin: &Admin, member: &Name, consume: &ChannelSet) {
    if let Some((message, hint)) = member_proxies_warning(admin, member, consume).await {
        output::warn(&message, &hint);
    }
}

/// The releases that the cluster's nodes run; several during an upgrade.
fn versions(report: &ClusterReport) -> String {
    let versions = report.nodes.iter().map(|node| node.version.as_str());
    let known: BTreeSet<&str> =
        versions.chain([report.version.as_str()]).filter(|version| !version.is_empty()).collect();
    known.into_iter().collect::<Vec<_>>().join(", ")
}

/// A member's bridge with its lag. `silent_ms` is the age of a report that is no longer current.
fn bridge_text(bridge: &BridgeLag, silent_ms: Option<u64>) -> String {
    let BridgeLag { name, state, lag_events, lag_s } = bridge;
    // A bridge that is not connected cannot count what waits for its imports.
    let is_cut = matches!(state.as_str(), "connecting" | "unknown");
    let lag = match silent_ms {
        Some(ms) => format!("lag {}", output::unknown_for(ms / 1000)),
        // Without known events, the age is the time since the source has last reported.
        None if is_cut && *lag_events == 0 => format!("lag {}", output::unknown_for(*lag_s)),
        None if is_cut => format!("lag unknown, last {lag_events} events"),
        None => format!("{lag_events} events, {lag_s} s behind"),
    };
    let state = if state.is_empty() { "" } else { &format!("{state}, ") };
    format!("{name}: {state}{lag}")
}

fn row(cluster: &ClusterEntry) -> Vec<String> {
    let none = || "-".to_string();
    let name = |name: &Name| match cluster.member {
        true => name.to_string(),
        false => format!("{name} (client token)"),
    };
    let report = cluster.report.as_ref();
    // Bridges report every few seconds.
    let silent = cluster.last_seen_ms.is_none_or(|ms| ms > SILENT_AFTER_MS);
    let nodes = report.map(|report| {
        let healthy = report.nodes.iter().filter(|node| node.state == "healthy").count();
        let unhealthy = report.nodes.iter().filter(|node| node.state != "healthy");
        let unhealthy: String =
            unhealthy.map(|node| format!(", node {} {}", node.id, node.state)).collect();
        let was = if silent { "silent; was " } else { "" };
        format!("{was}{healthy} of {} healthy{unhealthy}", report.nodes.len())
    });
    let bridges = report.map(|report| {
        let silent_ms = cluster.last_seen_ms.filter(|_| silent);
        let lag = |bridge| bridge_text(bridge, silent_ms);
        report.bridges.iter().map(lag).collect::<Vec<_>>().join("; ")
    });
    vec![
        name(&cluster.name),
        cluster.cluster_id.map_or_else(none, |id| id.to_string()),
        report.and_then(|report| report.leader).map_or_else(none, |node| node.to_string()),
        nodes.unwrap_or_else(none),
        report.map_or_else(none, versions),
        cluster.last_seen_ms.map_or("never".into(), |ms| format!("{} s ago", ms / 1000)),
        bridges.unwrap_or_else(none),
        output::count(cluster.refused),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_of_a_silent_member_or_a_cut_bridge_is_unknown() {
        for (state, lag_events, silent_ms, wanted) in [
            ("running", 5, None, "5 events, 40 s behind"),
            ("running", 0, Some(90_000), "lag unknown for 90 s"),
            ("connecting", 0, None, "lag unknown for 40 s"),
            ("connecting", 5, None, "lag unknown, last 5 events"),
        ] {
            let name = Name::default_channel();
            let bridge = BridgeLag { name, state: state.into(), lag_events, lag_s: 40 };
            assert_eq!(bridge_text(&bridge, silent_ms), format!("default: {state}, {wanted}"));
        }
    }
}
