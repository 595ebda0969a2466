//! `archive`: keeps a continuous archive, and shows, checks and prunes one.

use std::io::Write;
use std::path::Path;

use serde_json::json;

use crate::archive::archiver::{self, Settings};
use crate::archive::date_text;
use crate::archive::encryption::{self, Keys};
use crate::archive::key_use::KeyUse;
use crate::archive::reader::Reader;
use crate::archive::removals::{AROUND_MS, REMOVALS_MAX, Removal};
use crate::archive::url::Url;
use crate::args::{Archive, ArchivePlace, ArchiveRun, Common};
use crate::node::telemetry;
use crate::support::connect;
use crate::support::exit::{Exit, Failure};
use crate::support::interrupt::Shutdown;
use crate::support::output::{self, escape};

/// Runs an `archive` command.
pub async fn run(common: &Common, command: &Archive) -> Result<Exit, Failure> {
    match command {
        Archive::Keygen { file } => keygen(common, file)?,
        Archive::Run(flags) => archive(common, flags).await?,
        Archive::Show { place, around } => show(common, open(place).await?, *around).await?,
        Archive::Verify { place, full } => return verify(common, open(place).await?, *full).await,
        Archive::Prune { place, keep, dry_run } => {
            prune(common, open(place).await?, *keep, *dry_run).await?
        }
        Archive::Forget { url } => {
            let url = Url::parse(url)?.to_string();
            connect::admin(common)?.forget_archive(url.clone()).await?;
            output::result(common.output, &json!({"url": url}), |_| {
                format!(
                    "the cluster no longer watches {}, whose objects stay. An archiver that still runs reports it again",
                    escape(&url)
                )
            });
        }
    }
    Ok(Exit::Ok)
}

async fn open(place: &ArchivePlace) -> Result<Reader, Failure> {
    let keys = Keys::read(place.key_file.as_deref())?;
    Reader::open(&Url::parse(&place.url)?, place.cluster, place.cloud_credentials, keys).await
}

fn keygen(common: &Common, file: &Path) -> Result<(), Failure> {
    let (id, text) = encryption::generate()?;
    if file == Path::new("-") {
        return Ok(std::io::stdout().write_all(text.as_bytes())?);
    }
    encryption::save(file, &text)?;
    let file = file.to_string_lossy();
    output::result(common.output, &json!({"file": file, "id": id.to_string()}), |_| {
        format!(
            "wrote the key {id} to {}. Keep a copy away from the site, because nothing can be restored without it",
            escape(&file)
        )
    });
    Ok(())
}

async fn archive(common: &Common, flags: &ArchiveRun) -> Result<(), Failure> {
    let settings = Settings {
        url: Url::parse(&flags.url)?,
        uses_cloud_credentials: flags.cloud_credentials,
        key_file: flags.key_file.clone(),
        allows_clear: flags.no_encryption,
        keep_ms: flags.keep,
        base_every_ms: flags.base_every,
        is_once: flags.once,
    };
    let level = if flags.once { "warn,tarpc=off" } else { "info,tarpc=off,object_store=warn" };
    telemetry::start(common.log.as_deref().unwrap_or(level)).map_err(Failure::usage)?;
    let mut shutdown = Shutdown::catch_for_work(archiver::STOP_GRACE)?;
    let Some(taken) = archiver::run(common, &settings, &mut shutdown).await? else {
        return if flags.once { Err(anyhow::anyhow!("interrupted").into()) } else { Ok(()) };
    };
    let url = settings.url.to_string();
    let mut document = json!({"url": url});
    output::merge(&mut document, &taken);
    output::result(common.output, &document, |_| {
        format!(
            "{}: a base of cluster {} up to log entry {}, {}, of which {} were new",
            escape(&url),
            taken.cluster_id,
            taken.last_index,
            output::bytes(taken.bytes),
            output::bytes(taken.sent_bytes)
        )
    });
    Ok(())
}

fn document(reader: &Reader) -> serde_json::Value {
    let (bases, bytes) = reader.size();
    json!({
        "url": reader.url().to_string(), "cluster_id": reader.cluster(), "bases": bases, "bytes": bytes,
        "periods": reader.periods,
    })
}

fn periods_text(reader: &Reader) -> String {
    let (bases, bytes) = reader.size();
    let damaged = reader.damaged_base_count();
    let bases =
        if damaged == 0 { bases.to_string() } else { format!("{bases} whole, {damaged} damaged") };
    let head = format!(
        "archive {}   cluster {}   bases {bases}   size {}",
        escape(&reader.url().to_string()),
        reader.cluster(),
        output::bytes(bytes)
    );
    if reader.periods.is_empty() && damaged > 0 {
        return format!("{head}\n\nNo base is whole, so a restore needs --give-up-lost.");
    }
    if reader.periods.is_empty() {
        return format!("{head}\n\nNothing can be restored, because no base is complete.");
    }
    let mut table = output::table(&["restorable from", "until", "first index", "last index"]);
    for period in &reader.periods {
        let dates = [period.from_ms, period.until_ms].map(date_text);
        table.add_row(
            dates
                .into_iter()
                .chain([period.first_index, period.last_index].map(|index| index.to_string())),
        );
    }
    format!("{head}\n\n{table}")
}

async fn show(common: &Common, mut reader: Reader, around: Option<u64>) -> Result<(), Failure> {
    let removals = match around {
        Some(date_ms) => Some(reader.removals_around(date_ms).await?),
        None => None,
    };
    let keys = reader.keys().await?;
    let mut document = document(&reader);
    document["keys"] = json!(keys);
    document["problems"] = json!(reader.defects());
    if let Some(removals) = &removals {
        document["removals"] = json!(removals);
    }
    output::result(common.output, &document, |_| {
        let listed = removals
            .as_deref()
            .zip(around)
            .map(|(removals, around)| removals_text(removals, around));
        format!(
            "{}\n\n{}\n\n{}",
            periods_text(&reader),
            keys_text(&keys),
            listed.unwrap_or_default()
        )
    });
    reader.defects().iter().for_each(|defect| output::warn(defect, ""));
    if removals.is_some_and(|removals| removals.len() >= REMOVALS_MAX) {
        output::warn(
            &format!("only the first {REMOVALS_MAX} commands are listed"),
            "give --around a later time",
        );
    }
    Ok(())
}

fn keys_text(keys: &[KeyUse]) -> String {
    if keys.is_empty() {
        return "The archive is not encrypted.".into();
    }
    let mut table = output::table(&["key", "state"]);
    for key in keys {
        let state = match (key.needed, key.in_key_file) {
            (true, true) => "needed",
            (true, false) => "needed, but not in the key file",
            (false, _) => "no longer needed",
        };
        table.add_row([key.id.as_str(), state]);
    }
    table.to_string()
}

fn removals_text(removals: &[Removal], around: u64) -> String {
    if removals.is_empty() {
        let [from, until] =
            [around.saturating_sub(AROUND_MS), around.saturating_add(AROUND_MS)].map(output::time);
        return format!("The archive has no purge, seek or removal from {from} to {until}.");
    }
    let mut table =
        output::table(&["time", "index", "command", "channel", "proxy", "restore before it"]);
    for Removal { index, time_ms, action, channel, proxy, .. } in removals {
        table.add_row([
            date_text(*time_ms),
            index.to_string(),
            action.to_string(),
            channel.clone(),
            proxy.clone().unwrap_or_default(),
            format!("--until index:{}", index - 1),
        ]);
    }
    table.to_string()
}

async fn verify(common: &Common, mut reader: Reader, is_full: bool) -> Result<Exit, Failure> {
    let mut verified = reader.verify(is_full).await?;
    if !verified.ok && verified.hint.is_empty() {
        verified.hint = reader.repair_hint();
    }
    let mut document = document(&reader);
    output::merge(&mut document, &verified);
    output::result(common.output, &document, |_| {
        let mut lines = vec![periods_text(&reader), String::new()];
        lines.push(format!(
            "read {} files, replayed {} log entries, and compared {} state hashes",
            verified.files_read,
            output::count(verified.entries_replayed),
            output::count(verified.hashes_compared)
        ));
        lines.extend(
            verified.problems.iter().map(|problem| format!("problem: {}", escape(problem))),
        );
        if let Some(lost) = &verified.would_lose {
            let what = if lost.is_empty() { "no event" } else { "these events:" };
            lines.push(format!("a restore with --give-up-lost would lose {what}"));
            lines.extend(lost.iter().map(super::recover::lost));
        }
        lines.extend(verified.hint.lines().map(|hint| format!("    try: {}", escape(hint))));
        lines.push(
            if verified.ok { "the archive can be restored" } else { "the archive is NOT whole" }
                .into(),
        );
        lines.join("\n")
    });
    if let Some(why) = verified.unchecked.last() {
        output::warn(
            &format!(
                "older moments were not checked, and this key file cannot restore them: {why}"
            ),
            "add that key to the key file if you need more than the listed periods",
        );
    }
    Ok(if verified.ok { Exit::Ok } else { Exit::CheckFailed })
}

async fn prune(
    common: &Common,
    reader: Reader,
    keep_ms: u64,
    is_dry_run: bool,
) -> Result<(), Failure> {
    let pruned = reader.prune(keep_ms, is_dry_run).await?;
    let mut document = json!({"url": reader.url().to_string(), "cluster_id": reader.cluster(), "dry_run": is_dry_run});
    output::merge(&mut document, &pruned);
    output::result(common.output, &document, |_| {
        let from =
            pruned.from_ms.map(|ms| format!("; the oldest moment that stays is {}", date_text(ms)));
        format!(
            "{} {} bases, {} log objects and {} files, {} in all{}",
            if is_dry_run { "would delete" } else { "deleted" },
            pruned.bases,
            output::count(pruned.log_objects as u64),
            output::count(pruned.files as u64),
            output::bytes(pruned.bytes),
            from.unwrap_or_default()
        )
    });
    Ok(())
}
