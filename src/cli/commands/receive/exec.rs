//! `--exec`: runs a shell command for one event.

use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};

use super::environment::Environment;
use super::notes;
use crate::client::{Delivery, Interruption, Settler};
use crate::support::interrupt::Shutdown;
use crate::types::Name;

/// How long the command has between SIGTERM and SIGKILL.
const TERM_GRACE: Duration = Duration::from_secs(2);
/// How often an interrupted command's process group is checked for processes that remain.
const GROUP_CHECK: Duration = Duration::from_millis(20);

/// What ends a command early, besides a signal.
#[derive(Clone, Copy)]
pub struct Limits {
    pub interrupt: bool,
    pub job_timeout: Duration,
}

impl Limits {
    pub const NONE: Limits = Limits { interrupt: false, job_timeout: Duration::MAX };

    /// Completes when the command for `delivery` must end.
    pub async fn reached(self, settler: &Settler, delivery: &Delivery) -> Interruption {
        tokio::select! {
            why = settler.interrupted(delivery), if self.interrupt => why,
            () = tokio::time::sleep(self.job_timeout) => Interruption::Timeout,
        }
    }
}

/// How a command has ended.
pub enum Outcome {
    Exited(ExitStatus),
    /// It was told to end, so its exit status does not count.
    Interrupted(Interruption),
}

/// Runs the command until it exits or is `interrupted`. Returns `None` if a signal stopped it before
/// it succeeded.
pub async fn run(
    script: &str,
    channel: &Name,
    delivery: &Delivery,
    interrupted: impl Future<Output = Interruption>,
    shutdown: &mut Shutdown,
) -> io::Result<Option<Outcome>> {
    let mut child = spawn(script, channel, delivery)?;
    let group = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
    let body = delivery.event.body();
    let mut running = std::pin::pin!(feed_and_wait(&mut child, &body));
    let watched = async {
        tokio::select! { biased;
            status = &mut running => status.map(Outcome::Exited),
            why = interrupted => Ok(Outcome::Interrupted(why)),
        }
    };
    let outcome = shutdown.allow(Duration::ZERO, watched).await.transpose()?;
    if matches!(outcome, Some(Outcome::Exited(_))) {
        return Ok(outcome);
    }
    // The group's id is not reused while the shell is unreaped or the group has another process.
    let signal = |signal| group.map(|group| kill_process_group(group, signal));
    signal(Signal::TERM);
    let ended = async {
        let status = running.await;
        // A child that outlives the shell must not work on beside the next job.
        while outcome.is_some() && group.is_some_and(|id| test_kill_process_group(id).is_ok()) {
            tokio::time::sleep(GROUP_CHECK).await;
        }
        status
    };
    let Ok(status) = tokio::time::timeout(TERM_GRACE, ended).await else {
        signal(Signal::KILL);
        return Ok(outcome);
    };
    let status = status?;
    Ok(outcome.or(status.success().then_some(Outcome::Exited(status))))
}

fn spawn(script: &str, channel: &Name, delivery: &Delivery) -> io::Result<Child> {
    let environment = Environment::of(channel, delivery);
    if let Some(first) = environment.omitted.first() {
        notes::say(format_args!(
            "warning: event {}: {} attributes are not passed to the command, the first is {first:.80}: \
             a value contains NUL, two names collide, or the environment is too large",
            delivery.seq,
            environment.omitted.len(),
        ));
    }
    let mut command = Command::new("sh");
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| environment.hides(name)) {
            command.env_remove(name);
        }
    }
    command.arg("-c").arg(script).envs(&environment.variables).stdin(Stdio::piped());
    // In its own process group, the command can be killed with all its children, and Ctrl-C does
    // not reach it first and look like a failure.
    command.process_group(0).spawn()
}

async fn feed_and_wait(child: &mut Child, body: &[u8]) -> io::Result<ExitStatus> {
    let stdin = child.stdin.take();
    let feed = async {
        if let Some(mut stdin) = stdin {
            // A command need not read its input.
            let _ = stdin.write_all(body).await;
        }
    };
    tokio::select! {
        status = child.wait() => status,
        () = feed => child.wait().await,
    }
}
