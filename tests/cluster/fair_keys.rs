//! Fairness, limits and batches by key in real clusters, mostly as SQS shows them.

use serde_json::{Value, json};

use crate::http::client::Http;
use crate::support::{Cluster, cluster};

pub async fn sqs(http: &Http, action: &str, body: Value) -> Value {
    let target = format!("AmazonSQS.{action}");
    http.header("x-amz-target", &target).json("POST", "/", body).await.json(200)
}

/// Creates a queue with the messages a1 to a5 and b1. The letter is the group.
pub async fn fill(http: &Http, queue: &str) {
    let mut attributes = json!({"VisibilityTimeout": "600"});
    if queue.ends_with(".fifo") {
        attributes["FifoQueue"] = json!("true");
        attributes["ContentBasedDeduplication"] = json!("true");
    }
    sqs(http, "CreateQueue", json!({"QueueName": queue, "Attributes": attributes})).await;
    let entries = ["a1", "a2", "a3", "a4", "a5", "b1"]
        .map(|body| json!({"Id": body, "MessageBody": body, "MessageGroupId": &body[..1]}));
    sqs(http, "SendMessageBatch", json!({"QueueUrl": queue, "Entries": entries})).await;
}

/// Receives up to `max` messages, checks their bodies, and returns their receipts.
pub async fn expect(http: &Http, queue: &str, max: u32, bodies: &[&str]) -> Vec<Value> {
    let request = json!({"QueueUrl": queue, "MaxNumberOfMessages": max, "WaitTimeSeconds": 20});
    let answer = sqs(http, "ReceiveMessage", request).await;
    let messages = answer["Messages"].as_array().expect("messages");
    let got: Vec<&str> = messages.iter().filter_map(|message| message["Body"].as_str()).collect();
    assert_eq!(got, bodies, "{queue}");
    let receipt =
        |message: &Value| json!({"QueueUrl": queue, "ReceiptHandle": message["ReceiptHandle"]});
    messages.iter().map(receipt).collect()
}

async fn give_back(http: &Http, receipt: &Value) {
    let mut request = receipt.clone();
    request["VisibilityTimeout"] = json!(0);
    sqs(http, "ChangeMessageVisibility", request).await;
}

/// The HTTP port of a node that does not lead, if there is one.
async fn follower(cluster: &Cluster) -> Http {
    let leader = cluster.leader().await;
    let nodes = cluster.local.nodes.iter().map(|node| &node.ready);
    Http::new(&nodes.min_by_key(|node| node.node_id == leader).unwrap().http_addr)
}

#[tokio::test]
async fn fairness_limits_and_batches_hold_through_a_crash_of_the_leader() {
    let mut cluster = cluster(3, &[]).await;
    let http = follower(&cluster).await;
    for queue in ["fair", "limited", "jobs.fifo"] {
        fill(&http, queue).await;
    }
    cluster.lines(&["qos", "set", "limited", "max_in_flight_per_key=2"]).await;
    expect(&http, "fair", 1, &["a1"]).await;
    let limited = expect(&http, "limited", 10, &["a1", "b1", "a2"]).await;
    let batch = expect(&http, "jobs.fifo", 3, &["a1", "a2", "a3"]).await;
    give_back(&http, &batch[0]).await;

    let killed = cluster.kill_leader().await;
    cluster.until("another leads", |s| s["leader"].as_u64().is_some_and(|l| l != killed)).await;
    expect(&http, "fair", 2, &["b1", "a2"]).await;

    let explained = cluster.lines(&["explain", "limited", "3", "--proxy", "sqs"]).await;
    assert_eq!(explained[0]["proxies"][0]["cause"], "key_limit", "{explained:?}");
    sqs(&http, "DeleteMessage", limited[0].clone()).await;
    expect(&http, "limited", 10, &["a3"]).await;

    give_back(&http, &batch[2]).await;
    expect(&http, "jobs.fifo", 10, &["b1"]).await;
    sqs(&http, "DeleteMessage", batch[1].clone()).await;
    expect(&http, "jobs.fifo", 10, &["a1", "a3", "a4", "a5"]).await;
}
