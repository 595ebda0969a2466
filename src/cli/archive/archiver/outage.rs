//! Decides which failures an archiver outlasts, and logs them.

use std::time::{Duration, Instant};

use tracing::{info, warn};

use super::{LOG_TARGET, Process};
use crate::support::connect;
use crate::support::exit::{Exit, Failure};
use crate::support::output::escape;
use crate::types::Code;

/// A failure that lasts is logged this often.
const WARN_EVERY: Duration = Duration::from_secs(60);
/// How long a refusal is borne. A store that starts up can refuse valid keys, and a new token may reach the nodes
/// first. Only a restart gives the archiver new keys from its environment.
const REFUSED_MAX: Duration = Duration::from_secs(45);

/// The failures of one task.
pub(super) struct Outage<'a> {
    task: &'static str,
    process: &'a Process<'a>,
    warned: Option<Instant>,
    refusals: Refusals,
}

impl<'a> Outage<'a> {
    pub fn new(task: &'static str, process: &'a Process<'a>) -> Outage<'a> {
        Outage { task, process, warned: None, refusals: Refusals::default() }
    }

    /// Fails if trying again is pointless. Once the settings have worked, anything may be an outage.
    pub fn bear(&mut self, failure: Failure) -> Result<(), Failure> {
        let may_pass = passes_by_itself(&failure) || self.process.has_written.get();
        if self.process.settings.is_once || !may_pass {
            return Err(failure);
        }
        self.warn(&failure);
        Ok(())
    }

    /// Like [`Self::bear`], and also fails at a refusal that lasts, so that the archiver is restarted.
    pub fn bear_for_a_while(&mut self, failure: Failure) -> Result<(), Failure> {
        if self.refusals.have_lasted(&failure, Instant::now()) {
            return Err(failure);
        }
        self.bear(failure)
    }

    /// Logs a failure, and lets the next attempt use a certificate that was replaced.
    pub fn warn(&mut self, failure: &Failure) {
        connect::read_ca_file_again(self.process.common);
        if self.warned.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            self.warned = Some(Instant::now());
            let (cause, hint) = (escape(&failure.message), escape(&failure.hint));
            warn!(target: LOG_TARGET, %cause, %hint, "{} has failed, and is tried again", self.task);
        }
    }

    pub fn end(&mut self) {
        self.refusals = Refusals::default();
        if self.warned.take().is_some() {
            info!(target: LOG_TARGET, "{} works again", self.task);
        }
    }
}

fn passes_by_itself(failure: &Failure) -> bool {
    failure.retryable
        || matches!(failure.exit, Exit::Unreachable | Exit::Unknown)
        || [Code::VersionMismatch, Code::StorageFailed]
            .iter()
            .any(|code| code.as_str() == failure.code)
}

/// Since when every attempt has been refused.
#[derive(Default)]
struct Refusals(Option<Instant>);

impl Refusals {
    fn have_lasted(&mut self, failure: &Failure, now: Instant) -> bool {
        self.0 = self.0.or(Some(now)).filter(|_| !passes_by_itself(failure));
        self.0.is_some_and(|since| now - since >= REFUSED_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Rejection;

    #[test]
    fn a_refusal_that_lasts_ends_the_archiver_and_an_outage_does_not() {
        let refused = Failure::from(Rejection::new(Code::Unauthorized, "a wrong token"));
        let down = Failure::unreachable("no answer");
        let (mut refusals, began) = (Refusals::default(), Instant::now());
        let attempts =
            [(&down, 0), (&down, 1), (&refused, 2), (&down, 3), (&refused, 4), (&refused, 5)];
        let ended = attempts.map(|(it, nth)| refusals.have_lasted(it, began + REFUSED_MAX * nth));
        assert_eq!(ended, [false, false, false, false, false, true]);
    }
}
