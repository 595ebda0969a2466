//! The protocol of SQS, and the labels, backlogs and dead-letter channels that it stands on.

mod letters;
mod receipts;

use serde_json::{Value, json};

use crate::http::client::{Answer, Http};
use crate::support::{CLIENT_TOKEN, Cluster, both, cluster, secured_cluster};

async fn call(http: &Http, action: &str, body: Value) -> Answer {
    http.header("x-amz-target", &format!("AmazonSQS.{action}")).json("POST", "/", body).await
}

async fn ok(http: &Http, action: &str, body: Value) -> Value {
    call(http, action, body).await.json(200)
}

/// The code that an SDK would report.
async fn refusal(http: &Http, action: &str, body: Value) -> String {
    let answer = call(http, action, body).await;
    let code = answer.headers.get("x-amzn-query-error").unwrap_or_else(|| panic!("{answer:?}"));
    code.to_str().unwrap().trim_start_matches("AWS.SimpleQueueService.").into()
}

async fn receive(http: &Http, url: &str) -> Vec<Value> {
    let request = json!({
        "QueueUrl": url, "MaxNumberOfMessages": 10, "WaitTimeSeconds": 20,
        "AttributeNames": ["All"], "MessageAttributeNames": ["All"],
    });
    ok(http, "ReceiveMessage", request).await["Messages"].as_array().expect("messages").clone()
}

/// The HTTP port of a node that does not lead, if there is one.
async fn follower(cluster: &Cluster) -> Http {
    let leader = cluster.leader().await;
    let nodes = cluster.local.nodes.iter().map(|node| &node.ready);
    Http::new(&nodes.min_by_key(|node| node.node_id == leader).unwrap().http_addr)
}

#[tokio::test]
async fn messages_and_events_pass_in_both_directions() {
    let cluster = cluster(1, &[]).await;
    let http = follower(&cluster).await;
    ok(&http, "CreateQueue", json!({"QueueName": "orders"})).await;
    let filter = "Total > 9 AND type = 'order.placed'";
    cluster.lines(&["proxy", "create", "orders", "large", "--filter", filter]).await;
    cluster.lines(&["proxy", "create", "orders", "native"]).await;
    let attributes = |total| {
        json!({
            "Total": {"DataType": "Number", "StringValue": total},
            "ce-type": {"DataType": "String", "StringValue": "order.placed"},
        })
    };
    let mut ids = Vec::new();
    for total in ["8", "10.50"] {
        let message = json!({"QueueUrl": "orders", "MessageBody": total, "MessageAttributes": attributes(total)});
        ids.push(ok(&http, "SendMessage", message).await["MessageId"].clone());
    }
    let [large] = &receive(&http, "http://any/orders/large").await[..] else {
        panic!("one passes")
    };
    assert_eq!((&large["MessageId"], &large["MessageAttributes"]), (&ids[1], &attributes("10.50")));
    let pulled =
        http.json("POST", "/v1/channels/orders/proxies/native/pull", json!({})).await.json(200);
    let event = &pulled["deliveries"][0]["event"];
    assert_eq!((&event["id"], &event["type"]), (&ids[0], &json!("order.placed")), "{event}");
    assert_eq!(receive(&http, "orders").await.len(), 2);

    for (body, text, encoding) in
        [(&b"\xff\x00"[..], "/wA=", json!("base64")), (b"\x01 \xc3\xa9", "\u{1} é", Value::Null)]
    {
        http.send("POST", "/v1/channels/orders/events?field.region=eu", body).await.json(200);
        let message = receive(&http, "orders").await.remove(0);
        let attribute = |name: &str| &message["MessageAttributes"][name]["StringValue"];
        assert_eq!((&message["Body"], attribute("aq-encoding")), (&json!(text), &encoding));
        assert_eq!(attribute("region"), "eu");
    }
    let explained = cluster.lines(&["explain", "orders", "2", "--proxy", "sqs"]).await;
    assert_eq!(explained[0]["proxies"][0]["state"], "in_flight", "{explained:?}");

    // The channel has other consumers, so only the queue's proxy goes.
    ok(&http, "DeleteQueue", json!({"QueueUrl": "orders"})).await;
    let message = json!({"QueueUrl": "orders", "MessageBody": "late"});
    assert_eq!(refusal(&http, "SendMessage", message).await, "NonExistentQueue;Sender");
    assert_eq!(cluster.lines(&["channel", "show", "orders"]).await[0]["labels"], json!({}));
    cluster.audit().await;
}

#[tokio::test]
async fn a_send_that_is_repeated_at_another_node_makes_one_message() {
    let cluster = cluster(2, &[]).await;
    let nodes: Vec<_> = cluster.local.http_addrs().iter().map(Http::new).collect();
    for header in ["amz-sdk-invocation-id", "aqueduct-request-id"] {
        ok(&nodes[0], "CreateQueue", json!({"QueueName": header})).await;
        let send = async |http: &Http, body: &str| {
            // A delay gives each attempt another start time.
            let entries =
                ["a", "b"].map(|id| json!({"Id": id, "MessageBody": body, "DelaySeconds": 9}));
            let answer =
                ok(http, "SendMessageBatch", json!({"QueueUrl": header, "Entries": entries})).await;
            let report = http.get(&format!("/v1/channels/{header}")).await.json(200);
            (answer, report["last_seq"].as_u64().unwrap())
        };
        let first = send(&nodes[0].header(header, "1"), "x").await;
        assert_eq!(first.1, 2, "equal entries of a batch are no repeats");
        assert_eq!(send(&nodes[1].header(header, "1"), "x").await, first);
        assert_eq!(send(&nodes[0].header(header, "1"), "y").await.1, 4);
        assert_eq!(send(&nodes[0].header(header, "2"), "x").await.1, 6);
        assert_eq!(send(&nodes[0], "x").await.1, 8);
        assert_eq!(send(&nodes[0], "x").await.1, 10);
    }
}

#[tokio::test]
async fn a_quota_limits_queues_and_throttles_sends_until_a_message_is_deleted() {
    let cluster = cluster(1, &[]).await;
    let http = follower(&cluster).await;
    cluster.lines(&["quota", "set", "q", "--channels", "shop*", "--max-channels", "1"]).await;
    ok(&http, "CreateQueue", json!({"QueueName": "shop"})).await;
    assert_eq!(
        refusal(&http, "CreateQueue", json!({"QueueName": "shop2"})).await,
        "OverLimit;Sender"
    );

    let message = json!({"QueueUrl": "shop", "MessageBody": "x"});
    ok(&http, "SendMessage", message.clone()).await;
    for (rate, bytes) in [("0", "none"), ("none", "1")] {
        cluster
            .lines(&[
                "quota",
                "set",
                "q",
                "--max-events-per-s",
                rate,
                "--max-bytes",
                bytes,
                "--yes",
            ])
            .await;
        let answer = call(&http, "SendMessage", message.clone()).await.json(403).to_string();
        assert!(answer.contains("RequestThrottled") && answer.contains("quota 'q'"), "{answer}");
    }
    let receipt = receive(&http, "shop").await[0]["ReceiptHandle"].clone();
    ok(&http, "DeleteMessage", json!({"QueueUrl": "shop", "ReceiptHandle": receipt})).await;
    ok(&http, "SendMessage", message).await;
    assert_eq!(cluster.lines(&["channel", "show", "shop"]).await[0]["last_seq"], 2);
}

#[tokio::test]
async fn a_message_of_the_largest_size_passes_through_a_follower() {
    let cluster = cluster(2, &[]).await;
    let (http, body) = (follower(&cluster).await, "é".repeat(1 << 19));
    ok(&http, "CreateQueue", json!({"QueueName": "default"})).await;
    ok(&http, "SendMessage", json!({"QueueUrl": "default", "MessageBody": body})).await;
    assert!(receive(&http, "default").await[0]["Body"] == body.as_str());
    let longer = json!({"QueueUrl": "default", "MessageBody": format!("{body}.")});
    assert_eq!(refusal(&http, "SendMessage", longer).await, "InvalidParameterValue;Sender");
}

#[tokio::test]
async fn a_fifo_queue_keeps_its_order_when_its_delay_is_lowered() {
    let cluster = cluster(1, &[]).await;
    let (http, url) = (follower(&cluster).await, "jobs.fifo");
    let attributes =
        json!({"FifoQueue": "true", "ContentBasedDeduplication": "true", "DelaySeconds": "2"});
    ok(&http, "CreateQueue", json!({"QueueName": url, "Attributes": attributes})).await;
    let message = |body| json!({"QueueUrl": url, "MessageBody": body, "MessageGroupId": "g"});
    ok(&http, "SendMessage", message("first")).await;
    ok(&http, "SetQueueAttributes", json!({"QueueUrl": url, "Attributes": {"DelaySeconds": "0"}}))
        .await;
    ok(&http, "SendMessage", message("second")).await;
    for body in ["first", "second"] {
        let request = json!({"QueueUrl": url, "WaitTimeSeconds": 20, "AttributeNames": ["All"]});
        let answer = ok(&http, "ReceiveMessage", request).await;
        let message = &answer["Messages"][0];
        let times = ["SentTimestamp", "ApproximateFirstReceiveTimestamp"];
        let [sent, received] =
            times.map(|name| message["Attributes"][name].as_str().unwrap().parse::<u64>().unwrap());
        assert!(
            message["Body"] == body && (body == "second" || received - sent > 1900),
            "{message}"
        );
        ok(
            &http,
            "DeleteMessage",
            json!({"QueueUrl": url, "ReceiptHandle": message["ReceiptHandle"]}),
        )
        .await;
    }
}

#[tokio::test]
async fn what_is_left_out_says_so_and_web_pages_stay_out() {
    let cluster = cluster(1, &["--sqs-account", "000000000000"]).await;
    let http = follower(&cluster).await;
    let created =
        ok(&http, "CreateQueue", json!({"QueueName": "jobs", "tags": {"team": "shop"}})).await;
    assert!(created["QueueUrl"].as_str().unwrap().ends_with("/000000000000/jobs"), "{created}");
    let queue = json!({"QueueUrl": created["QueueUrl"]});
    let encrypted = json!({"QueueName": "secret", "Attributes": {"KmsMasterKeyId": "key"}});
    for (http, action, body, code) in [
        (&http, "AddPermission", &queue, "UnsupportedOperation"),
        (&http, "Publish", &queue, "InvalidAction"),
        (&http, "CreateQueue", &encrypted, "InvalidAttributeValue"),
        (&http, "PurgeQueue", &json!([1]), "InvalidParameterValue"),
        (&http.header("origin", "https://page.example"), "DeleteQueue", &queue, "AccessDenied"),
        (&http.header("host", "page.example"), "DeleteQueue", &queue, "AccessDenied"),
    ] {
        assert_eq!(refusal(http, action, body.clone()).await, format!("{code};Sender"), "{action}");
    }
    let answer = http.get("/?Action=ListQueues").await;
    assert!(
        answer.status == 400 && String::from_utf8_lossy(&answer.body).contains("query protocol")
    );

    let both_ways = cluster.run(&["channel", "label", "jobs", "a=1", "--remove", "a"]).await;
    assert_eq!(both_ways.status.code(), Some(64));
    cluster.lines(&["channel", "label", "jobs", "owner=a=b", "--remove", "team"]).await;
    assert_eq!(ok(&http, "ListQueueTags", queue.clone()).await, json!({"Tags": {"owner": "a=b"}}));
    ok(&http, "DeleteQueue", queue).await;
    assert_eq!(http.get("/v1/channels/jobs/labels").await.status, 404);
}

#[tokio::test]
async fn the_backlog_by_state_holds_through_a_failover() {
    let mut cluster = cluster(3, &[]).await;
    let http = follower(&cluster).await;
    ok(
        &http,
        "CreateQueue",
        json!({"QueueName": "jobs", "Attributes": {"VisibilityTimeout": "600"}}),
    )
    .await;
    for delay in [0, 0, 0, 900, 0] {
        ok(
            &http,
            "SendMessage",
            json!({"QueueUrl": "jobs", "MessageBody": "x", "DelaySeconds": delay}),
        )
        .await;
    }
    let proxy = "/v1/channels/jobs/proxies/sqs";
    let pull = json!({"max": 2, "commit_lease": true});
    let pulled = http.json("POST", &format!("{proxy}/pull"), pull).await.json(200);
    let nack = json!({"nack": [pulled["deliveries"][0]["token"]], "delay_ms": 600_000});
    http.json("POST", &format!("{proxy}/settle"), nack).await.json(200);

    let expected = json!({"ready": 2, "leased": 1, "delayed": 2});
    assert_eq!(http.get(proxy).await.json(200)["backlog"], expected);
    // A later commit, after which the delay is committed as well.
    ok(&http, "TagQueue", json!({"QueueUrl": "jobs", "Tags": {"a": "b"}})).await;
    cluster.replace_leader().await;
    assert_eq!(cluster.lines(&["proxy", "show", "jobs", "sqs"]).await[0]["backlog"], expected);
    let leader = cluster.leader().await;
    let metrics =
        Http::new(&cluster.local.node(leader).unwrap().ready.http_addr).get("/metrics").await;
    let series = r#"aqueduct_backlog{channel="jobs",consumer="sqs",state="delayed"} 2"#;
    assert!(String::from_utf8_lossy(&metrics.body).contains(series), "{metrics:?}");
}

#[tokio::test]
async fn a_dead_letter_channel_needs_the_rights_to_move_events() {
    let cluster = secured_cluster(1, "").await;
    for channel in ["jobs", "failed"] {
        cluster.lines(&["channel", "create", channel]).await;
        cluster.consumer(channel, "worker").await;
    }
    let set =
        ["qos", "set", "jobs", "--proxy", "worker", "DeadLetterChannel=failed", "max_deliveries=1"];
    for (user, rights, missing) in [
        ("a", ["--manage=jobs", "--consume=jobs"], "`publish` on channel 'failed'"),
        ("b", ["--manage=jobs", "--publish=failed"], "`consume` on channel 'jobs'"),
    ] {
        let output = cluster.run_as(&cluster.add_user(user, &rights).await, &set).await;
        assert!(!output.status.success() && both(&output).contains(missing), "{}", both(&output));
    }
    assert_eq!(cluster.lines(&set).await[0]["qos"]["dead_letter_channel"], "failed");

    let http = follower(&cluster).await.token(CLIENT_TOKEN);
    http.json("POST", "/v1/channels/jobs/events", json!({"job": 1})).await.json(200);
    http.json("POST", "/v1/channels/jobs/proxies/worker/pull", json!({"lease_ms": 0}))
        .await
        .json(200);
    let pulled =
        http.json("POST", "/v1/channels/failed/proxies/worker/pull", json!({"wait_ms": 20_000}));
    assert_eq!(pulled.await.json(200)["deliveries"][0]["event"]["data"], json!({"job": 1}));
    let explained = cluster.lines(&["explain", "jobs", "1"]).await.remove(0);
    assert!(
        explained["proxies"][0]["reason"].as_str().unwrap().contains("'failed'"),
        "{explained}"
    );
    cluster.audit().await;
}

#[tokio::test]
async fn access_keys_are_listed_without_secrets_and_revoked() {
    let cluster = secured_cluster(1, "").await;
    cluster.add_user("app", &["--role", "operator"]).await;
    let http = follower(&cluster).await;
    assert_eq!(refusal(&http, "ListQueues", json!({})).await, "MissingAuthenticationToken;Sender");
    let root = http.token(CLIENT_TOKEN);
    let added = root.send("POST", "/v1/users/app/keys", "").await.json(201);
    let [id, secret] =
        ["access_key_id", "secret_access_key"].map(|field| added[field].as_str().unwrap());
    let listed = both(&cluster.run(&["user", "key", "ls"]).await);
    assert!(listed.contains(id) && !listed.contains(secret), "{listed}");

    let credential = format!("Credential={id}/20200101/x/sqs/aws4_request");
    let signed = format!(
        "AWS4-HMAC-SHA256 {credential}, SignedHeaders=host;x-amz-date;x-amz-target, Signature=0"
    );
    let stale = http.header("authorization", &signed).header("x-amz-date", "20200101T000000Z");
    assert_eq!(refusal(&stale, "ListQueues", json!({})).await, "RequestExpired;Sender");
    assert!(!cluster.run(&["user", "key", "rm", "other", id]).await.status.success());
    cluster.lines(&["user", "key", "rm", id]).await;
    assert_eq!(refusal(&stale, "ListQueues", json!({})).await, "InvalidClientTokenId;Sender");
    assert!(!cluster.logs().contains(secret));
}
