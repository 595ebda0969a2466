//! Does the duties of process 1, which a container's only command has.
//!
//! The kernel drops each signal that process 1 does not catch, and makes it the parent of all orphans.
//! So that no command has to know this, it runs in a child process.

use std::ffi::c_int;
use std::{mem, process, ptr};

/// Returns in the process that runs the command. Call it before any other thread starts.
pub fn fork_if_process_1() {
    if process::id() != 1 {
        return;
    }
    // SAFETY: the sets are plain data, and the child of a process with one thread may do anything.
    unsafe {
        let mut all = mem::zeroed();
        let mut blocked_before = mem::zeroed();
        libc::sigfillset(&mut all);
        // The kernel keeps a blocked signal until it is taken.
        libc::sigprocmask(libc::SIG_BLOCK, &all, &mut blocked_before);
        // If this signal were inherited as ignored, the child's status would be lost.
        libc::signal(libc::SIGCHLD, libc::SIG_DFL);
        let child = libc::fork();
        if child > 0 {
            process::exit(wait_for(child, &all));
        }
        // If there can be no child, the command runs here.
        libc::sigprocmask(libc::SIG_SETMASK, &blocked_before, ptr::null_mut());
    }
}

/// Passes the blocked `signals` on to `child` until it has ended, and returns its exit code.
fn wait_for(child: libc::pid_t, signals: &libc::sigset_t) -> c_int {
    loop {
        // SAFETY: plain data, which the call fills.
        let mut info: libc::siginfo_t = unsafe { mem::zeroed() };
        match unsafe { libc::sigwaitinfo(signals, &mut info) } {
            libc::SIGCHLD => {
                if let Some(code) = reap(child) {
                    return code;
                }
            }
            -1 => {}
            // A terminal has sent it to the child too, which would take a repeat for a second Ctrl-C.
            libc::SIGINT if info.si_code == libc::SI_KERNEL => {}
            // SAFETY: the id is still the child's, which has not been reaped.
            signal => _ = unsafe { libc::kill(child, signal) },
        }
    }
}

/// Reaps all processes that have ended. If `child` is one, returns its exit code as a shell would.
fn reap(child: libc::pid_t) -> Option<c_int> {
    let mut status = 0;
    loop {
        // SAFETY: writes only `status`.
        match unsafe { libc::waitpid(-1, &mut status, libc::WNOHANG) } {
            ..=0 => return None,
            ended if ended != child => {}
            _ if libc::WIFSIGNALED(status) => return Some(128 + libc::WTERMSIG(status)),
            _ => return Some(libc::WEXITSTATUS(status)),
        }
    }
}
