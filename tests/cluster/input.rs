//! What `pub` and `serve` make of their input: no byte is changed, and no line is skipped.

use std::process::{Output, Stdio};
use std::time::Duration;

use aqueduct::client::{
    AckRange, Backoff, Client, Options, PublishError, PublishOptions, Source, SubscribeOptions,
};
use aqueduct::unstable::types::{Code, Event, EventBytes, Name, Start, limits};
use base64::prelude::*;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Child;

use crate::support::{Cluster, SOON, both, cluster, json_lines};

/// Starts the program with pipes for stdin, stdout and stderr.
fn piped(cluster: &Cluster, words: &[&str]) -> Child {
    let mut command = cluster.command(words);
    command.args(["-o", "jsonl"]).kill_on_drop(true);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().expect("start the program")
}

async fn ended(child: Child) -> Output {
    let output = tokio::time::timeout(SOON, child.wait_with_output()).await;
    output.expect("it ends in time").expect("its output")
}

/// Runs the program with this on stdin.
async fn fed(cluster: &Cluster, words: &[&str], input: &[u8]) -> Output {
    let mut child = piped(cluster, words);
    // It may end without reading everything.
    let _ = child.stdin.take().expect("a pipe").write_all(input).await;
    ended(child).await
}

/// The bodies of all events that a channel retains.
async fn bodies(cluster: &Cluster, channel: &str) -> Vec<Vec<u8>> {
    let count = cluster.lines(&["channel", "show", channel]).await[0]["retained"].to_string();
    let events = cluster.lines(&["sub", channel, "--from", "all", "--max", &count]).await;
    let encoded = events.iter().map(|event| event["body_base64"].as_str().expect("a body"));
    encoded.map(|text| BASE64_STANDARD.decode(text).expect("base64")).collect()
}

fn assert_says(output: &Output, exit: i32, says: &str) {
    assert_eq!(output.status.code(), Some(exit), "{}", both(output));
    assert!(both(output).contains(says), "{}", both(output));
}

fn cloud_event(id: u32, more: &str) -> String {
    format!(r#"{{"specversion":"1.0","type":"t","source":"/s","id":"{id}",{more}}}"#)
}

#[tokio::test]
async fn lines_are_bytes_up_to_the_event_limit() {
    let cluster = cluster(1, &[]).await;
    let input =
        [&b"K\xf6ln\r\n\n"[..], &vec![b'x'; limits::EVENT_BYTES_MAX + 1], b"\nlater\n"].concat();
    for command in ["pub", "serve"] {
        cluster.lines(&["channel", "create", command]).await;
        let output = fed(&cluster, &[command, command], &input).await;
        assert_says(&output, 3, "line 3 does not fit");
        assert_eq!(json_lines(&output).pop().expect("a closing line")["acked"], 2);
        assert_eq!(bodies(&cluster, command).await, [&b"K\xf6ln"[..], b""]);
        let endless = cluster.run(&[command, command, "--file", "/dev/zero"]).await;
        assert_says(&endless, 3, "does not fit");
    }
    let huge = cluster.run(&["pub", "pub", "--count", "1", "--size", "99999999999999"]).await;
    assert_says(&huge, 64, "--size");
}

#[tokio::test]
async fn cloud_events_are_read_in_any_layout_and_keep_their_data() {
    let cluster = cluster(1, &[]).await;
    let data = ["{\"z\":700000000000000000000123,\n \"a\":0.10}", "null", "[1E2]"];
    let [a, b, c] = [0, 1, 2].map(|i| cloud_event(i, &format!(r#""data":{}"#, data[i as usize])));
    let invalid = cloud_event(9, r#""time":"noon""#);
    let input = format!("\u{feff}{a}\r\n\r\n[{b},\n{c}]\n{invalid}\n");
    for command in ["pub", "serve"] {
        cluster.lines(&["channel", "create", command]).await;
        let output = fed(&cluster, &[command, command, "--cloud-event"], input.as_bytes()).await;
        assert_says(&output, 1, "line 6: this is not a CloudEvent 1.0: 'time'");
        assert_eq!(bodies(&cluster, command).await, data.map(str::as_bytes));
    }
}

#[tokio::test]
async fn pub_waits_aloud_and_never_skips_a_line() {
    let cluster = cluster(1, &[]).await;
    let limit = "max_queue_length=1,max_queue_bytes=1000";
    cluster.lines(&["channel", "create", "c", "--qos", limit]).await;
    cluster.consumer("c", "w").await;

    // Stdin stays open in each of these runs, as behind `tail -f`.
    let too_large = format!("{}\nlater\n", "x".repeat(2000));
    for (input, says) in [(&*too_large, "line 1 was not published"), ("one\ntwo\n", "line 2 ")] {
        let mut child = piped(&cluster, &["pub", "c", "--timeout", "2"]);
        let mut stdin = child.stdin.take().expect("a pipe");
        stdin.write_all(input.as_bytes()).await.expect("write");
        let output = ended(child).await;
        let errors = json_lines(&output).iter().map(|l| l["error"].to_string()).collect::<String>();
        assert!(!output.status.success() && errors.contains(says), "{}", both(&output));
    }

    let mut child = piped(&cluster, &["pub", "c", "--timeout", "forever"]);
    let mut stdin = child.stdin.take().expect("a pipe");
    stdin.write_all(b"two\nthree\n").await.expect("write");
    let mut notes = BufReader::new(child.stderr.take().expect("a pipe")).lines();
    let waiting = async {
        while !notes
            .next_line()
            .await
            .expect("read")
            .expect("a note")
            .contains("waiting for line 1")
        {}
    };
    tokio::time::timeout(SOON, waiting).await.expect("it says that it waits");
    cluster.lines(&["qos", "set", "c", "max_queue_length=0"]).await;
    drop(stdin);
    assert_says(&ended(child).await, 0, r#""acked":2"#);
    assert_eq!(bodies(&cluster, "c").await, ["one", "two", "three"].map(str::as_bytes));
}

#[tokio::test]
async fn serve_resumes_only_in_the_file_that_it_served() {
    let cluster = cluster(1, &[]).await;
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("readings");
    let serve = async |text: &str, more: &[&str]| {
        std::fs::write(&path, text).expect("write the file");
        let file = path.to_str().expect("a path of text");
        cluster.run(&[&["serve", "--file", file, "--lane", "meter"], more].concat()).await
    };
    assert_says(&serve("one\ntw", &["default"]).await, 0, "line 2 has no line end");
    assert_says(
        &serve("one\ntwo\n", &["default"]).await,
        0,
        "line 2 has grown since it was published",
    );
    assert_says(&serve("one\ntwo\n", &["default"]).await, 0, "0 acked");
    let grown = serve("one\ntwo\nthree\n", &["default"]).await;
    assert_says(&grown, 0, "1 acked, 0 refused, 0 unknown; 2 skipped");
    assert!(grown.stderr.is_empty(), "{}", both(&grown));
    assert_eq!(bodies(&cluster, "default").await, ["one", "tw", "two", "three"].map(str::as_bytes));

    cluster.lines(&["pub", "default", "--count", "300", "--quiet"]).await;
    assert_says(&serve("", &["default"]).await, 1, "it has 0 events, and the lane accepted 3");
    assert_says(
        &serve("uno\ntwo\nthree\nfour\n", &["default"]).await,
        1,
        "line 1 differs from the event",
    );

    cluster.lines(&["channel", "create", "bare", "--qos", "history_events=0"]).await;
    assert_says(&serve("one\n", &["bare"]).await, 0, "accepted");
    assert_says(&serve("uno\ndos\n", &["bare"]).await, 1, "add --from-line 2");
    let from = |line| ["bare", "--from-line", line];
    assert_says(&serve("one\n", &from("3")).await, 1, "too few for --from-line 3");
    assert_says(
        &serve("one\ntwo\n", &from("2")).await,
        0,
        "1 acked, 0 refused, 0 unknown; 1 skipped",
    );

    cluster.lines(&["channel", "create", "cloud"]).await;
    let [a, b] = [1, 2].map(|id| cloud_event(id, r#""data":1.0"#));
    let cloud = ["cloud", "--cloud-event"];
    assert_says(&serve(&format!("\n{a}\n{}", &b[..20]), &cloud).await, 1, "line 3: the input ends");
    assert_says(&serve(&format!("\n{a}\n{b}"), &cloud).await, 0, "1 acked");
    let other = cloud_event(1, r#""data":2"#);
    assert_says(&serve(&format!("{other}\n{b}"), &cloud).await, 1, "line 1 differs from the event");
}

#[tokio::test]
async fn events_that_can_only_expire_are_refused() {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["channel", "create", "brief", "--qos", "timeout=1m"]).await;
    let in_seconds = cloud_event(1, r#""aqstopms":"1900000000""#);
    for (words, exit, says) in [
        (&["default", "x", "--stop-time", "1900000000"][..], 64, "1900000000000"),
        (&["default", "x", "--stop-time", "2020-01-01T00:00:00Z"], 3, "has passed"),
        (
            &["default", "x", "--start-time", "+1h", "--event-timeout", "1m"],
            3,
            "expire undelivered",
        ),
        (&["brief", "x", "--start-time", "+1h"], 0, ""),
        (&["default", "--cloud-event", &in_seconds], 3, "is in 1970"),
    ] {
        assert_says(&cluster.run(&[&["pub"], words].concat()).await, exit, says);
    }
}

#[tokio::test]
async fn a_type_with_colons_reaches_who_asked_for_it() {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["proxy", "create", "default", "w", "--type", "shop::order"]).await;
    let cloud = json!({"specversion": "1.0", "type": "shop::order", "source": "/s", "id": "1"});
    cluster.lines(&["pub", "default", "--cloud-event", &cloud.to_string()]).await;
    cluster.lines(&["pub", "default", "other", "--type", "shop::refund"]).await;
    cluster.lines(&["pub", "default", "paid", "--type", "shop::order"]).await;
    for consumer in [&["--name", "w"][..], &["--from", "all", "--type", "shop::order"]] {
        let words = ["sub", "default", "--max", "2", "--idle-exit", "20", "--cloud-events"];
        let got = cluster.lines(&[&words, consumer].concat()).await;
        assert_eq!((&got[0], &got[1]["id"]), (&cloud, &json!("3")));
    }
}

/// Gives its events at the first poll, and counts their answers.
struct Counted(Option<Vec<EventBytes>>, u32);

impl Source for &mut Counted {
    async fn take(&mut self, _: usize) -> Option<Vec<EventBytes>> {
        self.0.take()
    }

    fn answered(&mut self, answers: &[AckRange]) {
        self.1 += answers.iter().map(|range| range.count).sum::<u32>();
    }
}

#[tokio::test]
async fn a_source_hears_of_the_events_before_one_that_is_too_large() {
    let cluster = cluster(1, &[]).await;
    let client = Client::connect(Options::new(cluster.local.servers())).await.expect("connect");
    let supplier = client.pull_supplier(Name::default_channel(), PublishOptions::default()).await;
    let event = |size| Event::of_body(vec![0; size]).encode().expect("an event");
    let mut source = Counted(
        Some([1, limits::EVENT_BYTES_MAX, limits::EVENT_BYTES_MAX + 1].map(event).into()),
        0,
    );
    let served = supplier.expect("a lane").serve(&mut source).await;
    assert!(matches!(served, Err(PublishError::Refused(why)) if why.code == Code::EventTooLarge));
    assert_eq!(source.1, 2);
}

#[tokio::test]
async fn the_client_takes_the_longest_durations() {
    let cluster = cluster(1, &[]).await;
    let channel = Name::default_channel;
    for (round, long) in [Duration::MAX, Duration::from_secs(u64::MAX / 4)].into_iter().enumerate()
    {
        let options = Options {
            backoff: Backoff { initial: Duration::from_millis(10), max: long },
            handshake_timeout: long,
            connect_timeout: long,
            ping_after: long,
            silence_timeout: long,
            answer_timeout: long,
            ..Options::new(cluster.local.servers())
        };
        let client = Client::connect(options).await.expect("connect");
        let options = PublishOptions { deadline: long, ..PublishOptions::default() };
        let publisher = client.publisher(channel(), options).await.expect("a lane");
        let name = Name::new(format!("w{round}")).expect("a name");
        let options = SubscribeOptions { deadline: long, ..SubscribeOptions::durable(name) };
        let mut puller = client.puller(channel(), options.from(Start::New)).await.expect("attach");
        let ack = publisher.publish(&Event::of_body("x")).await.expect("publish");
        assert_eq!(puller.fetch(1, long).await.expect("fetch")[0].seq, ack.seq);
    }
}

#[tokio::test]
async fn serve_says_that_it_waits_at_a_full_channel() {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["qos", "set", "default", "max_queue_length=1"]).await;
    cluster.lines(&["proxy", "create", "default", "idle"]).await;
    cluster.lines(&["pub", "default", "fills it"]).await;
    let mut child = piped(&cluster, &["serve", "default"]);
    let mut notes = BufReader::new(child.stderr.take().expect("a pipe")).lines();
    let note = tokio::time::timeout(SOON, notes.next_line()).await.expect("a note in time");
    assert!(note.expect("text").expect("a line").contains("waiting for the cluster to poll"));
}

#[tokio::test]
async fn doubtful_arguments_are_warned_of_and_quoted_safely() {
    let cluster = cluster(1, &[]).await;
    for (words, exit, says) in [
        (&["pub", "default", "x", "--field", "a=1", "--field", "a=2"][..], 0, "'a' is given twice"),
        (&["pub", "default", "x", "--stop-time", "-2h"], 3, "the stop time has passed"),
        (&["pull", "default", "--name", "p", "--type", "a,b", "--wait", "0"], 0, "repeat --type"),
        (&["pub", "\u{1b}[31m", "x"], 64, "invalid value"),
    ] {
        let output = cluster.run(words).await;
        assert_says(&output, exit, says);
        assert!(!both(&output).contains('\u{1b}'), "{words:?}");
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_pipe_is_refused_or_acknowledges_only_what_was_read() {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["proxy", "create", "default", "worker"]).await;
    cluster.lines(&["pub", "default", "job", "--count", "20", "--quiet"]).await;
    let sub = ["sub", "default", "--name", "worker", "--raw"];
    assert_says(&cluster.run(&sub).await, 64, "use --exec");

    let pull = ["pull", "default", "--name", "worker", "--raw", "--wait", "5", "--batch", "10"];
    for (words, pending) in [([&sub[..], &["--max", "10"]].concat(), 19), (pull.to_vec(), 18)] {
        let mut command = cluster.command(&words);
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().expect("start the program");
        let mut stdout = BufReader::with_capacity(1, child.stdout.take().expect("a pipe"));
        let mut line = String::new();
        tokio::time::timeout(SOON, stdout.read_line(&mut line))
            .await
            .expect("in time")
            .expect("read");
        assert_eq!(line, "job\n");
        drop(stdout);
        assert_says(&ended(child).await, 1, "cannot write to stdout");
        assert_eq!(
            cluster.lines(&["proxy", "show", "default", "worker"]).await.remove(0)["pending"],
            pending
        );
    }
}
