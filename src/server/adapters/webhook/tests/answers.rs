//! What answers mean for the event and for the endpoint's pace.

use std::time::Duration;

use hyper::{HeaderMap, StatusCode};
use proptest::prelude::*;
use tokio::time::Instant;

use crate::adapters::webhook::limits::{ANSWER_TEXT_BYTES_MAX, CONNECTIONS_EACH_MAX};
use crate::adapters::webhook::outcome::{Kind, Outcome, one_line};
use crate::adapters::webhook::pace::Pace;

fn answer(status: u16, headers: &[(&str, &str)], body: &str) -> Outcome {
    let headers = headers.iter().map(|(name, text)| (name.parse().unwrap(), text.parse().unwrap()));
    let now = httpdate::parse_http_date("Thu, 01 Jan 2026 12:00:00 GMT").unwrap();
    let status = StatusCode::from_u16(status).unwrap();
    let url = "http://shop.test/k3y".parse().unwrap();
    Outcome::of(&url, status, &HeaderMap::from_iter(headers), body.as_bytes(), now)
}

#[test]
fn a_status_has_a_meaning_and_a_description() {
    for (status, body, kind, text) in [
        (200, "private", Kind::Accepted, "HTTP 200 OK"),
        (299, "", Kind::Accepted, "HTTP 299"),
        (400, "no\r\n\x1b[2J total", Kind::Refused, "HTTP 400 Bad Request: no [2J total"),
        (410, " ", Kind::Gone, "HTTP 410 Gone"),
        (429, "", Kind::Throttled, "HTTP 429 Too Many Requests"),
        (503, "later", Kind::Unavailable, "HTTP 503 Service Unavailable: later"),
        (404, "Cannot POST /k3y", Kind::Refused, "HTTP 404 Not Found: Cannot POST /***"),
        (
            302,
            "",
            Kind::Refused,
            "HTTP 302 Found: redirects are not followed; it names another path",
        ),
    ] {
        let outcome = answer(status, &[("location", "/new?token=secret")], body);
        assert_eq!((outcome.kind, outcome.text.as_str()), (kind, text));
    }
    let moved = answer(308, &[("location", "https://ann:pw@shop.test/k3y")], "");
    assert!(moved.text.ends_with("it names https://shop.test/***"), "{moved:?}");
}

#[test]
fn retry_after_is_seconds_or_a_date_and_has_a_limit() {
    for (value, seconds) in [
        ("7", Some(7)),
        ("0", Some(0)),
        ("99999999999999999999999", Some(3600)),
        ("Thu, 01 Jan 2026 12:00:30 GMT", Some(30)),
        ("Thu, 01 Jan 2026 11:00:00 GMT", Some(0)),
        ("Fri, 01 Jan 2027 12:00:00 GMT", Some(3600)),
        ("-1", None),
        ("NaN", None),
        ("soon", None),
    ] {
        let wait = answer(429, &[("retry-after", value)], "").retry_after;
        assert_eq!(wait, seconds.map(Duration::from_secs), "{value}");
    }
    let other_clock = [
        ("date", "Thu, 01 Jan 2026 09:00:00 GMT"),
        ("retry-after", "Thu, 01 Jan 2026 09:00:05 GMT"),
    ];
    assert_eq!(answer(503, &other_clock, "").retry_after, Some(Duration::from_secs(5)));
    assert_eq!(answer(202, &other_clock, "").retry_after, None);
}

#[test]
fn an_endpoint_that_always_fails_gets_few_requests_and_recovers_at_its_first_success() {
    for (outcome, in_an_hour) in [
        (Outcome::unanswered("refused"), 420),
        (answer(500, &[], ""), 1910),
        (answer(429, &[("retry-after", "0")], ""), 420),
    ] {
        let (mut pace, start) = (Pace::default(), Instant::now());
        let (mut now, mut requests) = (start, 0);
        while now < start + Duration::from_secs(3600) {
            requests += 1;
            assert!(requests <= in_an_hour, "{outcome:?}");
            pace.record(&outcome, false, now);
            now = pace.not_before(now).unwrap_or(now);
        }
        assert_eq!(pace.window(), 1);
        (0..100).for_each(|_| pace.record(&answer(204, &[], ""), false, now));
        assert_eq!((pace.window(), pace.not_before(now)), (CONNECTIONS_EACH_MAX, None));
    }
}

#[test]
fn occasional_failures_cause_no_pause_and_no_success_ends_a_requested_wait() {
    let (mut pace, now) = (Pace::default(), Instant::now());
    for status in [500, 500, 503, 400, 200].repeat(10) {
        pace.record(&answer(status, &[], ""), false, now);
        assert_eq!(pace.not_before(now), None);
    }
    pace.record(&answer(429, &[("retry-after", "9")], ""), false, now);
    pace.record(&answer(429, &[("retry-after", "2")], ""), false, now);
    pace.record(&answer(200, &[], ""), false, now);
    assert_eq!(pace.not_before(now), Some(now + Duration::from_secs(9)));
}

#[test]
fn refused_events_pause_nothing_however_often_they_fail() {
    for (status, events) in [(422, 5000), (400, 5000), (500, 250), (404, 250)] {
        let (mut pace, now) = (Pace::default(), Instant::now());
        let window = pace.window();
        for attempt in 0..10 * events {
            pace.record(&answer(status, &[], ""), attempt >= events, now);
            assert_eq!((pace.window(), pace.not_before(now)), (window, None), "{status}");
        }
    }
}

#[test]
fn retries_show_an_outage_only_if_the_event_cannot_be_the_cause() {
    for (outcome, is_outage) in [
        (Outcome::unsent("refused"), true),
        (answer(503, &[], ""), true),
        (answer(429, &[], ""), true),
        (Outcome::unanswered("no answer"), false),
        (answer(502, &[], ""), false),
    ] {
        let (mut pace, now) = (Pace::default(), Instant::now());
        (0..200).for_each(|_| pace.record(&outcome, true, now));
        let pause = pace.not_before(now).map(|until| until - now);
        assert_eq!(pause, is_outage.then_some(Duration::from_secs(10)), "{outcome:?}");
    }
}

#[test]
fn an_outage_lasts_through_retries_and_ends_with_a_refusal() {
    let (mut pace, now) = (Pace::default(), Instant::now());
    (0..200).for_each(|_| pace.record(&answer(502, &[], ""), false, now));
    let later = pace.not_before(now).unwrap();
    pace.record(&answer(502, &[], ""), true, later);
    assert_eq!(pace.not_before(later), Some(later + Duration::from_secs(10)));
    pace.record(&answer(500, &[], ""), true, later);
    assert_eq!((pace.window(), pace.not_before(later)), (2, None));
}

#[test]
fn the_retries_of_an_event_slow_down_until_something_succeeds() {
    let (mut pace, now) = (Pace::default(), Instant::now());
    let (mut elapsed, mut requests) = (Duration::ZERO, 0);
    while elapsed < Duration::from_secs(3600) {
        requests += 1;
        assert!(requests <= 900);
        pace.record(&answer(422, &[], ""), true, now);
        elapsed += pace.retry_delay();
    }
    pace.record(&answer(200, &[], ""), false, now);
    assert_eq!(pace.retry_delay(), Duration::ZERO);
}

proptest! {
    #[test]
    fn any_text_becomes_one_short_line(text in "(?s).{0,400}") {
        let line = one_line(&text);
        prop_assert!(line.len() <= ANSWER_TEXT_BYTES_MAX);
        prop_assert!(!line.contains(|c: char| c.is_control() || c == '\u{202e}'), "{:?}", line);
    }
}
