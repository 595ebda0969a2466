//! The progress that running jobs report: the last event of the subject `ID.progress` in `CHANNEL.results`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aqueduct_client::unstable::{JsonSize, results};
use serde_json::Value;

use super::context::AdminContext;
use super::identities::short_text;
use super::scan::off_runtime;
use crate::core::access::{Need, Principal};
use crate::core::machine::{Machine, SubjectKey};
use crate::types::{
    Event, EventIdentity, JobReport, JobState, Name, ProxyId, Rejection, Seq, Timestamp,
};
use crate::wire::admin::RetainedEvent;

/// How often the leader looks for the progress of jobs that have run for long.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// A look reads each job's event. So the jobs that have run for minutes get one only in every so many rounds.
const OLD_JOBS_EVERY: u64 = 12;
/// The most proxies in one call, for which delivery waits.
const PROXIES_AT_ONCE: usize = 256;
/// A progress with more JSON values is shown as a text, because parsing it would take much memory.
const VALUES_MAX: usize = 4096;

/// What a job has last reported.
struct Progress {
    /// Of the event that reports it.
    seq: Seq,
    /// As a date.
    accepted: Timestamp,
    text: String,
    percent: Option<u8>,
}

impl AdminContext {
    /// Gives the running jobs their progress, if `principal` may read it. They are listed without it, too.
    pub(super) async fn add_progress(
        &self,
        principal: &Principal,
        channel: &Name,
        jobs: &mut [JobReport],
        listed: Timestamp,
    ) {
        let may_read = |results: &Name| principal.meets(Need::Read(results));
        let Some(results) = results::channel_of(channel).filter(may_read) else { return };
        let running = jobs.iter().filter(|job| job.state == JobState::Running);
        let ids = running.map(|job| reported_id(job.seq, &job.identity)).collect();
        let found = self.read_progress(channel, ids).await.unwrap_or_default();
        for job in jobs {
            if let Some(progress) = found.get(&job.seq)
                && self.is_of_running_attempt((&results, progress.seq), job, listed)
            {
                job.progress = Some(progress.text.clone());
                job.progress_percent = progress.percent;
            }
        }
    }

    /// Whether the event `seq` of `results` came during the attempt that `job` was in at the time `listed`.
    pub(super) fn is_of_running_attempt(
        &self,
        (results, seq): (&Name, Seq),
        job: &JobReport,
        listed: Timestamp,
    ) -> bool {
        let accepted = self
            .replica()
            .read(|machine| Some(machine.channel_by_name(results)?.slot(seq)?.accepted));
        job.running_ms.is_some_and(|ms| accepted.is_none_or(|at| listed.millis_since(at) <= ms))
    }

    /// Tells the dispatcher which jobs report progress, so that it does not call them stuck, and drops the indexes
    /// of ids that are unused. Never completes.
    pub(crate) async fn watch_progress(self) {
        let mut rounds_led = 0_u64;
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let is_leader = self.leadership().tenure.is_some();
            self.id_indexes().drop_unused(is_leader);
            if !is_leader {
                rounds_led = 0;
                continue;
            }
            let includes_old = rounds_led.is_multiple_of(OLD_JOBS_EVERY);
            rounds_led += 1;
            for proxies in self.replica().read(proxies_with_results).chunks(PROXIES_AT_ONCE) {
                let proxies = proxies.to_vec();
                let silent = self.delivery().with_dispatcher(move |dispatcher, _, now| {
                    let with_jobs = |(channel, id)| {
                        (channel, id, dispatcher.silent_jobs(id, includes_old, now))
                    };
                    Vec::from_iter(
                        proxies.into_iter().map(with_jobs).filter(|(.., seqs)| !seqs.is_empty()),
                    )
                });
                for (channel, proxy, seqs) in silent.await.unwrap_or_default() {
                    // A later round tries again.
                    let _may_fail = self.note_progress(&channel, proxy, seqs).await;
                }
            }
        }
    }

    async fn note_progress(
        &self,
        channel: &Name,
        proxy: ProxyId,
        seqs: Vec<Seq>,
    ) -> Result<(), Rejection> {
        let pages = seqs.len();
        let identities = self.read_identity_pages(channel, seqs, pages).await?;
        let ids = identities.iter().map(|(seq, identity)| reported_id(*seq, identity)).collect();
        let found = self.read_progress(channel, ids).await?;
        let date = self.date();
        let noted = self.delivery().with_dispatcher(move |dispatcher, _, now| {
            for (seq, progress) in found {
                let age = date.0.saturating_sub(progress.accepted.0);
                dispatcher.note_progress(proxy, seq, Timestamp(now.0.saturating_sub(age)), now);
            }
        });
        noted.await;
        Ok(())
    }

    /// The progress of the jobs with these sequences and ids.
    async fn read_progress(
        &self,
        channel: &Name,
        ids: Vec<(Seq, String)>,
    ) -> Result<BTreeMap<Seq, Progress>, Rejection> {
        let Some(results) = results::channel_of(channel) else { return Ok(BTreeMap::new()) };
        let reports: BTreeSet<Seq> = self.replica().read(|machine| {
            let found = machine.channel_by_name(&results);
            let subjects = ids.iter().map(|(_, id)| SubjectKey::of(&results::progress_subject(id)));
            subjects.filter_map(|subject| found?.last_of_subject(subject)).collect()
        });
        if reports.is_empty() {
            return Ok(BTreeMap::new());
        }
        let read = self.read_some(&results, reports).await?;
        let channel = channel.clone();
        off_runtime(move || read.events.iter().filter_map(|event| parse(&channel, event)).collect())
            .await
    }
}

/// An event without an id of its own has its sequence as one.
fn reported_id(seq: Seq, identity: &EventIdentity) -> (Seq, String) {
    (seq, identity.id.clone().unwrap_or_else(|| seq.to_string()))
}

fn proxies_with_results(machine: &Machine) -> Vec<(Name, ProxyId)> {
    let queues = machine.channels().filter_map(|results| {
        let name = results.name().as_str().strip_suffix(results::SUFFIX)?;
        machine.channel_by_name(&Name::new(name).ok()?)
    });
    queues
        .flat_map(|queue| {
            machine.proxies(queue.id()).map(|proxy| (queue.name().clone(), proxy.id()))
        })
        .collect()
}

/// The job that an event is the progress of. It names its job, because an earlier one may have had the same id.
fn parse(channel: &Name, retained: &RetainedEvent) -> Option<(Seq, Progress)> {
    let event = retained.event.decode().ok()?;
    let seq = results::job_of(&event, channel)
        .filter(|_| event.event_type() == Some(results::PROGRESS))?;
    let value = value_of(&event);
    let accepted = Timestamp(retained.accepted_us);
    let (text, percent) = (short_text(&value), percent(&value));
    Some((seq, Progress { seq: retained.seq, accepted, text, percent }))
}

/// The JSON of a progress, or else its text.
fn value_of(event: &Event) -> Value {
    let is_small = JsonSize::of(&event.body).values <= VALUES_MAX;
    let value = is_small.then(|| event.json::<Value>().ok()).flatten();
    value.unwrap_or_else(|| String::from_utf8_lossy(&event.body).into())
}

/// The share that a progress states, in the forms that `docs/guides/results.md` lists.
fn percent(value: &Value) -> Option<u8> {
    let field = |names: &[&str]| names.iter().find_map(|name| value.get(name)?.as_f64());
    let number = |text: &str| text.split_whitespace().next()?.parse::<f64>().ok();
    let percent = match value {
        Value::Number(share) if share.is_f64() && share.as_f64() <= Some(1.0) => {
            share.as_f64()? * 100.0
        }
        Value::Number(percent) => percent.as_f64()?,
        Value::String(text) => match text.split_once(" of ").or_else(|| text.split_once('/')) {
            Some((done, total)) => {
                number(done.split_whitespace().last()?)? * 100.0 / number(total)?
            }
            None => number(text.strip_suffix('%')?)?,
        },
        _ => field(&["percent"])
            .or_else(|| Some(field(&["done", "current"])? * 100.0 / field(&["total"])?))?,
    };
    (0.0..=100.0).contains(&percent).then_some(percent.round() as u8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_recognized_in_its_usual_forms() {
        for (json, expected) in [
            ("40", Some(40)),
            ("0.4", Some(40)),
            ("40.2", Some(40)),
            (r#""40 %""#, Some(40)),
            (r#""row 2 of 5 done""#, Some(40)),
            (r#""2/5""#, Some(40)),
            (r#"{"percent": 40}"#, Some(40)),
            (r#"{"done": 2, "total": 5}"#, Some(40)),
            (r#"{"current": 0, "total": 0}"#, None),
            ("4000", None),
            ("-1", None),
            (r#""loading""#, None),
            ("[2, 5]", None),
        ] {
            assert_eq!(percent(&serde_json::from_str(json).unwrap()), expected, "{json}");
        }
    }

    #[test]
    fn a_progress_with_very_many_values_stays_a_text() {
        for (items, is_parsed) in [(VALUES_MAX - 10, true), (VALUES_MAX, false)] {
            let json = serde_json::json!({"percent": 40, "items": vec![0; items]}).to_string();
            let value = value_of(&Event::of_body(json));
            assert_eq!((value.is_object(), value.is_string()), (is_parsed, !is_parsed));
        }
    }
}
