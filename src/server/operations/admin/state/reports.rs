//! The status reports that other clusters have sent to this node.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::core::machine::ReporterId;
use crate::types::{Name, Timestamp, limits};
use crate::wire::admin::ClusterReport;

/// The latest report of each cluster, with its arrival time.
pub type LatestReports = BTreeMap<ReporterId, (Timestamp, ClusterReport)>;

/// The reports that this node has received.
#[derive(Debug, Default)]
pub struct Reports(Mutex<LatestReports>);

impl Reports {
    pub fn insert(&self, reporter: ReporterId, report: ClusterReport, now: Timestamp) {
        let mut latest = self.0.lock();
        latest.insert(reporter, (now, report));
        if latest.len() > limits::MEMBER_CLUSTERS_MAX {
            let oldest = latest.iter().min_by_key(|(_, (at, _))| *at).map(|(key, _)| key.clone());
            oldest.and_then(|oldest| latest.remove(&oldest));
        }
    }

    /// Forgets the report of the non-member cluster with this name, until it reports again.
    pub fn forget(&self, name: &Name) {
        let mut latest = self.0.lock();
        latest.retain(|(member, known), _| member.is_some() || known != name);
    }

    /// Merges the received reports with the replicated ones, keeping the newer of each.
    pub fn merged_with(&self, replicated: LatestReports) -> LatestReports {
        let mut latest = self.0.lock().clone();
        for (reporter, seen) in replicated {
            let known = latest.entry(reporter).or_insert_with(|| seen.clone());
            if known.0 < seen.0 {
                *known = seen;
            }
        }
        latest
    }
}
