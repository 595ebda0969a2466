//! The input is a CloudEvent in JSON, a batch, a binary message (headers, a zero byte and the
//! body), and an encoded event.
#![no_main]

use aqueduct::types::{CloudDefaults, Event, EventBytes};
use bytes::Bytes;
use hyper::header::{HeaderName, HeaderValue};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    aqueduct_fuzz::limit_memory(input, aqueduct_fuzz::MEMORY_BYTES);
    let mut events = Vec::from_iter(Event::from_cloud_event(input));
    let _ = Event::read_cloud_event_batch(input, &mut |event| {
        events.extend(event);
        true
    });
    let (head, body) = aqueduct_fuzz::split(input, 0);
    let body = Bytes::copy_from_slice(body);
    events.extend(Event::from_binary_message(aqueduct_fuzz::headers(head), body));
    for event in &events {
        assert_eq!(essentials(&write_and_read(event)), essentials(event));
    }
    // Writing adds the required attributes that such an event lacks.
    let native = EventBytes::check(Bytes::copy_from_slice(input), usize::MAX);
    if let Ok(event) = native.and_then(|event| event.decode()) {
        write_and_read(&event);
    }
});

/// Checks that both modes of HTTP can carry the event. Returns what the structured mode gives back.
fn write_and_read(event: &Event) -> Event {
    let defaults = CloudDefaults::in_channel(event, 1, "/channel");
    let (headers, body) = event.to_http_message(defaults.clone());
    for (name, value) in &headers {
        HeaderName::try_from(name).unwrap();
        HeaderValue::try_from(value).unwrap();
    }
    if headers.len() > 1 {
        let headers = headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
        assert_eq!(Event::from_binary_message(headers, body).unwrap().body, event.body);
    }
    let json = event.to_cloud_event_json(defaults);
    assert!(!json.contains(['\n', '\r']));
    Event::from_cloud_event(json.as_bytes()).unwrap()
}

/// The event without what may change: the order of its entries, and white space in its body. It is
/// a text because NaN equals nothing.
fn essentials(event: &Event) -> String {
    let mut event = event.clone();
    for entries in [&mut event.header.variable, &mut event.header.fields] {
        entries.sort_by_cached_key(|entry| format!("{entry:?}"));
    }
    event.body = event.body.trim_ascii().iter().copied().filter(|b| !b"\r\n".contains(b)).collect();
    format!("{event:?}")
}
