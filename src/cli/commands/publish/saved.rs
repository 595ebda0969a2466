//! Makes `pub --rescued` safe to repeat.
//!
//! Each rescue has a lane of its own, which never expires, and each event has its original sequence on that
//! lane. So the cluster knows which events it has, even if they are saved again and some are gone by then.
//! A lane remembers only so many gaps. Before it would forget one, the rescue goes on in a further lane.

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
/// One more is needed for the sequences before a lane's part.
const GAPS_MAX: u64 = limits::LANE_SKIPS_MAX as u64 - 1;

/// The rescue that a saved event belongs to, and its place where it was saved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mark {
    pub rescue: u64,
    pub seq: Seq,
    pub channel: Name,
    /// The checksum of the erasures in that channel, or 0.
    pub erasures: u32,
}

impl Mark {
    pub fn put(&self, event: &mut Event) {
        Mark::take(event);
        let Mark { rescue, seq, channel, erasures } = self;
        let text = format!("{rescue:016x}/{seq}/{erasures}/{channel}");
        event.header.fields.push((FIELD.into(), Value::Text(text)));
    }

    /// Removes an event's mark.
    pub fn take(event: &mut Event) -> Option<Mark> {
        let fields = &mut event.header.fields;
        let at = fields.iter().position(|(name, _)| name == FIELD)?;
        let (_, Value::Text(text)) = fields.remove(at) else { return None };
        let mut parts = text.splitn(4, '/');
        Some(Mark {
            rescue: u64::from_str_radix(parts.next()?, 16).ok()?,
            seq: parts.next()?.parse().ok().filter(|seq| (1..1 << 63).contains(seq))?,
            erasures: parts.next()?.parse().ok()?,
            channel: parts.next()?.parse().ok()?,
        })
    }
}

/// The sequences that one lane of a rescue has.
struct Part {
    first: Seq,
    /// The last one that an earlier run has used or skipped.
    earlier_through: Seq,
    /// The lane has at most this many gaps. Those of earlier runs are taken to be as many as can be.
    gaps: u64,
    /// Whether earlier runs may have left no room for a gap. They may then have gone on in the next lane.
    is_closed: bool,
}

impl Part {
    fn new(first: Seq, earlier_through: Seq) -> Part {
        let earlier_through = earlier_through.max(first - 1);
        let gaps = (earlier_through + 1 - first).div_ceil(2);
        Part { first, earlier_through, gaps, is_closed: gaps >= GAPS_MAX }
    }

    /// Whether `seq` is beyond the end of a closed lane.
    fn lacks(&self, seq: Seq) -> bool {
        self.is_closed && seq > self.earlier_through
    }

    /// Passes over the sequences from `next` until `seq`. Returns the next part if `seq` does not belong to this one.
    fn pass(&mut self, next: Seq, seq: Seq) -> Option<Part> {
        let unused = next.max(self.earlier_through + 1);
        if self.lacks(seq) || (seq > unused && self.gaps >= GAPS_MAX) {
            return Some(Part::new(unused, 0));
        }
        self.gaps += u64::from(seq > unused);
        None
    }
}

/// The input of `pub --rescued`, in runs of consecutive sequences.
pub struct Saved {
    input: Input,
    /// Events that were read, and are not sent yet.
    held: VecDeque<Item>,
    /// That of the first event. `None` if the input was not saved with `--for-rescue`.
    pub mark: Option<Mark>,
    /// Whether the user has named the lane, whose sequences are then not the saved ones.
    has_own_lane: bool,
    part: Part,
    /// The lane's next sequence.
    next: Seq,
}

impl Saved {
    /// Waits for the first events.
    pub async fn begin(mut input: Input, has_own_lane: bool) -> Saved {
        let held = VecDeque::from(input.next(super::CHUNK).await.unwrap_or_default());
        let mark = held.front().and_then(|item| item.mark.clone());
        Saved { input, held, mark, has_own_lane, part: Part::new(1, 0), next: 1 }
    }

    fn rescue(&self) -> Option<u64> {
        self.mark.as_ref().map(|mark| mark.rescue).filter(|_| !self.has_own_lane)
    }

    /// The name of the rescue's current lane. The same events are another rescue for each [`recipient`].
    pub fn lane(&self, recipient: &str) -> Option<Name> {
        let hash = xxh3_64(format!("{}/{recipient}", self.rescue()?).as_bytes());
        Some(Name::rescue_lane(hash, self.part.first))
    }

    /// Takes the publisher of that lane.
    pub fn opened(&mut self, publisher: &Publisher) {
        self.part = Part::new(self.part.first, publisher.earlier_through());
        publisher.skip_to(self.next);
    }

    /// Whether the run has ended before an event that does not continue it.
    pub fn is_at_gap(&self) -> bool {
        self.held.front().is_some_and(|item| !self.continues(item))
    }

    fn continues(&self, item: &Item) -> bool {
        let place = item.mark.as_ref().map(|mark| (mark.rescue, mark.seq));
        self.has_own_lane
            || (place == self.rescue().map(|rescue| (rescue, self.next))
                && !self.part.lacks(self.next))
    }

    /// Takes the lane to the next event's sequence, or returns false if that event needs the next lane. All earlier
    /// events must have their answers.
    pub fn pass_gap(&mut self, publisher: &Publisher) -> Result<bool, Failure> {
        let Some(item) = self.held.front().filter(|_| self.is_at_gap()) else { return Ok(true) };
        let follows = |mark: &&Mark| Some(mark.rescue) == self.rescue() && mark.seq >= self.next;
        let Some(seq) = item.mark.as_ref().filter(follows).map(|mark| mark.seq) else {
            let why = format!("{} was not saved after the event before it", item.position);
            return Err(Failure::usage(why).hint(
                "publish each file of `events ls --for-rescue` by itself, with its lines in their order",
            ));
        };
        if let Some(part) = self.part.pass(self.next, seq) {
            self.part = part;
            return Ok(false);
        }
        self.next = seq;
        publisher.skip_to(seq);
        Ok(true)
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

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    /// The sequences that each lane has accepted, by the first of its part.
    type Lanes = BTreeMap<Seq, BTreeSet<Seq>>;

    /// Runs a rescue of these sequences, and returns those that a lane has as duplicates or accepts.
    fn rescue(lanes: &mut Lanes, seqs: &[Seq]) -> Vec<Seq> {
        let open = |lanes: &Lanes, first| {
            Part::new(first, lanes.get(&first).and_then(BTreeSet::last).copied().unwrap_or(0))
        };
        let (mut part, mut next, mut acked) = (open(lanes, 1), 1, Vec::new());
        for &seq in seqs {
            while let Some(further) = part.pass(next, seq) {
                part = open(lanes, further.first);
            }
            let lane = lanes.entry(part.first).or_default();
            if lane.contains(&seq) || (seq > part.earlier_through && lane.insert(seq)) {
                acked.push(seq);
            }
            next = seq + 1;
        }
        acked
    }

    #[test]
    fn no_lane_gets_more_gaps_than_it_remembers_and_no_event_gets_two_lanes() {
        for seed in 0..20 {
            let mut random = fastrand::Rng::with_seed(seed);
            let share = random.u8(2..10);
            let all = Vec::from_iter((1..100_000).filter(|_| random.u8(..10) < share));
            let mut lanes = Lanes::new();
            for _ in 0..4 {
                let until = random.usize(..all.len());
                assert_eq!(rescue(&mut lanes, &all[..until]), all[..until], "seed {seed}");
            }
            assert_eq!(rescue(&mut lanes, &all), all, "seed {seed}");
            assert_eq!(rescue(&mut lanes, &Vec::from_iter(1..=all[all.len() - 1])), all);
            assert_eq!(Vec::from_iter(lanes.values().flatten().copied()), all, "seed {seed}");
            for lane in lanes.values() {
                let gaps = lane.iter().filter(|seq| !lane.contains(&(**seq - 1))).count();
                assert!(gaps <= limits::LANE_SKIPS_MAX, "seed {seed}: {gaps}");
            }
        }
    }
}
