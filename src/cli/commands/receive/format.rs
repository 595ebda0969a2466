//! Formats events as text lines, JSON, CloudEvents or raw bodies.

use std::time::{Duration, UNIX_EPOCH};

use aqueduct_pure::filter::Origin;
use serde_json::{Value, json};

use crate::client::Delivery;
use crate::commands::publish::body_base64;
use crate::support::exit::Failure;
use crate::support::output::escape;
use crate::types::{self, CloudDefaults, EventBytes, EventQos, Name, Route};

/// How events are printed.
#[derive(Debug)]
pub enum OutputFormat {
    Text,
    Json,
    /// `origin` gives the `source` of events without one.
    CloudEvents {
        origin: Origin,
    },
    /// The body alone.
    Raw {
        line_end: bool,
    },
}

impl OutputFormat {
    /// The output for one event. A listing gives `replay_of` for the replay of a dead letter.
    pub fn render(
        &self,
        channel: &Name,
        delivery: &Delivery,
        token: Option<String>,
        replay_of: Option<types::Seq>,
    ) -> Result<Vec<u8>, Failure> {
        let mut bytes: Vec<u8> = match self {
            OutputFormat::Text => {
                let mark = replay_of.map(|seq| format!("  [replay of {seq}]")).unwrap_or_default();
                (to_text(delivery, token.as_deref()) + &mark).into()
            }
            OutputFormat::Json => {
                let mut line = to_json(channel, delivery, token);
                if let Some(seq) = replay_of {
                    line["replay_of"] = json!(seq);
                }
                line.to_string().into()
            }
            OutputFormat::CloudEvents { origin } => {
                let source = origin.source(delivery.seq);
                let event = delivery.event.decode().map_err(anyhow::Error::from)?;
                event
                    .to_cloud_event_json(CloudDefaults::in_channel(&event, delivery.seq, source))
                    .into()
            }
            OutputFormat::Raw { .. } => delivery.event.body().to_vec(),
        };
        if !matches!(self, OutputFormat::Raw { line_end: false }) {
            bytes.push(b'\n');
        }
        Ok(bytes)
    }
}

/// The body as text, or else a placeholder with its size.
fn as_text(body: &[u8]) -> Result<&str, String> {
    let text = std::str::from_utf8(body).ok().filter(|text| !text.contains('\0'));
    text.ok_or_else(|| format!("({} bytes, not text)", body.len()))
}

fn escape_but_tabs(text: &str) -> String {
    text.split('\t').map(escape).collect::<Vec<_>>().join("\t")
}

/// The body on one line, so that it cannot pass for further events.
fn body_line(event: &EventBytes) -> String {
    as_text(&event.body()).map_or_else(|size| size, escape_but_tabs)
}

/// The body with its lines, other control characters escaped.
pub fn body_lines(event: &EventBytes) -> String {
    let lines = |text: &str| text.lines().map(escape_but_tabs).collect::<Vec<_>>().join("\n");
    as_text(&event.body()).map_or_else(|size| size, lines)
}

fn to_text(delivery: &Delivery, token: Option<&str>) -> String {
    let mut line = format!("{:>8}  {}", delivery.seq, body_line(&delivery.event));
    if let Some(header) = header_text(&delivery.event) {
        line.push_str(&format!("  [{header}]"));
    }
    if delivery.delivery > 1 {
        line.push_str(&format!("  [delivery {}]", delivery.delivery));
    }
    if let Some(dead) = &delivery.dead_letter {
        let reason = escape(&dead.reason);
        line.push_str(&format!("  [from {} {}: {reason}]", dead.channel, dead.seq));
    }
    if let Some(token) = token {
        line.push_str(&format!("  token {token}"));
    }
    line
}

/// Type, name and fields of an event, if it has any.
fn header_text(event: &EventBytes) -> Option<String> {
    let header = event.header().ok()?;
    let mut words = vec![match header.domain.as_str() {
        "" => header.kind,
        domain => format!("{domain}::{}", header.kind),
    }];
    words.push(header.name);
    words.extend(header.fields.iter().map(|(name, value)| format!("{name}={}", plain(value))));
    words.retain(|word| !word.is_empty());
    (!words.is_empty()).then(|| escape(&words.join(" ")).into_owned())
}

/// A header or field value as JSON.
pub fn plain(value: &types::Value) -> Value {
    match value {
        types::Value::Bool(truth) => json!(truth),
        types::Value::Int(number) => json!(number),
        types::Value::Float(number) => json!(number),
        types::Value::Text(text) => json!(text),
    }
}

fn by_name(values: Vec<(String, types::Value)>) -> Value {
    values.into_iter().map(|(name, value)| (name, plain(&value))).collect()
}

/// Formats Unix microseconds as an RFC 3339 time.
pub fn rfc3339(micros: u64) -> String {
    // RFC 3339 cannot express years after 9999.
    let time = UNIX_EPOCH + Duration::from_micros(micros.min(253_402_300_799_999_999));
    humantime::format_rfc3339_micros(time).to_string()
}

fn to_json(channel: &Name, delivery: &Delivery, token: Option<String>) -> Value {
    let mut line = json!({
        "channel": channel,
        "seq": delivery.seq,
        "lane": delivery.lane.to_string(),
        "sequence": delivery.sequence,
        "delivery": delivery.delivery,
        "maybe_redelivered": delivery.maybe_redelivered,
        "accepted_us": delivery.accepted.0,
        "accepted": rfc3339(delivery.accepted.0),
    });
    add_event(&mut line, &delivery.event);
    if let Some(dead) = &delivery.dead_letter {
        line["dead_letter"] = json!({"channel": dead.channel, "consumer": dead.proxy,
            "seq": dead.seq, "attempts": dead.attempts, "reason": dead.reason});
    }
    if let Some(token) = token {
        line["token"] = json!(token);
    }
    if delivery.fencing > 0 {
        line["fencing_token"] = json!(delivery.fencing);
    }
    line
}

/// Adds the event's own attributes and body to a JSON object.
pub fn add_event(line: &mut Value, event: &EventBytes) {
    line["body_base64"] = json!(body_base64(event));
    let EventQos { priority, timeout_ms, start_ms, stop_ms } = event.qos();
    let asked = [
        ("priority", json!(priority)),
        ("timeout_ms", json!(timeout_ms)),
        ("start_ms", json!(start_ms)),
        ("stop_ms", json!(stop_ms)),
    ];
    for (name, value) in asked.into_iter().filter(|(_, value)| *value != 0) {
        line[name] = value;
    }
    if let Some(Route { path, seq, .. }) = event.route() {
        line["route"] = json!({"path": path, "seq": seq});
    }
    if let Ok(header) = event.header()
        && header != Default::default()
    {
        line["domain"] = json!(header.domain);
        line["type"] = json!(header.kind);
        line["name"] = json!(header.name);
        line["header"] = by_name(header.variable);
        line["fields"] = by_name(header.fields);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_shown_as_text_that_cannot_control_a_terminal() {
        for (body, line, lines) in [
            (&b"a\tb"[..], "a\tb", "a\tb"),
            (b"one\r\ntwo\n", r"one\r\ntwo\n", "one\ntwo"),
            (b"\x1b[2Jx\ry", r"\u{1b}[2Jx\ry", r"\u{1b}[2Jx\ry"),
            ("é\u{9b}\u{202e}".as_bytes(), r"é\u{9b}\u{202e}", r"é\u{9b}\u{202e}"),
            (b"a\0", "(2 bytes, not text)", "(2 bytes, not text)"),
            (b"\xff", "(1 bytes, not text)", "(1 bytes, not text)"),
        ] {
            let event = types::Event::of_body(body.to_vec()).encode().unwrap();
            assert_eq!((body_line(&event).as_str(), body_lines(&event).as_str()), (line, lines));
        }
    }
}
