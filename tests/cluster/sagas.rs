//! Jobs that append with an expected version, and the Rust client's erasure.

use aqueduct::client::{
    AdminError, Client, EraseOptions, Erasure, Job, JobError, Options, SubscribeOptions,
    Transaction,
};
use aqueduct::types::{Code, Event, Start};
use serde_json::json;

use crate::access::connections::name;
use crate::filters::steps::{ledger, publish, run};
use crate::support::{Cluster, SOON, cluster};

async fn accounts() -> (Cluster, Client) {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "channel create accounts --qos index_keys=true,retention=forever").await;
    run(&cluster, "proxy create default w --from all").await;
    let client = Client::connect(Options::new(cluster.local.servers())).await.unwrap();
    (cluster, client)
}

fn jobs() -> SubscribeOptions {
    SubscribeOptions::durable(name("w")).from(Start::All)
}

fn entry(body: impl ToString) -> Event {
    Event::of_body(body.to_string()).with_key("ada")
}

#[tokio::test]
async fn jobs_that_race_for_a_key_each_append_once_to_the_version_that_they_have_read() {
    let (cluster, client) = accounts().await;
    run(&cluster, "pub default job --count 12").await;
    let reader = client.clone();
    let handler = move |job: Job| {
        let client = reader.clone();
        async move {
            let version = client.key_version(&name("accounts"), "ada").await?;
            job.publish_expecting(name("accounts"), &entry(version), version)?;
            Ok::<(), JobError>(())
        }
    };
    let worker = tokio::spawn(client.worker(name("default"), jobs()).concurrency(6).run(handler));
    ledger(&cluster, "default", "w", json!({"acked": 12})).await;
    worker.abort();
    let read = client.key_events(&name("accounts"), "ada").await.unwrap();
    let bodies = Vec::from_iter(read.iter().map(|stored| stored.event.body()));
    assert_eq!(bodies, Vec::from_iter((0..12).map(|version: u64| version.to_string())));
}

#[tokio::test]
async fn a_job_that_always_conflicts_publishes_nothing_and_its_dead_letter_says_why() {
    let (cluster, client) = accounts().await;
    run(&cluster, "qos set default --proxy w max_deliveries=3 redelivery_delay=1h").await;
    run(&cluster, "pub default job").await;
    let handler = |job: Job| async move {
        job.publish(name("accounts"), &Event::of_body("plain").with_key("bob"))?;
        job.publish_expecting(name("accounts"), &entry("late"), 7)?;
        Ok::<(), JobError>(())
    };
    let worker = tokio::spawn(client.worker(name("default"), jobs()).run(handler));
    ledger(&cluster, "default", "w", json!({"acked": 0, "dead_lettered": 1})).await;
    worker.abort();
    let letter = run(&cluster, "dead ls default").await.remove(0).to_string();
    assert!(letter.contains("version conflict: publish[1]: the key has version 0"), "{letter}");
    assert_eq!(client.key_version(&name("accounts"), "bob").await.unwrap(), 0);
}

#[tokio::test]
async fn a_second_commit_of_a_job_is_a_repeat_or_too_late_but_no_conflict() {
    let (cluster, client) = accounts().await;
    run(&cluster, "pub default job").await;
    let mut puller = client.puller(name("default"), jobs()).await.unwrap();
    let delivery = puller.fetch(1, SOON).await.unwrap().remove(0);
    let token = puller.settler().token(&delivery).unwrap();
    let step = |id: &str| {
        let mut step = Transaction::with_id(id);
        step.ack(token).publish_expecting(name("accounts"), entry("paid").encode().unwrap(), 0);
        step
    };
    assert!(!client.transact(&step("first")).await.unwrap().repeated);
    assert!(client.transact(&step("first")).await.unwrap().repeated);
    let late = client.transact(&step("second")).await.unwrap_err();
    assert_eq!((late.rejection.code, late.conflict), (Code::AlreadySettled, None));
}

#[tokio::test]
async fn the_client_erases_by_key_and_by_filter_and_fails_for_what_it_may_have_left() {
    let (cluster, client) = accounts().await;
    let event = |key: &str, n| json!({"partitionkey": key, "data": {"n": n}});
    let events = [("ada", json!(1)), ("ada", json!(2)), ("bob", json!(3)), ("eve", json!("x"))];
    publish(&cluster, "accounts", events.map(|(key, n)| event(key, n))).await;
    let (channel, ada) = (name("accounts"), Erasure::Key("ada".into()));
    let plain = EraseOptions::default();

    let counted = client.erase(&channel, &ada, EraseOptions { dry_run: true, ..plain }).await;
    assert_eq!(counted.unwrap().erased, 2);
    assert_eq!(client.erase(&channel, &ada, plain).await.unwrap().erased, 2);
    assert_eq!(client.key_version(&channel, "ada").await.unwrap(), 0);

    let typo = Erasure::Filter("data.m = 3".into());
    assert!(matches!(client.erase(&channel, &typo, plain).await, Err(AdminError::Refused(_))));
    let found = client.erase(&channel, &typo, EraseOptions { if_any: true, ..plain }).await;
    assert_eq!(found.unwrap().erased, 0);

    let failing = Erasure::Filter("data.n + 1 = 4".into());
    let error = client.erase(&channel, &failing, plain).await.unwrap_err().to_string();
    assert!(error.contains("the filter fails"), "{error}");
    assert_eq!(client.key_version(&channel, "bob").await.unwrap(), 0);
}
