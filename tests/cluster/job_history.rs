//! `job_history` on real nodes: through restarts, replays, erasures, rights, quotas and a lost index.

use std::time::{Duration, Instant};

use aqueduct::client::{
    AdminClient, AdminOptions, Client, JobPhase, JobStatus, Options, PublishOptions, Queue,
    QueueOptions, SubscribeOptions, Verdict,
};
use aqueduct::types::{Event, Name};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;

use crate::filters::steps::words;
use crate::support::{CLIENT_TOKEN, Cluster, SOON, both, cluster, secured_cluster};

async fn run(cluster: &Cluster, line: &str) -> Value {
    cluster.lines(&Vec::from_iter(line.split(' '))).await.pop().unwrap_or_default()
}

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

/// A client of the channel `q`, whose proxy `workers` gives a job up after three attempts.
pub struct Jobs {
    client: Client,
    queue: Queue,
}

impl Jobs {
    pub async fn create(cluster: &Cluster, token: &str, qos: &str) -> Jobs {
        run(cluster, &format!("channel create q --qos {qos}")).await;
        run(cluster, "proxy create q workers --qos max_deliveries=3").await;
        Jobs::connect(cluster, token).await
    }

    pub async fn connect(cluster: &Cluster, token: &str) -> Jobs {
        let options = Options::new(cluster.local.servers()).token(token).name("tester");
        let client = Client::connect(options).await.unwrap();
        Jobs { queue: client.queue(name("q"), QueueOptions::default()), client }
    }

    /// Publishes a job, whose key is its id.
    pub async fn add(&self, id: &str) {
        let publisher = self.client.publisher(name("q"), PublishOptions::default()).await.unwrap();
        publisher.publish(&Event::of_body("job").with_id(id).with_key(id)).await.unwrap();
    }

    /// Ends the next attempts with these errors. An empty one acknowledges the job.
    pub async fn attempt(&self, errors: &[&str]) {
        let options = SubscribeOptions::durable(name("workers"));
        let mut puller = self.client.puller(name("q"), options).await.unwrap();
        for error in errors {
            let job = puller.fetch(1, SOON).await.unwrap().remove(0);
            let tokens = [puller.token(&job).unwrap()];
            let mut answers = match *error {
                "" => self.client.settle_tokens(&tokens, Verdict::Ack).await,
                error => self.client.fail_tokens(&tokens, Duration::from_millis(1), error).await,
            };
            answers.remove(0).unwrap();
        }
    }

    /// The status, once the leader's index has the job's attempts.
    async fn status(&self, id: &str) -> JobStatus {
        let began = Instant::now();
        loop {
            let status = self.queue.status(id).await.unwrap();
            if status.history.is_some() {
                return status;
            }
            assert!(began.elapsed() < SOON, "{status:?}");
        }
    }

    /// Each attempt as its number and its error.
    pub async fn history(&self, id: &str) -> String {
        let words = self.status(id).await.history.unwrap().into_iter().map(|attempt| {
            let error = attempt.error.unwrap_or_else(|| "ok".into());
            format!("{}:{}", attempt.attempt, if attempt.recorded { &error } else { "?" })
        });
        Vec::from_iter(words).join(" ")
    }
}

/// Waits until the channel of attempts has accepted so many, and returns the text of those that it has.
pub async fn stored(cluster: &Cluster, count: u64) -> String {
    let has_all = |status: &Value| {
        let mut channels = status["channels"].as_array().into_iter().flatten();
        channels.any(|it| it["name"] == "q.attempts" && it["last_seq"] == count)
    };
    cluster.until("the attempts are stored", has_all).await;
    let notes = cluster.lines(&["events", "ls", "q.attempts"]).await;
    let body =
        |note: &Value| BASE64_STANDARD.decode(note["body_base64"].as_str().unwrap()).unwrap();
    String::from_utf8(notes.iter().flat_map(body).collect()).unwrap()
}

/// Fails a job twice, adds `others` jobs that nobody takes, and asks new leaders, of which the last has no index.
async fn a_history_outlasts(others: u64, settings: &[&str]) {
    let mut cluster = cluster(3, settings).await;
    let jobs = Jobs::create(&cluster, "", "job_history=true,retention=7d").await;
    jobs.add("plain").await;
    jobs.attempt(&[""]).await;
    jobs.add("call-17").await;
    jobs.attempt(&["timeout", "refused\u{1b}[2J", ""]).await;
    let expected = "1:timeout 2:refused\u{1b}[2J 3:ok";
    assert_eq!(
        (jobs.history("plain").await, jobs.history("call-17").await),
        ("".into(), expected.into())
    );
    let attempt = jobs.status("call-17").await.history.unwrap().remove(0);
    assert!(attempt.worker.unwrap().contains("tester") && attempt.started_us < attempt.ended_us);
    let text = both(&cluster.run(&["jobs", "show", "q", "workers", "--id", "call-17"]).await);
    assert!(text.contains("failed: timeout") && !text.contains('\u{1b}'), "{text}");

    stored(&cluster, 3).await;
    let publisher = jobs.client.publisher(name("q"), PublishOptions::default()).await.unwrap();
    let mut last = None;
    for number in 0..others {
        let event = Event::of_body("job").with_id(format!("other-{number}"));
        last = Some(publisher.send(event.encode().unwrap()).await.unwrap());
    }
    last.unwrap().await.unwrap();
    cluster.replace_leader().await;
    assert_eq!(jobs.history("call-17").await, expected);
    for node in &mut cluster.local.nodes {
        node.kill().await.unwrap();
        // A small index has no files yet.
        let _ = std::fs::remove_dir_all(node.data_dir.join("keys"));
    }
    let restarts = cluster.local.nodes.iter_mut().map(|node| node.restart());
    futures::future::try_join_all(restarts).await.unwrap();
    cluster.leader().await;
    assert_eq!(jobs.history("call-17").await, expected);
    assert_eq!(jobs.status("call-17").await.phase, JobPhase::Succeeded);
    assert_eq!(jobs.status("other-0").await.phase, JobPhase::Waiting);
    let reason = jobs.queue.status("never").await.unwrap().reason.unwrap();
    assert!(reason.contains("no job with this id was enqueued"), "{reason}");
    // The index answers, so no search is left to continue.
    let admin = AdminClient::new(AdminOptions::new(cluster.local.servers()));
    let (channel, proxy) = (name("q"), name("workers"));
    let cancelled = admin.cancel_job_by_id(&channel, &proxy, "never".into(), None).await;
    assert_eq!(cancelled.unwrap().value.next, None);
    cluster.audit().await;
}

#[tokio::test]
async fn a_history_outlasts_its_leader_its_index_and_sealed_pages() {
    let settings = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&settings, "event_records_max = 0").unwrap();
    a_history_outlasts(5_000, &["--config", settings.path().to_str().unwrap()]).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_history_outlasts_a_million_other_jobs() {
    a_history_outlasts(1_000_000, &[]).await;
}

#[tokio::test]
async fn a_planned_change_of_leader_loses_no_attempt() {
    let cluster = cluster(3, &[]).await;
    let jobs = Jobs::create(&cluster, "", "job_history=true,retention=7d").await;
    let admin = AdminClient::new(AdminOptions::new(cluster.local.servers()));
    for round in 0..5 {
        let id = format!("job-{round}");
        jobs.add(&id).await;
        jobs.attempt(&["one", "two", ""]).await;
        admin.transfer(None).await.unwrap();
        assert_eq!(jobs.history(&id).await, "1:one 2:two 3:ok");
    }
}

#[tokio::test]
async fn a_replay_goes_on_with_the_history_and_an_erasure_takes_it() {
    let cluster = cluster(1, &[]).await;
    // The history has only the newest job, so that attempts outlast their jobs.
    let jobs = Jobs::create(&cluster, "", "job_history=true,history_events=1").await;
    for (id, errors) in [
        ("gone", &["secret-gone", ""][..]),
        ("forgotten", &["secret-forgotten", ""]),
        ("replayed", &["secret-a", "secret-b", "secret-c"]),
    ] {
        jobs.add(id).await;
        jobs.attempt(errors).await;
    }
    let has_letter = |status: &Value| {
        status["channels"].as_array().into_iter().flatten().any(|it| it["name"] == "q.dead")
    };
    cluster.until("the job is a dead letter", has_letter).await;
    run(&cluster, "dead replay q --all --yes").await;
    jobs.attempt(&[""]).await;
    assert_eq!(jobs.history("replayed").await, "1:secret-a 2:secret-b 3:secret-c 1:ok");
    let reason = jobs.queue.status("gone").await.unwrap().reason.unwrap();
    assert!(reason.contains("history begins at") && reason.contains("retention"), "{reason}");
    stored(&cluster, 8).await;

    assert_eq!(run(&cluster, "events erase q --key replayed --yes").await["attempts"], 4);
    assert_eq!(run(&cluster, "events erase q --key gone --yes").await["attempts"], 2);
    let left = stored(&cluster, 8).await;
    assert!(left.contains("secret-forgotten") && left.matches("secret").count() == 1, "{left}");

    // Nothing shows whether a filter means a job that is gone. It does not mean this dead letter.
    jobs.add("letter").await;
    jobs.attempt(&["x", "y", "z"]).await;
    jobs.add("newest").await;
    stored(&cluster, 11).await;
    assert_eq!(run(&cluster, "events erase q --filter id='newest' --yes").await["attempts"], 2);
    assert!(!stored(&cluster, 11).await.contains("secret"));
    assert_eq!(jobs.history("letter").await, "1:x 2:y 3:z");

    // Only the dead letter of its replay is left of this job.
    run(&cluster, "dead replay q --all --yes").await;
    jobs.attempt(&["x", "y", "z"]).await;
    jobs.add("last").await;
    stored(&cluster, 14).await;
    for flag in ["--dry-run", "--yes"] {
        assert_eq!(
            run(&cluster, &format!("events erase q --key letter {flag}")).await["attempts"],
            6
        );
    }
    assert_eq!(stored(&cluster, 14).await, "");
}

#[tokio::test]
async fn a_history_is_for_those_who_may_read_the_job_and_gives_way_to_a_quota() {
    let cluster = secured_cluster(1, "").await;
    let jobs = Jobs::create(&cluster, CLIENT_TOKEN, "job_history=true,retention=7d").await;
    jobs.add("a").await;
    jobs.attempt(&["one", "two", "three"]).await;
    stored(&cluster, 3).await;
    let worker = cluster.add_user("worker", &["--consume", "q"]).await;
    assert_eq!(Jobs::connect(&cluster, &worker).await.history("a").await, "1:one 2:two 3:three");
    let producer = cluster.add_user("producer", &["--publish", "q"]).await;
    let status = Jobs::connect(&cluster, &producer).await.queue.status("a").await.unwrap();
    assert_eq!((status.phase, status.history), (JobPhase::Failed, None));

    // The pattern matches the name of the attempts, but not that of their jobs.
    let neighbour = cluster.add_user("neighbour", &["--consume", "q.*"]).await;
    let owner = cluster.add_user("owner", &["--consume", "q*"]).await;
    for line in ["events ls q.attempts", "sub q.attempts --from all --until now"] {
        let refused = both(&cluster.run_as(&neighbour, &words(line)).await);
        assert!(refused.contains("lacks the right `consume` on channel 'q'"), "{line}: {refused}");
        let allowed = cluster.run_as(&owner, &words(line)).await;
        assert!(allowed.status.success(), "{line}: {}", both(&allowed));
    }

    let exported = both(&cluster.run(&["export"]).await);
    assert!(exported.contains("job_history") && !exported.contains("q.attempts"), "{exported}");
    for line in
        ["pub q.attempts forged", "channel rm q.attempts --yes", "qos set q job_history=false"]
    {
        let output = cluster.run(&Vec::from_iter(line.split(' '))).await;
        assert!(!output.status.success(), "{line}: {}", both(&output));
    }

    run(&cluster, "quota set team --channels q --max-bytes 200 --max-channels 1 --yes").await;
    assert_eq!(jobs.history("a").await, "1:? 2:? 3:?");
}
