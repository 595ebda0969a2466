//! `restore`: creates a new cluster from a backup or an archive.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::backup::stream::{self, Stream};
use super::{recover, release};
use crate::archive::date_text;
use crate::archive::encryption::Keys;
use crate::archive::reader::{Reader, Until};
use crate::archive::url::Url;
use crate::args::{Common, Restore};
use crate::server::offline::{
    BackupReader, Installing, OfflineError, RestoreReport, Restored, Restoring,
};
use crate::support::confirm;
use crate::support::exit::{Exit, Failure};
use crate::support::output::{self, escape};
use crate::types::{Name, Timestamp, advice};
use crate::wire::PROTOCOL_VERSION;

/// Runs `restore`.
pub async fn run(common: &Common, flags: &Restore) -> Result<Exit, Failure> {
    let restoring = if Url::is_meant(&flags.file) {
        let url = Url::parse(&flags.file.to_string_lossy())?;
        let keys = Keys::read(flags.key_file.as_deref())?;
        let mut reader = Reader::open(&url, flags.cluster, flags.cloud_credentials, keys).await?;
        let mut restoring = reader
            .restore(flags.until.unwrap_or(Until::Newest), &flags.data_dir, flags.give_up_lost)
            .await?;
        if !flags.with_erased {
            reader.erase_later(&mut restoring).await?;
        }
        restoring
    } else {
        read_backup(flags)?
    };
    let today = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let outdated = restoring.outdated_channels(Timestamp(today.as_micros() as u64));
    if !(outdated.is_empty() || flags.keep_history || flags.yes) {
        ask_to_lose_history(&outdated).await?;
    }
    restoring.finish_and(recover::new_cluster(flags.as_copy), flags.keep_history, |report| {
        output::result(common.output, report, text);
        if let Some((message, hint)) = history_warning(report) {
            output::warn(&message, hint);
        }
    })?;
    Ok(Exit::Ok)
}

/// Asks on a terminal, and refuses without one.
async fn ask_to_lose_history(channels: &[Name]) -> Result<(), Failure> {
    let message = format!(
        "as soon as it starts, the node would delete the whole history of these channels, because all of \
         it is past their retention: {}",
        Vec::from_iter(channels.iter().map(Name::as_str)).join(", ")
    );
    let hint = "restore with --keep-history to keep it, or with --yes to let it go";
    if !confirm::is_wanted(false) {
        return Err(Failure::usage(format!("{message}; nothing was restored")).hint(hint));
    }
    output::warn(&message, hint);
    confirm::ask("Restore, and let that history go?", "nothing was restored").await
}

fn read_backup(flags: &Restore) -> Result<Restoring, Failure> {
    if flags.until.is_some() || flags.cluster.is_some() {
        return Err(Failure::usage(
            "--until and --cluster are for an archive, and a backup has only one moment",
        )
        .hint("leave them out, or give the URL of an archive"));
    }
    if flags.key_file.is_some() {
        return Err(Failure::usage("--key-file is for an archive, and a backup is not encrypted")
            .hint("leave it out, or give the URL of an archive"));
    }
    let mut backup = match stream::input(&flags.file)? {
        Some(Stream { name, file }) => BackupReader::from_stream(name, file)?,
        None => BackupReader::open(&flags.file)?,
    };
    let installing = Installing::begin(backup.head.clone(), &flags.data_dir)?;
    if flags.give_up_lost {
        return Ok(installing.read_remains(&mut backup)?);
    }
    installing.read(&mut backup).map_err(|error| match &error {
        OfflineError::Storage(cause) if cause.is_corruption() => Failure::from(error).hint(
            "use another copy or backup; if only a seg- or page- file is damaged, --give-up-lost restores the rest",
        ),
        _ => error.into(),
    })
}

fn age_text(ms: u64) -> String {
    crate::types::parse::format_duration(Duration::from_millis(ms)).replace(' ', "")
}

fn history_warning(report: &RestoreReport) -> Option<(String, &'static str)> {
    let has_had_events = |name| report.next_sequences.get(name).is_some_and(|next| *next > 1);
    let limits = report.age_limits.iter().filter(|limit| has_had_events(&limit.channel));
    let limits = Vec::from_iter(
        limits
            .map(|limit| format!("{} ({}={})", limit.channel, limit.property, age_text(limit.ms))),
    );
    if report.keeps_history || limits.is_empty() {
        return None;
    }
    let message = format!(
        "within seconds of its start, the node deletes the history that is by then past its retention in these \
         channels: {}",
        limits.join(", ")
    );
    Some((message, "to keep it, remove the new directory, and restore again with --keep-history"))
}

fn text(report: &RestoreReport) -> String {
    let Restored { backup, data_dir, channels, node_id, cluster_id } = &report.restored;
    let mut lines = vec![format!(
        "backup    of cluster {} up to log entry {}, taken from node {} by release {}",
        backup.cluster_id,
        backup.last_index,
        backup.node_id,
        escape(&backup.release)
    )];
    lines.push(format!("taken     {}", output::time(backup.taken_at.saturating_mul(1000))));
    if report.last_index > backup.last_index {
        lines.push(format!(
            "replayed  the archive's log up to entry {} of {}",
            report.last_index,
            date_text(report.data_until_ms)
        ));
    }
    for channel in channels {
        let next =
            channel.name.parse().ok().and_then(|name: Name| report.next_sequences.get(&name));
        let next = next.map(|seq| format!("; its next sequence is {seq}")).unwrap_or_default();
        lines.push(format!("{}{next}", recover::channel(channel)));
    }
    lines.push(
        "          A reader that has saved that or a later position must be set back.".into(),
    );
    lines.extend(report.lost.iter().map(recover::lost));
    for limit in report.age_limits.iter().filter(|_| report.keeps_history) {
        let setting = format!("{}={}", limit.property, age_text(limit.ms));
        lines.push(format!(
            "history   {} has {}=3650d now; undo that with {}",
            limit.channel,
            limit.property,
            advice!(limit_age, limit.channel, setting)
        ));
    }
    lines.extend(crate::archive::erasures::lines(&report.later_erasures));
    lines.extend(release::held_lines(&report.held));
    lines.push(format!(
        "{} is now node {node_id} of the new cluster {cluster_id}.",
        data_dir.display()
    ));
    lines.push(format!(
        "It uses protocol {PROTOCOL_VERSION}: an upgrade to that is finished, and it cannot go back to an \
         earlier release."
    ));
    let next_steps = if report.as_copy {
        "It is a copy, which can run beside the original cluster."
    } else {
        "Start it, then join new nodes with empty directories.\nDo not restore on the other nodes: each \
         restore makes a separate cluster."
    };
    lines.extend([next_steps, release::NEXT_STEP].map(String::from));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use aqueduct_pure::machine::AgeLimit;

    use super::*;
    use crate::server::offline::BackupHead;
    use crate::types::{ClusterId, NodeId, parse};

    fn text_of_restore(taken_at: u64) -> String {
        text(&report(taken_at))
    }

    fn report(taken_at: u64) -> RestoreReport {
        let backup = BackupHead {
            cluster_id: ClusterId(1),
            node_id: NodeId(1),
            release: "0.3.0".into(),
            taken_at,
            last_index: 9,
            last_term: 1,
            files: Vec::new(),
        };
        let restored = Restored {
            backup,
            cluster_id: ClusterId(2),
            node_id: NodeId(4),
            data_dir: "data".into(),
            channels: Vec::new(),
        };
        RestoreReport {
            restored,
            last_index: 9,
            data_until_ms: 0,
            next_sequences: Default::default(),
            lost: Vec::new(),
            age_limits: Vec::new(),
            keeps_history: false,
            as_copy: false,
            later_erasures: Default::default(),
            held: Default::default(),
        }
    }

    #[test]
    fn a_restore_warns_only_of_channels_that_have_had_events() {
        let (mut report, channel) = (report(0), Name::default_channel());
        let limit = AgeLimit { channel: channel.clone(), property: "retention".into(), ms: 1000 };
        report.age_limits.push(limit);
        for (next_seq, warns) in [(1, false), (2, true)] {
            report.next_sequences.insert(channel.clone(), next_seq);
            assert_eq!(history_warning(&report).is_some(), warns);
        }
    }

    #[test]
    fn a_restore_says_that_it_finishes_an_upgrade() {
        assert!(text_of_restore(0).contains("an upgrade to that is finished"));
    }

    #[test]
    fn a_restore_prints_the_date_of_the_backup() {
        assert!(text_of_restore(1_700_000_000).contains("\ntaken     2023-11-14T22:13:20Z\n"));
        assert!(text_of_restore(u64::MAX).contains("\ntaken     9999-12-31T23:59:59Z\n"));
    }

    #[test]
    fn a_restore_warns_of_further_restores_and_names_the_release() {
        let text = text_of_restore(0);
        assert!(text.contains("Do not restore on the other nodes"), "{text}");
        assert!(text.contains("cluster release"), "{text}");
    }

    #[test]
    fn a_printed_age_can_be_set_again() {
        for ms in [1, 1500, 3_600_000, 86_400_000, 86_400_001, 400 * 86_400_000 + 90_000] {
            assert_eq!(parse::millis(&age_text(ms)), Ok(ms));
        }
    }
}
