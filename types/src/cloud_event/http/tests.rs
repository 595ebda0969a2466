use super::*;

const REQUIRED: [(&str, &str); 4] =
    [("CE-SpecVersion", "1.0"), ("ce-id", "1"), ("ce-source", "/shop"), ("ce-type", "paid")];

fn defaults() -> CloudDefaults {
    CloudDefaults { id: "7".into(), source: "/channel".into(), kind: "event".into() }
}

/// Reads the required headers and these.
fn read(more: &[(&str, &str)]) -> Result<Event, String> {
    let headers = REQUIRED.iter().chain(more).map(|(name, value)| (*name, value.as_bytes()));
    Event::from_binary_message(headers, Bytes::new()).map_err(|error| error.to_string())
}

fn sent_and_received(event: &Event) -> Event {
    let (headers, body) = event.to_http_message(defaults());
    for (name, value) in &headers {
        assert!(value.bytes().all(|byte| (b' '..=b'~').contains(&byte)), "{name}: {value:?}");
    }
    if headers == [(CONTENT_TYPE_HEADER.into(), STRUCTURED.into())] {
        return Event::from_cloud_event(&body).unwrap();
    }
    let headers = headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
    Event::from_binary_message(headers, body).unwrap()
}

#[test]
fn a_value_is_unquoted_and_then_decoded_once() {
    for (sent, meant) in [
        ("Euro%20%E2%82%AC%20%F0%9F%98%80", "Euro € 😀"),
        ("%e2%82%ac%41", "€A"),
        ("%2541", "%41"),
        (r#""a \"b\" \\ %41""#, r#"a "b" \ A"#),
        ("%22a%22", "\"a\""),
        (" a+b c ", "a+b c"),
        // What senders that encode nothing send.
        ("100% €%4", "100% €%4"),
        (r#""a" or "b""#, r#""a" or "b""#),
        (r#"{"a":"\n"}"#, r#"{"a":"\n"}"#),
    ] {
        assert_eq!(read(&[("ce-subject", sent)]).unwrap().header.name, meant, "{sent}");
    }
}

#[test]
fn a_uri_is_taken_with_or_without_a_second_encoding() {
    for sent in ["https://shop/a%2520b", "https://shop/a%20b"] {
        let event = read(&[("ce-dataschema", sent)]).unwrap();
        assert_eq!(header_text(&event.header, "dataschema"), Some("https://shop/a%20b"));
    }
}

#[test]
fn latin_1_is_read_except_in_a_key() {
    let read = |name| {
        let required = REQUIRED.iter().map(|(name, value)| (*name, value.as_bytes()));
        let headers = required.chain([(name, &b"M\xfcller%20%E2%82%AC"[..])]);
        Event::from_binary_message(headers, Bytes::new())
    };
    assert_eq!(read("ce-subject").unwrap().header.name, "Müller €");
    assert!(read("ce-partitionkey").unwrap_err().to_string().contains("percent-encode"));
}

#[test]
fn a_bad_header_is_named() {
    for (header, said) in [
        (("ce-subject", "%C0%A0"), "'subject' is not UTF-8"),
        (("ce-subject", "\"\""), "'subject' must be a non-empty string"),
        (("ce-ID", "2"), "'id' appears twice"),
        (("ce-datacontenttype", "text/plain"), "send Content-Type instead"),
        (("ce-data", "x"), "the data is the body"),
        (("ce-my-name", "x"), "'my-name' is not a valid extension name"),
        (("ce-time", "yesterday"), "'time' must be an RFC 3339"),
    ] {
        let error = read(&[header]).unwrap_err();
        assert!(error.contains(said), "{error}");
    }
}

#[test]
fn any_text_comes_back_and_none_leaves_its_header() {
    let pieces =
        ["a", " ", "\"", "%", "41", "\\", "\r\n", "\0", "é", "😀", "application/CloudEvents"];
    let mut rng = fastrand::Rng::with_seed(1);
    for _ in 0..2000 {
        let mut text = || (0..rng.usize(1..5)).map(|_| pieces[rng.usize(..pieces.len())]).collect();
        let [id, kind, media, note]: [String; 4] = std::array::from_fn(|_| text());
        let json = serde_json::json!({
            "specversion": "1.0", "id": id, "source": "/a%20b", "type": kind, "note": note,
            "datacontenttype": media, "aqpriority": 3, "partitionkey": "k", "data_base64": "/wA=",
        });
        let event = Event::from_cloud_event(json.to_string().as_bytes()).unwrap();
        assert_eq!(sent_and_received(&event), event);
    }
}

#[test]
fn data_without_a_media_type_is_sent_as_json() {
    let json = br#"{"specversion":"1.0","id":"1","source":"/s","type":"t","n":5,"data":"x"}"#;
    let (headers, body) = Event::from_cloud_event(json).unwrap().to_http_message(defaults());
    let lines: Vec<_> = headers.iter().map(|(name, value)| format!("{name}: {value}")).collect();
    assert_eq!(
        lines.join(", "),
        "content-type: application/json, ce-id: 1, ce-n: 5, ce-source: /s, ce-specversion: 1.0, ce-type: t"
    );
    assert_eq!(body, "\"x\"");
}
