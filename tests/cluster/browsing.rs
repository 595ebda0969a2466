//! Looking at events without consuming them, and repairing a proxy: `events`, `filter test`,
//! `proxy purge` and `proxy seek`.

use std::net::TcpListener;
use std::process::{Output, Stdio};
use std::sync::LazyLock;

use aqueduct::client::{AdminClient, AdminOptions};
use aqueduct::unstable::types::Name;
use aqueduct::unstable::wire::admin::EventQuery;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

use crate::support::{Cluster, both, cluster, command, json_lines, seqs};

/// The address of a listener that never answers, for commands that must not need a server.
fn no_server() -> &'static str {
    static SILENT: LazyLock<(TcpListener, String)> = LazyLock::new(|| {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("its address").to_string();
        (listener, address)
    });
    &SILENT.1
}

/// Splits a command line at its spaces, and puts [`no_server`] for `PEER`.
fn split(line: &str) -> Vec<&str> {
    line.split(' ').map(|arg| if arg == "PEER" { no_server() } else { arg }).collect()
}

async fn run_with_input(servers: &str, args: &[&str], input: &str) -> Output {
    let mut command = command(servers, args);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("run the program");
    // The program may end without reading.
    let _ = child.stdin.take().expect("a pipe").write_all(input.as_bytes()).await;
    child.wait_with_output().await.expect("the program ends")
}

/// A CloudEvent on one line, whose total is ten times its id.
fn order(id: u64, region: Option<&str>) -> String {
    let mut event = json!({"specversion": "1.0", "id": id.to_string(), "source": "/shop",
        "type": if id == 5 { "refund" } else { "order" }, "data": {"total": id * 10}});
    if let Some(region) = region {
        event["region"] = json!(region);
    }
    event.to_string()
}

/// One node with the proxy `billing`, and six pending orders of which the fourth has no region.
async fn shop() -> Cluster {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["proxy", "create", "default", "billing"]).await;
    let regions = [Some("eu"), Some("us"), Some("eu"), None, Some("eu"), Some("us")];
    let input: String = (1..).zip(regions).map(|(id, region)| order(id, region)).collect();
    let args = ["pub", "default", "--cloud-event"];
    let published = run_with_input(&cluster.servers(), &args, &input).await;
    assert!(published.status.success(), "{}", both(&published));
    cluster
}

async fn listed(cluster: &Cluster, options: &[&str]) -> Vec<u64> {
    let lines = cluster.lines(&[&["events", "ls", "default"], options].concat()).await;
    lines.iter().filter_map(|line| line["seq"].as_u64()).collect()
}

async fn one(cluster: &Cluster, args: &[&str]) -> Value {
    cluster.lines(args).await.remove(0)
}

#[track_caller]
fn assert_says(output: &Output, exit: i32, expected: &str) {
    assert_eq!(output.status.code(), Some(exit), "{}", both(output));
    assert!(both(output).contains(expected), "no {expected:?} in:\n{}", both(output));
}

#[tokio::test]
async fn a_page_reads_no_further_than_the_event_that_fills_it() {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["pub", "default", "--count", "5", "--size", "10000"]).await;
    let admin = AdminClient::new(AdminOptions::new(cluster.local.servers()));
    for (page_bytes, filter, listed_and_next) in [
        (None, None, (5, 6)),
        (Some(15_000), None, (2, 3)),
        (Some(0), None, (1, 2)),
        (Some(15_000), Some("type = 'other'"), (0, 3)),
    ] {
        let mut query = EventQuery::default();
        (query.page_bytes, query.filter) = (page_bytes, filter.map(String::from));
        let page = admin.events(&Name::default_channel(), &query).await.unwrap().value;
        assert_eq!((page.events.len(), page.next), listed_and_next, "{query:?}");
    }
}

#[tokio::test]
async fn filter_test_reports_each_event_of_stdin_without_a_server() {
    let (eu, none) = (order(1, Some("eu")), order(2, None));
    let input = format!("\u{feff}{eu}\r\n\r\n{none}");
    for (expression, expected) in [
        ("region = 'eu'", json!([[1, true, null, true], [3, false, "missingAttribute", false]])),
        ("-data.total + 1", json!([[1, -9, null, false], [3, -19, null, false]])),
        (
            "NOPE()",
            json!([[1, false, "missingFunction", false], [3, false, "missingFunction", false]]),
        ),
    ] {
        let args = ["filter", "test", expression, "-o", "jsonl"];
        let output = run_with_input(no_server(), &args, &input).await;
        assert_says(&output, 0, "2 events tested");
        let brief = |l: Value| json!([l["line"], l["result"], l["error"], l["passes"]]);
        assert_eq!(json_lines(&output).into_iter().map(brief).collect::<Value>(), expected);
    }
    let args = ["filter", "test", "id = '1' AND region = 'us'"];
    let output = run_with_input(no_server(), &args, &format!("{eu}\n\n{{}}\n")).await;
    assert_says(&output, 1, "line 1: does not pass: ");
    assert_says(&output, 1, "'eu'");
    assert_says(&output, 1, "error: line 3: this is not a CloudEvent");
}

#[tokio::test]
async fn a_wrong_expression_is_refused_before_any_server_is_asked() {
    for args in [
        "sub c --filter",
        "pull c --name p --filter",
        "proxy create c p --filter",
        "proxy purge c p --filter",
        "admin create c a --supplier --filter",
        "bridge add b --to PEER --export c --filter",
        "events ls c --filter",
        "filter set c --proxy p",
        "filter test",
    ] {
        let run = async |more: &[&str]| {
            run_with_input(no_server(), &[&split(args), more].concat(), "").await
        };
        assert_says(&run(&["a && b"]).await, 64, "       a && b\n         ^");
        let error = json_lines(&run(&["a && b", "-o", "jsonl"]).await).remove(0)["error"].take();
        assert!(error["pointer"].as_str().is_some_and(|text| text.contains('^')), "{error}");
        assert!(error["hint"].as_str().is_some_and(|hint| hint.contains("AND")), "{error}");
        assert_says(&run(&["region", "=", "eu"]).await, 64, "put it in double quotes");
    }
    for (args, expected) in [
        ("filter set c a=1", "add --proxy NAME"),
        ("sub c --filter --raw", "found the option '--raw'"),
        ("bridge add b --to PEER --export c --filter d:a=1", "applies to no channel"),
        ("bridge add b --to PEER --export c --filter a=1 --filter c:a=2", "two filters"),
    ] {
        assert_says(&run_with_input(no_server(), &split(args), "").await, 64, expected);
    }
}

#[tokio::test]
async fn events_are_selected_and_printed_as_sub_prints_them() {
    let cluster = shop().await;
    cluster.lines(&["pull", "default", "--name", "billing", "--batch", "2"]).await;
    for (options, expected) in [
        (&[][..], &[1, 2, 3, 4, 5, 6][..]),
        (&["--from", "5"], &[5, 6]),
        (&["--from", "-1h", "--max", "2"], &[1, 2]),
        (&["--from", "+1h"], &[]),
        (&["--type", "refund"], &[5]),
        (&["--filter", "region = 'eu' AND data.total > 10"], &[3, 5]),
        (&["--proxy", "billing"], &[3, 4, 5, 6]),
    ] {
        assert_eq!(listed(&cluster, options).await, expected, "{options:?}");
    }
    let some = cluster.run(&["events", "ls", "default", "--max", "2"]).await;
    assert_says(&some, 0, "continue with --from 3");
    let failing = cluster.run(&["events", "ls", "default", "--filter", "region = 'eu'"]).await;
    assert_says(&failing, 0, "the filter failed for event 4");

    for format in ["--output=table", "--output=jsonl", "--cloud-events", "--raw"] {
        let sub = cluster.run(&["sub", "default", "--from", "seq:3", "--max", "1", format]).await;
        let shown = cluster.run(&["events", "show", "default", "3", format]).await;
        assert_eq!(both(&shown), String::from_utf8_lossy(&sub.stdout), "{format}");
    }
    assert_says(&cluster.run(&["events", "show", "default", "7"]).await, 3, "7");
    let settled = cluster.run(&["events", "show", "default", "1", "--proxy", "billing"]).await;
    assert_says(&settled, 1, "event 1 is retained, but");

    let tested = cluster.lines(&["filter", "test", "region = 'us'", "--channel", "default"]).await;
    let passed: Vec<Value> = tested.iter().filter(|line| line["passes"] == true).cloned().collect();
    assert_eq!((tested.len(), seqs(&passed)), (6, [2, 6].into()));
    assert_eq!(one(&cluster, &["proxy", "show", "default", "billing"]).await["pending"], 4);
}

#[tokio::test]
async fn a_purge_is_counted_and_a_seek_undoes_it() {
    let cluster = shop().await;
    let pending = async || listed(&cluster, &["--proxy", "billing"]).await;
    let purge = ["proxy", "purge", "default", "billing", "--yes"];
    let some = cluster.run(&[&purge[..], &["--filter", "region = 'us'"]].concat()).await;
    assert_says(&some, 0, "purged 2 events");
    assert_says(&some, 0, "the filter failed for event 4");
    assert_eq!(pending().await, [1, 3, 4, 5]);
    let all = one(&cluster, &purge).await;
    assert_eq!((&all["purged"], &all["proxy"]["skipped"]), (&json!(4), &json!(6)));

    for (from, expected) in [("all", &[1, 2, 3, 4, 5, 6][..]), ("new", &[]), ("5", &[5, 6])] {
        cluster.lines(&["proxy", "seek", "default", "billing", "--from", from, "--yes"]).await;
        assert_eq!(pending().await, expected, "{from}");
    }
    let pulled = cluster.lines(&["sub", "default", "--name", "billing", "--max", "2"]).await;
    assert_eq!(seqs(&pulled), [5, 6].into());
    cluster.audit().await;
}

#[tokio::test]
async fn filters_and_their_errors_are_shown() {
    let cluster = shop().await;
    let (typo, large) = ("regoin = 'eu'", "data.total > 20");
    let sub = ["sub", "default", "--from", "all", "--idle-exit", "2", "--filter", typo];
    assert_says(&cluster.run(&sub).await, 0, "in all, the filter failed for 6 events");
    let durable = [&sub[..], &["--name", "typo"]].concat();
    assert_says(&cluster.run(&durable).await, 3, "the filter reads regoin, which none of");
    cluster.lines(&["qos", "set", "default", "on_filter_error=dead_letter"]).await;
    assert_says(&cluster.run(&durable).await, 0, "in all, the filter failed for 6 events");

    cluster.lines(&["filter", "set", "default", large, "--admin", "default", "--yes"]).await;
    let shown = one(&cluster, &["proxy", "show", "default", "typo"]).await;
    let fields = ["filter", "admin_filter", "on_filter_error", "filter_errors"];
    assert_eq!(json!(fields.map(|field| &shown[field])), json!([typo, large, "dead_letter", 6]));
    assert_eq!(shown["last_filter_error"]["kind"], "missingAttribute");
    let create = ["admin", "create", "default", "shops", "--supplier", "--filter", "EXISTS shop"];
    cluster.lines(&create).await;
    let bridge = ["bridge", "add", "up", "--to", no_server(), "--export", "default"];
    cluster.lines(&[&bridge[..], &["--export-filter", "default:to = 'a:b'"]].concat()).await;
    for (args, expected) in [
        ("proxy show default typo", typo),
        ("proxy ls default", typo),
        ("filter ls default", "EXISTS shop"),
        ("admin ls default", large),
        ("admin show default shops --supplier", "EXISTS shop"),
        ("bridge show up", "to = 'a:b'"),
    ] {
        for format in ["table", "json"] {
            let args: Vec<&str> = args.split(' ').chain(["-o", format]).collect();
            assert_says(&cluster.run(&args).await, 0, expected);
        }
    }
    let cleared = one(&cluster, &["filter", "clear", "default", "--proxy", "typo"]).await;
    assert_eq!((&cleared["old_filter"], &cleared["filter"]), (&json!(typo), &Value::Null));
}

#[tokio::test]
async fn reports_work_on_a_cluster_without_filters() {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["proxy", "create", "default", "billing"]).await;
    for args in ["proxy ls default", "admin ls default", "channel show default", "bridge ls"] {
        cluster.lines(&split(args)).await;
    }
    let shown = one(&cluster, &["proxy", "show", "default", "billing"]).await;
    assert_eq!((shown.get("filter"), &shown["filter_errors"]), (Some(&Value::Null), &json!(0)));
}
