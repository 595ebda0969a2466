//! The Rust client's worker, and the ways in which its handles end.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aqueduct::client::{
    AdminClient, AdminOptions, Client, Interruption, Job, JobError, LaneChoice, Options,
    PublishError, SubscribeOptions, Verdict,
};
use aqueduct::types::{Code, Event, Name, Start};
use aqueduct::unstable::cli::forwarder::Forwarder;
use parking_lot::Mutex;
use rustix::process::Signal;
use serde_json::Value;
use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::support::{Cluster, SOON, assert_one_entry_each, cluster};

async fn connect(cluster: &Cluster) -> Client {
    Client::connect(Options::new(cluster.local.servers())).await.unwrap()
}

async fn soon<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(SOON, work).await.expect("it happens in time")
}

fn jobs() -> SubscribeOptions {
    SubscribeOptions::durable(Name::new("w").unwrap()).from(Start::All)
}

fn ledger(status: &Value) -> &Value {
    &status["channels"][0]["proxies"][0]
}

#[tokio::test]
async fn a_worker_retries_failures_panics_and_timeouts_and_gives_up_when_told() {
    let cluster = cluster(1, &[]).await;
    for body in ["ok", "error", "panic", "hang", "retry", "bad"] {
        cluster.lines(&["pub", "default", body]).await;
    }
    let attempts = Arc::new(Mutex::new(Vec::new()));
    let seen = attempts.clone();
    let handler = move |job: Job| {
        seen.lock().push((job.delivery.seq, Instant::now()));
        async move {
            match (&job.event.body[..], job.delivery.delivery) {
                (b"error", 1) => Err(std::io::Error::other("the disk is full").into()),
                (b"panic", 1) => panic!("the handler panics on purpose"),
                (b"hang", 1) => std::future::pending().await,
                (b"retry", 1) => Err(JobError::retry(Duration::from_millis(10))),
                (b"bad", _) => Err(JobError::give_up("no order")),
                _ => Ok(()),
            }
        }
    };
    let worker = connect(&cluster).await.worker(Name::default_channel(), jobs());
    let (stop, stopped) = oneshot::channel::<()>();
    let worker = worker.concurrency(2).job_timeout(Duration::from_millis(200)).until(stopped);
    let worker = tokio::spawn(worker.run(handler));
    cluster.until("all end", |s| ledger(s)["acked"] == 5 && ledger(s)["dead_lettered"] == 1).await;
    drop(stop);
    soon(worker).await.unwrap().unwrap();
    let times = |seq| {
        attempts
            .lock()
            .iter()
            .filter(|attempt| attempt.0 == seq)
            .map(|attempt| attempt.1)
            .collect::<Vec<_>>()
    };
    assert_eq!([1, 2, 3, 4, 5, 6].map(|seq| times(seq).len()), [1, 2, 2, 2, 2, 1]);
    assert!(times(2)[1] - times(2)[0] >= Duration::from_millis(900), "it backs off");
}

#[tokio::test]
async fn a_pause_of_more_than_seven_days_is_refused_and_a_worker_gives_its_job_up() {
    const TOO_LONG: Duration = Duration::from_millis(604_800_001);
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["pub", "default", "job", "--count", "3"]).await;
    let client = connect(&cluster).await;
    let mut puller = client.puller(Name::default_channel(), jobs()).await.unwrap();
    let delivery = puller.fetch(1, SOON).await.unwrap().remove(0);
    let (settler, seq) = (puller.settler(), delivery.seq);
    let token = settler.token(&delivery).unwrap();
    let endless = || Verdict::Nack { delay_ms: u64::MAX };
    for refused in [
        settler.nack(&[seq], TOO_LONG).await,
        settler.fail(seq, Duration::MAX, "busy").await,
        settler.snooze(seq, TOO_LONG).await,
        settler.settle(&[seq], endless()).await,
        client.settle_token(token, endless()).await.map(drop),
        client.fail_tokens(&[token], TOO_LONG, "busy").await.remove(0),
        client.snooze_tokens(&[token], TOO_LONG).await.remove(0),
    ] {
        assert_eq!(refused.unwrap_err().code, Code::BadRequest);
    }
    client.settle_token(token, Verdict::Ack).await.unwrap();

    let handler = |job: Job| async move {
        let pause = if job.delivery.seq == 2 { JobError::retry } else { JobError::snooze };
        Err(pause(TOO_LONG))
    };
    let worker = client.worker(Name::default_channel(), jobs()).until_empty();
    soon(worker.run(handler)).await.unwrap();
    cluster.until("both are given up", |s| ledger(s)["dead_lettered"] == 2).await;
    let letters = Value::from(cluster.lines(&["dead", "ls", "default"]).await).to_string();
    assert!(letters.contains("at most seven days"), "{letters}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_of_a_worker_costs_one_log_entry() {
    const JOBS: u64 = 30;
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["proxy", "create", "default", "w"]).await;
    cluster.lines(&["pub", "default", "job", "--count", &JOBS.to_string()]).await;
    let (started, mut starts) = mpsc::unbounded_channel();
    let handler = move |_: Job| {
        let (end, may_end) = oneshot::channel::<()>();
        started.send(end).unwrap();
        async move { Ok(may_end.await?) }
    };
    let worker = connect(&cluster).await.worker(Name::default_channel(), jobs());
    let (stop, stopped) = oneshot::channel::<()>();
    let worker = tokio::spawn(worker.until(stopped).run(handler));
    let mut indexes = Vec::new();
    for _ in 0..JOBS {
        let end = soon(starts.recv()).await.unwrap();
        indexes.push(cluster.log_index().await);
        end.send(()).unwrap();
    }
    assert_one_entry_each(&indexes);
    cluster.until("the last ack does not wait for a job", |s| ledger(s)["acked"] == JOBS).await;
    drop(stop);
    soon(worker).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_worker_takes_only_what_it_runs_and_drains_through_a_failover() {
    let mut cluster = cluster(3, &[]).await;
    cluster.lines(&["proxy", "create", "default", "w", "--qos", "ack_wait=3s"]).await;
    cluster.lines(&["pub", "default", "job", "--count", "5"]).await;
    let (started, mut starts) = mpsc::unbounded_channel();
    let may_end = Arc::new(Semaphore::new(0));
    let permits = may_end.clone();
    let handler = move |job: Job| {
        started.send(job.delivery.seq).unwrap();
        let permits = permits.clone();
        async move { Ok(permits.acquire().await.map(drop)?) }
    };
    let client = connect(&cluster).await;
    let (stop, stopped) = oneshot::channel::<()>();
    let worker = client.worker(Name::default_channel(), jobs()).concurrency(2).until(stopped);
    let worker = tokio::spawn(async { worker.run(handler).await.expect("the worker goes on") });
    let mut running = [soon(starts.recv()).await.unwrap(), soon(starts.recv()).await.unwrap()];
    running.sort_unstable();
    assert_eq!(running, [1, 2]);
    drop(stop);
    cluster.replace_leader().await;

    // Another consumer gets the rest, and for longer than a lease nothing else.
    let others: Vec<_> =
        cluster.drain("default", "w", "4").await.iter().map(|event| event["seq"].clone()).collect();
    assert_eq!(others, [3, 4, 5]);
    may_end.add_permits(2);
    soon(worker).await.unwrap();
    assert_eq!(ledger(&cluster.status().await.unwrap())["acked"], 5);
}

/// What the handlers of [`reporting`] tell a test: a job that has started, or its interruption.
type Report = (u64, Option<Interruption>);

/// Publishes an event, and returns `Ok` once a clone of the job has seen an interruption.
async fn reporting(job: Job, reports: mpsc::UnboundedSender<Report>) -> Result<(), JobError> {
    job.publish(Name::default_channel(), &Event::of_body("next"))?;
    reports.send((job.delivery.seq, job.interruption()))?;
    let watcher = tokio::spawn(async move {
        let why = job.cancelled().await;
        assert_eq!(job.interruption(), Some(why));
        let _ = reports.send((job.delivery.seq, Some(why)));
    });
    Ok(watcher.await?)
}

#[tokio::test]
async fn a_cancellation_reaches_only_its_handler_after_a_kill_and_a_hang_of_the_leader() {
    let mut cluster = cluster(3, &[]).await;
    cluster.lines(&["pub", "default", "job", "--count", "3"]).await;
    let (report, mut reports) = mpsc::unbounded_channel();
    let (stop, stopped) = oneshot::channel::<()>();
    let worker = connect(&cluster).await.worker(Name::default_channel(), jobs()).concurrency(3);
    let worker = worker.interrupt(true).stop_timeout(Duration::ZERO).until(stopped);
    let worker = tokio::spawn(worker.run(move |job| reporting(job, report.clone())));
    for _ in 0..3 {
        assert_eq!(soon(reports.recv()).await.unwrap().1, None);
    }
    cluster.replace_leader().await;
    cluster.lines(&["jobs", "cancel", "default", "w", "1"]).await;
    assert_eq!(soon(reports.recv()).await, Some((1, Some(Interruption::Cancelled))));

    let hung = cluster.leader().await;
    cluster.local.node(hung).unwrap().signal(Signal::STOP).unwrap();
    cluster.until("another leads", |s| s["leader"] != hung && s["leader"].is_u64()).await;
    cluster.lines(&["jobs", "cancel", "default", "w", "2"]).await;
    assert_eq!(soon(reports.recv()).await, Some((2, Some(Interruption::Cancelled))));
    cluster.local.node(hung).unwrap().signal(Signal::CONT).unwrap();

    drop(stop);
    assert_eq!(soon(reports.recv()).await, Some((3, Some(Interruption::Stop))));
    soon(worker).await.unwrap().unwrap();
    let left: Vec<_> =
        cluster.drain("default", "w", "1").await.iter().map(|event| event["seq"].clone()).collect();
    assert_eq!(left, [3], "the stopped job is released, and no job has published");
}

#[tokio::test]
async fn a_stop_releases_a_job_whose_handler_ignores_it_without_a_failed_attempt() {
    let cluster = cluster(1, &[]).await;
    let qos = "ack_wait=5m,max_deliveries=1";
    cluster.lines(&["proxy", "create", "default", "w", "--qos", qos]).await;
    cluster.lines(&["pub", "default", "job"]).await;
    let (started, mut starts) = mpsc::unbounded_channel();
    let handler = move |_: Job| {
        started.send(()).unwrap();
        std::future::pending::<Result<(), JobError>>()
    };
    let worker = connect(&cluster).await.worker(Name::default_channel(), jobs());
    let worker = worker.stop_timeout(Duration::ZERO).until(async move { starts.recv().await });
    soon(worker.run(handler)).await.unwrap();
    let again = cluster.lines(&["sub", "default", "--name", "w", "--max", "1"]).await;
    assert_eq!(again[0]["seq"], 1);
}

#[tokio::test]
async fn a_clone_of_a_job_sees_its_timeout_and_a_dropped_worker() {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["pub", "default", "job", "--count", "2"]).await;
    let client = connect(&cluster).await;
    for (name, limit, expected) in [
        ("short", Duration::from_millis(50), Interruption::Timeout),
        ("long", Duration::MAX, Interruption::Stop),
    ] {
        let (report, mut reports) = mpsc::unbounded_channel();
        let options = SubscribeOptions::durable(Name::new(name).unwrap()).from(Start::All);
        let worker = client.worker(Name::default_channel(), options).job_timeout(limit);
        let worker = tokio::spawn(worker.run(move |job| reporting(job, report.clone())));
        assert_eq!(soon(reports.recv()).await, Some((1, None)));
        if expected == Interruption::Stop {
            worker.abort();
        }
        assert_eq!(soon(reports.recv()).await, Some((1, Some(expected))));
        worker.abort();
    }
}

#[tokio::test]
async fn a_guarded_job_keeps_its_lease_after_its_subscriber_is_dropped() {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["proxy", "create", "default", "w", "--qos", "ack_wait=2s"]).await;
    cluster.lines(&["pub", "default", "job", "--count", "3"]).await;
    let mut subscriber =
        connect(&cluster).await.subscribe(Name::default_channel(), jobs()).await.unwrap();
    let job = soon(subscriber.next()).await.unwrap();
    let (settler, lease) = (subscriber.settler(), subscriber.keep_leased(&[job.seq]));
    drop(subscriber);
    let mut others: Vec<_> = cluster
        .drain("default", "w", "3")
        .await
        .iter()
        .map(|event| event["seq"].as_u64())
        .collect();
    others.sort_unstable();
    assert_eq!(others, [Some(2), Some(3)]);
    settler.ack(&[job.seq]).await.unwrap();
    drop(lease);
    cluster.until("it detaches", |s| ledger(s)["acked"] == 3 && ledger(s)["clients"] == 0).await;
}

#[tokio::test]
async fn leaving_resends_the_last_ack_until_its_deadline_and_then_reports_the_loss() {
    let cluster = cluster(1, &[]).await;
    let way = Forwarder::start(cluster.local.servers()).await.unwrap();
    let client = Client::connect(Options::new([way.addr()])).await.unwrap();
    for (deadline, is_mended) in [(SOON, true), (Duration::from_secs(2), false)] {
        cluster.lines(&["pub", "default", "job"]).await;
        let options = SubscribeOptions { deadline, ..jobs() };
        let mut subscriber = client.subscribe(Name::default_channel(), options).await.unwrap();
        let (job, settler) = (soon(subscriber.next()).await.unwrap(), subscriber.settler());
        let mut events = client.observe();
        way.cut();
        soon(events.recv()).await;
        subscriber.ack(&[job.seq]).await.unwrap();
        let mend = async {
            soon(events.recv()).await;
            if is_mended {
                way.mend();
            }
        };
        tokio::join!(soon(subscriber.leave()), mend);
        assert_eq!(settler.settlements().unconfirmed(), 0);
        let lost = settler.flush().await.err().map(|why| why.code);
        assert_eq!(lost, (!is_mended).then_some(Code::NoLeader));
    }
    assert_eq!(ledger(&cluster.status().await.unwrap())["acked"], 1);
}

#[tokio::test]
async fn a_client_whose_runtime_has_ended_fails_at_once() {
    let cluster = cluster(1, &[]).await;
    let options = Options::new(cluster.local.servers());
    let publisher = tokio::task::spawn_blocking(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            Client::connect(options)
                .await?
                .publisher(Name::default_channel(), LaneChoice::Fresh)
                .await
        })
    });
    let refused = soon(publisher.await.unwrap().unwrap().publish(&Event::of_body("x"))).await;
    assert!(
        matches!(&refused, Err(PublishError::Refused(why)) if why.message.contains("runtime")),
        "{refused:?}"
    );
}

#[tokio::test]
async fn a_publisher_for_each_event_leaves_few_lanes_and_survives_the_loss_of_the_spare_ones() {
    let cluster = cluster(1, &[]).await;
    let (client, name) = (connect(&cluster).await, Name::new("orders").unwrap());
    let admin = AdminClient::new(AdminOptions::new(cluster.local.servers()));
    for _ in 0..2 {
        admin.create_channel_with(&name, &Default::default()).await.unwrap();
        for seq in 1..=100 {
            let publisher = client.publisher(name.clone(), LaneChoice::Fresh).await.unwrap();
            let ack = publisher.clone().publish(&Event::of_body("x")).await.unwrap();
            assert_eq!((ack.seq, ack.duplicate), (seq, false));
        }
        let lanes = admin.remove_channel(&name).await.unwrap().value.suppliers.shared_lanes;
        assert!((1..20).contains(&lanes), "{lanes} lanes");
    }
}

#[tokio::test]
async fn a_job_that_ends_long_after_the_stop_is_settled_with_its_events() {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["channel", "create", "next"]).await;
    cluster.lines(&["pub", "default", "slow"]).await;
    let patience = Duration::from_secs(2);
    let (started, mut has_started) = mpsc::channel(1);
    let handler = move |job: Job| {
        let started = started.clone();
        async move {
            started.send(()).await?;
            tokio::time::sleep(2 * patience).await;
            Ok(job.publish(Name::new("next")?, &Event::of_body("done"))?)
        }
    };
    let options = SubscribeOptions { deadline: patience, ..jobs() };
    let worker = connect(&cluster).await.worker(Name::default_channel(), options);
    soon(worker.until(async move { has_started.recv().await }).run(handler)).await.unwrap();
    assert_eq!(cluster.lines(&["proxy", "show", "default", "w"]).await[0]["acked"], 1);
}

#[tokio::test]
async fn a_thawed_worker_starts_no_job_that_another_has_taken() {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["proxy", "create", "default", "w", "--qos", "ack_wait=1s"]).await;
    let (started, mut starts) = mpsc::unbounded_channel();
    let handler = move |job: Job| {
        let _ = started.send(job.delivery.seq);
        async { Ok(()) }
    };
    let worker = connect(&cluster).await.worker(Name::default_channel(), jobs());
    let worker = tokio::spawn(worker.run(handler));
    // The next pull goes with this job's verdict.
    cluster.lines(&["pub", "default", "first"]).await;
    cluster.until("the first is done", |s| ledger(s)["acked"] == 1).await;
    // Waiting in this thread freezes the worker, while the job is in its socket.
    for line in ["pub default second", "sub default --name w --max 1 --idle-exit 60"] {
        let mut command = cluster.command(&Vec::from_iter(line.split(' ')));
        assert!(command.as_std_mut().output().unwrap().status.success(), "{line}");
    }
    cluster.lines(&["pub", "default", "third"]).await;
    let mut seq = Some(1);
    while seq == Some(1) {
        seq = soon(starts.recv()).await;
    }
    assert_eq!(seq, Some(3));
    worker.abort();
}
