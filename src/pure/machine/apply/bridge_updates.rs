//! Commands that change a bridge. Its tag stays, and with it the proxies at which events wait.

use std::sync::Arc;

use super::bridges::check_spec;
use super::qos::since_of_settings;
use super::step::Answer;
use crate::machine::{Bridge, Machine, Reply};
use crate::types::{
    BridgeId, BridgeSpec, BridgeUpdate, Code, Direction, Leg, LegUpdate, Name, ProxyId,
    ProxyUpdate, QosKey, Rejection, Subscription, advice,
};

crate::machine::commands! { |machine, place|
    UpdateBridge { bridge, update } => {
        run: machine.update_bridge(*bridge, update),
        since: since_of_settings(&update.qos).max(15), size: Small, page: None,
        protection: machine.check_exports_unprotected(*bridge, &|channel| {
            update.removed.contains(&(Direction::Export, channel.clone()))
        }),
        removes: Some(("bridge set", Removed::ByBridge(*bridge))), stores: [Credentials(update.token)], best_effort: None,
    }
    ConfirmImportUpdate { bridge, remote, update } => {
        run: machine.confirm_import_update(*bridge, remote, update),
        since: 15, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

impl Machine {
    fn update_bridge(&mut self, id: BridgeId, update: &BridgeUpdate) -> Answer {
        let old = self.bridge_mut(id)?.clone();
        let spec = self.updated_spec(&old, update)?;
        // A standby uses the export proxies of its primary.
        let is_own = |spec: &BridgeSpec, leg: &Leg| {
            leg.way == Direction::Import || spec.standby_for.is_none()
        };
        let mut added = Vec::new();
        for leg in spec.legs.iter().filter(|leg| is_own(&spec, leg)) {
            match find(&old.spec, leg.way, leg.source()) {
                None => added.push((self.check_leg(&old.name, leg)?, leg)),
                Some(before) if before.local != leg.local => drop(self.check_leg(&old.name, leg)?),
                Some(_) => {}
            }
        }

        // Nothing below can fail.
        let mut changes = old.changes.clone();
        for leg in old.spec.legs.iter().filter(|leg| is_own(&old.spec, leg)) {
            let stays = find(&spec, leg.way, leg.source()).is_some();
            let change = proxy_update(update, &spec, leg);
            match (leg.way, self.export_proxy_id(&old, leg)) {
                (Direction::Import, _) if !stays => drop(changes.unsent.remove(&leg.remote)),
                (_, Some(proxy)) if !stays => drop(self.delete_proxy(proxy)?),
                _ if change == ProxyUpdate::default() => {}
                (Direction::Import, _) => {
                    changes.unsent.entry(leg.remote.clone()).or_default().merge(change);
                }
                (Direction::Export, Some(proxy)) => self.update_proxy(proxy, &change),
                (Direction::Export, None) => {}
            }
        }
        for (channel, leg) in added.into_iter().filter(|(_, leg)| leg.way == Direction::Export) {
            self.create_export_proxy(channel, &old.name, &spec, leg)?;
        }
        if let Some(standby) = self.standby_of(&old.name) {
            let mut copy = standby.spec.clone();
            copy.legs.retain(|leg| leg.way == Direction::Import);
            copy.legs.extend(spec.legs.iter().filter(|leg| leg.way == Direction::Export).cloned());
            self.bridge_mut(standby.id)?.redefine(copy);
        }
        let bridge = self.bridge_mut(id)?;
        bridge.changes = changes;
        bridge.redefine(spec);
        Ok(Reply::Done)
    }

    fn confirm_import_update(
        &mut self,
        id: BridgeId,
        remote: &Name,
        update: &ProxyUpdate,
    ) -> Answer {
        let unsent = &mut self.bridge_mut(id)?.changes.unsent;
        if unsent.get(remote) == Some(update) {
            unsent.remove(remote);
        }
        Ok(Reply::Done)
    }

    /// The checked definition that results from an update.
    fn updated_spec(&self, old: &Bridge, update: &BridgeUpdate) -> Result<BridgeSpec, Rejection> {
        let name = &old.name;
        let refuse = |message: String, hint: String| {
            Err(Rejection::new(Code::NotAllowed, message).hint(hint))
        };
        let mut ways =
            update.legs.iter().map(|leg| leg.way).chain(update.removed.iter().map(|leg| leg.0));
        if let Some(primary) = &old.spec.standby_for
            && ways.any(|way| way == Direction::Export)
        {
            let message =
                format!("bridge '{name}' is a standby, and has the exports of '{primary}'");
            return refuse(message, format!("change them with {}", advice!(bridge_set, primary)));
        }
        if update.qos.iter().any(|(key, _)| *key == QosKey::DEAD_LETTER_CHANNEL) {
            let message = format!("bridge '{name}' cannot have a dead_letter_channel");
            return Err(Rejection::new(Code::BadRequest, message));
        }
        let mut spec = old.spec.clone();
        for (way, source) in &update.removed {
            if find(&old.spec, *way, source).is_none() {
                let message = format!("bridge '{name}' does not {way} '{source}'");
                return Err(Rejection::new(Code::BadRequest, message)
                    .hint(format!("{} lists its channels", advice!(bridge_show, name))));
            }
            if update.legs.iter().any(|leg| leg.way == *way && leg.source == *source) {
                let message = format!("the {way} of '{source}' is both changed and removed");
                return Err(Rejection::new(Code::BadRequest, message));
            }
            spec.legs.retain(|leg| leg.way != *way || leg.source() != source);
        }
        update.legs.iter().for_each(|leg| update_leg(&mut spec.legs, leg));
        spec.servers = update.servers.clone().unwrap_or(spec.servers);
        spec.token = update.token.clone().unwrap_or(spec.token);
        spec.known_as = update.known_as.clone().or(spec.known_as);
        spec.priorities.extend(&update.priorities);
        spec.priorities.retain(|from, to| from != to);
        spec.qos.apply(&update.qos);
        if let Some(primary) =
            update.standby_for.as_ref().filter(|primary| !old.stands_by_for(primary))
        {
            if primary == name || old.spec.standby_for.is_some() {
                let message = format!("bridge '{name}' cannot stand by for '{primary}'");
                return refuse(message, "add another bridge as that standby".into());
            }
            spec.standby_for = Some(primary.clone());
            spec = self.standby_spec(&spec, primary)?;
        }
        if let Some(standby) = self.standby_of(name)
            && (spec.standby_for.is_some()
                || spec.legs.iter().all(|leg| leg.way == Direction::Import))
        {
            let other = &standby.name;
            let message = format!("bridge '{other}' stands by for the exports of '{name}'");
            return refuse(message, format!("remove that first: {}", advice!(bridge_rm, other)));
        }
        check_spec(name, &spec)?;
        Ok(spec)
    }

    /// The proxy of an export; `None` for an import.
    pub fn export_proxy_id(&self, bridge: &Bridge, leg: &Leg) -> Option<ProxyId> {
        let channel = self.channel_by_name(&leg.local).filter(|_| leg.way == Direction::Export)?;
        channel.proxy(&bridge.export_proxy())
    }

    fn update_proxy(&mut self, id: ProxyId, update: &ProxyUpdate) {
        let Some(proxy) = self.proxies.get_mut(&id).map(Arc::make_mut) else { return };
        proxy.types = update.applied_to(&proxy.types);
        proxy.qos.apply(&update.qos);
        let channel = proxy.channel();
        self.proxy_changed(channel, id);
    }
}

fn find<'a>(spec: &'a BridgeSpec, way: Direction, source: &Name) -> Option<&'a Leg> {
    spec.legs.iter().find(|leg| leg.way == way && leg.source() == source)
}

fn update_leg(legs: &mut Vec<Leg>, update: &LegUpdate) {
    let LegUpdate { way, source, .. } = update;
    let known = legs.iter().position(|leg| leg.way == *way && leg.source() == source);
    let place = known.unwrap_or_else(|| {
        let types = Subscription::default();
        legs.push(Leg { way: *way, local: source.clone(), remote: source.clone(), types });
        legs.len() - 1
    });
    let leg = &mut legs[place];
    leg.types = selection(update).applied_to(&leg.types);
    match (&update.destination, way) {
        (Some(name), Direction::Export) => leg.remote = name.clone(),
        (Some(name), Direction::Import) => leg.local = name.clone(),
        (None, _) => {}
    }
}

fn selection(leg: &LegUpdate) -> ProxyUpdate {
    let mut update = ProxyUpdate::default();
    update.patterns.clone_from(&leg.patterns);
    update.filter.clone_from(&leg.filter);
    update
}

/// What an update changes at the proxy of a leg. An administrator's other changes there stay.
fn proxy_update(update: &BridgeUpdate, spec: &BridgeSpec, leg: &Leg) -> ProxyUpdate {
    let mut change = ProxyUpdate::default();
    let named =
        update.legs.iter().filter(|update| update.way == leg.way && update.source == *leg.source());
    named.for_each(|named| change.merge(selection(named)));
    let qos = spec.proxy_qos();
    change.qos = update.qos.iter().map(|(key, _)| (*key, qos.value(*key))).collect();
    change
}
