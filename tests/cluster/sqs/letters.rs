//! Dead letters, and the tasks that move them.

use std::time::Duration;

use aqueduct::client::{AdminClient, AdminOptions};
use aqueduct::types::{MoveSpec, QueueName};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{follower, ok, receive, refusal};
use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, cluster, secured_cluster};

const START: &str = "StartMessageMoveTask";
const CANCEL: &str = "CancelMessageMoveTask";
const MOVED: &str = "ApproximateNumberOfMessagesMoved";

fn arn(queue: &str) -> String {
    format!("arn:aws:sqs:us-east-1:123456789012:{queue}")
}

/// Creates `failed`, and `queues`, whose messages go there after two receives.
async fn create(http: &Http, failed: &str, queues: &[&str]) {
    let mut attributes = json!({"FifoQueue": failed.ends_with(".fifo").to_string()});
    ok(http, "CreateQueue", json!({"QueueName": failed, "Attributes": attributes})).await;
    let policy = json!({"deadLetterTargetArn": arn(failed), "maxReceiveCount": 2});
    attributes["RedrivePolicy"] = policy.to_string().into();
    for queue in queues {
        ok(http, "CreateQueue", json!({"QueueName": queue, "Attributes": attributes})).await;
    }
}

#[tokio::test]
async fn a_dead_letter_queue_takes_only_the_sources_that_its_policy_allows() {
    let cluster = cluster(1, &[]).await;
    let http = Http::new(&cluster.local.http_addrs()[0]);
    create(&http, "failed", &[]).await;
    let allow = |policy: Value| json!({"QueueUrl": "failed", "Attributes": {"RedriveAllowPolicy": policy.to_string()}});
    let redrive =
        json!({"RedrivePolicy": json!({"deadLetterTargetArn": arn("failed")}).to_string()});
    let source = |name: &str| json!({"QueueName": name, "Attributes": redrive});
    let refused = async |action: &str, request: Value| {
        assert_eq!(refusal(&http, action, request).await, "InvalidParameterValue;Sender");
    };

    for malformed in [
        json!({"redrivePermission": "denyall"}),
        json!({"redrivePermission": "allowAll", "sourceQueueArns": [arn("jobs")]}),
        json!({"redrivePermission": "byQueue", "sourceQueueArns": ["jobs"]}),
    ] {
        refused("SetQueueAttributes", allow(malformed)).await;
    }
    ok(&http, "SetQueueAttributes", allow(json!({"redrivePermission": "denyAll"}))).await;
    refused("CreateQueue", source("jobs")).await;

    let only_jobs = json!({"redrivePermission": "byQueue", "sourceQueueArns": [arn("jobs")]});
    ok(&http, "SetQueueAttributes", allow(only_jobs)).await;
    ok(&http, "CreateQueue", source("jobs")).await;
    ok(&http, "CreateQueue", json!({"QueueName": "mails"})).await;
    let of_mails = json!({"QueueUrl": "mails", "Attributes": redrive});
    refused("SetQueueAttributes", of_mails.clone()).await;

    ok(&http, "SetQueueAttributes", allow(json!({"redrivePermission": "allowAll"}))).await;
    ok(&http, "SetQueueAttributes", of_mails).await;
}

async fn release(http: &Http, queue: &str, message: &Value) {
    let change = json!({"QueueUrl": queue, "ReceiptHandle": message["ReceiptHandle"], "VisibilityTimeout": 0});
    ok(http, "ChangeMessageVisibility", change).await;
}

/// Makes the only message of a queue a dead letter, and returns it as it was first received.
async fn fail(http: &Http, queue: &str) -> Value {
    let message = receive(http, queue).await.remove(0);
    release(http, queue, &message).await;
    release(http, queue, &receive(http, queue).await[0]).await;
    assert_eq!(ok(http, "ReceiveMessage", json!({"QueueUrl": queue})).await, json!({}));
    message
}

/// Repeats a request until its answer has `wanted` at `pointer`.
async fn until(http: &Http, action: &str, request: Value, pointer: &str, wanted: Value) -> Value {
    let mut answer = Value::Null;
    for _ in 0..1000 {
        answer = ok(http, action, request.clone()).await;
        if answer.pointer(pointer) == Some(&wanted) {
            return answer;
        }
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
    panic!("{pointer} is not {wanted}: {answer}");
}

async fn task_with(http: &Http, source: &str, member: &str, wanted: Value) -> Value {
    let request = json!({"SourceArn": arn(source)});
    let pointer = format!("/Results/0/{member}");
    until(http, "ListMessageMoveTasks", request, &pointer, wanted).await["Results"][0].take()
}

async fn until_ready(http: &Http, queue: &str, count: &str) {
    let request = json!({"QueueUrl": queue, "AttributeNames": ["All"]});
    until(
        http,
        "GetQueueAttributes",
        request,
        "/Attributes/ApproximateNumberOfMessages",
        json!(count),
    )
    .await;
}

#[tokio::test]
async fn a_letter_keeps_its_id_and_count_and_a_moved_message_is_new() {
    let cluster = cluster(2, &[]).await;
    let http = follower(&cluster).await;
    for (queue, failed) in [("jobs", "failed"), ("jobs.fifo", "failed.fifo")] {
        create(&http, failed, &[queue]).await;
        let mut message = json!({
            "QueueUrl": queue, "MessageBody": "x", "MessageGroupId": "g", "MessageDeduplicationId": "7",
            "MessageAttributes": {"a": {"DataType": "String", "StringValue": "b"}},
        });
        ok(&http, "SendMessage", message.clone()).await;
        let mut ids = Vec::new();
        for _ in 0..2 {
            let first = fail(&http, queue).await;
            assert!(!ids.contains(&first["MessageId"]), "{first}");
            ids.push(first["MessageId"].clone());
            assert_eq!(first["Attributes"]["ApproximateReceiveCount"], "1");
            assert_eq!(first["Attributes"]["DeadLetterQueueSourceArn"], Value::Null);
            let letter = receive(&http, failed).await.remove(0);
            let attributes = &letter["Attributes"];
            assert_eq!(letter["MessageId"], first["MessageId"]);
            assert_eq!(letter["MessageAttributes"], message["MessageAttributes"]);
            assert_eq!(attributes["ApproximateReceiveCount"], "3");
            assert_eq!(attributes["DeadLetterQueueSourceArn"], arn(queue));
            assert_eq!(attributes["MessageDeduplicationId"], first["MessageId"]);
            let keeps_time = attributes["SentTimestamp"] == first["Attributes"]["SentTimestamp"];
            assert_eq!(keeps_time, queue == "jobs");
            release(&http, failed, &letter).await;
            ok(&http, START, json!({"SourceArn": arn(failed)})).await;
        }
        // As a program does that sends a letter back by itself.
        message["MessageDeduplicationId"] = ids.remove(0);
        ok(&http, "SendMessage", message).await;
        until_ready(&http, queue, "2").await;
    }

    let to = |queue| json!({"SourceArn": arn("failed"), "DestinationArn": arn(queue)});
    for (action, request, code) in [
        (START, json!({"SourceArn": arn("jobs")}), "InvalidParameterValue"),
        (START, to("jobs.fifo"), "InvalidParameterValue"),
        (START, to("failed"), "InvalidParameterValue"),
        (START, to("missing"), "ResourceNotFoundException"),
        (CANCEL, json!({"TaskHandle": "x"}), "InvalidParameterValue"),
        (
            CANCEL,
            json!({"TaskHandle": format!("1:{}", arn("failed"))}),
            "ResourceNotFoundException",
        ),
    ] {
        assert_eq!(
            refusal(&http, action, request.clone()).await,
            format!("{code};Sender"),
            "{request}"
        );
    }

    // A letter in flight holds up the later ones of its group, and no others.
    for (id, group) in [("1", "a"), ("2", "a"), ("3", "b")] {
        let message = json!({"QueueUrl": "failed.fifo", "MessageBody": id, "MessageGroupId": group, "MessageDeduplicationId": id});
        ok(&http, "SendMessage", message).await;
    }
    ok(&http, "ReceiveMessage", json!({"QueueUrl": "failed.fifo", "WaitTimeSeconds": 20})).await;
    let request = json!({"SourceArn": arn("failed.fifo"), "DestinationArn": arn("jobs.fifo")});
    let handle = ok(&http, START, request).await;
    assert_eq!(
        task_with(&http, "failed.fifo", MOVED, json!(1)).await["TaskHandle"],
        handle["TaskHandle"]
    );
    assert_eq!(ok(&http, CANCEL, handle).await[MOVED], 1);
    task_with(&http, "failed.fifo", "Status", json!("CANCELLED")).await;
    cluster.audit().await;
}

#[tokio::test]
async fn a_task_moves_each_letter_once_while_a_leader_hangs_and_another_is_killed() {
    let mut cluster = cluster(3, &[]).await;
    let http = follower(&cluster).await;
    create(&http, "failed", &["a", "b"]).await;
    for queue in ["a", "b", "a", "b", "a"] {
        ok(&http, "SendMessage", json!({"QueueUrl": queue, "MessageBody": queue})).await;
        fail(&http, queue).await;
    }
    until_ready(&http, "failed", "5").await;
    // The task cannot end while this letter is in flight.
    let held = ok(
        &http,
        "ReceiveMessage",
        json!({"QueueUrl": "failed", "VisibilityTimeout": 600, "WaitTimeSeconds": 20}),
    )
    .await;
    let leader = cluster.leader().await;
    ok(&http, START, json!({"SourceArn": arn("failed"), "MaxNumberOfMessagesPerSecond": 1})).await;
    cluster.local.node(leader).unwrap().signal(Signal::STOP).unwrap();
    task_with(&http, "failed", MOVED, json!(4)).await;
    cluster.local.node(leader).unwrap().signal(Signal::CONT).unwrap();
    let killed = cluster.kill_leader().await;
    cluster.restart(killed).await;
    let http = follower(&cluster).await;
    release(&http, "failed", &held["Messages"][0]).await;
    let task = task_with(&http, "failed", "Status", json!("COMPLETED")).await;
    assert!(task[MOVED] == 5 && task["ApproximateNumberOfMessagesToMove"] == 5, "{task}");
    for (queue, count) in [("a", "3"), ("b", "2"), ("failed", "0")] {
        until_ready(&http, queue, count).await;
    }
    cluster.audit().await;
}

#[tokio::test]
async fn a_task_needs_the_right_to_publish_where_its_letters_go() {
    let cluster = secured_cluster(1, "").await;
    for channel in ["jobs", "failed", "other"] {
        cluster.lines(&["channel", "create", channel]).await;
        cluster.lines(&["proxy", "create", channel, "p"]).await;
    }
    cluster.lines(&["qos", "set", "jobs", "--proxy", "p", "dead_letter_channel=failed"]).await;
    let http = follower(&cluster).await.token(CLIENT_TOKEN);
    http.json("POST", "/v1/channels/jobs/events", json!(1)).await.json(200);
    let admin =
        |token| AdminClient::new(AdminOptions { token, ..AdminOptions::new([cluster.servers()]) });
    let queue = |name: &str| QueueName::new(name.parse().unwrap(), "p".parse().unwrap());
    let jobs = queue("jobs");
    admin(CLIENT_TOKEN.into())
        .give_up_jobs(&jobs.channel, &jobs.proxy, vec![1], None)
        .await
        .unwrap();
    let user = admin(cluster.add_user("u", &["--consume=failed", "--publish=other"]).await);
    let spec = |to: Option<&str>| MoveSpec::new(1, queue("failed"), to.map(queue), None);
    for destination in [None, Some("jobs")] {
        let why = user.start_move(&spec(destination)).await.unwrap_err().to_string();
        assert!(why.contains("`publish` on channel 'jobs'"), "{why}");
    }
    user.start_move(&spec(Some("other"))).await.unwrap();
}
