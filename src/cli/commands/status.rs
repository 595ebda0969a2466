//! `status` shows the cluster's state; `audit` checks that its nodes agree.

mod servers;

use std::io::Write;

use futures::TryFutureExt;
use futures::future::try_join;

use super::bridge;
use super::proxies::state;
use crate::args::{Common, Format, Status};
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, output};
use crate::types::unstable::NodeTrouble;
use crate::types::{advice, first_proxy_hint, parse};
use crate::wire::admin::{
    Answer, ArchiveReport, Audit, ClusterStatus, KeyIndexBuild, Role, StatusReport,
    StretchedTiming, TroubledProxy,
};

/// Refresh interval of `--watch`.
const WATCH_EVERY: std::time::Duration = std::time::Duration::from_secs(1);

/// The share of its limit from which a channel without a proxy is named.
const FILLING_PERCENT: u64 = 5;

/// Runs `status`: shows nodes, channels and ledgers, once or repeatedly.
pub async fn status(common: &Common, flags: &Status) -> Result<Exit, Failure> {
    loop {
        let admin = connect::admin(common)?;
        let asking = admin.status_report(flags.stale).map_err(Failure::from);
        let (answer, ()) = try_join(asking, servers::check(common)).await?;
        if flags.watch && common.output == Format::Table {
            // Clear the screen and go to its top left corner.
            if !output::is_still_read(std::io::stdout().write_all(b"\x1b[2J\x1b[H"))? {
                return Ok(Exit::Ok);
            }
        }
        output::result(common.output, &answer, status_text);
        if !flags.watch {
            return Ok(Exit::Ok);
        }
        tokio::time::sleep(WATCH_EVERY).await;
    }
}

fn status_text(answer: &Answer<StatusReport>) -> String {
    let status = &answer.value.status;
    let leader = status.leader.map_or("none".into(), |id| format!("node {id}"));
    let freshness = match answer.linearizable {
        true => "up to date".into(),
        false => format!("may be out of date; heard from a leader within {} ms", answer.stale_ms),
    };
    let cluster = match &answer.value.cluster_name {
        Some(name) => format!("{} ({})", output::escape(name), status.cluster_id),
        None => status.cluster_id.to_string(),
    };
    let head = format!(
        "cluster {cluster}   leader {leader}   term {}   (answered by node {}, {freshness})",
        status.term, answer.answered_by
    );
    let bridges = match status.bridges.as_slice() {
        [] => String::new(),
        bridges => format!("\n\n{}", bridge::table(bridges, &answer.value.bridge_details)),
    };
    let clocks = answer.value.clocks.warnings.iter();
    let warnings: String = clocks.map(|clock| warning(&clock.message, &clock.hint)).collect();
    let stretched: String = answer.value.stretched_timing.iter().map(stretched_timing).collect();
    let hosts = answer.value.host_warnings.iter().map(|host| warning(&host.message, &host.hint));
    let hosts: String = hosts.collect();
    let differences = answer.value.differences.iter();
    let upgrade = answer.value.unfinished_upgrade.iter().map(|it| warning(&it.message, &it.hint));
    let settings = answer.value.setting_warnings.iter().map(|it| warning(&it.message, &it.hint));
    let differences: String = differences
        .map(|it| warning(&it.message, &it.hint))
        .chain(settings)
        .chain(upgrade)
        .collect();
    let held = if answer.value.held { hold() } else { String::new() };
    let disks = largest_channel(status).unwrap_or_default();
    let near = answer.value.limit_warnings.iter().map(|it| warning(&it.message, &it.hint));
    let proxies =
        filling_channels(status) + &near.collect::<String>() + &troubled_proxies(&answer.value);
    let schedules = stalled_schedules(&answer.value);
    let archives = archives(&answer.value.archives);
    let expiring = answer.value.expiry_warnings.iter().map(|it| warning(&it.message, &it.hint));
    let expiring: String = expiring.collect();
    let builds: String = answer.value.key_index_builds.iter().map(key_index_build).collect();
    let (nodes, channels) = (nodes(&answer.value), channels(&answer.value));
    format!(
        "{head}\n\n{nodes}{held}{disks}{differences}{warnings}{stretched}{builds}{expiring}{archives}\n\n{channels}{proxies}{bridges}{hosts}{schedules}"
    )
}

fn hold() -> String {
    let message = "the cluster is held after a restore or a recovery: it refuses all users and member \
                   clusters, and runs no webhook, schedule or bridge";
    warning(message, concat!(advice!(cluster_release), " lists them, and lets them go on"))
}

/// While a node lacks disk space, a warning that names the channel with the most bytes.
fn largest_channel(status: &ClusterStatus) -> Option<String> {
    let is_lack = |state: &str| {
        matches!(NodeTrouble::of(state), Some(NodeTrouble::DiskShort | NodeTrouble::DiskFull))
    };
    status.nodes.iter().find(|node| is_lack(&node.state))?;
    let stored =
        status.channels.iter().filter(|channel| !channel.best_effort && channel.retained_bytes > 0);
    let channel = stored.max_by_key(|channel| channel.retained_bytes)?;
    let name = &channel.name;
    let message = format!(
        "disk space is short, and channel '{name}' holds the most: {}, of which {} is pending",
        output::bytes(channel.retained_bytes),
        output::bytes(channel.pending_bytes),
    );
    let hint = format!(
        "enlarge the disk, let consumers settle what is pending, or keep less history with {}; \
         see docs/operate/disk-full.md",
        advice!(limit_history_bytes, name)
    );
    Some(warning(&message, &hint))
}

/// A warning for each channel that fills up for lack of a proxy.
fn filling_channels(status: &ClusterStatus) -> String {
    let filling = status.channels.iter().filter_map(|channel| {
        let waiting = channel.waiting_for_proxy?;
        let message = format!(
            "channel '{}' has no proxy, and holds {} for the first: {} % of what it takes before it \
             refuses publishes",
            channel.name,
            output::events(waiting.events),
            waiting.percent_of_limit
        );
        (waiting.percent_of_limit >= FILLING_PERCENT)
            .then(|| warning(&message, &first_proxy_hint(&channel.name)))
    });
    filling.collect()
}

fn key_index_build(build: &KeyIndexBuild) -> String {
    let KeyIndexBuild { node, channel, indexed, events, obstacle, .. } = build;
    let message = format!(
        "node {node} is building the index of keys of channel '{channel}', and has {} of {}",
        output::count(*indexed),
        output::events(*events)
    );
    let effect = "while it leads, it refuses `keys get` and `pub --expect` for that channel";
    warning(&message, obstacle.as_deref().unwrap_or(effect))
}

fn archives(archives: &[ArchiveReport]) -> String {
    if archives.is_empty() {
        return String::new();
    }
    let mut table = output::table(&["archive", "restorable until", "lag"]);
    let mut warnings = String::new();
    for archive in archives {
        let ArchiveReport { url, restorable_until_ms, lag_ms, is_late, .. } = archive;
        let lag = parse::format_duration(std::time::Duration::from_secs(lag_ms / 1000));
        let none = if archive.lacks_objects { "lacks objects" } else { "no base yet" };
        let until = restorable_until_ms.map_or(none.into(), output::time);
        table.add_row([url, &until, &lag]);
        if archive.lacks_objects {
            warnings += &warning(
                &format!("the archive {url} lacks objects that its newest moment needs"),
                "read the archiver's log, and find out what has deleted them",
            );
        }
        if let Some(cause) = &archive.pruning_failure {
            warnings += &warning(
                &format!("the archive {url} is not pruned: {cause}"),
                "correct that, because erased events stay in the archive until it is pruned",
            );
        }
        if *is_late {
            let hint = format!(
                "read the archiver's log, or start it with {}; if the archive is no longer wanted, run {}",
                advice!(archive_run, url),
                advice!(archive_forget, url)
            );
            warnings += &warning(&format!("the archive {url} is {lag} behind"), &hint);
        }
    }
    format!("\n\n{table}{warnings}")
}

fn troubled_proxies(report: &StatusReport) -> String {
    let letters = report.letter_warnings.iter();
    let mut text: String = letters.map(|full| warning(&full.message, &full.hint)).collect();
    for TroubledProxy { channel, proxy, activity, .. } in &report.troubled_proxies {
        let mut message =
            format!("proxy '{proxy}' of channel '{channel}' is {}", activity.condition.as_str());
        if activity.filter_lacks_name {
            message.push_str(": its filter does not find a name that it reads");
        } else if activity.lacks_type {
            message.push_str(": one of its types may be mistyped");
        } else if activity.filter_discards {
            message.push_str(": it discards events for which its filter fails");
        }
        let mut hint = format!("{} says why", advice!(explain_proxy, channel, proxy));
        if activity.filter_lacks_name || activity.lacks_type {
            hint.push_str(", and names the `proxy seek` that gets the filtered events back");
        }
        text += &warning(&message, &hint);
    }
    let omitted = report.troubled_proxy_count.saturating_sub(report.troubled_proxies.len() as u64);
    if omitted > 0 {
        let message = format!("more proxies are stuck, failing or abandoned: {omitted}");
        text += &warning(&message, concat!(advice!(proxy_ls), " lists a channel's conditions"));
    }
    text
}

fn stalled_schedules(report: &StatusReport) -> String {
    let stalled = &report.stalled_schedules;
    let mut text: String =
        stalled.schedules.iter().map(|stall| warning(&stall.to_string(), &stall.hint)).collect();
    if stalled.omitted > 0 {
        let message = format!("more schedules do not fire: {}", stalled.omitted);
        text += &warning(&message, concat!(advice!(cron_ls), " lists all"));
    }
    text
}

fn warning(message: &str, hint: &str) -> String {
    format!("\n\nwarning: {}\n  hint: {}", output::escape(message), output::escape(hint))
}

fn stretched_timing(StretchedTiming { node, message, .. }: &StretchedTiming) -> String {
    format!("\nnode {node}: {}", output::escape(message))
}

fn nodes(StatusReport { status, clocks, .. }: &StatusReport) -> String {
    let mut table = output::table(&[
        "node", "address", "role", "state", "applied", "snapshot", "log", "store", "free",
        "memory", "release", "clock",
    ]);
    for node in &status.nodes {
        // A node that is down reports zeros for what is unknown.
        let known = |figure: u64, show: fn(u64) -> String| match (node.role, figure) {
            (Role::Down, 0) => "-".into(),
            _ => show(figure),
        };
        table.add_row(vec![
            node.id.to_string(),
            node.addr.clone(),
            node.role.to_string(),
            node.state.clone(),
            known(node.applied, |index| index.to_string()),
            known(node.snapshot_index, |index| index.to_string()),
            known(node.log_bytes, output::bytes),
            known(node.store_bytes, output::bytes),
            known(node.free_bytes, output::bytes),
            known(node.rss_bytes, output::bytes),
            node.release.clone(),
            clocks.offset_ms(node.id).map(offset).unwrap_or_default(),
        ]);
    }
    table.to_string()
}

/// An offset in seconds. A few milliseconds are the measurement's own error, and show as zero.
fn offset(ms: i64) -> String {
    format!("{:+.1}s", (ms / 100) as f64 / 10.0)
}

fn channels(all: &StatusReport) -> String {
    let mut table = output::table(&[
        "channel",
        "consumer",
        "offered",
        "acked",
        "dead",
        "other",
        "pending",
        "in flight",
        "clients",
    ]);
    for channel in all.status.channels.iter().chain(&all.system) {
        table.add_row(vec![
            match channel.best_effort {
                true => format!("{} (best effort)", channel.name),
                false => channel.name.to_string(),
            },
            "(all)".into(),
            output::count(channel.accepted),
            String::new(),
            String::new(),
            String::new(),
            output::bytes(super::channel::queued_bytes(channel)),
            String::new(),
            String::new(),
        ]);
        for proxy in &channel.proxies {
            let name = match state(channel, proxy) {
                "active" => proxy.name.to_string(),
                state => format!("{} ({state})", proxy.name),
            };
            let other = proxy.filtered + proxy.expired + proxy.discarded + proxy.skipped;
            table.add_row(vec![
                String::new(),
                name,
                output::count(proxy.offered),
                output::count(proxy.acked),
                output::count(proxy.dead_lettered),
                output::count(other),
                output::count(proxy.pending),
                output::count(proxy.in_flight),
                output::count(proxy.clients),
            ]);
        }
    }
    table.to_string()
}

/// Runs `audit`: compares the nodes at one log index, and exits with 1 unless all agree.
pub async fn audit(common: &Common) -> Result<Exit, Failure> {
    let admin = connect::admin(common)?;
    let asking = admin.audit().map_err(Failure::from);
    let (answer, ()) = try_join(asking, servers::check(common)).await?;
    output::result(common.output, &answer, audit_text);
    Ok(if answer.value.equal { Exit::Ok } else { Exit::CheckFailed })
}

fn audit_summary(audit: &Audit) -> String {
    let answers: Vec<_> = audit.nodes.iter().filter(|node| node.hash.is_some()).collect();
    let same = answers.windows(2).all(|pair| pair[0].hash == pair[1].hash);
    match same && answers.iter().all(|node| node.ledger_ok) {
        true if audit.equal => "all nodes agree".into(),
        true => format!(
            "the {} of {} nodes that answered agree; run the audit again when all nodes are up",
            answers.len(),
            audit.nodes.len()
        ),
        false => "the nodes DO NOT agree".into(),
    }
}

fn audit_text(answer: &Answer<Audit>) -> String {
    let audit = &answer.value;
    let mut table = output::table(&["node", "state hash", "ledger"]);
    for node in &audit.nodes {
        let (hash, ledger) = match &node.hash {
            None => ("no answer".into(), "unknown"),
            Some(hash) if node.ledger_ok => (hash.clone(), "adds up"),
            Some(hash) => (hash.clone(), "DOES NOT ADD UP"),
        };
        table.add_row(vec![node.id.to_string(), hash, ledger.into()]);
    }
    format!("at log index {}: {}\n\n{table}", audit.index, audit_summary(audit))
}
