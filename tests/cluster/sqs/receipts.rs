//! Late and outdated receipt handles, and small points in which clients expect what AWS does.

use serde_json::{Value, json};

use super::{call, follower, ok, receive};
use crate::http::client::Http;
use crate::support::cluster;

/// Receives one message, and returns the parameters that delete it or hide it for long.
async fn receipt(http: &Http, url: &str, visibility_s: u64) -> Value {
    let request =
        json!({"QueueUrl": url, "WaitTimeSeconds": 20, "VisibilityTimeout": visibility_s});
    let answer = ok(http, "ReceiveMessage", request).await;
    let handle = answer["Messages"][0]["ReceiptHandle"].as_str().expect("a message");
    json!({"QueueUrl": url, "ReceiptHandle": handle, "VisibilityTimeout": 600})
}

async fn assert_none_visible(http: &Http, url: &str) {
    assert_eq!(ok(http, "ReceiveMessage", json!({"QueueUrl": url})).await, json!({}), "{url}");
}

async fn assert_refused(http: &Http, action: &str, request: &Value, reason: &str) {
    let answer = call(http, action, request.clone()).await.json(400);
    assert!(answer["message"].as_str().unwrap().contains(reason), "{answer}");
}

#[tokio::test]
async fn late_receipts_count_only_on_standard_queues_through_a_failover() {
    let mut cluster = cluster(3, &[]).await;
    let http = follower(&cluster).await;
    for (name, target) in [
        ("failed", None),
        ("failed.fifo", None),
        ("jobs.fifo", None),
        ("once.fifo", Some("failed.fifo")),
        ("slow", Some("failed")),
        ("broken", Some("failed")),
        ("native", Some("failed")),
    ] {
        let mut attributes = json!({"FifoQueue": name.ends_with(".fifo").to_string()});
        if let Some(target) = target {
            let arn = format!("arn:aws:sqs:us-east-1:123456789012:{target}");
            let policy = json!({"deadLetterTargetArn": arn, "maxReceiveCount": 1});
            attributes["RedrivePolicy"] = policy.to_string().into();
        }
        ok(&http, "CreateQueue", json!({"QueueName": name, "Attributes": attributes})).await;
    }
    for (url, body) in
        [("slow", "a"), ("broken", "b"), ("once.fifo", "c"), ("jobs.fifo", "d"), ("jobs.fifo", "e")]
    {
        let message = json!({
            "QueueUrl": url, "MessageBody": body, "MessageGroupId": "g", "MessageDeduplicationId": body,
        });
        ok(&http, "SendMessage", message).await;
    }
    ok(&http, "SendMessage", json!({"QueueUrl": "native", "MessageBody": "n"})).await;
    let pull = json!({"wait_ms": 20_000, "lease_ms": 1});
    http.json("POST", "/v1/channels/native/proxies/sqs/pull", pull).await.json(200);
    // After a native lease, the letter moves without a further receive.
    let letter = receipt(&http, "failed", 600).await;
    ok(&http, "DeleteMessage", letter).await;

    let late = receipt(&http, "slow", 0).await;
    receipt(&http, "broken", 0).await;
    let dead = receipt(&http, "once.fifo", 0).await;
    assert_eq!(receive(&http, "failed.fifo").await[0]["Body"], "c");
    let outdated = receipt(&http, "jobs.fifo", 0).await;
    let current = receipt(&http, "jobs.fifo", 600).await;

    cluster.replace_leader().await;
    assert_refused(&http, "DeleteMessage", &dead, "has expired").await;
    assert_refused(&http, "DeleteMessage", &outdated, "has expired").await;
    assert_refused(&http, "ChangeMessageVisibility", &outdated, "has expired").await;
    assert_none_visible(&http, "jobs.fifo").await;
    ok(&http, "DeleteMessage", current.clone()).await;
    ok(&http, "DeleteMessage", current).await;
    assert_eq!(receive(&http, "jobs.fifo").await[0]["Body"], "e");

    ok(&http, "ChangeMessageVisibility", late.clone()).await;
    assert_none_visible(&http, "slow").await;
    ok(&http, "DeleteMessage", late.clone()).await;
    assert_refused(&http, "ChangeMessageVisibility", &late, "does not exist").await;
    assert_none_visible(&http, "failed").await;
    assert_none_visible(&http, "broken").await;
    assert_eq!(receive(&http, "failed").await[0]["Body"], "b");
}

#[tokio::test]
async fn bad_entries_fail_alone_traces_arrive_and_refusals_name_their_cause() {
    let cluster = cluster(1, &[]).await;
    let http = follower(&cluster).await;
    ok(&http, "CreateQueue", json!({"QueueName": "jobs"})).await;
    let batch = r#"{"QueueUrl": "jobs", "Entries": [
        {"Id": "a", "MessageBody": "plain"},
        {"Id": "b", "MessageBody": "cut \ud83d"},
        {"Id": "c", "MessageBody": "\ude00 cut"},
        {"Id": "d", "MessageBody": "x", "DelaySeconds": "soon"},
        {"Id": "e", "MessageBody": "own",
         "MessageSystemAttributes": {"AWSTraceHeader": {"DataType": "String", "StringValue": "Root=2"}}}
    ]}"#;
    let traced = http
        .header("x-amz-target", "AmazonSQS.SendMessageBatch")
        .header("x-amzn-trace-id", "Root=1");
    let answer = traced.send("POST", "/", batch).await.json(200);
    let codes = [0, 1, 2].map(|at| answer["Failed"][at]["Code"].clone());
    assert_eq!(
        codes,
        ["InvalidMessageContents", "InvalidMessageContents", "InvalidParameterValue"]
    );
    let messages = receive(&http, "jobs").await;
    let traces: Vec<_> =
        messages.iter().map(|message| message["Attributes"]["AWSTraceHeader"].clone()).collect();
    assert_eq!(traces, ["Root=1", "Root=2"]);

    let entries = json!([{"Id": "a", "ReceiptHandle": 7}, {"Id": "b", "ReceiptHandle": messages[0]["ReceiptHandle"]}]);
    let answer =
        ok(&http, "DeleteMessageBatch", json!({"QueueUrl": "jobs", "Entries": entries})).await;
    assert_eq!(answer["Successful"], json!([{"Id": "b"}]));

    let foreign = json!({"QueueUrl": "http://any/000000000000/jobs"});
    assert_refused(&http, "ReceiveMessage", &foreign, "account here is 123456789012").await;
    for (service, advice) in [("sns", "SNS topic"), ("sqs", "SDK from 2024")] {
        let credential = format!("Credential=any/20270101/x/{service}/aws4_request");
        let signed = format!("AWS4-HMAC-SHA256 {credential}, SignedHeaders=host, Signature=0");
        let answer = http.header("authorization", &signed).send("POST", "/", "").await;
        assert!(String::from_utf8_lossy(&answer.body).contains(advice), "{answer:?}");
    }
}
