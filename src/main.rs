//! The `aqueduct` program: the crate `aqueduct-cli` has its commands.

use std::process::ExitCode;

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod heap;
#[cfg(target_os = "linux")]
mod init;

fn main() -> ExitCode {
    #[cfg(target_os = "linux")]
    init::fork_if_process_1();
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    heap::tune();
    aqueduct::unstable::version::set_commit(commit());
    aqueduct::unstable::cli::run(std::env::args_os())
}

/// The commit that the builder names, or that of the cargo package or the checkout. Only this file is
/// compiled again when it changes.
fn commit() -> &'static str {
    #[cfg(checkout)]
    let found =
        git_version::git_version!(args = ["--always", "--abbrev=12", "--exclude=*"], fallback = "");
    #[cfg(not(checkout))]
    let found = env!("PACKAGED_COMMIT");
    option_env!("AQUEDUCT_COMMIT").filter(|named| !named.is_empty()).unwrap_or(found)
}
