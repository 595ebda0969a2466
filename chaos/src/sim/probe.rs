//! Implements `Probe` for a simulated cluster by reading node state directly, without the admin
//! service.

use std::collections::BTreeMap;
use std::time::Duration;

use aqueduct::types::{Outcome as Ending, ProxyId, Rejection};
use aqueduct::unstable::machine::{Channel, Machine, Proxy};

use super::cluster::Cluster;
use super::executor;
use super::quotas::TEAM;
use super::unique;
use crate::history::{ChannelView, ClusterView, Outcome, ProxyView, What};
use crate::workloads::Probe;

/// How long an answer may take.
const ANSWER_MAX: Duration = Duration::from_secs(3);

impl Probe for Cluster {
    fn nodes(&self) -> Vec<u64> {
        self.slots()
    }

    /// Asks the leader directly, because forwarding is part of the admin service, which is not
    /// simulated.
    async fn status(&self, _via: u64) -> Outcome<ClusterView> {
        let serving = self.leader().and_then(|leader| Some((leader, self.replica(leader)?)));
        let Some((leader, replica)) = serving else { return Outcome::Fail("no_leader".into()) };
        let read = tokio::select! { biased;
            read = replica.linearize() => read,
            () = executor::sleep(ANSWER_MAX) => return Outcome::Unknown("no answer".into()),
        };
        if let Err(error) = read {
            return Outcome::Fail(Rejection::from(error).code.to_string());
        }
        let status = replica.status();
        let (mut channels, ids) = replica.read(|machine| (channels(machine), proxies(machine)));
        let stats = self.deliveries(leader, ids.values().copied().collect()).await;
        for channel in &mut channels {
            for proxy in &mut channel.proxies {
                let id = ids.get(&(channel.name.clone(), proxy.name.clone()));
                proxy.in_flight =
                    id.and_then(|id| stats.get(id)).map_or(0, |stats| stats.in_flight);
            }
        }
        Outcome::Ok(ClusterView {
            answered_by: replica.me().0,
            linearizable: true,
            leader: status.leader.map(|leader| leader.0),
            term: status.term,
            channels,
        })
    }

    /// Returns nothing: the simulated cluster records node views itself.
    async fn look(&self, _node: u64) -> Vec<What> {
        Vec::new()
    }
}

fn proxies(machine: &Machine) -> BTreeMap<(String, String), ProxyId> {
    let of = |channel: &Channel| {
        let name = channel.name().to_string();
        let named = |proxy: &Proxy| ((name.clone(), proxy.name().to_string()), proxy.id());
        machine.proxies(channel.id()).map(named).collect::<Vec<_>>()
    };
    machine.channels().flat_map(of).collect()
}

fn channels(machine: &Machine) -> Vec<ChannelView> {
    // The history has no records of unique jobs, which could explain their ledgers.
    // Nor does it tell when the team removes a channel or a proxy.
    let is_recorded = |name: &str| !unique::has_channel(name) && !name.starts_with(TEAM);
    let recorded = machine.channels().filter(|channel| is_recorded(channel.name().as_str()));
    recorded.map(|channel| view(machine, channel)).collect()
}

fn view(machine: &Machine, channel: &Channel) -> ChannelView {
    ChannelView {
        name: channel.name().to_string(),
        accepted: channel.accepted(),
        last_seq: channel.next_seq().saturating_sub(1),
        retained: channel.retained().events,
        proxies: machine.proxies(channel.id()).map(|proxy| ledger(machine, proxy)).collect(),
    }
}

fn ledger(machine: &Machine, proxy: &Proxy) -> ProxyView {
    let ended = |ending| proxy.counts().get(ending);
    ProxyView {
        name: proxy.name().to_string(),
        offered: machine.offered(proxy),
        acked: ended(Ending::Acked),
        filtered: ended(Ending::Filtered),
        expired: ended(Ending::Expired),
        discarded: ended(Ending::Discarded),
        dead_lettered: ended(Ending::DeadLettered),
        skipped: ended(Ending::Skipped),
        pending: machine.pending(proxy),
        in_flight: 0,
    }
}
