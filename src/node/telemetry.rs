//! Logging through `tracing`. Logs go to standard error, because standard output is for
//! announcements.

use std::io::IsTerminal;

use tracing_subscriber::EnvFilter;

/// Starts logging with `filter` (a level or `tracing` directives). A second call changes nothing.
///
/// # Errors
/// A filter that does not parse; see [`check_filter`].
pub fn start(filter: &str) -> Result<(), String> {
    let filter = parse(filter)?;
    // Fails only if logging is already set up, as in tests that start several nodes.
    let _ = tracing_subscriber::fmt()
        .compact()
        // A failed write would be reported on standard error too, which panics on a full disk.
        .log_internal_errors(false)
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .try_init();
    Ok(())
}

/// Checks that `filter` parses; the error is a message for the operator.
pub fn check_filter(filter: &str) -> Result<(), String> {
    parse(filter).map(|_| ())
}

fn parse(filter: &str) -> Result<EnvFilter, String> {
    EnvFilter::try_new(filter).map_err(|e| {
        format!("'{filter}' is not a log filter ({e}): write a level, or info,aqueduct=debug")
    })
}
