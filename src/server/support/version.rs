//! The version of this build. The program supplies its commit, so that a commit does not change the library.

use std::sync::OnceLock;

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The digits of a commit that are shown.
const COMMIT_DIGITS: usize = 12;

/// The version with a commit, in the forms of [`long`] and [`release`].
static WITH_COMMIT: OnceLock<(String, String)> = OnceLock::new();

/// Names the commit of this build, if the text begins with one. Only the first call counts.
pub fn set_commit(text: &str) {
    let commit: String =
        text.chars().take_while(char::is_ascii_hexdigit).take(COMMIT_DIGITS).collect();
    if !commit.is_empty() {
        WITH_COMMIT
            .get_or_init(|| (format!("{VERSION} ({commit})"), format!("{VERSION}+{commit}")));
    }
}

/// For `--version`: `0.7.0 (COMMIT)`.
pub fn long() -> &'static str {
    WITH_COMMIT.get().map_or(VERSION, |(long, _)| long)
}

/// For status reports, as a semantic version with build metadata: `0.7.0+COMMIT`.
pub fn release() -> &'static str {
    WITH_COMMIT.get().map_or(VERSION, |(_, release)| release)
}
