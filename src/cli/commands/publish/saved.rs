//! Makes `pub --rescued` safe to repeat.
//!
//! Each rescue has a lane of its own, which never expires, and each event has its original sequence on that
//! lane. So the cluster knows which events it has, even if they are saved again and some are gone by then.

use std::collections::VecDeque;

use xxhash_rust::xxh3::xxh3_64;

use super::form::Item;
use super::input::Input;
use super::report::Report;
use crate::args::{Common, Publish};
use crate::client::{AdminError, Publisher};
use crate::support::exit::Failure;
use crate::support::{connect, output};
use crate::types::{Code, Event, EventBytes, Name, Seq, Value, limits};
use crate::wire::admin::{QosSpec, Target};

/// The field in which a saved event has its mark.
const FIELD: &str = "aqrescue";

/// The rescue that a saved event belongs to, and its sequence where it was saved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark {
    pub rescue: u64,
    pub seq: Seq,
}

impl Mark {
    pub fn put(self, event: &mut Event) {
        Mark::take(event);
        let text = format!("{:016x}/{}", self.rescue, self.seq);
        event.header.fields.push((FIELD.into(), Value::Text(text)));
    }

    /// Removes an event's mark.
    pub fn take(event: &mut Event) -> Option<Mark> {
        let fields = &mut event.header.fields;
        let at = fields.iter().position(|(name, _)| name == FIELD)?;
        let (_, Value::Text(text)) = fields.remove(at) else { return None };
        let (rescue, seq) = text.split_once('/')?;
        let seq = seq.parse().ok().filter(|seq| (1..1 << 63).contains(seq))?;
        Some(Mark { rescue: u64::from_str_radix(rescue, 16).ok()?, seq })
    }
}

/// The input of `pub --rescued`, in runs of consecutive sequences.
pub struct Saved {
    input: Input,
    /// Events that were read, and are not sent yet.
    held: VecDeque<Item>,
    /// `None` if the input was not saved with `--for-rescue`.
    rescue: Option<u64>,
    /// The lane's next sequence.
    next: Seq,
}

impl Saved {
    /// Waits for the first events.
    pub async fn begin(mut input: Input) -> Saved {
        let held = VecDeque::from(input.next(super::CHUNK).await.unwrap_or_default());
        let rescue = held.front().and_then(|item| item.mark).map(|mark| mark.rescue);
        Saved { input, held, rescue, next: 1 }
    }

    /// The name of the rescue's lane. The same events are another rescue for each [`recipient`].
    pub fn lane(&self, recipient: &str) -> Option<Name> {
        let hash = xxh3_64(format!("{}/{recipient}", self.rescue?).as_bytes());
        Name::new(format!("rescue-{hash:016x}")).ok()
    }

    /// Whether the run has ended before an event that does not continue it.
    pub fn is_at_gap(&self) -> bool {
        self.held.front().is_some_and(|item| !self.continues(item))
    }

    fn continues(&self, item: &Item) -> bool {
        item.mark == self.rescue.map(|rescue| Mark { rescue, seq: self.next })
    }

    /// Takes the lane to the next event's sequence. All earlier events must have their answers.
    pub fn pass_gap(&mut self, publisher: &Publisher) -> Result<(), Failure> {
        let Some(item) = self.held.front().filter(|_| self.is_at_gap()) else { return Ok(()) };
        let follows = |mark: &Mark| Some(mark.rescue) == self.rescue && mark.seq > self.next;
        let Some(mark) = item.mark.filter(follows) else {
            let why = format!("{} was not saved after the event before it", item.position);
            return Err(Failure::usage(why).hint(
                "publish each file of `events ls --for-rescue` by itself, with its lines in their order",
            ));
        };
        self.next = mark.seq;
        publisher.skip_to(mark.seq);
        Ok(())
    }

    /// The next events, at least one; `None` at a gap and at the end. Cancel-safe.
    pub async fn next(&mut self, report: &mut Report) -> Result<Option<Vec<EventBytes>>, Failure> {
        if self.held.is_empty() {
            match self.input.next(super::CHUNK).await {
                Some(items) => self.held = items.into(),
                None => return self.input.outcome().map(|()| None),
            }
        }
        let mut run = Vec::new();
        while self.held.front().is_some_and(|item| self.continues(item)) {
            run.extend(self.held.pop_front());
            self.next += 1;
        }
        Ok((!run.is_empty()).then(|| report.expect(run)))
    }
}

/// Identifies the proxy of `--only-proxy`; empty without one. A proxy that was created again or has made a
/// seek has another id, and may no longer have what an earlier run gave it.
pub async fn recipient(common: &Common, flags: &Publish) -> Result<String, Failure> {
    let Some(name) = &flags.only_proxy else { return Ok(String::new()) };
    let admin = connect::admin(common)?;
    let channel = admin.channel(&flags.channel).await?.value;
    // An unknown proxy is refused when the lane is restricted to it.
    let id = channel.proxies.iter().find(|proxy| proxy.name == *name).map_or(0, |proxy| proxy.id.0);
    Ok(format!("{name}/{id}"))
}

/// Keeps a lane from expiring, by a setting that concerns only the lanes of pull suppliers.
pub async fn keep_lane(common: &Common, channel: &Name, lane: Name) -> Result<(), Failure> {
    let target = Target::Lane { channel: channel.clone(), lane };
    let setting = ("maximum_batch_size".to_string(), limits::FRAME_EVENTS_MAX.to_string());
    match connect::admin(common)?.change_qos_as_text(&target, &QosSpec::from([setting])).await {
        Err(AdminError::Refused(refusal)) if refusal.code == Code::NotAllowed => {
            let message = format!(
                "the cluster remembers this rescue only for a day, because {}",
                refusal.message
            );
            output::warn(&message, "if it stops, repeat it within that time");
            Ok(())
        }
        result => Ok(result.map(drop)?),
    }
}
