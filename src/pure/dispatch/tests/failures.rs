//! Suspects, the reasons of failures and their history, cancelled jobs, and the names of workers.

use super::fake::FakeFacts;
use crate::dispatch::*;
use crate::types::{
    Code, ConsumerIdentity, Lease, ProxyId, ProxyQos, Seq, SeqRanges, Tenure, Timestamp,
};

const PROXY: ProxyId = ProxyId(7);
const PULLER: ConsumerKey = ConsumerKey(1);
const LEASE_MS: u64 = 1000;

struct Rig {
    facts: FakeFacts,
    dispatcher: Dispatcher,
    now: Timestamp,
}

impl Rig {
    fn new(events: usize, max_deliveries: u32) -> Rig {
        let mut facts = FakeFacts::default();
        let service = ProxyQos {
            ack_wait_ms: LEASE_MS,
            max_deliveries,
            max_in_flight: 10_000,
            ..ProxyQos::default()
        };
        facts.add_proxy(PROXY, service);
        facts.events.extend(std::iter::repeat_n(FakeFacts::plain(2, 10), events));
        let mut dispatcher = Dispatcher::new(Tenure(1));
        let consumer = (PULLER, ConsumerIdentity::default());
        dispatcher.attach(&facts, consumer, Attachment::Durable(PROXY), Mode::Pull).unwrap();
        Rig { facts, dispatcher, now: Timestamp(0) }
    }

    /// Commits all proposals, and returns the delivered events.
    fn poll(&mut self) -> Vec<Seq> {
        let mut seqs = Vec::new();
        for action in self.dispatcher.poll(&self.facts, self.now) {
            match &action {
                Action::Deliver { events, .. } => seqs.extend(events.iter().map(|event| event.seq)),
                Action::Settle { proposal, .. } | Action::CountAttempts { proposal, .. } => {
                    let is_stale = self.facts.apply(&action);
                    self.dispatcher.applied(PROXY, *proposal, is_stale, self.now);
                }
                _ => {}
            }
        }
        seqs
    }

    fn pull(&mut self, events_max: u32) -> Vec<Seq> {
        let pull = Pull { request: 1, events_max, bytes_max: 1 << 20, deadline: self.now };
        self.dispatcher.pull(PULLER, pull).unwrap();
        self.poll()
    }

    fn expire(&mut self) {
        self.now = self.now.plus_millis(LEASE_MS);
        self.poll();
    }

    fn nack(&mut self, seqs: &[Seq], reason: &str) {
        let reasons: Reasons = seqs.iter().map(|seq| (*seq, reason.to_owned())).collect();
        let events: SeqRanges = seqs.iter().copied().collect();
        self.dispatcher.nack_with(PROXY, None, (&events, &reasons), 0, self.now);
        self.poll();
    }

    fn reason(&self, seq: Seq) -> String {
        self.dispatcher.last_failure(PROXY, seq).unwrap().to_string()
    }
}

impl Rig {
    fn with_history(events: usize, max_deliveries: u32) -> Rig {
        let mut rig = Rig::new(events, max_deliveries);
        let service = rig.facts.proxy(PROXY).unwrap().service;
        rig.facts.add_proxy(PROXY, ProxyQos { job_history: true, ..service });
        rig
    }

    fn ack(&mut self, seq: Seq) {
        self.dispatcher.ack(&self.facts, PROXY, &SeqRanges::from_iter([seq])).unwrap();
        self.poll();
    }

    /// Stores all notes, and gives each as its sequence, its number and its ending.
    fn notes(&mut self) -> Vec<(Seq, u32, Ending)> {
        let mut all = Vec::new();
        loop {
            let notes = self.dispatcher.propose_attempts(self.now, true);
            if notes.is_empty() {
                return all;
            }
            self.dispatcher.attempts_stored(true, self.now);
            all.extend(notes.into_iter().map(|note| (note.seq, note.attempt, note.ending)));
        }
    }
}

fn failed(reason: &str) -> Ending {
    Ending::Failed(Failure::reported(reason))
}

#[test]
fn a_history_has_each_failure_and_the_success_after_one() {
    let mut rig = Rig::with_history(3, 0);
    rig.pull(3);
    rig.ack(1);
    rig.nack(&[2], "first");
    rig.dispatcher.term(&rig.facts, PROXY, &SeqRanges::from_iter([3]), "never").unwrap();
    rig.pull(1);
    rig.expire();
    rig.pull(1);
    rig.ack(2);
    let expired = Ending::Failed(Failure::LeaseExpired);
    let expected =
        [(2, 1, failed("first")), (3, 1, failed("never")), (2, 2, expired), (2, 3, Ending::Acked)];
    assert_eq!(rig.notes(), expected);

    let mut without = Rig::new(1, 0);
    without.pull(1);
    without.nack(&[1], "first");
    assert_eq!(without.notes(), []);
}

#[test]
fn a_success_in_a_transaction_ends_the_condition_failing_and_is_in_the_history() {
    let mut rig = Rig::with_history(1, 0);
    rig.now = Timestamp(0).plus_millis(1_000_000);
    rig.pull(1);
    rig.nack(&[1], "first");
    rig.pull(1);
    rig.now = rig.now.plus_millis(1);
    rig.dispatcher.transacted(PROXY, &SeqRanges::from_iter([1]), rig.now);
    rig.poll();
    let totals = rig.dispatcher.failed_attempts(PROXY).unwrap();
    assert!(totals.succeeded_at > totals.latest_at, "{totals:?}");
    assert_eq!(rig.notes(), [(1, 1, failed("first")), (1, 2, Ending::Acked)]);
}

#[test]
fn a_success_names_no_worker_after_an_operator_has_retried_the_running_job() {
    for (is_retried, expected) in [(false, "second"), (true, "")] {
        let mut rig = Rig::with_history(1, 0);
        rig.pull(1);
        rig.nack(&[1], "first");
        rig.dispatcher.set_worker(PULLER, "second");
        rig.pull(1);
        if is_retried {
            rig.dispatcher.retry_job(&rig.facts, PROXY, 1, rig.now).unwrap();
            assert_eq!(rig.pull(1), [1]);
        }
        rig.ack(1);
        let success = rig.dispatcher.unstored_attempts(PROXY, 1).pop().unwrap();
        assert_eq!((success.ending, &*success.worker), (Ending::Acked, expected));
    }
}

#[test]
fn a_history_has_the_first_hundred_attempts_and_the_last() {
    let mut rig = Rig::with_history(1, 150);
    while !rig.pull(1).is_empty() {
        rig.nack(&[1], "again");
    }
    let numbers = Vec::from_iter(rig.notes().into_iter().map(|note| note.1));
    assert_eq!(numbers, Vec::from_iter((1..=100).chain([150])));
}

#[test]
fn notes_that_are_refused_wait_within_their_limit_and_the_rest_is_counted() {
    const JOBS: usize = 8000;
    let mut rig = Rig::with_history(JOBS, 0);
    let mut seqs = Vec::new();
    while seqs.len() < JOBS {
        seqs.extend(rig.pull(1000));
    }
    rig.nack(&seqs, &"x".repeat(500));
    assert_eq!(rig.dispatcher.propose_attempts(rig.now, false), []);
    rig.now = rig.dispatcher.next_wakeup().unwrap();
    assert!(!rig.dispatcher.propose_attempts(rig.now, false).is_empty());
    rig.dispatcher.attempts_stored(false, rig.now);
    assert_eq!(rig.notes(), []);
    assert_eq!(rig.dispatcher.unstored_attempts(PROXY, 1).len(), 1);
    rig.now = rig.now.plus_millis(100);
    let (stored, dropped) = (rig.notes().len(), rig.dispatcher.take_dropped_attempts() as usize);
    assert!(dropped > 0 && stored + dropped == JOBS, "{stored} stored, {dropped} dropped");
}

#[test]
fn silent_attempts_make_a_suspect_and_reported_ones_do_not() {
    // An attempt ends in silence (s) or with a nack (n).
    for (attempts, max_deliveries, is_suspect) in [
        ("s", 0, false),
        ("ss", 0, true),
        ("sns", 0, false),
        ("ssn", 0, false),
        ("s", 2, true),
        ("s", 3, false),
        ("sn", 3, true),
        ("nn", 3, false),
    ] {
        let mut rig = Rig::new(1, max_deliveries);
        for attempt in attempts.chars() {
            assert_eq!(rig.pull(1), [1]);
            if attempt == 's' { rig.expire() } else { rig.nack(&[1], "no") }
        }
        assert_eq!(
            rig.dispatcher.is_suspect(PROXY, 1),
            is_suspect,
            "{attempts} of {max_deliveries}"
        );
    }
}

#[test]
fn suspects_come_alone_and_take_turns_with_other_events() {
    let mut rig = Rig::new(7, 0);
    for _ in 0..2 {
        assert_eq!(rig.pull(3), [1, 2, 3]);
        rig.expire();
    }
    let pulls: [&[Seq]; 6] = [&[1], &[4], &[2], &[5], &[3], &[6, 7]];
    pulls.into_iter().for_each(|expected| assert_eq!(rig.pull(10), expected));
}

#[test]
fn the_count_of_failures_outlasts_an_idle_proxy() {
    let mut rig = Rig::new(2, 2);
    rig.pull(2);
    rig.nack(&[1], "no such mailbox");
    rig.expire();
    assert_eq!([rig.reason(1), rig.reason(2)], ["no such mailbox", "the lease expired"]);
    assert_eq!([rig.pull(2), rig.pull(2)], [[1], [2]]);
    rig.nack(&[1, 2], "again");
    rig.dispatcher.detach(PULLER, Departure::Returned);
    rig.poll();
    assert!(rig.dispatcher.queues.is_empty());
    let failed = rig.dispatcher.failed_attempts(PROXY).unwrap();
    assert_eq!((failed.count, failed.latest_at), (4, rig.now));
    assert_eq!(failed.latest.to_string(), "again");
}

#[test]
fn no_part_of_the_dispatcher_keeps_the_reason_of_an_erased_job() {
    for is_idle in [false, true] {
        let mut rig = Rig::new(2, 1);
        rig.pull(2);
        rig.nack(&[1], "no such mailbox");
        if is_idle {
            rig.nack(&[2], "no such mailbox");
            rig.dispatcher.detach(PULLER, Departure::Returned);
        }
        rig.poll();
        assert_eq!(rig.dispatcher.queues.is_empty(), is_idle);
        let is_quoted = |rig: &Rig| format!("{:?}", rig.dispatcher).contains("mailbox");
        assert!(is_quoted(&rig));
        let channel = rig.facts.proxy(PROXY).unwrap().channel;
        rig.dispatcher.delete_texts(&rig.facts, channel, &[PROXY]);
        assert!(!is_quoted(&rig), "{:#?}", rig.dispatcher);
    }
}

#[test]
fn reasons_are_cut_and_shorter_when_very_many_events_have_failed() {
    let mut rig = Rig::new(5000, 0);
    let seqs: Vec<Seq> = (0..50).flat_map(|_| rig.pull(100)).collect();
    rig.nack(&seqs, &"€".repeat(200));
    assert_eq!([rig.reason(1).len(), rig.reason(5000).len()], [510, 63]);
    assert!(rig.reason(1).ends_with("€…") && rig.reason(5000).ends_with("€…"));
}

#[test]
fn a_name_is_kept_only_while_it_has_events_or_a_consumer() {
    let mut rig = Rig::new(2, 0);
    for name in ["holds", "is done"] {
        rig.dispatcher.set_worker(PULLER, name);
        rig.pull(1);
    }
    let done = rig.dispatcher.queues[&PROXY].window.get(2).unwrap().worker;
    rig.dispatcher.ack(&rig.facts, PROXY, &[2].into_iter().collect()).unwrap();
    (0..5000).for_each(|number| rig.dispatcher.set_worker(PULLER, &format!("worker-{number}")));
    assert_eq!(rig.dispatcher.worker_of(PROXY, 1), Some("holds"));
    assert_eq!(rig.dispatcher.worker_name(done), None);
}

#[test]
fn a_renewal_learns_of_a_cancellation_before_and_after_its_commit() {
    let mut rig = Rig::new(2, 5);
    let pulled = rig.pull(2);
    let lease = Lease { tenure: Tenure(1), delivery: 1 };
    let refusals = |rig: &Rig| -> Vec<Option<Code>> {
        let renew = |seq: &Seq| rig.dispatcher.check_out(&rig.facts, PROXY, *seq, lease);
        pulled.iter().map(|seq| renew(seq).err().map(|refusal| refusal.code)).collect()
    };
    assert_eq!(refusals(&rig), [None, None]);

    rig.dispatcher.cancel_job(&rig.facts, PROXY, pulled[0]).unwrap();
    rig.dispatcher.give_up_job(&rig.facts, PROXY, pulled[1], "given up", rig.now).unwrap();
    assert!(pulled.iter().all(|seq| rig.facts.is_pending(PROXY, *seq)));
    assert_eq!(refusals(&rig), [Some(Code::AlreadySettled); 2]);
    rig.poll();
    assert_eq!(refusals(&rig), [Some(Code::AlreadySettled); 2]);
}
