//! Sets of selectors against the evaluation of each member by itself.

use std::sync::Arc;

use super::*;
use crate::filter::index::Index;
use crate::types::Value::{Bool, Float, Int};
use crate::types::{Interest, OnFilterError, Seq, SeqRange};

const EVERYONE: Members = Members::AllExcept(Vec::new());

fn subscription(pattern: Option<&str>, filter: Option<&str>) -> Subscription {
    Subscription::from_iter(pattern.map(|text| text.parse().unwrap())).with_filter(filter)
}

fn selector(admin: Option<&str>, own: &str) -> Arc<Selector> {
    let interest =
        Interest { admin: subscription(None, admin), own: subscription(None, Some(own)) };
    Arc::new(Selector::new(interest, OnFilterError::Skip))
}

fn random_selectors(rng: &mut Rng) -> Vec<Arc<Selector>> {
    let guards = ["", "", "EXISTS c AND ", "r = 'eu' AND ", "r AND ", "r = 'x' OR ", "r > 0 AND "];
    let tests =
        ["c = #", "c = #", "# = c", "c IN (#, #)", "data.c = #", "c NOT IN (#)", "INT(c) = #"];
    let admins = [None, None, Some("r"), Some("r != 'uk'"), Some("c = 1"), Some("(")];
    let literals = ["1", "2", "1.0", "'1'", "'01'", "'2'", "'a'", "'true'", "TRUE"];
    // Few forms in each set, so that members share them.
    let forms = [(); 2].map(|()| (pick(rng, &admins), pick(rng, &guards), pick(rng, &tests)));
    let patterns = pick(rng, &[[None, None], [Some("a"), Some("a")], [None, Some("b")]]);
    let random_selector = |_| {
        let (admin, guard, test) = pick(rng, &forms);
        let test =
            (0..2).fold(test.to_owned(), |test, _| test.replacen('#', pick(rng, &literals), 1));
        let own = format!("{guard}{test}{}", pick(rng, &["", "", " AND data.c > 1"]));
        let interest = Interest {
            admin: subscription(pick(rng, &patterns), admin),
            own: subscription(pick(rng, &patterns), Some(&*own).filter(|_| rng.u8(..10) > 0)),
        };
        let policies = [OnFilterError::Skip, OnFilterError::Deliver, OnFilterError::DeadLetter];
        Arc::new(Selector::of_proxy(interest, pick(rng, &policies), rng.bool()))
    };
    (0..12).map(random_selector).collect()
}

fn random_event(rng: &mut Rng) -> EventBytes {
    let mut values = vec![Int(1), Int(2), Float(1.0), Bool(true), Bool(false)];
    values.extend(["1", "01", "a", "true", "eu", "eu", "uk"].map(text));
    let mut fields = entries(&[("c", pick(rng, &values)), ("r", pick(rng, &values))]);
    fields.retain(|_| rng.u8(..6) > 0);
    let header = Header { kind: pick(rng, &["a", "a", "b"]).into(), fields, ..Header::default() };
    let body = pick(rng, &["", "{}", r#"{"c":1}"#, r#"{"c":2.0}"#, r#"{"c":"a"}"#]);
    Event { header, ..Event::of_body(body) }.encode().unwrap()
}

/// The matches of one selector by [`Selector::explain`], without the texts of errors.
fn by_explaining(selector: &Selector, events: &[(Seq, EventBytes)]) -> Matches {
    let mut matches = Matches::default();
    for (seq, event) in events {
        match selector.explain(&Subject::new(event, &origin(), *seq)) {
            Err(_) => return Matches { stopped_at: Some(*seq), ..matches },
            Ok(None) => matches.passed.insert(*seq),
            Ok(Some(Exclusion {
                cause: Cause::Filter(Mismatch { error: Some(error), .. }),
                ..
            })) => {
                matches.errors.insert(*seq);
                let (kind, message) = (error.kind().into(), String::new());
                matches.latest_error = Some(types::FilterError { seq: *seq, kind, message });
                match selector.on_error() {
                    OnFilterError::Skip => {}
                    OnFilterError::Deliver => matches.passed.insert(*seq),
                    OnFilterError::DeadLetter => matches.dead_letters.push((*seq, String::new())),
                }
            }
            Ok(Some(_)) => {}
        }
    }
    matches
}

#[test]
fn the_index_changes_no_result_and_hides_no_error() {
    for_seeds(600, |rng| {
        let selectors = random_selectors(rng);
        let events: Vec<_> = (1..16).map(|n| (n + n / 4, random_event(rng))).collect();
        let (left_out, included): (Vec<_>, Vec<_>) = (0..12).partition(|_| rng.u8(..4) == 0);
        let members = pick(rng, &[Members::AllExcept(left_out), Members::Only(included.clone())]);
        let set = SelectorSet::new(selectors.clone());
        let mut found = set.evaluate(&members, &origin(), &events);
        let alone =
            |member: &usize| set.evaluate(&Members::Only(vec![*member]), &origin(), &events);
        assert_eq!(found, included.iter().flat_map(alone).collect::<Vec<_>>());
        for (_, matches) in &mut found {
            matches.latest_error.iter_mut().for_each(|error| error.message.clear());
            matches.dead_letters.iter_mut().for_each(|(_, reason)| reason.clear());
        }
        let expected = included.iter().map(|m| (*m, by_explaining(&selectors[*m], &events)));
        let expected: Vec<_> = expected.filter(|(_, m)| *m != Matches::default()).collect();
        assert_eq!(found, expected);
    });
}

#[test]
fn a_thousand_equalities_are_one_look_up() {
    let fields = [("customer", text("c7")), ("region", text("eu")), ("n", Int(7))];
    let (event, origin) = (event(&fields, r#"{"customer":"c7"}"#), origin());
    for (admin, own) in [
        (None, "customer = 'c#'"),
        (None, "n = # AND data.total > 5"),
        (None, "data.customer IN ('c#', 'd#')"),
        (None, "EXISTS customer AND region = 'eu' AND 'c#' = customer"),
        (Some("region LIKE 'e%'"), "customer = 'c#'"),
    ] {
        let members = (0..1000).map(|n| selector(admin, &own.replace('#', &n.to_string())));
        let index = Index::new(&members.collect::<Vec<_>>());
        assert_eq!((index.groups.len(), index.ungrouped.len()), (1, 0), "{own}");
        assert_eq!(index.groups[0].candidates(&Subject::new(&event, &origin, 1), &mut 0), [7]);
    }
}

#[test]
fn a_costly_member_stops_and_the_others_go_on() {
    let large = event(&[("c", Int(1))], format!("x{}", "a".repeat(limits::CALL_STEPS_MAX)));
    let events: Vec<_> = (5..=9).map(|seq| (seq, large.clone())).collect();
    let costly = "data LIKE '%x%'";
    let set = SelectorSet::new(vec![
        selector(None, costly),
        selector(None, "c > 0"),
        selector(Some(costly), "c = 1"),
        selector(Some(costly), "c = 2"),
    ]);
    let matches = |last, stopped_at| {
        let passed = [SeqRange { first: 5, last }].into_iter().collect();
        Matches { passed, stopped_at, ..Matches::default() }
    };
    let expected =
        [matches(5, Some(6)), matches(9, None), matches(5, Some(6)), matches(0, Some(6))];
    let expected: Vec<_> = expected.into_iter().enumerate().collect();
    assert_eq!(set.evaluate(&EVERYONE, &origin(), &events), expected);
    assert_eq!(set.evaluate(&EVERYONE, &origin(), &[]), []);
}

#[test]
fn the_first_part_that_excludes_an_event_is_named() {
    let (event, origin) = (event(&[("n", Int(1))], ""), origin());
    let explain = |admin, own| {
        let selector = Selector::new(Interest { admin, own }, OnFilterError::Deliver);
        let exclusion = selector.explain(&Subject::new(&event, &origin, 1)).unwrap()?;
        Some((exclusion.of_admin, matches!(exclusion.cause, Cause::Type(_))))
    };
    let by_type = || subscription(Some("a"), None);
    let by_filter = |filter| subscription(None, Some(filter));
    assert_eq!(explain(by_type(), by_type()), Some((true, true)));
    assert_eq!(explain(by_filter("FALSE"), by_type()), Some((false, true)));
    assert_eq!(explain(by_filter("none"), by_filter("FALSE")), Some((true, false)));
    assert_eq!(explain(by_filter("n = 1"), by_filter("FALSE")), Some((false, false)));
    assert_eq!(explain(by_filter("n = 1"), by_filter("TRUE")), None);
}

#[test]
fn an_error_says_whose_filter_failed() {
    let set = SelectorSet::new(vec![selector(Some("data.a"), "TRUE")]);
    let found = set.evaluate(&EVERYONE, &origin(), &[(4, event(&[], "text"))]);
    let error = found[0].1.latest_error.as_ref().unwrap();
    assert_eq!(error.message, "no data.a: the body is not JSON (in the admin's filter)");
}

#[test]
fn an_unknown_result_is_an_error_only_for_a_proxy_that_keeps_such_events() {
    let events = [(1, event(&[], "{}")), (2, event(&[], r#"{"n": "x"}"#))];
    for (keeps_unknown, letters) in [(false, vec![2]), (true, vec![1, 2])] {
        let own = subscription(None, Some("data.n > 1"));
        let interest = Interest { own, ..Interest::default() };
        let selector = Selector::of_proxy(interest, OnFilterError::DeadLetter, keeps_unknown);
        let found = SelectorSet::new(vec![selector.into()]).evaluate(&EVERYONE, &origin(), &events);
        let Matches { dead_letters, errors, .. } = &found[0].1;
        assert_eq!(Vec::from_iter(dead_letters.iter().map(|(seq, _)| *seq)), letters);
        assert_eq!(errors.count(), letters.len() as u64);
    }
}

#[test]
fn malformed_json_makes_a_dead_letter_also_for_members_of_a_group() {
    let selectors = [1, 2].map(|n| {
        let own = subscription(None, Some(&format!("EXISTS data.c AND data.c = {n}")));
        let interest = Interest { own, ..Interest::default() };
        Arc::new(Selector::of_proxy(interest, OnFilterError::DeadLetter, false))
    });
    let events = [(1, event(&[], "text")), (2, event(&[], r#"{"c": 1,}"#))];
    let found = SelectorSet::new(selectors.to_vec()).evaluate(&EVERYONE, &origin(), &events);
    let letters = vec![(2, "filter error (cast): the body is not valid JSON".to_string())];
    let found = Vec::from_iter(found.into_iter().map(|(_, matches)| matches.dead_letters));
    assert_eq!(found, [letters.clone(), letters]);
}

#[test]
fn a_name_is_lacking_after_many_events_without_it_until_one_has_it() {
    let filters = ["c = 1", "c = 2", "n = 1 OR data.totl > 5", "EXISTS x AND x > 1"];
    let selectors = filters.map(|filter| {
        let interest = Interest { own: subscription(None, Some(filter)), ..Interest::default() };
        Arc::new(Selector::of_proxy(interest, OnFilterError::DeadLetter, false))
    });
    let set = SelectorSet::new(selectors.to_vec());
    let lacking = |count: u64, field: &str| {
        let events = Vec::from_iter((0..count).map(|seq| (seq, event(&[(field, Int(7))], ""))));
        set.evaluate(&EVERYONE, &origin(), &events);
        selectors.each_ref().map(|selector| selector.lacking_name())
    };
    assert_eq!(lacking(types::limits::FILTER_NAME_EVENTS_MIN - 1, "n"), [None; 4]);
    assert_eq!(lacking(1, "n"), [Some("c"), Some("c"), Some("data.totl"), None]);
    // The index evaluates neither of the first two for this event.
    assert_eq!(lacking(1, "c"), [None, None, Some("data.totl"), None]);
}
