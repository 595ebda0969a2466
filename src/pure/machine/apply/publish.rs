//! The publish command: checks the lane, removes duplicates and appends events within the channel's
//! limits.

use std::sync::Arc;

use super::erase::job_erased;
use super::lanes::fenced;
use super::restricted_lanes::{accept_again, added};
use super::step::Answer;
use super::subjects::subjects_full;
use crate::machine::block::Lengths;
use crate::machine::channel::slot::ExceededLimit;
use crate::machine::channel::subjects::Proxies;
use crate::machine::lane::seq_after;
use crate::machine::quotas::Ceiling;
use crate::machine::rejections::{channel_full, unknown_channel, unknown_lane};
use crate::machine::{Channel, Lane, Machine, Publish, PublishRun, Published, Reply, TimeOffset};
use crate::planted::{Bug, planted};
use crate::types::{
    Code, EventBytes, LaneQos, PayloadKey, QosKey, Rejection, Route, Seq, Timestamp,
    first_proxy_hint,
};

crate::machine::commands! { |machine, place|
    Publish(publish) => {
        run: machine.publish(place.payload_key(), publish),
        since: 0, size: About(publish.events.len()), page: None, protection: Ok(()), removes: None,
        stores: [Events(*publish)], best_effort: Some(Target::Channel(publish.channel)),
    }
}

impl Machine {
    /// Answers `Published` once the lane is known and not fenced, even if nothing was accepted.
    pub(super) fn publish(&mut self, key: PayloadKey, publish: &Publish) -> Answer {
        let offset = self.time_offset();
        let backlogs = self.bridged_backlogs(publish);
        let only = self.only_proxy(publish)?;
        let of_erased_jobs = self.of_erased_jobs(publish);
        let channel = self.channels.get_mut(&publish.channel).ok_or_else(unknown_channel)?;
        if channel.admission.best_effort && !self.is_transient {
            let message = format!(
                "events of best-effort channel '{}' are not written to the log",
                channel.name()
            );
            return Err(Rejection::new(Code::NotAllowed, message));
        }
        let lane =
            self.lanes.get_mut(&publish.lane).filter(|lane| lane.channel() == publish.channel);
        let lane = lane.ok_or_else(unknown_lane)?;
        if publish.epoch != lane.epoch() {
            return Err(fenced(lane, publish.epoch));
        }
        if publish.first_sequence == 0
            || publish.first_sequence.checked_add(u64::from(publish.count)).is_none()
        {
            return Err(Rejection::new(
                Code::BadRequest,
                "lane sequences count from 1 to 2^64 - 2",
            ));
        }
        let supply = Machine::lane_qos(channel, lane);
        let mut answer = Published::default();
        let repeated = repeat(lane, publish, &mut answer);
        let lane = Arc::make_mut(lane);
        lane.last_used = self.stamp;
        if answer.refused.is_none() && repeated < publish.count {
            let key = PayloadKey { position: key.position.saturating_add(repeated), ..key };
            let place = (key, self.stamp);
            let channel = Arc::make_mut(channel);
            let ceiling = self.quota_accounts.ceiling(publish.channel, &backlogs);
            accept(
                lane,
                channel,
                (publish, only.is_some(), &of_erased_jobs),
                repeated,
                (place, supply),
                (offset, ceiling, &self.proxies),
                &mut answer,
            );
            if answer.runs.iter().any(|run| !run.duplicate) {
                self.touched.insert(publish.channel);
                if channel.has_cancelled() {
                    self.skip_cancelled(publish.channel);
                }
                self.skip_loops(publish, &answer);
                if only.is_some() {
                    self.settle_replayed(publish.channel, only, &added(&answer));
                }
            }
        }
        Ok(Reply::Published(answer))
    }
}

/// Whether any event of the publish carries a dedup key or a route, or has times that are refused.
fn needs_checks(publish: &Publish, channel: &Channel, offset: TimeOffset, now: Timestamp) -> bool {
    let mut events =
        Lengths::of(&publish.events).filter_map(|(start, _)| publish.events.get(start..));
    events.any(|event| {
        EventBytes::tells_repeats(event) || channel.check_times(event, offset, now).is_err()
    })
}

/// Appends events one by one, deduplicating across lanes. A duplicate by key or subject is answered with the
/// original's sequence, a duplicate by route with 0.
fn accept_once<'a>(
    lane: &mut Lane,
    channel: &mut Channel,
    ((key, now), supply): ((PayloadKey, Timestamp), &LaneQos),
    (offset, ceiling, proxies): (TimeOffset, Ceiling<'_>, &Proxies),
    events: impl Iterator<Item = (u32, &'a [u8])>,
    answer: &mut Published,
) {
    for (i, (size, event)) in (0..).zip(events) {
        let route = Route::read(event);
        let mut crossed = route.as_ref().is_some_and(|route| channel.crossed(route));
        if planted(Bug::CrossedTwice) {
            crossed = false;
        }
        let seen = match if crossed { Ok(Some(0)) } else { channel.check_event(event, offset, now) }
        {
            Ok(seen) => seen.or_else(|| channel.pending_of_subject(event, proxies, now)),
            Err(refusal) => {
                // This tells the client that only this event is concerned.
                answer.refused =
                    Some(Rejection { expected: Some(lane.next_sequence()), ..refusal });
                return;
            }
        };
        let seq = match seen {
            Some(seq) => seq,
            None => {
                if let Err(refusal) = ceiling.check(channel) {
                    answer.refused = Some(refusal);
                    return;
                }
                let seq = channel.next_seq();
                let place = PayloadKey { position: key.position.saturating_add(i), ..key };
                let one = std::iter::once((size, event));
                if planted(Bug::TakenUnaccepted)
                    && let Some(route) = &route
                {
                    channel.cross(route, now);
                }
                let extra_limits = route.as_ref().map_or(0, |route| route.path.len());
                if let (_, Some(exceeded)) =
                    channel.append((place, now), (supply, extra_limits), offset, one)
                {
                    let mut rejection = limit_rejection(channel, exceeded);
                    if matches!(exceeded, ExceededLimit::Subjects | ExceededLimit::KeptBytes) {
                        // This tells the client that only this event is concerned.
                        rejection.expected = Some(lane.next_sequence());
                    }
                    answer.refused = Some(rejection);
                    return;
                }
                channel.remember(event, seq, now);
                seq
            }
        };
        if let Some(route) = route {
            channel.cross(&route, now);
        }
        push_run(&mut answer.runs, lane.next_sequence(), seq, seen.is_some());
        lane.accepted(1, seq);
    }
}

/// Adds the answer to one event.
fn push_run(runs: &mut Vec<PublishRun>, sequence: u64, seq: Seq, duplicate: bool) {
    if let Some(run) = runs.last_mut()
        && run.duplicate == duplicate
        && seq_after(run.first_seq, u64::from(run.count)) == seq
        && run.first_sequence + u64::from(run.count) == sequence
    {
        run.count += 1;
        return;
    }
    runs.push(PublishRun { first_sequence: sequence, count: 1, first_seq: seq, duplicate });
}

/// Answers the part of the publish that the lane is already past; returns how many events.
fn repeat(lane: &Lane, publish: &Publish, answer: &mut Published) -> u32 {
    let past = lane.next_sequence().saturating_sub(publish.first_sequence);
    let repeated = past.min(u64::from(publish.count)) as u32;
    if repeated > 0 {
        lane.repeat(publish.first_sequence, repeated, answer);
    }
    repeated
}

/// Appends the events after the first `repeated` ones, as far as lane and channel allow.
fn accept(
    lane: &mut Lane,
    channel: &mut Channel,
    (publish, is_restricted, of_erased_jobs): (&Publish, bool, &[u64]),
    repeated: u32,
    (place, supply): ((PayloadKey, Timestamp), Result<LaneQos, Rejection>),
    (offset, ceiling, proxies): (TimeOffset, Ceiling<'_>, &Proxies),
    answer: &mut Published,
) {
    let first = publish.first_sequence + u64::from(repeated);
    if first != lane.next_sequence() {
        answer.refused = Some(Rejection::out_of_sequence(first, lane.next_sequence()));
        return;
    }
    let supply = match supply {
        Ok(supply) => supply,
        Err(suspended) => {
            answer.refused = Some(suspended);
            return;
        }
    };
    let offered = publish.count - repeated;
    let mut lengths = Lengths::of(&publish.events);
    for _ in 0..repeated {
        lengths.next();
    }
    let mut events = lengths.take(offered as usize).map(|(start, length)| {
        (length, publish.events.get(start..start + length as usize).unwrap_or_default())
    });
    if is_restricted {
        let limits = (offset, ceiling);
        return accept_again(lane, channel, (place, &supply), limits, &mut events, answer);
    }
    let may_reach_quota = ceiling.room(channel) < publish.events.len() as u64;
    if may_reach_quota
        || channel.tracks_subjects()
        || needs_checks(publish, channel, offset, place.1)
    {
        let context = (offset, ceiling, proxies);
        let late = of_erased_jobs.iter().find_map(|at| at.checked_sub(repeated.into()));
        let before = events.take(late.unwrap_or(offered.into()) as usize);
        accept_once(lane, channel, (place, &supply), context, before, answer);
        if late.is_some() && answer.refused.is_none() {
            // This tells the client that only this event is concerned.
            answer.refused =
                Some(Rejection { expected: Some(lane.next_sequence()), ..job_erased() });
        }
        return;
    }
    let first_seq = channel.next_seq();
    let (count, exceeded) = channel.append(place, (&supply, 0), offset, events);
    if count > 0 {
        lane.accepted(count, first_seq);
        let run =
            PublishRun { first_sequence: first, count: count as u32, first_seq, duplicate: false };
        answer.runs.push(run);
    }
    answer.refused = exceeded.map(|exceeded| limit_rejection(channel, exceeded));
}

/// The rejection for an exceeded channel limit.
pub(super) fn limit_rejection(channel: &Channel, exceeded: ExceededLimit) -> Rejection {
    match exceeded {
        ExceededLimit::Room if channel.queued().events == 0 => {
            let (name, max) = (channel.name(), channel.admission().max_queue_bytes);
            let message = format!("channel '{name}' takes {max} bytes at most (max_queue_bytes)");
            Rejection::new(Code::EventTooLarge, message)
                .hint("the publish would not fit even if all consumers had caught up")
        }
        ExceededLimit::Room => channel_full(channel),
        ExceededLimit::Subjects if channel.holds_unclaimed() => {
            subjects_full(channel, QosKey::MAX_SUBJECTS, channel.subject_limit().events)
                .hint(first_proxy_hint(channel.name()))
        }
        ExceededLimit::Subjects => {
            subjects_full(channel, QosKey::MAX_SUBJECTS, channel.subject_limit().events)
        }
        ExceededLimit::KeptBytes => {
            subjects_full(channel, QosKey::KEEP_LAST_BYTES, channel.subject_limit().bytes)
        }
        ExceededLimit::Types => {
            let (name, types) = (channel.name(), channel.offered_types().count());
            let message =
                format!("the events of channel '{name}' have {types} types, which is the limit");
            Rejection::new(Code::TooManyTypes, message).hint(channel.types_hint())
        }
    }
}
