//! `filter test`: evaluates an expression in this process, for events from stdin or a channel.

use std::io::{IsTerminal, Write};

use aqueduct_pure::filter::{Filter, Origin, Subject, Value};
use serde::Serialize;

use crate::args::{Common, FilterTest, Format};
use crate::commands::events::pages::Pages;
use crate::commands::publish::form::{EventFormat, Item};
use crate::commands::publish::input;
use crate::commands::publish::records::{Framing, Records};
use crate::support::exit::Failure;
use crate::support::{expression, output};
use crate::types::{Name, Seq, Start, limits};
use crate::wire::admin::EventQuery;

/// Runs `filter test`.
pub async fn run(common: &Common, flags: &FilterTest) -> Result<(), Failure> {
    let filter = Filter::parse_unchecked(&flags.expression)?;
    if let Err(refusal) = flags.expression.parse::<Filter>() {
        expression::warn("a cluster would refuse this filter: ", &refusal);
    }
    let mut tester = Tester { filter, format: common.output, tested: 0, passed: 0, failed: 0 };
    match &flags.channel {
        Some(channel) => test_channel(common, channel, flags, &mut tester).await?,
        None => test_stdin(flags, &mut tester)?,
    }
    tester.summarize();
    Ok(())
}

fn test_stdin(flags: &FilterTest, tester: &mut Tester) -> Result<(), Failure> {
    if std::io::stdin().is_terminal() {
        eprintln!("note: reading CloudEvents from stdin; --channel reads a channel instead");
    }
    let (origin, bytes_max) = (Origin::default(), limits::EVENT_BYTES_CEILING);
    let records = Records::new(input::open(None)?, Framing::Json, bytes_max);
    let max = flags.max.and_then(|max| usize::try_from(max).ok()).unwrap_or(usize::MAX);
    for record in records.take(max) {
        let Item { position, event, .. } = EventFormat::CloudEvent.item(record?, bytes_max)?;
        if !tester.test(Place::Line(position.line), &Subject::new(&event, &origin, 0))? {
            break;
        }
    }
    Ok(())
}

async fn test_channel(
    common: &Common,
    channel: &Name,
    flags: &FilterTest,
    tester: &mut Tester,
) -> Result<(), Failure> {
    let mut query = EventQuery::default();
    (query.from, query.max) = (flags.from.unwrap_or(Start::All), flags.max);
    let mut pages = Pages::new(common, channel, query)?;
    while let Some(page) = pages.next().await? {
        let origin =
            Origin::restored(page.cluster_id, channel, page.channel_id, &page.predecessors);
        for retained in &page.events {
            let subject = Subject::new(&retained.event, &origin, retained.seq);
            if !tester.test(Place::Seq(retained.seq), &subject)? {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Where an event is: on stdin, or in a channel.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
enum Place {
    Line(u64),
    Seq(Seq),
}

/// The output for one event.
#[derive(Serialize)]
struct TestResult {
    #[serde(flatten)]
    place: Place,
    result: Value,
    /// The kind of error, as the CloudEvents SQL test kit names it.
    error: Option<&'static str>,
    passes: bool,
    /// Why the event does not pass.
    reason: Option<String>,
}

impl TestResult {
    fn to_text(&self) -> String {
        let place = match self.place {
            Place::Line(line) => format!("line {line}"),
            Place::Seq(seq) => format!("event {seq}"),
        };
        let outcome = match (self.passes, self.error) {
            (true, _) => "passes".to_string(),
            (false, Some(kind)) => format!("error ({kind})"),
            (false, None) => "does not pass".to_string(),
        };
        let reason = self.reason.as_ref().map_or(String::new(), |reason| format!(": {reason}"));
        output::escape(&format!("{place}: {outcome}{reason}")).into_owned()
    }
}

/// Prints the result for each event, and counts them.
struct Tester {
    filter: Filter,
    format: Format,
    tested: u64,
    passed: u64,
    failed: u64,
}

impl Tester {
    /// Returns whether stdout still has a reader.
    fn test(&mut self, place: Place, subject: &Subject) -> Result<bool, Failure> {
        let evaluation = self.filter.evaluate(subject);
        let (passes, error) = (evaluation.passes(), evaluation.error.map(|error| error.kind()));
        let mismatch = if passes { None } else { self.filter.explain(subject) };
        let reason = mismatch.map(|mismatch| mismatch.to_string());
        self.tested += 1;
        self.passed += u64::from(passes);
        self.failed += u64::from(error.is_some());
        let result = TestResult { place, result: evaluation.value, error, passes, reason };
        let line = match self.format {
            Format::Table => result.to_text(),
            Format::Json | Format::Jsonl => output::to_json(&result, false),
        };
        Ok(output::is_still_read(writeln!(std::io::stdout(), "{line}"))?)
    }

    fn summarize(&self) {
        let (passed, failed) = (output::count(self.passed), output::count(self.failed));
        eprintln!("{} tested: {passed} passed, {failed} had an error", output::events(self.tested));
    }
}
