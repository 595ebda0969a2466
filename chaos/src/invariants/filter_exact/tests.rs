//! Histories that keep and break `filter-exact`.

use super::*;
use crate::history::predicate::Text;
use crate::history::{Definition, DropReason, EventQos, ON_FILTER_ERROR};
use crate::invariants::testing::*;

const EU: u64 = 1;
const US: u64 = 2;
const NONE: u64 = 3;

fn one() -> FilterExact {
    FilterExact::default()
}

fn region(name: &str) -> Predicate {
    Predicate::Equals(Text::Region, name.into())
}

/// The event for a sequence. Sequences take turns: `eu`, `us`, and no region.
fn id(seq: u64) -> EventId {
    let wanted = [None, Some("eu"), Some("us")][seq as usize % 3];
    (WITH_CONTENT + seq * 1000..).find(|event| Content::of(*event).region == wanted).unwrap()
}

fn of_eu(story: HistoryBuilder) -> HistoryBuilder {
    story.then(What::Filtering { consumer: "w".into(), channel: "c".into(), filter: region("eu") })
}

/// A durable consumer of `eu`, and one event of each kind.
fn durable(on_error: &str) -> HistoryBuilder {
    of_eu(story().subscribed_as(0, &[(ON_FILTER_ERROR, on_error)])).events(&[EU, US, NONE])
}

impl HistoryBuilder {
    fn events(self, seqs: &[u64]) -> HistoryBuilder {
        seqs.iter().fold(self, |story, seq| story.event(id(*seq), *seq))
    }

    fn gets(self, tenure: u64, seq: u64) -> HistoryBuilder {
        self.delivered_in(tenure, id(seq), seq, 0).acks(&[seq])
    }

    fn excludes(self, index: u64, ending: Ending, seqs: &[u64]) -> HistoryBuilder {
        self.then(What::Excluded { index, consumer: "w".into(), ending, seqs: seqs.to_vec() })
    }

    fn filters(self, index: u64, seqs: &[u64]) -> HistoryBuilder {
        self.excludes(index, Ending::Filtered, seqs)
    }

    fn asks_for_us(self) -> HistoryBuilder {
        self.redefine(1, Definition::Filter(Some(region("us"))))
    }

    /// Changes the filter to `us` at index 20 of tenure 7.
    fn edits(self) -> HistoryBuilder {
        self.asks_for_us().redefined(1, 20, 7)
    }

    fn whole_log(self) -> HistoryBuilder {
        let entry = |index| What::Committed { node: 1, index, term: 1, digest: 0 };
        (1..=40).map(entry).fold(self, HistoryBuilder::then)
    }

    fn counts(self, ledger: ProxyView) -> HistoryBuilder {
        self.status(view(3, &[ledger]))
    }
}

/// Whether the deliveries of an unfinished run are allowed.
fn allows(story: HistoryBuilder) -> bool {
    judge(one(), story, false).is_empty()
}

#[test]
fn an_event_is_delivered_only_if_it_passes() {
    for (on_error, seq, allowed) in [
        ("skip", EU, true),
        ("skip", US, false),
        ("skip", NONE, false),
        ("dead_letter", NONE, false),
        ("deliver", NONE, true),
        ("deliver", US, false),
    ] {
        assert_eq!(allows(durable(on_error).gets(7, seq)), allowed, "{on_error} {seq}");
    }
    let wrong = durable("skip").gets(7, EU).gets(7, US);
    catches(one(), wrong, "w/1 got seq 2 of w, which does not pass");
}

#[test]
fn the_filter_of_the_admin_decides_first() {
    let admin = |on_error, filter| {
        durable(on_error).redefine(1, Definition::AdminFilter(Some(filter))).redefined(1, 20, 7)
    };
    assert!(!allows(admin("skip", region("us")).gets(21, EU)));
    assert!(!allows(admin("skip", region("us")).gets(21, US)));
    assert!(allows(admin("deliver", region("us")).gets(21, NONE)));
    assert!(!allows(admin("deliver", Predicate::Exists(Text::Region)).gets(21, NONE)));
}

#[test]
fn an_edit_holds_once_the_leader_must_have_applied_it() {
    let edited = || durable("skip").edits();
    assert!(allows(edited().gets(7, US).gets(7, EU)), "it may have been sent before");
    assert!(!allows(edited().gets(21, EU)), "a later tenure");
    assert!(!allows(edited().gets(5, US)), "an earlier tenure");
    assert!(!allows(edited().events(&[4]).gets(7, 4)), "a later event");
    assert!(!allows(edited().events(&[5]).gets(7, 5).gets(7, EU)), "read after a later event");
    assert!(!allows(durable("skip").gets(7, US).edits()), "read before the request");
}

#[test]
fn an_unknown_edit_allows_both_filters_and_a_failed_one_the_old() {
    let ended = |outcome| durable("skip").asks_for_us().then(What::Redefined { ask: 1, outcome });
    let unknown = || ended(Outcome::Unknown("tenure_lost".into()));
    assert!(allows(unknown().gets(21, EU).gets(21, US)));
    assert!(!allows(unknown().gets(21, NONE)));
    holds(one(), unknown().filters(30, &[EU, US, NONE]).whole_log());
    assert!(!allows(ended(Outcome::Fail("no_leader".into())).gets(21, US)));
}

#[test]
fn a_matching_event_is_never_filtered() {
    let rest = || durable("skip").filters(10, &[US, NONE]).whole_log();
    holds(one(), rest().gets(7, EU).counts(ProxyView { filtered: 2, ..proxy(1, 0) }));
    catches(one(), rest().filters(11, &[EU]), "1 events of w were settled as no filter");
    let acked_late = rest().filters(11, &[EU]).gets(7, EU);
    let ledger = ProxyView { filtered: 3, ..proxy(0, 0) };
    catches(one(), acked_late.counts(ledger), "w counts 3 filtered, but only 2");
    let (consumer, judgement, seqs) = ("w".into(), DropReason::Expired, vec![EU]);
    let expiry = What::Judged { index: 11, tenure: 7, stamp_us: 0, consumer, judgement, seqs };
    holds(one(), rest().then(expiry));
}

#[test]
fn an_entry_counts_under_the_filter_at_its_index() {
    let edited = || durable("skip").edits().filters(10, &[NONE]).whole_log();
    holds(one(), edited().filters(19, &[US]).filters(21, &[EU]));
    catches(one(), edited().filters(19, &[US, EU]), "such as [1]");
    let too_late = || edited().filters(21, &[US]).filters(22, &[EU]);
    catches(one(), too_late(), "such as [2]");
    holds(one(), too_late().gets(7, US));
}

#[test]
fn an_error_ends_as_on_filter_error_says() {
    let rest = |on_error| durable(on_error).gets(7, EU).filters(10, &[US]).whole_log();
    let dead = |story: HistoryBuilder| {
        let letter = What::DeadLetter { consumer: "w".into(), channel: "c".into(), seq: NONE };
        story.excludes(10, Ending::DeadLettered, &[NONE]).then(letter)
    };
    holds(one(), dead(rest("dead_letter")));
    catches(one(), dead(rest("skip")), "such as [3]");
    catches(one(), rest("dead_letter").filters(10, &[NONE]), "such as [3]");
    catches(one(), rest("deliver").filters(10, &[NONE]), "such as [3]");
}

#[test]
fn without_the_log_any_filter_since_the_publish_may_have_excluded_an_event() {
    catches(one(), durable("skip"), "such as [1]");
    holds(one(), durable("skip").counts(ProxyView { discarded: 1, ..proxy(0, 0) }));
    holds(one(), durable("skip").edits());
    catches(one(), durable("skip").edits().events(&[4, 5]), "such as [5]");
}

#[test]
fn a_plain_subscriber_leaves_out_no_matching_event() {
    let listening = || of_eu(story()).attached().events(&[1, 2, 3, 7, 10]).gets(7, 1);
    holds(one(), listening().gets(7, 7));
    catches(one(), listening().gets(7, 2), "does not pass");
    catches(one(), listening().gets(7, 10), "w never got 1 matching events, such as [7]");
    holds(one(), listening().detached().attached().gets(7, 10));
    let gap = What::Note { key: "gaps".into(), count: 1, text: String::new() };
    holds(one(), listening().gets(7, 10).by("w").then(gap));
    let ends = listening().asking(id(4), EventQos { stop_ms: 1, ..EventQos::default() });
    holds(one(), ends.published(id(4), 4).gets(7, 7));
}
