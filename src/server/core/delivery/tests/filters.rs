//! Filters, with the real machine and evaluator: jobs and proposals end when the test says so.

use std::collections::BTreeMap;

use futures::FutureExt;

use super::*;
use crate::core::delivery::filter_job;
use crate::core::dispatch::{EventState, FilterJob, Wait};
use crate::types::{Event, QosKey, Subscription, Value};
use crate::wire::EventsBlockBuilder;

mod many;
mod property;

/// A rig that keeps jobs and proposals until they are asked for.
struct Filtering {
    rig: Rig,
    jobs: Vec<FilterJob>,
    proposals: Vec<(Command, u64)>,
    /// Session, sequence and delivery number.
    delivered: Vec<(u64, Seq, u32)>,
    messages: Vec<ServerMessage>,
}

/// An event with the field `n`, or without it.
fn event(n: Option<i64>) -> Event {
    let mut event = Event::of_body("x");
    event.header.fields.extend(n.map(|n| ("n".to_string(), Value::Int(n))));
    event
}

fn numbered(numbers: impl IntoIterator<Item = i64>) -> Vec<Event> {
    numbers.into_iter().map(|n| event(Some(n))).collect()
}

fn subscription(filter: &str) -> Subscription {
    Subscription::default().with_filter(Some(filter))
}

impl Filtering {
    fn new() -> Filtering {
        let (jobs, proposals) = (Vec::new(), Vec::new());
        Filtering { rig: Rig::new(), jobs, proposals, delivered: Vec::new(), messages: Vec::new() }
    }

    /// Applies a command that changes the default channel.
    fn apply(&mut self, command: Command) -> Reply {
        let reply = self.rig.cluster.apply(command);
        self.rig.driver.changed(&[self.rig.cluster.read(default_channel)].into());
        reply
    }

    fn proxy(&mut self, name: &str, filter: &str, qos: Qos) -> ProxyId {
        let (channel, name) = (self.rig.cluster.read(default_channel), Name::new(name).unwrap());
        let (start, types) = (Start::All, subscription(filter));
        match self.apply(Command::CreateProxy { channel, name, start, admin: None, qos, types }) {
            Reply::ProxyReady { proxy, .. } => proxy,
            other => panic!("{other:?}"),
        }
    }

    fn set_filter(&mut self, proxy: ProxyId, filter: Option<&str>) {
        let (target, filter) = (Target::Proxy(proxy), filter.map(String::from));
        assert!(matches!(self.apply(Command::SetFilter { target, filter }), Reply::Changed { .. }));
    }

    fn publish(&mut self, events: &[Event]) {
        if self.rig.lane.is_none() {
            self.rig.publish(&[]);
        }
        let (channel, (lane, epoch)) =
            (self.rig.cluster.read(default_channel), self.rig.lane.unwrap());
        let mut block = EventsBlockBuilder::new();
        events.iter().for_each(|event| block.push(&event.encode().unwrap()));
        let (first_sequence, count) = (self.rig.sequence + 1, events.len() as u32);
        self.rig.sequence += u64::from(count);
        let events = block.finish().into_bytes();
        self.apply(Command::Publish(Publish {
            channel,
            lane,
            epoch,
            first_sequence,
            count,
            events,
        }));
    }

    /// Polls until the driver has nothing to do at once.
    fn poll(&mut self) {
        for _ in 0..1000 {
            for output in self.rig.poll() {
                match output {
                    Output::Send { message, .. } => self.messages.push(message),
                    Output::Deliver { session, heads } => {
                        let events = heads.events.iter();
                        self.delivered.extend(events.map(|d| (session.0, d.seq, d.delivery)));
                    }
                    Output::Propose { command, token, .. } => self.proposals.push((command, token)),
                }
            }
            self.jobs.extend(self.rig.driver.take_filter_jobs());
            if self.rig.driver.next_wakeup().is_none_or(|due| due > self.rig.cluster.now()) {
                return;
            }
        }
        panic!("it spins");
    }

    fn run_job(&mut self, index: usize) {
        let (cluster, job) = (&self.rig.cluster, self.jobs.remove(index));
        let result = filter_job::run(cluster.clone(), cluster.time(), job).now_or_never().unwrap();
        cluster.read_pair(|state| self.rig.driver.evaluated(&state, result, cluster.now()));
    }

    fn commit(&mut self) {
        let (command, token) = self.proposals.remove(0);
        let reply = self.apply(command);
        self.rig.end(token, Ok(reply));
    }

    /// Runs jobs and commits proposals until there are none.
    fn run(&mut self) {
        for _ in 0..10_000 {
            self.poll();
            match (self.jobs.is_empty(), self.proposals.is_empty()) {
                (true, true) => return,
                (false, _) => self.run_job(0),
                _ => self.commit(),
            }
        }
        panic!("it spins");
    }

    /// Runs, lets `millis` pass, and runs again.
    fn run_for(&mut self, millis: u64) {
        self.run();
        self.rig.cluster.time().advance(millis);
        self.run();
    }

    /// Starts another tenure, in which all soft state is lost.
    fn fail_over(&mut self) {
        self.rig.cluster.begin_tenure();
        self.rig.driver = Driver::new(self.rig.cluster.tenure().unwrap(), 1, false);
        self.jobs.clear();
        self.proposals.clear();
    }

    fn take_delivered(&mut self) -> Vec<Seq> {
        self.delivered.drain(..).map(|(_, seq, _)| seq).collect()
    }

    fn count(&self, proxy: ProxyId, outcome: Outcome) -> u64 {
        self.rig.cluster.read(|machine| machine.proxy(proxy).unwrap().counts().get(outcome))
    }

    fn is_pending(&self, proxy: ProxyId, seq: Seq) -> bool {
        self.rig.cluster.read(|machine| machine.is_pending(proxy, seq))
    }

    fn state(&mut self, proxy: ProxyId, seq: Seq) -> EventState<SessionId> {
        let Rig { cluster, driver, .. } = &mut self.rig;
        let found =
            cluster.read_pair(|state| driver.explain(&state, proxy, Some(seq), cluster.now()));
        found.unwrap().event.unwrap().1
    }
}

#[test]
fn nothing_is_delivered_or_filtered_until_it_is_evaluated() {
    let mut rig = Filtering::new();
    let proxy = rig.proxy("p", "n > 1", Qos::default());
    rig.rig.attach(1, Attachment::Durable(proxy), PUSH);
    rig.publish(&numbered([1, 2, 0, 3]));
    rig.poll();
    rig.rig.cluster.time().advance(60_000);
    rig.poll();
    assert_eq!((rig.jobs.len(), rig.proposals.len(), rig.delivered.len()), (1, 0, 0));
    assert_eq!(rig.state(proxy, 2), EventState::Waiting(Wait::Evaluation));

    rig.run_for(limits::FILTER_PAUSE_MS);
    assert_eq!((rig.take_delivered(), rig.count(proxy, Outcome::Filtered)), (vec![2, 4], 2));
}

#[test]
fn results_of_an_earlier_filter_count_for_nothing() {
    let mut rig = Filtering::new();
    let proxy = rig.proxy("p", "n = 1", Qos::default());
    rig.publish(&numbered([1, 2]));
    rig.run();
    rig.rig.cluster.time().advance(limits::FILTER_PAUSE_MS);
    rig.publish(&numbered([1, 2]));
    rig.poll();
    assert_eq!((rig.jobs.len(), rig.proposals.len()), (1, 1));

    rig.set_filter(proxy, Some("n = 2"));
    rig.rig.attach(1, Attachment::Durable(proxy), PUSH);
    rig.run_for(limits::FILTER_PAUSE_MS);
    assert_eq!((rig.take_delivered(), rig.count(proxy, Outcome::Filtered)), (vec![2, 4], 2));
}

#[test]
fn a_new_leader_reads_nothing_below_the_watermark() {
    let mut rig = Filtering::new();
    let proxy = rig.proxy("p", "n > 0", Qos::default());
    rig.publish(&numbered([1, 0, 1, 1]));
    rig.run_for(limits::FILTER_PAUSE_MS);
    rig.fail_over();
    rig.rig.attach(1, Attachment::Durable(proxy), PUSH);
    rig.poll();
    assert_eq!((rig.take_delivered(), rig.jobs.len()), (vec![1, 3, 4], 0));
}

#[test]
fn an_event_in_flight_at_an_edit_stays_with_its_consumer_and_comes_no_more() {
    let mut rig = Filtering::new();
    let proxy = rig.proxy("p", "n > 0", Qos::default());
    rig.rig.attach(1, Attachment::Durable(proxy), PUSH);
    rig.publish(&numbered([1, 1, 2]));
    rig.run();
    assert_eq!(rig.take_delivered(), [1, 2, 3]);
    rig.set_filter(proxy, Some("n = 2"));
    rig.run_for(limits::FILTER_PAUSE_MS);
    rig.rig.settle(settle(1, proxy, &[1]));
    rig.run();
    assert_eq!((rig.count(proxy, Outcome::Acked), rig.count(proxy, Outcome::Filtered)), (1, 0));

    rig.fail_over();
    rig.rig.attach(1, Attachment::Durable(proxy), PUSH);
    rig.run_for(limits::FILTER_PAUSE_MS);
    assert_eq!((rig.take_delivered(), rig.count(proxy, Outcome::Filtered)), (vec![3], 1));
}

#[test]
fn an_unreadable_payload_stops_only_the_proxies_that_wait_for_it() {
    let mut rig = Filtering::new();
    let (waits, acked) =
        (rig.proxy("a", "n > 0", Qos::default()), rig.proxy("b", "n > 0", Qos::default()));
    rig.run();
    rig.publish(&numbered([1, 1, 1]));
    rig.rig.cluster.damage(2, true);
    rig.rig.attach(1, Attachment::Durable(waits), PUSH);
    rig.rig.attach(2, Attachment::Durable(acked), PUSH);
    rig.rig.settle(settle(1, acked, &[2]));
    rig.run_for(limits::UNREADABLE_RETRY_MS);
    rig.delivered.sort_unstable();
    assert_eq!(std::mem::take(&mut rig.delivered), [(1, 1, 1), (2, 1, 1), (2, 3, 1)]);
    assert_eq!(rig.count(waits, Outcome::Filtered), 0);
    assert_eq!(rig.state(waits, 3), EventState::Waiting(Wait::Unreadable(2)));

    rig.rig.cluster.damage(2, false);
    rig.run_for(limits::UNREADABLE_RETRY_MS);
    assert_eq!(rig.delivered, [(1, 2, 1), (1, 3, 1)]);
}

#[test]
fn priority_order_holds_over_a_backlog_of_several_jobs() {
    let mut rig = Filtering::new();
    rig.publish(&numbered([1; limits::FILTER_JOB_EVENTS_MAX]));
    rig.publish(&[
        Event { priority: 9, ..event(Some(0)) },
        Event { priority: 5, ..event(Some(1)) },
    ]);
    let proxy = rig.proxy("p", "n = 1", Qos::from([(QosKey::ORDER_POLICY, 2)]));
    rig.rig.attach(1, Attachment::Durable(proxy), Mode::Push { events: 2, bytes: 1 << 20 });
    rig.run();
    assert_eq!(rig.take_delivered(), [limits::FILTER_JOB_EVENTS_MAX as Seq + 2, 1]);
}

#[test]
fn a_proxy_that_waits_for_its_filter_has_no_timer_due() {
    let mut rig = Filtering::new();
    let qos = Qos::from([(QosKey::ORDER_POLICY, 2), (QosKey::RATE_LIMIT, 1)]);
    let proxy = rig.proxy("p", "n = 1", qos);
    rig.rig.attach(1, Attachment::Durable(proxy), PUSH);
    // Without any priority in the channel, the order would be that of the sequences.
    let urgent = || Event { priority: 1, ..event(Some(1)) };
    rig.publish(&[urgent(), urgent()]);
    rig.run();
    rig.publish(&numbered([1]));
    rig.rig.cluster.time().advance(1000);
    rig.poll();
    assert_eq!(rig.take_delivered(), [1]);
    rig.run();
    assert_eq!(rig.take_delivered(), [2]);
}

#[test]
fn limits_and_stop_times_apply_only_to_events_that_pass() {
    let mut rig = Filtering::new();
    let proxy = rig.proxy("p", "n = 1", Qos::from([(QosKey::MAX_EVENTS_PER_CONSUMER, 2)]));
    let stopping = |n| Event { timeout_ms: 1, ..event(Some(n)) };
    rig.publish(&[stopping(1), stopping(0)]);
    rig.publish(&numbered([1, 0, 0, 0, 1, 0, 0, 1]));
    rig.poll();
    rig.rig.cluster.time().advance(10);
    rig.run_for(limits::FILTER_PAUSE_MS);
    let counts = [Outcome::Filtered, Outcome::Expired, Outcome::Discarded];
    assert_eq!(counts.map(|outcome| rig.count(proxy, outcome)), [6, 1, 1]);
    assert!(rig.is_pending(proxy, 7) && rig.is_pending(proxy, 10));
}

#[test]
fn a_pull_without_a_wait_ends_when_the_backlog_is_evaluated() {
    for (numbers, expected) in [([0, 1], vec![2]), ([0, 0], vec![])] {
        let mut rig = Filtering::new();
        rig.publish(&numbered(numbers));
        let proxy = rig.proxy("p", "n = 1", Qos::default());
        rig.rig.attach(1, Attachment::Durable(proxy), Mode::Pull);
        let consumer = ConsumerId { session: SESSION, handle: 7 };
        rig.rig.ask(plain_pull(consumer, 1, (9, 99), 0));
        rig.poll();
        assert_eq!(rig.messages, []);
        rig.run();
        assert!(matches!(rig.messages[..], [ServerMessage::PullDone(_)]), "{:?}", rig.messages);
        assert_eq!(rig.take_delivered(), expected);
    }
}

#[test]
fn a_plain_subscriber_gets_what_passes_and_hears_of_errors() {
    let mut rig = Filtering::new();
    let channel = rig.rig.cluster.read(default_channel);
    rig.publish(&[event(Some(1)), event(None)]);
    let types = subscription("n = 1");
    rig.rig.attach(1, Attachment::Volatile { channel, next_seq: 1, types, resumes: None }, PUSH);
    rig.run();
    rig.publish(&[event(Some(0)), event(None), event(Some(1))]);
    rig.run_for(limits::FILTER_PAUSE_MS);
    assert_eq!(rig.take_delivered(), [1, 5]);
    let told = rig.messages.iter().filter_map(|message| match message {
        ServerMessage::FilterFailed(failed) => Some(failed.errors.count),
        _ => None,
    });
    assert_eq!(told.collect::<Vec<_>>(), [1, 2]);
    let totals: BTreeMap<_, _> = rig.rig.driver.subscriber_filter_errors(None);
    assert_eq!(totals[&channel].latest.as_ref().map(|error| error.seq), Some(4));
    let of = |id| rig.rig.driver.subscriber_filter_errors(Some(id)).len();
    let other = crate::types::ChannelId(channel.0 + 1);
    assert_eq!((of(channel), of(other)), (1, 0), "one channel's report has no other");
}

/// A subscriber to `n = 1` at the end of a channel with this history.
fn idle_subscriber(history_events: i64) -> Filtering {
    let mut rig = Filtering::new();
    let channel = rig.rig.cluster.read(default_channel);
    let settings = vec![(QosKey::HISTORY_EVENTS, Some(history_events))];
    rig.apply(Command::ChangeQos { target: Target::Channel(channel), settings });
    let types = subscription("n = 1");
    rig.rig.attach(1, Attachment::Volatile { channel, next_seq: 1, types, resumes: None }, PUSH);
    rig.publish(&numbered([0]));
    rig.run();
    rig
}

fn gaps(rig: &Filtering) -> usize {
    rig.messages.iter().filter(|message| matches!(message, ServerMessage::Gap(_))).count()
}

#[test]
fn an_idle_subscriber_takes_no_turn_and_reports_no_gap_for_events_that_do_not_pass() {
    let mut rig = idle_subscriber(2);
    let turns = |rig: &Filtering| {
        let stats = rig.rig.driver.subscriber_stats(rig.rig.cluster.now());
        stats.values().map(|stats| stats.turns).sum::<u64>()
    };
    let before = turns(&rig);
    for _ in 0..10 {
        rig.publish(&numbered([0]));
        rig.run();
    }
    assert_eq!(turns(&rig), before);
    rig.publish(&numbered([1]));
    rig.run();
    assert_eq!((rig.take_delivered(), gaps(&rig)), (vec![12], 0));
}

#[test]
fn an_idle_subscriber_is_told_of_events_that_left_before_they_were_judged() {
    let mut rig = idle_subscriber(2);
    rig.publish(&numbered([1, 0, 0]));
    rig.run();
    assert_eq!((rig.take_delivered(), gaps(&rig)), (vec![], 1));
}

#[test]
fn purged_events_leave_the_window() {
    let mut rig = Filtering::new();
    let proxy = rig.proxy("p", "n = 1", Qos::from([(QosKey::MAX_IN_FLIGHT, 1)]));
    rig.rig.attach(1, Attachment::Durable(proxy), PUSH);
    rig.publish(&numbered([1, 1]));
    rig.run();
    assert_eq!(rig.state(proxy, 2), EventState::Waiting(Wait::InFlightLimit(1)));
    rig.apply(Command::Purge { proxy, sequences: seqs(&[1]) });
    let Rig { cluster, driver, .. } = &mut rig.rig;
    cluster.read_pair(|state| driver.purged(&state, proxy));
    rig.run();
    assert_eq!(rig.take_delivered(), [1, 2]);
}

#[test]
fn only_an_event_that_passes_the_filter_supersedes_also_at_a_new_leader() {
    let mut rig = Filtering::new();
    let target = Target::Channel(rig.rig.cluster.read(default_channel));
    let settings = vec![(crate::types::QosKey::ON_SAME_SUBJECT, Some(3))];
    rig.apply(Command::ChangeQos { target, settings });
    let proxy = rig.proxy("p", "n > 1", Qos::default());
    let mut events = numbered([2, 0]);
    events.iter_mut().for_each(|event| event.header.name = "a".into());
    rig.publish(&events);
    rig.run_for(1000);
    assert!(rig.is_pending(proxy, 1));
    rig.publish(&events);
    rig.fail_over();
    rig.rig.attach(1, Attachment::Durable(proxy), PUSH);
    rig.run_for(1000);
    assert_eq!(rig.take_delivered(), [3]);
    assert_eq!(
        [Outcome::Skipped, Outcome::Filtered].map(|outcome| rig.count(proxy, outcome)),
        [1, 2]
    );
}
