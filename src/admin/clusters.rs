//! Member clusters: facts about them, and what they say of themselves, as the leader heard it or as it is remembered.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::context::AdminContext;
use crate::machine::{ClusterReportRecord, Command, ReporterId};
use crate::session::unknown_guest;
use crate::transport::Net;
use crate::types::{
    ChannelSet, Code, MemberCluster, Name, Rejection, Timestamp, TokenDigest, limits,
};
use crate::wire::ROUTES_SINCE;
use crate::wire::admin::{ClusterChange, ClusterEntry, ClusterList, ClusterReport};

/// The last report of each cluster, and when it came.
type LatestReports = BTreeMap<ReporterId, (Timestamp, ClusterReport)>;

/// What clusters said of themselves to this node. What matters of it is a fact, too, for the next leader.
#[derive(Debug, Default)]
pub struct Reports(Mutex<LatestReports>);

impl Reports {
    fn hear(&self, speaker: ReporterId, report: ClusterReport, now: Timestamp) {
        let mut heard = self.0.lock();
        heard.insert(speaker, (now, report));
        if heard.len() > limits::MEMBER_CLUSTERS_MAX {
            let oldest = heard.iter().min_by_key(|(_, (at, _))| *at).map(|(key, _)| key.clone());
            oldest.and_then(|oldest| heard.remove(&oldest));
        }
    }

    /// Of one that is no member, or not any more, nothing is known until it speaks again.
    fn forget(&self, name: &Name) {
        let mut heard = self.0.lock();
        heard.retain(|(member, known), _| member.is_some() || known != name);
    }

    /// These, or what is remembered of them if that is newer.
    fn with(&self, sightings: LatestReports) -> LatestReports {
        let mut heard = self.0.lock().clone();
        for (speaker, seen) in sightings {
            let known = heard.entry(speaker).or_insert_with(|| seen.clone());
            if known.0 < seen.0 {
                *known = seen;
            }
        }
        heard
    }
}

fn decode(
    (speaker, seen): (&ReporterId, &ClusterReportRecord),
) -> Option<(ReporterId, (Timestamp, ClusterReport))> {
    // Of a newer build, perhaps: then it is not known until it comes again.
    Some((speaker.clone(), (seen.at, serde_json::from_slice(&seen.report).ok()?)))
}

/// Whether two reports differ in more than how far bridges are behind.
fn differ(a: &ClusterReport, b: &ClusterReport) -> bool {
    let essence = |report: &ClusterReport| {
        let mut report = report.clone();
        report.bridges.iter_mut().for_each(|bridge| (bridge.lag_events, bridge.lag_s) = (0, 0));
        report
    };
    essence(a) != essence(b)
}

impl<N: Net> AdminContext<N> {
    /// The member clusters, and others that were heard of.
    pub async fn clusters(&self) -> ClusterList {
        let (members, sightings): (Vec<_>, LatestReports) = self.replica().read(|machine| {
            let members = machine.member_clusters().cloned().collect();
            (members, machine.sightings().filter_map(decode).collect())
        });
        let (mut heard, now) = (self.reports().with(sightings), self.replica().now());
        let ago = |at: Timestamp| now.millis_since(at);
        let mut clusters: Vec<ClusterEntry> = Vec::new();
        for member in members {
            let refused = self.refusals().of(&member.token);
            let heard = heard.remove(&(Some(member.token), member.name.clone()));
            let (last_seen_ms, report) = heard.map(|(at, report)| (ago(at), report)).unzip();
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
        // What is left of members were removed.
        let others = heard.into_iter().filter(|((member, _), _)| member.is_none());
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

    /// Changes them; how they are then.
    pub async fn change_clusters(&self, change: ClusterChange) -> Result<ClusterList, Rejection> {
        let newest = self.replica().protocol_version();
        if newest < ROUTES_SINCE {
            let message = format!("the nodes speak protocol {newest} at most");
            return Err(Rejection::new(Code::VersionMismatch, message).hint(format!(
                "member clusters need {ROUTES_SINCE}: lift protocol_version_max on every node"
            )));
        }
        if let ClusterChange::Add(member) = &change
            && member.name.as_str().len() > limits::BRIDGE_NAME_BYTES_MAX
        {
            // Its lanes have names that begin with it.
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
        self.propose(command).await?;
        if let ClusterChange::Remove(name) = &change {
            self.reports().forget(name);
        }
        Ok(self.clusters().await)
    }

    /// A cluster describes itself, a member with its token.
    pub async fn hear_cluster(
        &self,
        mut report: ClusterReport,
        member: Option<TokenDigest>,
    ) -> Result<(), Rejection> {
        let bytes = serde_json::to_vec(&report).map_or(0, |bytes| bytes.len());
        if bytes > limits::CLUSTER_REPORT_BYTES_MAX {
            let message = format!("a report of {bytes} bytes about a cluster");
            return Err(Rejection::new(Code::BadRequest, message)
                .hint(format!("use at most {}", limits::CLUSTER_REPORT_BYTES_MAX)));
        }
        if let Some(token) = member {
            let known = self.replica().read(|machine| machine.member_cluster(&token).cloned());
            let known = known.ok_or_else(unknown_guest)?;
            let (name, cluster) = (known.name.clone(), Some(report.cluster));
            if known.cluster != cluster {
                // Refused by the machine if it is another cluster than before.
                let bound = self.propose(Command::BindCluster { name, cluster }).await;
                bound.inspect_err(|why| self.refusals().count(token, why))?;
            }
            report.name = known.name.clone();
        }
        let speaker = (member, report.name.clone());
        self.remember(&speaker, &report).await;
        self.reports().hear(speaker, report, self.replica().now());
        Ok(())
    }

    /// Writes down what is new, and now and then that the cluster is still there.
    async fn remember(&self, speaker: &ReporterId, report: &ClusterReport) {
        let (known, is_crowded) = self.replica().read(|machine| {
            let is_crowded = machine.sightings().count() >= limits::MEMBER_CLUSTERS_MAX;
            (machine.sighting(speaker).cloned(), is_crowded)
        });
        // Members push out others, which do not push out each other again and again.
        if speaker.0.is_none() && known.is_none() && is_crowded {
            return;
        }
        let known = known.and_then(|seen| decode((speaker, &seen)));
        let is_known = known.is_some_and(|(_, (at, known))| {
            let age = self.replica().now().millis_since(at);
            age < limits::SIGHTING_EVERY_MS && !differ(&known, report)
        });
        if is_known || self.replica().protocol_version() < ROUTES_SINCE {
            return;
        }
        let report = serde_json::to_vec(report).unwrap_or_default().into();
        let seen = Command::SeeCluster { speaker: speaker.clone(), report };
        if let Err(error) = self.propose(seen).await {
            // It comes again in a few seconds.
            tracing::debug!(%error, cluster = %speaker.1, "what a cluster says is not remembered");
        }
    }
}
