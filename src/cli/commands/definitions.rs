//! `export` and `apply`: the definitions of a cluster as a TOML file. Both use only admin operations,
//! with the caller's rights.
//!
//! | step | files |
//! |---|---|
//! | what is defined | `model`, `schedule` |
//! | from a file | `source`, `shape`, `entry`, `parse`, `secrets` |
//! | from a cluster | `read`, `webhooks`, `unseen` |
//! | what must change, and whether it can (pure) | `plan`, `delta`, `check`, `trial` |
//! | as text (pure) | `render`, `diff` |
//! | the requests, and their order (pure) | `requests`, `pauses`, `first_proxies`, `order` |
//! | carrying it out | `forecast`, `execute` |

mod check;
mod delta;
mod diff;
mod entry;
mod execute;
mod first_proxies;
mod forecast;
mod model;
mod order;
mod parse;
mod pauses;
mod plan;
mod read;
mod render;
mod requests;
mod schedule;
mod secrets;
mod shape;
mod source;
#[cfg(test)]
mod tests;
mod trial;
mod unseen;
mod webhooks;

use std::io::Write;
use std::time::{SystemTime, UNIX_EPOCH};

use serde::Serialize;
use serde_json::json;

use self::model::{Key, Scope};
use self::order::Order;
use self::plan::Change;
use self::secrets::Secrets;
use self::source::Source;
use crate::args::{Apply, Common, DefinitionScope, Export, Format};
use crate::support::exit::{Exit, Failure};
use crate::support::{confirm, connect, output};
use crate::types::{ChannelSet, ClusterId, ExpectedLoss, Name, Timestamp, limits};

/// The requests that are in flight at a time. The rest of the limit is for the client's own probes.
const IN_FLIGHT: usize = limits::ADMIN_REQUESTS_MAX - 2;

/// The most warnings that the question before `apply` repeats.
const STAKES_MAX: usize = 10;

/// Runs `export`.
pub async fn export(common: &Common, flags: &Export) -> Result<Exit, Failure> {
    let scope = scope(&flags.scope);
    let (admin, id) = connect::admin_at_leader(common).await?;
    let mut cluster = read::overview(&admin).await?;
    let is_wanted = |name: &Name| {
        scope.has_channel(name) && (cluster.rights.role.is_some() || cluster.manages(name))
    };
    let mut names = Vec::new();
    for channel in cluster.channels.values().filter(|channel| is_wanted(&channel.name)) {
        if !model::is_automatic(&channel.name) {
            names.push(channel.name.clone());
        } else if channel.proxies > 0 {
            let message = format!("the proxies of '{}' are left out", channel.name);
            output::warn(&message, "dead_letter_channel names a channel that a file can define");
        }
    }
    if names.is_empty() && !flags.scope.no_channels {
        output::warn("no channel is exported", "check --channels, and the right `manage`");
    }
    read::channels(&admin, id, &names, &mut cluster).await?;
    cluster.definitions.retain(|key, _| {
        scope.has(key) && (key.channel.is_some() || cluster.rights.role.is_some())
    });
    secrets::export_urls(&mut cluster.definitions, flags.base_dir.as_deref())?;
    let text = render::file(&cluster.definitions);
    if text.len() > limits::DEFINITIONS_BYTES_MAX || shape::check(&text).is_err() {
        output::warn("this export is too large for `apply`", "split it with --channels");
    }
    if common.output == Format::Table {
        output::is_still_read(std::io::stdout().write_all(text.as_bytes()))?;
    } else {
        output::result(common.output, &json!({"toml": text}), |_| String::new());
    }
    Ok(Exit::Ok)
}

/// Runs `apply`.
pub async fn apply(common: &Common, flags: &Apply) -> Result<Exit, Failure> {
    let scope = scope(&flags.scope);
    let source = Source::read(&flags.file)?;
    let located = |fault| source.failure(fault);
    let mut file = parse::file(&source.text).map_err(located)?;
    source.warn(&file.warnings);
    check::scope(&file, &scope).map_err(located)?;
    if flags.paused {
        pauses::pause_all(&mut file.definitions);
    }
    let directory = flags.base_dir.as_ref().unwrap_or(&source.directory);
    secrets::read_urls(&mut file, directory).map_err(located)?;

    let (admin, id) = connect::admin_at_leader(common).await?;
    let mut cluster = read::overview(&admin).await?;
    let pruned = flags.prune.then_some(&scope);
    let names = plan::channels_to_read(&file, &cluster, pruned);
    read::channels(&admin, id, &names, &mut cluster).await?;
    webhooks::compare_credentials(&admin, &file, &mut cluster).await?;
    let unseen = unseen::set_aside(&file, &mut cluster);

    let dry_run = flags.dry_run || flags.check;
    let mut plan = plan::plan(&file, &cluster, pruned);
    check::plan(&file, &cluster, &plan, dry_run).map_err(located)?;
    match check::new_quotas(&file, &cluster, &plan) {
        // A cluster can have more than a quota allows, and its export must be usable.
        Err(excess) if flags.yes => source.warn(&[excess]),
        checked => checked.map_err(located)?,
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    trial::run(&file, &cluster, &plan, Timestamp(now.as_micros() as u64)).map_err(located)?;
    let secrets = Secrets::prepare(&file, directory, &plan.changes).map_err(located)?;
    if let Some((key, refusal)) = secrets.find_taken_token(common, &cluster).await? {
        return Err(source.failure(file.refusal(key, refusal)));
    }
    if let Some((key, refusal)) = webhooks::find_forbidden(&admin, &cluster, &plan.changes).await? {
        return Err(source.failure(file.refusal(key, refusal)));
    }
    let mut firsts = first_proxies::FirstProxies::of(&plan.changes, &cluster);
    if firsts.has_bridges() && !read::takes_bridges_in_steps(&admin).await? {
        firsts.forget_bridges();
    }
    let order = Order::of(&plan.changes, &firsts, &secrets).map_err(|change| {
        let message = "the first proxies and exports that begin with it are too large for one step, so \
                       some would miss the waiting events";
        let hint = "apply the file without some of those proxies, and then add them with `from = \"all\"`";
        source.failure(file.fault(&plan.changes[change].key, message, hint))
    })?;
    if let Some((key, refusal)) = forecast::add(&admin, &order, &mut plan.changes).await? {
        return Err(source.failure(file.refusal(&key, refusal)));
    }
    secrets.warn_of_reuse(&mut plan.changes);

    let outcome =
        Outcome { format: common.output, id, name: read::cluster_name(&admin).await, unseen };
    let planned = Vec::from_iter(&plan.changes);
    outcome.begin(&planned);
    if dry_run || planned.is_empty() {
        outcome.report(&planned, dry_run);
        return Ok(if flags.check && !planned.is_empty() { Exit::CheckFailed } else { Exit::Ok });
    }
    let count = planned.len();
    if !flags.yes && ask(&planned, file.definitions.is_empty()).await? {
        forecast::ask_if_grown(&admin, &order, &mut plan.changes).await?;
    }
    secrets.write()?;
    let with_line = |key: &Key, message: &str| source.failure(file.fault(key, message, "")).message;
    let (done, failure) = execute::all(&admin, &plan.changes, order, flags.yes, &with_line).await?;
    Ok(match failure {
        None => {
            outcome.report(&done, false);
            Exit::Ok
        }
        Some(failure) => report_failure(common.output, &done, count, failure),
    })
}

fn scope(flags: &DefinitionScope) -> Scope {
    if flags.no_channels {
        Scope::NoChannels
    } else if flags.channels.is_empty() {
        Scope::All
    } else {
        Scope::Channels(flags.channels.iter().flat_map(ChannelSet::patterns).cloned().collect())
    }
}

/// Asks before any change with a warning, and fails if nobody can answer. Returns whether it has asked.
async fn ask(changes: &[&Change], is_file_empty: bool) -> Result<bool, Failure> {
    // A token that becomes valid again must not be lost among many losses.
    let mut changes = changes.to_vec();
    changes.sort_by_key(|change| change.reuse.is_none());
    let losses = changes.iter().flat_map(|change| {
        change.warnings().map(move |warning| format!("{}: {warning}", change.key))
    });
    // An empty file is often the output of a command that failed.
    let emptied = is_file_empty.then(|| "the file is empty, so --prune keeps nothing".to_string());
    let mut stakes = Vec::from_iter(emptied.into_iter().chain(losses));
    if stakes.is_empty() {
        return Ok(false);
    }
    let more = stakes.len().saturating_sub(STAKES_MAX);
    stakes.truncate(STAKES_MAX);
    stakes.extend((more > 0).then(|| format!("and {more} more warnings")));
    let stake = stakes.join(";\n");
    if confirm::is_wanted(false) {
        confirm::ask(&format!("{stake}. Apply the file?"), "nothing was changed").await?;
        return Ok(true);
    }
    Err(Failure::from(anyhow::anyhow!("{stake}; nothing was changed"))
        .hint("read the warnings of --dry-run, then pass --yes"))
}

/// What the output says besides the changes.
struct Outcome {
    format: Format,
    id: ClusterId,
    /// The setting `cluster_name`.
    name: Option<String>,
    /// The parts of the file that could not be compared.
    unseen: Vec<String>,
}

impl Outcome {
    fn begin(&self, changes: &[&Change]) {
        self.unseen.iter().for_each(|part| eprintln!("note: {}", output::escape(part)));
        if self.format != Format::Table {
            return;
        }
        match &self.name {
            Some(name) => {
                output::say(format_args!("cluster {} ({})", output::escape(name), self.id))
            }
            None => output::say(format_args!("cluster {}", self.id)),
        }
        if !changes.is_empty() {
            output::say(format_args!("\n{}", diff::text(changes)));
        }
    }

    fn report(&self, changes: &[&Change], dry_run: bool) {
        #[derive(Serialize)]
        struct Report<'a> {
            changes: diff::Json<'a>,
            cluster_id: ClusterId,
            cluster_name: Option<&'a str>,
            dry_run: bool,
            losses: Vec<&'a ExpectedLoss>,
            not_compared: &'a [String],
        }
        let document = Report {
            changes: diff::Json(changes),
            cluster_id: self.id,
            cluster_name: self.name.as_deref(),
            dry_run,
            losses: changes.iter().flat_map(|change| &change.losses).collect(),
            not_compared: &self.unseen,
        };
        output::result(self.format, &document, |_| {
            diff::summary(changes, dry_run, self.unseen.len())
        });
    }
}

fn report_failure(format: Format, done: &[&Change], planned: usize, mut failure: Failure) -> Exit {
    let hint = format!(
        "{}\n{} of {planned} changes were made; a second run makes the rest",
        failure.hint,
        done.len()
    );
    failure.hint = hint.trim_start().into();
    if format == Format::Table {
        done.iter()
            .for_each(|change| output::say(format_args!("{}d {}", change.action(), change.key)));
        failure.print(format);
    } else {
        #[derive(Serialize)]
        struct Report<'a> {
            changes: diff::Json<'a>,
            #[serde(flatten)]
            failure: serde_json::Value,
        }
        let document = Report { changes: diff::Json(done), failure: failure.to_json() };
        output::result(Format::Jsonl, &document, |_| String::new());
    }
    failure.exit
}
