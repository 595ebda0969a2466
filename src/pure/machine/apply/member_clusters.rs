//! Commands about member clusters, which connect with their own tokens, and about cluster reports.

use std::sync::Arc;

use bytes::Bytes;

use super::step::Answer;
use super::users::check_overlap;
use crate::machine::capacity::commonest_prefix;
use crate::machine::federation::members::MemberExtras;
use crate::machine::{Admin, ClusterReportRecord, Machine, Reply, ReporterId};
use crate::types::{
    ChannelSet, ClusterId, Code, LaneId, MemberCluster, Name, Rejection, Side, TokenDigest, advice,
    limits,
};

crate::machine::commands! { |machine, place|
    AddCluster(member) => {
        run: machine.add_cluster(member),
        since: 0, size: Small, page: None, protection: Ok(()), removes: None, stores: [Credentials(member.token)],
        best_effort: None,
    }
    RemoveCluster { name } => {
        run: machine.remove_cluster(name),
        since: 0, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    BindCluster { name, cluster } => {
        run: machine.bind_cluster(name, *cluster),
        since: 0, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    SeeCluster { speaker, report } => {
        run: machine.record_report(speaker, report),
        since: 0, size: Encoded, page: None, protection: Ok(()), removes: None, stores: [Credentials(*speaker)],
        best_effort: None,
    }
    PermitCluster { name, publish, consume } => {
        run: machine.permit_cluster(name, publish.as_ref(), consume.as_ref()),
        since: 0, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    RotateCluster { name, token, overlap_ms } => {
        run: machine.rotate_cluster(name, *token, *overlap_ms),
        since: 15, size: Small, page: None, protection: Ok(()), removes: None, stores: [Credentials(*token)],
        best_effort: None,
    }
    PermitRelay { name, relay } => {
        run: machine.permit_relay(name, *relay),
        since: 15, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    ForgetBridge { lanes, reporter } => {
        run: machine.forget_bridge(lanes, reporter.as_ref()),
        since: 16, size: Encoded, page: None, protection: Ok(()), removes: None, stores: [Credentials(*reporter)],
        best_effort: None,
    }
}

impl Machine {
    fn add_cluster(&mut self, member: &MemberCluster) -> Answer {
        let name = &member.name;
        if self.member_clusters.contains_key(name) || self.member_cluster(&member.token).is_some() {
            return Err(Rejection::new(
                Code::ClusterExists,
                format!("there is a member cluster '{name}', or one with this token"),
            )
            .hint(concat!(
                advice!(clusters_rotate),
                " gives it a new token, and ",
                advice!(clusters_set),
                " other channels"
            )));
        }
        self.check_token_is_unused(&member.token)?;
        if let Err(error) = Name::new(member.admin().as_str()) {
            let message = format!("member cluster '{name}' has an admin in each channel: {error}");
            return Err(Rejection::new(Code::BadRequest, message).hint("choose a shorter name"));
        }
        let fits = member.publish.fits() && member.consume.fits();
        if !fits || self.member_clusters.len() >= limits::MEMBER_CLUSTERS_MAX {
            let (clusters, patterns) = (limits::MEMBER_CLUSTERS_MAX, limits::PATTERNS_MAX);
            let most =
                if fits { commonest_prefix(self.member_clusters.keys()) } else { String::new() };
            let message = format!("member cluster '{name}' exceeds a limit{most}");
            return Err(Rejection::new(Code::NotAllowed, message).hint(format!(
                "use at most {clusters} member clusters with {patterns} channel patterns each"
            )));
        }
        self.member_clusters.insert(name.clone(), Arc::new(member.clone()));
        Ok(Reply::Done)
    }

    fn permit_cluster(
        &mut self,
        name: &Name,
        publish: Option<&ChannelSet>,
        consume: Option<&ChannelSet>,
    ) -> Answer {
        let member = self.member_clusters.get_mut(name).ok_or_else(|| unknown_cluster(name))?;
        if !publish.into_iter().chain(consume).all(ChannelSet::fits) {
            let message = format!("too many channel patterns for member cluster '{name}'");
            return Err(Rejection::new(Code::NotAllowed, message)
                .hint(format!("use at most {} patterns", limits::PATTERNS_MAX)));
        }
        let member = Arc::make_mut(member);
        publish.into_iter().for_each(|publish| member.publish = publish.clone());
        consume.into_iter().for_each(|consume| member.consume = consume.clone());
        Ok(Reply::Done)
    }

    fn rotate_cluster(&mut self, name: &Name, token: TokenDigest, overlap_ms: u64) -> Answer {
        let old = self.member_clusters.get(name).ok_or_else(|| unknown_cluster(name))?.token;
        // A repeated request must not end or extend the overlap.
        if old == token {
            return Ok(Reply::Done);
        }
        check_overlap(&format!("member cluster '{name}'"), overlap_ms)?;
        self.check_token_is_unused(&token)?;
        if let Some(member) = self.member_clusters.get_mut(name) {
            Arc::make_mut(member).token = token;
        }
        if let Some(report) = self.cluster_reports.remove(&(Some(old), name.clone())) {
            self.cluster_reports.insert((Some(token), name.clone()), report);
        }
        let previous = (overlap_ms > 0).then(|| (old, self.stamp.plus_millis(overlap_ms)));
        self.put_member_extras(name, MemberExtras { previous, ..self.member_extras(name) })
    }

    fn permit_relay(&mut self, name: &Name, relay: bool) -> Answer {
        self.member_clusters.get(name).ok_or_else(|| unknown_cluster(name))?;
        self.put_member_extras(name, MemberExtras { relay, ..self.member_extras(name) })
    }

    fn put_member_extras(&mut self, name: &Name, extras: MemberExtras) -> Answer {
        if extras == MemberExtras::default() {
            self.member_extras.remove(name);
        } else {
            self.member_extras.insert(name.clone(), extras);
        }
        Ok(Reply::Done)
    }

    fn remove_cluster(&mut self, name: &Name) -> Answer {
        self.member_extras.remove(name);
        let removed = self.member_clusters.remove(name);
        let token = removed.as_ref().map(|member| member.token);
        let before = self.cluster_reports.len();
        // For a cluster that is not a member, its report is all there is to remove.
        self.cluster_reports
            .retain(|(digest, known), _| *digest != token || (token.is_none() && known != name));
        match removed.is_some() || self.cluster_reports.len() < before {
            true => Ok(Reply::Done),
            false => Err(unknown_cluster(name)),
        }
    }

    fn forget_bridge(&mut self, lanes: &[LaneId], reporter: Option<&ReporterId>) -> Answer {
        self.forget_lanes(lanes);
        let Some(reporter) = reporter else { return Ok(Reply::Done) };
        self.cluster_reports.remove(reporter);
        match reporter.0.and_then(|token| self.member_cluster(&token)).map(|member| member.admin())
        {
            Some(admin) => self.delete_unused_admins(&admin),
            None => Ok(Reply::Done),
        }
    }

    /// Deletes the admins of this name that are empty. What an operator has set on one stays.
    fn delete_unused_admins(&mut self, name: &Name) -> Answer {
        let mut unused = Vec::new();
        for channel in self.channels() {
            let id = channel.id();
            let is_unset = |side| channel.admins().get(side, name) == Some(Admin::default());
            if is_unset(Side::Consumer) && self.proxies(id).all(|proxy| proxy.admin() != name) {
                unused.push((id, Side::Consumer));
            }
            if is_unset(Side::Supplier) && self.lanes_of(id).all(|lane| lane.admin() != name) {
                unused.push((id, Side::Supplier));
            }
        }
        for (channel, side) in unused {
            self.delete_admin(channel, side, name)?;
        }
        Ok(Reply::Done)
    }

    /// Stores a cluster's report. Beyond the limit the oldest report is dropped, those of members
    /// last.
    fn record_report(&mut self, reporter: &ReporterId, report: &Bytes) -> Answer {
        if report.len() > limits::CLUSTER_REPORT_BYTES_MAX {
            let message = format!("a report of {} bytes about a cluster", report.len());
            return Err(Rejection::new(Code::BadRequest, message));
        }
        if reporter.0.is_some_and(|token| self.member_cluster(&token).is_none()) {
            return Err(unknown_cluster(&reporter.1));
        }
        // Copy, because the report is a slice that would keep the whole log entry alive.
        let report = Bytes::copy_from_slice(report);
        self.cluster_reports
            .insert(reporter.clone(), ClusterReportRecord { at: self.stamp, report });
        while self.cluster_reports.len() > limits::MEMBER_CLUSTERS_MAX {
            let oldest = self
                .cluster_reports
                .iter()
                .min_by_key(|((token, _), seen)| (token.is_some(), seen.at));
            let Some((oldest, _)) = oldest else { break };
            let oldest = oldest.clone();
            self.cluster_reports.remove(&oldest);
        }
        Ok(Reply::Done)
    }

    /// Binds a member to a cluster id; `None` lets the next id that it reports bind.
    fn bind_cluster(&mut self, name: &Name, cluster: Option<ClusterId>) -> Answer {
        let member = self.member_clusters.get(name).ok_or_else(|| unknown_cluster(name))?;
        if let (Some(known), Some(other)) = (member.cluster, cluster)
            && known != other
        {
            return Err(member.changed(other));
        }
        let is_taken =
            |other: &&Arc<MemberCluster>| other.name != *name && other.cluster == cluster;
        if let Some(id) = cluster
            && let Some(other) = self.member_clusters.values().find(is_taken)
        {
            let message = format!("cluster {id} is member cluster '{}', not '{name}'", other.name);
            return Err(Rejection::new(Code::NotAllowed, message)
                .hint("a cluster can be only one member; remove one of the two"));
        }
        if let Some(member) = self.member_clusters.get_mut(name) {
            Arc::make_mut(member).cluster = cluster;
        }
        Ok(Reply::Done)
    }
}

fn unknown_cluster(name: &Name) -> Rejection {
    Rejection::new(Code::UnknownCluster, format!("there is no member cluster '{name}'"))
        .hint(concat!("look at ", advice!(clusters_ls)))
}
