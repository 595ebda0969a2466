//! The admin operation that reports a channel's remembered ids.

use super::context::AdminContext;
use super::qos::find_channel;
use crate::types::{Name, Rejection};
use crate::wire::admin::DedupReport;

impl AdminContext {
    /// Reports how much of its `dedup_window` a channel remembers.
    pub(crate) fn dedup(&self, name: &Name) -> Result<DedupReport, Rejection> {
        self.read_state(|machines| {
            let defined = find_channel(machines.replicated(), name)?;
            let channel = machines.of(defined.id()).channel(defined.id()).unwrap_or(defined);
            let (usage, mut report) = (channel.dedup_usage(), DedupReport::default());
            (report.ids, report.ids_max) = (usage.keys, defined.dedup_ids());
            (report.span_ms, report.window_ms) = (usage.span_ms, defined.admission().dedup_ms);
            report.forgotten_early = usage.forgotten_early;
            Ok(report)
        })
    }
}
