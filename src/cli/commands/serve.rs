//! `serve`: a pull supplier, which the cluster polls for events.
//!
//! `serve` keeps no checkpoint file. It compares its input with events that it reads back, which
//! works from any host.

mod resume;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::publish::form::EventFormat;
use super::publish::input::{self, Input};
use super::publish::note_best_effort;
use super::publish::records::{Record, Records};
use super::publish::report::Report;
use crate::args::{Common, Serve};
use crate::client::{AckRange, LaneChoice, PublishOptions, Publisher, Source};
use crate::support::connect;
use crate::support::exit::{Exit, Failure};
use crate::types::EventBytes;

/// Time without a poll or an answer after which a note says that `serve` waits.
const NOTE_AFTER: Duration = Duration::from_secs(2);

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
    if let Some(line) = flags.from_line {
        records = resume::skip_to(line, records, &mut report).await?;
    } else if resumes {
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
    let activity = Arc::new(Notify::new());
    let input = Input::read(records, form, max);
    let mut source = Lines { input, report, publisher, activity: activity.clone() };
    let served = tokio::select! {
        served = supplier.serve(&mut source) => served,
        never = note_waits(&activity) => match never {},
    };
    let ended = match served {
        Err(error) => Err(Failure::from(error.rejection().clone())),
        Ok(()) => source.input.outcome(),
    };
    Ok(source.report.end(ended))
}

/// Prints a note when the cluster stops polling, at most once a minute.
async fn note_waits(activity: &Notify) -> Infallible {
    loop {
        if tokio::time::timeout(NOTE_AFTER, activity.notified()).await.is_err() {
            eprintln!(
                "note: waiting for the cluster to poll; it does not while the channel is full, the \
                lane is suspended or there is no leader, nor before poll_interval has passed"
            );
            tokio::join!(activity.notified(), tokio::time::sleep(Duration::from_secs(60)));
        }
    }
}

/// Supplies the input's events and reports their outcomes.
struct Lines<'a> {
    input: Input,
    report: Report,
    publisher: &'a Publisher,
    /// Notified of each poll and each answer.
    activity: Arc<Notify>,
}

impl Source for &mut Lines<'_> {
    async fn take(&mut self, most: usize) -> Option<Vec<EventBytes>> {
        self.activity.notify_one();
        self.input.ready(most).map(|items| self.report.expect(items))
    }

    fn answered(&mut self, answers: &[AckRange]) {
        self.activity.notify_one();
        self.report.check_expired(self.publisher);
        self.report.add(answers);
    }
}
