//! Logging through `tracing`. Logs go to standard error, because standard output is for
//! announcements.

use std::io::IsTerminal;
use std::sync::OnceLock;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// Replaces the filter of the subscriber that [`start`] has installed.
static SET_FILTER: OnceLock<Box<dyn Fn(EnvFilter) + Send + Sync>> = OnceLock::new();

/// Starts logging with `filter` (a level or `tracing` directives). A second call changes nothing.
///
/// # Errors
/// A filter that does not parse; see [`check_filter`].
pub fn start(filter: &str) -> Result<(), String> {
    let filter = parse(filter)?;
    let subscriber = tracing_subscriber::fmt()
        .compact()
        // A failed write would be reported on standard error too, which panics on a full disk.
        .log_internal_errors(false)
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .with_env_filter(filter)
        .with_filter_reloading();
    let handle = subscriber.reload_handle();
    // Fails only if logging is already set up, as in tests that start several nodes.
    if subscriber.try_init().is_ok() {
        let _ = SET_FILTER.set(Box::new(move |filter| drop(handle.reload(filter))));
    }
    Ok(())
}

/// Replaces the filter given to [`start`] by one that has passed [`check_filter`]. A subscriber that
/// the program has installed itself is left alone.
pub(super) fn set_filter(filter: &str) {
    if let (Some(set), Ok(filter)) = (SET_FILTER.get(), parse(filter)) {
        set(filter);
    }
}

/// Checks that `filter` parses; the error is a message for the operator.
pub fn check_filter(filter: &str) -> Result<(), String> {
    parse(filter).map(|_| ())
}

fn parse(filter: &str) -> Result<EnvFilter, String> {
    EnvFilter::try_new(with_warnings(filter)).map_err(|e| {
        format!("'{filter}' is not a log filter ({e}): write a level, or info,aqueduct=debug")
    })
}

/// `tracing` takes a word that is no level, such as `warning`, for the only target to log. Such a filter
/// would silence the node, so it keeps the warnings and errors.
fn with_warnings(filter: &str) -> String {
    let is_word = |text: &str| !text.is_empty() && text.chars().all(char::is_alphabetic);
    let mut words = filter.split(',').map(str::trim).filter(|directive| is_word(directive));
    let has_target = words.any(|word| word.parse::<LevelFilter>().is_err());
    // A later level replaces this one.
    if has_target { format!("warn,{filter}") } else { filter.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_that_is_no_level_does_not_silence_the_warnings() {
        for (filter, has_warnings) in [
            ("warning", true),
            ("verbose,tarpc=off", true),
            ("error,openraft", false),
            ("off", false),
            ("aqueduct=debug", false),
        ] {
            let parsed = parse(filter).unwrap().to_string();
            assert_eq!(parsed.split(',').any(|part| part == "warn"), has_warnings, "{parsed}");
        }
    }
}
