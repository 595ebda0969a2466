//! Splits input into records: lines of bytes, or the JSON texts of CloudEvents.

use std::fmt;
use std::io::{self, BufRead, Read};

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use crate::support::exit::Failure;
use crate::types::{Code, Rejection, limits};

/// Where a record begins in the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InputPosition {
    pub line: u64,
    /// The record's number in a batch of CloudEvents, from 1.
    in_batch: Option<u64>,
}

impl fmt::Display for InputPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}", self.line)?;
        self.in_batch.map_or(Ok(()), |number| write!(f, " (event {number} of its batch)"))
    }
}

impl InputPosition {
    /// The error for invalid input at this position.
    pub fn invalid(self, why: impl fmt::Display) -> Failure {
        anyhow::anyhow!("{self}: {why}").into()
    }
}

/// The error for input that exceeds the event size limit of `max` bytes.
pub fn too_large(what: impl fmt::Display, max: usize) -> Failure {
    let message = format!(
        "{what} does not fit into an event: at most {max} bytes are allowed by event_bytes_max"
    );
    let hint = "split it, or store it elsewhere and publish a reference to it";
    Rejection::new(Code::EventTooLarge, message).hint(hint).into()
}

/// The input of one event.
#[derive(Debug)]
pub struct Record {
    pub position: InputPosition,
    pub bytes: Vec<u8>,
    /// Whether this is a last line without a line end.
    pub is_unterminated: bool,
}

/// What separates records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Framing {
    /// LF or CRLF, which is not part of the record.
    Lines,
    /// Each JSON object is a record, alone or in an array, with any whitespace around it.
    Json,
}

/// A JSON array that is being read.
struct Batch {
    line: u64,
    events: u64,
    after_event: bool,
}

/// Iterates over an input's records, up to its end or the first error. Never reads past a record,
/// nor more of one than an event can hold.
pub struct Records {
    input: Box<dyn BufRead + Send>,
    framing: Framing,
    event_bytes_max: usize,
    line: u64,
    batch: Option<Batch>,
    ended: bool,
}

impl Iterator for Records {
    type Item = Result<Record, Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = match self.framing {
            _ if self.ended => return None,
            Framing::Lines => self.next_line(),
            Framing::Json => self.next_json(),
        };
        // In a file that grows, what follows an unterminated line is the rest of that line.
        self.ended = !matches!(next, Ok(Some(Record { is_unterminated: false, .. })));
        next.transpose()
    }
}

impl Records {
    /// The records of `input`, for events of at most `event_bytes_max` bytes.
    pub fn new(input: Box<dyn BufRead + Send>, framing: Framing, event_bytes_max: usize) -> Self {
        Records { input, framing, event_bytes_max, line: 1, batch: None, ended: false }
    }

    fn here(&self) -> InputPosition {
        InputPosition { line: self.line, in_batch: None }
    }

    fn next_line(&mut self) -> Result<Option<Record>, Failure> {
        let (position, mut bytes) = (self.here(), Vec::new());
        let mut bounded = (&mut self.input).take((self.event_bytes_max + "\r\n".len()) as u64);
        if bounded.read_until(b'\n', &mut bytes).map_err(|error| position.invalid(error))? == 0 {
            return Ok(None);
        }
        let is_unterminated = bytes.pop_if(|byte| *byte == b'\n').is_none();
        bytes.pop_if(|byte| *byte == b'\r' && !is_unterminated);
        if bytes.len() > self.event_bytes_max {
            return Err(too_large(position, self.event_bytes_max));
        }
        if let Some(encoding_warning) =
            (self.line == 1).then(|| encoding_warning(&bytes, is_unterminated)).flatten()
        {
            eprintln!(
                "warning: {encoding_warning}; unconverted, it is split at LF and published as bytes"
            );
        }
        self.line += 1;
        Ok(Some(Record { position, bytes, is_unterminated }))
    }

    fn next_json(&mut self) -> Result<Option<Record>, Failure> {
        loop {
            let here = self.here();
            let next = self.input.fill_buf().map_err(|error| here.invalid(error))?.first().copied();
            match (next, &mut self.batch) {
                (None, None) => return Ok(None),
                (None, Some(Batch { line, .. })) => {
                    let why = format!("the input ends within the batch that begins in line {line}");
                    return Err(here.invalid(why));
                }
                (Some(b'\n'), _) => self.line += 1,
                (Some(b' ' | b'\t' | b'\r'), _) => {}
                (Some(b'['), None) => {
                    self.batch = Some(Batch { line: self.line, events: 0, after_event: false });
                }
                (Some(b','), Some(batch)) if batch.after_event => batch.after_event = false,
                (Some(b']'), Some(batch)) if batch.after_event || batch.events == 0 => {
                    self.batch = None;
                }
                (Some(b']'), Some(_)) => {
                    return Err(here.invalid("JSON allows no ',' after the last event of a batch"));
                }
                (Some(_), Some(batch)) if batch.after_event => {
                    return Err(here.invalid("expected ',' or ']' after an event of a batch"));
                }
                (Some(b'{'), batch) => {
                    let in_batch = batch.as_mut().map(|batch| {
                        (batch.events, batch.after_event) = (batch.events + 1, true);
                        batch.events
                    });
                    return self.object(InputPosition { in_batch, ..here }).map(Some);
                }
                // Concatenated files may each start with a byte order mark.
                (Some(0xef), None) => {
                    let mut mark = [0; 3];
                    if self.input.read_exact(&mut mark).is_err() || mark != "\u{feff}".as_bytes() {
                        return Err(here.invalid(NO_OBJECT));
                    }
                    continue;
                }
                (Some(0xfe | 0xff), None) => return Err(here.invalid(UTF_16)),
                (Some(_), _) => return Err(here.invalid(NO_OBJECT)),
            }
            self.input.consume(1);
        }
    }

    /// Reads the JSON object that begins here. Parsing it finds a syntax error at once, where
    /// counting brackets would wait for more input.
    fn object(&mut self, position: InputPosition) -> Result<Record, Failure> {
        let text_max = self.event_bytes_max * limits::CLOUD_EVENT_TEXT_FACTOR;
        let line_after = |bytes: &[u8]| {
            position.line + bytes.iter().filter(|byte| **byte == b'\n').count() as u64
        };
        let buffered = self.input.fill_buf().map_err(|error| position.invalid(error))?;
        if let Some(bytes) = first_value(&buffered[..buffered.len().min(text_max)]) {
            self.input.consume(bytes.len());
            self.line = line_after(&bytes);
            return Ok(Record { position, bytes, is_unterminated: false });
        }
        // It is invalid, or passes the buffer's end. This parser is far slower, but can wait for more.
        let mut tee = Tee { input: (&mut self.input).take(text_max as u64), copy: Vec::new() };
        let parsed = IgnoredAny::deserialize(&mut serde_json::Deserializer::from_reader(&mut tee));
        let bytes = tee.copy;
        let (why, read) = match (parsed, std::str::from_utf8(&bytes)) {
            (Ok(_), Ok(_)) => {
                self.line = line_after(&bytes);
                return Ok(Record { position, bytes, is_unterminated: false });
            }
            (Err(error), _) if error.is_eof() && bytes.len() == text_max => {
                return Err(too_large(position, self.event_bytes_max));
            }
            (Err(error), _) if error.is_eof() => {
                return Err(position.invalid("the input ends within this CloudEvent"));
            }
            (Err(error), _) => {
                // The parser's own position counts from the beginning of the object.
                let error = error.to_string();
                let why = error.split(" at line ").next().unwrap_or_default();
                (format!("it is not valid JSON: {why}"), bytes.len().saturating_sub(1))
            }
            (Ok(_), Err(error)) => ("JSON must be UTF-8: convert it".into(), error.valid_up_to()),
        };
        let line = line_after(&bytes[..read]);
        let found =
            if line == position.line { String::new() } else { format!(" (in line {line})") };
        Err(position.invalid(format!("this is not a CloudEvent 1.0: {why}{found}")))
    }
}

/// The text of the JSON value that `bytes` begin with, if it is whole and valid.
fn first_value(bytes: &[u8]) -> Option<Vec<u8>> {
    let value = <&RawValue>::deserialize(&mut serde_json::Deserializer::from_slice(bytes)).ok()?;
    Some(value.get().as_bytes().to_vec())
}

/// What the first line suggests if the input is text in another form than lines that end in LF.
fn encoding_warning(line: &[u8], is_unterminated: bool) -> Option<&'static str> {
    match line {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Some(UTF_16),
        [inner @ .., _] if is_unterminated && inner.contains(&b'\r') => {
            Some("the input has CR but no LF: convert its line ends with `tr '\\r' '\\n'`")
        }
        _ => None,
    }
}

const NO_OBJECT: &str =
    "this is not a CloudEvent 1.0: expected a JSON object, or an array of objects";
const UTF_16: &str = "the input begins like UTF-16: convert it with `iconv -f UTF-16 -t UTF-8`";

/// A reader that keeps a copy of what was read.
struct Tee<R> {
    input: R,
    copy: Vec<u8>,
}

impl<R: Read> Read for Tee<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        self.copy.extend_from_slice(&buffer[..count]);
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufReader, Cursor};

    use proptest::prelude::*;

    use super::*;

    /// Each record as `place=bytes`, and the message of the failure.
    fn split(input: impl Read + Send + 'static, framing: Framing) -> Vec<String> {
        split_buffered(BufReader::with_capacity(2, input), framing)
    }

    fn split_buffered(input: impl BufRead + Send + 'static, framing: Framing) -> Vec<String> {
        let records = Records::new(Box::new(input), framing, 8);
        let shown = |record: Record| format!("{}={}", record.position, record.bytes.escape_ascii());
        records.map(|record| record.map_or_else(|failure| failure.message, shown)).collect()
    }

    #[test]
    fn a_line_is_its_bytes() {
        assert_eq!(
            split(&b"\xef\xbb\xbfa\r\n\nK\xf6ln\n12345678\r\n b\r"[..], Framing::Lines),
            [
                r"line 1=\xef\xbb\xbfa",
                "line 2=",
                r"line 3=K\xf6ln",
                "line 4=12345678",
                r"line 5= b\r"
            ]
        );
    }

    #[test]
    fn text_in_another_form_is_doubted() {
        assert!(
            encoding_warning(b"a\rb\r", true)
                .is_some_and(|encoding_warning| encoding_warning.contains("CR but no LF"))
        );
        assert_eq!(encoding_warning(b"\xff\xfea\0", false), Some(UTF_16));
        assert_eq!(
            [
                encoding_warning(b"a\rb", false),
                encoding_warning(b"a\r", true),
                encoding_warning(b"", false)
            ],
            [None; 3]
        );
    }

    #[test]
    fn a_record_without_an_end_is_refused_at_the_limit() {
        for (start, framing) in [("a\n", Framing::Lines), ("{}\n{\"", Framing::Json)] {
            let got = split(start.as_bytes().chain(io::repeat(b'x')), framing);
            assert_eq!(
                got[1..],
                [
                    "line 2 does not fit into an event: at most 8 bytes are allowed by event_bytes_max"
                ]
            );
        }
    }

    #[test]
    fn objects_are_found_in_any_layout() {
        let input = "\u{feff}{}{ }\r\n\n{\n\"}\":[\n]}\n\u{feff}[] [{},\n{} ]\n";
        assert_eq!(
            split(input.as_bytes(), Framing::Json),
            [
                "line 1={}",
                "line 1={ }",
                r#"line 3={\n\"}\":[\n]}"#,
                "line 6 (event 1 of its batch)={}",
                "line 7 (event 2 of its batch)={}",
            ]
        );
    }

    #[test]
    fn invalid_json_is_named_by_its_line() {
        for (input, begins, says) in [
            (&b"{}\n{\"a\":1\n{}\n"[..], "line 2: ", "expected `,` or `}` (in line 3)"),
            (b"\n{\"a\":", "line 2: ", "ends within this CloudEvent"),
            (b"{\n\"K\xf6ln\":1}", "line 1: ", "UTF-8: convert it (in line 2)"),
            (b"[{},\n]", "line 2: ", "no ',' after the last"),
            (b"[{}\n{}]", "line 2: ", "expected ',' or ']'"),
            (b"[\n{}", "line 2: ", "batch that begins in line 1"),
            (b"{}\nhello", "line 2: ", "expected a JSON object"),
            (b"\xff\xfe{\0", "line 1: ", "UTF-16"),
        ] {
            let last = split(input, Framing::Json).pop().unwrap();
            assert!(last.starts_with(begins) && last.contains(says), "{last}");
        }
    }

    /// Input that can be taken only from its buffer.
    struct OnlyBuffer(&'static [u8]);

    impl Read for OnlyBuffer {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            Err(io::Error::other("it was read past the buffer"))
        }
    }

    impl BufRead for OnlyBuffer {
        fn fill_buf(&mut self) -> io::Result<&[u8]> {
            Ok(self.0)
        }

        fn consume(&mut self, count: usize) {
            self.0 = &self.0[count..];
        }
    }

    #[test]
    fn an_object_within_the_buffer_takes_no_read() {
        let got = split_buffered(OnlyBuffer(b"{\n}\n{ }"), Framing::Json);
        assert_eq!(got, [r"line 1={\n}", "line 3={ }"]);
    }

    #[test]
    fn records_and_errors_do_not_depend_on_the_size_of_the_buffer() {
        let of_length = |length: usize| format!("{{{}}}{{}}", " ".repeat(length - 2)).into_bytes();
        let text_max = 8 * limits::CLOUD_EVENT_TEXT_FACTOR;
        for input in [
            of_length(text_max),
            of_length(text_max + 1),
            b"[{\"}\":\n[1e999,\"\\ud800\"]},\n{}] x".to_vec(),
            b"{}\n{\"a\":1\n{}\n".to_vec(),
            b"{\n\"K\xf6ln\":1}".to_vec(),
            b"{\"a\nb\":1}".to_vec(),
            b"{}{\"a\":".to_vec(),
        ] {
            let with = |capacity: usize| {
                let reader = BufReader::with_capacity(capacity, Cursor::new(input.clone()));
                split_buffered(reader, Framing::Json)
            };
            for capacity in 2..=input.len() {
                assert_eq!(with(capacity), with(1), "{capacity}: {}", input.escape_ascii());
            }
        }
    }

    proptest! {
        #[test]
        fn any_input_ends_without_a_panic(input in "[\\[\\]{}\",:1\\\\\n\u{feff}]{0,20}") {
            for framing in [Framing::Lines, Framing::Json] {
                prop_assert!(split(Cursor::new(input.clone()), framing).len() <= input.len());
            }
        }
    }
}
