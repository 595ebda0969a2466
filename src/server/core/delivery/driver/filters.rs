//! The driver's handling of filters: their jobs, reports and errors.

use std::collections::BTreeMap;

use super::{Driver, Output};
use crate::core::dispatch::{FilterAction, FilterJob, FilterJobResult, FilterReport, StateView};
use crate::core::machine::{Command, FilterResults};
use crate::types::{ChannelId, FilterErrors, Timestamp};
use crate::wire::FilterFailed;

impl Driver {
    /// Takes the filter jobs of the polls so far. Hand each result to [`Driver::evaluated`].
    pub(crate) fn take_filter_jobs(&mut self) -> Vec<FilterJob> {
        std::mem::take(&mut self.filter_jobs)
    }

    /// Handles the result of a filter job of this tenure.
    pub(crate) fn evaluated(
        &mut self,
        state: &impl StateView,
        result: FilterJobResult,
        now: Timestamp,
    ) {
        self.dispatcher.evaluated(state, result, now);
    }

    /// The filter errors of plain subscribers in this tenure, by channel, or those of `only`.
    pub(crate) fn subscriber_filter_errors(
        &self,
        only: Option<ChannelId>,
    ) -> BTreeMap<ChannelId, FilterErrors> {
        self.dispatcher.subscriber_filter_errors(only)
    }

    pub(super) fn act_on_filter(&mut self, action: FilterAction) {
        match action {
            FilterAction::Evaluate(job) => self.filter_jobs.push(job),
            FilterAction::Report { proxy, report } => {
                let FilterReport {
                    revision,
                    filtered,
                    dead_letters,
                    errors,
                    latest_error,
                    evaluated,
                    watermark,
                } = report;
                let command = Command::SettleFiltered(FilterResults {
                    proxy,
                    revision,
                    filtered,
                    dead_letters,
                    errors,
                    latest_error,
                    evaluated,
                    watermark,
                });
                let token = self.token();
                self.filter_reports.insert(token, (proxy, revision));
                self.outputs.push(Output::Propose { proxy, command, token });
            }
            FilterAction::Failed { consumer, errors } => {
                self.tell(consumer, |consumer| FilterFailed { consumer, errors }.into());
            }
        }
    }
}
