//! Runs `--token-command`. No message repeats the command or its output, since both may hold a token.

use std::process::{Child, Command, Stdio};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use aqueduct_client::unstable::token_file::{parse, read_bytes};
use futures::FutureExt;
use parking_lot::Mutex;

use super::exit::Failure;
use crate::client::TokenSource;

/// The variable that stands for `--token-command`.
pub const VARIABLE: &str = "AQUEDUCT_TOKEN_COMMAND";

/// How long new connections use an output.
const OUTPUT_AGE_MAX: Duration = Duration::from_secs(60);
/// The same while the cluster refuses the token.
const REFUSED_AGE_MAX: Duration = Duration::from_secs(1);
/// The interval at which a command that has closed its output is checked for its end.
const EXIT_CHECK: Duration = Duration::from_millis(2);

/// Runs the command now, and returns a source that runs it again when its output is old. Blocks, so
/// that a slow first run counts against no `--timeout`.
pub fn source(command: &str) -> Result<TokenSource, Failure> {
    // The shell would print it.
    if command.starts_with("aqu_") || command.starts_with("eyJ") {
        return Err(Failure::usage("the token command is itself a token")
            .hint("give the command that prints it, in single quotes and without $(...)"));
    }
    let first = run(command, TokenSource::FETCH_MAX).map_err(|fault| {
        Failure::usage(fault)
            .hint("run the command of --token-command by itself: it must print only a token")
    })?;
    let runs = Runs { command: command.into(), ended: Instant::now(), fault: None };
    let runs = Arc::new(Mutex::new(runs));
    let source = TokenSource::caching(move |is_refused| {
        let runs = runs.clone();
        let run = tokio::task::spawn_blocking(move || runs.lock().run_if_due(is_refused));
        run.map(|ended| ended.unwrap_or(Ok(None))).boxed()
    });
    Ok(source.starting_with(first))
}

/// A command, and its last run.
struct Runs {
    command: String,
    ended: Instant,
    fault: Option<String>,
}

impl Runs {
    fn run_if_due(&mut self, is_refused: bool) -> Result<Option<String>, String> {
        if self.ended.elapsed() < if is_refused { REFUSED_AGE_MAX } else { OUTPUT_AGE_MAX } {
            return Ok(None);
        }
        let result = run(&self.command, TokenSource::FETCH_MAX);
        let fault = result.clone().err();
        if let Some(fault) = fault.as_ref().filter(|_| fault != self.fault) {
            eprintln!("note: {fault}; the former token stays in use");
        }
        (self.ended, self.fault) = (Instant::now(), fault);
        result.map(Some)
    }
}

/// The token that `command` prints within `limit`.
fn run(command: &str, limit: Duration) -> Result<String, String> {
    let mut shell = Command::new("sh");
    // Without the variable, a command that calls this program does not start itself again. It keeps
    // our process group and stderr, so that it can ask for a password and gets Ctrl-C.
    shell.args(["-c", command]).env_remove(VARIABLE).stdin(Stdio::null()).stdout(Stdio::piped());
    let started = shell.spawn();
    let mut child = started.map_err(|error| format!("cannot start the token command: {error}"))?;
    let token = token_of(&mut child, limit);
    // Neither call has an effect on a command that has ended.
    let _ = child.kill().and_then(|()| child.wait());
    token
}

fn token_of(child: &mut Child, limit: Duration) -> Result<String, String> {
    let deadline = Instant::now() + limit;
    let too_slow = || format!("the token command did not end within {limit:?}");
    let failed = |error: std::io::Error| format!("cannot run the token command: {error}");
    let stdout = child.stdout.take().ok_or("the token command has no output")?;
    let (sender, output) = mpsc::channel();
    std::thread::Builder::new().spawn(move || sender.send(read_bytes(stdout))).map_err(failed)?;
    let bytes = output.recv_timeout(limit).map_err(|_| too_slow())?.map_err(failed)?;
    let token = parse(&bytes).map_err(|fault| format!("the token command's output {fault}"))?;
    let status = loop {
        match child.try_wait().map_err(failed)? {
            Some(status) => break status,
            None if Instant::now() >= deadline => return Err(too_slow()),
            None => std::thread::sleep(EXIT_CHECK),
        }
    };
    match token.lines().count() {
        _ if !status.success() => Err(format!("the token command has failed ({status})")),
        0 => Err("the token command printed nothing".into()),
        1 => Ok(token),
        _ => Err("the token command printed more than one line".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_in_place_of_the_command_is_not_run() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("ran");
        assert!(source(&format!("eyJhbGciOi.e30.c2ln; echo x | tee {}", file.display())).is_err());
        assert!(!file.exists());
    }

    #[test]
    fn an_error_names_its_cause_and_not_the_token() {
        for (command, cause) in [
            ("echo s3cret; exit 7", "has failed (exit status: 7)"),
            ("echo", "printed nothing"),
            ("echo s3cret; echo s3cret", "more than one line"),
            ("exec yes s3cret 2>/dev/null", "is too long for a token"),
            ("printf 's3cret\\353'", "is not UTF-8 text"),
        ] {
            let fault = run(command, TokenSource::FETCH_MAX).unwrap_err();
            assert!(fault.contains(cause) && !fault.contains("s3cret"), "{command}: {fault}");
        }
    }

    #[test]
    fn a_command_that_does_not_end_is_killed() {
        for command in ["exec sleep 600", "echo s3cret; exec sleep 600 >&-"] {
            let fault = run(command, Duration::from_millis(50)).unwrap_err();
            assert_eq!(fault, "the token command did not end within 50ms", "{command}");
        }
    }

    #[test]
    fn a_command_runs_again_after_a_minute_and_sooner_if_its_token_is_refused() {
        for (age, is_refused, runs_again) in
            [(30, false, false), (60, false, true), (1, true, true)]
        {
            // The clock of a machine that has just started may not reach so far back.
            let Some(ended) = Instant::now().checked_sub(Duration::from_secs(age)) else {
                continue;
            };
            let mut runs = Runs { command: "echo new".into(), ended, fault: None };
            assert_eq!(runs.run_if_due(is_refused), Ok(runs_again.then(|| "new".into())), "{age}");
            assert_eq!(runs.run_if_due(false), Ok(None), "{age}");
        }
    }
}
