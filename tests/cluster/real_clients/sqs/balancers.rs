//! Celery and sends work behind the load balancers of `docs/operate/load-balancer.md`, while a node fails.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use futures::future::join_all;
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};

use super::Setup;
use crate::http::client::Http;
use crate::real_clients::{nginx, tools};
use crate::support::{CLIENT_TOKEN, Cluster, SOON, cluster, secured_cluster};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    Restart,
    Kill,
    Hang,
}

/// Waits until only one node has a consumer, and returns that node.
async fn polled_node(cluster: &Cluster) -> u64 {
    let entry = |of: &Value| of["via"].as_u64().or(of["node"].as_u64());
    loop {
        let listed = cluster.lines(&["connections", "ls"]).await.remove(0);
        let connections = listed["connections"].as_array().unwrap();
        let consuming = connections.iter().filter(|of| of["consumers"].as_u64() > Some(0));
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

/// Starts a load balancer with its documented configuration, and returns it with its address.
async fn start(balancer: &str, program: &Path, cluster: &Cluster) -> (Child, String) {
    let address = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().to_string();
    let guide = include_str!("../../../../docs/operate/load-balancer.md");
    let (_, guide) = guide.split_once("## For Celery and other SQS clients").unwrap();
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
    let (_balancer, address) = start(balancer, &program, &setup.cluster).await;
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
async fn celery_outlasts_its_node_behind_nginx() {
    celery_outlasts_its_node("nginx").await;
}

#[tokio::test]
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
    let balancers =
        [start("nginx", &nginx, &cluster).await, start("haproxy", &haproxy, &cluster).await];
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
