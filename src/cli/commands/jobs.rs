//! `jobs`: lists a proxy's jobs, shows one, retries, starts or cancels them, and gives them up.

use std::time::Duration;

use crate::args::{Common, Jobs, ProxyName};
use crate::server::reports::job_status_report;
use crate::support::connect::Admin;
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, output};
use crate::types::{
    EventIdentity, JobPage, JobQuery, JobReport, JobState, Outcome, Seq, SeqRange, SeqRanges,
    advice, limits, parse,
};
use crate::wire::admin::{
    Answer, JobAttempt, JobPhase, JobRef, JobStage, JobStatus, JobsCancelled, JobsChanged,
    RetainedEvent,
};

const NOT_STOPPED: &str =
    "A worker that still runs such a job stops it only with `interrupt`. If it hangs, restart it.";

/// Runs a `jobs` command.
pub async fn run(common: &Common, command: &Jobs) -> Result<Exit, Failure> {
    let admin = connect::admin(common)?;
    let (answer, verb, note) = match command {
        Jobs::Ls { of, state, from, max } => {
            let mut query = JobQuery::default();
            query.state = *state;
            query.from = *from;
            query.max = *max;
            query.identify = true;
            let answer = list(&admin, of, query).await?;
            output::result(common.output, &answer, |answer| page_text(of, &answer.value));
            return Ok(Exit::Ok);
        }
        Jobs::Show { of, id, seq, results, wait } => {
            let mut job = JobRef::from(match id {
                Some(id) => id.clone(),
                None => id_at(&admin, of, seq.unwrap_or(0)).await?,
            });
            job.seq = *seq;
            let wait = Duration::try_from_secs_f64(*wait).unwrap_or(Duration::MAX);
            let answer =
                admin.job_status(&of.channel, &of.name, &job, results.as_ref(), wait).await?;
            output::result(common.output, &job_status_report(&answer, &of.name), |_| {
                status_text(&answer.value)
            });
            let is_as_wanted = wait.is_zero() || answer.value.phase == JobPhase::Succeeded;
            return Ok(if is_as_wanted { Exit::Ok } else { Exit::Refused });
        }
        Jobs::Retry { of, all: true, .. } => {
            let answer = retry_all(&admin, of).await?;
            let count = output::count(answer.value.done.len() as u64);
            output::result(common.output, &answer, |_| format!("waiting jobs retried: {count}"));
            return Ok(Exit::Ok);
        }
        Jobs::Retry { of, seqs, .. } => {
            (admin.retry_jobs(&of.channel, &of.name, expand(seqs)?).await?, "retried", NOT_STOPPED)
        }
        Jobs::Start(jobs) => {
            let ProxyName { channel, name } = &jobs.of;
            let note = "Such an event is now due for all consumers of the channel.";
            (admin.start_jobs(channel, name, expand(&jobs.seqs)?).await?, "started", note)
        }
        Jobs::Cancel { of, seqs, id } => {
            let answer = match id {
                Some(id) => cancel_by_id(&admin, of, id).await?,
                None => admin.cancel_jobs(&of.channel, &of.name, expand(seqs)?).await?,
            };
            output::result(common.output, &answer, |answer| cancelled_text(of, &answer.value));
            let jobs = &answer.value.jobs;
            // A job that is skipped may have been cancelled by an earlier try of this command.
            let is_skipped = jobs
                .iter()
                .all(|job| job.was != JobStage::Ended || job.outcome == Some(Outcome::Skipped));
            return Ok(if is_skipped && !jobs.is_empty() { Exit::Ok } else { Exit::Refused });
        }
        Jobs::GiveUp { jobs, reason } => {
            let ProxyName { channel, name } = &jobs.of;
            (
                admin.give_up_jobs(channel, name, expand(&jobs.seqs)?, reason.clone()).await?,
                "given up",
                NOT_STOPPED,
            )
        }
    };
    output::result(common.output, &answer, |answer| changed_text(&answer.value, verb, note));
    Ok(if answer.value.refused.is_empty() { Exit::Ok } else { Exit::Refused })
}

/// The id of an event. One that has none, or is gone, goes by its sequence.
async fn id_at(admin: &Admin, of: &ProxyName, seq: Seq) -> Result<String, Failure> {
    let mut page = admin.identities(&of.channel, vec![seq]).await?.value;
    Ok(page.events.pop().and_then(|(_, identity)| identity.id).unwrap_or_else(|| seq.to_string()))
}

/// Fetches up to `query.max` jobs, page by page.
async fn list(
    admin: &Admin,
    of: &ProxyName,
    mut query: JobQuery,
) -> Result<Answer<JobPage>, Failure> {
    let max = query.max;
    let mut answer = admin.jobs(&of.channel, &of.name, query).await?;
    while let Some(next) = answer.value.next.filter(|_| (answer.value.jobs.len() as u64) < max) {
        query.from = next;
        query.max = max - answer.value.jobs.len() as u64;
        let page = admin.jobs(&of.channel, &of.name, query).await?.value;
        answer.value.jobs.extend(page.jobs);
        answer.value.next = page.next;
    }
    Ok(answer)
}

/// Lists the waiting jobs first, so that it ends although jobs keep failing.
async fn retry_all(admin: &Admin, of: &ProxyName) -> Result<Answer<JobsChanged>, Failure> {
    let mut query = JobQuery::default();
    query.state = Some(JobState::Retrying);
    query.max = u64::MAX;
    let Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value: waiting } =
        list(admin, of, query).await?;
    let mut value = JobsChanged::default();
    for part in waiting.jobs.chunks(limits::JOBS_PER_REQUEST_MAX as usize) {
        let seqs = part.iter().map(|job| job.seq).collect();
        value.done.extend(admin.retry_waiting_jobs(&of.channel, &of.name, seqs).await?.value.done);
    }
    Ok(Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value })
}

/// Searches page by page, until the job is found or the backlog ends.
async fn cancel_by_id(
    admin: &Admin,
    of: &ProxyName,
    id: &str,
) -> Result<Answer<JobsCancelled>, Failure> {
    let mut from = None;
    loop {
        let answer = admin.cancel_job_by_id(&of.channel, &of.name, id.into(), from).await?;
        from = answer.value.next;
        if from.is_none() {
            return Ok(answer);
        }
    }
}

fn expand(ranges: &[SeqRange]) -> Result<Vec<Seq>, Failure> {
    let named: SeqRanges = ranges.iter().copied().collect();
    if named.count() > limits::JOBS_PER_REQUEST_MAX {
        return Err(Failure::usage(format!("the command names {} jobs", named.count()))
            .hint(format!("name at most {} at once", limits::JOBS_PER_REQUEST_MAX)));
    }
    Ok(named.iter().flat_map(|range| range.first..=range.last).collect())
}

fn page_text(of: &ProxyName, page: &JobPage) -> String {
    let headings =
        ["seq", "state", "worker", "age", "running for", "attempts", "next try", "last error"];
    let mut table = output::table(&headings);
    for job in &page.jobs {
        let no_wait =
            if matches!(job.state, JobState::Running | JobState::Finished | JobState::Spent) {
                "-"
            } else {
                "due"
            };
        let remark = if job.waits_for_room {
            " (output full)"
        } else if job.suspect {
            " (suspect)"
        } else {
            ""
        };
        table.add_row([
            job.seq.to_string(),
            format!("{}{remark}", job.state.as_str()),
            job.worker.as_deref().unwrap_or("-").into(),
            if job.state == JobState::Finished && job.age_ms == 0 {
                "-".into()
            } else {
                seconds(job.age_ms)
            },
            job.running_ms.map_or("-".into(), seconds) + if job.stuck { " (stuck)" } else { "" },
            // `job.attempts` also counts snoozes and releases, which use up no attempt.
            match job.state {
                JobState::Finished => "-".into(),
                state => (u64::from(job.failed_attempts) + u64::from(state == JobState::Running))
                    .to_string(),
            },
            job.next_try_us.map_or(no_wait.into(), |us| output::time(us / 1000)),
            job.last_error.as_deref().unwrap_or("-").into(),
        ]);
    }
    let progress = Vec::from_iter(page.jobs.iter().map(progress_text));
    table.insert_optional_column(
        2,
        "progress",
        &Vec::from_iter(progress.iter().map(Option::as_deref)),
    );
    add_identities(&mut table, page.jobs.iter().map(|job| &job.identity));
    let activity = &page.activity;
    let mut text = if page.jobs.is_empty() { String::new() } else { format!("{table}\n") };
    text += &format!(
        "{} of {} is {}: {} running, {} retrying, {} delayed",
        of.name,
        of.channel,
        activity.condition.as_str(),
        output::count(activity.running),
        output::count(activity.retrying),
        output::count(activity.delayed),
    );
    if activity.spent > 0 {
        text += &format!(", {} spent", output::count(activity.spent));
    }
    if activity.waiting + page.finished > 0 {
        let [waiting, finished] = [activity.waiting, page.finished].map(output::count);
        text += &format!(", {waiting} waiting, {finished} finished");
    }
    if activity.oldest_due_ms > 0 {
        text += &format!("; the oldest event has been due for {}", seconds(activity.oldest_due_ms));
    }
    if page.jobs.is_empty() && activity.waiting > 0 {
        text += "\n--state waiting lists the jobs that wait for a worker";
    }
    if activity.spent > 0 {
        text += &format!(
            "\nspent jobs wait for room among the dead letters: run {} or {}",
            advice!(dead_replay_all, of.channel),
            advice!(dead_drop_all, of.channel)
        );
    }
    if let Some(next) = page.next {
        text += &format!("\n--from {next} continues the list");
    }
    text
}

fn status_text(status: &JobStatus) -> String {
    let time = |us: u64| output::time(us / 1000);
    let value = |stored: &RetainedEvent| match String::from_utf8(stored.event.body().to_vec()) {
        Ok(text) => text,
        Err(bytes) => format!("{}, not text", output::bytes(bytes.as_bytes().len() as u64)),
    };
    let facts = [
        ("id", Some(status.id.clone())),
        ("phase", Some(status.phase.to_string())),
        ("seq", status.seq.map(|seq| seq.to_string())),
        ("attempts", status.attempts.map(|attempts| attempts.to_string())),
        ("next try", status.next_try_us.map(time)),
        ("ended", status.ended_us.map(time)),
        ("reason", status.reason.clone()),
        ("progress", status.progress.as_ref().map(value)),
        ("result", status.result.as_ref().map(value)),
        ("history", status.history_error.as_ref().map(|why| format!("not available now: {why}"))),
    ];
    let line = |(name, text): (&str, Option<String>)| {
        Some(format!("{name:<9} {}", output::escape(&text?)))
    };
    let history = status.history.iter().flatten().map(attempt_text);
    Vec::from_iter(facts.into_iter().filter_map(line).chain(history)).join("\n")
}

fn attempt_text(attempt: &JobAttempt) -> String {
    let name = format!("attempt {}", attempt.attempt);
    let Some((started_us, ended_us)) = attempt.started_us.zip(attempt.ended_us) else {
        return format!("{name:<9} not recorded");
    };
    let started = output::time(started_us / 1000);
    let took = Duration::from_millis(ended_us.saturating_sub(started_us) / 1000);
    let took = parse::format_duration(took);
    let worker = attempt.worker.as_ref().map(|name| format!(" at {name}")).unwrap_or_default();
    let end = attempt.error.as_ref().map_or("succeeded".into(), |error| format!("failed: {error}"));
    format!("{name:<9} {}", output::escape(&format!("{started}, for {took}{worker}, {end}")))
}

/// A bar if the progress states a share, and what the job has reported.
fn progress_text(job: &JobReport) -> Option<String> {
    let text = job.progress.as_ref()?;
    let bar = |percent: u8| format!("[{:<10}] ", "#".repeat(usize::from(percent / 10)));
    Some(job.progress_percent.map(bar).unwrap_or_default() + text)
}

/// Adds columns for id, type and key after the first one, as far as any row has them.
pub(super) fn add_identities<'a>(
    table: &mut output::Table,
    rows: impl Iterator<Item = &'a EventIdentity>,
) {
    let rows: Vec<_> = rows.map(|identity| [&identity.key, &identity.kind, &identity.id]).collect();
    for (i, heading) in ["key", "type", "id"].into_iter().enumerate() {
        let cells: Vec<_> = rows.iter().map(|row| row[i].as_deref()).collect();
        table.insert_optional_column(1, heading, &cells);
    }
}

fn seconds(ms: u64) -> String {
    parse::format_duration(Duration::from_secs(ms / 1000))
}

fn changed_text(changed: &JobsChanged, verb: &str, note: &str) -> String {
    let done = changed.done.iter().map(|seq| format!("{seq}: {verb}"));
    let refused = changed
        .refused
        .iter()
        .map(|job| format!("{}: refused: {}; {}", job.seq, job.error.message, job.error.hint));
    let note = (!changed.done.is_empty()).then(|| note.to_string());
    done.chain(refused).chain(note).collect::<Vec<_>>().join("\n")
}

fn cancelled_text(of: &ProxyName, cancelled: &JobsCancelled) -> String {
    if cancelled.jobs.is_empty() {
        let explain = advice!(explain_id, of.channel);
        return format!("no job with this id is pending; {explain} says what became of it");
    }
    let lines = cancelled.jobs.iter().map(|job| match (job.was, job.outcome) {
        (JobStage::Waiting, _) => format!("{}: cancelled while it was waiting", job.seq),
        (JobStage::Running, _) => format!("{}: cancelled while it was running", job.seq),
        (_, Some(outcome)) => format!("{}: it had ended, as {outcome}", job.seq),
        (_, None) => format!("{}: it had ended", job.seq),
    });
    let has_running = cancelled.jobs.iter().any(|job| job.was == JobStage::Running);
    lines.chain(has_running.then(|| NOT_STOPPED.to_string())).collect::<Vec<_>>().join("\n")
}
