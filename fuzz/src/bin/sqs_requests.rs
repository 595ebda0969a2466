//! The input is the JSON of a message, or of the attributes of a queue.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    aqueduct_fuzz::limit_memory(input, aqueduct_fuzz::MEMORY_BYTES);
    aqueduct::unstable::fuzz::check_sqs_parameters(input);
});
