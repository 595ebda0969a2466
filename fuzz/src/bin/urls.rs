//! The input is the URL of a webhook, the address of a server, and a value of a setting. Nothing is
//! resolved or dialled.
#![no_main]

use aqueduct::unstable::types::{Header, WebhookUrl, parse};
use hyper::header::HeaderValue;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    aqueduct_fuzz::limit_memory(input, aqueduct_fuzz::MEMORY_BYTES);
    let Ok(text) = str::from_utf8(input) else { return };
    if let Ok(url) = text.parse::<WebhookUrl>() {
        assert_eq!(url.expose().parse().as_ref(), Ok(&url));
        let uri: hyper::Uri = url.origin().parse().unwrap();
        assert_eq!(uri.host().unwrap().trim_matches(['[', ']']), url.host());
        hyper::Uri::try_from(url.path_and_query()).unwrap();
        url.authorization().map(HeaderValue::try_from).transpose().unwrap();
    }
    if let Ok(address) = parse::server(text, 7400) {
        assert_eq!(parse::server(&address, 1).as_ref(), Ok(&address));
    }
    if Header::is_valid_attribute("dataschema", text) {
        assert!(Header::is_valid_attribute("source", text));
    }
    let _ = (parse::millis(text), parse::size(text), parse::moment(text, 1 << 40));
});
