use proptest::prelude::*;

use super::*;
use crate::{ChannelSet, Name, QosKey, RedeliveryDelays, TypePattern};

const NOON: u64 = 1_801_396_800_000;

#[test]
fn durations() {
    for (text, expected) in [
        ("250", 250),
        (" 30s ", 30_000),
        ("30S", 30_000),
        ("1.5h", 5_400_000),
        ("1h 30m", 5_400_000),
        ("1h30m", 5_400_000),
        ("7d", 604_800_000),
        ("7 Days", 604_800_000),
        ("1M", 2_630_016_000),
        ("1us", 1),
    ] {
        assert_eq!(millis(text), Ok(expected), "{text}");
    }
    let overflow = "18446744073709551615s 1000ms";
    for text in ["", "s", "-1", "-1s", "1.5", "1,5s", "1h 30", "soon", "３s", "1e400s", overflow] {
        assert!(millis(text).is_err(), "{text}");
    }
}

#[test]
fn a_duration_is_written_as_it_is_typed() {
    for text in ["0s", "250ms", "1h 30m", "1d", "7d 1s", "400d"] {
        assert_eq!(format_duration(duration(text).unwrap()), text);
    }
}

#[test]
fn sizes() {
    for (text, expected) in [
        ("0", 0),
        ("1000", 1000),
        ("64KiB", 64 << 10),
        ("2g", 2 << 30),
        ("512Mi", 512 << 20),
        ("1GB", 1_000_000_000),
        ("1.5 GiB", 3 << 29),
        (".5kb", 500),
        ("1.1KiB", 1126),
        ("1TiB", 1 << 40),
    ] {
        assert_eq!(size(text), Ok(expected), "{text}");
    }
    for text in ["", "MiB", ".MiB", "-1", "1.000", "1,5GiB", "1.2.3k", "99999999999GiB", "1 ĞiB"] {
        assert!(size(text).is_err(), "{text}");
    }
}

#[test]
fn moments() {
    for (text, millis, assumed_utc) in [
        ("12345", 12_345, false),
        ("now", 1_000_000, false),
        ("+90s", 1_090_000, false),
        ("+500", 1_000_500, false),
        ("-10s", 990_000, false),
        ("2027-01-31T12:00:00Z", NOON, false),
        ("2027-01-31t12:00:00.250z", NOON + 250, false),
        ("2027-01-31T13:30:00+01:30", NOON, false),
        ("2027-01-31T13:00:00+0100", NOON, false),
        ("2027-01-31 13:00:00,5 +01", NOON + 500, false),
        ("2027-01-31T07:00-05:00", NOON, false),
        ("2027-01-31 12:00 UTC", NOON, false),
        ("2027-01-31T12:00:00", NOON, true),
        ("2027-01-31", NOON - 12 * 3_600_000, true),
    ] {
        assert_eq!(moment(text, 1_000_000), Ok(Moment { millis, assumed_utc }), "{text}");
    }
    for text in [
        "",
        "+",
        "-2000s",
        "tomorrow",
        "01/02/2027",
        "2027-02-30",
        "1969-12-31",
        "1970-01-01T00:00:00+01:00",
        "2027-01-31T12:00:00+99:00",
        "2027-01-31T12:00:00 CET",
        "2027-01-31T12:00:00Zulu",
        "2027-01-31T12:00:00ü1:00",
    ] {
        assert!(moment(text, 1_000_000).is_err(), "{text}");
    }
}

#[test]
fn addresses() {
    for (text, expected) in [
        ("db-1.example:80", "db-1.example:80"),
        (" localhost ", "localhost:7400"),
        ("127.0.0.1", "127.0.0.1:7400"),
        ("[::1]:80", "[::1]:80"),
        ("[::1]", "[::1]:7400"),
        ("::1", "[::1]:7400"),
        ("::1:80", "[::1]:80"),
        ("fe80::1%eth0:80", "fe80::1%eth0:80"),
    ] {
        assert_eq!(address(text, 7400).as_deref(), Ok(expected), "{text}");
    }
    for text in ["", "7400", ":7400", "host:", "host:70000", "http://host:80", "a b", "[::1"] {
        assert!(address(text, 7400).is_err(), "{text}");
    }
}

#[test]
fn servers_may_have_a_scheme() {
    for (text, expected) in [
        ("node1", "node1:7400"),
        (" TLS://node1 ", "tls://node1:7400"),
        ("tls://node1:80/", "tls://node1:80"),
        ("Tcp://127.0.0.1:80", "tcp://127.0.0.1:80"),
        ("QUIC://node1", "quic://node1:7400"),
        ("rpc://node1", "rpc://node1:7404"),
        ("rpc+TLS://node1:7404/", "rpc+tls://node1:7404"),
        ("tls://[::1]", "tls://[::1]:7400"),
        ("tls://::1", "tls://[::1]:7400"),
    ] {
        assert_eq!(super::server(text, 7400).as_deref(), Ok(expected), "{text}");
    }
    for text in ["tls://", "://a", "https://a", "tls://a/b", "tls://tls://a", "tls:/a", "tls://80"]
    {
        let error = super::server(text, 7400).unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }
}

#[test]
fn properties_take_the_spellings_of_omg_and_units() {
    for (property, text, same_as) in [
        (QosKey::ORDER_POLICY, "PriorityOrder", "priority"),
        (QosKey::DISCARD_POLICY, "LIFO_ORDER", "lifo"),
        (QosKey::SCHEDULING_POLICY, "RoundRobin", "round_robin"),
        (QosKey::EVENT_RELIABILITY, "BestEffort", "best_effort"),
        (QosKey::REJECT_NEW_EVENTS, "TRUE", "true"),
        (QosKey::ORDER_BY_KEY, "no", "false"),
        (QosKey::ACK_WAIT, "30s", "30000"),
        (QosKey::HISTORY_AGE, "7d", "604800000"),
        (QosKey::MAX_QUEUE_BYTES, "1GiB", "1073741824"),
        (QosKey::REDELIVERY_DELAY, "100ms / 5s/1m", "100/5000/60000"),
        (QosKey::TIMEOUT, " Inherit", "inherit"),
    ] {
        assert_eq!(
            property.parse_value(text),
            Ok(property.parse_value(same_as).unwrap()),
            "{text}"
        );
    }
    for (property, text) in [
        (QosKey::ORDER_POLICY, "LifoOrder"),
        (QosKey::ORDER_POLICY, "Order"),
        (QosKey::ACK_WAIT, "2d"),
        (QosKey::MAX_QUEUE_LENGTH, "30s"),
        (QosKey::MAX_QUEUE_BYTES, "30s"),
    ] {
        assert!(property.parse_value(text).is_err(), "{text}");
    }
}

#[test]
fn lists_and_names_ignore_surrounding_space() {
    assert_eq!(list(" a, b ,,c,").collect::<Vec<_>>(), ["a", "b", "c"]);
    assert_eq!("orders, eu-*".parse::<ChannelSet>(), "orders,eu-*".parse());
    assert_eq!(" orders\r".parse(), Name::new("orders"));
}

/// Text that gets far into the parsers: their own words and symbols, huge numbers, and anything else.
fn near_values() -> impl Strategy<Value = String> {
    let words = [
        "18446744073709551615",
        "9223372036854775807",
        "1000ms",
        "2027-01-31",
        "T12:00:00",
        "s",
        "y",
        "GiB",
        "M",
        "+",
        "-",
        ":",
        ".",
        ",",
        " ",
        "/",
        "[",
        "]",
        "%",
        "::",
        "Z",
        "µs",
        "İ",
        ".dead",
    ];
    let part = prop_oneof![
        4 => prop::sample::select(words.to_vec()).prop_map(String::from),
        2 => "[0-9]{1,45}",
        1 => any::<char>().prop_map(String::from),
    ];
    prop::collection::vec(part, 0..7).prop_map(|parts| parts.concat())
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 3000,
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_text_panics_and_what_is_accepted_is_valid(text in near_values(), now in any::<u64>()) {
        let _ = (millis(&text), size(&text), flag(&text), moment(&text, now));
        let _ = (text.parse::<ChannelSet>(), text.parse::<TypePattern>(), text.parse::<RedeliveryDelays>());
        if let Ok(normal) = address(&text, 7400) {
            prop_assert_eq!(address(&normal, 1), Ok(normal));
        }
        if let Ok(name) = text.parse::<Name>() {
            prop_assert_eq!(Name::try_from(name.to_string()), Ok(name));
        }
        for key in QosKey::all() {
            if let Ok(Some(value)) = key.parse_value(&text) {
                prop_assert_eq!(key.parse_value(&key.show(Some(value))), Ok(Some(value)));
            }
        }
    }

    #[test]
    fn bare_numbers_keep_their_meaning(number in any::<u64>()) {
        let text = number.to_string();
        prop_assert_eq!(millis(&text), Ok(number));
        prop_assert_eq!(size(&text), Ok(number));
        prop_assert_eq!(moment(&text, 0).map(|moment| moment.millis), Ok(number));
    }
}
