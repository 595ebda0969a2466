//! Arguments of `pub` and `serve`.

use std::path::PathBuf;

use clap::Args;

use crate::support::values::{body_size, event_timeout, priority, start_time, stop_time};
use crate::types::{Name, Value};

#[derive(Debug, Args)]
pub struct Serve {
    /// Channel to publish to.
    pub channel: Name,
    /// File whose lines become events [default: stdin].
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Publish on this named lane. Line N of --file is lane sequence N, so the next run resumes
    /// after the last accepted line. A file that no longer starts with the accepted lines is
    /// refused, and so is one that cannot be compared with them.
    #[arg(long, value_name = "NAME")]
    pub lane: Option<Name>,
    /// Begin at this line of --file, counted from 1, whatever the lane has accepted. With
    /// --cloud-event it counts events [default: the first line that the lane has not accepted].
    #[arg(long, value_name = "N", requires = "file", value_parser = clap::value_parser!(u64).range(1..))]
    pub from_line: Option<u64>,
    /// Supplier admin to open the lane in [default: default].
    #[arg(long, value_name = "NAME")]
    pub admin: Option<Name>,
    /// Read the input as CloudEvents 1.0 JSON: one per line, pretty-printed, or in batches.
    #[arg(long, alias = "cloud-events")]
    pub cloud_event: bool,
    /// Print only the summary, not a line per event.
    #[arg(long, short)]
    pub quiet: bool,
}

#[derive(Debug, Args)]
pub struct Publish {
    /// Channel to publish to.
    pub channel: Name,
    /// Event body. Without BODY, --file or --count, each line of stdin is one event, and the first
    /// line that is refused or times out ends the run (`--timeout forever` never times out).
    pub body: Option<String>,
    /// Publish N events: copies of BODY or --file, or else generated bodies.
    #[arg(long, value_name = "N")]
    pub count: Option<u64>,
    /// Size of the bodies that --count generates, in bytes or with a unit (4KiB) [default: 64].
    #[arg(long, value_name = "SIZE", conflicts_with = "body", value_parser = body_size)]
    pub size: Option<usize>,
    /// Publish the whole file as one event, or with --cloud-event each CloudEvent in it.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["body", "size"])]
    pub file: Option<PathBuf>,
    /// Open or continue this named lane. The first event that times out ends the run, so that the
    /// next run can continue from it [default: a new unnamed lane].
    #[arg(long, value_name = "NAME")]
    pub lane: Option<Name>,
    /// Supplier admin to open the lane in [default: default].
    #[arg(long, value_name = "NAME")]
    pub admin: Option<Name>,
    /// Lane sequence of the first event. This makes a run idempotent: an event that the lane
    /// already accepted is not published again, and is answered with its original channel sequence.
    #[arg(long, value_name = "N", requires = "lane")]
    pub sequence: Option<u64>,
    /// Deduplication id. If any client repeats it within the channel's dedup_window, the repeat is
    /// not published, and is answered with the first event's channel sequence.
    #[arg(long, value_name = "ID", conflicts_with_all = ["count", "cloud_event"],
        value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub id: Option<String>,
    /// The key, such as a customer or device id. A proxy with order_by_key=true delivers the
    /// events of one key in order and one at a time, however many clients share it.
    #[arg(long, value_name = "KEY", allow_negative_numbers = true)]
    pub key: Option<String>,
    /// Publish one event only if its key has this version, which is the sequence of its last event, or 0.
    /// Otherwise the exit code is 3. The channel needs index_keys=true.
    #[arg(long, value_name = "VERSION", allow_negative_numbers = true,
        conflicts_with_all = ["count", "lane", "admin", "rescued"])]
    pub expect: Option<u64>,
    /// Clusters to forward the events to, by their `bridge add --known-as` names
    /// [default: all bridged clusters].
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub to: Vec<Name>,
    /// Event domain (OMG domain_name).
    #[arg(long, default_value = "")]
    pub domain: String,
    /// Event type (OMG type_name).
    #[arg(long = "type", default_value = "")]
    pub kind: String,
    /// Event name (OMG event_name), which is the subject in CloudEvents and in `subjects`.
    #[arg(long, visible_alias = "subject", value_name = "NAME", default_value = "")]
    pub event_name: String,
    /// Add an entry to the variable header; repeatable. VALUE is a boolean if true or false, a
    /// number if it prints back unchanged (7 and 1.5, but not 007 or 1.50), and otherwise text.
    /// "Quotes" force text.
    #[arg(long, value_name = "NAME=VALUE", value_parser = assignment)]
    pub header: Vec<(String, Value)>,
    /// Add a filterable field, with VALUE as for --header; repeatable.
    #[arg(long, value_name = "NAME=VALUE", value_parser = assignment)]
    pub field: Vec<(String, Value)>,
    /// Priority from -32767 to 32767; higher is more urgent. 0 inherits the priority of the lane,
    /// supplier admin or channel [default: 0].
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = priority)]
    pub priority: Option<i16>,
    /// Expire each event this long after it is accepted, in milliseconds or with a unit (90s, 2h)
    /// [default: inherited, else never].
    #[arg(long, alias = "ttl", value_name = "DURATION", value_parser = event_timeout)]
    pub event_timeout: Option<u32>,
    /// Do not deliver before this time: +DURATION (from now), 2027-01-31T12:00:00Z or Unix
    /// milliseconds.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = start_time)]
    pub start_time: Option<u64>,
    /// Expire each event at this time, written as for --start-time.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = stop_time)]
    pub stop_time: Option<u64>,
    /// Read BODY, --file or stdin as CloudEvents 1.0 JSON: one per line, pretty-printed, or in
    /// batches. Type, headers and times then come from each CloudEvent.
    #[arg(
        long,
        alias = "cloud-events",
        conflicts_with_all = [
            "key", "to", "domain", "kind", "event_name", "header", "field", "size", "priority", "event_timeout",
            "start_time", "stop_time"
        ]
    )]
    pub cloud_event: bool,
    /// Give events that were rescued from a diverged node a new source, so that receivers do not
    /// take them for repeats: /clusters/… becomes /rescued/…. A publisher's own source stays.
    /// On a channel with keep_last, an event is left out and named if its subject has a newer value.
    /// If it is repeated with the output of `events ls --for-rescue`, it adds only the missing events.
    #[arg(long, requires = "cloud_event")]
    pub rescued: bool,
    /// Give the rescued events only to this proxy, as after a purge of it; the others skip them. Their ids
    /// make them no duplicates, and they replace no subject's event. Needs the right to manage the channel.
    #[arg(long, value_name = "PROXY", requires = "rescued", conflicts_with = "lane")]
    pub only_proxy: Option<Name>,
    /// Publish the rescued events although their channel has had an erasure that their copy lacks. That can bring
    /// erased events back, so repeat the erasure afterwards.
    #[arg(long, requires = "rescued")]
    pub with_erased: bool,
    /// Print only the summary, not a line per event.
    #[arg(long, short)]
    pub quiet: bool,
}

/// Parses `NAME=VALUE`.
pub(super) fn assignment(text: &str) -> Result<(String, Value), String> {
    let (name, value) = text
        .split_once('=')
        .filter(|(name, _)| !name.is_empty())
        .ok_or_else(|| format!("'{text}' has no value: write NAME=VALUE"))?;
    let quoted = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    let value = match (quoted, value) {
        (Some(text), _) => Value::Text(text.into()),
        (None, "true") => Value::Bool(true),
        (None, "false") => Value::Bool(false),
        // A number only if it prints back the same: 01067 is a postal code, and 1.10 a version.
        (None, text) => match (text.parse::<i64>(), text.parse::<f64>()) {
            (Ok(number), _) if number.to_string() == text => Value::Int(number),
            (_, Ok(number)) if serde_json::to_string(&number).is_ok_and(|json| json == text) => {
                Value::Float(number)
            }
            _ => Value::Text(text.into()),
        },
    };
    Ok((name.into(), value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_a_number_only_if_it_prints_back_the_same() {
        let value = |text: &str| assignment(&format!("n={text}")).unwrap().1;
        assert_eq!(["0", "-7"].map(value), [Value::Int(0), Value::Int(-7)]);
        assert_eq!(["1.5", "-2.0"].map(value), [Value::Float(1.5), Value::Float(-2.0)]);
        for text in [
            "01067",
            "+49",
            "-0",
            "1.10",
            "1.",
            ".5",
            "1e3",
            "12345678901234567890123",
            "9223372036854775808",
            "0.12345678901234567890",
            "NaN",
            "inf",
            "null",
            " 1",
            "",
        ] {
            assert_eq!(value(text), Value::Text(text.into()));
        }
    }
}
