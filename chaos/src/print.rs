//! Prints lines without the panic of `println!` at a closed pipe, so that a run still takes its
//! nodes down and exits with its verdict.

use std::fmt::Display;
use std::io::{ErrorKind, Write, stderr, stdout};

use anyhow::{Context, Result};

/// Prints a line of results to stdout. A reader that has left is no error; a full disk is.
pub fn out(line: impl Display) -> Result<()> {
    match writeln!(stdout(), "{line}") {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => written.context("write to stdout"),
    }
}

/// Prints a line of progress or an error to stderr. A failure has no place to be reported.
pub fn err(line: impl Display) {
    let _ = writeln!(stderr(), "{line}");
}
