//! Admin operations on member clusters, and the status reports that other clusters send.
//!
//! The leader keeps the latest reports in memory. It replicates a report when more than the lag has
//! changed, and otherwise at intervals, so that the next leader has a recent one.

use super::context::AdminContext;
use super::state::reports::LatestReports;
use crate::core::machine::{ClusterReportRecord, Command, ReporterId};
use crate::core::session::unknown_member_cluster;
use crate::support::log::debug;
use crate::types::{
    ChannelSet, Code, MemberCluster, Name, Rejection, Timestamp, TokenDigest, limits,
};
use crate::wire::admin::{
    ClusterChange, ClusterEntry, ClusterList, ClusterReport, MemberDetailList, MemberDetails,
};

fn decode(
    (reporter, seen): (&ReporterId, &ClusterReportRecord),
) -> Option<(ReporterId, (Timestamp, ClusterReport))> {
    // A newer release may have written a report that does not parse. It is ignored until the next
    // one arrives.
    Some((reporter.clone(), (seen.at, serde_json::from_slice(&seen.report).ok()?)))
}

/// Whether two reports differ in more than the lag of their bridges.
fn differ(a: &ClusterReport, b: &ClusterReport) -> bool {
    let without_lag = |report: &ClusterReport| {
        let mut report = report.clone();
        report.bridges.iter_mut().for_each(|bridge| (bridge.lag_events, bridge.lag_s) = (0, 0));
        report
    };
    without_lag(a) != without_lag(b)
}

impl AdminContext {
    /// Lists the member clusters, then other clusters that have sent a report.
    pub async fn clusters(&self) -> ClusterList {
        let (members, replicated): (Vec<_>, LatestReports) = self.replica().read(|machine| {
            let members = machine.member_clusters().cloned().collect();
            (members, machine.cluster_reports().filter_map(decode).collect())
        });
        let now = self.replica().now();
        let mut latest = self.reports().merged_with(replicated, now);
        let ago = |at: Timestamp| now.millis_since(at);
        let mut clusters: Vec<ClusterEntry> = Vec::new();
        for member in members {
            let refused = self.refusals().of(&member.token);
            let latest = latest.remove(&(Some(member.token), member.name.clone()));
            let (last_seen_ms, report) = latest.map(|(at, report)| (ago(at), report)).unzip();
            let MemberCluster { name, cluster: cluster_id, publish, consume, .. } =
                (*member).clone();
            clusters.push(ClusterEntry {
                name,
                cluster_id,
                member: true,
                publish,
                consume,
                refused: refused.count,
                last_refusal: Some(refused.last).filter(|why| !why.is_empty()),
                last_seen_ms,
                report,
            });
        }
        // The remaining reports that have a token are from removed members: skip them.
        let others = latest.into_iter().filter(|((member, _), _)| member.is_none());
        clusters.extend(others.map(|((_, name), (at, report))| ClusterEntry {
            name,
            cluster_id: Some(report.cluster),
            member: false,
            publish: ChannelSet::default(),
            consume: ChannelSet::default(),
            refused: 0,
            last_refusal: None,
            last_seen_ms: Some(ago(at)),
            report: Some(report),
        }));
        ClusterList { clusters }
    }

    /// Adds, changes or removes a member cluster, and returns the new list.
    pub async fn change_clusters(&self, change: ClusterChange) -> Result<ClusterList, Rejection> {
        if let ClusterChange::Add(member) = &change
            && member.name.as_str().len() > limits::BRIDGE_NAME_BYTES_MAX
        {
            // The name is the prefix of the cluster's lane names.
            let max = limits::BRIDGE_NAME_BYTES_MAX;
            let message = format!("the name of a member cluster has at most {max} bytes");
            return Err(Rejection::new(Code::BadRequest, message));
        }
        let command = match &change {
            ClusterChange::Add(member) => Command::AddCluster(member.clone()),
            ClusterChange::Remove(name) => Command::RemoveCluster { name: name.clone() },
            ClusterChange::Reseed(name) => {
                Command::BindCluster { name: name.clone(), cluster: None }
            }
            ClusterChange::Permit { name, publish, consume } => Command::PermitCluster {
                name: name.clone(),
                publish: publish.clone(),
                consume: consume.clone(),
            },
        };
        self.execute(command).await?;
        if let ClusterChange::Remove(name) = &change {
            self.reports().forget(name);
        }
        Ok(self.clusters().await)
    }

    /// Gives a member cluster a new token.
    pub(crate) async fn rotate_cluster(
        &self,
        name: Name,
        token: TokenDigest,
        overlap_ms: u64,
    ) -> Result<MemberDetails, Rejection> {
        self.execute(Command::RotateCluster { name: name.clone(), token, overlap_ms }).await?;
        Ok(self.member_details().members.remove(&name).unwrap_or_default())
    }

    /// Grants or withdraws the right to relay.
    pub(crate) async fn permit_relay(
        &self,
        name: Name,
        relay: bool,
    ) -> Result<MemberDetails, Rejection> {
        self.execute(Command::PermitRelay { name: name.clone(), relay }).await?;
        Ok(self.member_details().members.remove(&name).unwrap_or_default())
    }

    /// Reports which members may relay, and which have two tokens.
    pub(crate) fn member_details(&self) -> MemberDetailList {
        let (now, mut list) = (self.replica().now(), MemberDetailList::default());
        self.replica().read(|machine| {
            for member in machine.member_clusters() {
                let extras = machine.member_extras(&member.name);
                let until = extras.previous.map(|(_, until)| until).filter(|until| now < *until);
                let details = list.members.entry(member.name.clone()).or_default();
                details.relay = extras.relay;
                details.old_token_until_ms =
                    until.map(|until| machine.calendar().date(until).millis_since(Timestamp(0)));
            }
        });
        list
    }

    /// Records a cluster's report. `member` is the token's digest if the sender is a member
    /// cluster.
    pub(crate) async fn record_cluster_report(
        &self,
        mut report: ClusterReport,
        member: Option<TokenDigest>,
    ) -> Result<(), Rejection> {
        let bytes = serde_json::to_vec(&report).map_or(0, |bytes| bytes.len());
        if bytes > limits::CLUSTER_REPORT_BYTES_MAX {
            let message = format!("the cluster report is too large: {bytes} bytes");
            return Err(Rejection::new(Code::BadRequest, message)
                .hint(format!("use at most {}", limits::CLUSTER_REPORT_BYTES_MAX)));
        }
        if let Some(token) = member {
            let known = self.replica().read(|machine| machine.member_cluster(&token).cloned());
            let known = known.ok_or_else(unknown_member_cluster)?;
            let (name, cluster) = (known.name.clone(), Some(report.cluster));
            if known.cluster != cluster {
                // The state machine rejects this if the token is bound to another cluster.
                let bound = self.execute(Command::BindCluster { name, cluster }).await;
                bound.inspect_err(|why| self.refusals().count(token, why))?;
            }
            report.name = known.name.clone();
        }
        let reporter = (member, report.name.clone());
        self.replicate_report(&reporter, &report).await;
        self.reports().insert(reporter, report, self.replica().now());
        Ok(())
    }

    /// Replicates the report if it has changed, or if the replicated copy is old.
    async fn replicate_report(&self, reporter: &ReporterId, report: &ClusterReport) {
        let (known, is_full) = self.replica().read(|machine| {
            let is_full = machine.cluster_reports().count() >= limits::MEMBER_CLUSTERS_MAX;
            (machine.cluster_report(reporter).cloned(), is_full)
        });
        // When the table is full, members evict non-members. A new non-member is not stored, or
        // they would keep evicting each other.
        if reporter.0.is_none() && known.is_none() && is_full {
            return;
        }
        let known = known.and_then(|seen| decode((reporter, &seen)));
        let is_known = known.is_some_and(|(_, (at, known))| {
            let age = self.replica().now().millis_since(at);
            age < limits::CLUSTER_REPORT_EVERY_MS && !differ(&known, report)
        });
        let is_late = self.reports().has_left(reporter, self.replica().now());
        if is_known || is_late {
            return;
        }
        let report = serde_json::to_vec(report).unwrap_or_default().into();
        let seen = Command::SeeCluster { speaker: reporter.clone(), report };
        if let Err(error) = self.execute(seen).await {
            // The next report arrives in a few seconds.
            debug!(%error, cluster = %reporter.1, "a cluster report was not replicated");
        }
    }
}
