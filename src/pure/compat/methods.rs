//! Methods of release 11c9717 that have another name now.

use crate::intake::{Intake, LaneTurns};
use crate::machine::{
    Bridge, Channel, ClusterReportRecord, DeadLetterCounts, ImportBinding, Machine, Proxy,
    ReporterId, Target,
};
use crate::types::{
    BridgeSpec, ChannelId, LaneId, Leg, PinnedClusters, QosChange, Rejection, Timestamp,
};

impl<T> Intake<T> {
    pub fn fared(&self, channel: ChannelId, lane: LaneId, now: Timestamp) -> LaneTurns {
        self.lane_turns(channel, lane, now)
    }
}

impl Machine {
    pub fn check_change(&self, target: &Target, changes: &[QosChange]) -> Result<(), Rejection> {
        let settings = changes.iter().map(|(property, value)| ((*property).into(), *value));
        self.check_settings(target, &settings.collect::<Vec<_>>())
    }

    pub fn part_bridges(&mut self) {
        self.block_unpinned_bridges();
    }

    pub fn sightings(&self) -> impl Iterator<Item = (&ReporterId, &ClusterReportRecord)> {
        self.cluster_reports()
    }

    pub fn sighting(&self, reporter: &ReporterId) -> Option<&ClusterReportRecord> {
        self.cluster_report(reporter)
    }
}

impl Channel {
    pub fn letter_counts(&self) -> &DeadLetterCounts {
        self.dead_letter_counts()
    }
}

impl Bridge {
    pub fn wish(&self) -> &BridgeSpec {
        self.spec()
    }

    pub fn bond(&self) -> Option<PinnedClusters> {
        self.pinned_clusters()
    }

    pub fn mooring(&self, leg: &Leg) -> Option<&ImportBinding> {
        self.import_binding(leg)
    }
}

impl Proxy {
    pub fn rests(&self) -> bool {
        self.is_delivery_suspended()
    }

    pub fn picks(&self) -> bool {
        self.has_patterns()
    }
}
