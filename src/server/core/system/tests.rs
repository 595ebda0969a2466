//! The limits of the queue, and the form of the events.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::limits::{BURST, DATA_BYTES_MAX, REFUSALS_BURST, SUMMARY_SUBJECTS_MAX, WAITING_MAX};
use super::queue::Queue;
use super::{Announcement, Announcer, EventParts, Kind, order_key};
use crate::types::{CloudDefaults, ClusterId, NodeId, OrderKey, Timestamp};

fn push(queue: &mut Queue, kind: Kind, subject: &str, now: Instant) {
    queue.push(kind, subject, &|| json!({}), (now, Timestamp(0)));
}

/// What a leader would get now.
fn drain(queue: &mut Queue, now: Instant) -> Vec<Announcement> {
    queue.summarise((now, Timestamp(0)));
    let all = queue.oldest(usize::MAX);
    queue.remove_through(u64::MAX);
    all
}

fn stands_for(announcement: &Announcement) -> u64 {
    announcement.data["omitted"].as_u64().unwrap_or(1)
}

#[test]
fn a_flood_is_summarised_and_hides_no_other_kind() {
    let (mut queue, start) = (Queue::default(), Instant::now());
    (0..500).for_each(|n| push(&mut queue, Kind::AccessDenied, &format!("user{n}"), start));
    push(&mut queue, Kind::HostDown, "web1", start);
    let first = drain(&mut queue, start + Duration::from_millis(999));
    assert_eq!(first.len(), REFUSALS_BURST as usize + 1);
    assert_eq!(first.last().unwrap().kind, Kind::HostDown);
    let [summary] = &drain(&mut queue, start + Duration::from_secs(1))[..] else { panic!() };
    assert_eq!((summary.kind, stands_for(summary)), (Kind::AccessDenied, 480));
    assert_eq!(summary.data["subjects"].as_array().unwrap().len(), SUMMARY_SUBJECTS_MAX);
}

#[test]
fn an_hour_of_refusals_makes_few_events() {
    let (mut queue, start, mut events) = (Queue::default(), Instant::now(), 0);
    for now in (0..36_000).map(|tick| start + Duration::from_millis(100 * tick)) {
        push(&mut queue, Kind::AccessDenied, "unknown", now);
        events += drain(&mut queue, now).len();
    }
    assert!((400..460).contains(&events), "{events}");
}

#[test]
fn every_announcement_is_published_or_counted_and_the_queue_is_bounded() {
    for seed in 0..20 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (mut queue, mut now) = (Queue::default(), Instant::now());
        let (mut made, mut published) = (0, Vec::new());
        for _ in 0..30 {
            let kind = [Kind::AccessDenied, Kind::HostDown][random.usize(..2)];
            let count = random.u32(..2 * BURST);
            (0..count).for_each(|_| push(&mut queue, kind, "subject", now));
            made += u64::from(count);
            now += Duration::from_millis(random.u64(..200_000));
            queue.summarise((now, Timestamp(0)));
            assert!(queue.waiting() <= 2 * WAITING_MAX, "seed {seed}");
            // Most of the time there is no leader.
            if random.u8(..4) == 0 {
                published.extend(drain(&mut queue, now));
            }
        }
        published.extend(drain(&mut queue, now));
        published.extend(drain(&mut queue, now + Duration::from_secs(60)));
        assert_eq!(published.iter().map(stands_for).sum::<u64>(), made, "seed {seed}");
        assert!(published.is_sorted_by(|a, b| a.number < b.number), "seed {seed}");
    }
}

/// Adds a record of 400 bytes or so, whose change has dropped one event.
fn push_change(queue: &mut Queue, kind: Kind, user: &str, number: u64, now: Instant) {
    let record = json!({ "user": user, "number": number, "dropped": 1, "new": "x".repeat(350) });
    queue.push_change(kind, user, &format!("channel-{number}"), record, (now, Timestamp(0)));
}

#[test]
fn ten_thousand_changes_at_once_are_recorded_in_order_in_few_events() {
    let mut queue = Queue::default();
    let now = Instant::now();
    (0..10_000).for_each(|n| push_change(&mut queue, Kind::DefinitionChanged, "ci", n, now));
    queue.summarise_changes(Timestamp(0));
    let events = drain(&mut queue, now);
    assert!(events.len() < 2_000, "{}", events.len());
    let records = events.iter().flat_map(|event| {
        event.data["changes"].as_array().map_or(std::slice::from_ref(&event.data), Vec::as_slice)
    });
    assert!(records.map(|record| record["number"].as_u64().unwrap()).eq(0..10_000));
    assert_eq!(queue.omitted_total(), 0);
}

#[test]
fn an_hour_of_one_users_loop_hides_no_other_user_and_does_not_fill_the_history() {
    let mut queue = Queue::default();
    let mut now = Instant::now();
    let mut events = Vec::new();
    for number in 0..24_000 {
        now += Duration::from_millis(150);
        push_change(&mut queue, Kind::DefinitionChanged, "loop", number, now);
        push_change(&mut queue, Kind::OperationPerformed, "loop", number, now);
        events.extend(drain(&mut queue, now));
    }
    push_change(&mut queue, Kind::DefinitionChanged, "ann", 7, now);
    assert_eq!(drain(&mut queue, now)[0].subject, "channel-7");
    events.extend(drain(&mut queue, now + Duration::from_secs(60)));
    assert!(queue.omitted_total() > 0);
    assert_eq!(events.iter().map(stands_for).sum::<u64>(), 48_000);
    assert_eq!(
        events.iter().filter_map(|event| event.data["dropped"].as_u64()).sum::<u64>(),
        48_000
    );
    // The attributes of an event take less than 500 bytes.
    let bytes: usize = events.iter().map(|event| event.data.to_string().len() + 500).sum();
    assert!(events.len() < 10_000 && bytes < 16 << 20, "{} events, {bytes} bytes", events.len());
}

#[tokio::test]
async fn an_announcement_stays_until_it_is_done() {
    let announcer = Announcer::default();
    announcer.announce(Kind::HostUp, "web1", json!({ "text": "x".repeat(DATA_BYTES_MAX) }));
    let mut flushed = std::pin::pin!(announcer.flushed());
    assert!(futures::poll!(&mut flushed).is_pending());
    announcer.announce(Kind::HostUp, "web2", json!({}));
    let first = announcer.next(1).await;
    assert_eq!(first, announcer.next(1).await);
    assert_eq!(first[0].data, json!({ "truncated": true }));
    announcer.done(first[0].number);
    flushed.await;
    assert_eq!(announcer.next(9).await[0].subject, "web2");
}

#[test]
fn every_kind_makes_a_cloud_event_and_is_documented() {
    let docs = include_str!("../../../../docs/reference/system-channel.md");
    for &kind in Kind::ALL {
        let (cluster, time, data) = (ClusterId(7), Timestamp(1_500_000), json!({ "a": 1 }));
        let reporter = Some(NodeId(2));
        let parts =
            EventParts { cluster, id: "x", kind, subject: "hq", time, reporter, data: &data };
        let bytes = parts.encode().unwrap();
        assert_eq!(OrderKey::read(bytes.as_bytes()), order_key(kind, "hq"));
        assert!(bytes.dedup_key().is_some());
        let event = bytes.decode().unwrap();
        let json = Value::from(event.to_cloud_event(CloudDefaults::in_channel(&event, 1, "/")));
        let found = ["type", "time", "reporter", "data"].map(|name| json[name].clone());
        assert_eq!(
            found,
            [json!(kind.as_str()), json!("1970-01-01T00:00:01.500Z"), json!(2), data.clone()]
        );
        assert!(EventParts { subject: "", ..parts }.encode().is_ok());
        assert!(EventParts { subject: "a\n\0", ..parts }.encode().is_ok());
        assert!(EventParts { time: Timestamp(u64::MAX), ..parts }.encode().is_err());
        assert_eq!(Kind::named(kind.as_str()), Some(kind));
        assert!(
            docs.contains(&format!("`{kind}`")),
            "{kind} is not in docs/reference/system-channel.md"
        );
    }
}
