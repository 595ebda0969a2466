//! What a new leader knows about jobs, with the dispatcher on the real machine.

mod spent_jobs;

use proptest::prelude::*;

use crate::dispatch::{
    Action, Attachment, ConsumerKey, Dispatcher, Mode, Protected, Pull, Reasons,
};
use crate::machine::tests::filters::{PROXY, World, define_bridge};
use crate::machine::tests::subjects::{
    CHANNEL, KEEP_LATEST, cancel_pending, configure, event, publish, world_with,
};
use crate::machine::{Command, Machine, ReplayTo, Settle, SettlePart};
use crate::machine_pair::MachinePair;
use crate::types::{
    ConsumerIdentity, Direction, JobPage, JobQuery, JobState, ProxyCondition, Qos, QosKey, Seq,
    SeqRanges, Subscription, Tenure, Timestamp, limits,
};

const PULLER: ConsumerKey = ConsumerKey(1);
const LEASE_MS: u64 = 10_000;
/// Long enough for a lease to get its record.
const RECORDED_MS: u64 = 150;

struct Leader {
    world: World,
    dispatcher: Dispatcher,
    now: Timestamp,
    /// The commands that had job records.
    recorded: usize,
}

impl Leader {
    /// Each event has its sequence as its subject.
    fn new(events: u64, max_deliveries: i64, is_ordered: bool) -> Leader {
        let mut world = world_with(&[
            KEEP_LATEST,
            (QosKey::ACK_WAIT, LEASE_MS as i64),
            (QosKey::MAX_IN_FLIGHT, 10_000),
            (QosKey::MAX_DELIVERIES, max_deliveries),
            (QosKey::ORDER_BY_KEY, is_ordered.into()),
        ]);
        world.apply(Command::BeginProtocol18).unwrap();
        let keyed =
            |seq: Seq| event(&seq.to_string(), 0).with_key(["a", "b", "c"][seq as usize % 3]);
        publish(&mut world, &(1..=events).map(keyed).collect::<Vec<_>>());
        let now = Timestamp(0).plus_millis(100_000);
        let mut leader = Leader { world, dispatcher: Dispatcher::new(Tenure(0)), now, recorded: 0 };
        leader.begin(Dispatcher::taking_over);
        leader
    }

    fn begin(&mut self, make: fn(Tenure) -> Dispatcher) {
        self.world.apply(Command::Checkpoint).unwrap();
        self.world.machine = Machine::decode(&self.world.machine.encode()).unwrap();
        let view = MachinePair::new(&self.world.machine, None);
        let identity = ConsumerIdentity { client: 1, consumer: 1 };
        let mut next = make(Tenure(self.world.machine.applied()));
        next.inherit(&view, self.now);
        next.attach(&view, (PULLER, identity), Attachment::Durable(PROXY), Mode::Pull).unwrap();
        next.protect(PROXY, PULLER, Protected { identity, pulls: true });
        next.set_worker(PULLER, &format!("worker-{}", next.tenure().0));
        self.dispatcher = next;
    }

    /// Replaces the leader without notice, and checks that the next one reports the same.
    fn fail_over(&mut self) -> JobPage {
        self.after(RECORDED_MS);
        let mut before = self.jobs();
        // Workers get a minute to find the next leader.
        if before.activity.condition == ProxyCondition::Abandoned {
            before.activity.condition = ProxyCondition::Ok;
        }
        self.begin(Dispatcher::new);
        assert_eq!(self.jobs(), before);
        before
    }

    /// Polls and commits until nothing is left to do. Returns what was delivered.
    fn after(&mut self, ms: u64) -> Vec<Seq> {
        self.now = self.now.plus_millis(ms);
        self.dispatcher.channel_touched(CHANNEL);
        let mut delivered = Vec::new();
        while self.dispatcher.next_wakeup().is_some_and(|due| due <= self.now) {
            let view = MachinePair::new(&self.world.machine, None);
            let actions = self.dispatcher.poll(&view, self.now);
            if !self.dispatcher.propose_attempts(self.now, false).is_empty() {
                self.dispatcher.attempts_stored(true, self.now);
            }
            for (proxy, leases, jobs) in self.dispatcher.take_lease_actions().proposals {
                self.recorded += usize::from(!jobs.is_empty());
                self.world.apply(Command::RecordJobs { proxy, leases, jobs: jobs.into() }).unwrap();
                self.dispatcher.recorded(proxy, true, self.now);
            }
            for action in actions {
                if let Action::Deliver { events, .. } = &action {
                    let has_suspect = self.dispatcher.find_suspect(PROXY, events).is_some();
                    assert!(!has_suspect || events.len() == 1, "a suspect is among {events:?}");
                    delivered.extend(events.iter().map(|event| event.seq));
                }
                self.commit(action);
            }
        }
        delivered
    }

    fn commit(&mut self, action: Action) {
        let (proposal, command) = match action {
            Action::Settle { proxy, proposal, revision, fencing, parts } => {
                let parts = parts.into_iter().map(|part| SettlePart {
                    outcome: part.outcome,
                    sequences: part.sequences,
                    reason: part.reason,
                });
                (
                    proposal,
                    Command::Settle(Settle { proxy, revision, fencing, parts: parts.collect() }),
                )
            }
            Action::CountAttempts { proxy, proposal, sequences } => {
                (proposal, Command::CountAttempts { proxy, sequences })
            }
            Action::Delay { proxy, proposal, events } => {
                (proposal, Command::Delay { proxy, events })
            }
            _ => return,
        };
        self.world.apply(command).unwrap();
        self.dispatcher.applied(PROXY, proposal, false, self.now);
    }

    fn pull(&mut self, events_max: u32) -> Vec<Seq> {
        let pull = Pull { request: 1, events_max, bytes_max: 1 << 20, deadline: self.now };
        self.dispatcher.pull(PULLER, pull).unwrap();
        self.after(0)
    }

    fn ack(&mut self, seqs: &[Seq]) {
        let view = MachinePair::new(&self.world.machine, None);
        self.dispatcher.ack(&view, PROXY, &seqs.iter().copied().collect()).unwrap();
        self.after(1);
    }

    fn fail(&mut self, seqs: &[Seq], delay_ms: u64) {
        let reasons: Reasons = seqs.iter().map(|seq| (*seq, format!("error {seq}"))).collect();
        let events: SeqRanges = seqs.iter().copied().collect();
        self.dispatcher.nack_with(PROXY, None, (&events, &reasons), delay_ms, self.now);
        self.after(1);
    }

    /// Pulls a job, snoozes it for three days, and replaces the leader.
    fn snooze_and_fail_over(&mut self, seq: Seq) -> JobPage {
        assert_eq!(self.pull(1), [seq]);
        self.dispatcher.snooze(PROXY, None, &SeqRanges::from_iter([seq]), 259_200_000, self.now);
        self.fail_over()
    }

    fn jobs(&mut self) -> JobPage {
        let view = MachinePair::new(&self.world.machine, None);
        self.dispatcher.jobs(&view, PROXY, JobQuery::default(), self.now).unwrap()
    }
}

#[test]
fn a_hung_job_keeps_its_age_and_only_its_start_is_recorded() {
    let mut leader = Leader::new(2, 0, false);
    assert_eq!(leader.pull(2), [1, 2]);
    leader.ack(&[2]);
    assert_eq!(leader.recorded, 0);
    for _ in 0..13 {
        leader.after(LEASE_MS / 2);
        leader.dispatcher.touch_by_token((PROXY, 1), None, leader.now);
        leader.fail_over();
    }
    assert_eq!(leader.jobs().activity.condition, ProxyCondition::Stuck);
    assert_eq!(leader.recorded, 1);
}

#[test]
fn suspects_come_alone_from_the_next_leader() {
    let mut leader = Leader::new(3, 3, false);
    for _ in 0..2 {
        assert_eq!(leader.pull(9), [1, 2, 3]);
        leader.after(LEASE_MS);
        leader.fail_over();
    }
    assert_eq!([leader.pull(9), leader.pull(9), leader.pull(9)], [[1], [2], [3]]);
}

#[test]
fn a_snooze_that_ends_before_the_next_leader_delivers_is_no_failure() {
    for delay_ms in [0, 1_000] {
        let mut leader = Leader::new(1, 1, false);
        // This leader counts the first attempt ahead.
        leader.fail_over();
        for _ in 0..3 {
            assert_eq!(leader.pull(1), [1]);
            leader.dispatcher.snooze(PROXY, None, &SeqRanges::from_iter([1]), delay_ms, leader.now);
            assert_eq!(leader.fail_over().jobs[0].failed_attempts, 0);
            leader.after(delay_ms);
        }
        assert_eq!(leader.pull(1), [1]);
        leader.fail(&[1], 0);
        assert!(!leader.world.machine.is_pending(PROXY, 1));
    }
}

#[test]
fn the_next_leader_lists_and_retries_a_snoozed_job_before_any_pull() {
    let mut leader = Leader::new(1, 2, false);
    let page = leader.snooze_and_fail_over(1);
    assert_eq!((page.activity.retrying, page.jobs.len()), (1, 1));
    assert_eq!((page.jobs[0].attempts, page.jobs[0].failed_attempts), (1, 0));
    let sequences = SeqRanges::from_iter([1]);
    leader.world.apply(Command::EndDelays { proxy: PROXY, sequences }).unwrap();
    let view = MachinePair::new(&leader.world.machine, None);
    leader.dispatcher.retry_job(&view, PROXY, 1, leader.now).unwrap();
    assert_eq!(leader.pull(1), [1]);
}

#[test]
fn the_next_leader_names_no_worker_for_the_success_of_a_job_that_was_retried_while_it_ran() {
    for (is_retried, is_running) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut leader = Leader::new(1, 0, false);
        leader.world.apply(Command::BeginProtocol19).unwrap();
        configure(&mut leader.world, &[(QosKey::JOB_HISTORY, 1)]);
        leader.pull(1);
        leader.fail(&[1], 1);
        leader.after(RECORDED_MS);
        if is_retried {
            assert_eq!(leader.pull(1), [1]);
            let view = MachinePair::new(&leader.world.machine, None);
            leader.dispatcher.retry_job(&view, PROXY, 1, leader.now).unwrap();
        }
        if is_running {
            assert_eq!(leader.pull(1), [1]);
        }
        leader.after(RECORDED_MS);
        leader.begin(Dispatcher::new);
        if !is_running {
            assert_eq!(leader.pull(1), [1]);
        }
        leader.ack(&[1]);
        let success = leader.dispatcher.unstored_attempts(PROXY, 1).pop().unwrap();
        assert_eq!(success.worker.is_empty(), is_retried, "{is_running}: {success:?}");
    }
}

#[test]
fn a_replayed_job_that_is_snoozed_does_not_make_its_proxy_failing() {
    let mut leader = Leader::new(1, 1, false);
    leader.pull(1);
    leader.fail(&[1], 0);
    let channel =
        leader.world.machine.channels().find(|channel| channel.is_dead_letters()).unwrap().id();
    let sequences = SeqRanges::from_iter([1]);
    let replay = Command::ReplayLettersWithIds { channel, sequences, to: ReplayTo::Proxy };
    leader.world.apply(replay).unwrap();
    leader.after(200_000);
    // This leader counts the first attempt ahead.
    leader.fail_over();
    let page = leader.snooze_and_fail_over(2);
    assert_eq!(page.jobs[0].failed_attempts, 0);
    assert_eq!(page.activity.condition, ProxyCondition::Ok);
}

#[test]
fn a_dead_letter_keeps_a_proxy_failing_until_a_success() {
    let mut leader = Leader::new(2, 1, false);
    leader.pull(2);
    leader.fail(&[1], 0);
    assert_eq!(leader.fail_over().activity.condition, ProxyCondition::Failing);
    leader.ack(&[2]);
    assert_eq!(leader.fail_over().activity.condition, ProxyCondition::Ok);
}

#[test]
fn a_proxy_stops_failing_when_its_only_job_is_cancelled() {
    for has_new_leader in [false, true] {
        let mut leader = Leader::new(1, 0, false);
        leader.pull(1);
        leader.fail(&[1], 60_000);
        if has_new_leader {
            leader.fail_over();
        }
        assert_eq!(leader.jobs().activity.condition, ProxyCondition::Failing);
        leader.world.apply(cancel_pending("1")).unwrap();
        // After a crash, nothing is skipped while workers may claim it.
        leader.after(limits::CLAIM_WAIT_MS);
        assert_eq!(leader.fail_over().activity.condition, ProxyCondition::Ok);
    }
}

#[test]
fn many_reasons_take_several_commands() {
    let mut leader = Leader::new(1_500, 0, false);
    let seqs: Vec<Seq> = (0..15).flat_map(|_| leader.pull(100)).collect();
    leader.fail(&seqs, 0);
    assert_eq!(leader.recorded, 2);
    assert_eq!(leader.world.proxy().jobs.failures.run_count(), 1_500);
    assert_eq!(leader.fail_over().activity.retrying, 1_500);
}

proptest! {
    #[test]
    fn a_failover_changes_no_report_of_a_job(
        steps in prop::collection::vec((0..7, 0..3_usize), 0..50),
        max_deliveries in 0..5_i64,
        is_ordered: bool,
    ) {
        let mut leader = Leader::new(6, max_deliveries, is_ordered);
        for (step, number) in steps {
            let running = leader.jobs().jobs.into_iter().filter(|job| job.state == JobState::Running);
            let chosen = Vec::from_iter(running.map(|job| job.seq).nth(number));
            match step {
                0 | 1 => drop(leader.pull(1 + number as u32)),
                2 => leader.ack(&chosen),
                3 => leader.fail(&chosen, 1_000 * number as u64),
                4 => drop(leader.after(LEASE_MS)),
                _ => drop(leader.fail_over()),
            }
        }
    }
}

#[test]
fn the_proxy_of_a_paused_bridge_is_not_abandoned() {
    let mut world = world_with(&[]);
    world.apply(define_bridge(Direction::Export, Qos::default(), Subscription::default())).unwrap();
    publish(&mut world, &[event("a", 0)]);
    let bridge = world.machine.bridges().next().unwrap().id();
    let proxy =
        world.machine.proxies(CHANNEL).map(|proxy| proxy.id()).find(|id| *id != PROXY).unwrap();
    for (paused, expected) in [(true, ProxyCondition::Ok), (false, ProxyCondition::Abandoned)] {
        world.apply(Command::PauseBridge { bridge, paused }).unwrap();
        let view = MachinePair::new(&world.machine, None);
        let now = Timestamp(0).plus_millis(100_000);
        let activity = Dispatcher::new(Tenure(0)).activity(&view, proxy, now).unwrap();
        assert_eq!(activity.condition, expected);
    }
}
