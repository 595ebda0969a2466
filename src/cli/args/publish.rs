//! The arguments of `pub` and `serve`.

use std::path::PathBuf;

use clap::Args;

use crate::cli::support::values::{body_size, event_timeout, priority, start_time, stop_time};
use crate::types::{Name, Value};

#[derive(Debug, Args)]
pub struct Serve {
    /// Channel to supply.
    pub channel: Name,
    /// Serve the lines of this file; without it, those of stdin.
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Name of the lane: line N of a file is its sequence N, and the next run resumes after the last
    /// accepted line. A file that no longer begins with those lines is refused.
    #[arg(long, value_name = "NAME")]
    pub lane: Option<Name>,
    /// Supplier admin that the lane is of [default: default].
    #[arg(long, value_name = "NAME")]
    pub admin: Option<Name>,
    /// The input is CloudEvents 1.0 in JSON: one a line, pretty-printed, or in batches.
    #[arg(long)]
    pub cloud_event: bool,
    /// Print nothing per event, only the closing line.
    #[arg(long, short)]
    pub quiet: bool,
}

#[derive(Debug, Args)]
pub struct Publish {
    /// Channel to publish to.
    pub channel: Name,
    /// Body of the event; without it (and without --file or --count) each line of stdin is one.
    /// The first line that is refused or times out ends the run; `--timeout forever` waits instead.
    pub body: Option<String>,
    /// Publish this many events (the body, or generated ones).
    #[arg(long, value_name = "N")]
    pub count: Option<u64>,
    /// Size of generated bodies: bytes, or as in 4KiB.
    #[arg(long, value_name = "SIZE", conflicts_with = "body", value_parser = body_size)]
    pub size: Option<usize>,
    /// Publish a whole file as one event; with --cloud-event, each CloudEvent in it.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["body", "size"])]
    pub file: Option<PathBuf>,
    /// Name of a lane to open or go on with. The first event that times out ends the run, so that the
    /// next can go on from there.
    #[arg(long, value_name = "NAME")]
    pub lane: Option<Name>,
    /// Supplier admin that the lane is of [default: default].
    #[arg(long, value_name = "NAME")]
    pub admin: Option<Name>,
    /// Lane sequence of the first event, which makes a run repeatable: what the lane has taken is
    /// answered with its original place, and not published again.
    #[arg(long, value_name = "N", requires = "lane")]
    pub sequence: Option<u64>,
    /// Id of the event: published again within the channel's dedup_window, from anywhere, it is
    /// answered with the place of the first.
    #[arg(long, value_name = "ID", conflicts_with_all = ["count", "cloud_event"],
        value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub id: Option<String>,
    /// Ordering key of the events, as of a customer or a device: proxies with order_by_key=true get
    /// events of one key one at a time, in order, however many consumers share them.
    #[arg(long, value_name = "KEY")]
    pub key: Option<String>,
    /// Clusters that the events are for, by the names of `bridge add --known-as`. Without it they are for
    /// all that bridges lead to.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub to: Vec<Name>,
    /// Domain of the events (OMG domain_name).
    #[arg(long, default_value = "")]
    pub domain: String,
    /// Type of the events (OMG type_name).
    #[arg(long = "type", default_value = "")]
    pub kind: String,
    /// Name of the events (OMG event_name).
    #[arg(long, value_name = "NAME", default_value = "")]
    pub event_name: String,
    /// Entry of the variable header; may be repeated. Values are true, false, numbers that print back
    /// the same (7 and 1.5, but not 007 or 1.50), or texts (in "quotes" whatever they look like).
    #[arg(long, value_name = "NAME=VALUE", value_parser = assignment)]
    pub header: Vec<(String, Value)>,
    /// Filterable field; may be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = assignment)]
    pub field: Vec<(String, Value)>,
    /// Priority, -32767 to 32767; greater is more urgent. 0: that of lane, supplier admin or
    /// channel.
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = priority)]
    pub priority: Option<i16>,
    /// Each event expires so long after it was accepted: 500ms, 90s, 2h, or milliseconds.
    #[arg(long, alias = "ttl", value_name = "DURATION", value_parser = event_timeout)]
    pub event_timeout: Option<u32>,
    /// Not delivered before: +DURATION from now, 2027-01-31T12:00:00Z, or milliseconds since 1970.
    #[arg(long, value_name = "TIME", value_parser = start_time)]
    pub start_time: Option<u64>,
    /// Each event expires at this moment, given like --start-time.
    #[arg(long, value_name = "TIME", value_parser = stop_time)]
    pub stop_time: Option<u64>,
    /// Body, file or stdin is CloudEvents 1.0 in JSON, which say all of this themselves: one, one a
    /// line, pretty-printed, or in batches.
    #[arg(
        long,
        conflicts_with_all = [
            "key", "to", "domain", "kind", "event_name", "header", "field", "size", "priority", "event_timeout",
            "start_time", "stop_time"
        ]
    )]
    pub cloud_event: bool,
    /// Print nothing per event, only the closing line.
    #[arg(long, short)]
    pub quiet: bool,
}

/// A named value in the form `NAME=VALUE`.
fn assignment(text: &str) -> Result<(String, Value), String> {
    let (name, value) = text
        .split_once('=')
        .filter(|(name, _)| !name.is_empty())
        .ok_or_else(|| format!("'{text}' names no value: write NAME=VALUE"))?;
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
