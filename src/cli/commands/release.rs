//! `cluster release`, and the list of what a restored or recovered cluster holds back.

use crate::args::Common;
use crate::support::exit::Failure;
use crate::support::output::{self, escape};
use crate::support::{confirm, connect};
use crate::types::{Name, advice};
use crate::wire::admin::{ClusterRelease, Held};

/// The last step of the reports of `restore` and `recover`.
pub(super) const NEXT_STEP: &str = concat!(
    "The cluster is held: it accepts only the nodes' client token, and runs no webhook, schedule or \
     bridge, until you run ",
    advice!(cluster_release),
    "."
);

/// Runs `cluster release`. On a terminal, it first shows the list and asks.
pub async fn run(common: &Common, dry_run: bool, yes: bool) -> Result<(), Failure> {
    let admin = connect::admin(common)?;
    let mut is_listed = false;
    if !dry_run && confirm::is_wanted(yes) {
        let planned = admin.release_cluster(true).await?.value;
        if planned.was_held {
            held_lines(&planned.held).iter().for_each(|line| eprintln!("{line}"));
            is_listed = true;
            confirm::ask("Release the cluster?", "the cluster is still held").await?;
        }
    }
    let answer = admin.release_cluster(dry_run).await?;
    output::result(common.output, &answer, |answer| text(&answer.value, is_listed));
    Ok(())
}

fn text(release: &ClusterRelease, is_listed: bool) -> String {
    let mut lines = if is_listed { Vec::new() } else { held_lines(&release.held) };
    let outcome = match (release.was_held, release.released) {
        (false, _) => "the cluster is not held",
        (true, false) => "the cluster is still held: this was a dry run",
        (true, true) => "the cluster is released",
    };
    lines.push(outcome.into());
    lines.join("\n")
}

/// The lines about the users, webhooks, bridges and schedules of a held cluster.
pub(super) fn held_lines(held: &Held) -> Vec<String> {
    let mut lines = Vec::new();
    let list = |names: &[Name]| Vec::from_iter(names.iter().map(Name::as_str)).join(", ");
    for (title, names) in [
        ("users", list(&held.users)),
        ("keys", held.access_keys.join(", ")),
        ("clusters", list(&held.member_clusters)),
    ] {
        if !names.is_empty() {
            lines.push(format!("{title:<10}{}", escape(&names)));
        }
    }
    if !lines.is_empty() {
        lines.push(
            "          Their tokens of that time work again with the release. Repeat any later removal \
             or rotation."
                .into(),
        );
    }
    for webhook in &held.webhooks {
        let names = format!("{} {}", webhook.channel, webhook.proxy);
        let state = if webhook.paused {
            format!("paused until {}", advice!(proxy_resume, webhook.channel, webhook.proxy))
        } else {
            "posts from the release on".into()
        };
        let (url, pending) = (escape(&webhook.url), output::count(webhook.pending));
        lines.push(format!("webhook   {names} to {url}, {pending} pending: {state}"));
    }
    for bridge in &held.bridges {
        let name = &bridge.name;
        let state = if bridge.paused {
            format!(
                "paused until {} and {}",
                advice!(bridge_reseed, name),
                advice!(bridge_resume, name)
            )
        } else {
            format!("runs after the release and {}", advice!(bridge_reseed, name))
        };
        lines.push(format!("bridge    {name} to {}: {state}", escape(&bridge.servers.join(","))));
    }
    for schedule in &held.schedules {
        let names = format!("{} {}", schedule.channel, schedule.name);
        let state = if schedule.paused {
            format!("paused until {}", advice!(cron_resume, schedule.channel, schedule.name))
        } else {
            "fires from the release on, and may repeat its latest time".into()
        };
        lines.push(format!("schedule  {names}: {state}"));
    }
    lines
}
