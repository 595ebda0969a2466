//! The ids under which commands enter the intake.

use crate::types::ProxyId;

/// Who submits a command. Each has an id of its own, and so its own share of the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SourceId {
    /// The settlements of one proxy.
    Proxy(ProxyId),
    /// One client connection, by the number of its session.
    Session(u64),
    /// Expiry of lanes, proxies and history.
    Housekeeping,
    BestEffort,
    Admin,
    Bridges,
    Webhooks,
    Schedules,
    /// The commands that seal and load pages.
    Pages,
    /// The notes of `job_history`.
    Attempts,
}

impl From<SourceId> for u64 {
    /// The top byte is the kind. Proxies and sessions are counted, and never reach it.
    fn from(source: SourceId) -> u64 {
        let (kind, number) = match source {
            SourceId::Proxy(proxy) => (0, proxy.0),
            SourceId::Session(number) => (1, number),
            SourceId::Housekeeping => (2, 0),
            SourceId::BestEffort => (3, 0),
            SourceId::Admin => (4, 0),
            SourceId::Bridges => (5, 0),
            SourceId::Webhooks => (6, 0),
            SourceId::Schedules => (7, 0),
            SourceId::Pages => (8, 0),
            SourceId::Attempts => (9, 0),
        };
        kind << 56 | number & (u64::MAX >> 8)
    }
}
