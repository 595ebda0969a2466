//! Bare identifiers against the CloudEvent that an event is written as.

use super::*;
use crate::types::Value::{Bool, Float, Int};
use crate::types::{CloudDefaults, DedupKey};

const NAMES: &str = "specversion id source type subject time datacontenttype dataschema domain \
    partitionkey aqpriority aqtimeoutms aqstartms aqstopms aqheader aqfields aqdata key region Region";

fn random_entries(rng: &mut Rng, names: &[&str]) -> Vec<(String, types::Value)> {
    let texts = "|eu|not a uri|/shop|https://a.example/s|2027-01-31T12:00:00Z|application/json";
    let mut values = vec![Bool(true), Int(5), Int(1 << 40), Float(1.5), text(&"x".repeat(300))];
    values.extend(texts.split('|').map(text));
    (0..rng.usize(..8)).map(|_| (pick(rng, names).into(), pick(rng, &values))).collect()
}

fn random_event(rng: &mut Rng) -> Event {
    let names: Vec<&str> = NAMES.split(' ').collect();
    let in_header = ["id", "source", "time", "datacontenttype", "dataschema", "key", "aqdata", "x"];
    let [domain, kind, name] = ["shop", "order", "o1"].map(|text| pick(rng, &["", text]).into());
    let mut variable = random_entries(rng, &in_header);
    let mut dedup = None;
    if rng.u8(..4) == 0 {
        variable.splice(..0, entries(&[("source", text("my shop")), ("id", text("1"))]));
        dedup = Some(DedupKey::of("my shop", pick(rng, &["1", "2"])));
    }
    if rng.u8(..4) == 0 {
        let form = text(pick(rng, &["implied-json", "base64"]));
        variable
            .extend(entries(&[("datacontenttype", text("application/json")), ("aqdata", form)]));
    }
    Event {
        priority: pick(rng, &[0, -3]),
        timeout_ms: pick(rng, &[0, 9]),
        start_ms: pick(rng, &[0, 1 << 41]),
        stop_ms: pick(rng, &[0, 1 << 42]),
        dedup,
        header: Header { domain, kind, name, variable, fields: random_entries(rng, &names) },
        ..Event::of_body(pick(rng, &["", "{}", " 1", "\u{feff}{}", "text"]))
    }
}

#[test]
fn an_identifier_is_the_attribute_of_the_cloud_event_or_else_a_field() {
    for_seeds(1500, |rng| {
        let event = random_event(rng);
        let source = "/clusters/00000000000000ab/channels/orders/3";
        let cloud = event.to_cloud_event(CloudDefaults::in_channel(&event, 7, source));
        let (bytes, origin) = (event.encode().unwrap(), origin());
        let subject = Subject::new(&bytes, &origin, 7);
        for name in NAMES.split(' ') {
            let Evaluation { value, error } = filter(name).evaluate(&subject);
            let found = error.is_none().then(|| serde_json::to_value(value).unwrap());
            let Header { fields, variable, .. } = &event.header;
            let has_field = fields.iter().any(|(known, _)| known.eq_ignore_ascii_case(name));
            let has_key = ["partitionkey", "key"].contains(&name)
                && variable.iter().any(|(known, _)| known == "key");
            match cloud.get(&name.to_lowercase()) {
                Some(attribute) => assert_eq!(found.as_ref(), Some(attribute), "{name} {event:?}"),
                None => assert_eq!(found.is_some(), has_field || has_key, "{name} {event:?}"),
            }
        }
    });
}

#[test]
fn an_identified_event_is_the_same_cloud_event_under_another_sequence() {
    let written = |event: &EventBytes, seq| {
        let event = event.decode().unwrap();
        let source = format!("/clusters/{}/channels/orders/3", ClusterId(0xab));
        event.to_cloud_event(CloudDefaults::in_channel(&event, seq, &source))
    };
    let mut rng = Rng::with_seed(1);
    for _ in 0..2000 {
        let event = random_event(&mut rng).encode().unwrap();
        assert_eq!(
            written(&origin().delivered(event.clone(), 20, Some(7)), 20),
            written(&event, 7)
        );
    }
}

#[test]
fn a_restored_event_is_unchanged_and_its_replay_is_the_same_cloud_event() {
    use crate::types::{Event, Name, Value};

    let channel = Name::new("orders").unwrap();
    let restored = Origin::restored(ClusterId(2), &channel, ChannelId(3), &[(7, ClusterId(1))]);
    let written = |event: &Event, cluster, seq| {
        let source = format!("/clusters/{}/channels/orders/3", ClusterId(cluster));
        event.to_cloud_event(CloudDefaults::in_channel(event, seq, &source))
    };
    for own in [&[][..], &["id"], &["source"], &["source", "id"]] {
        let mut event = Event::of_body("x");
        event.header.variable =
            own.iter().map(|name| (name.to_string(), Value::Text("/a".into()))).collect();
        let delivered =
            |seq, first| restored.delivered(event.encode().unwrap(), seq, first).decode().unwrap();
        assert_eq!(written(&delivered(9, Some(7)), 2, 9), written(&event, 1, 7), "{own:?}");
        assert_eq!(delivered(8, None), event);
        assert_eq!(delivered(7, None), event);
    }
}
