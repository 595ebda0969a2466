//! The input is a certificate in DER, and a PEM file.
#![no_main]

use aqueduct::unstable::client::tls::{Certificate, Pem, date};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    aqueduct_fuzz::limit_memory(input, aqueduct_fuzz::MEMORY_BYTES);
    check(input);
    if let Ok(pem) = Pem::parse("the input".into(), input) {
        let _ = pem.key();
        pem.certificates().into_iter().flatten().for_each(|der| check(&der));
    }
});

fn check(der: &[u8]) {
    let Some(certificate) = Certificate::parse(der) else { return };
    certificate.is_issued_by(&certificate);
    let mut shown = certificate.names.clone();
    shown.extend(certificate.common_name());
    shown.extend([
        certificate.key_kind(),
        date(certificate.not_before),
        date(certificate.not_after),
    ]);
    assert!(!shown.concat().contains(char::is_control), "{shown:?}");
}
