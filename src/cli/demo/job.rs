//! The demo's slow job. One of two workers starts it before the first kill, and finishes it after the last.
//! Its lease outlives the leaders, so the other worker never gets it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde::Serialize;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::args::Common;
use crate::client::{Client, LaneChoice, Options, SubscribeOptions, Subscriber};
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::{Event, Name, Rejection};

const WORKERS: usize = 2;
/// A lease is in the log after this time.
const RECORDED_WITHIN: Duration = Duration::from_millis(300);
const DONE_WITHIN: Duration = Duration::from_secs(20);

/// What became of the job; part of the closing report.
#[derive(Debug, Clone, Default, Serialize)]
pub struct JobReport {
    /// How often a worker has started it.
    pub starts: u64,
    /// How long it ran until its acknowledgement was committed; `None` if that did not happen.
    pub seconds: Option<f64>,
}

impl JobReport {
    /// Whether it ran once, to its end.
    pub fn passed(&self) -> bool {
        self.starts == 1 && self.seconds.is_some()
    }
}

/// The job and its workers.
pub struct SlowJob {
    workers: JoinSet<Result<Duration, Rejection>>,
    starts: Arc<AtomicU64>,
    finish: watch::Sender<bool>,
}

impl SlowJob {
    /// Starts the workers, each with a connection of its own, and publishes the job.
    pub async fn start(common: &Common, client: &Client) -> Result<SlowJob, Failure> {
        let name = |text| Name::new(text).map_err(|error| Failure::usage(error.to_string()));
        let (channel, options) = (name("jobs")?, SubscribeOptions::durable(name("workers")?));
        connect::admin(common)?.create_channel_with(&channel, &Default::default()).await?;
        let (finish, finished) = watch::channel(false);
        let mut job = SlowJob { workers: JoinSet::new(), starts: Arc::default(), finish };
        for _ in 0..WORKERS {
            let own = Client::connect(Options::new(common.servers.clone()).name("worker")).await?;
            let subscriber = own.subscribe(channel.clone(), options.clone()).await?;
            job.workers.spawn(work(subscriber, job.starts.clone(), finished.clone()));
        }
        let lane = client.publisher(channel, LaneChoice::Fresh).await?;
        lane.publish(&Event::of_body("a slow job")).await.map_err(|e| e.rejection().clone())?;
        tokio::time::sleep(RECORDED_WITHIN).await;
        Ok(job)
    }

    /// Lets the job end.
    pub async fn finish(mut self) -> JobReport {
        self.finish.send_replace(true);
        let first = tokio::time::timeout(DONE_WITHIN, self.workers.join_next()).await;
        let took = first.ok().flatten().and_then(Result::ok).and_then(Result::ok);
        let seconds = took.map(|took| took.as_secs_f64());
        JobReport { starts: self.starts.load(Ordering::Relaxed), seconds }
    }
}

/// Holds every delivery until the job may end, then acknowledges. Returns how long the job ran.
async fn work(
    mut subscriber: Subscriber,
    starts: Arc<AtomicU64>,
    mut finished: watch::Receiver<bool>,
) -> Result<Duration, Rejection> {
    let seq = subscriber.next().await?.seq;
    let (began, _lease) = (Instant::now(), subscriber.keep_leased(&[seq]));
    loop {
        starts.fetch_add(1, Ordering::Relaxed);
        tokio::select! { biased;
            again = subscriber.next() => again?,
            _ = finished.wait_for(|finished| *finished) => break,
        };
    }
    subscriber.ack(&[seq]).await?;
    subscriber.flush().await.map(|_| began.elapsed())
}
