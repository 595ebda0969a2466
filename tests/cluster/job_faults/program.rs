//! The Rust program of the suite of faults. Those of the other languages do the same.
//!
//! | step | what it does | its line |
//! |---|---|---|
//! | `enqueue` | enqueues the job `id` with the language's value of a `kind` | `enqueued` |
//! | `work` | works until SIGTERM, or `until_empty`. A handler prints `ran` and `value`, waits while the file `hold` exists, and returns its data | `worked` |
//! | `result` | waits for 30 s, or until the caller's own `deadline` in seconds | `value` |
//! | `status`, `cancel` | | `phase`, `was` |
//! | `await` | reads a line | `awaited` |
//!
//! A step that fails prints `error`. A value is printed as `bytes:HEX` or `json:JSON`.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

use aqueduct::client::{Client, Handlers, Job, JobError, Options, Queue, QueueOptions};
use aqueduct::types::{Event, Name};
use bytes::Bytes;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

/// The test that is this program, if the variable [`STEPS`] is set.
pub const TEST: &str = "job_faults::program::the_kinds_of_value_differ";
pub const STEPS: &str = "JOB_FAULTS_STEPS";

/// Each kind of value but `bytes`.
pub fn json_values() -> impl Iterator<Item = (&'static str, Value)> {
    [
        ("object", json!({"a": [1, 2.5], "b": "é"})),
        ("text", json!("grüß <dich>")),
        ("digits", json!("42")),
        ("empty", json!("")),
        ("number", json!(42)),
        ("long", json!(9_007_199_254_740_993_u64)),
        ("truth", json!(true)),
        ("null", Value::Null),
    ]
    .into_iter()
}

/// No kind of value is a list, so one is taken for bytes.
#[derive(Serialize)]
#[serde(untagged)]
enum Data {
    Bytes(Bytes),
    Json(Value),
}

impl Data {
    fn of(value: Value) -> Data {
        serde_json::from_value::<Vec<u8>>(value.clone())
            .map_or(Data::Json(value), |bytes| Data::Bytes(bytes.into()))
    }

    fn show(&self) -> String {
        match self {
            Data::Bytes(bytes) => format!("bytes:{bytes:x}"),
            Data::Json(value) => format!("json:{value}"),
        }
    }
}

async fn handle(job: Job, hold: Option<PathBuf>) -> Result<Data, JobError> {
    let data = Data::of(job.data()?);
    println!("{}", json!({"ran": job.event.id(), "value": data.show()}));
    while hold.as_ref().is_some_and(|file| file.exists()) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(data)
}

async fn run(queue: &Queue, step: &Value) -> Result<Value, Box<dyn Error>> {
    let id = step["id"].as_str().unwrap_or_default();
    Ok(match step["do"].as_str().unwrap_or_default() {
        "enqueue" => {
            let event = match json_values().find(|(kind, _)| step["kind"] == *kind) {
                Some((_, value)) => Event::of_json(&value)?,
                None => Event::of_body(&b"\x00\xff\n"[..]),
            };
            json!({"enqueued": queue.enqueue(&event.with_id(id)).await?.id})
        }
        "work" => {
            let mut terminated = signal(SignalKind::terminate())?;
            let hold = step["hold"].as_str().map(PathBuf::from);
            let mut worker = queue.worker().until(async move { terminated.recv().await });
            if step["until_empty"] == true {
                worker = worker.until_empty();
            }
            let handlers = Handlers::new().otherwise(move |job| handle(job, hold.clone()));
            let concurrency = serde_json::from_value(step["concurrency"].clone())?;
            worker.concurrency(concurrency).run_handlers(handlers).await?;
            json!({"worked": true})
        }
        "result" => {
            let deadline = step["deadline"].as_f64().map_or(Duration::MAX, Duration::from_secs_f64);
            let result = tokio::time::timeout(deadline, queue.result(id, Duration::from_secs(30)));
            json!({"value": Data::of(result.await??).show()})
        }
        "status" => json!({"phase": queue.status(id).await?.phase}),
        "cancel" => json!({"was": queue.cancel(id).await?}),
        _ => {
            json!({"awaited": tokio::task::spawn_blocking(|| std::io::stdin().lines().next()).await?.is_some()})
        }
    })
}

#[tokio::main]
async fn run_all(steps: Vec<Value>) {
    let variable = |name| std::env::var(name).unwrap();
    let mut options = Options::new(variable("SERVERS").split(',')).token(variable("TOKEN"));
    // Like the other clients, it stays at the first node that answers.
    options.seek_leader = false;
    let client = Client::connect(options).await.unwrap();
    let settings = QueueOptions::default().keep_results(Duration::from_secs(3600));
    let mut queues = BTreeMap::new();
    for step in steps {
        let name = Name::new(step["queue"].as_str().unwrap_or("none")).unwrap();
        let queue =
            queues.entry(name.clone()).or_insert_with(|| client.queue(name, settings.clone()));
        println!(
            "{}",
            run(queue, &step).await.unwrap_or_else(|error| json!({"error": error.to_string()}))
        );
    }
}

#[test]
fn the_kinds_of_value_differ() {
    if let Ok(steps) = std::env::var(STEPS) {
        return run_all(serde_json::from_str(&steps).unwrap());
    }
    let shown = std::collections::BTreeSet::from_iter(
        json_values().map(|(_, value)| Data::of(value).show()),
    );
    assert_eq!(shown.len(), json_values().count());
}
