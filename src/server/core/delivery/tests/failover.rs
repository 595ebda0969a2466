//! Leases through a change of leader: records, claims, tokens and handovers.

mod lease_rules;

use super::leases::{give_up, nack, touch};
use super::*;
use crate::core::delivery::request::SessionKind;
use crate::types::Tenure;
use crate::wire::{self, Held, LeaseTerms, PullLeased};

const HOUR_MS: u64 = 3_600_000;
/// Long enough for a lease to get its record.
const RECORDED_MS: u64 = 150;
const ONE: Mode = Mode::Push { events: 1, bytes: 1 << 20 };

type Delivered = Vec<(u64, Seq, u32)>;

impl Rig {
    /// A leader that records leases, with a proxy that has these events pending.
    fn recording(qos: Qos, bodies: &[&str]) -> (Rig, ProxyId) {
        let mut rig = Rig::new();
        let proxy = rig.proxy(qos);
        rig.publish(bodies);
        rig.start_driver();
        (rig, proxy)
    }

    fn start_driver(&mut self) {
        self.driver = Driver::new(self.tenure(), 1, false);
        self.drive(|driver, state, now| driver.inherit(state, now));
    }

    fn tenure(&self) -> Tenure {
        self.cluster.tenure().unwrap()
    }

    fn drive(&mut self, call: impl FnOnce(&mut Driver, &MachinePair, crate::types::Timestamp)) {
        let (driver, now) = (&mut self.driver, self.cluster.now());
        self.cluster.read(|machine| call(driver, &MachinePair::new(machine, None), now));
    }

    /// Replaces the leader without notice. Returns the lease of a first delivery by the former one.
    fn crash(&mut self) -> Lease {
        let former = Lease { tenure: self.tenure(), delivery: 1 };
        self.cluster.begin_tenure();
        self.start_driver();
        former
    }

    fn join_as(&mut self, session: u64, proxy: ProxyId, mode: Mode, kind: SessionKind) {
        self.attach(session, Attachment::Durable(proxy), mode);
        let id = ConsumerId { session: SessionId(session), handle: 7 };
        self.drive(|driver, state, _| driver.classify(state, id, kind));
    }

    fn join(&mut self, session: u64, proxy: ProxyId, mode: Mode) {
        self.join_as(session, proxy, mode, SessionKind::Claiming);
    }

    /// The push consumer of `session` comes back, and says that it holds `held`.
    fn claim(&mut self, session: u64, proxy: ProxyId, lease: Lease, held: &[Seq]) {
        let mut claim = wire::Claim::default();
        claim.identity = ConsumerIdentity { client: session, consumer: 7 };
        claim.fencing = self.cluster.read(|machine| machine.proxy(proxy).unwrap().fencing());
        (claim.proxy, claim.held) = (proxy, vec![Held::new(lease, seqs(held))]);
        self.ask(Request::Claim { session: SessionId(session), claim });
        self.join(session, proxy, Mode::Push { events: 0, bytes: 0 });
    }

    fn pull_one(&mut self, session: u64, proxy: ProxyId, terms: LeaseTerms) {
        self.join(session, proxy, Mode::Pull);
        let pull =
            wire::Pull { request: 1, consumer: 7, events_max: 1, bytes_max: 1000, wait_ms: 0 };
        let pull = PullLeased::new(pull, terms).into();
        self.ask(Request::Pull { session: SessionId(session), pull });
    }

    fn after(&mut self, ms: u64) -> Delivered {
        self.cluster.time().advance(ms);
        self.run().0
    }

    fn record_count(&self, proxy: ProxyId) -> usize {
        self.cluster.read(|machine| machine.proxy(proxy).unwrap().leases().run_count())
    }
}

fn lasting(ms: u64) -> LeaseTerms {
    LeaseTerms::default().length(std::time::Duration::from_millis(ms))
}

/// Session 1 has had event 1 pushed for `held_ms` when the leader crashes. Then session 2 attaches.
fn crashed_after(held_ms: u64, qos: Qos) -> (Rig, ProxyId, Lease) {
    let (mut rig, proxy) = Rig::recording(qos, &["a", "b"]);
    rig.join(1, proxy, ONE);
    assert_eq!(rig.run().0, [(1, 1, 1)]);
    rig.after(held_ms);
    let lease = rig.crash();
    rig.join(2, proxy, PUSH);
    (rig, proxy, lease)
}

#[test]
fn a_claimed_lease_goes_on_and_other_events_flow_at_once() {
    let (mut rig, proxy, lease) = crashed_after(RECORDED_MS, Qos::default());
    assert_eq!(rig.run().0, [(2, 2, 1)]);
    rig.claim(1, proxy, lease, &[1]);
    assert_eq!(rig.after(2 * limits::CLAIM_WAIT_MS), []);
    rig.settle(settle(1, proxy, &[1]));
    assert_eq!(rig.run(), (vec![], vec![confirmed(1, proxy, 1).into()]));
}

#[test]
fn a_settlement_is_proposed_with_the_lease_of_its_pull_after_the_records_in_flight() {
    let (mut rig, proxy) = Rig::recording(Qos::default(), &["a", "b", "c"]);
    let terms = LeaseTerms::default().commit(true);
    rig.pull_one(1, proxy, terms);
    assert_eq!(rig.run().0, [(1, 1, 1)]);
    rig.pull_one(2, proxy, terms);
    let Some(Output::Propose { command, token, .. }) = rig.poll().pop() else { panic!() };

    rig.driver.dispatcher_mut().settle_with_records(proxy);
    rig.settle(settle(1, proxy, &[1]));
    rig.pull_one(3, proxy, terms);
    assert!(rig.poll().is_empty());
    let outcome = rig.propose(command);
    rig.end(token, outcome);
    let mut outputs = rig.poll();
    outputs.retain(|output| matches!(output, Output::Propose { .. }));
    assert!(
        matches!(outputs[..], [_, Output::Propose { command: Command::Settle(_), .. }]),
        "{outputs:?}"
    );
}

#[test]
fn a_consumer_that_does_not_return_holds_its_events_for_seconds() {
    let (mut rig, ..) = crashed_after(RECORDED_MS, Qos::from([(QosKey::ACK_WAIT, 3_600_000)]));
    assert_eq!(rig.after(limits::CLAIM_WAIT_MS - 1), [(2, 2, 1)]);
    assert_eq!(rig.after(1), [(2, 1, 2)]);
}

#[test]
fn the_loss_of_a_relay_lengthens_no_lease_on_a_connection_that_was_silent() {
    for (ack_wait_ms, is_silent, waits_ms) in [
        (1_000, false, 4_000),
        (1_000, true, 100),
        (3_600_000, false, limits::CLAIM_WAIT_MS),
        (3_600_000, true, limits::CLAIM_WAIT_MS),
    ] {
        let qos = Qos::from([(QosKey::ACK_WAIT, ack_wait_ms)]);
        let (mut rig, proxy) = Rig::recording(qos, &["a"]);
        rig.join(1, proxy, ONE);
        assert_eq!(rig.run().0, [(1, 1, 1)]);
        rig.join(2, proxy, PUSH);
        rig.driver.set_silent(SESSION, is_silent);
        assert_eq!(rig.after(900), []);

        rig.drive(|driver, _, now| driver.await_claims(SESSION, now));
        rig.driver.disconnect(SESSION, Departure::Lost);
        assert_eq!(rig.after(waits_ms - 50), [], "{ack_wait_ms} {is_silent}");
        assert_eq!(rig.after(50), [(2, 1, 2)], "{ack_wait_ms} {is_silent}");
    }
}

/// A dead relay can leave a session open, which gets events after its client has connected again.
#[test]
fn an_abandoned_session_keeps_no_events_for_a_client_that_is_back() {
    let (mut rig, proxy) = Rig::recording(Qos::default(), &["a"]);
    rig.join(1, proxy, ONE);
    assert_eq!(rig.run().0, [(1, 1, 1)]);
    let consumer = ConsumerId { session: SessionId(2), handle: 7 };
    let (member, attachment) =
        (ConsumerIdentity { client: 1, consumer: 7 }, Attachment::Durable(proxy));
    rig.ask(Request::Attach { consumer, attachment, mode: PUSH, member, dead_letters: false });
    rig.drive(|driver, _, now| driver.await_claims(SESSION, now));
    rig.driver.disconnect(SESSION, Departure::Lost);
    assert_eq!(rig.run().0, [(2, 1, 2)]);
}

#[test]
fn an_abandoned_session_gets_no_events_while_its_client_has_another() {
    let (mut rig, proxy) = Rig::recording(Qos::default(), &[]);
    rig.join(1, proxy, PUSH);
    let member = ConsumerIdentity { client: 1, consumer: 7 };
    let mut claim = wire::Claim::default();
    claim.identity = member;
    claim.proxy = proxy;
    rig.ask(Request::Claim { session: SessionId(2), claim });
    let consumer = ConsumerId { session: SessionId(2), handle: 7 };
    let attachment = Attachment::Durable(proxy);
    rig.ask(Request::Attach { consumer, attachment, mode: PUSH, member, dead_letters: false });
    rig.publish(&["a", "b"]);
    assert_eq!(rig.run().0, [(2, 1, 1), (2, 2, 1)]);

    rig.driver.disconnect(SessionId(2), Departure::Returned);
    assert_eq!(rig.run().0, [(1, 1, 2), (1, 2, 2)]);
}

#[test]
fn a_pull_that_waits_in_an_abandoned_session_gets_no_events() {
    let (mut rig, proxy) = Rig::recording(Qos::default(), &[]);
    let pull =
        |id| plain_pull(ConsumerId { session: SessionId(id), handle: 7 }, 1, (1, 1000), 1000);
    rig.join(1, proxy, Mode::Pull);
    rig.ask(pull(1));
    assert_eq!(rig.run().0, []);

    let member = ConsumerIdentity { client: 1, consumer: 7 };
    let mut claim = wire::Claim::default();
    claim.identity = member;
    claim.proxy = proxy;
    claim.pulls = true;
    rig.ask(Request::Claim { session: SessionId(2), claim });
    let consumer = ConsumerId { session: SessionId(2), handle: 7 };
    let attachment = Attachment::Durable(proxy);
    let mode = Mode::Pull;
    rig.ask(Request::Attach { consumer, attachment, mode, member, dead_letters: false });
    rig.publish(&["a"]);
    assert_eq!(rig.run().0, []);

    rig.ask(pull(2));
    assert_eq!(rig.run().0, [(2, 1, 1)]);
}

#[test]
fn an_event_that_its_consumer_does_not_claim_goes_again_at_once() {
    let (mut rig, proxy, lease) = crashed_after(RECORDED_MS, Qos::default());
    rig.run();
    rig.claim(1, proxy, lease, &[]);
    assert_eq!(rig.run().0, [(2, 1, 2)]);
}

/// With one attempt, every failure that is counted makes a dead letter.
#[test]
fn under_max_deliveries_only_a_lease_that_ends_without_a_claim_is_a_failed_attempt() {
    let once = || Qos::from([(QosKey::MAX_DELIVERIES, 1)]);
    let letters = |rig: &Rig, proxy| {
        let counts =
            |machine: &crate::core::machine::Machine| *machine.proxy(proxy).unwrap().counts();
        rig.cluster.read(counts).get(crate::types::Outcome::DeadLettered)
    };

    let (mut rig, proxy, lease) = crashed_after(RECORDED_MS, once());
    rig.run();
    rig.claim(1, proxy, lease, &[1]);
    assert_eq!(rig.after(2 * limits::CLAIM_WAIT_MS), []);
    assert_eq!(letters(&rig, proxy), 0, "the claimed lease goes on");
    rig.settle(nack(proxy));
    assert_eq!(rig.run().0, []);
    assert_eq!(letters(&rig, proxy), 1, "its failure counts");

    let (mut rig, proxy, lease) = crashed_after(RECORDED_MS, once());
    rig.run();
    rig.claim(1, proxy, lease, &[]);
    assert_eq!(rig.run().0, [(2, 1, 2)], "the delivery never arrived");
    assert_eq!(letters(&rig, proxy), 0);

    let (mut rig, proxy, _) = crashed_after(RECORDED_MS, once());
    rig.run();
    assert_eq!(rig.after(limits::CLAIM_WAIT_MS), []);
    assert_eq!(letters(&rig, proxy), 1, "the consumer is gone");
}

#[test]
fn a_lease_without_a_record_stays_with_a_consumer_that_claims_it_first() {
    let (mut rig, proxy, lease) = crashed_after(0, Qos::default());
    rig.claim(1, proxy, lease, &[1]);
    assert_eq!(rig.run().0, [(2, 2, 1)]);

    let (mut rig, proxy, lease) = crashed_after(0, Qos::default());
    assert_eq!(rig.run().0, [(2, 1, 1), (2, 2, 1)]);
    rig.claim(1, proxy, lease, &[1]);
    rig.settle(nack(proxy));
    assert_eq!(rig.run().0, [], "a late claim takes nothing from the new holder");
}

#[test]
fn an_inherited_lease_counts_towards_max_in_flight() {
    let (mut rig, proxy, _) = crashed_after(RECORDED_MS, Qos::from([(QosKey::MAX_IN_FLIGHT, 1)]));
    assert_eq!(rig.run().0, []);
    rig.settle(settle(1, proxy, &[1]));
    assert_eq!(rig.run().0, [(2, 2, 1)]);
}

#[test]
fn a_pulled_lease_keeps_its_length_through_two_leaders() {
    let (mut rig, proxy) = Rig::recording(Qos::default(), &["a"]);
    rig.pull_one(1, proxy, lasting(HOUR_MS));
    assert_eq!(rig.run().0, [(1, 1, 1)]);
    rig.after(RECORDED_MS);
    rig.crash();
    rig.crash();
    rig.join(2, proxy, PUSH);
    assert_eq!(rig.after(HOUR_MS - RECORDED_MS - 1), []);
    assert_eq!(rig.after(1), [(2, 1, 2)]);
}

#[test]
fn every_verdict_of_a_token_works_under_the_next_leader() {
    for (verdict, settled, repeated) in [
        ((|proxy| settle(9, proxy, &[1])) as fn(ProxyId) -> Settle, 1, vec![]),
        (give_up, 1, vec![]),
        (touch, 0, vec![]),
        (nack, 0, vec![(2, 1, 2)]),
    ] {
        let (mut rig, proxy) = Rig::recording(Qos::default(), &["a"]);
        rig.pull_one(1, proxy, LeaseTerms::default());
        rig.run();
        rig.after(RECORDED_MS);
        let lease = rig.crash();
        rig.join(2, proxy, PUSH);
        assert_eq!(rig.say_of(verdict(proxy), lease), (repeated, Ok(settled)));
    }
}

#[test]
fn a_touch_sets_the_end_of_a_lease_for_the_next_leader_too() {
    for length_ms in [0, 1_000, 2 * HOUR_MS] {
        let (mut rig, proxy) = Rig::recording(Qos::default(), &["a"]);
        rig.pull_one(1, proxy, lasting(HOUR_MS));
        rig.run();
        let lease = Lease { tenure: rig.tenure(), delivery: 1 };
        let mut settlement = Box::new(SettleReported::new(touch(proxy), Some(lease)));
        settlement.length_ms = Some(length_ms);
        rig.ask(Request::Settle { session: SessionId(3), settlement });
        assert_eq!(rig.run().1, [confirmed(9, proxy, 0).into()]);
        rig.crash();
        rig.join(2, proxy, PUSH);
        if length_ms > 0 {
            // A new leader waits this long for the renewal of a shorter lease.
            let lasts_ms = length_ms.max(crate::types::limits::CLAIM_WAIT_MS);
            assert_eq!(rig.after(lasts_ms - 1), []);
        }
        assert_eq!(rig.after(1), [(2, 1, 2)], "{length_ms} ms");
    }
}

#[test]
fn the_delivery_number_does_not_fall() {
    let (mut rig, proxy) = Rig::recording(Qos::default(), &["a"]);
    for delivery in 1..=3 {
        rig.pull_one(1, proxy, lasting(1_000));
        assert_eq!(rig.run().0, [(1, 1, delivery)]);
        rig.after(RECORDED_MS);
        rig.after(1_000);
        rig.crash();
    }
}

#[test]
fn a_committed_pull_is_answered_only_after_its_record() {
    let (mut rig, proxy) = Rig::recording(Qos::default(), &["a"]);
    rig.pull_one(1, proxy, LeaseTerms::default().commit(true));
    let (command, token) = rig.proposal();
    assert!(matches!(command, Command::RecordJobs { .. }), "{command:?}");
    assert_eq!(rig.poll(), []);
    let reply = rig.cluster.apply(command);
    rig.end(token, Ok(reply));
    assert_eq!(rig.run().0, [(1, 1, 1)]);
    rig.crash();
    rig.join(2, proxy, PUSH);
    assert_eq!(rig.run().0, []);
}

/// A move task settles the letters that it takes with a purge.
#[test]
fn a_pull_omits_an_event_that_was_purged_before_its_record() {
    for is_told in [false, true] {
        let (mut rig, proxy) = Rig::recording(Qos::default(), &["a"]);
        rig.pull_one(1, proxy, LeaseTerms::default().commit(true));
        let (record, token) = rig.proposal();
        rig.cluster.apply(Command::Purge { proxy, sequences: seqs(&[1]) });
        rig.driver.changed(&[rig.cluster.read(default_channel)].into());
        if is_told {
            rig.drive(|driver, state, _| driver.purged(state, proxy));
        }
        assert_eq!(rig.poll(), []);
        let reply = rig.cluster.apply(record);
        rig.end(token, Ok(reply));
        let done = wire::PullDone { request: 1, consumer: 7, delivered: 0 };
        assert_eq!(rig.run(), (vec![], vec![done.into()]));
    }
}

#[test]
fn a_late_original_cannot_release_what_its_repeat_has_taken() {
    let (mut rig, proxy) = Rig::recording(Qos::default(), &["a"]);
    let pull = wire::Pull { request: 1, consumer: 7, events_max: 1, bytes_max: 1000, wait_ms: 0 };
    let named = wire::PullNamed::new(PullLeased::new(pull, lasting(1_000)), Some(5), None);
    for session in [1, 2] {
        rig.after(900);
        rig.join(session, proxy, Mode::Pull);
        rig.ask(Request::Pull { session: SessionId(session), pull: named.clone() });
        assert_eq!(rig.run().0, [(session, 1, 1)]);
    }
    let nacks = vec![wire::Nack { sequences: seqs(&[1]), delay_ms: wire::Nack::RELEASE }];
    let settle = wire::Settle { nacks, ..nack(proxy) };
    let release = settlement(SessionId(2), settle, None);
    rig.ask(release);
    rig.join(3, proxy, PUSH);
    assert_eq!(rig.after(900), []);
    assert_eq!(rig.after(1_200), [(3, 1, 2)]);
}

#[test]
fn quick_work_writes_no_record_and_a_slow_batch_one() {
    let (mut rig, proxy) = Rig::recording(Qos::default(), &["event"; 50]);
    rig.join(1, proxy, PUSH);
    assert_eq!(rig.run().0.len(), 50);
    rig.after(50);
    rig.settle(settle(1, proxy, &[1, 2, 3]));
    rig.run();
    assert_eq!(rig.record_count(proxy), 0);
    rig.after(RECORDED_MS);
    assert_eq!(rig.record_count(proxy), 1);
    rig.settle(settle(2, proxy, &Vec::from_iter(4..=50)));
    rig.run();
    assert_eq!(rig.record_count(proxy), 0, "settlements remove records");
}

#[test]
fn a_handover_records_the_youngest_lease_and_delivers_no_more() {
    let (mut rig, proxy) = Rig::recording(Qos::default(), &["a"]);
    rig.join(1, proxy, PUSH);
    rig.run();
    rig.driver.begin_handover(rig.cluster.now());
    rig.publish(&["b"]);
    let (command, token) = rig.proposal();
    assert!(!rig.driver.is_ready_to_hand_over());
    let reply = rig.cluster.apply(command);
    rig.end(token, Ok(reply));
    assert_eq!(rig.run().0, []);
    assert!(rig.driver.is_ready_to_hand_over());
    rig.driver.cancel_handover();
    assert_eq!(rig.run().0, [(1, 2, 1)]);
    rig.crash();
    rig.join(2, proxy, PUSH);
    assert_eq!(rig.run().0, [(2, 2, 1)]);
}

#[test]
fn a_handover_waits_two_seconds_at_most_for_a_webhook() {
    for is_answered in [true, false] {
        let (mut rig, proxy) = Rig::recording(Qos::default(), &["a"]);
        rig.join_as(1, proxy, Mode::Pull, SessionKind::Internal);
        let consumer = ConsumerId { session: SESSION, handle: 7 };
        rig.ask(plain_pull(consumer, 1, (1, 99), 0));
        rig.run();
        rig.driver.begin_handover(rig.cluster.now());
        rig.after(1_999);
        assert!(!rig.driver.is_ready_to_hand_over());
        if is_answered {
            rig.settle(settle(1, proxy, &[1]));
        }
        rig.after(u64::from(!is_answered));
        assert!(rig.driver.is_ready_to_hand_over());
    }
}
