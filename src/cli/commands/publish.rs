//! `pub`: publishes events from an argument, a file or stdin, or generates them.

mod erasures;
mod expect;
pub mod form;
pub mod input;
pub mod records;
pub mod report;
pub mod saved;
mod times;
mod waiting;

use std::io::{BufRead, Cursor, Read};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base64::prelude::*;
use futures::FutureExt;
use futures::future::{Fuse, FusedFuture, OptionFuture};

use self::erasures::Erasures;
use self::form::EventFormat;
use self::input::Input;
use self::records::{Records, too_large};
use self::report::Report;
use self::saved::Saved;
use self::waiting::WaitNotes;
use super::rescue::{self, LastValues};
use crate::args::{Common, Publish};
use crate::client::{Client, LaneChoice, PublishError, PublishOptions, PublishOutcome, Publisher};
use crate::support::connect;
use crate::support::exit::{Exit, Failure};
use crate::types::{EventBytes, Name, limits};

/// Maximum number of events passed to the lane in one call.
const CHUNK: usize = 512;
/// Size of generated bodies unless `--size` says otherwise.
const GENERATED_BYTES: usize = 64;
/// The longest wait for the cluster to forget the lane, which otherwise expires.
const CLOSE_WAIT: Duration = Duration::from_secs(1);

/// Runs `pub`: publishes, and prints each event's outcome.
pub async fn run(common: &Common, flags: &Publish) -> Result<Exit, Failure> {
    let supply = Supply::of(flags)?;
    if let Some(version) = flags.expect {
        return expect::publish(common, flags, supply, version).await;
    }
    let client = connect::client(common).await?;
    let last_values = LastValues::of(common, flags).await?;
    let left_out = last_values.as_ref().map(|values| values.left_out.clone());
    let mut source = match supply.start(input::event_bytes_max(&client), flags.rescued, last_values)
    {
        Source::Input(input) if flags.rescued => {
            Source::Saved(Box::new(Saved::begin(input, flags.lane.is_some()).await))
        }
        source => source,
    };
    let erasures = Erasures::of(common, flags, source.saved())?;
    let recipient = saved::recipient(common, flags).await?;
    let mut waiting = WaitNotes::new(&client, connect::timeout(common)?);
    let opener = Opener { common, flags, client: &client, recipient, erasures };
    let mut publisher = opener.open(&mut source, &mut waiting).await?;
    note_best_effort(&publisher);
    let mut report = Report::new(common.output, flags.quiet, &publisher);
    report.is_rescue = flags.rescued;
    report.has_rescue_lane = opener.rescue_lane(&source).is_some();
    let is_fenced = |erasures: &Erasures| report.has_rescue_lane && erasures.fences(&flags.channel);
    let unfenced = opener.erasures.as_ref().filter(|erasures| !is_fenced(erasures));
    let pumping = async {
        while !pump_all(&publisher, &mut source, &mut report, &mut waiting).await? {
            publisher = opener.open(&mut source, &mut waiting).await?;
            report.lane = publisher.lane();
        }
        Ok::<_, Failure>(())
    };
    let mut pumped = tokio::select! { biased;
        Some(failure) = OptionFuture::from(unfenced.map(Erasures::watch)) => Err(failure),
        pumped = pumping => pumped.map_err(|failure| match flags.file {
            Some(_) => as_usage(failure),
            None => failure,
        }),
    };
    if let Some(erasures) = &opener.erasures {
        if unfenced.is_some() {
            pumped = erasures.check_unfenced().await.and(pumped);
        } else if pumped.is_err() || report.has_failures() {
            // An erasure may be the cause.
            pumped = erasures.check().await.and(pumped);
        }
    }
    report.left_out = left_out.map_or(0, |count| count.load(Ordering::Relaxed));
    let has_named_lane = flags.lane.is_some() || report.has_rescue_lane;
    let exit = report.end(pumped);
    if !has_named_lane {
        let _ = tokio::time::timeout(CLOSE_WAIT, publisher.close()).await;
    }
    Ok(exit)
}

/// Opens the lanes of a run. Only a rescue can have several.
struct Opener<'a> {
    common: &'a Common,
    flags: &'a Publish,
    client: &'a Client,
    recipient: String,
    erasures: Option<Erasures>,
}

impl Opener<'_> {
    fn rescue_lane(&self, source: &Source) -> Option<Name> {
        source.saved()?.lane(&self.recipient)
    }

    async fn open(
        &self,
        source: &mut Source,
        waiting: &mut WaitNotes,
    ) -> Result<Publisher, Failure> {
        let Opener { common, flags, client, .. } = *self;
        let rescue_lane = self.rescue_lane(source);
        let lane = flags.lane.as_ref().or(rescue_lane.as_ref());
        // Events repeated by --count need neither order nor resumption, unless the lane is named.
        let skips_nothing = flags.count.is_none() || flags.lane.is_some();
        let options = PublishOptions {
            lane: lane.cloned().map_or(LaneChoice::Fresh, LaneChoice::Named),
            admin: flags.admin.clone(),
            first_sequence: flags.sequence.or(rescue_lane.is_some().then_some(1)),
            deadline: connect::timeout(common)?,
            ends_at_deadline: skips_nothing,
            ..PublishOptions::default()
        };
        let mut opening = pin!(client.publisher(flags.channel.clone(), options));
        let publisher = loop {
            match tokio::time::timeout(waiting::TICK, &mut opening).await {
                Ok(opened) => break opened?,
                Err(_) => waiting.remind("the cluster to open a lane", None),
            }
        };
        waiting.progressed();
        // This follows the opening, because only then does a later erasure fence the lane.
        if let Some(erasures) = &self.erasures {
            erasures.check().await?;
        }
        if let Some(proxy) = &flags.only_proxy {
            connect::admin(common)?.restrict_lane(&flags.channel, proxy, publisher.lane()).await?;
        }
        if let (Some(lane), Source::Saved(saved)) = (rescue_lane, source) {
            saved::keep_lane(common, &flags.channel, lane).await?;
            saved.opened(&publisher);
        }
        if skips_nothing {
            publisher.end_at_refusal();
        }
        Ok(publisher)
    }
}

/// Prints a note if the channel is best effort, where an acknowledgement is not durable.
pub fn note_best_effort(publisher: &Publisher) {
    if publisher.is_best_effort() {
        eprintln!(
            "note: channel '{}' is best effort: acknowledged events are only in the leader's \
            memory, and are lost if the leader fails or changes",
            publisher.channel()
        );
    }
}

/// Invalid input is a usage error if the command line gave or named it.
fn as_usage(failure: Failure) -> Failure {
    match failure.exit {
        Exit::CheckFailed => Failure::usage(failure.message),
        _ => failure,
    }
}

/// Sends all events, or returns false if the rest needs another lane. Saved ones have gaps in their sequences, at
/// which the lane must be empty.
async fn pump_all(
    publisher: &Publisher,
    source: &mut Source,
    report: &mut Report,
    waiting: &mut WaitNotes,
) -> Result<bool, Failure> {
    loop {
        pump(publisher, source, report, waiting).await?;
        match source {
            Source::Saved(saved) if saved.is_at_gap() => {
                if !saved.pass_gap(publisher)? {
                    return Ok(false);
                }
            }
            _ => return Ok(true),
        }
    }
}

/// Sends events and reads their outcomes concurrently. However the input ends, this waits for the
/// outcomes of all events sent before.
async fn pump(
    publisher: &Publisher,
    source: &mut Source,
    report: &mut Report,
    waiting: &mut WaitNotes,
) -> Result<(), Failure> {
    let first = publisher.next_sequence() - report.answered();
    let has_unanswered = |report: &Report| first + report.answered() < publisher.next_sequence();
    let mut sending = pin!(Fuse::terminated());
    let mut ticks = tokio::time::interval(waiting::TICK);
    let mut end = None;
    loop {
        if let Some(outcome) = end.take_if(|_| !has_unanswered(report)) {
            return outcome;
        }
        tokio::select! { biased;
            acks = publisher.acks() => {
                // Fail even with nothing in flight: later events would be lost.
                let ranges = acks.ok_or_else(|| publisher.failure())?;
                if ranges.iter().any(|range| matches!(range.fate, PublishOutcome::Accepted { .. })) {
                    waiting.progressed();
                }
                report.outage = waiting.outage().map(str::to_string);
                report.check_expired(publisher);
                report.add(&ranges);
            }
            _ = ticks.tick() => match report.awaited() {
                _ if !has_unanswered(report) => waiting.idle(),
                Some(position) => waiting.remind(&format!("{position} to be accepted"), Some(publisher)),
                None => waiting.remind("events to be accepted", Some(publisher)),
            },
            sent = &mut sending, if !sending.is_terminated() => {
                let sent: Result<u64, PublishError> = sent;
                end = sent.err().map(|error| Err(error.rejection().clone().into()));
            }
            next = source.next(report), if end.is_none() && sending.is_terminated() => match next {
                Ok(Some(events)) => sending.set(publisher.publish_many(events).fuse()),
                ended => end = Some(ended.map(drop)),
            },
        }
    }
}

/// The events to publish, validated as far as possible without a cluster.
enum Supply {
    Repeat { event: EventBytes, times: u64 },
    Stream { input: Box<dyn BufRead + Send>, form: EventFormat },
}

impl Supply {
    fn of(flags: &Publish) -> Result<Supply, Failure> {
        // The cluster's own limit is not known yet. It is never above this one.
        let max = limits::EVENT_BYTES_CEILING;
        let form = EventFormat::of(flags)?;
        let open = || match &flags.body {
            Some(body) => Ok(Box::new(Cursor::new(body.clone())) as Box<dyn BufRead + Send>),
            None => input::open(flags.file.as_deref()),
        };
        let body = match (&flags.file, &flags.body, flags.count) {
            (None, None, None) => return Ok(Supply::Stream { input: open()?, form }),
            (None, None, Some(_)) => vec![b'x'; flags.size.unwrap_or(GENERATED_BYTES)],
            (_, Some(body), None) if flags.cloud_event => {
                if body.trim().is_empty() {
                    return Err(Failure::usage("the body is empty: give a CloudEvent in JSON"));
                }
                for record in Records::new(open()?, form.framing(), max) {
                    record.and_then(|record| form.item(record, max)).map_err(as_usage)?;
                }
                return Ok(Supply::Stream { input: open()?, form });
            }
            (Some(_), _, None) if flags.cloud_event => {
                return Ok(Supply::Stream { input: open()?, form });
            }
            (Some(path), ..) => {
                let mut body = Vec::new();
                let read = open()?.take(max as u64 + 1).read_to_end(&mut body);
                if read.map_err(|error| Failure::unreadable(path, &error))? > max {
                    return Err(too_large(path.display(), max));
                }
                body
            }
            (None, Some(body), _) => body.clone().into_bytes(),
        };
        let event = form.event(body).map_err(Failure::usage)?;
        Ok(Supply::Repeat { event, times: flags.count.unwrap_or(1) })
    }

    /// Starts reading, for events of at most `max` bytes.
    fn start(self, max: usize, is_rescue: bool, mut last_values: Option<LastValues>) -> Source {
        match self {
            Supply::Repeat { event, times } => Source::Repeat { event, left: times },
            Supply::Stream { input, form } => {
                let check = move |record| match (record, &mut last_values) {
                    (Ok(record), _) if is_rescue && rescue::has_expired(&record) => None,
                    (Ok(record), Some(values)) => values.check(record).transpose(),
                    (record, _) => Some(record),
                };
                let records = Records::new(input, form.framing(), max).filter_map(check);
                Source::Input(Input::read(records, form, max))
            }
        }
    }
}

/// Where events come from.
enum Source {
    /// One event, repeated.
    Repeat {
        event: EventBytes,
        left: u64,
    },
    Input(Input),
    Saved(Box<Saved>),
}

impl Source {
    fn saved(&self) -> Option<&Saved> {
        match self {
            Source::Saved(saved) => Some(saved),
            Source::Repeat { .. } | Source::Input(_) => None,
        }
    }

    /// The next events, at least one; `None` at the end. Cancel-safe.
    async fn next(&mut self, report: &mut Report) -> Result<Option<Vec<EventBytes>>, Failure> {
        match self {
            Source::Repeat { left: 0, .. } => Ok(None),
            Source::Repeat { event, left } => {
                let count = (*left).min(CHUNK as u64);
                *left -= count;
                Ok(Some(vec![event.clone(); count as usize]))
            }
            Source::Input(input) => match input.next(CHUNK).await {
                Some(items) => Ok(Some(report.expect(items))),
                None => input.outcome().map(|()| None),
            },
            Source::Saved(saved) => saved.next(report).await,
        }
    }
}

/// An event's body in base64, for JSON output.
pub fn body_base64(event: &EventBytes) -> String {
    BASE64_STANDARD.encode(event.body())
}
