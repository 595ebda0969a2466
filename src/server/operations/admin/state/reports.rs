//! The status reports that other clusters have sent to this node.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::core::machine::ReporterId;
use crate::types::{Name, Timestamp, limits};
use crate::wire::admin::ClusterReport;

/// For how long a report of a removed bridge may still be on its way.
const LATE_REPORT_MS: u64 = 4_000;

/// The latest report of each cluster, with its arrival time.
pub type LatestReports = BTreeMap<ReporterId, (Timestamp, ClusterReport)>;

/// The reports that this node has received.
#[derive(Debug, Default)]
pub struct Reports {
    latest: Mutex<LatestReports>,
    /// The clusters that have just removed their last bridge, and until when their reports are ignored.
    left: Mutex<BTreeMap<ReporterId, Timestamp>>,
}

impl Reports {
    pub fn insert(&self, reporter: ReporterId, report: ClusterReport, now: Timestamp) {
        let mut latest = self.latest.lock();
        if self.has_left(&reporter, now) {
            return;
        }
        latest.insert(reporter, (now, report));
        if latest.len() > limits::MEMBER_CLUSTERS_MAX {
            let oldest = latest.iter().min_by_key(|(_, (at, _))| *at).map(|(key, _)| key.clone());
            oldest.and_then(|oldest| latest.remove(&oldest));
        }
    }

    /// Forgets the report of the non-member cluster with this name, until it reports again.
    pub fn forget(&self, name: &Name) {
        let mut latest = self.latest.lock();
        latest.retain(|(member, known), _| member.is_some() || known != name);
    }

    /// Forgets the report of a cluster that removes its last bridge.
    pub fn leave(&self, reporter: &ReporterId, now: Timestamp) {
        let mut latest = self.latest.lock();
        latest.remove(reporter);
        let mut left = self.left.lock();
        left.retain(|_, until| now < *until);
        left.insert(reporter.clone(), now.plus_millis(LATE_REPORT_MS));
    }

    /// Whether a report that arrives now is one of a removed bridge.
    pub fn has_left(&self, reporter: &ReporterId, now: Timestamp) -> bool {
        self.left.lock().get(reporter).is_some_and(|until| now < *until)
    }

    /// Merges the received reports with the replicated ones, keeping the newer of each.
    pub fn merged_with(&self, replicated: LatestReports, now: Timestamp) -> LatestReports {
        let mut latest = self.latest.lock().clone();
        // An old report that the log lacks was removed under another leader.
        latest.retain(|reporter, (at, _)| {
            replicated.contains_key(reporter)
                || now.millis_since(*at) < limits::CLUSTER_REPORT_EVERY_MS
        });
        for (reporter, seen) in replicated {
            let known = latest.entry(reporter).or_insert_with(|| seen.clone());
            if known.0 < seen.0 {
                *known = seen;
            }
        }
        latest
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ClusterId;

    #[test]
    fn neither_a_late_report_nor_a_former_leader_brings_back_a_cluster_that_has_left() {
        let name = Name::new("eu").unwrap();
        let reporter = (None, name.clone());
        let report = ClusterReport {
            cluster: ClusterId(1),
            name,
            version: String::new(),
            leader: None,
            nodes: Vec::new(),
            bridges: Vec::new(),
        };
        let reports = Reports::default();
        let at = |ms| Timestamp(0).plus_millis(ms);
        let listed = |ms| reports.merged_with(LatestReports::new(), at(ms)).len();
        reports.insert(reporter.clone(), report.clone(), at(0));
        reports.leave(&reporter, at(0));
        reports.insert(reporter.clone(), report.clone(), at(1));
        assert_eq!(listed(1), 0);
        reports.insert(reporter, report, at(LATE_REPORT_MS));
        assert_eq!(listed(LATE_REPORT_MS), 1, "a new bridge reports");
        assert_eq!(listed(LATE_REPORT_MS + limits::CLUSTER_REPORT_EVERY_MS), 0);
    }
}
