//! Decides which of several agents with one name reports the host.

use std::time::{Duration, Instant};

use super::watch::DOWN_AFTER;
use crate::core::machine::Host;
use crate::wire::admin::HostReport;

/// How long a silent host's name is kept for an agent with its service address, which may be restarting.
const RESERVED_FOR: Duration = Duration::from_secs(10);

/// The agent that has a name, as this leader knows it.
#[derive(Debug, Clone, Default)]
pub(super) struct NameHolder {
    /// Its instance. `None` before this leader's first report, and after the agent has stopped.
    instance: Option<u64>,
    /// Whether it has ever reported a healthy service.
    has_worked: bool,
    /// When another agent was last refused.
    contested: Option<Instant>,
}

impl NameHolder {
    /// Whether to take this report. The host has been silent for `silence`.
    pub fn admits(
        &mut self,
        report: &HostReport,
        host: Option<&Host>,
        silence: Duration,
        now: Instant,
    ) -> bool {
        let works = report.problem.is_none();
        if self.instance == Some(report.instance) {
            self.has_worked |= works;
            return true;
        }
        let is_reporting = self.instance.is_some() && silence < DOWN_AFTER;
        let is_elsewhere = host.is_some_and(|host| host.service != report.service);
        // A clone without a service may have come first.
        let overrides = works && self.instance.is_some() && !self.has_worked;
        if (is_reporting || (is_elsewhere && silence < RESERVED_FOR)) && !overrides {
            self.contested = Some(now);
            return false;
        }
        let contested = self.contested.filter(|_| overrides);
        *self = NameHolder { instance: Some(report.instance), has_worked: works, contested };
        true
    }

    /// Frees the name for the agent's successor. Returns false if another agent has it.
    pub fn release(&mut self, report: &HostReport, host: &Host) -> bool {
        let is_own = self
            .instance
            .map_or(host.service == report.service, |instance| instance == report.instance);
        self.instance.take_if(|_| is_own);
        is_own
    }

    /// Whether another agent is being refused the name.
    pub fn is_contested(&self, now: Instant) -> bool {
        self.contested.is_some_and(|at| now - at < DOWN_AFTER)
    }
}
