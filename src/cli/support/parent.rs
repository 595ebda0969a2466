//! Ties a node that `demo` or `bench` started to that process, so that it never outlives it.

use anyhow::{Result, ensure};
use rustix::process::{Pid, getppid};

/// Asks the kernel to kill this process when its parent exits. Fails unless that is `parent`.
#[cfg(target_os = "linux")]
pub fn end_with(parent: u32) -> Result<()> {
    use anyhow::Context;
    use rustix::process::{Signal, set_parent_process_death_signal};
    set_parent_process_death_signal(Some(Signal::KILL)).context("bind to the parent process")?;
    check_parent(parent)
}

/// Other systems have no parent-death signal, so only the parent's own cleanup stops the node.
#[cfg(not(target_os = "linux"))]
pub fn end_with(parent: u32) -> Result<()> {
    check_parent(parent)
}

/// The parent may have exited before the signal was requested.
fn check_parent(parent: u32) -> Result<()> {
    let now = getppid().map(Pid::as_raw_pid);
    let same = now.is_some_and(|pid| pid.unsigned_abs() == parent);
    ensure!(same, "process {parent} (--end-with-parent) has exited or is not its parent");
    Ok(())
}
