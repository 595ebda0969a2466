//! Backups on stdout, on stdin and in pipes.

use std::fs::{self, File};
use std::io::{self, IsTerminal};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use anyhow::Context;

use crate::support::exit::Failure;
use crate::types::advice;

/// An open stream, and what messages call it.
pub struct Stream {
    pub name: String,
    pub file: File,
}

/// The stream that `backup` is to write; `None` if `path` is for a file or a directory. Waits for the
/// reader of a named pipe.
pub async fn output(path: &Path) -> Result<Option<Stream>, Failure> {
    let advice = concat!(
        "redirect it (",
        advice!(backup_to_stdout),
        "), and run `docker` or `kubectl` without -t"
    );
    if let Some(stdout) = standard(path, io::stdout().as_fd())? {
        send_stdout_to_stderr()?;
        return unless_terminal("stdout".into(), stdout, advice);
    }
    if !is_stream(path) {
        return Ok(None);
    }
    let (name, path) = (path.display().to_string(), path.to_owned());
    let opening = tokio::task::spawn_blocking(move || File::options().append(true).open(path));
    let opened = opening.await.map_err(io::Error::other)?;
    let file = opened.with_context(|| format!("cannot write {name}"))?;
    unless_terminal(name, file, advice)
}

/// The stream that `restore` is to read; `None` if `path` is for a file.
pub fn input(path: &Path) -> Result<Option<Stream>, Failure> {
    let advice = concat!(
        "redirect it (",
        advice!(restore_from_stdin),
        "), and run `docker` or `kubectl` with -i and without -t"
    );
    if let Some(stdin) = standard(path, io::stdin().as_fd())? {
        return unless_terminal("stdin".into(), stdin, advice);
    }
    if !is_stream(path) {
        return Ok(None);
    }
    let file = File::open(path).map_err(|error| Failure::unreadable(path, &error))?;
    unless_terminal(path.display().to_string(), file, advice)
}

/// A copy of `fd`, if `path` is `-` or another name of it. Opening `/dev/stdout` anew would fail for a
/// socket, and for a pipe that another user made.
fn standard(path: &Path, fd: BorrowedFd<'_>) -> io::Result<Option<File>> {
    let file = File::from(fd.try_clone_to_owned()?);
    let own = file.metadata()?;
    let is_same = |named: fs::Metadata| (named.dev(), named.ino()) == (own.dev(), own.ino());
    let is_meant = path.as_os_str() == "-" || fs::metadata(path).is_ok_and(is_same);
    Ok(is_meant.then_some(file))
}

/// Whether `path` is a pipe, a character device or an inherited file descriptor.
fn is_stream(path: &Path) -> bool {
    let Ok(kind) = fs::metadata(path).map(|found| found.file_type()) else { return false };
    kind.is_fifo() || kind.is_char_device() || (kind.is_file() && path.starts_with("/dev/fd"))
}

fn unless_terminal(name: String, file: File, advice: &str) -> Result<Option<Stream>, Failure> {
    if file.is_terminal() {
        return Err(
            Failure::usage(format!("{name} is a terminal, and a backup is binary")).hint(advice)
        );
    }
    Ok(Some(Stream { name, file }))
}

/// From now on nothing that the program prints can end up in the backup, not even an error in JSON.
fn send_stdout_to_stderr() -> io::Result<()> {
    // SAFETY: no pointer is passed, and both descriptors stay open.
    match unsafe { libc::dup2(libc::STDERR_FILENO, libc::STDOUT_FILENO) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}
