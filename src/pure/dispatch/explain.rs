//! Answers why a proxy has not delivered an event, from the soft state.

use super::owner::Owner;
use super::proxy::queue::Queue;
use super::proxy::window::State;
use super::{ConsumerKey, Dispatcher, StateView};
use crate::types::{JobReport, OrderKey, ProxyActivity, ProxyId, Seq, Timestamp};

/// What an event, or a whole proxy, waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// The proxy's filter has not evaluated it yet.
    Evaluation,
    /// The repair of this event: its page cannot be read, or the filter cannot read its payload.
    Unreadable(Seq),
    /// Its start time.
    Start(Timestamp),
    /// The settlement of this earlier event of its key.
    Key(Seq),
    /// Its key has as many events in flight as `max_in_flight_per_key`.
    KeyLimit(u32),
    /// So many events of its key wait for a redelivery, which is a key's share of `max_in_flight`.
    KeyRetries(u32),
    /// Its key's `rate_limit_per_key`, until this time. A sealed event's key, and so the time, is not known.
    KeyRate(Option<Timestamp>),
    /// As many keys rest as a proxy can remember.
    RestingKeys,
    /// So many earlier events wait for their keys that the proxy looks no further.
    KeySearch,
    /// The end of a redelivery delay.
    Delay(Timestamp),
    /// The end of the pause of this failed event, which stays in front on an exclusive proxy.
    Pause(Seq),
    /// The proxy or its admin is suspended.
    Resume,
    /// The proxy has too many spent jobs, for which the dead letters have no room.
    LetterRoom,
    /// No consumer is attached or has an event.
    Consumer,
    /// The holder of the exclusive proxy is not attached, or is being replaced.
    Holder,
    /// The proxy has as many unsettled deliveries as its `max_in_flight`.
    InFlightLimit(u32),
    /// Consumers hold as many events as the proxy's `max_running`.
    RunningLimit(u64),
    /// There are consumers, but none has credit or a waiting pull.
    Demand,
    /// The proxy's `rate_limit`: so many events in so many milliseconds.
    RateLimit(u64, u64),
    /// Its batch is full or the `pacing_interval` ends, at this time.
    Pacing(Timestamp),
    /// The events before it in the proxy's order; nothing holds the proxy up.
    Turn,
}

/// The state of a pending event. `C` identifies a consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EventState<C> {
    /// A consumer has it. `consumer` is `None` if that has detached and left its lease behind.
    InFlight {
        consumer: Option<C>,
        since: Timestamp,
        lease_ends: Timestamp,
        delivery: u32,
    },
    /// Its settlement is being committed.
    Settling,
    /// It does not match the proxy's subscription, and will be settled accordingly.
    Excluded,
    Waiting(Wait),
}

/// The delivery state of a durable proxy. `C` identifies a consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explanation<C = String> {
    /// The event asked about, or else the oldest pending one. `None` if it is not pending.
    pub event: Option<(Seq, EventState<C>)>,
    /// Why the proxy would not deliver a new event now. `None` if it would.
    pub blocked: Option<Wait>,
    /// The attached consumers.
    pub consumers: Vec<C>,
    pub pending: u64,
    /// Of the pending events: those at a consumer.
    pub in_flight: u64,
    /// Those that wait for a redelivery delay.
    pub delayed: u64,
    /// Those known to wait for an earlier event of their key, or for its rate.
    pub waiting_for_key: u64,
    /// Those whose start time has not come.
    pub unstarted: u64,
    /// The number of sequences that the filter has still to evaluate.
    pub unevaluated: u64,
    pub activity: ProxyActivity,
    /// The event as a job, if it is one.
    pub job: Option<JobReport>,
    /// The time of the proxy's latest failure, and its reason.
    pub failed_at: Option<Timestamp>,
    pub last_error: Option<String>,
    /// A name that its filter needs, and that no event has had.
    pub lacking_name: Option<String>,
}

impl<C> Explanation<C> {
    /// Removes the names of workers and the reasons of failures.
    pub fn hide_users_text(&mut self) {
        self.last_error = None;
        if let Some(job) = &mut self.job {
            job.worker = None;
            job.last_error = None;
        }
        if let Some((_, EventState::InFlight { consumer, .. })) = &mut self.event {
            *consumer = None;
        }
    }

    /// The same with consumers identified by `name`. Those without a name have detached.
    pub fn named<D>(self, name: impl Fn(&C) -> Option<D>) -> Explanation<D> {
        let state = |state| match state {
            EventState::InFlight { consumer, since, lease_ends, delivery } => {
                let consumer = consumer.as_ref().and_then(&name);
                EventState::InFlight { consumer, since, lease_ends, delivery }
            }
            EventState::Settling => EventState::Settling,
            EventState::Excluded => EventState::Excluded,
            EventState::Waiting(wait) => EventState::Waiting(wait),
        };
        Explanation {
            event: self.event.map(|(seq, found)| (seq, state(found))),
            blocked: self.blocked,
            consumers: self.consumers.iter().filter_map(&name).collect(),
            pending: self.pending,
            in_flight: self.in_flight,
            delayed: self.delayed,
            waiting_for_key: self.waiting_for_key,
            unstarted: self.unstarted,
            unevaluated: self.unevaluated,
            activity: self.activity,
            job: self.job,
            failed_at: self.failed_at,
            last_error: self.last_error,
            lacking_name: self.lacking_name,
        }
    }
}

impl Dispatcher {
    /// Explains a proxy and one of its events. `None` if there is no such proxy.
    pub fn explain(
        &mut self,
        view: &impl StateView,
        proxy: ProxyId,
        seq: Option<Seq>,
        now: Timestamp,
    ) -> Option<Explanation<ConsumerKey>> {
        let definition = view.proxy(proxy)?;
        let channel = definition.channel;
        self.refresh_for_report(view, channel, now);
        self.failure_counts.adopt_text(view, proxy);
        let activity = self.activity(view, proxy, now)?;
        let index = self.indexes.get_mut(&channel)?;
        if let Some(queue) = self.queues.get_mut(&proxy).filter(|queue| queue.filter.is_some()) {
            queue.take_filter_results(view, index);
            self.run_queue.wake(Owner::Proxy(proxy));
        }
        let idle = Queue::new(proxy, definition, self.tenure, true, self.slice);
        let queue = self.queues.get(&proxy).unwrap_or(&idle);
        let has_demand = queue.receivers().any(|consumer| self.consumers.wants(consumer));
        let blocked = queue.blocked(has_demand);
        let seq = seq.or_else(|| view.next_unsettled(proxy, 0));
        let event = seq.filter(|seq| view.is_pending(proxy, *seq)).map(|seq| {
            let is_wanted = view.slot(channel, seq).is_none_or(|slot| queue.wants(index, &slot));
            match queue.state_of(view, (seq, is_wanted), blocked, now) {
                EventState::Waiting(_) if index.pages.unreadable.contains(seq) => {
                    (seq, EventState::Waiting(Wait::Unreadable(seq)))
                }
                state => (seq, state),
            }
        });
        let unevaluated = view.next_unsettled(proxy, queue.watermark());
        let mut inherited = self.inherited_retries(view, proxy);
        inherited.retain(|seq| view.delay(proxy, *seq).is_some_and(|delay| delay.until > now));
        let delayed =
            queue.window.iter().filter(|entry| matches!(entry.state, State::Delayed { .. }));
        let failures = self.failed_attempts(proxy);
        Some(Explanation {
            activity,
            job: seq.and_then(|seq| self.job(view, proxy, seq, now)),
            failed_at: failures.map(|failures| failures.latest_at),
            last_error: failures.map(|failures| failures.latest.to_string()),
            lacking_name: self.lacking_name(view, proxy).map(String::from),
            event,
            blocked,
            consumers: queue.attached().collect(),
            pending: view.pending(proxy),
            in_flight: activity.running,
            delayed: (delayed.count() + inherited.len()) as u64,
            waiting_for_key: queue.key_order.blocked() as u64,
            unstarted: activity.delayed,
            unevaluated: unevaluated.zip(view.next_seq(channel)).map_or(0, |(from, to)| to - from),
        })
    }
}

impl Queue {
    /// A worker that pulls need not be attached while it works.
    fn wait_for_worker(&self) -> Wait {
        if self.attached.is_empty() && self.in_flight() == 0 {
            Wait::Consumer
        } else {
            Wait::Demand
        }
    }

    /// The first obstacle to a new delivery.
    fn blocked(&self, has_demand: bool) -> Option<Wait> {
        let service = &self.definition.service;
        let stalled = self.filter.as_ref().filter(|filter| filter.is_stalled);
        let is_full = self.is_window_full() || self.in_flight() >= u64::from(service.max_in_flight);
        let obstacles = [
            self.definition.is_suspended.then_some(Wait::Resume),
            self.definition.awaits_letter_room.then_some(Wait::LetterRoom),
            stalled.map(|filter| Wait::Unreadable(filter.watermark)),
            self.awaited_pause().map(Wait::Pause),
            is_full.then_some(Wait::InFlightLimit(service.max_in_flight)),
            (self.running_room() == 0).then_some(Wait::RunningLimit(service.max_running)),
            self.attached.is_empty().then(|| self.wait_for_worker()),
            (self.is_halted() || self.receivers().next().is_none()).then_some(Wait::Holder),
            (!has_demand).then_some(Wait::Demand),
            self.key_order.rests.is_full().then_some(Wait::RestingKeys),
            self.rate.next_due().map(|_| Wait::RateLimit(service.rate, service.rate_period_ms)),
            self.pacing.next_due().map(Wait::Pacing),
            (self.key_order.is_full() && !self.key_order.has_open_key()).then_some(Wait::KeySearch),
        ];
        obstacles.into_iter().flatten().next()
    }

    /// The wait of an event whose key rests. Without its `key`, that is known only if no key is open.
    fn wait_for_rate(&self, seq: Seq, key: Option<OrderKey>, now: Timestamp) -> Option<Wait> {
        let keys = &self.key_order;
        let Some(key) = key else {
            let rests = keys.waits(seq) && !keys.has_open_key() && !keys.rests.is_empty();
            return rests.then_some(Wait::KeyRate(None));
        };
        self.rest_end(key).filter(|end| *end > now).map(|end| Wait::KeyRate(Some(end)))
    }

    /// The state of a pending event. Its own obstacles come before those of the proxy.
    fn state_of(
        &self,
        view: &impl StateView,
        (seq, is_wanted): (Seq, bool),
        blocked: Option<Wait>,
        now: Timestamp,
    ) -> EventState<ConsumerKey> {
        let (service, entry) = (&self.definition.service, self.window.get(seq));
        let delay = match entry.map(|entry| (entry.state, entry.delivery)) {
            Some((State::InFlight { consumer, since, due }, delivery)) => {
                let consumer = Some(consumer);
                return EventState::InFlight { consumer, since, lease_ends: due, delivery };
            }
            Some((State::Delayed { until }, _)) => Some(until),
            Some(_) => None,
            None => view.delay(self.id, seq).map(|delay| delay.until),
        };
        if !is_wanted || self.is_excluded(seq) {
            return EventState::Excluded;
        }
        if self.settling.contains(seq) {
            return EventState::Settling;
        }
        let slot = view.slot(self.definition.channel, seq);
        let start = slot.map(|slot| slot.start).filter(|_| service.start_time_supported);
        let key = slot.map(|slot| slot.order_key);
        let filter = self.filter.as_ref().filter(|filter| seq >= filter.watermark);
        let blocked = match blocked {
            // Neither stops an event that is evaluated, or that is already in the window.
            Some(Wait::Unreadable(_)) => self.attached.is_empty().then(|| self.wait_for_worker()),
            Some(Wait::InFlightLimit(_)) if entry.is_some() => Some(self.wait_for_worker()),
            other => other,
        };
        let is_beyond_search =
            self.key_order.is_full() && entry.is_none() && !self.key_order.waits(seq);
        let obstacles = [
            filter.filter(|f| f.is_stalled).map(|filter| Wait::Unreadable(filter.watermark)),
            self.definition.awaits_letter_room.then_some(Wait::LetterRoom),
            filter.map(|_| Wait::Evaluation),
            start.filter(|start| *start > now).map(Wait::Start),
            delay.filter(|until| *until > now).map(Wait::Delay),
            key.and_then(|key| self.key_order.obstacle(seq, key, entry.is_some())),
            self.wait_for_rate(seq, key, now),
            is_beyond_search.then_some(Wait::KeySearch),
            blocked.filter(|wait| *wait != Wait::KeySearch),
        ];
        EventState::Waiting(obstacles.into_iter().flatten().next().unwrap_or(Wait::Turn))
    }
}
