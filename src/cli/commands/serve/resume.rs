//! Finds where `serve` resumes in a file, and checks that it is still the same file.
//!
//! Record N of the file is sequence N of the lane, so the lane's position is the number of records
//! to skip. The lane's latest events are read back from the channel and compared with those
//! records. This needs no local state, and works from any host.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use xxhash_rust::xxh3::xxh3_64;

use crate::args::{Common, Serve};
use crate::client::{Client, PublishOptions, Publisher, SubscribeOptions};
use crate::commands::publish::records::{Record, Records};
use crate::commands::publish::report::Report;
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::{DedupKey, Event, EventBytes, LaneId, Name, Right, Start, limits};

/// Number of the channel's latest events to read first; they usually include some of the lane's.
const FIRST_WINDOW: u64 = 256;
/// Reading back stops after this long without an event, because expired events never arrive.
const IDLE: Duration = Duration::from_secs(1);

/// Skips the records before `line`, without any check.
pub async fn skip_to(
    line: u64,
    mut records: Records,
    report: &mut Report,
) -> Result<Records, Failure> {
    let skipping = tokio::task::spawn_blocking(move || -> Result<Records, Failure> {
        for found in 0..line - 1 {
            if records.next().transpose()?.is_none() {
                let failure =
                    anyhow::anyhow!("the file has {found} events, too few for --from-line {line}");
                return Err(Failure::from(failure).hint("nothing was published; check the file"));
            }
        }
        Ok(records)
    });
    report.skipped = line - 1;
    skipping.await.map_err(anyhow::Error::from)?
}

/// Skips the records that the lane has accepted, and refuses a file that is not known to start with them.
/// A line that was incomplete when it was published is published again in full.
pub async fn skip(
    common: &Common,
    flags: &Serve,
    client: &Client,
    publisher: &Publisher,
    mut records: Records,
    report: &mut Report,
) -> Result<Records, Failure> {
    let taken = publisher.next_sequence().saturating_sub(1);
    if taken == 0 {
        return Ok(records);
    }
    let mut published = Published::new(publisher.lane(), taken, flags.cloud_event);
    let reading = published.read_back(common, client, &flags.channel);
    let why_unchecked =
        match tokio::time::timeout(Duration::from_millis(limits::RESUME_CHECK_MS), reading).await {
            _ if !published.samples.is_empty() => None,
            Ok(Ok(())) => Some("none of the channel's latest events is from this lane".into()),
            Ok(Err(failure)) => Some(failure.message),
            Err(_) => Some("reading the channel timed out".into()),
        };
    let comparing = tokio::task::spawn_blocking(move || (published.compare(&mut records), records));
    let (grown, records) = comparing.await.map_err(anyhow::Error::from)?;
    let grown = grown?;
    if let Some(why) = why_unchecked {
        let failure = anyhow::anyhow!(
            "the lane has accepted {taken} events, and it cannot be checked that the file begins with \
            them: {why}"
        );
        return Err(Failure::from(failure).hint(format!(
            "nothing was published; if it is the same file, add --from-line {}; serve a new file on a \
            new --lane",
            taken + 1
        )));
    }
    report.skipped = taken - u64::from(grown.is_some());
    if let Some((record, key)) = grown {
        let position = record.position;
        eprintln!(
            "warning: {position} has grown since it was published, as a half written line does; \
            publishing it again in full"
        );
        // The line's sequence on this lane is used up, so publish it on a new lane.
        let options = PublishOptions {
            admin: flags.admin.clone(),
            deadline: connect::timeout(common)?,
            ..PublishOptions::default()
        };
        let event = Event { dedup: Some(key), ..Event::of_body(record.bytes) };
        let other = client.publisher(flags.channel.clone(), options).await?;
        report.add_ack(other.publish(&event).await.map_err(|error| error.rejection().clone())?);
    }
    Ok(records)
}

/// A sample of the events that a lane has accepted.
struct Published {
    lane: LaneId,
    taken: u64,
    cloud_events: bool,
    /// Events of the lane that were read back, by lane sequence.
    samples: BTreeMap<u64, Sample>,
    /// The dedup keys of all events that were read back.
    keys: BTreeSet<DedupKey>,
}

/// Enough of an event to recognize its record.
struct Sample {
    body_len: usize,
    body_digest: u64,
    key: Option<DedupKey>,
}

impl Published {
    fn new(lane: LaneId, taken: u64, cloud_events: bool) -> Published {
        Published { lane, taken, cloud_events, samples: BTreeMap::new(), keys: BTreeSet::new() }
    }

    /// Reads the channel's latest events, and a larger window if none is from the lane.
    async fn read_back(
        &mut self,
        common: &Common,
        client: &Client,
        channel: &Name,
    ) -> Result<(), Failure> {
        if connect::lacks_right(common, Right::Consume, channel).await {
            return Err(
                anyhow::anyhow!("the check needs the right `consume` on the channel").into()
            );
        }
        let report = connect::admin(common)?.channel(channel).await?.value;
        for window in [FIRST_WINDOW, limits::RESUME_CHECK_EVENTS_MAX] {
            let from = (report.last_seq.saturating_sub(window) + 1).max(report.first_retained);
            if report.retained == 0 || from > report.last_seq {
                break;
            }
            let options = SubscribeOptions::default().from(Start::Seq(from));
            let mut subscriber = client.subscribe(channel.clone(), options).await?;
            while let Ok(delivery) = tokio::time::timeout(IDLE, subscriber.next()).await {
                let delivery = delivery?;
                self.note(delivery.lane, delivery.sequence, &delivery.event);
                if delivery.seq >= report.last_seq {
                    break;
                }
            }
            subscriber.leave().await;
            if !self.samples.is_empty() || from == report.first_retained {
                break;
            }
        }
        Ok(())
    }

    fn note(&mut self, lane: LaneId, sequence: u64, event: &EventBytes) {
        let (body, key) = (event.body(), event.dedup_key());
        self.keys.extend(key);
        if lane == self.lane {
            let sample = Sample { body_len: body.len(), body_digest: xxh3_64(&body), key };
            self.samples.insert(sequence, sample);
        }
    }

    /// Consumes and checks the records that the lane has accepted. Returns a line that has grown
    /// since and is not yet republished, with the dedup key that will mark it as republished.
    fn compare(&self, records: &mut Records) -> Result<Option<(Record, DedupKey)>, Failure> {
        let mut grown = None;
        for sequence in 1..=self.taken {
            let Some(record) = records.next().transpose()? else {
                let (found, taken) = (sequence - 1, self.taken);
                return Err(replaced(format!(
                    "it has {found} events, and the lane accepted {taken}"
                )));
            };
            let Some(sample) = self.samples.get(&sequence) else { continue };
            let is_same = match self.cloud_events {
                true => sample.is_cloud_event(&record.bytes),
                false => sample.is_line(&record.bytes),
            };
            if is_same {
                continue;
            }
            let id = format!("{sequence} {}", xxh3_64(&record.bytes));
            let key = DedupKey::of(&format!("lane {}", self.lane), &id);
            if self.keys.contains(&key) && sample.begins(&record.bytes) {
                continue;
            }
            // A run ends in one half-written line at most.
            if self.cloud_events || grown.is_some() || !sample.begins(&record.bytes) {
                return Err(replaced(format!(
                    "{} differs from the event that the lane accepted",
                    record.position
                )));
            }
            grown = Some((record, key));
        }
        Ok(grown)
    }
}

fn replaced(why: String) -> Failure {
    let failure = anyhow::anyhow!("the file was replaced, rotated or changed: {why}");
    Failure::from(failure).hint("nothing was published; serve a new file on a new --lane")
}

impl Sample {
    fn has_body(&self, bytes: &[u8]) -> bool {
        bytes.len() == self.body_len && xxh3_64(bytes) == self.body_digest
    }

    /// Whether the body is this line, even if the file then ended between the line's CR and LF.
    fn is_line(&self, line: &[u8]) -> bool {
        self.has_body(line) || self.has_body(&[line, b"\r"].concat())
    }

    /// Whether the body is the beginning of this line.
    fn begins(&self, line: &[u8]) -> bool {
        line.get(..self.body_len).is_some_and(|start| !start.is_empty() && self.has_body(start))
    }

    /// Whether the event came from this CloudEvent. Earlier builds validated less, and stored JSON
    /// data re-serialized, with `null` as an empty body.
    fn is_cloud_event(&self, json: &[u8]) -> bool {
        let Ok(event) = Event::from_cloud_event(json) else { return self.key.is_some() };
        let is_reprinted = || match serde_json::from_slice(&event.body) {
            Ok(serde_json::Value::Null) => self.body_len == 0,
            Ok(data) => self.has_body(data.to_string().as_bytes()),
            Err(_) => false,
        };
        // A tree of JSON values can take 80 times the size of its text.
        let is_small = event.body.len() <= limits::EVENT_BYTES_MAX;
        event.dedup == self.key && (self.has_body(&event.body) || (is_small && is_reprinted()))
    }
}
