//! Superseded and cancelled events, with the dispatcher on the real machine.

mod forecast;
mod order;
mod retries;

use crate::dispatch::{Action, Attachment, ConsumerKey, Dispatcher, Mode};
use crate::machine::tests::filters::{PROXY, World};
use crate::machine::tests::subjects::{
    CHANNEL, KEEP_FIRST, KEEP_LATEST, NO_HISTORY, REPLACE, add_proxy, cancel_pending, channel,
    event, publish, world_with,
};
use crate::machine::{Command, FilterResults, Machine, Settle, SettlePart, SubjectKey};
use crate::machine_pair::MachinePair;
use crate::types::{
    ConsumerIdentity, Outcome, ProxyId, QosKey, Seq, SeqRange, SeqRanges, Start, Subscription,
    Tenure, Timestamp, Value, limits,
};

struct Leader {
    world: World,
    dispatcher: Dispatcher,
    now: Timestamp,
}

impl Leader {
    fn new(settings: &[(QosKey, i64)]) -> Leader {
        let mut world = world_with(settings);
        world.apply(Command::BeginProtocol16).unwrap();
        Leader { world, dispatcher: Dispatcher::new(Tenure(0)), now: Timestamp(1) }
    }

    fn attach(&mut self, proxy: ProxyId) {
        let view = MachinePair::new(&self.world.machine, None);
        let consumer = (ConsumerKey(proxy.0), ConsumerIdentity::default());
        let mode = Mode::Push { events: 1000, bytes: 1 << 20 };
        self.dispatcher.attach(&view, consumer, Attachment::Durable(proxy), mode).unwrap();
    }

    /// Polls and commits until nothing is left to do. Returns what was delivered.
    fn run(&mut self) -> Vec<Seq> {
        let mut delivered = Vec::new();
        self.dispatcher.channel_touched(CHANNEL);
        while self.dispatcher.next_wakeup().is_some_and(|due| due <= self.now) {
            for action in
                self.dispatcher.poll(&MachinePair::new(&self.world.machine, None), self.now)
            {
                match action {
                    Action::Deliver { events, .. } => {
                        delivered.extend(events.iter().map(|event| event.seq))
                    }
                    Action::Settle { proxy, proposal, revision, fencing, parts } => {
                        let parts = parts
                            .into_iter()
                            .map(|part| SettlePart {
                                outcome: part.outcome,
                                sequences: part.sequences,
                                reason: part.reason,
                            })
                            .collect();
                        self.world
                            .apply(Command::Settle(Settle { proxy, revision, fencing, parts }))
                            .unwrap();
                        self.dispatcher.applied(proxy, proposal, false, self.now);
                        self.dispatcher.channel_touched(CHANNEL);
                    }
                    Action::Delay { proxy, proposal, events } => {
                        self.world.apply(Command::Delay { proxy, events }).unwrap();
                        self.dispatcher.applied(proxy, proposal, false, self.now);
                    }
                    Action::CountAttempts { proxy, proposal, sequences } => {
                        self.world.apply(Command::CountAttempts { proxy, sequences }).unwrap();
                        self.dispatcher.applied(proxy, proposal, false, self.now);
                    }
                    Action::Hold { proxy, holder } => {
                        self.world.apply(Command::Hold { proxy, holder }).unwrap();
                        self.dispatcher.held(proxy, true, self.now);
                        self.dispatcher.channel_touched(CHANNEL);
                    }
                    _ => {}
                }
            }
            for (proxy, used) in self.dispatcher.take_lease_actions().rates {
                self.world.apply(Command::RecordRate { proxy, used }).unwrap();
            }
        }
        delivered
    }

    /// Publishes an event of each type, with `a` as subject and key.
    fn publish(&mut self, kinds: &[&str]) -> Vec<Seq> {
        let of_kind = |kind: &&str| {
            let mut event = event("a", 0);
            event.header.kind = kind.to_string();
            event.header.variable.push(("key".into(), Value::Text("a".into())));
            event
        };
        publish(&mut self.world, &kinds.iter().map(of_kind).collect::<Vec<_>>());
        self.run()
    }

    fn ack(&mut self, seq: Seq) -> Vec<Seq> {
        let view = MachinePair::new(&self.world.machine, None);
        self.dispatcher.ack(&view, PROXY, &SeqRanges::from_iter([seq])).unwrap();
        self.run()
    }

    fn nack(&mut self, seq: Seq, delay_ms: u64) -> Vec<Seq> {
        self.dispatcher.nack(PROXY, None, &SeqRanges::from_iter([seq]), delay_ms, self.now);
        self.run()
    }

    fn fail_over(&mut self) {
        self.world.machine = Machine::decode(&self.world.machine.encode()).unwrap();
        self.dispatcher = Dispatcher::new(Tenure(self.world.machine.applied()));
        self.dispatcher.inherit(&MachinePair::new(&self.world.machine, None), self.now);
    }

    fn pending(&self) -> Vec<Seq> {
        self.world.machine.pending_events(channel(&self.world).id(), SubjectKey::of("a")).collect()
    }
}

fn only(kind: &str) -> Subscription {
    Subscription::from_iter([kind.parse().unwrap()])
}

#[test]
fn with_ordered_keys_the_last_change_waits_for_the_run_and_not_for_a_retry() {
    let mut leader = Leader::new(&[KEEP_LATEST, (QosKey::ORDER_BY_KEY, 1)]);
    leader.attach(PROXY);
    assert_eq!(leader.publish(&["k"]), [1]);
    for _ in 0..5 {
        assert!(leader.publish(&["k", "k"]).is_empty());
    }
    assert_eq!(leader.pending(), [1, 11]);
    assert_eq!(leader.ack(1), [11]);
    leader.nack(11, 60_000);
    assert_eq!(leader.publish(&["k"]), [12]);
    assert!(leader.publish(&["k"]).is_empty());
    assert_eq!(leader.nack(12, 60_000), [13]);
    assert_eq!(leader.world.proxy().counts().get(Outcome::Skipped), 11);
}

#[test]
fn only_an_event_that_the_proxy_selects_supersedes() {
    let mut leader = Leader::new(&[KEEP_LATEST, NO_HISTORY]);
    let other = add_proxy(&mut leader.world, only("mail"));
    leader.publish(&["mail", "sms", "mail", "sms"]);
    assert_eq!(leader.pending(), [3, 4]);
    leader.ack(4);
    leader.publish(&["mail", "sms"]);
    leader.attach(other);
    assert_eq!(leader.run(), [5]);
}

#[test]
fn a_job_whose_successor_has_ended_is_not_retried_by_any_leader() {
    for outcome in [Outcome::Acked, Outcome::DeadLettered] {
        let mut leader = Leader::new(&[KEEP_LATEST, NO_HISTORY]);
        leader.attach(PROXY);
        for seq in 1..=3 {
            assert_eq!(leader.publish(&["k"]), [seq]);
        }
        leader.world.settle(3, outcome);
        assert!(leader.nack(1, 0).is_empty());
        leader.fail_over();
        leader.run();
        assert_eq!(leader.pending(), [2], "its worker may still claim it");
        leader.attach(PROXY);
        assert!(leader.run().is_empty());
        assert!(leader.pending().is_empty());
    }
}

#[test]
fn a_long_backlog_is_skipped_without_a_consumer_also_after_a_seek() {
    let mut leader = Leader::new(&[KEEP_LATEST]);
    let count = limits::DISPATCH_EVENTS_MAX + 2;
    leader.publish(&vec!["k"; count]);
    assert_eq!(leader.pending(), [count as Seq]);
    leader.world.apply(Command::Seek { proxy: PROXY, start: Start::All }).unwrap();
    leader.fail_over();
    leader.run();
    leader.now = leader.now.plus_millis(limits::CLAIM_WAIT_MS);
    leader.run();
    assert_eq!(leader.pending(), [count as Seq]);
}

#[test]
fn a_cancellation_skips_due_and_retrying_jobs_and_lets_running_ones_end() {
    let mut leader = Leader::new(&[REPLACE, (QosKey::MAX_IN_FLIGHT, 3)]);
    leader.attach(PROXY);
    assert_eq!(leader.publish(&["k"; 4]), [1, 2, 3]);
    leader.nack(2, 60_000);
    leader.world.apply(cancel_pending("a")).unwrap();
    assert!(leader.run().is_empty());
    assert_eq!(leader.pending(), [1, 3]);
    leader.ack(1);
    assert!(leader.nack(3, 0).is_empty());
    let counts = leader.world.proxy().counts();
    assert_eq!([Outcome::Acked, Outcome::Skipped].map(|outcome| counts.get(outcome)), [1, 3]);
}

#[test]
fn an_ack_frees_the_subject_beside_a_proxy_for_other_types() {
    let mut leader = Leader::new(&[KEEP_FIRST]);
    add_proxy(&mut leader.world, only("sms"));
    leader.attach(PROXY);
    for seq in 1..=3 {
        assert_eq!(leader.publish(&["mail"]), [seq]);
        leader.ack(seq);
    }
}

#[test]
fn the_ack_of_a_unique_job_waits_for_other_filters_but_not_for_long() {
    let mut leader = Leader::new(&[KEEP_FIRST]);
    let proxy = add_proxy(&mut leader.world, Subscription::default().with_filter(Some("n = 1")));
    leader.publish(&["k"]);
    leader.ack(1);
    assert_eq!(leader.world.proxy().floor(), 1);
    let filtered = SeqRanges::from_iter([SeqRange::one(1)]);
    let results = FilterResults {
        proxy,
        revision: 1,
        filtered,
        evaluated: 2,
        watermark: 2,
        ..FilterResults::default()
    };
    leader.world.apply(Command::SettleFiltered(results)).unwrap();
    leader.run();
    assert!(leader.pending().is_empty());
    leader.publish(&["k"]);
    leader.ack(2);
    leader.now = leader.now.plus_millis(limits::FILTER_PAUSE_MS);
    leader.run();
    assert_eq!(leader.world.proxy().floor(), 3);
}
