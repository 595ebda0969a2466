//! The benchmarks of security, adapters and workloads, at sizes too small to measure anything.

use serde_json::Value;
use tokio::process::Command;

/// Runs `aqueduct bench`. Returns its JSON, or else its exit code and stderr.
async fn bench(words: &str) -> Result<Value, (Option<i32>, String)> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_aqueduct"));
    command.arg("bench").args(words.split(' ')).args(["-o", "json"]).kill_on_drop(true);
    let output = command.env_remove("AQUEDUCT_SERVERS").output().await.unwrap();
    match output.status.success() {
        true => Ok(serde_json::from_slice(&output.stdout).unwrap()),
        false => {
            let said = [output.stdout, output.stderr].concat();
            Err((output.status.code(), String::from_utf8_lossy(&said).into()))
        }
    }
}

#[tokio::test]
async fn publish_keeps_its_events_by_default_and_says_which() {
    for (flags, kept) in [
        ("--channels 1", "all"),
        ("--channels 3", "all"),
        ("--proxies 1 --types 2 --pick", "selected"),
        ("--proxies 0", "none"),
    ] {
        let figures = bench(&format!("publish --spawn 1 --count 100 {flags}")).await.unwrap();
        assert!(figures["kept"] == kept && figures["events"] == 100, "{flags}: {figures}");
    }
}

#[tokio::test]
async fn a_load_runs_under_tls_as_a_user() {
    for kind in ["publish", "consume", "pipeline", "latency"] {
        let words = format!("{kind} --spawn 1 --count 100 --via tls --as-user");
        let figures = bench(&words).await.unwrap();
        assert_eq!((&figures["events"], &figures["errors"]), (&100.into(), &0.into()), "{kind}");
    }
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn security_reports_a_ratio_for_each_row() {
    let report = bench("security --rounds 1 --scale 0.01").await.unwrap();
    let rows = report["rows"].as_array().unwrap();
    let names: Vec<_> = rows.iter().map(|row| row["name"].as_str().unwrap()).collect();
    assert_eq!(names, ["tls_publish", "tls_failover", "user_publish", "user_consume"]);
    assert!(rows.iter().all(|row| row["ratio"].as_f64().unwrap() > 0.0), "{report}");
}

#[tokio::test]
async fn a_load_runs_through_each_adapter() {
    for via in ["quic", "rpc", "http"] {
        let batched = (via == "http").then_some("publish --batch 30 --connections 2 --json");
        for kind in ["publish", "consume", "pipeline", "latency"].into_iter().chain(batched) {
            let words = format!("{kind} --spawn 1 --count 100 --via {via} --as-user");
            let figures = bench(&words).await.unwrap();
            assert!(figures["events"] == 100 && figures["errors"] == 0, "{words}: {figures}");
        }
    }
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn adapters_reports_each_row() {
    let report = bench("adapters --spawn 1 --rounds 1 --scale 0.01").await.unwrap();
    let rows = report["rows"].as_array().unwrap();
    let names: Vec<_> = rows.iter().map(|row| row["name"].as_str().unwrap()).collect();
    let expected = "http_single http_batch http_pull quic_publish quic_consume rpc_publish \
                    rpc_consume webhook webhook_receiver polls_memory polls_cpu streams_memory \
                    streams_cpu";
    assert_eq!(names.join(" "), expected);
    let mut rates = rows.iter().filter(|row| row["unit"] == "events/s");
    assert!(rates.all(|row| row["ratio"].as_f64().unwrap() > 0.0), "{report}");
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn workloads_reports_each_row_with_its_memory() {
    let report = bench("workloads --spawn 1 --rounds 1 --scale 0.005").await.unwrap();
    let rows = report["rows"].as_array().unwrap();
    let names: Vec<_> = rows.iter().map(|row| row["name"].as_str().unwrap()).collect();
    let expected = "kept kept_memory pipeline pipeline_memory channels channels_memory metrics \
                    metrics_max metrics_memory status status_max status_memory proxies \
                    delayed delayed_memory keys keys_memory users users_memory webhooks webhooks_memory \
                    fair fair_many";
    assert_eq!(names.join(" "), expected);
    assert!(rows.iter().all(|row| row["ratio"].as_f64().unwrap() > 0.0), "{report}");
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn archive_reports_each_row() {
    let report = bench("archive --spawn 1 --rounds 1 --scale 0.005").await.unwrap();
    let rows = report["rows"].as_array().unwrap();
    let names: Vec<_> = rows.iter().map(|row| row["name"].as_str().unwrap()).collect();
    let expected = "lost_events lost_time pipeline second_base archiver_memory restore_memory \
        base_rate restore_rate base_peak restore_peak";
    assert_eq!(names.join(" "), expected);
    assert!(rows[2..].iter().all(|row| row["ratio"].as_f64().unwrap() > 0.0), "{report}");
}

#[tokio::test]
async fn keys_reports_each_row() {
    let report = bench("keys --spawn 1 --rounds 1 --scale 0.001").await.unwrap();
    let rows = report["rows"].as_array().unwrap();
    let names: Vec<_> = rows.iter().map(|row| row["name"].as_str().unwrap()).collect();
    let expected = "build memory disk list restart erase publish expect find miss slowest jobs";
    assert_eq!(names.join(" "), expected);
    assert!(rows[3..].iter().all(|row| row["ratio"].as_f64().unwrap() > 0.0), "{report}");
}

#[tokio::test]
async fn a_history_is_replayed_whole_after_a_restart() {
    let figures =
        bench("history --spawn 1 --count 2000 --seconds 0.1 --memory 1GiB").await.unwrap();
    assert!(figures["events"] == 2000 && figures["errors"] == 0, "{figures}");
    for field in ["batch_rate", "single_rate", "replay_rate", "before_p99_ms", "during_p99_ms"] {
        assert!(figures[field].as_f64() > Some(0.0), "{field}: {figures}");
    }
}

#[tokio::test]
async fn a_pipeline_accounts_for_each_event_at_the_smallest_backlog() {
    for (flags, events, passed) in [
        ("--count 50 --connections 3", 50, Value::Null),
        ("--count 50 --via http --batch 7", 50, Value::Null),
        ("--count 3000 --filter number=999", 3000, 3.into()),
    ] {
        let figures = bench(&format!("pipeline --spawn 1 --backlog 1 {flags}")).await.unwrap();
        let is_right = figures["events"] == events && figures["passed"] == passed;
        assert!(is_right && figures["p99_ms"].as_f64() > Some(0.0), "{flags}: {figures}");
    }
}

#[tokio::test]
async fn flags_that_contradict_the_servers_are_refused() {
    let ours = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = ours.local_addr().unwrap();
    for (words, cause) in [
        (format!("publish --servers {addr} --as-user"), "--token-file"),
        (format!("publish --servers tcp://{addr} --via tls"), "another scheme"),
        (format!("publish --servers {addr} --batch 10"), "--via http"),
        (format!("publish --servers {addr} --channels 2 --proxies 1"), "one channel only"),
        (format!("publish --servers {addr} --channels 5000"), "--connections 2"),
        (format!("security --servers {addr}"), "clusters of its own"),
    ] {
        let (code, said) = bench(&words).await.unwrap_err();
        assert!(code == Some(64) && said.contains(cause), "{words}: {code:?} {said}");
    }
}
