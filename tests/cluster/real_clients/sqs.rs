//! boto3, Celery and sqs-consumer use a cluster with their access keys, while its leader is killed.

mod balancers;

use std::path::{Path, PathBuf};
use std::process::Stdio;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::tools;
use crate::support::{Cluster, SOON, both, secured_cluster, tls_cluster};

/// A cluster with a user and its key, and the addresses of the nodes that do not lead.
struct Setup {
    cluster: Cluster,
    key: [String; 2],
    followers: Vec<String>,
    leader: u64,
}

impl Setup {
    async fn new(cluster: Cluster, file: &str, queues: &str) -> Setup {
        std::fs::copy(sources().join(file), cluster.path(file)).unwrap();
        let publish = format!("{queues},other");
        // A right on the proxies of the queues is enough.
        let consume = format!("{queues}/sqs");
        cluster
            .add_user("app", &["--publish", &publish, "--consume", &consume, "--manage", queues])
            .await;
        let added = cluster.lines(&["user", "key", "add", "app"]).await.remove(0);
        let key = ["access_key_id", "secret_access_key"]
            .map(|field| added[field].as_str().unwrap().into());
        let leader = cluster.leader().await;
        let nodes = cluster.local.nodes.iter().map(|node| &node.ready);
        let followers =
            nodes.filter(|node| node.node_id != leader).map(|node| node.http_addr.to_string());
        Setup { followers: followers.collect(), cluster, key, leader }
    }

    /// Starts a program that knows of no other endpoint and no other credentials.
    fn start(&self, program: &Path, words: &[&str]) -> Program {
        self.start_at(&self.followers[0], program, words)
    }

    fn start_at(&self, node: &str, program: &Path, words: &[&str]) -> Program {
        let [id, secret] = &self.key;
        let log = self.cluster.path(&format!("{}.log", words[0].trim_start_matches('-')));
        let mut command = Command::new(program);
        command.args(words).current_dir(self.cluster.path("")).env_clear().kill_on_drop(true);
        command.env("HOME", self.cluster.path("")).env("AWS_EC2_METADATA_DISABLED", "true");
        command.env("AWS_ACCESS_KEY_ID", id).env("AWS_SECRET_ACCESS_KEY", secret);
        command.env("AWS_REGION", "eu-west-1").env("AWS_DEFAULT_REGION", "eu-west-1");
        command.env("AWS_ENDPOINT_URL", format!("http://{node}"));
        command.env("BROKER_URL", format!("sqs://{id}:{secret}@{node}"));
        let authority = Some(self.cluster.path("certs/ca.pem")).filter(|file| file.exists());
        command.envs(authority.map(|file| ("AWS_CA_BUNDLE", file)));
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.stderr(std::fs::File::create(&log).unwrap()).spawn().unwrap();
        Program { lines: BufReader::new(child.stdout.take().unwrap()).lines(), log, child }
    }

    /// Kills the node that led at first, which no client is connected to, and waits for a leader.
    async fn kill_leader(&mut self) {
        let killed = self.leader;
        self.cluster.local.node(killed).unwrap().kill().await.unwrap();
        self.cluster
            .until("another leads", |s| s["leader"].is_u64() && s["leader"] != killed)
            .await;
    }

    /// Waits until the queue's ledger has this many events, all acknowledged.
    async fn until_deleted(&self, queue: &str, count: usize) {
        let is_done = |status: &serde_json::Value| {
            let mut channels = status["channels"].as_array().into_iter().flatten();
            let ledger = channels
                .find(|channel| channel["name"] == queue)
                .map(|channel| &channel["proxies"][0]);
            ledger.is_some_and(|ledger| ledger["offered"] == count && ledger["acked"] == count)
        };
        self.cluster.until("all messages are deleted", is_done).await;
        assert!(!self.cluster.logs().contains(&self.key[1]), "a log has the secret");
    }
}

fn sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/real_clients/sqs")
}

/// A running program. Killed when dropped.
struct Program {
    lines: Lines<BufReader<ChildStdout>>,
    log: PathBuf,
    child: Child,
}

impl Program {
    /// The next `count` lines, sorted.
    async fn lines(&mut self, count: usize) -> Vec<String> {
        let mut lines = Vec::new();
        while lines.len() < count {
            match tokio::time::timeout(SOON * 2, self.lines.next_line()).await {
                Ok(Ok(Some(line))) => lines.push(line),
                other => {
                    let log = std::fs::read_to_string(&self.log).unwrap();
                    panic!("no line after {lines:?}: {other:?}\n{log}")
                }
            }
        }
        lines.sort();
        lines
    }
}

#[tokio::test]
async fn the_python_programs_pass_the_linter() {
    let Some(ruff) = tools::python_program("ruff") else { return };
    let output =
        Command::new(ruff).args(["check", "--no-cache"]).arg(sources()).output().await.unwrap();
    assert!(output.status.success(), "{}", both(&output));
}

#[tokio::test]
async fn boto3_keeps_visibility_counts_and_order_through_a_failover() {
    let Some(python) = tools::python_program("python") else { return };
    let mut setup = Setup::new(tls_cluster(3, "").await, "boto.py", "jobs*").await;
    let urls = setup.followers.iter().map(|node| format!("https://{node}")).collect::<Vec<_>>();
    let mut program = setup.start(&python, &["boto.py", &urls[0], &urls[1]]);
    assert_eq!(program.lines(1).await, ["kill"]);
    setup.kill_leader().await;
    program.child.stdin.as_mut().unwrap().write_all(b"\n").await.unwrap();
    assert_eq!(program.lines(1).await, ["passed"]);
    setup.until_deleted("jobs.fifo", 150).await;
}

#[tokio::test]
async fn celery_starts_each_attempt_once_through_a_failover() {
    const JOBS: usize = 8;
    let Some(python) = tools::python_program("python") else { return };
    let mut setup = Setup::new(secured_cluster(3, "").await, "tasks.py", "celery*").await;
    // Threads, so that no process outlives the worker.
    let words =
        ["-m", "celery", "-q", "-A", "tasks", "worker", "--pool=threads", "--concurrency=4"];
    let mut worker = setup.start(&python, &words);
    let _sender = setup.start(&python, &["tasks.py", &JOBS.to_string()]);
    let mut lines = worker.lines(4).await;
    setup.kill_leader().await;
    std::fs::write(setup.cluster.path("release"), "").unwrap();

    let mut expected: Vec<_> = (0..JOBS).map(|job| format!("done {job}")).collect();
    expected.extend((0..JOBS).map(|job| format!("started {job} attempt 0")));
    expected.extend((1..JOBS).step_by(2).map(|job| format!("started {job} attempt 1")));
    lines.extend(worker.lines(expected.len() - lines.len()).await);
    lines.sort();
    expected.sort();
    assert_eq!(lines, expected);
    setup.until_deleted("celery", JOBS + JOBS / 2).await;
}

#[tokio::test]
async fn the_heartbeat_of_sqs_consumer_keeps_jobs_through_a_failover() {
    let Some((node, modules)) = tools::on_path("node").zip(tools::sqs_modules()) else { return };
    let mut setup = Setup::new(secured_cluster(3, "").await, "consumer.js", "jobs").await;
    std::fs::copy(sources().join("package.json"), setup.cluster.path("package.json")).unwrap();
    std::os::unix::fs::symlink(modules, setup.cluster.path("node_modules")).unwrap();
    let mut consumers = setup.start(&node, &["consumer.js", "3"]);
    assert_eq!(consumers.lines(3).await, ["started 0", "started 1", "started 2"]);
    setup.kill_leader().await;
    assert_eq!(consumers.lines(3).await, ["done 0", "done 1", "done 2"]);
    setup.until_deleted("jobs", 3).await;
}
