//! What an installation consists of: packages, notifications for systemd, completions and manual pages.

mod notification;
mod packages;
mod shell;

use std::path::Path;
use std::process::Stdio;

use tokio::process::Command;

use crate::support::both;

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The standard output of a command that must succeed.
async fn stdout(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await.unwrap();
    assert!(output.status.success(), "{command:?}:\n{}", both(&output));
    String::from_utf8(output.stdout).unwrap()
}
