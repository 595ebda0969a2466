//! `serve`: a pull supplier, which the cluster polls for events.

mod resume;

use super::publish::form::EventFormat;
use super::publish::input::{self, Input};
use super::publish::note_best_effort;
use super::publish::records::{Record, Records};
use super::publish::report::Report;
use crate::cli::args::{Common, Serve};
use crate::cli::support::connect;
use crate::cli::support::exit::{Exit, Failure};
use crate::client::{AckRange, LaneChoice, PublishOptions, Source};
use crate::types::EventBytes;

/// Serves the lines of a file or of stdin; ends when all of them are answered.
pub async fn run(common: &Common, flags: &Serve) -> Result<Exit, Failure> {
    let form = if flags.cloud_event { EventFormat::CloudEvent } else { EventFormat::plain() };
    let input = input::open(flags.file.as_deref())?;
    let client = connect::client(common).await?;
    let max = input::event_bytes_max(&client);
    connect::note_reconnects(&client);
    let options = PublishOptions {
        lane: flags.lane.clone().map_or(LaneChoice::Fresh, LaneChoice::Named),
        admin: flags.admin.clone(),
        deadline: connect::timeout(common)?,
        ..PublishOptions::default()
    };
    let supplier = client.pull_supplier(flags.channel.clone(), options).await?;
    let publisher = supplier.publisher();
    publisher.end_at_refusal();
    note_best_effort(publisher);
    let mut report = Report::new(common.output, flags.quiet, publisher);
    let mut records = Records::new(input, form.framing(), max);
    let resumes = flags.file.is_some() && flags.lane.is_some();
    if resumes {
        records = resume::skip(common, flags, &client, publisher, records, &mut report).await?;
    }
    let records = records.inspect(move |record| {
        if let (true, Ok(Record { position, is_unterminated: true, .. })) = (resumes, record) {
            eprintln!(
                "note: {position} has no line end and is served as it is; if it grows, the next run \
            publishes the complete line again"
            );
        }
    });
    let mut source = Lines { input: Input::read(records, form, max), report };
    let ended = match supplier.serve(&mut source).await {
        Err(error) => Err(Failure::from(error.rejection().clone())),
        Ok(()) => source.input.outcome(),
    };
    Ok(source.report.end(ended))
}

/// Supplies the input's events and reports their outcomes.
struct Lines {
    input: Input,
    report: Report,
}

impl Source for &mut Lines {
    async fn take(&mut self, most: usize) -> Option<Vec<EventBytes>> {
        self.input.ready(most).map(|items| self.report.expect(items))
    }

    fn answered(&mut self, answers: &[AckRange]) {
        self.report.add(answers);
    }
}
