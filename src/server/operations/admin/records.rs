//! The admin operation that reports where the records of a channel's events are.

use super::context::AdminContext;
use super::qos::find_channel;
use crate::types::{Name, Rejection};
use crate::wire::admin::RecordsReport;

impl AdminContext {
    /// Counts a channel's records in memory, and those that are only on disk.
    pub(crate) fn records(&self, name: &Name) -> Result<RecordsReport, Rejection> {
        self.read_state(|machines| {
            let defined = find_channel(machines.replicated(), name)?;
            let channel = machines.of(defined.id()).channel(defined.id()).unwrap_or(defined);
            let mut report = RecordsReport::default();
            report.in_memory = channel.records_in_memory();
            report.on_disk = channel.retained().events.saturating_sub(report.in_memory);
            report.pages = channel.sealed_pages();
            Ok(report)
        })
    }
}
