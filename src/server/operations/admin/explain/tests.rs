//! Tables of facts and the sentences that they lead to.

use super::*;
use crate::core::dispatch::{EventState as Pending, Wait};
use crate::core::filter::Origin;
use crate::core::machine::{DeliveryAttributes, RecordedOutcome, Slot};
use crate::types::{
    Event, Interest, OnFilterError, OrderKey, Outcome, ProxyId, ProxyQos, Subscription, TypeId,
    Value,
};
use crate::wire::admin::DeadLetterPlace;

/// The event that is asked about.
const SEQ: Seq = 7;

fn at(seconds: u64) -> Timestamp {
    Timestamp(seconds * 1_000_000)
}

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn filter(text: &str) -> Subscription {
    Subscription::default().with_filter(Some(text))
}

/// At second 100, proxy `p` of admin `a` and a `shop::order` of second 40 whose region is `us`.
struct Facts {
    channel: ChannelFacts,
    proxy: ProxyFacts,
    live: Explanation,
}

type Edit = fn(&mut Facts);

impl Facts {
    fn new(standing: Standing) -> Facts {
        let slot = Slot {
            index: 1,
            position: 0,
            size: 10,
            accepted: at(40),
            mark: DeliveryAttributes::default(),
            kind: TypeId(0),
            order_key: OrderKey::default(),
            waiting: 1,
        };
        let channel = ChannelFacts {
            is_lost: false,
            is_cancelled: false,
            is_superseded: false,
            is_last: false,
            name: name("c"),
            best_effort: false,
            keeps_last: false,
            held_from: None,
            keeps_no_dead_letters: false,
            first_seq: 1,
            next_seq: 10,
            proxies: 1,
            slot: Some(slot),
            now: at(100),
            calendar: Default::default(),
        };
        let proxy = ProxyFacts {
            id: ProxyId(2),
            name: name("p"),
            admin: name("a"),
            suspended: false,
            has_webhook: false,
            interest: Interest::default(),
            on_error: OnFilterError::Skip,
            keeps_unknown: true,
            mistyped: None,
            service: ProxyQos::default(),
            start_seq: 1,
            oldest: Some((SEQ, at(40))),
            filtered: (0, 9),
            filter_errors: 0,
            standing,
            dead_letter: None,
            dead_letter_channel: None,
            spent: None,
        };
        let live = Explanation {
            lacking_name: None,
            event: Some((SEQ, Pending::Waiting(Wait::Turn))),
            blocked: None,
            consumers: Vec::new(),
            pending: 3,
            in_flight: 0,
            delayed: 0,
            waiting_for_key: 0,
            unstarted: 0,
            unevaluated: 0,
            activity: Default::default(),
            job: None,
            failed_at: None,
            last_error: None,
        };
        Facts { channel, proxy, live }
    }

    fn state(&mut self, state: Pending<String>) {
        self.live.event = Some((SEQ, state));
    }

    fn in_flight(&mut self) {
        let consumer = Some("'worker'".into());
        self.state(Pending::InFlight { consumer, since: at(88), lease_ends: at(118), delivery: 2 });
    }

    fn explain(&self, seq: Option<Seq>) -> ProxyExplanation {
        let mut event = Event::of_body("x");
        (event.header.domain, event.header.kind) = ("shop".into(), "order".into());
        event.header.fields.push(("region".into(), Value::Text("us".into())));
        let event = self.channel.slot.map(|_| event.encode().unwrap()).ok_or("it is gone".into());
        let Facts { channel, proxy, live } = self;
        let selections =
            selection::evaluate(std::slice::from_ref(proxy), &Origin::default(), SEQ, &event);
        Case { channel, proxy, selection: &selections[0], live: Some(live) }.explain(seq)
    }

    /// `wanted` is `state/cause: ` and then words that the reason has.
    #[track_caller]
    fn check(&self, seq: Option<Seq>, wanted: &str) {
        let found = self.explain(seq);
        let (head, words) = wanted.split_once(": ").unwrap();
        assert_eq!(format!("{}/{}", found.state, found.cause), head, "{found:?}");
        assert!(found.reason.contains(words), "{:?} lacks {words:?}", found.reason);
        assert!(found.reason.ends_with('.') && !found.reason.contains("  "), "{:?}", found.reason);
        let documented = include_str!("../../../../../docs/reference/explain.md");
        assert!(
            documented.contains(&format!("`{}`", found.cause)),
            "{} is not documented",
            found.cause
        );
    }
}

fn check_all(standing: Standing, seq: Option<Seq>, table: &[(Edit, &str)]) {
    for (edit, wanted) in table {
        let mut facts = Facts::new(standing);
        edit(&mut facts);
        facts.check(seq, wanted);
    }
}

fn known(outcome: Outcome) -> Standing {
    Standing::Settled(RecordedOutcome::Known(outcome))
}

#[test]
fn each_wait_has_its_sentence() {
    for (wait, wanted) in [
        (Wait::Evaluation, "evaluation: The event waits for the filter"),
        (Wait::Unreadable(3), "unreadable: cannot read event 3"),
        (Wait::Start(at(160)), "start_time: 1970-01-01T00:02:40Z, in 1m."),
        (Wait::Start(Timestamp(u64::MAX)), "start_time: 9999-12-31T23:59:59Z"),
        (Wait::Key(4), "key: `aqueduct explain c 4 --proxy p`"),
        (Wait::KeyLimit(2), "key_limit: max_in_flight_per_key=2"),
        (Wait::KeyRetries(8), "key_limit: share of max_in_flight, which is 8"),
        (
            Wait::KeyRate(Some(at(102))),
            "key_rate: next delivery is due at 1970-01-01T00:01:42Z, in 2s.",
        ),
        (Wait::KeyRate(None), "key_rate: its key's rate"),
        (Wait::RestingKeys, "key_rate: 262144 keys wait"),
        (Wait::KeySearch, "key_limit: does not see the later ones"),
        (Wait::Delay(at(105)), "delay: in 5s."),
        (Wait::Pause(2), "delay: event 2, which has failed"),
        (Wait::Resume, "suspended: `aqueduct admin resume c a`"),
        (Wait::LetterRoom, "dead_letters_full: `aqueduct dead replay c --all`"),
        (Wait::Consumer, "no_consumer: `aqueduct events ls c --proxy p`"),
        (Wait::Holder, "holder: the holder of the exclusive proxy"),
        (Wait::InFlightLimit(1), "in_flight_limit: the limit of 1 event in flight"),
        (Wait::RunningLimit(3), "in_flight_limit: max_running=3"),
        (Wait::Demand, "no_demand: a consumer to ask for more"),
        (Wait::RateLimit(5, 1000), "rate_limit: 5 events a second"),
        (Wait::RateLimit(30, 60_000), "rate_limit: 30 events in 1m"),
        (Wait::Pacing(at(101)), "pacing: in 1s."),
        (Wait::Turn, "turn: its turn"),
    ] {
        let mut facts = Facts::new(Standing::Pending);
        facts.state(Pending::Waiting(wait));
        facts.check(Some(SEQ), &format!("waiting/{wanted}"));
    }
}

#[test]
fn a_pending_event_is_in_flight_or_about_to_be_settled() {
    check_all(
        Standing::Pending,
        Some(SEQ),
        &[
            (
                Facts::in_flight,
                "in_flight/in_flight: at 'worker' for 12s, as delivery 2. Its lease ends in 18s",
            ),
            (
                |f| {
                    f.state(Pending::Waiting(Wait::Consumer));
                    f.proxy.service.max_deliveries = 1;
                    f.live.job.get_or_insert_default().failed_attempts = 1;
                },
                "waiting/no_demand: the next receive or pull makes it a dead letter",
            ),
            (|f| f.state(Pending::Settling), "waiting/settling: is being settled"),
            (|f| f.state(Pending::Excluded), "waiting/excluded: is about to be settled"),
            (|f| f.live.event = None, "unknown/changed: Ask again"),
            (
                |f| f.proxy.interest.own = filter("region = 'eu'"),
                "waiting/filter: about to be filtered",
            ),
            (|f| f.proxy.interest.own = filter("region = 'us'"), "waiting/turn: its turn"),
            (
                |f| {
                    (f.proxy.interest.own, f.proxy.on_error) =
                        (filter("x = 1"), OnFilterError::Deliver)
                },
                "waiting/turn: its turn",
            ),
            (
                |f| {
                    (f.proxy.interest.own, f.proxy.on_error) =
                        (filter("x = 1"), OnFilterError::DeadLetter)
                },
                "waiting/filter_error: about to become a dead letter",
            ),
            (
                |f| {
                    f.proxy.interest.own = filter("region = 'eu'");
                    f.in_flight();
                },
                "in_flight/in_flight: at 'worker'",
            ),
        ],
    );
}

#[test]
fn a_filtered_event_names_the_part_that_decided() {
    check_all(
        known(Outcome::Filtered),
        Some(SEQ),
        &[
            (
                |f| f.proxy.interest.own = filter("region = 'eu'"),
                "filtered/filter: of the proxy, because `region = 'eu'` is not true",
            ),
            (
                |f| f.proxy.interest.admin = filter("region = 'eu'"),
                "filtered/filter: filter of admin 'a', because",
            ),
            (
                |f| f.proxy.interest.own = filter("x = 1"),
                "filtered/filter_error: set on_filter_error",
            ),
            (
                |f| f.proxy.interest.own = Subscription::from_iter(["bank::*".parse().unwrap()]),
                "filtered/type: Its type is shop::order, and the proxy subscribes to bank::*.",
            ),
            (|_| (), "filtered/earlier_subscription: `aqueduct proxy seek c p --from seq:7`"),
            (
                |f| (f.proxy.interest.own, f.channel.slot) = (filter("x = 1"), None),
                "filtered/subscription: It is unknown which: it is gone.",
            ),
        ],
    );
    let mut facts = Facts::new(known(Outcome::Filtered));
    facts.proxy.interest.admin = filter("TRUE AND region = 'eu'");
    let json = serde_json::to_value(facts.explain(Some(SEQ))).unwrap();
    let wanted = serde_json::json!({"admin": "a", "filter": "TRUE AND region = 'eu'",
        "part": "region = 'eu'", "values": {"region": "us"}, "error": null});
    assert_eq!((&json["name"], &json["state"]), (&"p".into(), &"filtered".into()));
    assert_eq!(json["mismatch"], wanted);
}

#[test]
fn an_outcome_that_is_not_recorded_is_evaluated_or_unknown() {
    let either = |selection_unchanged| {
        Standing::Settled(RecordedOutcome::AckedOrFiltered { selection_unchanged })
    };
    let other: Edit = |f| f.proxy.interest.own = filter("region = 'eu'");
    check_all(
        either(true),
        Some(SEQ),
        &[
            (other, "filtered/filter: The event was filtered."),
            (|f| f.proxy.interest.own = filter("region = 'us'"), "acked/acked: acknowledged"),
            (
                |f| (f.proxy.interest.own, f.channel.slot) = (filter("x = 1"), None),
                "unknown/acked_or_filtered: and it is gone.",
            ),
        ],
    );
    check_all(either(false), Some(SEQ), &[(other, "unknown/acked_or_filtered: has changed")]);
    let unknown = Standing::Settled(RecordedOutcome::Unknown);
    check_all(unknown, Some(SEQ), &[(other, "unknown/not_recorded: `aqueduct proxy show c p`")]);
}

#[test]
fn rare_outcomes_give_their_cause_where_it_is_known() {
    check_all(
        known(Outcome::Expired),
        Some(SEQ),
        &[
            (
                |f| f.channel.slot.as_mut().unwrap().mark.stop = at(50),
                "expired/stop_time: ended at 1970-01-01T00:00:50Z",
            ),
            (|f| f.proxy.service.timeout_ms = 5_000, "expired/timeout: timeout of 5s"),
            (|f| f.proxy.service.timeout_ms = 500_000, "expired/expired: have changed since"),
            (|f| f.channel.slot = None, "expired/expired: Its stop time or a timeout"),
        ],
    );
    check_all(
        known(Outcome::DeadLettered),
        Some(SEQ),
        &[
            (
                |f| {
                    f.proxy.dead_letter =
                        Some(DeadLetterPlace::new(name("c.dead"), 2, "bad".into()))
                },
                "dead_lettered/dead_lettered: dead letter 2 in 'c.dead', with the reason \"bad\"",
            ),
            (
                |f| {
                    let reason = "filter error (cast): n is not a number".into();
                    f.proxy.dead_letter = Some(DeadLetterPlace::new(name("c.dead"), 2, reason))
                },
                "dead_lettered/dead_lettered: First change the filter",
            ),
            (|_| (), "dead_lettered/dead_lettered: replayed, dropped, erased or pushed out"),
        ],
    );
    check_all(
        known(Outcome::Skipped),
        Some(SEQ),
        &[
            (|_| (), "skipped/skipped: It was cancelled, a purge or a seek"),
            (|f| f.channel.slot.as_mut().unwrap().size = 0, "skipped/skipped: It was erased"),
            (|f| f.channel.slot = None, "skipped/skipped: moved or erased"),
        ],
    );
    check_all(
        known(Outcome::Discarded),
        Some(SEQ),
        &[(|_| (), "discarded/discarded: discard_policy")],
    );
}

#[test]
fn no_seek_is_advised_for_an_erased_event() {
    let mut facts = Facts::new(Standing::NotOffered);
    facts.proxy.start_seq = 9;
    assert!(facts.explain(Some(SEQ)).reason.contains("To deliver it"));
    facts.channel.slot.as_mut().unwrap().size = 0;
    assert!(!facts.explain(Some(SEQ)).reason.contains("To deliver it"));
}

#[test]
fn an_event_outside_the_ledger_is_unknown() {
    check_all(
        Standing::NotOffered,
        Some(SEQ),
        &[
            (|f| f.proxy.start_seq = 9, "unknown/before_start: begins at event 9"),
            (|f| f.channel.next_seq = SEQ, "unknown/not_published: not been published"),
            (
                |f| (f.channel.best_effort, f.channel.first_seq) = (true, 8),
                "unknown/earlier_leader: before the current leader",
            ),
        ],
    );
}

#[test]
fn a_proxy_says_why_it_is_idle_or_behind() {
    check_all(
        Standing::NotOffered,
        None,
        &[
            (
                |f| f.live.event = None,
                "waiting/no_events: no event is pending. It has no consumer.",
            ),
            (
                |f| (f.live.event, f.proxy.filtered, f.proxy.filter_errors) = (None, (9, 9), 2),
                "waiting/no_events: has filtered 9 of 9 events. Its filter failed for 2 events",
            ),
            (
                |f| {
                    (f.live.event, f.live.blocked, f.proxy.suspended) =
                        (None, Some(Wait::Resume), true)
                },
                "waiting/suspended: `aqueduct proxy resume c p`",
            ),
            (
                |f| (f.live.blocked, f.live.delayed) = (Some(Wait::Consumer), 1),
                "waiting/no_consumer: The proxy has 3 pending events (1 waiting for a retry); the oldest is 7, \
             accepted 1m ago. The proxy waits for a consumer",
            ),
            (
                |f| {
                    (f.live.blocked, f.live.in_flight) = (Some(Wait::Demand), 3);
                    f.in_flight();
                },
                "in_flight/in_flight: The oldest has been in flight at 'worker'",
            ),
        ],
    );
}

#[test]
fn the_summary_is_about_the_event_and_the_channel() {
    let table: [(Edit, Option<Seq>, &str); 8] = [
        (|_| (), Some(SEQ), "Event 7 of channel 'c' was accepted at 1970-01-01T00:00:40Z."),
        (|f| f.channel.slot = None, Some(SEQ), "Channel 'c' no longer retains event 7."),
        (|f| f.channel.slot = None, Some(10), "has no event 10 yet; its next event is 10."),
        (|f| f.channel.proxies = 0, Some(SEQ), "Create one with `aqueduct proxy create c PROXY`."),
        (
            |f| (f.channel.proxies, f.channel.held_from) = (0, Some(1)),
            Some(SEQ),
            "wait seven days for the first. Create one with `aqueduct proxy create c PROXY`.",
        ),
        (|f| (f.channel.proxies, f.channel.keeps_last) = (0, true), None, "is 9."),
        (|_| (), None, "The newest event of channel 'c' is 9."),
        (|f| f.channel.next_seq = 1, None, "Channel 'c' has no events yet."),
    ];
    for (edit, seq, wanted) in table {
        let mut facts = Facts::new(Standing::NotOffered);
        edit(&mut facts);
        let summary = overview::summary(&facts.channel, seq);
        assert!(summary.ends_with(wanted), "{summary}");
    }
}
