//! `--exec`: runs a shell command for one event.

use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use aqueduct_client::unstable::shorten;
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};

use super::environment::Environment;
use super::notes;
use crate::args::Handling;
use crate::client::{Delivery, Interruption, Settler};
use crate::support::connect;
use crate::support::exit::Failure;
use crate::support::interrupt::Shutdown;
use crate::types::Name;

/// How long the command has between SIGTERM and SIGKILL.
const TERM_GRACE: Duration = Duration::from_secs(2);
/// How often an interrupted command's process group is checked for processes that remain.
const GROUP_CHECK: Duration = Duration::from_millis(20);

/// How long a command may run on after a signal to stop. A supervisor often kills after 30 s.
const STOP_GRACE: Duration = Duration::from_secs(25);
/// How long the end of a command can take after such a signal.
pub const STOP_MAX: Duration = STOP_GRACE.saturating_add(TERM_GRACE);
/// The default of `--job-timeout`.
const JOB_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// The time limit of each command.
pub fn job_timeout(flags: &Handling) -> Result<Duration, Failure> {
    let Some(value) = flags.job_timeout else { return Ok(JOB_TIMEOUT) };
    let limit = connect::seconds("--job-timeout", value)?;
    if limit.is_zero() {
        return Err(Failure::usage("--job-timeout 0 would end every command at once")
            .hint("give a longer time, or `forever` for no limit"));
    }
    Ok(limit)
}

/// Completes when the command for `delivery` must end, other than for a signal.
pub async fn interruption(settler: &Settler, delivery: &Delivery, limit: Duration) -> Interruption {
    tokio::select! {
        why = settler.interrupted(delivery), if settler.token(delivery).is_some() => why,
        () = tokio::time::sleep(limit) => Interruption::Timeout,
    }
}

/// How a command has ended.
pub enum Outcome {
    Exited(ExitStatus),
    /// It was told to end, so its exit status does not count.
    Interrupted(Interruption),
}

/// Runs the command until it exits or is `interrupted`. After a signal it has [`STOP_GRACE`], unless a second one
/// comes. Returns `None` if it has not succeeded then: a supervisor may have signalled it too.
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
    let stopped = async {
        shutdown.requested().await;
        notes::say(format_args!(
            "note: stopping; the command for event {} has {} s to end, or until another signal",
            delivery.seq,
            STOP_GRACE.as_secs()
        ));
        let _ = tokio::time::timeout(STOP_GRACE, shutdown.repeated()).await;
    };
    let outcome = tokio::select! { biased;
        status = &mut running => Some(Outcome::Exited(status?)),
        why = interrupted => Some(Outcome::Interrupted(why)),
        () = stopped => None,
    };
    if let Some(Outcome::Exited(status)) = outcome {
        return Ok(
            (status.success() || !shutdown.is_requested()).then_some(Outcome::Exited(status))
        );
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
            "warning: event {}: {} attributes are not passed to the command, the first is {}: \
             a value contains NUL, two names collide, or the environment is too large",
            delivery.seq,
            environment.omitted.len(),
            shorten(first, 80),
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
