//! `--exec`: runs a shell command for one event.

use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};

use super::environment::Environment;
use super::notes;
use crate::client::Delivery;
use crate::support::interrupt::Shutdown;
use crate::types::Name;

/// How long the command has between SIGTERM and SIGKILL.
const TERM_GRACE: Duration = Duration::from_secs(2);

/// Runs the command and waits for it. Returns `None` if a signal stopped it before it succeeded.
pub async fn run(
    script: &str,
    channel: &Name,
    delivery: &Delivery,
    shutdown: &mut Shutdown,
) -> io::Result<Option<ExitStatus>> {
    let mut child = spawn(script, channel, delivery)?;
    let group = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
    let body = delivery.event.body();
    let mut running = std::pin::pin!(feed_and_wait(&mut child, &body));
    if let Some(status) = shutdown.allow(Duration::ZERO, &mut running).await {
        return status.map(Some);
    }
    // The shell is not reaped before either signal, so the group id cannot have been reused.
    let signal = |signal| group.map(|group| kill_process_group(group, signal));
    signal(Signal::TERM);
    let Ok(status) = tokio::time::timeout(TERM_GRACE, running).await else {
        signal(Signal::KILL);
        return Ok(None);
    };
    Ok(Some(status?).filter(ExitStatus::success))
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
