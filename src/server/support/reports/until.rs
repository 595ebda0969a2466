//! Finds out when a reader has reached its end, for `sub --until` and the parameter `until`.
//!
//! A reader is not told of every event that it does not get, such as one that its filter excludes. So
//! when nothing arrives, it asks the leader whether any event up to the end is still to come.

use std::time::Duration;

use super::unreadable_event;
use crate::client::{AdminClient, AdminError, Delivery, SubscribeOptions};
use crate::support::event_times::now_ms;
use crate::transport::Network;
use crate::types::parse::End;
use crate::types::{
    JobQuery, JobState, Name, QosKey, Rejection, Seq, SeqRange, SeqRanges, Side, Start, limits,
};
use crate::wire::admin::{EventPage, EventQuery, RetainedEvent, Target, UnreadableEvent};

/// The silence after which a reader asks. It doubles up to [`PAUSE_MAX`] while nothing arrives.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// The events of one answer.
const PAGE_EVENTS: u64 = 16;

/// An end that means the same whenever it is asked for.
#[derive(Debug, Clone, Copy)]
enum Bound {
    /// The last sequence to read.
    Seq(Seq),
    /// A time that has not come yet, in milliseconds since the Unix epoch.
    Time(u64),
}

/// The end of one reader, and how near it is.
pub struct Until {
    admin: AdminClient<Network>,
    channel: Name,
    bound: Bound,
    /// Selects the events that the reader may still get.
    rest: EventQuery,
    /// The events that a durable consumer has had. They are pending until they are acknowledged.
    received: SeqRanges,
    /// Whether the reader has come to the last event, or to a later one.
    has_met_end: bool,
    /// The timeout of events without their own, or 0.
    timeout_ms: u64,
    /// Where the history began when the reader did.
    history_start: Seq,
    /// The event that the reader waits for, if it cannot be read.
    unreadable: Option<UnreadableEvent>,
    pause: Duration,
}

impl Until {
    /// Resolves the end of a reader that has attached with `options`, to `proxy` if it has one.
    pub async fn resolve(
        admin: AdminClient<Network>,
        channel: &Name,
        end: End,
        options: &SubscribeOptions,
        proxy: Option<Name>,
    ) -> Result<Until, AdminError> {
        let mut rest = EventQuery::default();
        rest.max = Some(PAGE_EVENTS);
        let mut timeout_ms = 0;
        if proxy.is_none() {
            rest.from = options.from.or_new();
            rest.types = options.types.iter().cloned().collect();
            rest.filter = options.types.filter().map(String::from);
            // A user with only the right `read` may not see the channel's properties.
            timeout_ms = shortest_timeout(&admin, channel).await.unwrap_or(0);
        }
        rest.proxy = proxy;
        let mut until = Until {
            admin,
            channel: channel.clone(),
            bound: Bound::Seq(0),
            rest,
            received: SeqRanges::new(),
            has_met_end: false,
            timeout_ms,
            history_start: 0,
            unreadable: None,
            pause: PAUSE_MIN,
        };
        let present = until.locate(Start::New).await?;
        until.history_start = present.history_start.unwrap_or(present.end);
        until.bound = match end {
            End::Seq(seq) => Bound::Seq(seq),
            End::Time(ms) => until.bound_of_time(ms).await?,
            End::Now => Bound::Seq(present.end.saturating_sub(1)),
            End::Last(count) => {
                let page = until.locate(Start::last(count)).await?;
                Bound::Seq(page.next.min(page.end.saturating_sub(1)))
            }
        };
        Ok(until)
    }

    /// The end as a position, with which a reader that resumes gets the same end.
    pub fn position(&self) -> String {
        match self.bound {
            Bound::Seq(seq) => format!("seq:{seq}"),
            Bound::Time(ms) => format!("time:{ms}"),
        }
    }

    /// The last sequence to read, as far as it is known.
    pub fn last_seq(&self) -> Seq {
        match self.bound {
            Bound::Seq(seq) => seq,
            Bound::Time(_) => Seq::MAX,
        }
    }

    /// Records a delivery, and returns whether it lies before the end.
    pub fn admits(&mut self, delivery: &Delivery) -> bool {
        let is_before = match self.bound {
            Bound::Seq(last) => delivery.seq <= last,
            Bound::Time(ms) => delivery.accepted.0 / 1000 <= ms,
        };
        self.has_met_end |= !is_before || delivery.seq == self.last_seq();
        self.pause = PAUSE_MIN;
        if is_before && self.rest.proxy.is_some() {
            self.received.insert(delivery.seq);
        }
        is_before
    }

    /// Whether the reader has come to the last event, or to a later one. A proxy may still have
    /// earlier ones.
    pub fn has_met_end(&self) -> bool {
        self.has_met_end
    }

    /// Whether a gap has events that the reader should have got. Those that had left the history before it
    /// began do not count.
    pub async fn is_loss(&self, gap: SeqRange) -> Result<bool, AdminError> {
        let last = gap.last.min(self.last_seq());
        if gap.first > last || last >= self.history_start {
            return Ok(gap.first <= last);
        }
        let page = self.locate(Start::Seq(gap.first)).await?;
        Ok(page.unreadable.first().map_or(page.next, |event| event.seq) <= last)
    }

    /// The silence after which to call [`Until::is_reached`].
    pub fn pause(&self) -> Duration {
        self.pause
    }

    /// Whether no event before the end is still to come. `position` is that of a plain subscriber.
    /// While the cluster does not answer, the end is not reached. It fails if a proxy has nothing
    /// more to deliver, and still has an event that cannot be read.
    pub async fn is_reached(&mut self, position: Option<Seq>) -> Result<bool, Rejection> {
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        self.unreadable = None;
        if self.rest.proxy.is_none() {
            if self.has_met_end || position.is_some_and(|seen| seen >= self.last_seq()) {
                return Ok(true);
            }
            match (position, self.rest.from) {
                (Some(seen), Start::Seq(from))
                    if from > seen && self.rest.from.last_count().is_none() => {}
                (Some(seen), _) => self.rest.from = Start::Seq(seen.saturating_add(1)),
                // Such a start has moved since the reader attached.
                (None, from) if from == Start::New || from.last_count().is_some() => {
                    return Ok(false);
                }
                (None, _) => {}
            }
        }
        let is_empty = self.is_rest_empty().await;
        // A plain subscriber waits, or gets a gap.
        if let Some(obstacle) = self.obstacle()
            && self.rest.proxy.is_some()
            && self.pause == PAUSE_MAX
        {
            return Err(obstacle);
        }
        match is_empty {
            Err(AdminError::Refused(rejection)) if !rejection.code.retryable() => Err(rejection),
            answer => Ok(answer.unwrap_or(false)),
        }
    }

    /// The error for the next event, if [`Until::is_reached`] has just found that it cannot be read.
    pub fn obstacle(&self) -> Option<Rejection> {
        self.unreadable.as_ref().map(|event| unreadable_event(&self.channel, event))
    }

    async fn is_rest_empty(&mut self) -> Result<bool, AdminError> {
        if let Bound::Time(ms) = self.bound
            && (self.has_met_end || now_ms() > ms)
        {
            self.bound = self.bound_of_time(ms).await?;
        }
        let Bound::Seq(last) = self.bound else { return Ok(false) };
        self.rest.end = Some(last.saturating_add(1));
        loop {
            let page = self.admin.events(&self.channel, &self.rest).await?.value;
            let awaited =
                page.events.iter().find(|event| self.awaits(event)).map(|event| event.seq);
            let unreadable = page.unreadable.first();
            if let Some(first) = awaited.into_iter().chain(unreadable.map(|event| event.seq)).min()
            {
                self.unreadable = unreadable.filter(|event| event.seq == first).cloned();
                self.rest.from = Start::Seq(first);
                if self.unreadable.is_none() && self.pass_spent_jobs(first).await {
                    continue;
                }
                return Ok(false);
            }
            let next = self.received.around(page.next).map_or(page.next, |run| run.last + 1);
            self.rest.from = Start::Seq(next);
            if next >= page.end {
                return Ok(page.end > last);
            }
        }
    }

    /// Counts the proxy's spent jobs from `first` on as received, because they are pending but never come.
    /// Returns whether `first` is one.
    async fn pass_spent_jobs(&mut self, first: Seq) -> bool {
        let Some(proxy) = &self.rest.proxy else { return false };
        let mut query = JobQuery::default();
        (query.from, query.max) = (first, 1);
        // A node of protocol 18 does not know the state, and has no such jobs.
        let page = self.admin.jobs(&self.channel, proxy, query).await;
        if !page.is_ok_and(|page| page.value.activity.spent > 0) {
            return false;
        }
        (query.state, query.max) = (Some(JobState::Spent), limits::JOBS_PER_REQUEST_MAX);
        let Ok(page) = self.admin.jobs(&self.channel, proxy, query).await else { return false };
        page.value.jobs.iter().for_each(|job| self.received.insert(job.seq));
        self.received.contains(first)
    }

    /// Whether the reader waits for an event: not if it has had it, if the event's start time is
    /// still to come, or if it has expired. A plain subscriber gets no replay of a dead letter.
    fn awaits(&self, event: &RetainedEvent) -> bool {
        if event.replay_of.is_some() && self.rest.proxy.is_none() {
            return false;
        }
        let (qos, now) = (event.event.qos(), now_ms());
        let age_ms = now.saturating_sub(event.accepted_us / 1000);
        let timeout_ms = if qos.timeout_ms > 0 { qos.timeout_ms.into() } else { self.timeout_ms };
        let has_expired = (1..=now).contains(&qos.stop_ms) || (1..=age_ms).contains(&timeout_ms);
        !self.received.contains(event.seq) && qos.start_ms <= now && !has_expired
    }

    /// The sequence at which a time ends, once that is known.
    async fn bound_of_time(&self, ms: u64) -> Result<Bound, AdminError> {
        let is_past = now_ms() > ms;
        let page = self.locate(Start::Time(ms.saturating_add(1))).await?;
        let is_known = is_past || page.next < page.end;
        Ok(if is_known { Bound::Seq(page.next.saturating_sub(1)) } else { Bound::Time(ms) })
    }

    /// A page without events, whose `next` is the first event from a position on.
    async fn locate(&self, from: Start) -> Result<EventPage, AdminError> {
        let mut query = EventQuery::default();
        (query.from, query.max) = (from, Some(0));
        Ok(self.admin.events(&self.channel, &query).await?.value)
    }
}

/// The shortest `timeout` of a channel and its supplier admins, or 0. An event does not say which of
/// them it has inherited.
async fn shortest_timeout(admin: &AdminClient<Network>, channel: &Name) -> Result<u64, AdminError> {
    let own = admin.qos_values(&Target::Channel { channel: channel.clone() }).await?.value.qos;
    let admins = admin.admins(channel).await?.value.admins;
    let levels = admins.iter().filter(|admin| admin.side == Side::Supplier).map(|admin| &admin.qos);
    let timeouts = levels.chain([&own]).map(|qos| QosKey::TIMEOUT.resolve(&[qos]).unsigned_abs());
    Ok(timeouts.filter(|ms| *ms > 0).min().unwrap_or(0))
}
