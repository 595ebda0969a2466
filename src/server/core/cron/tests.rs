//! Expressions as people write them, daylight saving, and outages.

use std::iter::successors;

use super::*;
use crate::types::limits::SCHEDULE_MISSED_MAX;

fn at(text: &str) -> Timestamp {
    Timestamp(text.parse::<jiff::Timestamp>().unwrap().as_microsecond() as u64)
}

fn spec(expression: &str, zone: &str) -> ScheduleSpec {
    let mut spec = ScheduleSpec::new(expression, &Event::default()).unwrap();
    spec.zone = zone.into();
    spec
}

/// Each line has an expression and the times after `start`, from their month on.
fn check(zone: &str, start: &str, lines: &str) {
    for line in lines.lines() {
        let (expression, expected) = line.split_once(" -> ").unwrap();
        let expected: Vec<_> = expected.split(' ').collect();
        let times = Times::of(&definition(&spec(expression, zone)).unwrap()).unwrap();
        let next = successors(times.after(at(start)), |time| times.after(*time));
        let found: Vec<_> =
            next.take(expected.len()).map(|time| times.text(time).split_off(5)).collect();
        assert_eq!(found, expected, "{expression}");
    }
}

#[test]
fn the_usual_forms_of_expressions_are_understood() {
    // A Friday.
    check(
        "utc",
        "2027-01-01T12:00:00.4Z",
        "@daily -> 01-02T00:00:00Z 01-03T00:00:00Z
        @Weekly -> 01-03T00:00:00Z
        30\t2  * * mon-FRI\r -> 01-04T02:30:00Z 01-05T02:30:00Z
        0 0 * * 7 -> 01-03T00:00:00Z 01-10T00:00:00Z
        0 0 * * 6-7 -> 01-02T00:00:00Z 01-03T00:00:00Z 01-09T00:00:00Z
        00 09 5 * SUN -> 01-03T09:00:00Z 01-05T09:00:00Z
        0 0 L FEB ? -> 02-28T00:00:00Z 02-29T00:00:00Z
        0 0 * * TUE#2 -> 01-12T00:00:00Z
        */60 */24 * * * -> 01-02T00:00:00Z 01-03T00:00:00Z
        5/20 * * * * -> 01-01T12:05:00Z 01-01T12:25:00Z
        * * * * * * -> 01-01T12:00:01Z 01-01T12:00:02Z
        @every 1h30m -> 01-01T13:30:00Z 01-01T15:00:00Z",
    );
}

#[test]
fn ranges_wrap_and_names_may_be_long() {
    check(
        "",
        "2027-01-01T12:00:00Z",
        "0 0 * * FRI-MON -> 01-02T00:00:00Z 01-03T00:00:00Z 01-04T00:00:00Z 01-08T00:00:00Z
        0 0 * * Saturday-Tues/2 -> 01-02T00:00:00Z 01-04T00:00:00Z 01-09T00:00:00Z
        0 0 * * 7-1 -> 01-03T00:00:00Z 01-04T00:00:00Z 01-10T00:00:00Z
        0 22-4/3 * * * -> 01-01T22:00:00Z 01-02T01:00:00Z 01-02T04:00:00Z 01-02T22:00:00Z
        59-0 * * * * * -> 01-01T12:00:59Z 01-01T12:01:00Z 01-01T12:01:59Z
        0 0 31-1 * * -> 01-31T00:00:00Z 02-01T00:00:00Z 03-01T00:00:00Z
        0 0 1 December-January,july * -> 07-01T00:00:00Z 12-01T00:00:00Z 01-01T00:00:00Z
        0 0 * * Monday#2 -> 01-11T00:00:00Z",
    );
}

#[test]
fn a_zone_may_precede_the_expression() {
    let expected = definition(&spec("@daily", "Asia/Tokyo")).unwrap();
    for spec in [
        ScheduleSpec::new("TZ=Asia/Tokyo @daily", &Event::default()).unwrap(),
        spec("CRON_TZ='Asia/Tokyo'\n@daily", "asia/tokyo"),
    ] {
        assert_eq!(definition(&spec).unwrap(), expected);
    }
}

#[test]
fn a_time_of_day_fires_once_when_clocks_change() {
    check(
        "Europe/Berlin",
        "2027-03-28T00:00:00Z",
        "30 2 * * * -> 03-28T03:00:00+02:00 03-29T02:30:00+02:00
        0 2,3 * * * -> 03-28T03:00:00+02:00 03-29T02:00:00+02:00
        30 * * * * -> 03-28T01:30:00+01:00 03-28T03:30:00+02:00",
    );
    check(
        "europe/berlin",
        "2027-10-31T00:00:00Z",
        "30 2 * * * -> 10-31T02:30:00+02:00 11-01T02:30:00+01:00
        30 2,14 * * * -> 10-31T02:30:00+02:00 10-31T14:30:00+01:00
        30 * * * * -> 10-31T02:30:00+02:00 10-31T02:30:00+01:00 10-31T03:30:00+01:00
        @every 1h -> 10-31T02:00:00+01:00 10-31T03:00:00+01:00",
    );
    check("Europe/Berlin", "2027-10-31T01:10:00Z", "30 2 * * * -> 11-01T02:30:00+01:00");
}

#[test]
fn a_year_has_one_time_for_each_day_in_zones_with_unusual_changes() {
    for zone in ["America/New_York", "America/Santiago", "Australia/Lord_Howe", "Antarctica/Troll"]
    {
        for expression in ["@daily", "45 1 * * *", "15 2 * * *", "30 23 * * *"] {
            let times = Times::parse(expression, zone).unwrap();
            let due = times.after(at("2027-01-01T00:00:00Z")).unwrap();
            let year_later = due.plus_millis(365 * 86_400_000);
            assert_eq!(times.latest(due, year_later), (year_later, 365), "{expression} in {zone}");
        }
    }
}

#[test]
fn a_long_outage_ends_at_the_latest_time_with_a_bounded_count() {
    for (expression, missed) in [("@every 1s", 31 * 86_400), ("* * * * * *", SCHEDULE_MISSED_MAX)] {
        let times = Times::parse(expression, "UTC").unwrap();
        let found = times.latest(at("2027-01-01T00:00:00Z"), at("2027-02-01T00:00:00.9Z"));
        assert_eq!(found, (at("2027-02-01T00:00:00Z"), missed));
    }
}

#[test]
fn a_refusal_names_its_cause() {
    let daily = |event| ScheduleSpec::new("@daily", &event).unwrap();
    for (spec, cause) in [
        (spec("0 0 30 2 *", "UTC"), "never fires"),
        (spec("0 0 0 1 1 * 2020", "UTC"), "never fires"),
        (spec("", "UTC"), "empty"),
        (spec("* * * *", "UTC"), "fields"),
        (spec("60 * * * *", "UTC"), "not a schedule"),
        (spec("*/0 * * * *", "UTC"), "not a schedule"),
        (spec("0 0 * * MON–FRI", "UTC"), "illegal character"),
        (spec(&"é".repeat(300), "UTC"), "512 bytes"),
        (spec("0 24-2 * * *", "UTC"), "out of bounds"),
        (spec("0 24 * * *", "UTC"), "hour 24 is out of bounds (0-23)"),
        (spec("*/90 * * * *", "UTC"), "'@every 90m'"),
        (spec("0 0 */25 * * *", "UTC"), "'@every 25h'"),
        (spec("0 22-2/0 * * *", "UTC"), "zero"),
        (spec("0 0 * * Monsoon", "UTC"), "not a schedule"),
        (spec("TZ=Asia/Tokyo @daily", "UTC"), "contradicts"),
        (spec("TZ= @daily", ""), "no time zone"),
        (spec("@reboot", "UTC"), "not supported"),
        (spec("@every", "UTC"), "duration"),
        (spec("@every 0s", "UTC"), "from 1s"),
        (spec("@every 1500ms", "UTC"), "whole seconds"),
        (spec("@daily", "Berlin"), "no time zone"),
        (spec("@daily", "Etc/Unknown"), "no time zone"),
        (daily(Event { stop_ms: 1, ..Event::default() }), "stop time"),
        (daily(Event::of_body(vec![0; SCHEDULE_EVENT_BYTES_MAX])), "the limit"),
    ] {
        let command = set_command(
            ChannelId(1),
            Name::default_channel(),
            &spec,
            at("2027-01-01T00:00:00Z"),
            None,
        );
        let message = command.unwrap_err().message;
        assert!(message.contains(cause), "{message}");
    }
}

#[test]
fn only_schedules_that_usually_mean_other_times_get_a_warning() {
    for (expression, zone, expected) in [
        ("0 0 12 ? * 2", "", Some("2 is TUE here, as in cron, but MON in Quartz")),
        ("0 0 12 * * 2-6 2200", "", Some("2 is TUE")),
        ("0 0 12 ? * 6#3", "", Some("6 is SAT")),
        ("0 12 ? * 7L", "", Some("7 is SUN")),
        ("0 0 12 ? * FRI#3", "", None),
        ("0 0 12 * * 0-4", "", None),
        ("0 0 12 * * */2", "", None),
        ("0 12 * * 2", "CET", None),
        ("@daily", "est", Some("no daylight saving")),
        ("TZ=MST @daily", "", Some("no daylight saving")),
        ("@daily", "Etc/GMT+5", Some("is UTC-5")),
        ("@Every 24h", "Asia/Tokyo", Some("interval")),
        ("@every 24h", "utc", None),
    ] {
        let found = warnings(&definition(&spec(expression, zone)).unwrap()).pop();
        let matches = found
            .as_ref()
            .map(|rejection| expected.is_some_and(|text| rejection.message.contains(text)));
        assert_eq!(matches, expected.and(Some(true)), "{expression} in {zone}: {found:?}");
    }
}
