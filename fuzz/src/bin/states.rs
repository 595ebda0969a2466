//! The input is the state machine, as snapshots and backups hold it.
#![no_main]

use aqueduct::unstable::machine::Machine;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    aqueduct_fuzz::limit_memory(input, aqueduct_fuzz::MEMORY_BYTES);
    let mut state = input.to_vec();
    aqueduct_fuzz::correct_state_hash(&mut state);
    if let Ok(machine) = Machine::decode(&state) {
        assert_eq!(Machine::decode(&machine.encode()).unwrap().hash(), machine.hash());
    }
});
