//! Measures scheduling delay: how late a thread finishes a short, fixed piece of work.
//!
//! That covers other processes, a container's processor quota, a hypervisor and paging, on any
//! system. The thread is not a task, because a task would also wait for the node's own work.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use crate::core::consensus::TimingsRecorder;

/// The time between two measurements. It does not divide the 100 ms period of processor quotas.
const EVERY: Duration = Duration::from_millis(31);
/// How long the thread computes each time. Schedulers favour a thread that only sleeps, so that
/// would notice little of a shortage.
const WORK: Duration = Duration::from_micros(200);

/// Measures until it is dropped.
pub(super) struct Probe {
    _running: mpsc::Sender<()>,
}

impl Probe {
    pub fn start(recorder: TimingsRecorder) -> std::io::Result<Probe> {
        let (running, dropped) = mpsc::channel();
        std::thread::Builder::new().name("delay-probe".into()).spawn(move || {
            let mut began = Instant::now();
            while dropped.recv_timeout(EVERY) == Err(RecvTimeoutError::Timeout) {
                let woken = Instant::now();
                while woken.elapsed() < WORK {}
                let done = Instant::now();
                recorder.waited((done - began).saturating_sub(EVERY + WORK));
                began = done;
            }
        })?;
        Ok(Probe { _running: running })
    }
}
