//! Replicated state about other clusters: bridges, deduplication of their events, and their reports.

pub mod bridge;
pub mod history;
pub mod hop_dedup;
pub mod import_binding;
pub(super) mod members;
pub mod origin_dedup;
pub mod reports;

use crate::planted::{Bug, planted};
use crate::types::{ClusterId, Route};

/// Whether an event with this route has passed `cluster`. All loop prevention uses this.
pub fn has_passed(route: &Route, cluster: ClusterId) -> bool {
    if planted(Bug::OriginOnly) {
        return route.origin() == cluster;
    }
    route.passed(cluster)
}
