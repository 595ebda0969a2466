//! A package needs a target. `Cargo.toml` says what this package is for.
