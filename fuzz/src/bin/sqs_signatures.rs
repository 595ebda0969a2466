//! The input is a line with the URI, headers, a zero byte and the body.
#![no_main]

use std::time::{Duration, UNIX_EPOCH};

use aqueduct::unstable::fuzz::is_sqs_request_signed;
use aqueduct_fuzz::{headers, split};

/// The time in the seed: 20270131T120000Z.
const NOW: Duration = Duration::from_secs(1_801_396_800);

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    aqueduct_fuzz::limit_memory(input, aqueduct_fuzz::MEMORY_BYTES);
    let (head, body) = split(input, 0);
    let (uri, lines) = split(head, b'\n');
    let mut request = hyper::Request::post(uri);
    for (name, value) in headers(lines) {
        request = request.header(name, value);
    }
    let Ok(request) = request.body(()) else { return };
    // A new secret for each input, since libFuzzer copies compared values into later inputs.
    let secret = format!("secret {}", crc32fast::hash(input));
    assert!(!is_sqs_request_signed(&request.into_parts().0, body, &secret, UNIX_EPOCH + NOW));
});
