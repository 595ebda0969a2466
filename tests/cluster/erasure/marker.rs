//! A marker passes through every feature that can store or quote an event. After one erasure, no
//! answer, backup or file has it. A new feature of that kind needs a step here.

use std::fs;
use std::time::Duration;

use aqueduct::client::{Client, Handlers, Job, JobError, Options, QueueOptions};
use aqueduct::types::Name;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::process::Command;

use super::search::{KEY, Search, mark};
use crate::filters::steps::{fails, ledger, run, until};
use crate::http::client::Http;
use crate::real_clients::{packages, tools};
use crate::support::{CLIENT_TOKEN, Cluster, SOON, both, cluster, output_in_time, secured_cluster};
use crate::webhooks::receiver::{Receiver, Reply, status};

const SETTINGS: &str = "erase_within = \"10s\"\nballast = 0\nwebhook_allow = [\"127.0.0.1\"]\n";
const ORDERS: &str = "/v1/channels/orders";

/// An event of the person, with the marker in every field that an erasure removes. Its type is `name`.
fn event(name: &str) -> Value {
    let marked = |field: &str| mark(&format!("{name}-{field}"));
    json!({
        "specversion": "1.0", "type": name, "partitionkey": KEY, "id": marked("id"),
        "source": marked("source"), "subject": marked("subject"), "note": marked("attribute"),
        "data": {"note": marked("body")},
    })
}

/// An event of another key, which must stay.
fn other_event(name: &str) -> Value {
    json!({
        "specversion": "1.0", "type": name, "partitionkey": "other", "id": format!("kept-{name}"),
        "source": "/shop", "subject": format!("kept-{name}"), "data": "kept",
    })
}

/// One node, and the steps that use its channel `orders`.
struct Node {
    cluster: Cluster,
    http: Http,
    _settings: Option<NamedTempFile>,
}

impl Node {
    /// A node without tokens, at which SQS needs no signature.
    async fn open() -> Node {
        let settings = NamedTempFile::new().unwrap();
        fs::write(&settings, SETTINGS).unwrap();
        let cluster = cluster(1, &["--config", settings.path().to_str().unwrap()]).await;
        let http = Http::new(&cluster.local.http_addrs()[0]);
        Node { cluster, http, _settings: Some(settings) }
    }

    async fn secured(settings: &str) -> Node {
        let cluster = secured_cluster(1, &format!("{SETTINGS}{settings}")).await;
        let http = Http::new(&cluster.local.http_addrs()[0]).token(CLIENT_TOKEN);
        Node { cluster, http, _settings: None }
    }

    fn search<'a>(&'a self, events: &'a [&'a str]) -> Search<'a> {
        Search { cluster: &self.cluster, http: &self.http, events }
    }

    async fn run(&self, line: &str) -> Vec<Value> {
        run(&self.cluster, line).await
    }

    async fn post(&self, path: &str, body: Value) -> Value {
        self.http.json("POST", &format!("{ORDERS}/{path}"), body).await.json(200)
    }

    async fn publish(&self, event: Value) -> Value {
        let http = self.http.header("content-type", "application/cloudevents+json");
        let answer = http.send("POST", &format!("{ORDERS}/events"), event.to_string()).await;
        answer.json(200)["accepted"][0].clone()
    }

    /// Publishes the person's event `name` for a new proxy of that name, and returns its sequence.
    async fn job(&self, name: &str, flags: &str) -> Value {
        self.run(&format!("proxy create orders {name} --type {name} {flags}")).await;
        self.publish(event(name)).await["seq"].clone()
    }

    /// Takes a proxy's next job, and returns its token.
    async fn take(&self, proxy: &str) -> Value {
        let request = json!({"max": 1, "wait_ms": 20_000, "lease_ms": 600_000});
        let pulled = self.post(&format!("proxies/{proxy}/pull"), request).await;
        assert!(pulled["deliveries"][0].is_object(), "{proxy} has no job: {pulled}");
        pulled["deliveries"][0]["token"].clone()
    }

    /// Settles a job with the marked reason and stack trace of `name`. Returns whether that counted.
    async fn settle(&self, proxy: &str, name: &str, mut verdict: Value) -> bool {
        verdict["reason"] = mark(&format!("{name}-reason")).into();
        verdict["stack_trace"] = mark(&format!("{name}-trace")).into();
        self.post(&format!("proxies/{proxy}/settle"), verdict).await["results"][0]["ok"] == true
    }

    async fn give_up(&self, proxy: &str, name: &str) {
        assert!(self.settle(proxy, name, json!({"give_up": [self.take(proxy).await]})).await);
    }

    async fn nack(&self, proxy: &str, delay_ms: u64) {
        let verdict = json!({"nack": [self.take(proxy).await], "delay_ms": delay_ms});
        assert!(self.settle(proxy, proxy, verdict).await);
    }

    async fn sqs(&self, action: &str, request: Value) -> Value {
        let http = self.http.header("x-amz-target", &format!("AmazonSQS.{action}"));
        http.json("POST", "/", request).await.json(200)
    }

    async fn erase(&self) {
        self.run(&format!("events erase orders --key {KEY}")).await;
    }

    /// Requires that the answer of a route has this text.
    async fn still_has(&self, path: &str, text: &str) {
        let answer = self.http.get(&format!("/v1/channels/{path}")).await.json(200).to_string();
        assert!(answer.contains(text), "{path} has lost {text}: {answer}");
    }
}

async fn handle(job: Job) -> Result<String, JobError> {
    match job.event.event_type() {
        Some("result") => {
            job.progress(&mark("result-progress"));
            Ok(mark("result-value"))
        }
        Some("failure") => Err(JobError::give_up(mark("failure-reason"))),
        _ => Ok("kept".into()),
    }
}

/// A worker stores a result, progress and a failure.
async fn store_results(node: &Node) {
    let client = Client::connect(Options::new(node.cluster.local.servers())).await.unwrap();
    let options = QueueOptions::default().keep_results(Duration::from_secs(3600));
    let queue = client.queue(Name::new("orders").unwrap(), options);
    queue.ensure().await.unwrap();
    for event in [event("result"), event("failure"), other_event("done")] {
        node.publish(event).await;
    }
    let work = queue.worker().until_empty().run_handlers(Handlers::new().otherwise(handle));
    tokio::time::timeout(SOON, work).await.unwrap().unwrap();
    until(&node.cluster, "channel show orders.results", json!({"last_seq": 4})).await;
}

/// Jobs fail, and then wait, succeed, or become letters that stay, are replayed or are forwarded.
async fn fail_jobs(node: &Node) {
    node.job("retrying", "").await;
    node.nack("retrying", 600_000).await;

    node.job("recovered", "").await;
    node.nack("recovered", 1).await;
    node.post("proxies/recovered/settle", json!({"ack": [node.take("recovered").await]})).await;

    node.job("dead", "").await;
    node.give_up("dead", "dead").await;
    node.publish(other_event("dead")).await;
    node.post("proxies/dead/settle", json!({"give_up": [node.take("dead").await]})).await;

    let seq = node.job("abandoned", "").await;
    let request = json!({"seqs": [seq], "reason": mark("abandoned-reason")});
    node.post("proxies/abandoned/jobs/give-up", request).await;

    node.job("replayed", "").await;
    node.give_up("replayed", "replayed").await;
    ledger(&node.cluster, "orders", "replayed", json!({"dead_lettered": 1})).await;
    node.run(&format!("dead replay orders --reason {}", mark("replayed-reason"))).await;
    node.take("replayed").await;

    node.run("channel create failed").await;
    node.run("proxy create failed inspect").await;
    node.job("forwarded", "--qos dead_letter_channel=failed").await;
    node.give_up("forwarded", "forwarded").await;
    node.publish(other_event("forwarded")).await;
    node.post("proxies/forwarded/settle", json!({"give_up": [node.take("forwarded").await]})).await;
    until(&node.cluster, "channel show failed", json!({"last_seq": 2})).await;
}

/// Jobs are cancelled by their ids and subjects, of which the cluster keeps a record.
async fn cancel_jobs(node: &Node) {
    node.job("cancelled", "").await;
    node.run(&format!("jobs cancel orders cancelled --id {}", mark("cancelled-id"))).await;
    node.job("withdrawn", "").await;
    let request = json!({"id": mark("withdrawn-id"), "subject": mark("withdrawn-subject")});
    node.post("proxies/withdrawn/jobs/cancel", request).await;
    node.publish(event("forgotten")).await;
    node.run(&format!("subjects cancel orders {} --pending", mark("forgotten-subject"))).await;
}

/// Events come from a supplier with a delay, as a duplicate, and from a schedule, a transaction and SQS.
async fn publish_in_other_ways(node: &Node) {
    let mut delayed = event("delayed");
    delayed["aqstartms"] = 4_102_444_800_000_u64.into();
    node.publish(delayed).await;

    let mut unique = event("unique");
    node.publish(unique.clone()).await;
    unique["id"] = mark("duplicate-id").into();
    assert_eq!(node.publish(unique).await["duplicate"], true);

    let [body, subject, note] =
        ["body", "subject", "attribute"].map(|field| mark(&format!("schedule-{field}")));
    let flags = format!("--key {KEY} --subject {subject} --field note={note}");
    node.run(&format!("cron set orders digest @yearly {body} {flags}")).await;
    node.run("cron run orders digest").await;
    node.run("cron set orders others @yearly kept --key other").await;

    node.job("saga", "").await;
    let transaction = json!({
        "id": mark("transaction-id"),
        "ack": [{"channel": "orders", "proxy": "saga", "token": node.take("saga").await}],
        "publish": [{"channel": "orders", "event": event("successor")}],
    });
    node.http.json("POST", "/v1/transactions", transaction).await.json(200);

    node.sqs("CreateQueue", json!({"QueueName": "orders"})).await;
    let message = json!({
        "QueueUrl": "orders", "MessageGroupId": KEY, "MessageBody": mark("sqs-body"),
        "MessageDeduplicationId": mark("sqs-id"),
        "MessageAttributes": {"note": {"DataType": "String", "StringValue": mark("sqs-attribute")}},
    });
    node.sqs("SendMessage", message).await;
    let receive = json!({"QueueUrl": "orders", "WaitTimeSeconds": 20, "VisibilityTimeout": 600});
    assert_eq!(node.sqs("ReceiveMessage", receive).await["Messages"][0]["Body"], mark("sqs-body"));
}

/// The error of a filter and the answer of a webhook quote an event.
async fn quote_events(node: &Node) {
    node.job("filtered", "--filter \"data.note > 1\"").await;
    ledger(&node.cluster, "orders", "filtered", json!({"filter_errors": 1})).await;

    let body: &str = mark("webhook-answer").leak();
    let receiver = Receiver::start(move |_, _| Reply { body, ..status(500) }).await;
    node.job("webhook", &format!("--webhook {} --max-deliveries 1", receiver.url)).await;
    ledger(&node.cluster, "orders", "webhook", json!({"dead_lettered": 1})).await;
}

#[tokio::test]
async fn one_erasure_removes_a_key_from_every_feature_of_a_queue() {
    let node = Node::open().await;
    let qos = "index_keys=true,job_history=true,retention=forever,keep_last=true,on_same_subject=keep_first";
    node.run(&format!("channel create orders --qos {qos}")).await;
    store_results(&node).await;
    node.job("running", "").await;
    let running = node.take("running").await;
    fail_jobs(&node).await;
    cancel_jobs(&node).await;
    quote_events(&node).await;
    publish_in_other_ways(&node).await;
    node.run("pub orders kept --key other --lane shop").await;

    let events = "result failure running retrying recovered dead abandoned replayed forwarded \
        cancelled withdrawn forgotten filtered webhook delayed unique saga successor";
    let texts = "key result-progress result-value failure-reason retrying-reason retrying-trace \
        dead-reason dead-trace abandoned-reason webhook-answer schedule-body schedule-subject \
        schedule-attribute sqs-body sqs-attribute";
    let events = Vec::from_iter(events.split(' '));
    let search = node.search(&events);
    let failed = search.finds(&Vec::from_iter(texts.split(' '))).await;
    assert!(!failed.iter().any(|route| route.contains("{channel}")), "only errors from {failed:?}");

    node.erase().await;
    // A worker that still has the job quotes it after the erasure.
    assert!(!node.settle("running", "late", json!({"nack": [running]})).await);
    search.finds_nothing().await;

    node.still_has("orders/keys/other", "kept-done").await;
    node.still_has("orders/subjects", "kept-done").await;
    node.still_has("orders.results/subjects", "kept-done").await;
    node.still_has("orders.dead/events", "kept-dead").await;
    node.still_has("failed/events", "kept-forwarded").await;
    node.still_has("orders/schedules", "others").await;
    let waiting = node.run("pull orders --name workers --batch 100").await;
    assert_eq!(waiting.len(), 3, "the other key has three pending jobs: {waiting:?}");
    node.cluster.audit().await;
}

#[tokio::test]
async fn one_erasure_removes_a_key_from_sealed_pages_and_from_replays_of_them() {
    let node = Node::secured("event_records_max = 1000\n").await;
    node.run("channel create orders --qos index_keys=true,retention=forever").await;
    node.publish(event("sealed")).await;
    node.job("replayed", "").await;
    node.give_up("replayed", "replayed").await;
    node.job("waiting", "").await;
    node.run("pub orders kept --key other --type filler --count 2600 --quiet").await;
    until(&node.cluster, "channel show orders", json!({"records": {"on_disk": 2048}})).await;
    assert_eq!(node.run("dead replay orders --all").await[0]["replayed"], 1);

    let search = node.search(&["sealed", "replayed", "waiting"]);
    search.finds(&["key"]).await;
    node.erase().await;
    search.finds_nothing().await;
    node.still_has("orders/events/4", "filler").await;
    node.cluster.audit().await;
}

#[tokio::test]
async fn a_webhooks_answer_that_comes_after_the_erasure_is_neither_kept_nor_logged() {
    let node = Node::secured("").await;
    node.run("channel create orders").await;
    let body: &str = mark("late-answer").leak();
    let after = Duration::from_secs(8);
    let receiver = Receiver::start(move |_, _| Reply { body, after, ..status(429) }).await;
    node.job("late", &format!("--webhook {}", receiver.url)).await;
    receiver.after(1).await;

    let search = node.search(&["late"]);
    node.erase().await;
    let webhook = format!("{ORDERS}/proxies/late/webhook");
    let failed = async || node.http.send("GET", &webhook, "").await.json(200)["failed"].clone();
    assert_eq!(failed().await, 0, "the answer has come before the erasure");
    let answered = async {
        while failed().await == 0 {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(SOON, answered).await.expect("the answer comes");
    search.finds_nothing().await;
}

#[tokio::test]
async fn an_erased_key_stays_neither_at_an_idle_proxy_nor_in_the_records_of_refusals() {
    let node = Node::secured("").await;
    node.run("channel create orders --qos index_keys=true,deletion_protection=true").await;
    node.run("proxy create orders idle").await;
    node.publish(event("idle")).await;
    let pulled = node.run("pull orders --name idle --ack manual --lease 10m").await;
    let token = pulled[0]["token"].as_str().unwrap();
    node.run(&format!("nack orders idle {token} --give-up {}", mark("idle-reason"))).await;
    ledger(&node.cluster, "orders", "idle", json!({"dead_lettered": 1, "clients": 0})).await;

    let token = node.cluster.add_user("stranger", &["--consume", "default"]).await;
    let stranger = Http::new(&node.cluster.local.http_addrs()[0]).token(&token);
    let subject = format!("subjects/{}", mark("idle-subject"));
    for (method, path, body) in [
        ("GET", format!("keys/{KEY}"), Value::Null),
        ("GET", format!("explain?id={}", mark("idle-id")), Value::Null),
        ("GET", subject.clone(), Value::Null),
        ("DELETE", subject, Value::Null),
        ("POST", "events/erase".into(), json!({"key": KEY})),
        ("POST", "events/erase".into(), json!({"filter": format!("partitionkey = '{KEY}'")})),
        ("POST", "proxies/idle/jobs/cancel".into(), json!({"id": mark("idle-id")})),
    ] {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        stranger.send(method, &format!("{ORDERS}/{path}"), body).await.json(403);
    }
    fails(&node.cluster, &format!("pub orders x --key {KEY} --expect 0"), 3, "version").await;
    fails(&node.cluster, &format!("events erase orders --key {KEY}"), 3, "allow_erasure").await;
    node.run("qos set orders allow_erasure=true").await;

    let search = node.search(&["idle"]);
    search.finds(&["key", "idle-reason"]).await;
    node.erase().await;
    search.finds_nothing().await;
}

#[tokio::test]
async fn one_erasure_removes_a_key_from_spent_jobs_although_it_makes_room_for_their_letters() {
    let node = Node::open().await;
    node.run("channel create orders --qos index_keys=true").await;
    node.run("proxy create orders w --max-deliveries 1").await;
    node.run("pub orders x --count 99999 --quiet").await;
    let fail = "sub orders --name w --ack nack --prefetch 4096 --max 99999 --raw";
    assert!(node.cluster.run(&Vec::from_iter(fail.split(' '))).await.status.success());
    ledger(&node.cluster, "orders", "w", json!({"dead_lettered": 99_999})).await;
    for name in ["dead", "spent"] {
        node.publish(event(name)).await;
        node.give_up("w", name).await;
    }
    node.publish(other_event("spent")).await;
    node.post("proxies/w/settle", json!({"give_up": [node.take("w").await]})).await;
    node.cluster.until("two are spent", |status| status["letter_warnings"][0]["spent"] == 2).await;

    let search = node.search(&["dead", "spent"]);
    search.finds(&["key", "dead-reason", "spent-reason"]).await;
    node.erase().await;
    search.finds_nothing().await;
    ledger(&node.cluster, "orders", "w", json!({"pending": 0})).await;
    node.still_has("orders.dead/events?from=last:1", "kept-spent").await;
}

#[tokio::test]
async fn one_erasure_removes_the_tasks_of_django_with_their_records_and_results() {
    let Some(python) = tools::python_program("python") else { return };
    let node = Node::open().await;
    let mut django = Command::new(python);
    django.arg("-B").arg(packages::source("tests/cluster/erasure/django_site.py"));
    django.arg(&node.cluster.local.http_addrs()[0]).args([mark("argument"), "kept".into()]);
    django.env("PYTHONPATH", packages::source("sdk/python/src"));
    let output = output_in_time(django).await;
    assert!(output.status.success(), "{}", both(&output));

    let search = node.search(&[]);
    search.finds(&["argument", "argument-value", "argument-error"]).await;
    // A task has no key.
    let filter = format!("data.args[0] = '{}'", mark("argument"));
    node.run(&format!("events erase tasks.default --filter \"{filter}\"")).await;
    search.finds_nothing().await;
    for text in ["kept-value", "kept-error", "aqueduct.django.record"] {
        node.still_has("tasks._results/subjects", text).await;
    }
}
