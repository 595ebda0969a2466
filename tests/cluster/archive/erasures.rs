//! A restore of an earlier moment applies the erasures that followed it.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::steps::{
    Archiver, files, log_index, new_dir, restore, show, start_on, until_archived, url,
};
use crate::filters::steps::{order, publish, run, until, words};
use crate::job_history::{Jobs, stored};
use crate::support::{Cluster, both, cluster, secured_cluster};

/// The body of the events that are erased.
const SECRET: &str = "what-ann-has-ordered";

async fn left(cluster: &Cluster, channel: &str) -> Vec<u64> {
    order(&run(cluster, &format!("events ls {channel} --max 9999")).await)
}

async fn run_all(cluster: &Cluster, lines: &[&str]) {
    for line in lines {
        run(cluster, &line.replace("SECRET", SECRET)).await;
    }
}

/// Whether any file of a restore has the erased bytes.
fn has_secret(report: &Value) -> bool {
    files(Path::new(report["data_dir"].as_str().unwrap())).iter().any(|file| {
        fs::read(file).unwrap().windows(SECRET.len()).any(|bytes| bytes == SECRET.as_bytes())
    })
}

/// Starts an archiver, and waits for its first base.
async fn archive(cluster: &Cluster) -> (String, Archiver) {
    let url = url(cluster);
    let archiver = Archiver::start(cluster, &url);
    until_archived(cluster, &url).await;
    (url, archiver)
}

#[tokio::test]
async fn events_letters_results_and_schedules_stay_erased_unless_they_are_asked_for() {
    let mut cluster = cluster(1, &[]).await;
    let (url, mut archiver) = archive(&cluster).await;
    let setup = [
        "channel create q --qos deletion_protection=true",
        "channel create q.results --qos keep_last=true --qos history_events=0",
        "proxy create q workers",
        "pub q SECRET --key ann --id a",
        "pub q x --key bob --id b",
        "pub q SECRET --key ann --id c",
        "jobs give-up q workers 3",
        "cron set q for-ann @yearly SECRET --key ann",
        "cron set q for-bob @yearly x --key bob",
    ];
    run_all(&cluster, &setup).await;
    let progress = |job: &str, seq: u64, data: &str| {
        let (subject, job) = (format!("{job}.progress"), format!("q/{seq}"));
        json!({"type": "aqueduct.progress", "subject": subject, "aqueductjob": job, "data": data})
    };
    publish(&cluster, "q.results", [progress("a", 1, SECRET), progress("b", 2, "x")]).await;
    let until = format!("{url} --until index:{}", log_index(&cluster).await);

    // The erasure finds only the newer progress.
    publish(&cluster, "q.results", [progress("a", 1, "newer")]).await;
    assert_eq!(left(&cluster, "q.results").await, [2, 3]);
    let later =
        ["cron rm q for-bob", "qos set q allow_erasure=true", "events erase q --key ann --yes"];
    run_all(&cluster, &later).await;
    until_archived(&cluster, &url).await;
    archiver.stop().await;

    let whole = restore(&cluster, &format!("{until} --with-erased")).await;
    assert!(has_secret(&whole));
    let line = format!("restore {until} --data-dir {}", new_dir(&cluster).display());
    let said = both(&cluster.run(&words(&line)).await);
    assert!(said.contains("2 events of q,") && said.contains("schedule for-ann"), "{said}");
    let report = restore(&cluster, &until).await;
    let expected = json!({
        "erased": {"q": 2, "q.dead": 1, "q.results": 1},
        "schedules": {"q": ["for-ann"]},
        "unseen": {},
        "unread": [],
    });
    assert_eq!(report["later_erasures"], expected);
    assert_eq!(report["last_index"], whole["last_index"]);
    assert!(!has_secret(&report));

    start_on(&mut cluster, &report).await;
    for (channel, seqs) in [("q", vec![2]), ("q.dead", vec![]), ("q.results", vec![2])] {
        assert_eq!(left(&cluster, channel).await, seqs, "{channel}");
    }
    let schedules = both(&cluster.run(&["cron", "ls"]).await);
    assert!(schedules.contains("for-bob") && !schedules.contains("for-ann"), "{schedules}");
    cluster.audit().await;
    start_on(&mut cluster, &whole).await;
    assert_eq!(left(&cluster, "q").await, [1, 2, 3]);
}

#[tokio::test]
async fn erased_events_leave_the_sealed_pages_and_the_segments_of_a_base() {
    let mut cluster = secured_cluster(1, "event_records_max = 1000\n").await;
    run(&cluster, "channel create orders --retention 7d").await;
    let event = |n| match n % 1000 {
        7 => json!({"partitionkey": "ann", "data": SECRET}),
        _ => json!({"partitionkey": "bob", "data": n}),
    };
    publish(&cluster, "orders", (1..=2100).map(event)).await;
    until(&cluster, "channel show orders", json!({"records": {"pages": 2}})).await;
    let (url, mut archiver) = archive(&cluster).await;
    let base = show(&cluster, &url).await["periods"][0]["first_index"].clone();
    run(&cluster, "events erase orders --key ann --yes").await;
    until_archived(&cluster, &url).await;
    archiver.stop().await;

    assert!(has_secret(
        &restore(&cluster, &format!("{url} --until index:{base} --with-erased")).await
    ));
    let report = restore(&cluster, &format!("{url} --until index:{base}")).await;
    assert_eq!(report["later_erasures"]["erased"], json!({"orders": 3}));
    assert!(!has_secret(&report));
    start_on(&mut cluster, &report).await;
    assert_eq!(
        left(&cluster, "orders").await,
        Vec::from_iter((1..=2100).filter(|n| n % 1000 != 7))
    );
    cluster.audit().await;
}

#[tokio::test]
async fn events_that_had_left_the_cluster_before_their_erasure_stay_erased() {
    let mut cluster = cluster(1, &[]).await;
    let (url, mut archiver) = archive(&cluster).await;
    let setup = [
        "channel create remade",
        "pub remade SECRET --key ann",
        "pub remade x --key bob",
        "channel create failed",
        "proxy create failed inspectors",
        "channel create short --qos history_events=2",
        "channel create short.results --qos keep_last=true --qos history_events=0",
        "proxy create short workers",
        "proxy create short forwarding --qos dead_letter_channel=failed",
        "pub short SECRET --key ann --count 2",
        "pub short SECRET --key cy --type private",
        "pub short x --key cy",
        "jobs give-up short workers 1",
        "jobs give-up short forwarding 2",
        "pub failed x --key ann",
    ];
    run_all(&cluster, &setup).await;
    let result = |key: &str, data: &str| json!({"type": "aqueduct.result", "subject": key, "partitionkey": key, "data": data});
    publish(&cluster, "short.results", [result("ann", SECRET), result("bob", "x")]).await;
    until(&cluster, "channel show failed", json!({"last_seq": 2})).await;
    let moment = log_index(&cluster).await;
    publish(&cluster, "short.results", [result("ann", "newer"), result("bob", "newer")]).await;
    let later = [
        "channel rm remade --yes",
        "channel create remade",
        "events erase remade --key ann --yes",
        "pub short x --key bob --count 5",
        "proxy purge short workers --yes",
        "proxy purge short forwarding --yes",
        "channel rm failed --yes",
        "events erase short --key ann --yes",
        "events erase short --filter type='private' --yes",
    ];
    run_all(&cluster, &later).await;
    until_archived(&cluster, &url).await;
    archiver.stop().await;

    let report = restore(&cluster, &format!("{url} --until index:{moment}")).await;
    let erased = json!({"remade": 1, "short": 3, "short.dead": 1, "short.results": 1, "failed": 1});
    assert_eq!(report["later_erasures"]["erased"], erased);
    assert_eq!(report["later_erasures"]["unseen"], json!({}));
    assert!(!has_secret(&report));
    start_on(&mut cluster, &report).await;
    for (channel, seqs) in [("remade", [2]), ("short", [4]), ("short.results", [2])] {
        assert_eq!(left(&cluster, channel).await, seqs, "{channel}");
    }
    assert_eq!(left(&cluster, "failed").await.len(), 1);
    cluster.audit().await;
}

#[tokio::test]
async fn an_erasure_reaches_the_copies_in_a_removed_channel_and_never_the_original_of_a_copy() {
    let cluster = cluster(1, &[]).await;
    let (url, _archiver) = archive(&cluster).await;
    for (source, target) in [("kept", "erased"), ("source", "removed")] {
        let setup = [
            format!("channel create {target}"),
            format!("proxy create {target} inspectors"),
            format!("channel create {source} --qos history_events=0"),
            format!("proxy create {source} forwarding --qos dead_letter_channel={target}"),
        ];
        run_all(&cluster, &setup.each_ref().map(String::as_str)).await;
    }
    let setup = [
        "proxy create kept workers",
        "pub kept x --key ann",
        "jobs give-up kept forwarding 1",
        "pub source x --key ann",
        "jobs give-up source forwarding 1",
    ];
    run_all(&cluster, &setup).await;
    until(&cluster, "channel show removed", json!({"last_seq": 1})).await;
    let moment = log_index(&cluster).await;
    let later = [
        "proxy purge kept workers --yes",
        "events erase erased --key ann --yes",
        "events erase kept --key nobody --yes",
        "channel rm removed --yes",
        "events erase source --key ann --yes",
    ];
    run_all(&cluster, &later).await;
    until_archived(&cluster, &url).await;

    let report = restore(&cluster, &format!("{url} --until index:{moment}")).await;
    assert_eq!(report["later_erasures"]["erased"], json!({"erased": 1, "removed": 1}));
}

#[tokio::test]
async fn an_erasure_is_not_applied_if_it_was_mistyped_refused_or_for_a_later_channel_of_the_name() {
    let cluster = cluster(1, &[]).await;
    let (url, _archiver) = archive(&cluster).await;
    let setup = [
        "channel create remade",
        "pub remade x --key bob",
        "channel create emptied --qos history_events=0",
        "proxy create emptied workers",
        "pub emptied x --field region=eu",
        "channel create removed",
        "pub removed x --key ann",
    ];
    run_all(&cluster, &setup).await;
    let moment = log_index(&cluster).await;
    run(&cluster, "proxy purge emptied workers --yes").await;
    let mistyped = ["events", "erase", "emptied", "--filter", "NOT EXISTS regoin", "--yes"];
    assert!(cluster.run(&mistyped).await.status.success());
    let later = [
        "channel rm remade --yes",
        "channel create remade",
        "pub remade x --key ann",
        "events erase remade --filter id='1' --yes",
        "channel rm removed --yes",
    ];
    run_all(&cluster, &later).await;
    let refused = both(&cluster.run(&words("events erase removed --key ann --yes")).await);
    assert!(refused.contains("there is no channel 'removed'"), "{refused}");
    until_archived(&cluster, &url).await;

    let report = restore(&cluster, &format!("{url} --until index:{moment}")).await;
    assert_eq!(report["later_erasures"]["erased"], json!({}));
    assert_eq!(report["later_erasures"]["unseen"], json!({"emptied": 1, "remade": 1}));
}

#[tokio::test]
async fn damage_hides_only_its_own_erasures_and_the_report_names_it() {
    let cluster = cluster(1, &[]).await;
    let (url, mut archiver) = archive(&cluster).await;
    for key in ["ann", "bob", "cy"] {
        run(&cluster, &format!("pub default x --key {key}")).await;
    }
    let moment = format!("{url} --until index:{}", log_index(&cluster).await);
    until_archived(&cluster, &url).await;
    let before = files(&cluster.path("archive"));
    run(&cluster, "events erase default --key ann --yes").await;
    until_archived(&cluster, &url).await;
    let pieces = &files(&cluster.path("archive")) - &before;
    run(&cluster, "events erase default --key bob --yes").await;
    until_archived(&cluster, &url).await;
    archiver.stop().await;
    for piece in pieces.iter().filter(|path| path.parent().unwrap().ends_with("log")) {
        fs::write(piece, "damaged").unwrap();
    }

    let erasures = restore(&cluster, &moment).await["later_erasures"].clone();
    assert_eq!(erasures["erased"], json!({"default": 1}));
    assert_eq!(erasures["unread"].as_array().unwrap().len(), 1, "{erasures}");
    let line = format!("restore {moment} --data-dir {}", new_dir(&cluster).display());
    let said = both(&cluster.run(&words(&line)).await);
    assert!(said.contains("repeat the erasures of that time"), "{said}");

    // A later base still shows the event as erased.
    run(&cluster, &format!("archive run {url} --once")).await;
    assert_eq!(restore(&cluster, &moment).await["later_erasures"]["erased"], json!({"default": 2}));
}

#[tokio::test]
async fn a_restored_job_has_its_attempts_unless_it_is_erased() {
    let mut cluster = cluster(1, &[]).await;
    let (url, mut archiver) = archive(&cluster).await;
    let jobs = Jobs::create(&cluster, "", "job_history=true,history_events=2").await;
    for (id, error) in [("ann", SECRET), ("bob", "timeout")] {
        jobs.add(id).await;
        jobs.attempt(&[error, ""]).await;
    }
    stored(&cluster, 4).await;
    let until = format!("{url} --until index:{}", log_index(&cluster).await);

    // Both jobs leave the history, so the filter takes the attempts of both.
    for id in ["cy", "di"] {
        jobs.add(id).await;
        jobs.attempt(&[""]).await;
    }
    assert_eq!(left(&cluster, "q").await, [3, 4]);
    let erased = cluster.lines(&["events", "erase", "q", "--filter", "id='ann'", "--yes"]).await;
    assert_eq!(erased[0]["attempts"], 4);
    until_archived(&cluster, &url).await;
    archiver.stop().await;

    let report = restore(&cluster, &until).await;
    assert_eq!(report["later_erasures"]["erased"], json!({"q": 1, "q.attempts": 2}));
    assert!(!has_secret(&report));
    start_on(&mut cluster, &report).await;
    assert_eq!(Jobs::connect(&cluster, "").await.history("bob").await, "1:timeout 2:ok");
}
