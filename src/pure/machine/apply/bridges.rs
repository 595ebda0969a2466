//! Commands that define, pause, bind and delete bridges.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::define::{ProxyRequest, check_proxy_limit};
use super::qos::check_qos;
use super::settle::offered;
use super::step::Answer;
use super::subscribe::check_types;
use super::system;
use crate::machine::capacity::commonest_prefix;
use crate::machine::federation::bridge::{bridge_of, export_proxy, is_of_bridge};
use crate::machine::old_rules::OldRule;
use crate::machine::rejections::unknown_proxy;
use crate::machine::{Bridge, ImportBinding, Machine, Proxy, Reply, Settle};
use crate::types::{
    BridgeId, BridgeSpec, ChannelId, ClusterId, Code, Direction, Leg, Level, Name, Outcome,
    PinnedClusters, ProxyId, Rejection, SeqRange, Side, Start, advice, limits,
};

crate::machine::commands! { |machine, place|
    DefineBridge { name, wish: spec } => {
        run: machine.define_bridge(name, spec),
        since: spec.legs.iter().map(|leg| leg.types.since()).fold(spec.qos.since(), u16::max), size: Small, page: None,
        protection: system::check_bridge(name, spec), removes: None, stores: [Credentials(spec.token)], best_effort: None,
    }
    DeleteBridge { bridge } => {
        run: machine.delete_bridge(*bridge),
        since: 0, size: Small, page: None, protection: machine.check_exports_unprotected(*bridge, &|_| true),
        removes: Some(("bridge rm", Removed::ByBridge(*bridge))), stores: [], best_effort: None,
    }
    PauseBridge { bridge, paused } => {
        run: machine.pause_bridge(*bridge, *paused),
        since: 0, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    BindBridge { bridge, bond } => {
        run: machine.bind_bridge(*bridge, *bond),
        since: 0, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    BindImport { bridge, remote, peer, proxy } => {
        run: machine.bind_import(*bridge, remote, (*peer, *proxy)),
        since: 0, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    RecordLearnedServers { bridge, peer, servers } => {
        run: machine.record_learned_servers(*bridge, *peer, servers),
        since: 14, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

impl Machine {
    /// Defines a bridge and creates its export proxies in the same step, so that they hold every
    /// event published from now on, and those that wait for a first proxy.
    fn define_bridge(&mut self, name: &Name, spec: &BridgeSpec) -> Answer {
        if self.bridges.contains_key(name) {
            let message = format!("bridge '{name}' exists already");
            return Err(Rejection::new(Code::BridgeExists, message)
                .hint("remove it first, or choose another name"));
        }
        if self.bridges.len() >= limits::BRIDGES_MAX {
            let most = commonest_prefix(self.bridges.keys());
            let message =
                format!("the cluster has {} bridges, which is the limit{most}", self.bridges.len());
            return Err(Rejection::new(Code::TooManyBridges, message));
        }
        let spec = match &spec.standby_for {
            Some(first) => &self.standby_spec(spec, first)?,
            None => spec,
        };
        check_spec(name, spec)?;
        // A standby uses the export proxies of its primary.
        let own = |leg: &&Leg| leg.way == Direction::Import || spec.standby_for.is_none();
        let legs: Result<Vec<(ChannelId, &Leg)>, Rejection> =
            spec.legs.iter().filter(own).map(|leg| Ok((self.check_leg(name, leg)?, leg))).collect();
        for (channel, leg) in legs?.into_iter().filter(|(_, leg)| leg.way == Direction::Export) {
            self.create_export_proxy(channel, name, spec, leg)?;
        }
        let id = BridgeId(self.next_id());
        self.bridges.insert(name.clone(), Arc::new(Bridge::new(id, name.clone(), spec.clone())));
        Ok(Reply::BridgeDefined { bridge: id })
    }

    pub(super) fn create_export_proxy(
        &mut self,
        channel: ChannelId,
        bridge: &Name,
        spec: &BridgeSpec,
        leg: &Leg,
    ) -> Answer {
        let asked = ProxyRequest {
            name: &export_proxy(bridge),
            start: Start::UNSET,
            admin: None,
            qos: &spec.proxy_qos(),
            types: &leg.types,
        };
        self.create_proxy(channel, &asked)
    }

    /// The spec of a standby bridge, with the exports of its primary added.
    pub(super) fn standby_spec(
        &self,
        spec: &BridgeSpec,
        first: &Name,
    ) -> Result<BridgeSpec, Rejection> {
        let bridge = self.bridge(first).ok_or_else(|| {
            let message = format!("there is no bridge '{first}' to stand by for");
            Rejection::new(Code::UnknownBridge, message).hint("define it first")
        })?;
        let exports = |leg: &&Leg| leg.way == Direction::Export;
        let why = if spec.legs.iter().any(|leg| exports(&leg)) {
            "a standby carries its exports, and must have none of its own".into()
        } else if let Some(other) = &bridge.spec.standby_for {
            format!("it stands by for '{other}' itself")
        } else if let Some(other) = self.standby_of(first) {
            format!("'{}' is already its standby", other.name)
        } else if !bridge.spec.legs.iter().any(|leg| exports(&leg)) {
            "it exports nothing".into()
        } else {
            let mut spec = spec.clone();
            spec.legs.extend(bridge.spec.legs.iter().filter(exports).cloned());
            return Ok(spec);
        };
        let message = format!("this bridge cannot stand by for '{first}': {why}");
        Err(Rejection::new(Code::NotAllowed, message))
    }

    pub(super) fn standby_of(&self, first: &Name) -> Option<&Bridge> {
        self.bridges().find(|bridge| bridge.stands_by_for(first))
    }

    /// Validates a leg; returns its local channel.
    pub(super) fn check_leg(&self, name: &Name, leg: &Leg) -> Result<ChannelId, Rejection> {
        let channel = self.channel_by_name(&leg.local).ok_or_else(|| {
            let (way, name) = (leg.way, &leg.local);
            let message = format!("there is no channel '{name}' in this cluster to {way}");
            Rejection::new(Code::UnknownChannel, message)
                .hint(format!("create it here first: {}", advice!(channel_create, name)))
        })?;
        let proxy = export_proxy(name);
        if leg.way == Direction::Import {
            return Ok(channel.id());
        }
        if channel.proxy(&proxy).is_some() {
            let message = format!("channel '{}' has a proxy '{proxy}' already", leg.local);
            return Err(Rejection::new(Code::ProxyExists, message).hint("remove it first"));
        }
        check_proxy_limit(channel)?;
        Ok(channel.id())
    }

    /// Deletes a bridge with the proxies of its exports.
    fn delete_bridge(&mut self, id: BridgeId) -> Answer {
        let name = self.bridge_mut(id)?.name.clone();
        if let Some(Bridge { name: other, .. }) = self.standby_of(&name) {
            let message = format!("bridge '{other}' stands by for '{name}'");
            return Err(Rejection::new(Code::NotAllowed, message)
                .hint(format!("remove that first: {}", advice!(bridge_rm, other))));
        }
        let Some(bridge) = self.bridges.remove(&name) else { return Ok(Reply::Done) };
        let proxy = export_proxy(&name);
        // A standby has no proxies of its own.
        let owns = bridge.spec.standby_for.is_none();
        let exported = self.channels().filter(|channel| owns && bridge.exports(channel.name()));
        let found: Vec<ProxyId> = exported.filter_map(|channel| channel.proxy(&proxy)).collect();
        for proxy in found {
            self.delete_proxy(proxy)?;
        }
        Ok(Reply::Done)
    }

    fn pause_bridge(&mut self, id: BridgeId, paused: bool) -> Answer {
        self.bridge_mut(id)?.paused = paused;
        Ok(Reply::Done)
    }

    /// Pins the two clusters of a bridge, which cannot change afterwards; `None` unpins them.
    fn bind_bridge(&mut self, id: BridgeId, bond: Option<PinnedClusters>) -> Answer {
        let bridge = self.bridge_mut(id)?;
        if let (Some(known), Some(found)) = (bridge.bond, bond)
            && known != found
        {
            let PinnedClusters { home, peer } = known;
            let message = format!("bridge '{}' is between clusters {home} and {peer}", bridge.name);
            return Err(Rejection::new(Code::NotAllowed, message)
                .hint(concat!(advice!(bridge_reseed), " lets it connect other clusters")));
        }
        bridge.bond = bond;
        if bond.is_none() {
            bridge.learned_servers.clear();
        }
        Ok(Reply::Done)
    }

    fn record_learned_servers(
        &mut self,
        id: BridgeId,
        peer: ClusterId,
        servers: &[String],
    ) -> Answer {
        let bridge = self.bridge_mut(id)?;
        if bridge.bond.is_some_and(|bond| bond.peer == peer) {
            let servers = servers.iter().take(limits::LEARNED_ADDRESSES_MAX);
            bridge.learned_servers = servers.cloned().collect();
        }
        Ok(Reply::Done)
    }

    /// Records which remote proxy an import consumes from.
    fn bind_import(&mut self, id: BridgeId, remote: &Name, at: (ClusterId, ProxyId)) -> Answer {
        let now = self.stamp;
        let own = self.bridge_mut(id)?.import_bindings.remove(remote);
        let others = self
            .bridges
            .values_mut()
            .flat_map(|bridge| Arc::make_mut(bridge).import_bindings.values_mut());
        others.for_each(|other| other.give_up(at));
        let mut own = own.unwrap_or_else(|| ImportBinding::new(at, now));
        own.move_to(at, now);
        self.bridge_mut(id)?.import_bindings.insert(remote.clone(), own);
        Ok(Reply::Done)
    }

    /// In a cluster restored from another, pins every unpinned bridge to a null pair of clusters:
    /// the original may have connected that bridge since.
    pub fn block_unpinned_bridges(&mut self) {
        let nobody = PinnedClusters { home: ClusterId(0), peer: ClusterId(0) };
        for bridge in self.bridges.values_mut().filter(|bridge| bridge.bond.is_none()) {
            Arc::make_mut(bridge).bond = Some(nobody);
        }
    }

    /// Whether a bridge sends its token in clear to an address without a scheme.
    pub fn bridges_dial_in_clear(&self) -> bool {
        self.level.follows(OldRule::BareBridgeAddressesArePlain)
    }

    /// A bridge with the addresses that it is to dial at this level.
    pub fn bridge_to_dial(&self, bridge: &Bridge) -> Bridge {
        let mut bridge = bridge.clone();
        if self.bridges_dial_in_clear() {
            bridge.keep_plain_addresses();
        }
        bridge
    }

    /// Keeps the links of all bridges when an address without a scheme begins to mean TLS.
    pub(in crate::machine) fn write_bridge_schemes(&mut self) {
        self.bridges.values_mut().for_each(|bridge| Arc::make_mut(bridge).keep_plain_addresses());
    }

    pub(super) fn bridge_mut(&mut self, id: BridgeId) -> Result<&mut Bridge, Rejection> {
        let found = self.bridges.values_mut().find(|bridge| bridge.id == id);
        found.map(Arc::make_mut).ok_or_else(|| {
            Rejection::new(Code::UnknownBridge, "the bridge does not exist any more").hint(concat!(
                "it may have been removed; ",
                advice!(bridge_ls),
                " lists the bridges"
            ))
        })
    }

    /// Refuses to delete a bridge's proxy on its own: its pending events are still to be exported.
    pub(super) fn check_unbridged(&self, id: ProxyId) -> Result<(), Rejection> {
        let proxy = self.proxy(id).ok_or_else(unknown_proxy)?;
        let Some(bridge) = self.bridge_of(proxy) else { return Ok(()) };
        let message = format!("proxy '{}' belongs to a bridge", proxy.name());
        Err(Rejection::new(Code::NotAllowed, message)
            .hint(format!("remove the bridge: {}", advice!(bridge_rm, bridge.name))))
    }

    /// The bridge that owns a proxy. A consumer may use such a name in a channel that the bridge
    /// does not export.
    pub(crate) fn bridge_of(&self, proxy: &Proxy) -> Option<&Bridge> {
        if self.bridges.is_empty() {
            return None;
        }
        let bridge = self.bridge(&bridge_of(proxy.name())?)?;
        let bridge = Some(bridge).filter(|bridge| bridge.spec.standby_for.is_none())?;
        self.channel(proxy.channel()).filter(|channel| bridge.exports(channel.name()))?;
        Some(bridge)
    }

    /// The bytes that this settlement filters out for a bridge's proxy, local or remote, and that
    /// therefore need not be sent.
    pub(super) fn spared(&self, settle: &Settle) -> u64 {
        let proxy = self.proxy(settle.proxy).filter(|proxy| is_of_bridge(proxy.name()));
        let channel = proxy.and_then(|proxy| self.channel(proxy.channel()));
        let (Some(proxy), Some(channel)) = (proxy, channel) else { return 0 };
        let current = settle.revision == proxy.revision();
        let filtered =
            settle.parts.iter().filter(|part| current && part.outcome == Outcome::Filtered);
        let bytes_in = |range: SeqRange| -> u64 {
            let slots = channel.slots_from(range.first);
            let inside = slots.take_while(|(seq, _)| *seq <= range.last);
            inside.map(|(_, slot)| u64::from(slot.size)).sum()
        };
        filtered
            .flat_map(|part| part.sequences.iter())
            .filter_map(|range| offered(proxy, channel, range))
            .flat_map(|range| proxy.settled.unsettled(range.first, range.last))
            .map(bytes_in)
            .sum()
    }
}

pub(super) fn check_spec(name: &Name, spec: &BridgeSpec) -> Result<(), Rejection> {
    let malformed = |message: String| Err(Rejection::new(Code::BadRequest, message));
    if name.as_str().len() > limits::BRIDGE_NAME_BYTES_MAX {
        let max = limits::BRIDGE_NAME_BYTES_MAX;
        return malformed(format!("the name of a bridge has at most {max} bytes"));
    }
    if spec.servers.is_empty() || spec.legs.is_empty() {
        return malformed(format!(
            "bridge '{name}' needs an address and at least one export or import"
        ));
    }
    if spec.legs.len() > limits::BRIDGE_LEGS_MAX || spec.token.len() > limits::TOKEN_BYTES_MAX {
        let (legs, token) = (limits::BRIDGE_LEGS_MAX, limits::TOKEN_BYTES_MAX);
        return malformed(format!(
            "a bridge has at most {legs} legs, and a token of {token} bytes"
        ));
    }
    let sources: BTreeSet<(Direction, &Name)> =
        spec.legs.iter().map(|leg| (leg.way, leg.source())).collect();
    if sources.len() < spec.legs.len() {
        return malformed(format!("bridge '{name}' has two legs from one channel"));
    }
    if spec.qos.dead_letter_channel().is_some() {
        return malformed(format!("bridge '{name}' cannot have a dead_letter_channel"));
    }
    check_qos(&spec.proxy_qos(), Level::Proxy, &format!("bridge '{name}'"))?;
    spec.legs.iter().try_for_each(|leg| check_types(&leg.types, Side::Consumer))
}
