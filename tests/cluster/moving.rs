//! The commands of `docs/operate/move.md` under load, and a queue that was removed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aqueduct::client::{Client, Job, JobError, Options, Queue, QueueOptions};
use aqueduct::types::{Code, Event, Name};
use parking_lot::Mutex;
use tokio::process::Command;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::MissedTickBehavior;

use crate::support::{Cluster, SOON, binary, both, cluster, clusters, output_in_time};

const PAGE: &str = include_str!("../../docs/operate/move.md");
const KEYS: usize = 8;
/// The delayed jobs that become due during the move, one every half second.
const DUE_MEANWHILE: usize = 12;

/// Runs the commands of a step, and returns their standard output.
async fn step(number: usize, [source, target]: [&Cluster; 2]) -> String {
    let (_, rest) = PAGE.split_once(&format!("\n{number}. ")).expect("the step");
    let text = rest.split(&format!("\n{}. ", number + 1)).next().unwrap();
    let script = text.split("```").nth(1).and_then(|block| block.strip_prefix("sh")).unwrap();
    let mut shell = Command::new("bash");
    shell.args(["-euc", &format!("aqueduct() {{ \"$0\" \"$@\"; }}{script}")]).arg(binary());
    shell.env("SOURCE", source.servers()).env("TARGET", target.servers());
    shell.current_dir(target.path(""));
    let output = output_in_time(shell).await;
    assert!(output.status.success(), "step {number}: {}", both(&output));
    String::from_utf8(output.stdout).unwrap()
}

async fn run(cluster: &Cluster, line: &str) -> serde_json::Value {
    let lines = cluster.lines(&Vec::from_iter(line.split(' '))).await;
    lines.into_iter().next().unwrap_or_default()
}

async fn until(what: &str, is_so: impl AsyncFn() -> bool) {
    let wait = async {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(SOON, wait).await.expect(what);
}

async fn orders(cluster: &Cluster) -> Queue {
    let client = Client::connect(Options::new(cluster.local.servers())).await.unwrap();
    client.queue(Name::new("orders").unwrap(), QueueOptions::default())
}

/// The jobs that the workers of both clusters have finished, in that order, each with the index of its cluster.
#[derive(Clone, Default)]
struct Finished(Arc<Mutex<Vec<(usize, String)>>>);

impl Finished {
    /// Those that begin with `prefix`, without it.
    fn of(&self, prefix: &str) -> Vec<(usize, String)> {
        let own = |(at, job): &(usize, String)| Some((*at, job.strip_prefix(prefix)?.to_string()));
        self.0.lock().iter().filter_map(own).collect()
    }

    fn count(&self, prefix: &str, cluster: usize) -> usize {
        self.of(prefix).iter().filter(|(at, _)| *at == cluster).count()
    }

    /// Starts a worker, whose jobs wait while `may_run` is false. Every seventh job fails once.
    fn work(&self, queue: &Queue, at: usize, may_run: watch::Receiver<bool>) -> JoinHandle<()> {
        let finished = self.clone();
        let handler = move |job: Job| {
            let (finished, mut may_run) = (finished.clone(), may_run.clone());
            async move {
                may_run.wait_for(|may| *may).await.unwrap();
                if job.delivery.seq.is_multiple_of(7) && job.delivery.delivery == 1 {
                    return Err(JobError::retry(Duration::from_millis(5)));
                }
                let mut name = String::from_utf8(job.event.body.to_vec()).unwrap();
                if name == "tick" {
                    let time = job.event.header.variable.iter().find(|(name, _)| name == "time");
                    name = format!("tick {:?}", time.expect("a schedule's time").1);
                }
                finished.0.lock().push((at, name));
                Ok(())
            }
        };
        let worker = queue.worker().concurrency(2 * KEYS as u32);
        tokio::spawn(async move { worker.run(handler).await.unwrap() })
    }
}

/// Enqueues numbered jobs of one key in the queue that `place` has, until it has none. Returns their count.
async fn produce(key: usize, place: watch::Receiver<Option<Queue>>) -> usize {
    let mut pace = tokio::time::interval(Duration::from_millis(100));
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut count = 0;
    loop {
        pace.tick().await;
        let Some(queue) = place.borrow().clone() else { return count };
        let job = Event::of_body(format!("key {key} {count}")).with_key(key.to_string());
        queue.enqueue(&job).await.unwrap();
        count += 1;
    }
}

async fn fill(source: &Cluster) {
    run(source, "channel create orders").await;
    run(source, "proxy create orders workers --qos order_by_key=true").await;
    run(source, "pub orders dead").await;
    run(source, "jobs give-up orders workers 1").await;
    run(source, "pub orders distant --id distant --start-time +1h").await;
    for number in 0..DUE_MEANWHILE {
        run(source, &format!("pub orders due{number} --start-time +{}ms", 500 * (number + 1)))
            .await;
    }
    source.lines(&["cron", "set", "orders", "unused", "@every 1h", "unused"]).await;
    run(source, "cron pause orders unused").await;
    source.lines(&["cron", "set", "orders", "nightly", "@every 1s", "tick"]).await;
}

/// Steps 4 and 5.
async fn empty_and_close(both: [&Cluster; 2]) {
    loop {
        let is_empty = async || step(4, both).await.contains(" 0 ready, 0 leased");
        until("the source is empty", is_empty).await;
        if !step(5, both).await.contains("SEQ") {
            return;
        }
        run(both[0], "proxy resume orders workers").await;
    }
}

#[tokio::test]
async fn a_move_under_load_loses_nothing_keeps_each_keys_order_and_fires_no_time_twice() {
    let [source, target] = clusters([1, 1]).await;
    let clusters = [&source, &target];
    fill(&source).await;
    let finished = Finished::default();
    let (source_may_run, always) = (watch::Sender::new(true), watch::Sender::new(true));
    let old = orders(&source).await;
    let mut workers = vec![finished.work(&old, 0, source_may_run.subscribe())];
    let place = watch::Sender::new(Some(old.clone()));
    let producers =
        Vec::from_iter((0..KEYS).map(|key| tokio::spawn(produce(key, place.subscribe()))));

    step(1, clusters).await;
    let new = orders(&target).await;
    workers.push(finished.work(&new, 1, always.subscribe()));
    let ticks = finished.count("tick", 0);
    until("a time fires while both have the schedule", async || {
        finished.count("tick", 0) > ticks + 1
    })
    .await;
    // Both clusters get a backlog of every key, so that jobs could overtake each other.
    let has_backlog = async |queue: &Queue| queue.backlog().await.unwrap().ready > 5 * KEYS as u64;
    source_may_run.send_replace(false);
    until("the source has a backlog", async || has_backlog(&old).await).await;
    place.send_replace(Some(new.clone()));
    until("the target has a backlog, and runs none of it", async || has_backlog(&new).await).await;
    step(3, clusters).await;
    source_may_run.send_replace(true);
    empty_and_close(clusters).await;
    step(6, clusters).await;
    step(7, clusters).await;

    until("the target fires", async || finished.count("tick", 1) >= 2).await;
    place.send_replace(None);
    let counts = futures::future::try_join_all(producers).await.unwrap();
    let is_done = async || {
        let backlog = new.backlog().await.unwrap();
        (backlog.ready, backlog.leased, backlog.delayed) == (0, 0, 1)
    };
    until("only the distant job is left", is_done).await;
    for (key, count) in counts.into_iter().enumerate() {
        let prefix = format!("key {key} ");
        let numbers = finished.of(&prefix).into_iter().map(|(_, number)| number.parse().unwrap());
        assert_eq!(Vec::<usize>::from_iter(numbers), Vec::from_iter(0..count), "key {key}");
        assert!(finished.count(&prefix, 0) > 0 && finished.count(&prefix, 1) > 0, "key {key}");
    }
    let distinct =
        |prefix| BTreeSet::from_iter(finished.of(prefix).into_iter().map(|(_, job)| job)).len();
    assert_eq!(distinct("tick"), finished.of("tick").len(), "{:?}", finished.of("tick"));
    assert_eq!((distinct("due"), finished.of("due").len()), (DUE_MEANWHILE, DUE_MEANWHILE));
    assert_eq!(finished.of("dead"), [(1, String::new())]);
    let distant = async |cluster| {
        let shown =
            Cluster::run(cluster, &["jobs", "show", "orders", "workers", "--id", "distant"]).await;
        both(&shown).lines().find(|line| line.starts_with("next try")).expect("a time").to_string()
    };
    assert_eq!(distant(&target).await, distant(&source).await);
    assert_eq!(run(&target, "cron show orders unused").await["paused"], true);
    let forgotten = source.run(&["pub", "orders", "late", "--timeout", "200ms"]).await;
    assert!(both(&forgotten).contains("is suspended"), "{}", both(&forgotten));
    assert!(!workers.iter().any(JoinHandle::is_finished));
    workers.iter().for_each(JoinHandle::abort);
}

#[tokio::test]
async fn a_queue_reports_its_removal_and_a_new_one_runs_no_finished_job_again() {
    let cluster = cluster(1, &[]).await;
    let job = Event::of_body("job");
    let idle = |_: Job| async { Ok(()) };
    let queue = orders(&cluster).await;
    queue.enqueue(&job).await.unwrap();
    let remove = async {
        cluster.until("the job is done", |status| status.to_string().contains("\"acked\":1")).await;
        run(&cluster, "proxy rm orders workers --yes").await;
    };
    let worked = futures::future::join(queue.worker().run(idle), remove);
    let running = tokio::time::timeout(SOON, worked).await.unwrap().0.unwrap_err();
    let starting = queue.worker().run(idle).await.unwrap_err();
    let message = "the proxy 'workers' of the queue 'orders' was removed";
    for refusal in [running, starting] {
        assert_eq!((refusal.code, &*refusal.message), (Code::UnknownProxy, message));
    }
    assert!(queue.enqueue(&job).await.unwrap_err().to_string().contains(message));

    run(&cluster, "pub orders waiting").await;
    let restarted = orders(&cluster).await;
    assert_eq!(restarted.backlog().await.unwrap().ready, 1);
    run(&cluster, "proxy rm orders workers --yes").await;
    until("a producer notices", async || restarted.enqueue(&job).await.is_err()).await;

    restarted.ensure().await.unwrap();
    run(&cluster, "channel rm orders --yes").await;
    let error = restarted.enqueue(&job).await.unwrap_err().to_string();
    assert!(error.contains("the channel of the queue 'orders' was removed"), "{error}");
    assert!(!cluster.run(&["channel", "show", "orders"]).await.status.success());
}
