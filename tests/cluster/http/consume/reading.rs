//! Listings and live streams.

use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::{Value, json};

use super::{column, follower, list, nodes, publish, run};
use crate::backup::copies::{back_up, restore_into};
use crate::http::client::Http;
use crate::support::{SOON, cluster, secured_cluster};

const EVENTS: &str = "/v1/channels/jobs/events";

/// A reader of server-sent events.
struct Stream {
    body: Incoming,
    unread: Vec<u8>,
    /// The last `id` that was read.
    id: String,
}

fn streaming(http: &Http) -> Http {
    http.header("accept", "text/event-stream")
}

impl Stream {
    async fn open(http: &Http, query: &str) -> Stream {
        let answer = streaming(http).open("GET", &format!("{EVENTS}?{query}"), "").await.unwrap();
        assert_eq!(answer.status(), 200);
        assert_eq!(answer.headers()["content-type"], "text/event-stream");
        Stream { body: answer.into_body(), unread: Vec::new(), id: String::new() }
    }

    /// Like [`Stream::message`], but passes over positions.
    async fn next(&mut self) -> Option<(String, Value)> {
        loop {
            let message = self.message().await?;
            if message.0 != "position" {
                return Some(message);
            }
        }
    }

    /// The type and data of the next message, or `None` at the end of the stream.
    async fn message(&mut self) -> Option<(String, Value)> {
        let (mut name, mut data) = ("message".to_string(), None);
        loop {
            match self.line().await?.split_once(": ") {
                Some(("event", value)) => name = value.into(),
                Some(("id", value)) => self.id = value.into(),
                Some(("data", value)) => data = Some(serde_json::from_str(value).unwrap()),
                Some((comment, _)) => assert_eq!(comment, ""),
                None => return Some((name, data.expect("every message has data"))),
            }
        }
    }

    async fn line(&mut self) -> Option<String> {
        loop {
            if let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                let line = String::from_utf8(self.unread.drain(..=end).collect()).unwrap();
                return Some(line.trim_end_matches('\n').into());
            }
            let frame = tokio::time::timeout(SOON, self.body.frame()).await.unwrap()?;
            self.unread.extend(frame.unwrap().into_data().unwrap());
        }
    }

    /// The sequences of the next `count` messages.
    async fn seqs(&mut self, count: usize) -> Vec<u64> {
        let mut seqs = Vec::new();
        while seqs.len() < count {
            let (name, data) = self.next().await.expect("one more message");
            assert_eq!(name, "message", "{data}");
            assert!(self.id.ends_with(&format!("-{}", data["seq"])), "{}: {data}", self.id);
            seqs.extend(data["seq"].as_u64());
        }
        seqs
    }
}

#[tokio::test]
async fn a_stream_ends_at_until() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "channel create jobs").await;
    for kind in ["a", "a", "a", "b"] {
        run(&cluster, &format!("pub jobs body --type {kind}")).await;
    }
    let http = &nodes(&cluster)[0];
    for (query, seqs, end) in [
        ("from=last:2&until=now", vec![3, 4], "seq:4"),
        ("from=-1h&until=2", vec![1, 2], "seq:2"),
        ("from=2&until=now&type=a", vec![2, 3], "seq:4"),
        ("from=all&until=-1h", vec![], "seq:0"),
        ("until=now", vec![], "seq:4"),
    ] {
        let answer = streaming(http).open("GET", &format!("{EVENTS}?{query}"), "").await.unwrap();
        assert_eq!(answer.headers()["aqueduct-until"], end, "{query}");
        let mut stream = Stream { body: answer.into_body(), unread: Vec::new(), id: String::new() };
        assert_eq!(stream.seqs(seqs.len()).await, seqs, "{query}");
        assert_eq!(stream.next().await, Some(("end".into(), json!({}))), "{query}");
        assert_eq!(stream.next().await, None, "{query}");
    }
}

#[tokio::test]
async fn a_listing_ends_at_until() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "channel create jobs").await;
    publish(&cluster, 4).await;
    let http = &nodes(&cluster)[0];
    for (query, seqs, next, end) in [
        ("from=1&until=2", vec![1, 2], 3, 3),
        ("until=3&max=2", vec![1, 2], 3, 4),
        ("from=3&until=now", vec![3, 4], 5, 5),
        ("from=3&until=99", vec![3, 4], 5, 5),
        ("until=-1h", vec![], 1, 1),
    ] {
        let page = http.get(&format!("{EVENTS}?{query}")).await.json(200);
        assert_eq!(column(&list(&page["events"]), "seq"), seqs, "{query}");
        assert_eq!((&page["next"], &page["end"]), (&json!(next), &json!(end)), "{query}");
        assert_eq!(page.get("warnings"), None, "{query}");
    }
}

#[tokio::test]
async fn a_stream_says_when_events_from_its_start_time_on_may_be_gone() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "channel create jobs --history-events 3").await;
    publish(&cluster, 3).await;
    let http = &nodes(&cluster)[0];
    assert_eq!(Stream::open(http, "from=-2h").await.seqs(3).await, [1, 2, 3]);

    publish(&cluster, 2).await;
    let mut stream = Stream::open(http, "from=-2h").await;
    assert_eq!(stream.message().await.unwrap().0, "warning");
    assert_eq!(stream.message().await, Some(("start_gap".into(), json!({}))));
    assert_eq!(stream.seqs(3).await, [3, 4, 5]);
    let mut resumed = Stream::open(&http.header("last-event-id", "3"), "from=-2h").await;
    assert_eq!(resumed.seqs(2).await, [4, 5]);

    // The event before this start is retained.
    let mut later = Stream::open(http, "from=%2B1s&until=now").await;
    assert_eq!(later.next().await, Some(("end".into(), json!({}))));
}

#[tokio::test]
async fn listings_select_and_go_page_by_page() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "channel create jobs").await;
    for flags in
        ["--type a --field n=1", "--type b --field n=2", "--type a --field n=2", "--type c"]
    {
        run(&cluster, &format!("pub jobs body {flags}")).await;
    }
    let http = &nodes(&cluster)[0];
    for (query, seqs, next) in [
        ("", vec![1, 2, 3, 4], 5),
        ("from=&max=&type=&filter=", vec![1, 2, 3, 4], 5),
        ("max=2", vec![1, 2], 3),
        ("from=3", vec![3, 4], 5),
        ("from=new", vec![], 5),
        ("type=a&type=c", vec![1, 3, 4], 5),
        ("type=a&filter=n+%3D+2", vec![3], 5),
    ] {
        let page = http.get(&format!("{EVENTS}?{query}")).await.json(200);
        assert_eq!(column(&list(&page["events"]), "seq"), seqs, "{query}");
        assert_eq!((&page["next"], &page["end"]), (&json!(next), &json!(5)), "{query}");
    }
    assert_eq!(
        http.get(&format!("{EVENTS}?filter=n%3D2")).await.json(200)["filter_errors"]["count"],
        1
    );
    assert_eq!(http.get(&format!("{EVENTS}/2")).await.json(200)["event"]["type"], "b");
    for (rest, status) in
        [("/5", 404), ("/0", 404), ("/x", 400), ("?max=1001", 400), ("?filter=(", 400)]
    {
        http.get(&format!("{EVENTS}{rest}")).await.json(status);
    }

    run(&cluster, "pub jobs --count 4 --size 600000").await;
    let page = http.get(&format!("{EVENTS}?from=5")).await.json(200);
    assert_eq!((list(&page["events"]).len(), &page["next"]), (2, &json!(7)));
}

#[tokio::test]
async fn a_stream_resumes_and_reports_what_is_gone() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "channel create jobs --history-events 3").await;
    publish(&cluster, 1).await;
    let http = &nodes(&cluster)[0];
    let mut stream = Stream::open(http, "max=2").await;
    publish(&cluster, 2).await;
    assert_eq!((stream.seqs(2).await, stream.next().await), (vec![2, 3], None));

    publish(&cluster, 7).await;
    for (http, query) in
        [(http.header("last-event-id", &stream.id), "from=1"), (http.clone(), "from=4")]
    {
        let mut stream = Stream::open(&http, query).await;
        assert_eq!(stream.next().await, Some(("gap".into(), json!({"first": 4, "last": 7}))));
        assert_eq!(stream.seqs(3).await, [8, 9, 10]);
    }

    let mut filtered = Stream::open(http, "type=a&filter=n%3D1").await;
    for flags in ["--type b --field n=1", "--type a --field n=2", "--type a --field n=1"] {
        run(&cluster, &format!("pub jobs body {flags}")).await;
    }
    assert_eq!(filtered.seqs(1).await, [13]);

    for id in ["99", "x"] {
        streaming(http).header("last-event-id", id).get(EVENTS).await.json(400);
    }
    streaming(http).get("/v1/channels/typo/events").await.json(404);
    run(&cluster, "qos set jobs max_consumers=1").await;
    streaming(http).header("last-event-id", "12").get(EVENTS).await.json(409);
    run(&cluster, "channel rm jobs --yes").await;
    let (name, data) = filtered.next().await.unwrap();
    assert_eq!((name.as_str(), &data["error"]["code"]), ("end", &json!("unknown_channel")));
}

#[tokio::test]
async fn a_stream_tells_its_position_and_leaves_none_in_a_removed_channel() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "channel create jobs").await;
    publish(&cluster, 2).await;
    let http = &nodes(&cluster)[0];
    let mut stream = Stream::open(http, "own=1").await;
    assert_eq!(stream.message().await.unwrap().0, "warning");
    assert_eq!(stream.message().await, Some(("position".into(), json!({"after": 2}))));
    let old_id = stream.id.clone();
    assert!(old_id.ends_with("-2"), "{old_id}");

    run(&cluster, "channel rm jobs --yes").await;
    assert_eq!(stream.next().await.unwrap().0, "end");
    run(&cluster, "channel create jobs").await;
    publish(&cluster, 3).await;
    let mut resumed = Stream::open(&http.header("last-event-id", &stream.id), "").await;
    assert_eq!(resumed.seqs(3).await, [1, 2, 3]);

    // This reader was away during the removal.
    let mut away = Stream::open(&http.header("last-event-id", &old_id), "from=3").await;
    let gap = json!({"first": 1, "last": 2, "stale_id": true});
    assert_eq!(away.next().await, Some(("gap".into(), gap)));
    assert_eq!(away.seqs(3).await, [1, 2, 3]);
}

#[tokio::test]
async fn a_stream_that_resumes_after_a_restore_gets_a_gap_only_if_it_saw_what_was_lost() {
    let mut cluster = cluster(1, &[]).await;
    run(&cluster, "channel create jobs").await;
    publish(&cluster, 2).await;
    let file = back_up(&cluster).await;
    publish(&cluster, 3).await;
    let mut stream = Stream::open(&nodes(&cluster)[0], "from=all").await;
    stream.seqs(2).await;
    let kept = stream.id.clone();
    stream.seqs(3).await;
    restore_into(&mut cluster, &file, &[]).await;
    publish(&cluster, 1).await;

    let http = &nodes(&cluster)[0];
    let mut behind = Stream::open(&http.header("last-event-id", &kept), "").await;
    assert_eq!(behind.seqs(1).await, [3]);
    let mut ahead = Stream::open(&http.header("last-event-id", &stream.id), "from=5").await;
    let gap = json!({"first": 3, "last": 5, "stale_id": true});
    assert_eq!(ahead.next().await, Some(("gap".into(), gap)));
    let mut bounded = Stream::open(&http.header("last-event-id", &stream.id), "until=seq:9").await;
    assert_eq!(bounded.next().await.unwrap().0, "gap");
    assert_eq!(
        (bounded.next().await, bounded.next().await),
        (Some(("end".into(), json!({}))), None)
    );
    // The gap's own id is not stale.
    let mut again = Stream::open(&http.header("last-event-id", &ahead.id), "from=5").await;
    assert_eq!((ahead.seqs(1).await, again.seqs(1).await), (vec![3], vec![3]));
}

#[tokio::test]
async fn a_stream_goes_on_through_the_death_of_the_leader() {
    let mut cluster = cluster(3, &[]).await;
    run(&cluster, "channel create jobs").await;
    let mut stream = Stream::open(&follower(&cluster).await, "").await;
    let publisher = cluster.publisher("jobs", "lane", 3000);
    let mut seqs = stream.seqs(10).await;
    cluster.kill_leader().await;
    crate::support::finish(publisher).await;
    publish(&cluster, 10).await;
    seqs.extend(stream.seqs(3000).await);
    assert_eq!(seqs, (1..=3010).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_stream_ends_with_the_right_to_it() {
    let cluster = secured_cluster(1, "").await;
    run(&cluster, "channel create jobs").await;
    let token = cluster.add_user("ann", &["--consume", "jobs"]).await;
    let mut stream = Stream::open(&nodes(&cluster)[0].token(&token), "").await;
    run(&cluster, "user rm ann --yes").await;
    let (name, data) = stream.next().await.unwrap();
    assert_eq!((name.as_str(), &data["error"]["code"]), ("end", &json!("unauthorized")));
    assert_eq!(stream.next().await, None);
}

#[tokio::test]
async fn a_replayed_dead_letter_is_the_same_cloud_event_for_every_consumer() {
    let cluster = cluster(1, &[]).await;
    for command in ["channel create jobs", "proxy create jobs work", "pub jobs body"] {
        run(&cluster, command).await;
    }
    let http = &nodes(&cluster)[0];
    let first = http.get(&format!("{EVENTS}/1")).await.json(200)["event"].take();
    let mut stream = Stream::open(http, "from=all").await;
    assert_eq!(stream.next().await.expect("an event").1["event"], first);
    for seq in 1..=3 {
        let pulled = http.json("POST", super::PULL, json!({"wait_ms": 20_000})).await.json(200);
        let delivery = &pulled["deliveries"][0];
        assert_eq!((&delivery["seq"], &delivery["event"]), (&json!(seq), &first));
        http.json("POST", super::SETTLE, json!({"give_up": [delivery["token"]]})).await.json(200);
        run(&cluster, "dead replay jobs --all").await;
    }
    assert_eq!(cluster.lines(&["events", "ls", "jobs", "--cloud-events"]).await, vec![first; 4]);
    let browsed = http.get(&format!("{EVENTS}/4")).await.json(200);
    assert_eq!(browsed["replay_of"], 1);
    run(&cluster, "pub jobs next").await;
    assert_eq!(stream.next().await.expect("an event").1["seq"], 5, "a stream gets no replay");
}
