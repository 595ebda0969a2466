//! The version of this build, with the commit that `build.rs` has found.

/// For `--version`: `0.3.0 (COMMIT)`.
pub const LONG: &str = env!("AQUEDUCT_VERSION_LONG");

/// For status reports, as a semantic version with build metadata: `0.3.0+COMMIT`.
pub const RELEASE: &str = env!("AQUEDUCT_VERSION_RELEASE");
