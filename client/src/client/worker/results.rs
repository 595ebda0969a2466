//! Stores the progress and the failures of a worker's jobs in the background. No job waits for this, so what the
//! channel of results refuses is dropped with a warning.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use crate::client::{Client, Transaction, job_data};
use crate::types::{Event, Name, Rejection, Seq, Value};
use crate::wire::results::{FAILURE, JOB, PROGRESS, RESULT, progress_subject, result_subject};

/// The time between two values of one job's progress.
const PROGRESS_PAUSE: Duration = Duration::from_secs(1);
/// The most jobs whose progress or failure waits to be stored.
const WAITING_MAX: usize = 10_000;
/// How long a stopping worker waits for those.
const CLOSE_WAIT: Duration = Duration::from_secs(3);

/// Why the job with this id and sequence has failed, once that is final. It gets the worker's own reason too.
pub(in crate::client) type FinalFailure =
    Box<dyn Fn(String, Seq, String) -> BoxFuture<'static, Option<String>> + Send + Sync>;

/// Tries to create a removed channel of results again, until the cluster answers.
pub(in crate::client) type Restore = Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

/// How long a worker relies on the answer that its queue keeps no results.
const ABSENCE_AGE_MAX: Duration = Duration::from_secs(10);

/// Whether a queue keeps results.
pub(in crate::client) enum Found {
    Results(Results),
    /// It kept none when this was its newest job.
    NoneThrough(Seq),
}

/// Asks the cluster until it answers.
pub(in crate::client) type Finding = BoxFuture<'static, Result<Found, Rejection>>;
pub(in crate::client) type Find = Box<dyn Fn() -> Finding + Send + Sync>;

/// How a worker learns of its queue.
pub(in crate::client) struct QueueHooks {
    /// Creates the queue, and then does what `find` does.
    pub prepare: Finding,
    pub find: Find,
    /// The error that says so, if the queue was removed.
    pub removal: BoxFuture<'static, Option<Rejection>>,
}

/// Looks for a channel of results that a publisher may create at any time.
pub(super) struct Lookout {
    find: Find,
    through: Seq,
    asked: Instant,
}

impl Lookout {
    pub fn new(find: Find, through: Seq) -> Lookout {
        Lookout { find, through, asked: Instant::now() }
    }

    /// The channel of results, if there is one before the job `seq` starts.
    pub async fn before(&mut self, seq: Seq) -> Result<Option<Results>, Rejection> {
        if seq <= self.through && self.asked.elapsed() < ABSENCE_AGE_MAX {
            return Ok(None);
        }
        let finding = (self.find)();
        match finding.await? {
            Found::Results(results) => return Ok(Some(results)),
            Found::NoneThrough(through) => (self.through, self.asked) = (through, Instant::now()),
        }
        Ok(None)
    }
}

/// The channel of results of a queue's worker.
pub(in crate::client) struct Results {
    pub client: Client,
    pub queue: Name,
    pub channel: Name,
    /// The proxy's `max_deliveries` when the worker began, or 0.
    pub attempts: u32,
    pub final_failure: FinalFailure,
    /// Is set if the program has asked for results, and the worker has not just found their channel.
    pub restore: Option<Restore>,
    /// A handler may report its progress from any thread.
    pub runtime: tokio::runtime::Handle,
    pub tasks: Mutex<JoinSet<()>>,
}

/// Makes the events of one job.
#[derive(Clone)]
pub(super) struct JobResults {
    pub results: Arc<Results>,
    pub id: String,
    pub seq: Seq,
    /// By it, an erasure finds these events after the job has left the history.
    pub key: Option<String>,
}

/// Takes the progress of one job. Its last value is sent after the last clone is dropped, too.
#[derive(Clone)]
pub(in crate::client) struct Progress {
    job: JobResults,
    /// Made for the first value, because most jobs have none.
    latest: Arc<Mutex<Option<watch::Sender<Event>>>>,
}

impl Results {
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        if tasks.len() < WAITING_MAX {
            tasks.spawn_on(task, &self.runtime);
        } else {
            tracing::warn!(channel = %self.channel, "a job's progress or failure is dropped, because {WAITING_MAX} others wait");
        }
    }

    /// Waits briefly for what is not stored yet.
    pub(super) async fn close(&self) {
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        let _may_be_late =
            timeout(CLOSE_WAIT, async { while tasks.join_next().await.is_some() {} }).await;
    }
}

/// Outlasts a failover, but does not wait for room.
async fn publish(client: &Client, channel: &Name, event: &Event) {
    let stored = async {
        let mut transaction = Transaction::new();
        transaction.publish(channel.clone(), event.encode().map_err(|error| error.to_string())?);
        client.transact(&transaction).await.map_err(|error| error.to_string())
    };
    if let Err(error) = stored.await {
        tracing::warn!(%channel, error, "a job's progress or failure could not be stored");
    }
}

impl JobResults {
    fn event(&self, mut event: Event, event_type: &str, subject: String) -> Event {
        let job = format!("{}/{}", self.results.queue, self.seq);
        event.header.fields.push((JOB.into(), Value::Text(job)));
        if let Some(key) = &self.key {
            event = event.with_key(key);
        }
        event.with_type(event_type).with_subject(subject)
    }

    pub fn result(&self, value: Event) -> Event {
        self.event(value, RESULT, result_subject(&self.id))
    }

    pub fn failure(&self, reason: &str) -> Event {
        let data = job_data::encode(&serde_json::json!({ "reason": reason }));
        self.event(data.unwrap_or_default(), FAILURE, result_subject(&self.id))
    }

    pub fn progress(&self) -> Progress {
        Progress { job: self.clone(), latest: Arc::default() }
    }

    /// Stores the failure of an attempt if it turns out to be final, which only the cluster knows.
    pub fn store_if_final(self, delivery: u32, is_given_up: bool, reason: &str) {
        let results = self.results.clone();
        if !is_given_up && !(1..=delivery).contains(&results.attempts) {
            return;
        }
        let failure = (results.final_failure)(self.id.clone(), self.seq, reason.into());
        let task = async move {
            if let Some(reason) = failure.await {
                publish(&self.results.client, &self.results.channel, &self.failure(&reason)).await;
            }
        };
        results.spawn(task);
    }
}

impl Progress {
    /// Replaces the value that waits to be sent.
    pub fn set(&self, value: Event) {
        let event = self.job.event(value, PROGRESS, progress_subject(&self.job.id));
        let mut latest = self.latest.lock();
        if let Some(sender) = &*latest {
            sender.send_replace(event);
            return;
        }
        let (sender, mut values) = watch::channel(event);
        *latest = Some(sender);
        let Results { client, channel, .. } = &*self.job.results;
        let (client, channel) = (client.clone(), channel.clone());
        self.job.results.spawn(async move {
            loop {
                let event = values.borrow_and_update().clone();
                publish(&client, &channel, &event).await;
                let next = Instant::now() + PROGRESS_PAUSE;
                if values.changed().await.is_err() {
                    return;
                }
                sleep_until(next).await;
            }
        });
    }
}

impl fmt::Debug for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Progress").field("channel", &self.job.results.channel).finish()
    }
}
