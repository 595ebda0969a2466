//! The `aqueduct` program: see [`aqueduct::cli`].

use std::process::ExitCode;

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod heap;

fn main() -> ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    heap::tune();
    aqueduct::cli::run(std::env::args_os())
}
