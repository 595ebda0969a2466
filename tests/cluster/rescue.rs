//! The manual's rescue of events from a diverged node. Two clusters stand for its two sides.

use serde_json::{Value, json};

use crate::support::{Cluster, both, clusters, json_lines};

/// The commands of the runbook that save the events and publish them, without their redirections.
fn runbook() -> [Vec<&'static str>; 2] {
    let page = include_str!("../../docs/operate/damage.md");
    [" > orders.jsonl", " < orders.jsonl"].map(|end| {
        let line = page.lines().find_map(|line| line.strip_suffix(end)).expect(end);
        let line = line.trim().strip_prefix("aqueduct ").expect("a command");
        let words = line.split(' ').map(|word| if word == "N" { "1" } else { word });
        words.filter(|word| !["--servers", "127.0.0.1:7500"].contains(word)).collect()
    })
}

/// Saves the events of `diverged` with these words, and publishes them. Returns the summary and
/// all that was printed.
async fn rescue(diverged: &Cluster, live: &Cluster, save: &[&str]) -> (Value, String) {
    let saved = diverged.run(save).await;
    assert!(saved.status.success(), "{}", both(&saved));
    let file = live.path("orders.jsonl");
    std::fs::write(&file, saved.stdout).unwrap();
    let [_, mut publish] = runbook();
    publish.extend(["--file", file.to_str().unwrap(), "--quiet", "--output", "jsonl"]);
    let published = live.run(&publish).await;
    assert!(published.status.success(), "{}", both(&published));
    (json_lines(&published).remove(0), both(&published))
}

async fn events(cluster: &Cluster) -> Vec<Value> {
    cluster.lines(&["events", "ls", "orders", "--cloud-events", "--max", "9999"]).await
}

async fn set(cluster: &Cluster, subject: &str, value: &str) {
    cluster.lines(&["pub", "orders", value, "--subject", subject]).await;
}

async fn last(cluster: &Cluster, subject: &str) -> String {
    let output = cluster.run(&["subjects", "get", "orders", subject, "--raw"]).await;
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test]
async fn a_rescue_brings_every_event_as_it_was_also_a_delayed_one() {
    let [diverged, live] = clusters([1, 1]).await;
    for cluster in [&diverged, &live] {
        cluster.lines(&["channel", "create", "orders"]).await;
        cluster.consumer("orders", "billing").await;
    }
    let binary = diverged.path("binary");
    std::fs::write(&binary, (0..=255).collect::<Vec<u8>>()).unwrap();
    for words in [
        &["reminder", "--start-time", "+1h", "--priority", "3"][..],
        &["--count", "2500", "--quiet"],
        &["--file", binary.to_str().unwrap(), "--key", "ada", "--subject", "photo", "--id", "7"],
    ] {
        diverged.lines(&[&["pub", "orders"], words].concat()).await;
    }

    let (summary, _) = rescue(&diverged, &live, &runbook()[0]).await;
    assert_eq!(summary["acked"], 2502);
    let originals = events(&diverged).await;
    let rescued = events(&live).await;
    assert!(originals[0]["aqstartms"].is_string() && originals[2501]["data_base64"].is_string());
    assert_eq!(rescued.len(), 2502);
    for (mut original, mut rescued) in originals.into_iter().zip(rescued) {
        let source = original["source"].as_str().unwrap().replace("/clusters/", "/rescued/");
        original["source"] = json!(source);
        rescued.as_object_mut().unwrap().remove("aqacceptedus");
        assert_eq!(rescued, original);
    }
}

#[tokio::test]
async fn a_repeated_rescue_adds_nothing_and_takes_no_line_for_published_that_was_not() {
    let [diverged, live] = clusters([1, 1]).await;
    for cluster in [&diverged, &live] {
        cluster.lines(&["channel", "create", "orders", "--qos", "dedup_window=0"]).await;
    }
    diverged.lines(&["pub", "orders", "--count", "5", "--quiet"]).await;
    let saved = String::from_utf8(diverged.run(&runbook()[0]).await.stdout).unwrap();
    let lines = Vec::from_iter(saved.lines());
    let publish = async |which: &[usize]| {
        let file = live.path("orders.jsonl");
        std::fs::write(&file, Vec::from_iter(which.iter().map(|at| lines[*at])).join("\n"))
            .unwrap();
        let output =
            live.run(&[&runbook()[1][..], &["--file", file.to_str().unwrap()]].concat()).await;
        (output.status.success(), both(&output), events(&live).await.len())
    };
    for (which, count) in [(&[1, 3][..], 2), (&[1, 3], 2), (&[1, 3, 4], 3)] {
        let (is_ok, said, published) = publish(which).await;
        assert!(is_ok && published == count, "{which:?}: {published}: {said}");
    }
    for (which, cause) in
        [(&[1, 2, 3][..], "line 2 was not published"), (&[3, 1], "in their order")]
    {
        let (is_ok, said, published) = publish(which).await;
        assert!(!is_ok && said.contains(cause) && published == 3, "{which:?}: {said}");
    }

    // Only a lane with a setting outlasts a day without use.
    let listed = live.lines(&["proxy", "ls", "orders"]).await.remove(0);
    let mut names = listed["lanes"].as_array().unwrap().iter().filter_map(|of| of["name"].as_str());
    let lane = names.find(|name| name.starts_with("rescue-")).expect("the rescue's lane");
    let qos = live.lines(&["qos", "get", "orders", "--lane", lane]).await.remove(0);
    assert!(qos.to_string().contains(r#""effective_from":"lane""#), "{qos}");
}

#[tokio::test]
async fn a_rescue_replaces_older_last_values_and_names_the_newer_ones_that_it_leaves() {
    let [diverged, live] = clusters([1, 1]).await;
    for cluster in [&diverged, &live] {
        cluster.lines(&["channel", "create", "orders", "--qos", "keep_last=true"]).await;
    }
    set(&live, "a", "before").await;
    for (subject, value) in [("a", "first"), ("b", "lost"), ("a", "second"), ("c", "only")] {
        set(&diverged, subject, value).await;
    }
    set(&live, "b", "after").await;

    let (summary, said) = rescue(&diverged, &live, &runbook()[0]).await;
    assert_eq!([&summary["acked"], &summary["left_out"]], [3, 1]);
    assert!(said.contains("line 2 is left out, because subject 'b' has a newer value"), "{said}");

    // A value that was rescued counts with its first time, so a later one still replaces it.
    set(&diverged, "d", "older").await;
    let page = ["events", "ls", "orders", "--for-rescue", "--filter", "type = 'late'"];
    diverged.lines(&["pub", "orders", "old", "--subject", "d", "--type", "late"]).await;
    set(&diverged, "d", "newest").await;
    rescue(&diverged, &live, &page).await;
    assert_eq!(last(&live, "d").await, "old");
    rescue(&diverged, &live, &runbook()[0]).await;

    // Without their times, events replace only the values that the same run has published.
    for value in ["first", "second"] {
        set(&diverged, "e", value).await;
    }
    let (_, said) = rescue(&diverged, &live, &["events", "ls", "orders", "--cloud-events"]).await;
    assert!(said.contains("subject 'b' has a value that may be newer"), "{said}");
    for (subject, value) in
        [("a", "second"), ("b", "after"), ("c", "only"), ("d", "newest"), ("e", "second")]
    {
        assert_eq!(last(&live, subject).await, value, "{subject}");
    }

    // A script that numbers its events still runs, and is warned.
    let event = r#"{"specversion":"1.0","id":"1","source":"/t","type":"t","subject":"a"}"#;
    let flags = ["--cloud-event", "--rescued", "--lane", "script", "--sequence", "1"];
    let output = live.run(&[&["pub", "orders", event], &flags[..]].concat()).await;
    assert!(output.status.success() && both(&output).contains("can replace newer"), "{output:?}");
}

#[tokio::test]
async fn a_rescue_brings_an_event_with_the_largest_body() {
    let [diverged, live] = clusters([1, 1]).await;
    for cluster in [&diverged, &live] {
        cluster.lines(&["channel", "create", "orders"]).await;
    }
    diverged.lines(&["pub", "orders", "--count", "1", "--size", "1MiB", "--key", "ada"]).await;
    let (summary, _) = rescue(&diverged, &live, &runbook()[0]).await;
    assert_eq!(summary["acked"], 1);
}
