//! Admin operations that define, change, check and remove bridges.

use std::time::Duration;

use futures::future::join_all;

use super::context::{AdminContext, after_change};
use super::drafts::Draft;
use super::rejections::unexpected_reply;
use crate::adapters::bridge::{admin_of_peer, ask_peer, known_members, running_importer};
use crate::client::{AdminClient, AdminError};
use crate::core::filter;
use crate::core::machine::{Bridge, Command, Machine, Reply};
use crate::support::env::Runtime;
use crate::support::log::warn;
use crate::transport::Network;
use crate::types::parse::{self, Scheme};
use crate::types::{
    BridgeId, BridgeSpec, BridgeUpdate, Code, Direction, Leg, Name, Rejection, Subscription,
    TokenDigest, advice,
};
use crate::wire::admin::{BridgeChange, BridgeCheck, BridgeRemoved, BridgeReport, BridgeUpdated};

/// The time limit for removing a bridge's proxies at the peer.
const PEER_WAIT: Duration = Duration::from_secs(3);

impl AdminContext {
    /// Defines a bridge.
    pub async fn define_bridge(
        &self,
        name: &Name,
        spec: BridgeSpec,
    ) -> Result<BridgeReport, Rejection> {
        match self.commit(self.draft_bridge(name.clone(), spec)?).await? {
            Reply::BridgeDefined { .. } => {}
            other => return Err(unexpected_reply(&other)),
        }
        self.bridge_handle().notify_changed();
        self.bridge(name).await.map_err(after_change)
    }

    pub(super) fn draft_bridge(
        &self,
        name: Name,
        mut spec: BridgeSpec,
    ) -> Result<Draft, Rejection> {
        for leg in &spec.legs {
            self.check_leg(&name, (leg.way, leg.source()), &leg.types)?;
        }
        spec.tag = self.env().random();
        Ok(Box::new(move |machine| {
            // The machine refuses a second bridge of one name, which a command may accept.
            if machine.bridge(&name).is_none() {
                check_schemes(machine, &spec.servers, &spec.token)?;
            }
            Ok(Command::DefineBridge { name, wish: Box::new(spec) })
        }))
    }

    /// Changes a bridge, and then removes the proxies of the imports that it no longer has.
    pub(crate) async fn update_bridge(
        &self,
        name: &Name,
        update: BridgeUpdate,
    ) -> Result<BridgeUpdated, Rejection> {
        let removed = self.removed_legs(name, &update)?;
        self.commit(self.draft_bridge_update(name.clone(), update)?).await?;
        let mut updated = BridgeUpdated::default();
        updated.left_at_peer = self.finish_bridge_update(name, &removed).await?;
        Ok(updated)
    }

    pub(super) fn draft_bridge_update(
        &self,
        name: Name,
        update: BridgeUpdate,
    ) -> Result<Draft, Rejection> {
        for leg in &update.legs {
            let filter = leg.filter.as_deref().filter(|filter| !filter.trim().is_empty());
            let asked = Subscription::from_iter(leg.patterns.iter().flatten().cloned());
            self.check_leg(&name, (leg.way, &leg.source), &asked.with_filter(filter))?;
        }
        Ok(Box::new(move |machine| {
            // Stored addresses go on as they are, unless they get their first token.
            if let Some(old) = machine.bridge(&name).map(Bridge::spec) {
                let mut servers = update.servers.as_ref().unwrap_or(&old.servers).clone();
                servers.retain(|server| old.token.is_empty() || !old.servers.contains(server));
                let token = update.token.as_ref().unwrap_or(&old.token);
                check_schemes(machine, &servers, token)?;
                check_dropped_schemes(&old.servers, &servers, token)?;
            }
            Ok(Command::UpdateBridge { bridge: id_of(machine, &name)?, update: Box::new(update) })
        }))
    }

    /// Refuses patterns or a filter with a mistake, unless that leg has them already.
    fn check_leg(
        &self,
        bridge: &Name,
        place: (Direction, &Name),
        asked: &Subscription,
    ) -> Result<(), Rejection> {
        let stored = self.replica().read(|machine| {
            let legs = &machine.bridge(bridge)?.spec().legs;
            legs.iter().find(|leg| (leg.way, leg.source()) == place).map(|leg| leg.types.clone())
        });
        filter::check_new_patterns(asked.iter(), stored.as_ref())?;
        let stored = stored.as_ref().and_then(Subscription::filter);
        // The other cluster evaluates the filter of an import, and its release is not known here.
        if place.0 == Direction::Import {
            filter::check_for_older_nodes(asked, stored)?;
        }
        self.replica().read(|machine| super::filters::check_filter(machine, asked, stored))
    }

    /// The legs that an update is about to remove.
    pub(super) fn removed_legs(
        &self,
        name: &Name,
        update: &BridgeUpdate,
    ) -> Result<Vec<Leg>, Rejection> {
        let (_, bridge) = self.defined(name)?;
        let is_removed = |leg: &&Leg| update.removed.contains(&(leg.way, leg.source().clone()));
        Ok(bridge.spec().legs.iter().filter(is_removed).cloned().collect())
    }

    /// Follows a committed update. Returns the proxies of the `removed` legs that may be left at the peer.
    pub(super) async fn finish_bridge_update(
        &self,
        name: &Name,
        removed: &[Leg],
    ) -> Result<Vec<String>, Rejection> {
        self.bridge_handle().notify_changed();
        let (_, bridge) = self.defined(name).map_err(after_change)?;
        Ok(self.remove_proxies_at_peer(&bridge, removed).await)
    }

    /// Asks the peer of a bridge whether the bridge can run, and sends it the changes of the imports.
    pub(crate) async fn check_bridge(&self, name: &Name) -> Result<BridgeCheck, Rejection> {
        let (_, bridge) = self.defined(name)?;
        let spec = bridge.spec();
        let mut check = BridgeCheck::default();
        let mut warn = |message: String, hint: &str| check.warnings.push((message, hint.into()));
        if !self.is_original(&bridge) {
            return Ok(check);
        }
        let (peer, cluster) = (self.admin_of_peer(&bridge), self.events_cluster());
        match ask_peer(&peer, &cluster, &bridge, None).await {
            Ok(answer) => {
                let imports = spec.legs.iter().any(|leg| leg.way == Direction::Import);
                let has_name = spec.known_as.is_some() || answer.member.is_some();
                if imports && !has_name && TokenDigest::of(&spec.token).is_some() {
                    warn(
                        "the other cluster's release does not tell a member its name, so events that \
                         are addressed to this cluster are not imported"
                            .into(),
                        &format!("give the name with {}", advice!(bridge_set_known_as, name)),
                    );
                }
                for (leg, at_peer) in spec.legs.iter().zip(answer.legs) {
                    let Some(Rejection { message, hint, .. }) = at_peer.refusal else { continue };
                    let (way, channel) = (leg.way, leg.source());
                    warn(
                        format!("the other cluster refuses the {way} of '{channel}': {message}"),
                        &hint,
                    );
                }
            }
            Err(AdminError::Refused(why)) if why.code == Code::WrongCluster => {
                let hint = format!(
                    "correct --to, or accept that cluster with {}",
                    advice!(bridge_reseed, name)
                );
                warn(
                    format!("the addresses lead to another cluster than before: {}", why.message),
                    &hint,
                );
            }
            Err(AdminError::Refused(why)) => {
                warn(format!("the other cluster refuses the bridge: {}", why.message), &why.hint);
            }
            Err(error) => {
                let hint =
                    "the bridge keeps trying; check --to, and the firewall of this cluster's nodes";
                warn(format!("the other cluster does not answer: {error}"), hint);
            }
        }
        Ok(check)
    }

    /// If this cluster is a copy of the one that defined the bridge, the proxies at the peer belong to
    /// the original.
    fn is_original(&self, bridge: &Bridge) -> bool {
        bridge.pinned_clusters().is_none_or(|bond| bond.home == self.cluster())
    }

    fn admin_of_peer(&self, bridge: &Bridge) -> AdminClient<Network> {
        let network = self.bridge_handle().network().unwrap_or_default();
        let bridge = &self.replica().read(|machine| machine.bridge_to_dial(bridge));
        admin_of_peer(network, bridge, self.replica().protocol_version(), known_members(bridge))
    }

    async fn bridge(&self, name: &Name) -> Result<BridgeReport, Rejection> {
        let (list, _) = self.bridge_reports().await;
        let found = list.bridges.into_iter().find(|bridge| bridge.name == *name);
        found.ok_or_else(|| unknown_bridge(name))
    }

    /// Pauses, resumes or reseeds a bridge.
    pub async fn change_bridge(
        &self,
        name: &Name,
        change: BridgeChange,
    ) -> Result<BridgeReport, Rejection> {
        let (bridge, defined) = self.defined(name)?;
        let command = match change {
            BridgeChange::Pause => Command::PauseBridge { bridge, paused: true },
            BridgeChange::Resume => Command::PauseBridge { bridge, paused: false },
            BridgeChange::Reseed => {
                self.check_imports_are_unused(defined).await?;
                Command::BindBridge { bridge, bond: None }
            }
        };
        self.execute(command).await?;
        self.bridge_handle().notify_changed();
        self.bridge(name).await.map_err(after_change)
    }

    /// Refuses the reseed of a restored bridge while its original imports through the same proxies.
    async fn check_imports_are_unused(&self, mut bridge: Bridge) -> Result<(), Rejection> {
        let imports = bridge.spec().legs.iter().any(|leg| leg.way == Direction::Import);
        if !imports || self.is_original(&bridge) {
            return Ok(());
        }
        // After the reseed, any cluster at its addresses is the peer.
        bridge.bond = None;
        let peer = self.admin_of_peer(&bridge);
        let importer = running_importer(&peer, self.env(), &bridge);
        let Ok(Some(other)) = tokio::time::timeout(PEER_WAIT, importer).await else {
            return Ok(());
        };
        let name = bridge.name();
        let message = format!(
            "cluster {other} still runs bridge '{name}', and this copy would take its imports"
        );
        Err(Rejection::new(Code::NotAllowed, message).hint(format!(
            "to replace that cluster, stop it or run {} there; to import beside it, remove the \
             bridge here and add it again",
            advice!(bridge_pause, name)
        )))
    }

    /// Removes a bridge. The work runs in its own task, so it completes even if the caller
    /// disconnects.
    pub async fn remove_bridge(&self, name: &Name) -> Result<BridgeRemoved, Rejection> {
        let (admin, name) = (self.clone(), name.clone());
        let removing = tokio::spawn(async move { admin.tear_down(&name).await });
        removing.await.unwrap_or_else(|_| {
            Err(Rejection::new(
                Code::TenureLost,
                "the node is stopping; the bridge may still exist",
            ))
        })
    }

    /// Removes the proxies of those of a bridge's `legs` that import, and returns those that may be left.
    async fn remove_proxies_at_peer(&self, bridge: &Bridge, legs: &[Leg]) -> Vec<String> {
        let peer = self.admin_of_peer(bridge);
        let imports =
            legs.iter().filter(|leg| self.is_original(bridge) && leg.way == Direction::Import);
        let removals = imports.map(|leg| async {
            let proxy = bridge.proxy_name(leg);
            let removal = peer.remove_import(&leg.remote, &proxy);
            match tokio::time::timeout(PEER_WAIT, removal).await {
                Ok(Ok(())) => None,
                Ok(Err(AdminError::Refused(rejection)))
                    if matches!(rejection.code, Code::UnknownProxy | Code::UnknownChannel) =>
                {
                    None
                }
                _ => Some(format!("{}/{proxy}", leg.remote)),
            }
        });
        join_all(removals).await.into_iter().flatten().collect()
    }

    /// Has the peer remove the bridge's lanes, and this cluster's report unless another bridge sends it.
    async fn forget_at_peer(&self, bridge: &Bridge) {
        let Some(bond) = bridge.pinned_clusters().filter(|_| self.is_original(bridge)) else {
            return;
        };
        let is_member = |bridge: &Bridge| TokenDigest::of(&bridge.spec().token).is_some();
        let reports_too = |other: &Bridge| {
            other.id() != bridge.id()
                && other.pinned_clusters() == Some(bond)
                && is_member(other) == is_member(bridge)
        };
        let stays = self.replica().read(|machine| machine.bridges().any(reports_too));
        let peer = self.admin_of_peer(bridge);
        let request = peer.forget_bridge(bridge.spec().tag, (!stays).then_some(bond.home));
        let error = match tokio::time::timeout(PEER_WAIT, request).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(elapsed) => elapsed.to_string(),
        };
        warn!(bridge = %bridge.name(), %error, "the other cluster may keep this cluster's report; {} there removes it", advice!(clusters_rm));
    }

    /// Removes the proxies at the peer first and the definition last. If this leader dies in
    /// between, the definition still names those proxies.
    async fn tear_down(&self, name: &Name) -> Result<BridgeRemoved, Rejection> {
        let (bridge, defined) = self.defined(name)?;
        self.replica()
            .read(|machine| machine.check_protection(&Command::DeleteBridge { bridge }))?;
        self.check_loss_protection(&Command::DeleteBridge { bridge }).await?;
        if self.replica().read(|facts| facts.bridges().any(|other| other.stands_by_for(name))) {
            // The state machine rejects this while a standby exists, and gives the reason.
            self.execute(Command::DeleteBridge { bridge }).await?;
        }
        self.execute(Command::PauseBridge { bridge, paused: true }).await?;
        self.bridge_handle().notify_changed();
        let left_at_peer = self.remove_proxies_at_peer(&defined, &defined.spec().legs).await;
        // While a proxy collects events there, the peer's alert about a silent member is right.
        if left_at_peer.is_empty() {
            self.forget_at_peer(&defined).await;
        }
        self.execute_unchecked(Command::DeleteBridge { bridge }).await.map_err(|rejection| {
            let message = format!(
                "bridge '{name}' was paused, and its removal was not confirmed: {}",
                rejection.message
            );
            Rejection::new(Code::TenureLost, message).hint("remove it again if it is still there")
        })?;
        self.bridge_handle().notify_changed();
        Ok(BridgeRemoved { name: name.clone(), left_at_peer })
    }

    fn defined(&self, name: &Name) -> Result<(BridgeId, Bridge), Rejection> {
        let found = self.replica().read(|facts| facts.bridge(name).cloned());
        found.map(|bridge| (bridge.id(), bridge)).ok_or_else(|| unknown_bridge(name))
    }
}

/// Only for a forecast: a real removal has further steps.
pub(super) fn draft_bridge_removal(name: Name) -> Draft {
    Box::new(move |machine| Ok(Command::DeleteBridge { bridge: id_of(machine, &name)? }))
}

/// Refuses an address to which a bridge might send its token in clear, although the address does not say so.
fn check_schemes(machine: &Machine, servers: &[String], token: &str) -> Result<(), Rejection> {
    for server in servers.iter().filter(|_| !token.is_empty()) {
        let (encrypted, plain, address) = match parse::scheme(server) {
            Ok((None, address)) if machine.bridges_dial_in_clear() => {
                (Scheme::Tls, Scheme::Tcp, address)
            }
            Ok((Some(Scheme::Rpc), address)) => (Scheme::RpcTls, Scheme::RpcTcp, address),
            _ => continue,
        };
        if !parse::is_loopback(address) {
            let message = format!("the bridge could send its token to {server} in clear");
            let hint =
                format!("write {encrypted}://{address}, or {plain}://{address} to allow that");
            return Err(Rejection::new(Code::BadRequest, message).hint(hint));
        }
    }
    Ok(())
}

/// Refuses an address that has only lost its `tcp://`, and so would mean TLS. An export of 0.6.0 has such
/// addresses, and would stop the bridge. Keeping `tcp://` could leave a token in clear against the caller's wish.
fn check_dropped_schemes(old: &[String], new: &[String], token: &str) -> Result<(), Rejection> {
    let was_plain = |server: &&String| {
        !parse::is_loopback(server) && old.contains(&format!("{}://{server}", Scheme::Tcp))
    };
    match new.iter().find(was_plain) {
        Some(server) if !token.is_empty() => {
            let message = format!(
                "the bridge reaches {server} in clear, and that address without tcp:// means TLS, \
                 which can stop the bridge"
            );
            let hint = format!("write tcp://{server} to go on in clear, or tls://{server} for TLS");
            Err(Rejection::new(Code::BadRequest, message).hint(hint))
        }
        _ => Ok(()),
    }
}

fn id_of(machine: &Machine, name: &Name) -> Result<BridgeId, Rejection> {
    machine.bridge(name).map(Bridge::id).ok_or_else(|| unknown_bridge(name))
}

fn unknown_bridge(name: &Name) -> Rejection {
    Rejection::new(Code::UnknownBridge, format!("there is no bridge '{name}'"))
        .hint(concat!("list them with ", advice!(bridge_ls)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only checked: nothing dials.
    #[test]
    fn a_plain_address_changes_to_tls_only_with_its_scheme() {
        let old = ["tcp://hub:1", "tcp://127.0.0.1:1"].map(String::from);
        let check = |new: &str, token: &str| check_dropped_schemes(&old, &[new.into()], token);
        let hint = check("hub:1", "secret").unwrap_err().hint;
        assert!(hint.contains("tcp://hub:1") && hint.contains("tls://hub:1"), "{hint}");
        for new in ["tcp://hub:1", "tls://hub:1", "other:1", "127.0.0.1:1"] {
            assert!(check(new, "secret").is_ok(), "{new}");
        }
        assert!(check("hub:1", "").is_ok());
    }
}
