//! What the tests of real processes share.

use std::io::Write;

/// Says why a test, or a part of it, is skipped. Fails it if `AQUEDUCT_REQUIRE_TOOLS` is set.
pub fn skip(why: &str) {
    assert!(std::env::var_os("AQUEDUCT_REQUIRE_TOOLS").is_none(), "{why}");
    // The test harness hides what `eprintln!` writes in a test that passes.
    let _ = writeln!(std::io::stderr(), "skipped {why}");
}
