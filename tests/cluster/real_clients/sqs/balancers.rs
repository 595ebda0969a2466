//! Celery, sends and pulls work behind the load balancers of `docs/operate/load-balancer.md`, while a node fails.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use futures::future::join_all;
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};

use super::Setup;
use crate::http::client::Http;
use crate::real_clients::{nginx, tools};
use crate::support::{CLIENT_TOKEN, Cluster, SOON, cluster, secured_cluster};

const FOR_HTTP: &str = "## For the HTTP API";
const FOR_SQS: &str = "## For Celery and other SQS clients";

#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    Restart,
    Kill,
    Hang,
}

/// Waits until only one node has a consumer, and returns that node.
async fn polled_node(cluster: &Cluster) -> u64 {
    let entry = |connection: &Value| connection["via"].as_u64().or(connection["node"].as_u64());
    loop {
        let listed = cluster.lines(&["connections", "ls"]).await.remove(0);
        let connections = listed["connections"].as_array().unwrap();
        let consuming =
            connections.iter().filter(|connection| connection["consumers"].as_u64() > Some(0));
        let mut nodes: BTreeSet<u64> = consuming.filter_map(entry).collect();
        if nodes.len() == 1 {
            return nodes.pop_first().unwrap();
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Publishes a task. A program of Celery might not start before the poll of a hung node is over.
async fn send_job(node: &str, number: usize) {
    let message = json!({
        "body": json!([[number], {}, {}]).to_string(),
        "content-type": "application/json",
        "content-encoding": "utf-8",
        "headers": {"task": "tasks.job", "id": number.to_string()},
        "properties": {"delivery_info": {}},
    });
    let http = Http::new(node).token(CLIENT_TOKEN);
    http.json("POST", "/v1/channels/celery/events", message).await.json(200);
}

/// Starts a load balancer with the configuration under `heading`, and returns it with its address.
async fn start(
    balancer: &str,
    heading: &str,
    program: &Path,
    cluster: &Cluster,
) -> (Child, String) {
    let address = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().to_string();
    let guide = include_str!("../../../../docs/operate/load-balancer.md");
    let (_, guide) = guide.split_once(heading).unwrap();
    let block = nginx::configuration(guide, balancer, cluster, &address);
    let child = if balancer == "nginx" {
        nginx::start(program, cluster, &block)
    } else {
        let file = cluster.path("haproxy.cfg");
        std::fs::write(&file, block).unwrap();
        Command::new(program)
            .args(["-db", "-n", "100", "-f"])
            .arg(file)
            .kill_on_drop(true)
            .spawn()
            .unwrap()
    };
    nginx::until_listening(&address).await;
    (child, address)
}

async fn celery_outlasts_its_node(balancer: &str) {
    let Some((program, python)) = tools::on_path(balancer).zip(tools::python_program("python"))
    else {
        return;
    };
    let mut setup = Setup::new(secured_cluster(3, "").await, "tasks.py", "celery*").await;
    std::fs::write(setup.cluster.path("release"), "").unwrap();
    let (_balancer, address) = start(balancer, FOR_SQS, &program, &setup.cluster).await;
    let words =
        ["-m", "celery", "-q", "-A", "tasks", "worker", "--pool=threads", "--concurrency=4"];
    let mut worker = setup.start_at(&address, &python, &words);

    let faults = [Fault::Restart, Fault::Restart, Fault::Restart, Fault::Kill, Fault::Hang];
    for (round, fault) in faults.into_iter().enumerate() {
        let id = tokio::time::timeout(SOON * 2, polled_node(&setup.cluster)).await.expect("a poll");
        let other = setup.cluster.local.http_addrs().swap_remove(id as usize % 3);
        let node = setup.cluster.local.node(id).unwrap();
        match fault {
            Fault::Restart => assert_eq!(node.terminate().await.unwrap(), Some(0)),
            Fault::Kill => assert!(node.kill().await.is_ok()),
            Fault::Hang => node.signal(Signal::STOP).unwrap(),
        }
        // Odd jobs would fail once.
        let job = 2 * round;
        send_job(&other, job).await;
        let expected = [format!("done {job}"), format!("started {job} attempt 0")];
        assert_eq!(worker.lines(2).await, expected, "{fault:?}");
        if fault == Fault::Hang {
            node.signal(Signal::CONT).unwrap();
        } else {
            node.restart().await.unwrap();
        }
        setup.until_deleted("celery", round + 1).await;
    }
    assert!(worker.child.try_wait().unwrap().is_none(), "the worker has ended");
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn celery_outlasts_its_node_behind_nginx() {
    celery_outlasts_its_node("nginx").await;
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn celery_outlasts_its_node_behind_haproxy() {
    celery_outlasts_its_node("haproxy").await;
}

#[tokio::test]
async fn a_send_passes_a_hung_node_sooner_than_a_poll_would() {
    let Some((nginx, haproxy)) = tools::on_path("nginx").zip(tools::on_path("haproxy")) else {
        return;
    };
    let mut cluster = cluster(3, &[]).await;
    cluster.lines(&["proxy", "create", "default", "sqs"]).await;
    let balancers = [
        start("nginx", FOR_SQS, &nginx, &cluster).await,
        start("haproxy", FOR_SQS, &haproxy, &cluster).await,
    ];
    let follower = cluster.leader().await % 3 + 1;
    cluster.local.node(follower).unwrap().signal(Signal::STOP).unwrap();
    let began = Instant::now();
    // Each load balancer gives one send to each node.
    let sends = balancers.iter().cycle().take(6).map(|(_, address)| async move {
        let http = Http::new(address).header("x-amz-target", "AmazonSQS.SendMessage");
        http.json("POST", "/", json!({"QueueUrl": "default", "MessageBody": "x"})).await.json(200);
    });
    join_all(sends).await;
    assert!(began.elapsed() < Duration::from_secs(20), "{:?}", began.elapsed());
    cluster.local.node(follower).unwrap().signal(Signal::CONT).unwrap();
    assert_eq!(cluster.lines(&["channel", "show", "default"]).await[0]["last_seq"], 6);
}

/// Sends a long poll for the channel `default`, and returns its connection.
async fn begin_poll(address: &str, heading: &str) -> TcpStream {
    let (path, header, body) = if heading == FOR_SQS {
        let body = r#"{"QueueUrl":"default","WaitTimeSeconds":20}"#;
        ("/", "X-Amz-Target: AmazonSQS.ReceiveMessage\r\n", body)
    } else {
        ("/v1/channels/default/proxies/sqs/pull", "", r#"{"wait_ms":60000}"#)
    };
    let length = body.len();
    let request = format!(
        "POST {path} HTTP/1.1\r\nHost: {address}\r\n{header}Content-Type: application/json\r\n\
         Content-Length: {length}\r\n\r\n{body}"
    );
    let mut connection = TcpStream::connect(address).await.unwrap();
    connection.write_all(request.as_bytes()).await.unwrap();
    connection
}

/// Waits until the node has answered a request with 400, as it does a poll whose client has gone.
async fn until_refusal(node: &Http) {
    let line = r#"aqueduct_http_requests_total{code="400"}"#;
    while !String::from_utf8_lossy(&node.get("/metrics").await.body).contains(line) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn abandoned_poll_leases_nothing(balancer: &str, heading: &str) {
    let Some(program) = tools::on_path(balancer) else { return };
    let mut cluster = cluster(1, &[]).await;
    cluster.lines(&["proxy", "create", "default", "sqs"]).await;
    let direct = Http::new(&cluster.local.nodes[0].ready.http_addr);
    let (_balancer, address) = start(balancer, heading, &program, &cluster).await;
    let mut poll = begin_poll(&address, heading).await;
    let id = tokio::time::timeout(SOON, polled_node(&cluster)).await.expect("a poll");

    cluster.local.node(id).unwrap().signal(Signal::STOP).unwrap();
    // Only one side is closed, so that the other shows when the load balancer has noticed.
    poll.shutdown().await.unwrap();
    let mut answer = Vec::new();
    // This is sooner than any timeout of a poll in the configurations.
    let closed = tokio::time::timeout(Duration::from_secs(20), poll.read_to_end(&mut answer)).await;
    assert!(closed.is_ok(), "{balancer} keeps the poll: {heading}");
    cluster.local.node(id).unwrap().signal(Signal::CONT).unwrap();
    tokio::time::timeout(SOON, until_refusal(&direct)).await.expect("the node ends the poll");

    direct.send("POST", "/v1/channels/default/events", "x").await.json(200);
    let pull = "/v1/channels/default/proxies/sqs/pull";
    let pulled = direct.json("POST", pull, json!({"wait_ms": 60_000})).await.json(200);
    assert_eq!(pulled["deliveries"][0]["delivery"], 1, "{balancer}: {heading}");
}

#[tokio::test]
async fn a_poll_abandoned_at_a_hung_node_leases_nothing_behind_haproxy() {
    abandoned_poll_leases_nothing("haproxy", FOR_HTTP).await;
    abandoned_poll_leases_nothing("haproxy", FOR_SQS).await;
}

#[tokio::test]
async fn a_poll_abandoned_at_a_hung_node_leases_nothing_behind_nginx() {
    abandoned_poll_leases_nothing("nginx", FOR_HTTP).await;
    abandoned_poll_leases_nothing("nginx", FOR_SQS).await;
}
