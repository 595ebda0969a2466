//! Checks the example worker in Java, and runs it against a real cluster.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

use super::examples::ledger;
use super::packages::shell;
use super::tools;
use crate::support::{Cluster, SOON, both, secured_cluster};

/// Lints the worker, and compiles it into a new directory.
fn build() -> Option<tempfile::TempDir> {
    for program in ["java", "javac"] {
        tools::on_path(program)?;
    }
    let dir = tempfile::tempdir().unwrap();
    shell(dir.path(), &[], r#"javac -Xlint -Werror -d . "$ROOT"/examples/java/Worker.java"#);
    Some(dir)
}

/// A running worker, which prints its events. Killed when dropped.
struct Worker {
    printed: BufReader<ChildStdout>,
    _child: Child,
}

impl Worker {
    fn start(dir: &Path, urls: &str, token: &str) -> Worker {
        let mut command = Command::new("java");
        // The JVM would print its own warnings among the events.
        command.args(["-Xlog:disable", "-cp"]).arg(dir).arg("Worker");
        command.args(["orders", "java"]).env("NODE_URLS", urls).env("TOKEN", token);
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().unwrap();
        let mut log = BufReader::new(child.stderr.take().unwrap()).lines();
        tokio::spawn(async move {
            while let Ok(Some(line)) = log.next_line().await {
                eprintln!("java: {line}");
            }
        });
        Worker { printed: BufReader::new(child.stdout.take().unwrap()), _child: child }
    }

    async fn until_job_begins(&mut self) {
        let read = timeout(SOON, self.printed.fill_buf()).await;
        assert!(matches!(read, Ok(Ok([_, ..]))), "the worker began no job: {read:?}");
    }

    async fn next_data(&mut self) -> Value {
        let mut line = String::new();
        let read = timeout(SOON, self.printed.read_line(&mut line)).await;
        assert!(matches!(read, Ok(Ok(1..))), "the worker printed no event: {read:?}");
        serde_json::from_str::<Value>(&line).unwrap()["data"].clone()
    }
}

/// Passes each request on to the node, and closes the connection in place of the answer.
async fn lose_answers(listener: TcpListener, node: String) {
    while let Ok((mut worker, _)) = listener.accept().await {
        let Ok(mut connection) = TcpStream::connect(&node).await else { continue };
        let (mut answer, mut request) = connection.split();
        tokio::select! {
            _ = tokio::io::copy(&mut worker, &mut request) => {}
            _ = answer.read_u8() => {}
        }
    }
}

async fn publish(cluster: &Cluster, id: &str, data: &Value) {
    let event =
        json!({ "specversion": "1.0", "source": "/shop", "id": id, "type": "order", "data": data });
    cluster.lines(&["pub", "orders", &event.to_string(), "--cloud-event"]).await;
}

/// A new leader learns the name of a lease's holder only from a renewal.
async fn until_it_renews(cluster: &Cluster) {
    let deadline = Instant::now() + SOON;
    loop {
        let said = both(&cluster.run(&["explain", "orders", "1", "--output", "jsonl"]).await);
        if said.contains(r#""consumer":"java-"#) {
            return;
        }
        assert!(Instant::now() < deadline, "a lease was not renewed: {said}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

async fn until_it_finishes(cluster: &Cluster, worker: &mut Worker, seq: u64, data: &Value) {
    assert!(worker.next_data().await == *data, "the worker got other data");
    let is_acked = |status: &Value| ledger(status, "java")["acked"] == seq;
    cluster.until("the worker has acknowledged the event", is_acked).await;
}

/// Gives a worker a job that runs on, because nobody reads its output, and answers no renewal.
async fn assert_renews_at_a_node_that_hangs(dir: &Path) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let _worker = Worker::start(dir, &url, "");
    let (mut pull, _) = timeout(SOON, listener.accept()).await.unwrap().unwrap();
    while pull.read_u8().await.unwrap() != b'}' {}
    let job = json!({ "deliveries": [{ "token": "t", "event": { "data": "x".repeat(200_000) } }] });
    let answer = format!("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{job}");
    pull.write_all(answer.as_bytes()).await.unwrap();
    drop(pull);
    let mut renewals = vec![timeout(SOON, listener.accept()).await.unwrap().unwrap()];
    for _ in 0..2 {
        // A new leader waits five seconds for a renewal.
        let next = timeout(Duration::from_secs(4), listener.accept()).await;
        renewals.push(next.expect("the worker renews too late").unwrap());
    }
}

#[tokio::test]
async fn java_passes_its_linter_and_works_through_a_lost_answer_a_hang_and_a_kill() {
    let Some(dir) = build() else { return };
    assert_renews_at_a_node_that_hangs(dir.path()).await;
    let mut cluster = secured_cluster(3, "").await;
    // With one attempt, only the pull's id can bring back the event of a lost answer.
    cluster.lines(&["channel", "create", "orders", "--qos", "max_deliveries=1"]).await;
    cluster.lines(&["proxy", "create", "orders", "java"]).await;
    let token = cluster.add_user("billing", &["--consume", "orders"]).await;
    // It is larger than a pipe's buffer, so its job runs until the test reads it.
    let large = json!({ "token": "crème \"}\\".repeat(10_000) });
    publish(&cluster, "large", &large).await;

    let leader = cluster.leader().await;
    let mut nodes: Vec<_> = cluster.local.nodes.iter().map(|node| node.ready.clone()).collect();
    nodes.sort_by_key(|node| node.node_id != leader);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut urls = vec![format!("http://{}", listener.local_addr().unwrap())];
    urls.extend(nodes.iter().map(|node| format!("http://{}", node.http_addr)));
    tokio::spawn(lose_answers(listener, nodes[0].http_addr.clone()));
    let mut worker = Worker::start(dir.path(), &urls.join(","), &token);
    worker.until_job_begins().await;

    cluster.local.node(leader).unwrap().signal(Signal::STOP).unwrap();
    cluster.until("another leads", |s| s["leader"].is_u64() && s["leader"] != leader).await;
    until_it_renews(&cluster).await;
    cluster.local.node(leader).unwrap().signal(Signal::CONT).unwrap();
    until_it_finishes(&cluster, &mut worker, 1, &large).await;

    // The hang has moved the worker to this node.
    cluster.local.node(nodes[1].node_id).unwrap().kill().await.unwrap();
    let small = json!({ "order": 2 });
    publish(&cluster, "small", &small).await;
    until_it_finishes(&cluster, &mut worker, 2, &small).await;
}
