//! `recover`: creates a new cluster from a surviving node of a cluster that lost its majority.

use std::io::ErrorKind;
use std::path::Path;

use serde_json::json;

use super::release;
use crate::args::{Common, Recover};
use crate::server::offline::{
    Destination, LostEvents, NewCluster, OfflineError, RecoveredChannel, Recovery, recover_as,
};
use crate::server::storage::{self, Identity, StorageError};
use crate::support::exit::{Exit, Failure};
use crate::support::output;
use crate::types::ClusterId;
use crate::wire::admin::Held;

/// Runs `recover`.
pub fn run(common: &Common, flags: &Recover) -> Result<Exit, Failure> {
    let target = match (&flags.into, flags.dry_run) {
        (_, true) => Destination::Nowhere,
        _ if !flags.yes_data_may_be_lost => return Err(unconfirmed(flags)),
        (Some(new), false) => Destination::Into(new.clone()),
        (None, false) => Destination::InPlace,
    };
    let (recovery, held, until) = recover_as(&flags.dir, &target, new_cluster(flags.as_copy))?;
    let until_ms = (until.0 > 0).then_some(until.0 / 1000);
    let mut document = json!(recovery);
    output::merge(&mut document, &held);
    document["as_copy"] = json!(flags.as_copy);
    document["dry_run"] = json!(flags.dry_run);
    document["data_until_ms"] = json!(until_ms);
    output::result(common.output, &document, |_| {
        recovery_text(&recovery, &held, flags.as_copy, until_ms)
    });
    Ok(Exit::Ok)
}

/// A cluster with a random id.
pub(super) fn new_cluster(is_copy: bool) -> NewCluster {
    // An id of zero would read as "no cluster".
    NewCluster { id: ClusterId(fastrand::u64(1..)), is_copy }
}

fn unconfirmed(flags: &Recover) -> Failure {
    if flags.as_copy {
        return Failure::usage(format!(
            "recovery makes a separate cluster of {}, without the data that only other members have",
            flags.dir.display()
        ))
        .hint(
            "recover only one of the copies, and join empty nodes to it; see what it holds with \
             --dry-run, then confirm with --yes-data-may-be-lost",
        );
    }
    Failure::usage(format!(
        "recovery abandons the cluster that {} belongs to, and loses any data that only its other \
            members have",
        flags.dir.display()
    ))
    .hint(
        "if a majority of the members can still be brought back, do that instead; see what would \
         be lost with --dry-run, then confirm with --yes-data-may-be-lost",
    )
}

impl From<OfflineError> for Failure {
    fn from(error: OfflineError) -> Failure {
        let hint = match &error {
            OfflineError::Nothing { .. } => {
                "try the data of another member, or restore a backup".into()
            }
            OfflineError::Storage(StorageError::Occupied { dir }) => occupant(Path::new(dir)),
            OfflineError::Storage(StorageError::Io { what, error })
                if error.kind() == ErrorKind::BrokenPipe =>
            {
                let error = anyhow::anyhow!("{what} failed: its reader has closed it");
                return Failure::from(error).hint("the backup is incomplete; discard it");
            }
            _ => String::new(),
        };
        Failure::from(anyhow::Error::from(error)).hint(hint)
    }
}

/// Names the node in an occupied directory. An earlier run of the same command may have made it.
fn occupant(dir: &Path) -> String {
    let Ok(Some(Identity { node, cluster, incarnation })) = storage::peek(dir) else {
        return String::new();
    };
    let state = if incarnation == 0 { ", completely restored or recovered" } else { "" };
    format!("it holds node {node} of cluster {cluster}{state}: start that, or move its files away")
}

fn recovery_text(recovery: &Recovery, held: &Held, is_copy: bool, until_ms: Option<u64>) -> String {
    let Recovery { from, known, .. } = recovery;
    let or_unknown = |text: Option<String>| text.unwrap_or_else(|| "unknown".into());
    let mut lines = vec![format!(
        "found     node {} of cluster {}, whose other members are {:?}",
        or_unknown(from.node_id.map(|id| id.to_string())),
        or_unknown(from.cluster_id.map(|id| id.to_string())),
        from.other_members.iter().map(|id| id.0).collect::<Vec<_>>(),
    )];
    lines.push(format!(
        "kept      everything up to log entry {} of term {}; {}",
        known.last_index,
        known.last_term,
        known.snapshot_index.map_or("all of it comes from its log".into(), |index| {
            format!("its snapshot ends with {index}")
        }),
    ));
    lines.push(format!(
        "until     {}, the time of that entry; this node has nothing that came later",
        or_unknown(until_ms.map(output::time))
    ));
    if let (Some(term), Some(node), Some(led)) = (known.vote_term, known.vote_for, known.vote_led) {
        let what = if led { "led by" } else { "with a vote for" };
        lines.push(format!("last term {term}, {what} node {node}"));
    }
    lines.extend(recovery.channels.iter().map(channel));
    lines.extend(recovery.lost.iter().map(lost));
    lines.extend(recovery.findings.iter().map(|finding| format!("damaged   {finding}")));
    lines.extend(recovery.doubts.iter().map(|doubt| format!("unknown   {doubt}")));
    lines.extend(release::held_lines(held));
    lines.push(outcome(recovery, is_copy));
    lines.join("\n")
}

/// One line about a recovered or restored channel.
pub fn channel(channel: &RecoveredChannel) -> String {
    format!(
        "channel   {}: {} accepted, {} pending for {} durable consumer{}",
        channel.name,
        output::events(channel.accepted),
        output::count(channel.pending),
        channel.consumers,
        if channel.consumers == 1 { "" } else { "s" }
    )
}

/// One line about the events that a channel has lost.
pub fn lost(lost: &LostEvents) -> String {
    let ranges = lost.sequences.iter().map(|(first, last)| match first == last {
        true => first.to_string(),
        false => format!("{first}-{last}"),
    });
    let consumers = lost.consumers.iter().map(|(name, count)| format!("{count} for {name}"));
    let discarded = match consumers.collect::<Vec<_>>().join(", ") {
        counts if counts.is_empty() => counts,
        counts => format!("; counted as discarded: {counts}"),
    };
    format!(
        "LOST      {} events of channel {} ({}){discarded}",
        lost.events,
        lost.channel,
        ranges.collect::<Vec<_>>().join(", "),
    )
}

fn outcome(recovery: &Recovery, is_copy: bool) -> String {
    let Some(dir) = &recovery.data_dir else {
        return "nothing was written: this was a dry run".into();
    };
    let kept = recovery.kept.as_ref();
    let kept = kept.map(|kept| format!("\nThe old files are in {}.", kept.display()));
    let others = if is_copy {
        "Do not start copies of the other members."
    } else {
        "Never start the other members of the old cluster again."
    };
    format!(
        "{} is now node {} of the new cluster {}.\nStart it, then join new nodes with empty \
         directories. {others}\n{}{}",
        dir.display(),
        recovery.node_id,
        recovery.cluster_id,
        release::NEXT_STEP,
        kept.unwrap_or_default()
    )
}
