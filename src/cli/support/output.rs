//! Prints results as tables or JSON, and formats numbers and untrusted text.

use std::borrow::Cow;
use std::fmt::Display;
use std::io::Write;

use clap::ValueEnum;
use comfy_table::presets;
use serde::Serialize;

pub use crate::types::unstable::grouped as count;

/// How results are printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Text and tables.
    Table,
    /// Indented JSON; commands that stream print one document per line.
    Json,
    /// One JSON document per line.
    Jsonl,
}

/// A table with plain headings and no frame. Every cell is [escaped](escape).
pub struct Table {
    headings: Vec<String>,
    rows: Vec<Vec<String>>,
}

/// Who has presented a JWT. The text is not escaped.
pub fn identity(identity: &crate::types::Identity) -> String {
    let (name, sub, issuer) = (&identity.name, &identity.sub, &identity.issuer);
    if name == sub { format!("{sub} at {issuer}") } else { format!("{name} ({sub}) at {issuer}") }
}

/// An empty table with these headings.
pub fn table(headings: &[&str]) -> Table {
    Table { headings: headings.iter().map(|h| h.to_uppercase()).collect(), rows: Vec::new() }
}

impl Table {
    /// Appends a row.
    pub fn add_row(&mut self, cells: impl IntoIterator<Item = impl AsRef<str>>) {
        self.rows.push(cells.into_iter().map(|cell| escape(cell.as_ref()).into_owned()).collect());
    }

    /// Appends a column with a cell for each row, unless all of them are `None`.
    pub fn add_optional_column(&mut self, heading: &str, cells: &[Option<&str>]) {
        self.insert_optional_column(self.headings.len(), heading, cells);
    }

    /// The same at a position.
    pub(crate) fn insert_optional_column(
        &mut self,
        at: usize,
        heading: &str,
        cells: &[Option<&str>],
    ) {
        if cells.iter().any(Option::is_some) {
            self.headings.insert(at, heading.to_uppercase());
            let mut cells = cells.iter().copied();
            for row in &mut self.rows {
                let cell = escape(cells.next().flatten().unwrap_or("-")).into_owned();
                row.insert(at.min(row.len()), cell);
            }
        }
    }
}

impl Display for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut table = comfy_table::Table::new();
        table.load_style(presets::NOTHING).set_header(&self.headings).add_rows(&self.rows);
        table.fmt(f)
    }
}

/// Prints one result: `value` as JSON, or the text that `render` makes of it.
pub fn result<T: Serialize>(format: Format, value: &T, render: impl FnOnce(&T) -> String) {
    let text = if format == Format::Table { render(value) } else { to_json(value, false) };
    print_result(format, &text);
}

/// The part of [`result`] that is not compiled once for each caller.
fn print_result(format: Format, text: &str) {
    match format {
        Format::Table => say(text.trim_end()),
        Format::Json => say(indent(text)),
        Format::Jsonl => say(text),
    }
}

/// The remark to print after a channel's name if it is best effort; otherwise empty.
pub fn best_effort_note(best_effort: bool) -> &'static str {
    match best_effort {
        true => {
            " (best effort: events are only in the leader's memory, so a change of leader loses them)"
        }
        false => "",
    }
}

/// Makes untrusted text one line that cannot control a terminal. Control characters, line ends and
/// bidirectional marks become escapes (`\n`, `\u{1b}`).
pub fn escape(text: &str) -> Cow<'_, str> {
    if !text.contains(is_unsafe) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        match is_unsafe(c) {
            true => escaped.extend(c.escape_default()),
            false => escaped.push(c),
        }
    }
    Cow::Owned(escaped)
}

/// Whether a terminal would act on this character, and not just show it.
pub fn is_unsafe(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Prints a line on stdout. Errors are ignored, since the reader may have closed it (`| head`).
pub fn say(line: impl Display) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Whether stdout still has a reader after this write. Any other error is a failure, so that a full
/// disk does not cut a listing short unnoticed.
pub fn is_still_read(written: std::io::Result<()>) -> anyhow::Result<bool> {
    match written {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(anyhow::anyhow!("cannot write to stdout: {error}")),
    }
}

/// A report with further fields, which appear next to its own in JSON.
#[derive(Serialize)]
pub struct Extended<T, E> {
    #[serde(flatten)]
    pub report: T,
    #[serde(flatten)]
    pub added: E,
}

/// Serializes a value as JSON. An error, which our types never cause, becomes an error document.
pub fn to_json<T: Serialize>(value: &T, pretty: bool) -> String {
    finish_json(serde_json::to_string(value), pretty)
}

fn finish_json(compact: serde_json::Result<String>, pretty: bool) -> String {
    match compact {
        Ok(text) if pretty => indent(&text),
        Ok(text) => text,
        Err(error) => {
            format!("{{\"error\":{{\"code\":\"encoding\",\"message\":{:?}}}}}", error.to_string())
        }
    }
}

/// Lays out compact JSON as `serde_json::to_string_pretty` would. Calling that function instead
/// would compile the serializer of every report type a second time.
fn indent(compact: &str) -> String {
    let mut text = String::with_capacity(2 * compact.len());
    let (mut depth, mut in_string, mut escaped) = (0_usize, false, false);
    // The last character outside a string.
    let mut previous = ' ';
    for c in compact.chars() {
        if in_string {
            (in_string, escaped) = (escaped || c != '"', !escaped && c == '\\');
        } else {
            let (opened, closes) = (matches!(previous, '{' | '['), matches!(c, '}' | ']'));
            depth = (depth + usize::from(opened)).saturating_sub(usize::from(closes));
            // An empty object or array stays on its line.
            if opened != closes || previous == ',' {
                text.push('\n');
                text.push_str(&"  ".repeat(depth));
            } else if previous == ':' {
                text.push(' ');
            }
            (in_string, previous) = (c == '"', c);
        }
        text.push(c);
    }
    text
}

/// Prints a warning, and its hint if it has one, to stderr.
pub fn warn(message: &str, hint: &str) {
    eprintln!("warning: {}", escape(message));
    if !hint.is_empty() {
        eprintln!("  hint: {}", escape(hint));
    }
}

/// Adds the fields of `more` to a JSON object.
pub fn merge(object: &mut serde_json::Value, more: &impl Serialize) {
    if let (Some(object), Ok(serde_json::Value::Object(more))) =
        (object.as_object_mut(), serde_json::to_value(more))
    {
        object.extend(more);
    }
}

/// Milliseconds since the Unix epoch, as a time in UTC to the second.
pub fn time(ms: u64) -> String {
    // The format has years up to 9999.
    let since = std::time::Duration::from_millis(ms.min(253_402_300_799_000));
    humantime::format_rfc3339_seconds(std::time::UNIX_EPOCH + since).to_string()
}

/// A progress bar of bytes on stderr; hidden where stderr is not a terminal.
pub fn progress(total: u64) -> indicatif::ProgressBar {
    let bar = indicatif::ProgressBar::new(total);
    let style = "{elapsed} {wide_bar} {bytes}/{total_bytes} ({bytes_per_sec})";
    if let Ok(style) = indicatif::ProgressStyle::with_template(style) {
        bar.set_style(style);
    }
    bar.enable_steady_tick(std::time::Duration::from_millis(200));
    bar
}

/// Formats a byte count: `17 B`, `4.2 KiB`, `1.3 GiB`.
pub fn bytes(count: u64) -> String {
    bytesize::ByteSize(count).display().iec().to_string()
}

/// Times in milliseconds, as in `31, 40 ms`.
pub fn millis(times: &[u64]) -> String {
    let times: Vec<_> = times.iter().map(ToString::to_string).collect();
    format!("{} ms", times.join(", "))
}

/// Stands for a figure that was last known so many seconds ago, where 0 gives no time.
pub fn unknown_for(seconds: u64) -> String {
    if seconds == 0 { "unknown".into() } else { format!("unknown for {seconds} s") }
}

/// A number of events, as in `1 event` or `1,234 events`.
pub fn events(n: u64) -> String {
    format!("{} {}", count(n), if n == 1 { "event" } else { "events" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_cannot_control_the_terminal_or_forge_a_row() {
        let mut table = table(&["type"]);
        table.add_row(["\u{1b}[31mKöln\n\u{9b}\u{202e}"]);
        let text = table.to_string();
        let rows: Vec<&str> = text.lines().map(str::trim).collect();
        assert_eq!(rows, ["TYPE", r"\u{1b}[31mKöln\n\u{9b}\u{202e}"]);
    }

    #[test]
    fn indented_json_equals_that_of_serde_json() {
        let value = serde_json::json!({
            "empty": [{}, [], [[]], ""], "nested": {"a": [1, -2.5, null, {"b": true}]},
            "a \"key\": {": ["[,:]", "\\", "\\\"}", "Köln\n"],
        });
        assert_eq!(to_json(&value, true), serde_json::to_string_pretty(&value).unwrap());
    }

    #[test]
    fn numbers_for_people() {
        assert_eq!([count(7), count(1234), count(1_234_567)], ["7", "1,234", "1,234,567"]);
        assert_eq!([bytes(17), bytes(4300), bytes(3 << 30)], ["17 B", "4.2 KiB", "3.0 GiB"]);
    }
}
