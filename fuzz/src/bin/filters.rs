//! The input is an expression, a zero byte, and an encoded event or else the body of one.
#![no_main]

use std::sync::Arc;

use aqueduct::unstable::filter::{Filter, Origin, Subject};
use aqueduct::unstable::fuzz::{Members, Selector, SelectorSet};
use aqueduct::unstable::types::{Event, EventBytes, Interest, OnFilterError, Subscription, Value};
use bytes::Bytes;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    // Functions may make as much text as an evaluation has steps.
    aqueduct_fuzz::limit_memory(
        input,
        4 * aqueduct::unstable::filter::limits::EVALUATION_STEPS_MAX,
    );
    let (text, rest) = aqueduct_fuzz::split(input, 0);
    let Ok(text) = str::from_utf8(text) else { return };
    let parsed = Filter::parse_unchecked(text);
    if let Err(error) = text.parse::<Filter>() {
        assert!(!error.to_string().is_empty() && !error.hint().is_empty());
        error.pointer();
    }
    let Ok(filter) = parsed else { return };
    let event = event(Bytes::copy_from_slice(rest));
    let origin = Origin::default();
    let subject = Subject::new(&event, &origin, 1);
    let evaluation = filter.evaluate(&subject);

    let own = Subscription::default().with_filter(Some(text));
    let interest = Interest { own, ..Interest::default() };
    let selector = Arc::new(Selector::new(interest, OnFilterError::DeadLetter));
    assert_eq!(selector.explain(&subject).unwrap().is_none(), evaluation.passes());

    // Three members are evaluated with the index, and one without.
    let set = SelectorSet::new(vec![selector; 3]);
    let events = [(1, event.clone())];
    let indexed = set.evaluate(&Members::AllExcept(Vec::new()), &origin, &events);
    let alone = set.evaluate(&Members::Only(vec![0]), &origin, &events);
    assert_eq!(indexed.first(), alone.first());
    assert_eq!(alone.iter().any(|(_, matches)| !matches.passed.is_empty()), evaluation.passes());
});

fn event(bytes: Bytes) -> EventBytes {
    EventBytes::check(bytes.clone(), usize::MAX).unwrap_or_else(|_| {
        let mut event = Event::of_body(bytes);
        event.header.kind = "order.placed".into();
        event.header.fields = vec![
            ("a".into(), Value::Text("12.5".into())),
            ("b".into(), Value::Int(i64::MIN)),
            ("c".into(), Value::Float(0.1)),
            ("d".into(), Value::Bool(true)),
        ];
        event.encode().unwrap()
    })
}
