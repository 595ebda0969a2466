use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::*;
use crate::{DedupKey, Event, Header, Value};

const JSON: &str = "application/json";

fn defaults() -> CloudDefaults {
    let text = |text: &str| text.to_string();
    CloudDefaults { id: text("1"), source: text("/test"), kind: text("none") }
}

fn read(json: &Json) -> Result<Event, CloudEventError> {
    Event::from_cloud_event(json.to_string().as_bytes())
}

#[test]
fn the_example_of_the_specification_comes_back() {
    let example = json!({
        "specversion": "1.0", "type": "com.example.someevent", "source": "/mycontext",
        "subject": "larger-context", "id": "A234-1234-1234", "time": "2018-04-05T17:31:00Z",
        "comexampleextension1": "value", "comexampleothervalue": 5, "unset": null,
        "datacontenttype": "application/json", "data": {"appinfoA": "abc", "appinfoC": true},
    });
    let event = read(&example).unwrap();
    assert_eq!(event.header.kind, "com.example.someevent");
    assert_eq!(event.header.name, "larger-context");
    assert_eq!(&event.body[..], br#"{"appinfoA":"abc","appinfoC":true}"#);
    assert!(event.header.fields.contains(&("comexampleothervalue".into(), Value::Int(5))));
    let mut back = Json::Object(event.to_cloud_event(defaults()));
    back["unset"] = Json::Null;
    assert_eq!(back, example);
}

#[test]
fn data_of_every_kind() {
    let with = |more: Json| {
        let mut json = json!({"specversion": "1.0", "type": "t", "source": "s", "id": "1"});
        json.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let event = read(&json).unwrap();
        (event.body.clone(), Json::Object(event.to_cloud_event(defaults())))
    };
    let (body, back) = with(json!({"data": "hi", "datacontenttype": "text/plain"}));
    assert_eq!((&body[..], &back["data"]), (&b"hi"[..], &json!("hi")));
    let (body, back) = with(json!({"data": "hi"}));
    assert_eq!((&body[..], &back["data"]), (&br#""hi""#[..], &json!("hi")));
    assert_eq!(back.get("datacontenttype"), None);
    let (body, back) = with(json!({"data_base64": "AP8="}));
    assert_eq!((&body[..], &back["data_base64"]), (&[0, 255][..], &json!("AP8=")));
    assert_eq!(with(json!({})).0.len(), 0);
}

#[test]
fn what_is_wrong_is_named() {
    let good = json!({"specversion": "1.0", "type": "t", "source": "s", "id": "1"});
    for (name, value, error) in [
        ("specversion", json!("0.3"), CloudEventError::Version("0.3".into())),
        ("id", Json::Null, CloudEventError::Missing("id")),
        ("type", json!(""), invalid("type", "must be a non-empty string")),
        ("data_base64", json!("?"), invalid("data_base64", "is not base64")),
        ("ratio", json!(0.5), invalid("ratio", "must be a whole number of 32 bits")),
        ("list", json!([]), invalid("list", "must be a string, a number or a boolean")),
        ("aqfields", json!("AAA"), invalid("aqfields", "is not what Aqueduct writes there")),
        ("aqtimeoutms", json!("soon"), invalid("aqtimeoutms", "must be a number of milliseconds")),
        ("aqpriority", json!(99999), invalid("aqpriority", "must be a number up to 32767")),
    ] {
        let mut json = good.clone();
        json[name] = value;
        assert_eq!(read(&json), Err(error), "{name}");
    }
    let mut both = good.clone();
    (both["data"], both["data_base64"]) = (json!(1), json!("AA=="));
    assert!(read(&both).is_err());
    assert!(matches!(Event::from_cloud_event(b"[1]"), Err(CloudEventError::NotJson(_))));
}

/// A CloudEvent with the required attributes and these members.
fn with_members(members: &str) -> String {
    format!(r#"{{"specversion":"1.0","type":"t","source":"/s","id":"1",{members}}}"#)
}

/// What comes out for a CloudEvent after it was stored.
fn stored(json: &str) -> String {
    let event = Event::from_cloud_event(json.as_bytes()).unwrap();
    event.encode().unwrap().decode().unwrap().to_cloud_event_json(defaults())
}

fn parsed(json: &str) -> Json {
    serde_json::from_str(json).unwrap()
}

#[test]
fn every_form_of_data_comes_back_with_every_media_type() {
    let media = [
        "",
        JSON,
        "Application/JSON; charset=utf-8",
        "application/ld+json",
        "text/plain",
        "TEXT/Plain",
        "application/xml",
        "text/plain; charset=utf-16le",
        "text/plain;charset=ISO-8859-1",
        "application/octet-stream",
    ];
    let data = [
        r#""x":1"#,
        r#""data":null"#,
        r#""data":"""#,
        r#""data":"null""#,
        r#""data":"{}""#,
        r#""data":"Köln\n""#,
        r#""data":{"a":[]}"#,
        r#""data":0"#,
        r#""data":false"#,
        r#""data_base64":"""#,
        r#""data_base64":"e30=""#,
        r#""data_base64":"aABpAA==""#,
        r#""data_base64":"/w==""#,
    ];
    for (media, data) in media.iter().flat_map(|media| data.map(|data| (media, data))) {
        let sent = match *media {
            "" => with_members(data),
            _ => with_members(&format!(r#""datacontenttype":"{media}",{data}"#)),
        };
        assert_eq!(parsed(&stored(&sent)), parsed(&sent));
    }
}

#[test]
fn json_data_keeps_its_bytes_except_for_line_breaks() {
    let deep = format!("{}{}", "[".repeat(300), "]".repeat(300));
    let digits = r#"{"z":700000000000000000000123, "a":0.10,"a":1E400,"s":"\u00e9\/\ud800"}"#;
    for data in [digits, &deep, "{\r\n \"a\": \"x\\ny\"\n}"] {
        let sent = with_members(&format!(r#""data": {data} "#));
        let event = Event::from_cloud_event(sent.as_bytes()).unwrap();
        assert_eq!(event.body, data);
        let end = format!(r#","data":{}}}"#, data.replace(['\r', '\n'], ""));
        assert!(stored(&sent).ends_with(&end), "{}", stored(&sent));
        let members = event.to_cloud_event(defaults());
        assert!(members.contains_key("data") != members.contains_key("data_base64"));
    }
}

#[test]
fn every_valid_extension_comes_back() {
    let long = format!(r#""domain":"{}""#, "d".repeat(300));
    for members in [
        r#""aquarium":"v","aqdata":"text","averyveryverylongextensionname":true,"0":-2147483648"#,
        r#""domain":"shop","key":"k","partitionkey":"p","empty":"""#,
        r#""domain":5,"partitionkey":7"#,
        r#""domain":"","partitionkey":"""#,
        &long,
    ] {
        let sent = with_members(members);
        assert_eq!(parsed(&stored(&sent)), parsed(&sent));
    }
}

/// Events from the library, from `pub --header` and from earlier builds do not record a form.
#[test]
fn a_body_without_a_recorded_form_is_written_as_its_media_type_implies() {
    for (media, body, member, value) in [
        (JSON, &b"{\"a\":1}\n"[..], "data", json!({"a": 1})),
        (JSON, b"{", "data_base64", json!("ew==")),
        ("TEXT/Plain", b"hi", "data", json!("hi")),
        ("image/svg+xml", b"<a/>", "data", json!("<a/>")),
        ("application/x-sh; Charset=\"UTF-8\"", "é".as_bytes(), "data", json!("é")),
        ("text/plain; charset=iso-8859-1", b"hi", "data", json!("hi")),
        ("text/plain; charset=iso-8859-1", "é".as_bytes(), "data_base64", json!("w6k=")),
        ("text/plain; charset=utf-16le", b"h\0i\0", "data_base64", json!("aABpAA==")),
        ("text/plain", b"\xff", "data_base64", json!("/w==")),
        ("image/png", b"hi", "data_base64", json!("aGk=")),
    ] {
        let mut event = Event::of_body(body);
        event.header.variable.push(("datacontenttype".into(), Value::Text(media.into())));
        let back = parsed(&event.to_cloud_event_json(defaults()));
        assert_eq!((&back[member], &back["datacontenttype"]), (&value, &json!(media)));
    }
}

#[test]
fn an_invalid_time_is_an_attribute_only_where_an_earlier_build_accepted_it_as_one() {
    let mut event = Event::default();
    for (name, text) in [("id", "1"), ("source", "/s"), ("time", "noon")] {
        event.header.variable.push((name.into(), Value::Text(text.into())));
    }
    let back = Event::from_cloud_event(event.to_cloud_event_json(defaults()).as_bytes());
    assert_eq!(back.unwrap().header.variable, event.header.variable);
    event.dedup = Some(DedupKey::of("/s", "1"));
    assert_eq!(event.to_cloud_event(defaults())["time"], "noon");
}

#[test]
fn times_and_uris_are_checked() {
    let times = (
        &[
            "2028-02-29t23:59:60.123456789012z",
            "0001-01-31T00:00:00-00:00",
            "2000-02-29T12:00:00+14:00",
        ][..],
        &[
            "noon",
            "1801396800",
            "2027-01-31",
            "2027-01-31T12:00:00",
            "2027-01-31 12:00:00Z",
            "2100-02-29T12:00:00Z",
            "2027-13-01T12:00:00Z",
            "2027-01-31T24:00:00Z",
            "2027-01-31T12:00Z",
            "2027-01-31T12:00:00.Z",
            "2027-01-31T12:00:00+0100",
            "2027-01-31T12:00:00Z ",
            "+027-01-31T12:00:00Z",
        ][..],
    );
    let sources = (
        &[
            "s",
            "/a/b:c",
            "1-555-123",
            "urn:uuid:6e8b",
            "mailto:a@example.com",
            "//host",
            "#f",
            "https://u:p@[::1]:80/a%20b?q=/?#f",
            "http://[::1]",
            "file:///x",
        ][..],
        &[
            "a b",
            "/Köln",
            "/a%2",
            "/a%zz",
            "1:b",
            ":b",
            "http://h:x/",
            "http://[h]/",
            "/a#b#c",
            "a\\b",
        ][..],
    );
    let schemas =
        (&["https://example.com/s.json#/a", "urn:x"][..], &["/s.json", "s", "http://a b"][..]);
    for (name, (valid, invalid)) in [("time", times), ("source", sources), ("dataschema", schemas)]
    {
        let mut json = json!({"specversion": "1.0", "type": "t", "source": "s", "id": "1"});
        for text in valid.iter().chain(invalid) {
            json[name] = json!(text);
            match read(&json) {
                Ok(_) => assert!(valid.contains(text), "{text} was accepted"),
                Err(error) => assert!(
                    invalid.contains(text) && error.to_string().starts_with(&format!("'{name}'")),
                    "{text}: {error}"
                ),
            }
        }
    }
}

#[test]
fn a_member_may_appear_once_and_a_byte_order_mark_is_ignored() {
    let read = |json: String| Event::from_cloud_event(json.as_bytes());
    assert_eq!(read(with_members(r#""data":1,"data":2"#)), Err(invalid("data", "appears twice")));
    let event = read(format!("\u{feff}{}", with_members(r#""data":null,"data_base64":"AA==""#)));
    assert_eq!(event.unwrap().body, &[0][..]);
    assert!(!read(with_members(r#""\u001b":1"#)).unwrap_err().to_string().contains('\u{1b}'));
}

fn value() -> impl Strategy<Value = Value> {
    prop_oneof![
        any::<bool>().prop_map(Value::Bool),
        any::<i64>().prop_map(Value::Int),
        (-5i64..5).prop_map(Value::Int),
        (-1e9f64..1e9).prop_map(Value::Float),
        ".{0,8}".prop_map(Value::Text),
        "json|implied-json|text|null|base64".prop_map(Value::Text),
    ]
}

fn values() -> impl Strategy<Value = Vec<(String, Value)>> {
    let name = prop_oneof![
        "[a-z0-9]{1,4}",
        "[A-Za-z_. ]{0,24}",
        prop::sample::select(
            &[
                "id",
                "source",
                "key",
                "time",
                "data",
                "aqfields",
                "domain",
                "partitionkey",
                "aqdata"
            ][..]
        )
        .prop_map(str::to_string),
    ];
    prop::collection::vec((name, value()), 0..6)
}

proptest! {
    #[test]
    fn no_text_makes_a_check_panic(text in "[0-9TZ:+./%@#?\\[\\]aé-]{0,30}") {
        prop_assert!(!(syntax::is_timestamp(&text) && syntax::is_uri(&text)));
        prop_assert!(syntax::is_uri_reference(&text) || !syntax::is_uri(&text));
    }

    #[test]
    fn structured_events_come_back(
        (priority, timeout_ms) in (any::<i16>(), any::<u32>()),
        (start_ms, stop_ms) in (any::<u64>(), 0u64..2),
        (domain, kind, name) in (".{0,6}", ".{1,6}", ".{0,6}"),
        (variable, fields) in (values(), values()),
        (media, body) in (
            prop::sample::select(&["", JSON, "text/plain", "image/png"][..]),
            prop_oneof![Just(b"{\"a\":1}".to_vec()), prop::collection::vec(any::<u8>(), 0..9)],
        ),
    ) {
        let header = Header { domain, kind, name, variable, fields };
        let body = body.into();
        let (dedup, route) = (None, None);
        let mut event =
            Event { priority, timeout_ms, start_ms, stop_ms, dedup, route, header, body };
        let header = &mut event.header.variable;
        // It has what every CloudEvent has; nothing is filled in.
        header.insert(0, ("source".into(), Value::Text("here".into())));
        header.insert(0, ("id".into(), Value::Text("7".into())));
        header.push(("datacontenttype".into(), Value::Text(media.into())));
        let json = event.to_cloud_event_json(defaults());
        event.dedup = Some(DedupKey::of("here", "7"));
        let mut back = Event::from_cloud_event(json.as_bytes()).unwrap();
        for header in [&mut event.header, &mut back.header] {
            let by_name = |a: &(String, Value), b: &(String, Value)| {
                (&a.0, format!("{:?}", a.1)).cmp(&(&b.0, format!("{:?}", b.1)))
            };
            header.variable.sort_by(by_name);
            header.fields.sort_by(by_name);
        }
        if media == JSON && let Ok(json) = serde_json::from_slice::<Json>(&event.body) {
            prop_assert_eq!(serde_json::from_slice::<Json>(&back.body).unwrap(), json);
            event.body = back.body.clone();
        }
        prop_assert_eq!(back, event);
    }
}

#[test]
fn an_id_that_equals_a_sequence_names_another_event() {
    let identity = |event: &Event, seq| {
        let members = event.to_cloud_event(CloudDefaults::in_channel(event, seq, "/channel"));
        (members["source"].clone(), members["id"].clone())
    };
    let (without_id, mut with_id) = (Event::of_body("a"), Event::of_body("b"));
    with_id.header.variable.push(("id".into(), crate::Value::Text("9".into())));
    assert_eq!(identity(&without_id, 9), ("/channel".into(), "9".into()));
    assert_eq!(identity(&with_id, 11), ("/channel/ids".into(), "9".into()));
}

#[test]
fn lines_of_json_are_text_however_they_were_stored() {
    let entry = |name: &str, text: &str| (name.to_string(), Value::Text(text.into()));
    for media in ["application/x-ndjson", "application/jsonl", "application/json-seq"] {
        let mut event = Event::of_body("{}\n{}\n");
        event.header.variable.push(entry("datacontenttype", media));
        let written = event.to_cloud_event(defaults());
        assert_eq!(written["data"], "{}\n{}\n", "{media}");
        // As release 92f3b9c7 has stored that CloudEvent.
        event.header.variable.push(entry("aqdata", "text"));
        assert_eq!(event.to_cloud_event(defaults()), written, "{media}");
    }
}
