//! Late and outdated tokens under the rules of SQS, with and without a change of leader.

use super::*;
use crate::types::QosKey;
use crate::wire::LeaseRule::{self, Lenient, Native, Strict};
use crate::wire::SettleReported;

const LEASE_MS: u64 = 10_000;

/// A proxy with one event, and the lease of its first delivery.
struct Job {
    rig: Rig,
    proxy: ProxyId,
    first: Lease,
    sessions: u64,
}

impl Job {
    fn running(qos: Qos) -> Job {
        let (rig, proxy) = Rig::recording(qos, &["a"]);
        let first = Lease { tenure: rig.tenure(), delivery: 1 };
        let mut job = Job { rig, proxy, first, sessions: 0 };
        assert_eq!(job.pull(), Some(1));
        job
    }

    fn end_lease(&mut self, fails_over: bool) {
        self.rig.after(LEASE_MS);
        if fails_over {
            self.rig.crash();
        }
    }

    /// The number of the delivery that a new worker gets.
    fn pull(&mut self) -> Option<u32> {
        self.sessions += 1;
        self.rig.pull_one(self.sessions, self.proxy, lasting(LEASE_MS).commit(true));
        self.rig.run().0.first().map(|(_, _, delivery)| *delivery)
    }

    fn ack(&mut self, rule: LeaseRule) -> Result<u64, Code> {
        self.report(settle(9, self.proxy, &[1]), rule, None)
    }

    fn touch(&mut self, rule: LeaseRule, length_ms: u64) -> Result<(), Code> {
        self.report(touch(self.proxy), rule, Some(length_ms)).map(drop)
    }

    fn report(
        &mut self,
        settle: Settle,
        rule: LeaseRule,
        length_ms: Option<u64>,
    ) -> Result<u64, Code> {
        let mut reported = SettleReported::new(settle, Some(self.first));
        reported.rule = rule;
        reported.length_ms = length_ms;
        self.rig.ask(Request::Settle { session: SessionId(99), settlement: Box::new(reported) });
        let messages = self.rig.run().1;
        let [ServerMessage::SettleConfirmed(answer)] = &messages[..] else {
            panic!("{messages:?}")
        };
        answer.refused.as_ref().map_or(Ok(answer.settled), |why| Err(why.code))
    }
}

#[test]
fn the_strict_rule_refuses_late_and_outdated_tokens() {
    for fails_over in [false, true] {
        let mut job = Job::running(Qos::default());
        job.end_lease(fails_over);
        for next in [Some(2), None] {
            assert_eq!(job.ack(Strict), Err(Code::LeaseEnded));
            assert_eq!(job.touch(Strict, 0), Err(Code::LeaseEnded));
            assert_eq!(job.pull(), next);
        }
        assert_eq!(job.ack(Native), Ok(1));
    }
}

#[test]
fn a_strict_ack_counts_after_a_failover_and_can_be_repeated() {
    let mut job = Job::running(Qos::default());
    assert_eq!(job.touch(Strict, HOUR_MS), Ok(()));
    job.rig.after(LEASE_MS);
    job.rig.crash();
    assert_eq!([job.ack(Strict), job.ack(Strict)], [Ok(1), Ok(0)]);
}

#[test]
fn a_lenient_touch_resumes_an_ended_lease_and_costs_no_attempt() {
    for (before, after) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut job = Job::running(Qos::from([(QosKey::MAX_DELIVERIES, 2)]));
        job.end_lease(before);
        assert_eq!(job.touch(Native, HOUR_MS), Err(Code::LeaseEnded));
        assert_eq!(job.touch(Lenient, 0), Ok(()));
        assert_eq!(job.touch(Lenient, HOUR_MS), Ok(()));
        if after {
            job.rig.crash();
        }
        job.rig.after(HOUR_MS / 2);
        assert_eq!(job.pull(), None);
        job.rig.after(HOUR_MS / 2);
        assert_eq!(job.pull(), Some(2), "failover before: {before}, after: {after}");
    }
}

#[test]
fn a_lenient_touch_resumes_no_lease_beyond_max_running() {
    let pause = (QosKey::REDELIVERY_DELAY_MAX, Some(60_000));
    let qos = Qos::from_iter([(QosKey::MAX_RUNNING, Some(1)), pause]);
    let (rig, proxy) = Rig::recording(qos, &["a", "b"]);
    let first = Lease { tenure: rig.tenure(), delivery: 1 };
    let mut job = Job { rig, proxy, first, sessions: 0 };
    assert_eq!(job.pull(), Some(1));
    job.end_lease(false);
    assert_eq!(job.pull(), Some(1), "the first delivery of the other event");
    assert_eq!(job.touch(Lenient, HOUR_MS), Err(Code::LeaseEnded));
}

#[test]
fn an_outdated_lenient_touch_shortens_a_lease_only_under_the_same_leader() {
    for fails_over in [false, true] {
        let mut job = Job::running(Qos::default());
        job.end_lease(fails_over);
        assert_eq!(job.pull(), Some(2));
        assert_eq!(job.touch(Lenient, HOUR_MS), Ok(()));
        job.rig.after(HOUR_MS / 2);
        assert_eq!(job.pull(), None);
        assert_eq!(job.touch(Lenient, 0), Ok(()));
        assert_eq!(job.pull(), (!fails_over).then_some(3));
    }
}
