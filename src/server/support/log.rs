//! The macros of `tracing`, with targets that begin with `aqueduct`.
//!
//! By default a target begins with the name of this internal crate. Log filters name the public crate,
//! as in `aqueduct::node=debug`, also in programs that have a subscriber of their own.

const PUBLIC_NAME: &str = "aqueduct";

/// By how many bytes this crate's name is longer than the public one.
pub const SUFFIX_BYTES: usize = env!("CARGO_CRATE_NAME").len() - PUBLIC_NAME.len();

/// Replaces the crate's name in a module's path. `N` is the length of the result.
pub const fn public_path<const N: usize>(module: &str) -> [u8; N] {
    let mut path = [0; N];
    let (name, rest) = path.split_at_mut(PUBLIC_NAME.len());
    name.copy_from_slice(PUBLIC_NAME.as_bytes());
    rest.copy_from_slice(module.as_bytes().split_at(PUBLIC_NAME.len() + SUFFIX_BYTES).1);
    path
}

macro_rules! event {
    ($level:ident, target: $target:expr, $($fields:tt)+) => {
        tracing::event!(target: $target, tracing::Level::$level, $($fields)+)
    };
    ($level:ident, $($fields:tt)+) => {{
        const PATH: [u8; module_path!().len() - $crate::support::log::SUFFIX_BYTES] =
            $crate::support::log::public_path(module_path!());
        const TARGET: &str = match str::from_utf8(&PATH) {
            Ok(target) => target,
            Err(_) => module_path!(),
        };
        tracing::event!(target: TARGET, tracing::Level::$level, $($fields)+)
    }};
}

macro_rules! error {
    ($($fields:tt)+) => { $crate::support::log::event!(ERROR, $($fields)+) };
}

macro_rules! warning {
    ($($fields:tt)+) => { $crate::support::log::event!(WARN, $($fields)+) };
}

macro_rules! info {
    ($($fields:tt)+) => { $crate::support::log::event!(INFO, $($fields)+) };
}

macro_rules! debug {
    ($($fields:tt)+) => { $crate::support::log::event!(DEBUG, $($fields)+) };
}

macro_rules! trace {
    ($($fields:tt)+) => { $crate::support::log::event!(TRACE, $($fields)+) };
}

// A macro that is defined as `warn` cannot be re-exported, because an attribute has that name.
pub(crate) use {debug, error, event, info, trace, warning as warn};

#[cfg(test)]
mod tests {
    use std::io::{Read, pipe};
    use std::sync::Arc;

    #[test]
    fn a_programs_own_filter_selects_by_the_public_path() {
        let (mut reader, writer) = pipe().unwrap();
        let subscriber = tracing_subscriber::fmt()
            .with_env_filter("aqueduct::support::log=info")
            .with_ansi(false)
            .with_writer(Arc::new(writer));
        tracing::subscriber::with_default(subscriber.finish(), || {
            info!(count = 1, "shown");
            debug!("left out");
        });
        let mut logged = String::new();
        reader.read_to_string(&mut logged).unwrap();
        assert!(logged.ends_with(" aqueduct::support::log::tests: shown count=1\n"), "{logged}");
    }
}
