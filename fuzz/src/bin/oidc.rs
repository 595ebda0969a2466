//! The first line is a JWT. The rest is a key set, a discovery document, stored keys or an `oidc_file`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    aqueduct_fuzz::limit_memory(input, aqueduct_fuzz::MEMORY_BYTES);
    aqueduct::unstable::fuzz::check_oidc(input);
});
