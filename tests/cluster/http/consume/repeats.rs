//! No event waits for a worker that never got it: pulls with an id, releases, and a node that stops.

use rustix::process::Signal;

use super::*;

const ONE_LONG_ATTEMPT: &str = "--qos ack_wait=1h --qos max_deliveries=1";

#[tokio::test]
async fn a_repeat_gets_the_unsettled_deliveries_at_any_node_and_under_the_next_leader() {
    let mut cluster = cluster(3, &[]).await;
    define(&cluster, ONE_LONG_ATTEMPT).await;
    publish(&cluster, 4).await;
    let request = json!({"id": "first", "max": 3, "wait_ms": 30_000});
    let first = pull(&follower(&cluster).await, request.clone()).await;
    assert_eq!(column(&first, "seq"), [1, 2, 3]);
    for node in nodes(&cluster) {
        assert_eq!(pull(&node, request.clone()).await, first);
    }
    assert_eq!(pull(&nodes(&cluster)[0], json!({"id": "first", "max": 1})).await, first[..1]);
    assert_eq!(settle(&nodes(&cluster)[0], json!({"ack": [first[0]["token"]]})).await, ["ok"]);
    cluster.replace_leader().await;
    let http = follower(&cluster).await;
    assert_eq!(pull(&http, request).await, first[1..]);
    assert_eq!(settle(&http, json!({"touch": [first[1]["token"]]})).await, ["ok"]);
    for id in [String::new(), "x".repeat(129)] {
        http.json("POST", PULL, json!({"id": id})).await.json(400);
    }
    cluster.audit().await;
}

#[tokio::test]
async fn an_id_belongs_to_its_user() {
    let cluster = secured_cluster(1, "").await;
    define(&cluster, "").await;
    publish(&cluster, 2).await;
    for (user, seq) in [("ann", 1), ("bob", 2)] {
        let http = nodes(&cluster)[0].token(&cluster.add_user(user, &["--consume", "jobs"]).await);
        assert_eq!(column(&pull(&http, json!({"id": "same", "max": 1})).await, "seq"), [seq]);
    }
}

#[tokio::test]
async fn a_repeat_replaces_a_pull_that_waits() {
    let cluster = cluster(1, &[]).await;
    define(&cluster, "").await;
    let polls = [(); 2].map(|()| poll(&nodes(&cluster)[0], json!({"id": "same"})));
    let (replaced, _, mut waiting) = futures::future::select_all(polls).await;
    assert_eq!(replaced.unwrap().json(200)["deliveries"], json!([]));
    publish(&cluster, 1).await;
    assert_eq!(waiting.remove(0).await.unwrap().json(200)["deliveries"][0]["seq"], 1);
}

#[tokio::test]
async fn a_node_that_hung_does_not_release_what_the_repeat_has_taken() {
    let mut cluster = cluster(3, &[]).await;
    define(&cluster, ONE_LONG_ATTEMPT).await;
    let leader = cluster.leader().await;
    let http = nodes(&cluster).swap_remove(leader as usize - 1);
    let original = poll(&follower(&cluster).await, json!({"id": "same"}));
    until_proxy(&cluster, "clients", 1).await;
    cluster.local.node(leader % 3 + 1).unwrap().signal(Signal::STOP).unwrap();
    http.send("POST", "/v1/channels/jobs/events", "job").await.json(200);
    original.abort();
    let taken = pull(&http, json!({"id": "same", "wait_ms": 30_000})).await;
    assert_eq!(column(&taken, "delivery"), [1]);
    cluster.local.node(leader % 3 + 1).unwrap().signal(Signal::CONT).unwrap();
    until_proxy(&cluster, "clients", 0).await;
    assert_eq!(settle(&http, json!({"touch": column(&taken, "token")})).await, ["ok"]);
}

#[tokio::test]
async fn a_release_costs_no_attempt_and_needs_the_latest_token() {
    let cluster = cluster(1, &[]).await;
    define(&cluster, ONE_LONG_ATTEMPT).await;
    publish(&cluster, 1).await;
    let http = &nodes(&cluster)[0];
    let release = json!({"release": column(&pull(http, json!({})).await, "token")});
    assert_eq!(settle(http, release.clone()).await, ["ok"]);
    assert_eq!(column(&pull(http, json!({})).await, "seq"), [1]);
    assert_eq!(settle(http, release).await, ["lease_ended"]);
}

#[tokio::test]
async fn a_node_that_stops_ends_its_polls_empty() {
    let mut cluster = cluster(1, &[]).await;
    define(&cluster, "").await;
    let polls = [json!({}), json!({"id": "a"})].map(|request| poll(&nodes(&cluster)[0], request));
    until_proxy(&cluster, "clients", 2).await;
    assert_eq!(cluster.local.node(1).unwrap().terminate().await.unwrap(), Some(0));
    for poll in polls {
        assert_eq!(poll.await.unwrap().json(200)["deliveries"], json!([]));
    }
}

#[tokio::test]
async fn a_leader_that_stops_answers_or_gives_back_what_its_pulls_have_taken() {
    const EVENTS: usize = 500;
    let mut cluster = cluster(3, &[]).await;
    define(&cluster, "--qos ack_wait=1h --qos max_in_flight=10000").await;
    for _ in 0..3 {
        publish(&cluster, EVENTS as u64).await;
        let leader = cluster.leader().await;
        let other = follower(&cluster).await;
        let (sender, mut received) = tokio::sync::mpsc::unbounded_channel();
        for (http, sender) in vec![(nodes(&cluster).swap_remove(leader as usize - 1), sender); 16] {
            tokio::spawn(async move {
                let request = r#"{"max": 1, "commit_lease": true, "wait_ms": 1000}"#;
                while let Ok(answer) = http.try_send("POST", PULL, request).await
                    && answer.status == 200
                {
                    sender.send(list(&answer.json(200)["deliveries"]).len()).unwrap();
                }
            });
        }
        let mut count = 0;
        while count < 50 {
            count += received.recv().await.unwrap();
        }
        cluster.local.node(leader).unwrap().terminate().await.unwrap();
        while let Some(more) = received.recv().await {
            count += more;
        }
        count += pull(&other, json!({"max": 1000, "wait_ms": 5000})).await.len();
        assert_eq!(count, EVENTS);
        cluster.restart(leader).await;
    }
}

#[tokio::test]
async fn a_repeated_receive_of_sqs_is_known_by_its_parameter_or_a_header() {
    let cluster = cluster(1, &[]).await;
    let call = async |http: &Http, action: &str, request: Value| {
        let http = http.header("x-amz-target", &format!("AmazonSQS.{action}"));
        http.json("POST", "/", request).await.json(200)
    };
    let http = &nodes(&cluster)[0];
    let attributes = json!({"FifoQueue": "true", "ContentBasedDeduplication": "true"});
    call(http, "CreateQueue", json!({"QueueName": "q.fifo", "Attributes": attributes})).await;
    for (header, attempt) in
        [("other", Some("a")), ("amz-sdk-invocation-id", None), ("aqueduct-request-id", None)]
    {
        let message =
            json!({"QueueUrl": "q.fifo", "MessageBody": header, "MessageGroupId": header});
        call(http, "SendMessage", message).await;
        let http = http.header(header, header);
        let request = json!({"QueueUrl": "q.fifo", "ReceiveRequestAttemptId": attempt});
        let first = call(&http, "ReceiveMessage", request.clone()).await;
        assert_eq!(first["Messages"][0]["Body"], header);
        assert_eq!(call(&http, "ReceiveMessage", request).await, first);
    }
}
