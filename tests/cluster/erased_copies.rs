//! One erasure reaches results, Django's records, forwarded dead letters, schedules and the texts of failures.

use std::time::Duration;

use aqueduct::client::{Client, Handlers, Job, JobError, Options, QueueOptions};
use aqueduct::types::Name;
use serde_json::{Value, json};

use crate::filters::steps::{includes, order, publish, run, until, words};
use crate::support::{Cluster, SOON, both, cluster, secured_cluster};

/// Erases after a dry run that must count the same, and checks the answer.
async fn erase(cluster: &Cluster, arguments: &str, expected: Value) -> Value {
    let mut answer = Value::Null;
    for flag in ["--dry-run", "--yes"] {
        answer = run(cluster, &format!("events erase {arguments} {flag}")).await.remove(0);
        assert!(includes(&answer, &expected), "{arguments} {flag}: {answer:#}");
    }
    answer
}

async fn left(cluster: &Cluster, channel: &str) -> Vec<u64> {
    order(&run(cluster, &format!("events ls {channel}")).await)
}

fn stored(kind: &str, subject: &str, job: &str) -> Value {
    json!({"type": format!("aqueduct.{kind}"), "subject": subject, "aqueductjob": job, "data": "x"})
}

fn with_key(mut event: Value, key: &str) -> Value {
    event["partitionkey"] = key.into();
    event
}

/// The queue `q` with results, whose jobs `a` and `b` have the keys `ann` and `bob`.
async fn queue() -> Cluster {
    let cluster = secured_cluster(1, "").await;
    run(&cluster, "channel create q").await;
    run(&cluster, "channel create q.results --qos keep_last=true").await;
    run(&cluster, "proxy create q workers").await;
    run(&cluster, "pub q x --key ann --id a").await;
    run(&cluster, "pub q x --key bob --id b").await;
    cluster
}

#[tokio::test]
async fn results_are_found_by_the_id_of_their_job_or_by_its_key() {
    let cluster = queue().await;
    let results = [
        stored("progress", "a.progress", "q/1"),
        stored("progress", "a.progress", "q/1"),
        stored("result", "a", "q/1"),
        with_key(stored("failure", "gone", "q/0"), "ann"),
        stored("result", "b", "q/2"),
        with_key(stored("progress", "a.progress", "q/0"), "bob"),
    ];
    publish(&cluster, "q.results", results).await;
    run(&cluster, "channel create shared --qos keep_last=true").await;
    let shared = [stored("result", "a", "q/1"), with_key(stored("result", "a", "other/1"), "ann")];
    publish(&cluster, "shared", shared).await;

    erase(&cluster, "q --key ann", json!({"erased": 1, "results": 5})).await;
    assert_eq!(left(&cluster, "q.results").await, [5, 6]);
    assert_eq!(left(&cluster, "shared").await, [2]);
    erase(&cluster, "q --filter \"id = 'b'\"", json!({"erased": 1, "results": 1})).await;
    assert_eq!(left(&cluster, "q.results").await, [6]);
}

#[tokio::test]
async fn the_result_of_a_rust_worker_is_found_after_its_job_has_left_the_history() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "channel create q --qos history_events=0").await;
    let client = Client::connect(Options::new(cluster.local.servers())).await.unwrap();
    let options = QueueOptions::default().keep_results(Duration::from_secs(3600));
    let queue = client.queue(Name::new("q").unwrap(), options);
    queue.ensure().await.unwrap();
    run(&cluster, "pub q x --key ann").await;
    async fn handle(_: Job) -> Result<String, JobError> {
        Ok("done".into())
    }
    let work = queue.worker().until_empty().run_handlers(Handlers::new().otherwise(handle));
    tokio::time::timeout(SOON, work).await.unwrap().unwrap();
    erase(&cluster, "q --key ann", json!({"erased": 0, "results": 1})).await;
}

#[tokio::test]
async fn the_answer_names_results_that_nothing_leads_to_any_more() {
    let cluster = queue().await;
    publish(&cluster, "q.results", [stored("result", "gone", "q/0")]).await;
    let answer = erase(&cluster, "q --key ann", json!({"results": 0})).await;
    assert!(answer["not_reached"].to_string().contains("have left the history"), "{answer}");
}

#[tokio::test]
async fn a_record_of_django_leads_to_the_result_of_a_task_that_is_gone() {
    let cluster = secured_cluster(1, "").await;
    run(&cluster, "channel create tasks.default").await;
    run(&cluster, "channel create tasks._results --qos keep_last=true").await;
    let record = |id: &str, queue: &str, to: &str| {
        let data = json!({"id": id, "path": "app.mail", "queue": queue, "priority": 0, "call": {"args": [to]}});
        json!({"type": "aqueduct.django.record", "subject": format!("{id}.record"), "data": data})
    };
    let events = [
        record("a", "default", "ann"),
        stored("result", "a", "tasks.default/1"),
        record("b", "default", "bob"),
        record("c", "other", "ann"),
    ];
    publish(&cluster, "tasks._results", events).await;
    let arguments = "tasks.default --filter \"data.args[0] = 'ann'\"";
    erase(&cluster, arguments, json!({"erased": 0, "results": 2})).await;
    assert_eq!(left(&cluster, "tasks._results").await, [3, 4]);
}

#[tokio::test]
async fn forwarded_dead_letters_go_and_other_events_of_their_channel_stay() {
    let cluster = queue().await;
    run(&cluster, "channel create failed").await;
    run(&cluster, "proxy create failed review").await;
    run(&cluster, "channel create other").await;
    for channel in ["q", "other"] {
        run(&cluster, &format!("proxy create {channel} mail --qos dead_letter_channel=failed"))
            .await;
        run(&cluster, &format!("pub {channel} x --key ann")).await;
    }
    run(&cluster, "pub failed x --key ann").await;
    run(&cluster, "jobs give-up other mail 1").await;
    run(&cluster, "jobs give-up q mail 3").await;
    run(&cluster, "jobs give-up failed review 3").await;
    let expected = json!({"erased": 2, "forwarded": 2});
    let counted = run(&cluster, "events erase q --key ann --dry-run").await.remove(0);
    assert!(includes(&counted, &expected), "{counted:#}");

    // The copies lack the default id that this filter names.
    erase(&cluster, "q --filter \"id = '3'\"", json!({"erased": 1, "forwarded": 2})).await;
    assert_eq!(left(&cluster, "failed").await, [1, 2]);
    assert_eq!(left(&cluster, "failed.dead").await, [0; 0]);
}

#[tokio::test]
async fn a_schedule_whose_event_matches_is_removed() {
    let cluster = queue().await;
    for key in ["ann", "bob"] {
        run(&cluster, &format!("cron set q for-{key} @yearly x --key {key}")).await;
    }
    erase(&cluster, "q --key ann", json!({"schedules": ["for-ann"]})).await;
    erase(&cluster, "q --key ann", json!({"schedules": []})).await;
    let arguments = "q --filter \"key = 'bob'\"";
    erase(&cluster, arguments, json!({"schedules": ["for-bob"]})).await;
}

#[tokio::test]
async fn results_that_the_caller_may_not_erase_stay_and_are_named() {
    let cluster = queue().await;
    publish(&cluster, "q.results", [with_key(stored("result", "a", "q/1"), "ann")]).await;
    let manager = cluster.add_user("manager", &["--manage", "q"]).await;
    let said = both(&cluster.run_as(&manager, &words("events erase q --key ann")).await);
    assert!(said.contains("lack the right `manage`") && !said.contains("q.results"), "{said}");

    run(&cluster, "qos set q.results deletion_protection=true").await;
    let answer = erase(&cluster, "q --key ann", json!({"results": 0})).await;
    assert!(answer["not_reached"].to_string().contains("has deletion_protection"), "{answer}");
    run(&cluster, "qos set q.results allow_erasure=true").await;
    erase(&cluster, "q --key ann", json!({"results": 1})).await;
}

#[tokio::test]
async fn an_error_of_the_filter_shows_no_value_to_a_user_who_may_not_read() {
    let cluster = secured_cluster(1, "").await;
    publish(&cluster, "default", [json!({"data": {"iban": "secret"}})]).await;
    let manager = cluster.add_user("manager", &["--manage", "default"]).await;
    let line = words("events erase default --filter \"data.iban > 1\" --dry-run");
    assert!(both(&cluster.run(&line).await).contains("secret"));
    let said = both(&cluster.run_as(&manager, &line).await);
    assert!(said.contains("the filter fails") && !said.contains("secret"), "{said}");
}

#[tokio::test]
async fn an_erasure_deletes_the_reason_of_a_proxy_without_a_consumer() {
    let cluster = queue().await;
    let pulled = run(&cluster, "pull q --name workers --batch 1 --ack manual --lease 10m").await;
    let token = pulled[0]["token"].as_str().unwrap();
    run(&cluster, &format!("nack q workers {token} --give-up no-mailbox")).await;
    until(&cluster, "proxy show q workers", json!({"pending": 1})).await;
    let is_quoted = async || both(&cluster.run(&["explain", "q"]).await).contains("no-mailbox");
    assert!(is_quoted().await);
    erase(&cluster, "q --key ann", json!({"erased": 1, "dead_letters": 1})).await;
    assert!(!is_quoted().await);
}

#[tokio::test]
async fn an_erasure_of_many_jobs_with_results_goes_on_over_several_commands() {
    const COUNT: usize = 17_000;
    let cluster = queue().await;
    run(&cluster, &format!("pub q x --key ann --count {COUNT} --quiet")).await;
    let last = COUNT + 2;
    publish(&cluster, "q.results", [stored("result", &last.to_string(), &format!("q/{last}"))])
        .await;
    erase(&cluster, "q --key ann", json!({"erased": COUNT + 1, "results": 1})).await;
    assert_eq!(left(&cluster, "q").await, [2]);
}

/// Whether the cluster takes the progress of a job, on a lane.
async fn takes_progress(cluster: &Cluster, job: &str) -> bool {
    let line =
        format!("pub q.results x --type aqueduct.progress --subject p --field aqueductjob={job}");
    let output = cluster.run(&words(&line)).await;
    let said = both(&output);
    assert!(output.status.success() || said.contains("was erased"), "{said}");
    output.status.success()
}

#[tokio::test]
async fn only_an_erased_job_can_store_no_progress_even_if_it_has_left_the_history() {
    for has_history in [true, false] {
        let cluster = queue().await;
        if !has_history {
            run(&cluster, "qos set q history_events=0 --yes").await;
        }
        run(&cluster, "pub q x --key cy").await;
        run(&cluster, "jobs give-up q workers 3").await;
        assert!(takes_progress(&cluster, "q/1").await);
        erase(&cluster, "q --key ann", json!({"erased": 1})).await;
        assert!(!takes_progress(&cluster, "q/1").await);
        assert!(takes_progress(&cluster, "q/2").await);
        assert!(takes_progress(&cluster, "q/3").await);
    }
}

#[tokio::test]
async fn a_job_that_runs_during_its_erasure_leaves_no_progress_and_no_failure() {
    static IS_ERASED: tokio::sync::Notify = tokio::sync::Notify::const_new();
    async fn handle(job: Job) -> Result<String, JobError> {
        job.progress(&"before");
        IS_ERASED.notified().await;
        job.progress(&"after");
        Err(JobError::give_up("no mailbox"))
    }
    let cluster = cluster(1, &[]).await;
    let client = Client::connect(Options::new(cluster.local.servers())).await.unwrap();
    let options = QueueOptions::default().keep_results(Duration::from_secs(3600));
    let queue = client.queue(Name::new("q").unwrap(), options);
    queue.ensure().await.unwrap();
    run(&cluster, "pub q x --key ann").await;
    let work = queue.worker().until_empty().run_handlers(Handlers::new().otherwise(handle));
    let erasure = async {
        run(&cluster, "sub q.results --from all --max 1").await;
        erase(&cluster, "q --key ann", json!({"erased": 1, "results": 1})).await;
        IS_ERASED.notify_one();
    };
    let (worked, ()) = tokio::join!(tokio::time::timeout(SOON, work), erasure);
    worked.unwrap().unwrap();
    assert_eq!(left(&cluster, "q.results").await, [0; 0]);
}

#[tokio::test]
async fn results_are_found_in_the_channel_of_another_queue() {
    let cluster = queue().await;
    run(&cluster, "channel create x").await;
    run(&cluster, "channel create x.results --qos keep_last=true").await;
    let results = ["q/1", "x/1"].map(|job| with_key(stored("result", "a", job), "ann"));
    publish(&cluster, "x.results", results).await;
    erase(&cluster, "q --key ann", json!({"erased": 1, "results": 1})).await;
    assert_eq!(left(&cluster, "x.results").await, [2]);
}

#[tokio::test]
async fn a_copy_of_unknown_origin_goes_only_with_its_original() {
    let cluster = queue().await;
    run(&cluster, "channel create failed").await;
    run(&cluster, "proxy create failed review").await;
    run(&cluster, "channel create other").await;
    for (channel, seq) in [("other", 1), ("q", 3)] {
        run(&cluster, &format!("proxy create {channel} mail --qos dead_letter_channel=failed"))
            .await;
        run(&cluster, &format!("pub {channel} x --key ann")).await;
        run(&cluster, &format!("jobs give-up {channel} mail {seq}")).await;
    }
    run(&cluster, "jobs give-up failed review 1").await;
    run(&cluster, "jobs give-up failed review 2").await;
    // The origins go with the channel, and its dead letters stay.
    run(&cluster, "channel rm failed --yes").await;
    run(&cluster, "channel create failed").await;
    let answer = erase(&cluster, "q --key ann", json!({"forwarded": 1})).await;
    assert!(answer["not_reached"].to_string().contains("of unknown origin"), "{answer}");
    assert_eq!(left(&cluster, "failed.dead").await, [1]);
}

#[tokio::test]
async fn the_hint_for_malformed_json_names_a_filter_that_works() {
    let cluster = cluster(1, &[]).await;
    let bodies = [r#"{"customer": "c-17"}"#, r#"{"customer": "c-17", "total": NaN}"#];
    for body in bodies {
        assert!(cluster.run(&["pub", "default", body]).await.status.success());
    }
    let line = words("events erase default --filter \"data.customer = 'c-17'\" --yes");
    let said = both(&cluster.run(&line).await);
    assert!(said.contains("data LIKE '%c-17%'") && !said.contains("data.customer ="), "{said}");
    erase(&cluster, "default --filter \"data LIKE '%c-17%'\"", json!({"erased": 1})).await;
}

#[tokio::test]
async fn the_dead_letters_and_results_of_a_removed_channel_are_erased() {
    let cluster = queue().await;
    run(&cluster, "jobs give-up q workers 1").await;
    run(&cluster, "jobs give-up q workers 2").await;
    let results = [stored("failure", "a", "q/1"), stored("failure", "b", "q/2")];
    publish(&cluster, "q.results", results).await;
    run(&cluster, "channel rm q --yes").await;
    let expected = json!({"erased": 0, "dead_letters": 1, "results": 1});
    erase(&cluster, "q --key ann", expected.clone()).await;
    assert_eq!(left(&cluster, "q.dead").await, [2]);
    assert_eq!(left(&cluster, "q.results").await, [2]);
    erase(&cluster, "q --filter \"id = 'b'\"", expected).await;

    let mistyped = cluster.run(&words("events erase qq --key ann --yes")).await;
    assert!(!mistyped.status.success() && both(&mistyped).contains("'qq'"), "{}", both(&mistyped));
}
